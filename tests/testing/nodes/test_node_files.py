"""Data nodes and query nodes are what the section ``distribution`` of their YAML declares."""

from pathlib import Path

import pytest

from app_framework import Application
from app_framework.database.errors import ModelError
from app_framework.errors import UserError
from app_framework.testing import DistributionTestHelper

BIKES = """
database: {tables: {rides: {source: {csv: "${cluster.node.name}.csv"}}}}
schemas:
  Bikes:
    base: rides
    cubes:
      other: auto
      rides:
        dimensions: {Station: [station], Rider: [rider]}
        measures: {rides: {count: "*"}, minutes: {sum: minutes}, longest: {max: minutes}}
cluster: {id: city}
distribution:
  data-cubes:
    rides: {application: bikes, concealed-hierarchies: [Rider], concealed-measures: [longest]}
  query-cubes:
    world:
      applications: {bikes: {distributing-levels: [station]}}
      measures: {mean: {formula: minutes / rides}}
"""


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("application.yml").write_text(BIKES)
    Path("a.csv").write_text("station,rider,minutes\nharbour,ada,12\nharbour,bob,8\n")
    Path("b.csv").write_text("station,rider,minutes\nmarket,eve,40\n")


@pytest.mark.slow
@pytest.mark.parametrize("yaml", [BIKES, Path()], ids=["text", "folder"])
def test_each_node_loads_its_file_and_conceals_what_it_says(distribution: DistributionTestHelper, yaml: str) -> None:
    a, _ = (distribution.data_node(name, yaml=yaml) for name in "ab")
    world = distribution.query_node("world")
    assert world.query(["mean"], ["station"]).table == {"harbour": 10, "market": 40}
    assert world.query(["minutes"]) == distribution.oracle("bikes").query(["minutes"])
    assert a.query(["longest"], ["rider"]).table == {"ada": 12, "bob": 8}
    assert "longest" in str(world.error(["longest"]))
    assert "rider" in str(world.error(["rides"], ["rider"]))


@pytest.mark.slow
def test_arguments_replace_values_and_add_to_lists(distribution: DistributionTestHelper) -> None:
    more = {"rides": [{"station": "pier", "rider": "joe", "minutes": 1}]}
    distribution.data_node("a", more, yaml=BIKES, application="boats", concealed_measures=["rides"], cluster="city")
    world = distribution.query_node("q", {"boats": ["station"]})
    assert world.query(["minutes"]).value == 21
    assert all(isinstance(world.error([name]), UserError) for name in ("rides", "longest"))

    distribution.data_node("b", yaml=BIKES)
    world = distribution.query_node("b", measures={"twice": {"formula": "2 * minutes"}})
    assert world.query(["mean", "twice"]).rows == [(40, 80)]


@pytest.mark.slow
def test_priority_overlap_and_limits_are_those_of_the_files(distribution: DistributionTestHelper) -> None:
    copies = BIKES.replace("${cluster.node.name}", "a").replace("    world:", "    world:\n      data-overlap: true")
    for name, priority in (("a", 2), ("b", 1)):
        distribution.data_node(
            name, yaml=copies.replace("application: bikes", f"application: bikes, priority: {priority}")
        )
    world = distribution.query_node("q", yaml=copies + "  limits: {rows: 1}")
    assert (world.query(["rides"]).value, world.asked.names) == (2, {"b"})
    assert isinstance(world.error(["rides"], ["station"], totals="grand"), UserError)


@pytest.mark.slow
def test_what_cannot_be_honoured_is_refused(distribution: DistributionTestHelper) -> None:
    with pytest.raises(ValueError, match=r"placement.*distribution\.cluster\(app\)"):
        distribution.data_node("a", yaml=BIKES + "  placement: {rides: {nodes: [a, b]}}")
    with pytest.raises(ValueError, match=r"'other' is not in `distribution\.data-cubes`"):
        distribution.data_node("a", yaml=BIKES, cube="other")
    with pytest.raises(ModelError, match="rydes"):
        distribution.data_node("a", yaml=BIKES.replace("rides: {application", "rydes: {application"))
    with pytest.raises(ValueError, match="with `yaml`"):
        distribution.data_node("a", yaml=BIKES, measures={"least": {"min": "minutes"}})
    with pytest.raises(ValueError, match=r"needs `applications`.*world"):
        distribution.query_node("q", cube="wrld")


def test_a_guess_at_running_an_application_names_the_way(distribution: DistributionTestHelper) -> None:
    with pytest.raises(AttributeError, match=r"add_data_node.*data_node.*distribution\.cluster\(app"):
        distribution.add_data_node  # type: ignore[attr-defined]
    with pytest.raises(TypeError, match=r"distribution\.cluster\(app"):
        distribution.data_node("a", Application())  # type: ignore[arg-type]
