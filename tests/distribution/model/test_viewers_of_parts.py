"""Neither a part's rule nor a second group shows a user the rows of other tenants."""

import logging
from contextlib import contextmanager

import pytest
import yaml

from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError, UnknownCubeError
from app_framework.security import Principal
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from tests.distribution.configured_node import ROOMS

FILES = {
    "visits": "clinic,kind,day,fee\nalp,eye,2025-01-05,1\nalp,ear,2025-02-05,2\nbay,eye,2025-01-05,4\n",
    "payments": "clinic,day,amount,tax\nalp,2025-01-05,10,1\nalp,2025-02-05,20,1\nbay,2025-01-05,40,1\n",
    "goals": "clinic,day,goal\nalp,2025-01-01,100\nalp,2025-02-01,200\nbay,2025-01-01,400\n",
    "drugs": "drug,maker\na,alp\nb,bay\n",
}
MODEL = """
database:
  tables:
    visits: {source: {csv: visits.csv}}
    payments: {source: {csv: payments.csv}}
    goals: {source: {csv: goals.csv}}
    drugs: {source: {csv: drugs.csv}}
schemas:
  Clinics:
    cubes:
      network:
        dimensions: {Clinic: [clinic], Kind: [kind]}
        parts:
          billing:
            base: visits
            dimensions: {Time: &days {date: day, levels: [year, month, date]}}
            measures: {billed: {sum: fee}}
          paying: {base: payments, dimensions: {Time: *days}, measures: {paid: {sum: amount}, taxed: {sum: tax}}}
          planning:
            base: goals
            dimensions: {Time: {date: day, levels: [year, month]}}
            measures: {goal: {sum: goal}}
          catalogue: {base: drugs, dimensions: {Drug: [drug]}, measures: {drugs: {count: "*"}}}
security:
  users: {u: {password: a long password, roles: [reader]}}
  cube-rules:
    - {cube: network, groups: [customer], where: {clinic: {user: clinic}, kind: eye}}
    - {cube: network, groups: [january], where: {clinic: {user: clinic}, Time: {path: [[2025, 1, 2025-01-05]]}}}
    - {cube: network, groups: [staff]}
    - {cube: billing, groups: [customer], where: {clinic: {user: clinic}}}
    - {cube: billing, groups: [staff]}
    - {cube: paying, groups: [customer], columns: [clinic, amount], hide: [taxed]}
    - {cube: paying, groups: [staff]}
    - {cube: planning, groups: [customer, january]}
    - {cube: catalogue, groups: [customer], where: all}
    - {cube: catalogue, groups: [january]}
    - {cube: billing, groups: [january], where: {Time: {path: [[2025, 1], [2025, 2]]}}}
"""


@contextmanager
def collect_warnings():
    messages = []
    handler = logging.Handler(logging.WARNING)
    handler.emit = lambda record: messages.append(record.getMessage())
    logger = logging.getLogger("app_framework")
    logger.addHandler(handler)
    try:
        yield messages
    finally:
        logger.removeHandler(handler)


def prepare(folder, model=MODEL):
    for name, text in FILES.items():
        (folder / f"{name}.csv").write_text(text)
    (folder / "application.yml").write_text(model)
    return ContextRunner([*ROOMS, SecurityAutoConfiguration]).directory(folder)


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    with collect_warnings() as warnings, prepare(tmp_path_factory.mktemp("clinics")).run() as context:
        yield context[Manager], tuple(warnings)


@pytest.fixture
def manager(started):
    return started[0]


def view_as(manager, *groups, clinic="alp"):
    return manager.seen_by(Principal.viewer("ana", tenant=clinic, groups=groups, attributes={"clinic": [clinic]}))


def read_total(seen, cube, measure):
    return seen.query_sync(cube, CubeQuery([measure])).rows[0][0]


@pytest.mark.promise
def test_a_viewers_rule_without_where_keeps_the_filters_whose_levels_the_part_has(manager):
    alp = view_as(manager, "customer")
    assert (read_total(alp, "paying", "paid"), read_total(alp, "network", "paid")) == (30, 30)
    assert read_total(view_as(manager, "customer", clinic="bay"), "paying", "paid") == 40
    with alp.cube("paying").drillthrough_sync(Drillthrough()) as rows:
        assert sorted(rows) == [("alp", 10), ("alp", 20)]


@pytest.mark.promise
def test_a_path_ends_where_the_hierarchy_of_the_part_ends(manager):
    january = view_as(manager, "january")
    assert (read_total(january, "planning", "goal"), read_total(january, "network", "goal")) == (100, 100)
    assert read_total(view_as(manager, "january", "customer"), "planning", "goal") == 300


@pytest.mark.promise
@pytest.mark.parametrize("cube", ["", "network"])
@pytest.mark.parametrize("is_viewer", [True, False])
def test_a_parts_rule_only_narrows_unless_it_gives_all_rows(manager, cube, is_viewer):
    def read_as(group, part, measure):
        reader = manager.seen_by(Principal.of("u", ["reader"], [group], {"clinic": ["alp"]}))
        return read_total(view_as(manager, group) if is_viewer else reader, cube or part, measure)

    assert read_as("customer", "billing", "billed") == 1
    assert read_as("january", "billing", "billed") == 1  # both rules filter the same hierarchy
    assert read_as("customer", "paying", "paid") == 30
    assert read_as("customer", "catalogue", "drugs") == 2
    with pytest.raises((UnknownCubeError, QueryError)):
        read_as("january", "catalogue", "drugs")


@pytest.mark.promise
def test_the_start_names_the_rule_of_a_part_that_the_filter_cannot_reach(started):
    (warning,) = [warning for warning in started[1] if "no rows:" in warning]
    assert warning.startswith("security.cube-rules[9] {cube: catalogue, groups: [january]}")
    assert "filter by Time, clinic, which its part 'catalogue' lacks" in warning


@pytest.mark.promise
def test_a_second_group_does_not_lift_the_filter_of_a_viewer(manager):
    both = view_as(manager, "customer", "staff")
    assert [read_total(both, cube, "billed") for cube in ("network", "billing")] == [1, 1]
    assert not view_as(manager, "staff").cubes


@pytest.mark.slow
def test_a_level_that_a_new_model_gives_a_part_opens_it_to_connected_viewers(tmp_path):
    model = MODEL.replace(", where: all", "")
    changed = model.replace("{Drug: [drug]}", "{Drug: [drug], Clinic: {levels: {clinic: maker}}}")
    with prepare(tmp_path, model).run() as node:
        alp = view_as(node[Manager], "customer")
        assert "catalogue" not in alp.cubes
        node.call(node[Manager].apply(yaml.safe_load(changed)["schemas"]))
        assert read_total(alp, "catalogue", "drugs") == 1


@pytest.mark.slow
def test_the_cubes_of_a_query_cube_keep_its_filters_too(tmp_path):
    settings = yaml.safe_load(MODEL)
    cube = {"dimensions": {"Clinic": ["clinic"]}, "measures": {"paid": {"sum": "amount"}}}
    settings["schemas"] = {"Clinics": {"base": "payments", "cubes": {"paying": cube}}}
    settings["distribution"] = {"query-cubes": {"network": {"cubes": ["paying"]}}}
    settings["security"]["cube-rules"] = [
        {"cube": "network", "groups": ["customer"], "where": {"clinic": {"user": "clinic"}}},
        {"cube": "paying", "groups": ["customer"], "columns": ["amount"]},
    ]
    with prepare(tmp_path, yaml.safe_dump(settings)).run() as node:
        assert read_total(view_as(node[Manager], "customer"), "paying", "paid") == 30


@pytest.mark.slow
def test_a_level_of_the_same_name_in_another_hierarchy_leaves_a_part_closed(tmp_path):
    settings = yaml.safe_load(MODEL.replace("{Drug: [drug]}", "{Drug: [drug], Maker: {levels: {clinic: maker}}}"))
    own_clinic = {"Clinic.Clinic.clinic": {"user": "clinic"}}
    settings["security"]["cube-rules"] = [
        {"cube": "network", "groups": ["*"], "where": own_clinic},
        {"cube": "network", "groups": ["customer"], "where": own_clinic},
        {"cube": "network", "groups": ["eyes"], "where": {"kind": "eye"}},
        *({"cube": part, "groups": ["customer", "eyes", "guest"]} for part in ("paying", "planning", "catalogue")),
    ]
    with prepare(tmp_path, yaml.safe_dump(settings)).run() as node:
        assert "catalogue" not in view_as(node[Manager], "customer").cubes
        assert not view_as(node[Manager], "guest").cubes
        assert read_total(view_as(node[Manager], "customer", "eyes"), "paying", "paid") == 30
