"""Nodes of a cluster serve queries, and the oracle has all their rows once."""

from datetime import date
from decimal import Decimal
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.errors import ServiceUnavailableError
from app_framework.testing import DistributionTestHelper

REAL = [pytest.mark.distribution("nats"), pytest.mark.processes, pytest.mark.acceptance]
both_kinds = pytest.mark.parametrize(
    "nodes", [pytest.param("simulated", marks=pytest.mark.slow), pytest.param("real", marks=REAL)]
)
app = Application("bikes")
MODEL = """
database:
  tables:
    rides: {source: {csv: FILE}, columns: {fare: "decimal(9,2)"}}
    stations: {source: {csv: stations.csv}, key: station}
  references: [rides.station -> stations.station]
schemas:
  Bikes:
    base: rides
    cubes:
      rides:
        dimensions: {Station: [station], Day: [day], Town: {levels: {town: stations.town}}}
        measures: {rides: {count: "*"}, fare: {sum: fare}, mean: {avg: fare}}
"""
DATA_CUBES = """
distribution:
  data-cubes: {rides: {application: bikes}}
  query-cubes: {world: {applications: {bikes: {distributing-levels: [station]}}}}
"""
RIDES = {"a": "harbour,2024-05-01,1.50\n" * 2, "b": "market,2024-05-01,4.25\n"}
QUERY = (["rides", "fare", "mean"], ["town", "day"])


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("stations.csv").write_text("station,town\nharbour,Oslo\nmarket,Oslo\n")
    many = "".join(f"market,2024-05-{day:02},{day}\n" for day in range(2, 30))
    for name, rows in {**RIDES, "all": RIDES["a"] + many}.items():
        Path(f"{name}.csv").write_text(f"station,day,fare\n{rows}")


def configure(file: str, distribution: str = "") -> None:
    Path("application.yml").write_text(MODEL.replace("FILE", f"'{file}.csv'") + distribution)


@both_kinds
def test_the_query_cube_equals_the_oracle(distribution: DistributionTestHelper, nodes: str) -> None:
    configure("${cluster.node.name}", DATA_CUBES)
    a, b = distribution.cluster(app, nodes=2)
    oracle = distribution.oracle()
    assert a.query(*QUERY) == oracle.query(*QUERY) == [("Oslo", date(2024, 5, 1), 3, Decimal("7.25"), 7.25 / 3)]
    assert b.query("rides", where={"day": date(2024, 5, 1)}, cube="rides").value == 1
    assert distribution.oracle("bikes") is oracle

    b.client.post("/database/branches", json={"name": "more"}).raise_for_status()
    b.client.post("/database/tables/rides/rows?branch=more", json=[{"station": "market"}]).raise_for_status()
    assert [distribution.oracle(branch=each).query("rides").value for each in ("master", "more")] == [3, 4]

    distribution.kill(b)
    assert distribution.oracle().query("rides").value == 2
    with pytest.raises(ServiceUnavailableError):
        a.query("rides", timeout=1)


@both_kinds
@pytest.mark.parametrize("placement", ["{nodes: [a, b, c], copies: 2}", "{nodes: [b, c], copies: all}"])
def test_the_oracle_counts_the_copies_of_a_placed_table_once(
    distribution: DistributionTestHelper, nodes: str, placement: str
) -> None:
    configure("all", f"distribution.placement.rides: {placement}")
    a, b, _ = distribution.cluster(app)
    expected = distribution.oracle().query(*QUERY, totals="grand")
    assert expected.total("rides") == 30
    assert a.query(*QUERY, totals="grand") == expected
    distribution.kill(b)
    assert distribution.oracle("rides").query(*QUERY, totals="grand") == expected


@pytest.mark.slow
def test_a_cube_that_is_not_distributed_needs_equal_rows(distribution: DistributionTestHelper) -> None:
    configure("a")
    a, _ = distribution.cluster(app, nodes=2)
    assert a.query(*QUERY) == distribution.oracle().query(*QUERY)
    a.client.post("/database/tables/rides/rows", json=[{"station": "market"}]).raise_for_status()
    with pytest.raises(ValueError, match="other rows on each node"):
        distribution.oracle()
    with pytest.raises(ValueError, match="applications that run: rides"):
        distribution.oracle("bikes")
    assert distribution.unsimulated == ()


@pytest.mark.slow
def test_settle_waits_until_a_query_cube_knows_each_commit(distribution: DistributionTestHelper) -> None:
    """Also one to a branch, and one to a table that the cube does not read."""
    desk = {
        "database.tables.trades.columns": {"desk": "text", "loss": "int"},
        "database.tables.notes.columns": {"note": "text"},
        "schemas.Risk.base": "trades",
        "schemas.Risk.cubes.desk": {"dimensions": {"Desk": ["desk"]}, "measures": {"loss": {"sum": "loss"}}},
        "distribution.data-cubes.desk.application": "risk",
    }
    firm = {"distribution.query-cubes.firm.applications.risk.distributing-levels": ["desk"]}
    data, query = distribution.cluster(Application("risk"), nodes={"data": desk, "query": firm})
    data.client.post("/database/branches", json={"name": "stress"}).raise_for_status()
    for branch in ("master", "stress"):
        for count in (1, 2, 3):
            rows = [{"desk": branch, "loss": 1}]
            data.client.post("/database/tables/trades/rows", json=rows, params={"branch": branch}).raise_for_status()
            distribution.settle()
            assert query.query(["loss"], where={"desk": branch}, branch=branch).value == count
    data.client.post("/database/tables/notes/rows", json=[{"note": "calm"}]).raise_for_status()
    distribution.settle()
