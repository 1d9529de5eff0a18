"""A part's rule that only lists columns or hides a name does not show a viewer the rows of other tenants."""

import logging
from contextlib import contextmanager

import pytest
import yaml

from app_framework.olap import CubeQuery, Drillthrough, Manager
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
    - {cube: catalogue, groups: [customer]}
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
def test_a_parts_own_where_a_catalogue_and_other_users_keep_their_rows(manager):
    alp = view_as(manager, "customer")
    assert (read_total(alp, "billing", "billed"), read_total(alp, "network", "billed")) == (3, 1)
    assert read_total(alp, "catalogue", "drugs") == 2
    reader = manager.seen_by(Principal.of("u", ["reader"], ["customer"], {"clinic": ["alp"]}))
    assert (read_total(reader, "paying", "paid"), read_total(reader, "network", "paid")) == (70, 30)


@pytest.mark.promise
def test_the_start_warns_only_about_rules_that_bypass_a_filter_of_the_whole(started):
    paying, planning = [warning for warning in started[1] if "has no `where`" in warning]
    assert paying.startswith("security.cube-rules[5] {cube: paying, groups: [customer]}")
    assert "'network' filter this part by Time, clinic." in planning


@pytest.mark.promise
def test_the_log_warns_once_if_a_second_group_lifts_the_where_of_a_viewer(manager):
    with collect_warnings() as warnings:
        view_as(manager, "customer", "january", clinic="cap")
        manager.seen_by(Principal.of("u", ["reader"], ["customer", "staff"]))
        assert not warnings
        for clinic in ("alp", "bay"):
            assert read_total(view_as(manager, "customer", "staff", clinic=clinic), "network", "billed") == 7
    (warning,) = [warning for warning in warnings if "network" in warning]
    assert "cube-rules[2] {cube: network, groups: [staff]} has no `where`" in warning
    assert "cube-rules[0] {cube: network, groups: [customer]}" in warning


@pytest.mark.slow
def test_a_level_that_a_new_model_gives_a_catalogue_limits_connected_viewers(tmp_path):
    changed = MODEL.replace("{Drug: [drug]}", "{Drug: [drug], Clinic: {levels: {clinic: maker}}}")
    with prepare(tmp_path).run() as node:
        alp = view_as(node[Manager], "customer")
        assert read_total(alp, "catalogue", "drugs") == 2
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
def test_rules_of_the_whole_that_leave_a_part_open_are_named_or_applied(tmp_path):
    settings = yaml.safe_load(MODEL.replace("{Drug: [drug]}", "{Drug: [drug], Maker: {levels: {clinic: maker}}}"))
    own_clinic = {"Clinic.Clinic.clinic": {"user": "clinic"}}
    settings["security"]["cube-rules"] = [
        {"cube": "network", "groups": ["*"], "where": own_clinic},
        {"cube": "network", "groups": ["customer"], "where": own_clinic},
        {"cube": "network", "groups": ["eyes"], "where": {"kind": "eye"}},
        *({"cube": part, "groups": ["customer", "eyes", "guest"]} for part in ("paying", "planning", "catalogue")),
    ]
    with collect_warnings() as warnings, prepare(tmp_path, yaml.safe_dump(settings)).run() as node:
        assert sum("another level than Maker.Maker.clinic" in warning for warning in warnings) == 1
        assert read_total(view_as(node[Manager], "guest"), "paying", "paid") == 30
        assert not any("lifts that of" in warning for warning in warnings)
        assert read_total(view_as(node[Manager], "customer", "eyes"), "paying", "paid") == 70
    (lifted,) = [warning for warning in warnings if "lifts that of" in warning]
    assert "groups: [eyes]} filters by no level of" in lifted
