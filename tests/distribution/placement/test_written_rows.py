"""With either form of placement, no node responds without a warning from written rows or a branch that only it has."""
# ruff: noqa: F811 - fixtures

import asyncio
import random
import time
from contextlib import suppress

import pytest

from app_framework import Application
from app_framework.client import AsyncCubes
from app_framework.database import Database
from app_framework.distribution.serving.table_service import TableService
from app_framework.errors import UserError
from app_framework.testing import UnsettledError
from tests.distribution.placement.placed_shop import ORDERS, TOTAL, ask, rows, shop, sql, summarize  # noqa: F401
from tests.examples import sample

pytestmark = pytest.mark.slow
both_forms = pytest.mark.parametrize("copies", [2, "all"])


@pytest.fixture
def start(distribution, shop):
    shop["database"]["tables"]["budgets"] = {"key": "region", "columns": {"region": "text", "goal": "int"}}
    shop["database"]["references"] = ["orders.region -> budgets.region"]
    shop["schemas"]["Shop"]["cubes"]["sales"]["dimensions"]["Budget"] = {"levels": {"budget": "budgets.goal"}}
    plan = {"dimensions": {"Region": ["region"]}, "measures": {"goal": {"sum": "goal"}}}
    shop["schemas"]["Plan"] = {"base": "budgets", "cubes": {"plan": plan}}

    def start(copies, nodes=3):
        shop["distribution"]["placement"]["orders"]["copies"] = copies
        return distribution.cluster(Application("shop"), nodes, properties=shop)

    return start


def post(node, path, body):
    response = node.client.post(path, json=body)
    assert response.is_success, response.text
    return response.json()


def read(node, cube="sales", **query):
    """Return the rows of a result, or the reason of its refusal, or else the code of that."""
    answer = ask(node, cube, **query)
    if "code" in answer:
        return answer.get("missing", [{}])[0].get("reason", answer["code"])
    assert not answer["partial"], answer
    return answer["rows"]


def read_goal(node, cube="plan", **query):
    return read(node, cube, measures=["goal"], **query)


@both_forms
def test_a_table_that_would_never_be_replicated_refuses_writes(start, copies):
    nodes = a, b, _ = start(copies)
    row = [{"region": "north", "goal": 1}]
    post(b, "/database/branches", {"name": "own"})
    post(b, "/database/tables/budgets/rows?branch=own", row)
    for path, body in (
        ("/cubes/plan/tables/budgets/rows", row),
        ("/cubes/sales/tables/budgets/rows", row),
        ("/cubes/sales/tables/budgets/delete", {"where": {"region": "east"}}),
        ("/database/tables/budgets/rows", row),
        ("/database/branches/own/fast-forward", {}),
    ):
        refused = b.client.post(path, json=body)
        assert (refused.status_code, "`copies: all`" in refused.text) == (409, True), refused.text
    with pytest.raises(UserError, match="never be replicated"):
        a.run(a[AsyncCubes]["plan"].insert("budgets", row))
    assert [*map(read_goal, nodes)] == [[[None]]] * 3


@both_forms
def test_writes_to_a_branch_reach_all_nodes_and_the_rows_of_a_feed_are_marked(distribution, start, tmp_path, copies):
    (tmp_path / "incoming").mkdir()
    feed = {"feeds.goals": {"table": "budgets", "directory": str(tmp_path / "incoming")}}
    nodes = a, b, c, d = start(copies, {"a": {}, "b": feed, "c": {}, "d": {}})
    post(a, "/cubes/plan/branches", {"name": "x"})
    post(a, "/cubes/plan/tables/budgets/rows?branch=x", [{"region": "north", "goal": 1}])
    post(d, "/cubes/sales/tables/budgets/rows?branch=x", [{"region": "south", "goal": 20}, {"region": "east"}])
    c.run(c[AsyncCubes]["plan"].insert("budgets", [{"region": "west", "goal": 300}], branch="x"))
    assert post(b, "/cubes/sales/tables/budgets/delete?branch=x", {"where": {"region": "east"}})["rows"] == 1
    assert [read_goal(each, branch="x") for each in nodes] == [[[321]]] * 4

    assert b.client.post("/database/tables/budgets/rows", json=[{"region": "north"}]).status_code == 409
    (tmp_path / "monday.csv").write_text("region,goal\nnorth,2\n")
    (tmp_path / "monday.csv").rename(tmp_path / "incoming" / "monday.csv")
    distribution.until(lambda: read_goal(b) == "differs", "30s")
    distribution.advance("1s")
    assert {*map(read_goal, nodes), *(read(each, levels=["budget"]) for each in nodes)} == {"differs"}
    assert (rows(a), post(a, "/cubes/plan/drillthrough", {"unavailable": "partial"})["partial"]) == (TOTAL, True)
    assert ask(a, "plan", measures=["goal"], unavailable="partial")["partial"]
    arrow = {"Accept": "application/vnd.apache.arrow.stream"}
    refusals = [
        a.client.post("/cubes/plan/drillthrough", json={}),
        a.client.get("/cubes/plan/members?level=region"),
        a.client.post("/cubes/plan/query", json={"measures": ["goal"]}, headers=arrow),
    ]
    assert [refusal.status_code for refusal in refusals] == [503] * 3
    assert "Table 'budgets' differs between nodes" in summarize(a)

    distribution.kill(c)
    refused = a.client.post("/cubes/plan/tables/budgets/rows?branch=x", json=[{"region": "north", "goal": 3}])
    assert (refused.status_code, "needs node 'c'" in refused.text) == (503, True)


@both_forms
@pytest.mark.parametrize("failure", sample(1, ["kill", "hold", "restart"]))
def test_a_write_ends_within_seconds_if_a_node_fails_during_it(distribution, start, monkeypatch, copies, failure):
    a, _, c = start(copies)
    post(a, "/cubes/plan/branches", {"name": "x"})
    commit, arrived = TableService._commit, []

    async def stall_on_c(service, write, timeout_s):
        if service.database is stalling:
            arrived.append(write)
            await asyncio.Event().wait()
        return await commit(service, write, timeout_s)

    def write():
        begun_s = time.monotonic()
        response = a.client.post("/cubes/plan/tables/budgets/rows?branch=x", json=[{"region": "north"}], timeout=200)
        return response.json()["code"], time.monotonic() - begun_s

    def fail():
        while not arrived:
            time.sleep(0.01)
        getattr(distribution, failure)(c)

    stalling = c[Database]
    monkeypatch.setattr(TableService, "_commit", stall_on_c)
    (code, took_s), _ = distribution.together(write, fail)
    assert (code, took_s < 10) == ("PARTLY_WRITTEN", True), took_s


def test_a_table_of_a_data_cube_takes_no_writes_through_another_cube(shop, start):
    shop["database"]["tables"]["visits"] = {"key": "id", "columns": {"id": "int", "region": "text"}}
    counted = {"dimensions": {"Region": ["region"]}, "measures": {"n": {"count": "*"}}}
    shop["schemas"]["Visits"] = {"base": "visits", "cubes": {"divided": counted, "local": counted}}
    shop["distribution"]["data-cubes"] = {"divided": {"application": "visits"}}
    a, *_ = nodes = start("all")
    refused = a.client.post("/cubes/local/tables/visits/rows", json=[{"id": 1, "region": "north"}])
    assert (refused.status_code, "Write through its query cube" in refused.text) == (409, True), refused.text
    assert [read(each, "local", measures=["n"]) for each in nodes] == [[[0]]] * 3


def test_readers_see_no_warning_while_writes_are_on_their_way(start):
    a, *_ = start("all")
    post(a, "/cubes/plan/branches", {"name": "x"})

    async def run():
        cube, marks = a[AsyncCubes]["plan"], []
        for goal in range(3):
            writes = asyncio.gather(*(cube.insert("budgets", [{"region": n, "goal": goal}], branch="x") for n in "xy"))
            while not writes.done():
                marks.append((await cube.query(measures=["goal"], branch="x")).partial)
                await asyncio.sleep(0.001)
            await writes
        return marks

    assert {*a.run(run())} == {False}


def test_a_cube_with_several_fact_tables_writes_to_all_nodes(distribution, start, shop):
    shop["distribution"]["query-cubes"] = {"both": {"cubes": ["sales", "plan"]}, "alone": {"cubes": ["plan"]}}
    nodes = a, b, _ = start("all")
    for cube in ("both", "alone"):
        post(a, f"/cubes/{cube}/branches", {"name": cube})
        written = post(a, f"/cubes/{cube}/tables/budgets/rows?branch={cube}", [{"region": "north", "goal": len(cube)}])
        query = {"branch": cube, "min-version": written["versions"]}
        assert [read_goal(each, cube, **query) for each in nodes] == [[[len(cube)]]] * 3
        assert a.client.post(f"/cubes/{cube}/tables/budgets/rows", json=[{"region": "north"}]).status_code == 409
    assert read_goal(b, "both", branch="alone") == [[5]]
    post(b, "/database/tables/budgets/rows?branch=both", [{"region": "north", "goal": 2}])
    distribution.advance("1s")
    assert {read_goal(each, cube, branch="both") for each in nodes for cube in ("both", "alone")} == {"differs"}


@pytest.mark.parametrize("copies", [1, "all"])
def test_a_branch_has_one_state_of_its_source(distribution, start, sql, copies):
    nodes = a, b, _ = start(copies)
    sql.execute("UPDATE orders SET amount = 1")
    distribution.restart(b)
    for node in nodes:
        post(node, "/database/branches", {"name": "torn"})
    post(a, "/cubes/sales/branches", {"name": "close"})
    sql.execute("UPDATE orders SET amount = 2")
    distribution.advance("21s")
    assert [read(each, branch="close") for each in nodes] == [[[40, 40]]] * 3
    if copies == "all":
        assert {read(each, branch="torn") for each in nodes} == {"differs"}


@pytest.mark.acceptance
def test_a_source_that_never_quiesces_cannot_be_frozen(start, shop, sql):
    shop["database"]["tables"]["orders"]["source"]["sql"] = "select *, random() as noise from orders"
    shop["database"]["tables"]["orders"]["columns"] = {"noise": "bigint"}
    a, *_ = start(2)
    assert "change too often" in a.client.post("/cubes/sales/branches", json={"name": "close"}).text
    post(a, "/cubes/sales/branches", {"name": "close", "follow": True})
    post(a, "/cubes/sales/tables/orders/rows?branch=close", [{"id": 1, "amount": 2}])
    assert read(a, branch="close") == [[821, 40]]


@pytest.mark.parametrize(
    ("copies", "follow", "expected"),
    [(1, False, ["SERVICE_UNAVAILABLE"] * 2), (2, True, [[[37, 37]]] * 2), ("all", False, [[[37, 37]], "lost"])],
)
def test_an_old_disk_undoes_nothing_of_a_branch_silently(distribution, start, copies, follow, expected):
    a, b, _ = start(copies)
    post(a, "/cubes/sales/branches", {"name": "plan", "follow": follow})
    old = distribution.snapshot(b)
    post(a, "/cubes/sales/tables/orders/rows?branch=plan", [{"id": row[0], "amount": 1} for row in ORDERS])
    assert post(a, "/cubes/sales/tables/orders/delete?branch=plan", {"where": {"id": [1, 2, 3]}})["rows"] == 3
    distribution.restore(b, old)
    for _ in range(2):
        distribution.restart(b)
        assert [read(each, branch="plan") for each in (a, b)] == expected
    post(a, "/cubes/plan/branches", {"name": "other"})  # the node reports its rows again
    distribution.advance("2s")
    assert [read(each, branch="plan") for each in (a, b)] == expected
    assert "Branches are missing or outdated on b" in summarize(a)

    a.client.delete("/cubes/sales/branches/plan").raise_for_status()
    post(a, "/cubes/sales/branches", {"name": "plan"})
    assert (read(b, branch="plan"), "Branches" in summarize(a)) == (TOTAL, False)


@both_forms
def test_a_table_without_a_key_takes_what_if_rows(start, shop, copies):
    del shop["database"]["tables"]["orders"]["key"]
    a, b, _ = start(copies)
    post(a, "/cubes/sales/branches", {"name": "plan"})
    post(a, "/cubes/sales/tables/orders/rows?branch=plan", [{"amount": 5}] * 2)
    assert read(b, branch="plan") == [[830, 42]]


@pytest.mark.acceptance
@pytest.mark.parametrize("copies", [1, 2, "all"])
@pytest.mark.parametrize("seed", range(2))
def test_every_result_without_a_warning_has_all_acknowledged_writes(distribution, start, copies, seed):
    nodes, chance = start(copies), random.Random(seed)
    post(nodes[0], "/cubes/sales/branches", {"name": "plan", "follow": bool(seed % 2)})
    amounts, goals, disks, has_lost = {row[0]: row[3] for row in ORDERS}, {}, {}, False
    for step in range(40):
        node, key, action = chance.choice(nodes), chance.randrange(36, 44), chance.randrange(8)
        orders, send = "/cubes/sales/tables/orders", node.client.post
        if action < 2 and send(f"{orders}/rows?branch=plan", json=[{"id": key, "amount": step}]).is_success:
            amounts[key] = step
        elif action == 2 and send(f"{orders}/delete?branch=plan", json={"where": {"id": key}}).is_success:
            amounts.pop(key, None)
        elif action in (3, 4):
            goal = [{"region": str(key % 3), "goal": step}]
            if send("/cubes/plan/tables/budgets/rows?branch=plan", json=goal).is_success:
                goals[key % 3] = step
        elif action == 5:
            disks.setdefault(node, distribution.snapshot(node))
        elif action > 5:
            if step > 20 and node in disks:
                distribution.restore(node, disks[node])
                has_lost = True
            with suppress(UnsettledError):
                distribution.restart(node)
        right = [[sum(amounts.values()), len(amounts)]], [[sum(goals.values()) if goals else None]]
        for each in nodes:
            for answer, expected in zip(
                (read(each, branch="plan"), read_goal(each, branch="plan")), right, strict=True
            ):
                assert answer == expected or (has_lost and isinstance(answer, str)), (step, each.name)
