"""A cluster refuses writes to a table that several nodes have without a placement."""
# ruff: noqa: F811 - fixtures

from functools import partial

import pytest

from app_framework import Application
from app_framework.cli.cluster_text import health_code, status_lines
from app_framework.client import AsyncCubes, ProblemError
from app_framework.database import Database, Insert
from app_framework.testing import NodeStartError
from tests.distribution.placement.placed_shop import ask, shop  # noqa: F401

pytestmark = pytest.mark.slow


@pytest.fixture
def start(distribution, shop):
    for name in ("plans", "visits"):
        shop["database"]["tables"][name] = {"key": "id", "columns": {"id": "int", "goal": "int"}}
        cube = {"dimensions": {"Id": ["id"]}, "measures": {"goal": {"sum": "goal"}}}
        shop["schemas"][name.title()] = {"base": name, "cubes": {name: cube}}
    shop["distribution"]["placement"]["orders"] = {"nodes": ["a", "b"], "copies": "all"}
    return lambda nodes=2: distribution.cluster(Application("shop"), nodes, properties=shop)


def write(node, table, goal=1):
    path = f"/cubes/{table}/tables/{table}/rows"
    response = node.client.post(path, json=[{"id": goal, "goal": goal}])
    assert response.is_success, response.text


def list_warnings(node):
    status = node.client.get("/api/cluster").json()
    assert health_code(status) == 0
    return [line.partition(": ")[2] for line in status_lines(status) if "warning" in line]


def list_logged(caplog):
    return {each.getMessage().split("'")[1] for each in caplog.records if "has no placement" in each.getMessage()}


@pytest.mark.promise
def test_a_write_that_would_reach_only_one_node_is_refused(distribution, start, shop):
    del shop["distribution"]
    notes = {"base": "notes", "cubes": {"notes": shop["schemas"]["Plans"]["cubes"]["plans"]}}
    own = {"database.tables.notes": shop["database"]["tables"]["plans"], "schemas.Notes": notes}
    a, b = start({"a": own, "b": {}})
    distribution.advance("1s")
    write(a, "notes")  # no other node has it
    a.client.post("/database/branches", json={"name": "trial"}).raise_for_status()
    a.client.post("/database/tables/plans/rows?branch=trial", json=[{"id": 1}]).raise_for_status()
    for node, path, body in (
        (a, "/database/branches/trial/fast-forward", {}),
        (a, "/cubes/plans/tables/plans/rows", [{"id": 1}]),
        (b, "/database/tables/plans/rows", [{"id": 1}]),
        (b, "/database/tables/plans/delete", {"where": {}}),
    ):
        refused = node.client.post(path, json=body)
        assert refused.status_code == 409, path
        assert "only one of the nodes a and b. Give it `copies: all` in `distribution.placement`" in refused.text
    for node in (a, b):  # as a component does
        node.run(partial(node[Database].commit, [Insert("plans", [{"id": 1, "goal": 7}])]))
        assert ask(node, "plans", measures=["goal"])["rows"] == [[7]]


def test_the_refusal_lasts_while_another_member_has_the_table(distribution, start, shop):
    del shop["distribution"]
    a, b = start()
    distribution.advance("1s")
    distribution.stop(b)
    distribution.restart(a)
    assert a.client.post("/database/tables/plans/rows", json=[{"id": 1}]).status_code == 409
    a.client.post("/api/cluster/deregister", json={"node": "b"}).raise_for_status()
    distribution.advance("1s")
    write(a, "plans")


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_a_node_that_starts_without_a_majority_still_refuses(distribution, start, shop, end):
    del shop["distribution"]
    a, b, c = start(3)
    distribution.advance("30s")
    for node in (c, b, a):
        getattr(distribution, end)(node)
    distribution.restart(a)
    refused = a.client.post("/database/tables/plans/rows", json=[{"id": 1}])
    assert (refused.status_code, "only one of the nodes a, b and c" in refused.text) == (409, True)


def test_every_node_says_that_each_has_its_own_rows(distribution, start, shop, caplog):
    del shop["distribution"]
    a, b, c = nodes = start(3)
    distribution.advance("1s")
    assert (list_logged(caplog), [*map(list_warnings, nodes)]) == ({"plans", "visits"}, [[]] * 3)
    with pytest.raises(ProblemError, match="Replace its `source` by `columns`, and give it `copies: all`"):
        c.run(c[AsyncCubes]["sales"].insert("orders", [{"id": 99}]))

    a.run(partial(a[Database].commit, [Insert("plans", [{"id": 1}])]))
    distribution.restart(a)
    distribution.advance("1s")
    (plans,) = list_warnings(b)
    assert list_warnings(a) == list_warnings(c) == [plans]
    assert plans == (
        "Table 'plans' has no placement: each of the nodes a, b and c has its own rows, and a write reaches only one of"
        " them. Give it `copies: all` in `distribution.placement`, or list it in `distribution.local-tables`."
    )


def test_beside_a_placement_only_a_local_table_takes_writes(distribution, start, shop, caplog):
    shop["distribution"]["local-tables"] = ["visits"]
    a, b = nodes = start()
    for node, goal in ((a, 1), (b, 20)):
        write(node, "visits", goal)
    refused = a.client.post("/cubes/plans/tables/plans/rows", json=[{"id": 1}])
    assert (refused.status_code, "Give it `copies: all` in" in refused.text) == (409, True)
    distribution.advance("1s")
    answers = [ask(node, "visits", measures=["goal"]) for node in nodes]
    assert [(each["rows"][0][0], each["partial"]) for each in answers] == [(1, False), (20, False)]
    assert (list_warnings(b), list_logged(caplog)) == ([], {"plans"})


def test_data_cubes_and_local_tables_are_exempt(distribution, start, shop, caplog):
    shop["distribution"] = {
        "local-tables": ["visits"],
        "data-cubes": {"plans": {"application": "plans"}},
        "query-cubes": {"world": {"applications": {"plans": {"distributing-levels": ["id"]}}}},
    }
    a, b = start()
    write(a, "visits")
    a.client.post("/cubes/world/tables/plans/rows?node=b", json=[{"id": 1, "goal": 1}]).raise_for_status()
    distribution.advance("1s")
    assert (list_warnings(a), list_warnings(b), list_logged(caplog)) == ([], [], set())


@pytest.mark.promise
def test_beside_data_cubes_other_tables_refuse_writes_too(distribution, start, shop):
    shop["distribution"] = {"data-cubes": {"plans": {"application": "plans"}}}
    shop["database"]["tables"]["rates"] = {"key": "id", "columns": {"id": "int", "goal": "int"}}
    shop["schemas"]["Plans"]["cubes"]["plans"]["measures"]["rate"] = {"lookup": "rates.goal", "by": {"id": "id"}}
    parts = {"seen": {"base": "visits", "measures": {"seen": {"count": "*"}}}}
    shop["schemas"]["Whole"] = {"cubes": {"whole": {"dimensions": {"Id": ["id"]}, "parts": parts}}}
    a, _ = start()
    distribution.advance("1s")
    for table in ("plans", "rates"):  # queries compare the tables of data cubes
        a.client.post(f"/database/tables/{table}/rows", json=[{"id": 1}]).raise_for_status()
    for path in ("/database/tables/visits/rows", "/cubes/whole/tables/visits/rows"):
        refused = a.client.post(path, json=[{"id": 1}])
        assert (refused.status_code, "only one of the nodes a and b" in refused.text) == (409, True), refused.text


def test_the_lookup_table_of_query_cubes_is_written_only_through_them(distribution, start, shop):
    measures = {"rate": {"lookup": "visits.goal", "by": {"id": "id"}}}
    applications = {"plans": {"distributing-levels": ["id"]}}
    shop["distribution"] = {"local-tables": ["plans"]}
    querying = {"distribution.query-cubes.world": {"applications": applications, "measures": measures}}
    _, b, c = start({"a": {"distribution.data-cubes.plans.application": "plans"}, "b": querying, "c": querying})
    distribution.advance("1s")
    refused = b.client.post("/database/tables/visits/rows", json=[{"id": 1, "goal": 2}])
    assert (refused.status_code, "Write through the query cube" in refused.text) == (409, True)
    b.client.post("/cubes/world/tables/visits/rows", json=[{"id": 1, "goal": 3}]).raise_for_status()
    distribution.advance("1s")
    assert [ask(node, "visits", measures=["goal"])["rows"] for node in (b, c)] == [[[3]]] * 2
    assert list_warnings(c) == []


def test_tables_that_cannot_be_local_are_refused(start, shop):
    shop["database"]["references"] = ["orders.customer -> plans.id"]
    shop["distribution"]["local-tables"] = ["visit", "orders", "plans"]
    with pytest.raises(NodeStartError) as refused:
        start(1)
    message = " ".join(str(refused.value).split())
    for part in ("no table 'visit'", "because it has a placement", "other nodes may answer for cube 'sales'"):
        assert part in message
