"""A cluster says so if rows are written to a table that several nodes have without a placement."""
# ruff: noqa: F811 - fixtures

import pytest

from app_framework import Application
from app_framework.cli.cluster_text import health_code, status_lines
from app_framework.client import AsyncCubes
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


def test_every_node_says_that_each_has_its_own_rows(distribution, start, shop, caplog):
    del shop["distribution"]
    notes = {"base": "notes", "cubes": {"notes": shop["schemas"]["Plans"]["cubes"]["plans"]}}
    own = {"database.tables.notes": shop["database"]["tables"]["plans"], "schemas.Notes": notes}
    a, b, c = nodes = start({"a": own, "b": {}, "c": {}})
    write(a, "notes")  # no other node has it
    assert a.client.post("/cubes/plans/tables/plans/rows", json=[{"id": "x"}]).is_client_error
    distribution.advance("1s")
    assert (list_logged(caplog), [*map(list_warnings, nodes)]) == ({"plans", "visits"}, [[]] * 3)

    write(a, "plans")
    c.run(c[AsyncCubes]["sales"].insert("orders", [{"id": 99}]))
    distribution.advance("1s")
    distribution.restart(c)
    distribution.advance("1s")
    orders, plans = list_warnings(b)
    assert list_warnings(a) == list_warnings(c) == [orders, plans]
    assert plans == (
        "Table 'plans' has no placement: each of the nodes a, b and c has its own rows, and a write reaches only one of"
        " them. Give it `copies: all` in `distribution.placement`, or list it in `distribution.local-tables`."
    )
    assert "Replace its `source` by `columns`, and give it `copies: all`" in orders
    assert list_logged(caplog) == {"orders", "plans", "visits"}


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


def test_tables_that_cannot_be_local_are_refused(start, shop):
    shop["database"]["references"] = ["orders.customer -> plans.id"]
    shop["distribution"]["local-tables"] = ["visit", "orders", "plans"]
    with pytest.raises(NodeStartError) as refused:
        start(1)
    message = " ".join(str(refused.value).split())
    for part in ("no table 'visit'", "because it has a placement", "other nodes may answer for cube 'sales'"):
        assert part in message
