"""With `copies: all`, every node answers like a single one: from its own copy, or through one other node."""

# ruff: noqa: F811 - fixtures are imported

import asyncio
import sqlite3
from contextlib import closing
from datetime import date
from decimal import Decimal

import pytest
import yaml

from app_framework import Application
from app_framework.client import AsyncCubes
from app_framework.database import ResultTooLargeError
from app_framework.distribution import Distribution
from app_framework.distribution.copies import service
from app_framework.errors import UserError
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.olap.errors import QueryError, QueryProblem
from app_framework.testing import NodeStartError, UnsettledError
from tests.distribution.placement.placed_shop import (  # noqa: F401
    ORDERS,
    TOTAL,
    ask,
    count_stored,
    rows,
    shop,
    sql,
    summarize,
    write_orders,
)

pytestmark = pytest.mark.slow


@pytest.fixture
def start(distribution, shop, tmp_path, monkeypatch):
    """Start three nodes, of which `c` has no copy. `start.save` changes the configuration of later starts."""
    monkeypatch.chdir(tmp_path)
    shop["distribution"]["placement"]["orders"] = {"nodes": ["a", "b"], "copies": "all"}

    def start(nodes=3):
        start.save()
        own = {"sql": shop["sql"]} if "sql" in shop else {}  # the file that the test changes, not a copy
        return distribution.cluster(Application("shop"), nodes, properties=own)

    start.save = lambda: (tmp_path / "application.yml").write_text(yaml.safe_dump(shop, sort_keys=False))
    return start


def find_serving_node(node, cube="sales", **query):
    answer = ask(node, cube, **query)
    assert len(answer.get("versions", ())) == 1, answer
    return min(answer["versions"])


def add_goals(shop, tmp_path):
    """Add a second fact table with whole copies, and the cube `both`."""
    (tmp_path / "goals.csv").write_text("region,goal\nnorth,100\nsouth,200\n")
    shop["database"]["tables"]["goals"] = {"key": "region", "source": {"csv": "goals.csv"}}
    cube = {"dimensions": {"Region": ["region"]}, "measures": {"goal": {"sum": "goal"}}}
    shop["schemas"]["Goals"] = {"base": "goals", "cubes": {"goals": cube}}
    shop["distribution"]["placement"]["goals"] = {"nodes": ["a", "b"], "copies": "all"}
    shop["distribution"]["query-cubes"] = {"both": {"cubes": ["sales", "goals"]}}


def test_a_node_without_a_copy_answers_and_refuses_like_one_with_it(start, shop, tmp_path):
    add_goals(shop, tmp_path)
    shop["database"]["references"] = ["orders.region -> goals.region"]
    shop["schemas"]["Shop"]["cubes"]["sales"]["dimensions"]["Date"] = {"date": "day", "levels": ["month", "date"]}
    shop["olap"] = {"rewrites": {"shared-scan": "always"}}
    a, b, c = start()
    assert [find_serving_node(a), find_serving_node(b), count_stored(a), count_stored(b)] == ["a", "b", 40, 40]
    with pytest.raises(UserError, match="no copy of table 'orders'"):
        count_stored(c)

    def strip(answer):
        own = ("versions", "elapsed_ms", "requestId", "request_id", "traceId")
        return [*map(strip, answer)] if isinstance(answer, list) else {k: v for k, v in answer.items() if k not in own}

    revenue, initial = {"measures": ["revenue"]}, {"x": {"expression": "left(region, 1)"}}
    for status, path, body in [
        (200, "both/query", {"measures": ["revenue", "goal"], "levels": ["region"], "totals": "grand"}),
        (
            200,
            "sales/query",
            {"measures": ["x"], "define": {"x": {"quantile": "goals.goal", "q": 0.25, "each": "orders"}}},
        ),
        (200, "sales/query", {**revenue, "levels": ["x"], "define": {"x": {"expression": "row.revenue // 10"}}}),
        (200, "sales/query", {**revenue, "where": {"date": {"relative": "last 60 days as of latest"}}}),
        (200, "sales/drillthrough", {"coordinates": {"x": "n"}, "define": initial}),
        (200, "sales/explain-change", {"measure": "revenue", "from": {"month": 1}, "to": {"month": 2}}),
        (200, "query", [{"cube": "sales", **revenue, "levels": [each]} for each in ("region", "customer", "regio")]),
        (400, "sales/query", {"measures": ["revenu"], "branch": "mastr"}),
        (400, "sales/query", {"measures": ["revenu"], "limit": "many"}),
        (400, "sales/drillthrough", {"columns": ["amont"]}),
    ]:
        own, forwarded = (node.client.post(f"/cubes/{path}", json=body) for node in (a, c))
        assert (own.status_code, forwarded.status_code) == (status, status), forwarded.text
        assert strip(forwarded.json()) == strip(own.json())

    where, having = {"date": {"from": date(2025, 12, 1)}}, {"revenue": {"above": Decimal("0.5")}}
    typed = CubeQuery(["revenue"], ["date"], where=where, having=having)
    assert c.run(c[Manager].query("sales", typed)).rows == [(date(2025, 12, 5), 69)]
    assert c.run(c[Manager].members("sales", "date", limit=1)) == (date(2025, 1, 5),)
    assert c.run(c[Distribution].query_cubes["both"].query(CubeQuery(["goal"]))).rows == [(300,)]
    for node in (a, c):
        assert node.client.post("/cubes/sales/prove", json=revenue).status_code == 200
        assert "Write to its source" in node.client.post("/cubes/sales/tables/orders/rows", json=[{"id": 99}]).text
    assert "orders on 2 nodes" in c.client.get("/studio?format=json").text


def test_large_requests_and_responses_are_forwarded_up_to_their_limit(start, shop, tmp_path):
    orders = [(n, f"{n:0150}", n, 1, "x" * 150) for n in range(10_000)]
    write_orders(tmp_path / "orders.csv", orders)
    shop["distribution"]["limits"] = {"part-size": "2MB"}
    _, _, c = start()
    query = CubeQuery(["orders"], ["region"], where={"region": [each[1] for each in orders]})
    assert len(c.run(c[Manager].query("sales", query))) == 10_000
    refused = c.client.post("/cubes/sales/drillthrough", json={})
    assert (refused.status_code, "`distribution.limits`" in refused.text) == (413, True)


def test_a_node_with_a_copy_sends_no_more_than_its_own_limit(start, distribution, shop, tmp_path):
    write_orders(tmp_path / "orders.csv", [(n, f"{n:0150}", n, 1, "x" * 150) for n in range(10_000)])
    start.save()
    small = {"distribution.limits.part-size": "2MB"}
    _, _, c = distribution.cluster(Application("shop"), {"a": small, "b": small, "c": {}})
    with pytest.raises(ResultTooLargeError, match=r"would send more than 2,\d{3},\d{3} bytes"):
        c.run(c[Manager].cubes["sales"].drillthrough(Drillthrough()))


def test_reads_go_on_until_the_last_copy_is_lost(distribution, start, sql):
    a, b, c = start()
    first, second = (a, b) if find_serving_node(c) == "a" else (b, a)
    before, totals = ask(first)["versions"], []

    async def follow():
        async for answer in c[AsyncCubes]["sales"].follow(["revenue"]):
            totals.append(answer.rows[0][0])  # noqa: PERF401 - it never ends

    async def begin():
        return [asyncio.create_task(follow())]

    (_following,) = c.run(begin())
    distribution.until(lambda: totals == [820])
    sql.execute("UPDATE orders SET amount = 1")
    assert rows(c, fresh=True) == rows(c) == [[40, 40]]
    assert rows(second, **{"min-version": ask(c)["versions"]}) == [[40, 40]]
    assert rows(second, version=before) == rows(c, version=before) == TOTAL
    distribution.until(lambda: totals == [820, 40], "1s")

    distribution.advance("21s")
    distribution.hold(first)  # it neither responds nor closes its connections
    assert (rows(c), find_serving_node(c)) == ([[40, 40]], second.name)
    assert f"Table 'orders' has 1 of 2 copies: {first.name} does not respond." in summarize(c)
    assert "leave out `version`" in ask(c, version=before)["detail"]
    sql.execute("UPDATE orders SET amount = 2")
    distribution.until(lambda: totals[-1] == 80, "21s")

    distribution.kill(second)
    assert "a does not respond; b does not respond" in ask(c)["detail"]


def test_an_old_disk_answers_only_as_the_last_copy_and_with_a_warning(distribution, start, sql):
    a, b, c = start()
    old = distribution.snapshot(b)
    sql.execute("UPDATE orders SET amount = 1")
    distribution.advance("21s")
    sql.execute("UPDATE orders SET amount = 'unreadable'")
    distribution.restore(b, old)
    distribution.restart(b)
    assert (ask(b)["rows"], find_serving_node(b), find_serving_node(c)) == ([[40, 40]], "a", "a")

    distribution.kill(a)
    for answer in (ask(b), ask(c)):
        assert (answer["rows"], answer["missing"][0]["reason"]) == (TOTAL, "behind")
    sql.execute("UPDATE orders SET amount = 2")
    distribution.advance("21s")
    assert rows(b) == rows(c) == [[80, 40]]


def test_a_node_forwards_during_its_first_copy(distribution, start, shop, sql, tmp_path):
    add_goals(shop, tmp_path)
    a, b, _ = start()
    sql.execute("ALTER TABLE orders ADD COLUMN weight INT DEFAULT 'unreadable'")
    with pytest.raises(UnsettledError, match="waits for the copy of cube 'sales' on b"):
        distribution.restart(b)
    assert "b has not caught up with the source yet" in summarize(a)
    for cube in ("sales", "both"):
        assert (ask(b, cube)["rows"], find_serving_node(b, cube)) == (TOTAL, "a")
        assert b.client.get(f"/cubes/{cube}").json()["measures"] == a.client.get(f"/cubes/{cube}").json()["measures"]
        assert b.client.get(f"/cubes/{cube}/query?measures=orders&where.customer=1").json()["rows"] == [[6]]
    sql.execute("UPDATE orders SET weight = 1")
    distribution.until(lambda: find_serving_node(b) == find_serving_node(b, "both") == "b")
    assert rows(b) == rows(b, "both") == TOTAL


def test_files_models_and_nodes_change_one_node_at_a_time(distribution, start, shop, tmp_path):
    shop["database"]["tables"]["orders"] = {"source": {"csv": "orders.csv", "reload": "if-changed"}}
    a, b, c = nodes = start()
    old, new = rows(a, levels=["region"]), [["NORTH", 3, 1], ["SOUTH", 1, 1], [None, 2, 1]]
    write_orders(tmp_path / "orders.csv", ORDERS[:3])
    shop["schemas"]["Shop"]["cubes"]["sales"]["dimensions"]["Region"] = {"levels": {"region": "upper(region)"}}
    shop["distribution"]["placement"]["orders"]["nodes"] = ["b", "c"]
    start.save()
    for node in (c, b, a):
        distribution.stop(node)
        assert all(rows(each, levels=["region"]) in (old, new) for each in nodes if each.alive)
        distribution.restart(node)
        assert rows(node, levels=["region"]) == new
        assert "copies" not in summarize(node)
        health = node.client.get("/actuator/health").text
        assert ("different models" in health) == ("different files" in health) == (node is not a)
    assert find_serving_node(a) != "a"


def list_warnings(node):
    status = node.client.get("/api/cluster").json()
    assert status["health"] == "healthy"  # so that a change can go from one node to the next
    return status.get("warnings", [])


@pytest.mark.parametrize("is_placed", [False, True], ids=["unplaced", "placed"])
def test_a_joined_table_from_other_files_is_named(distribution, start, shop, tmp_path, is_placed):
    (file := tmp_path / "teams.csv").write_text("region,team\nnorth,red\nsouth,red\n")
    shop["database"]["tables"]["teams"] = {"key": "region", "source": {"csv": str(file), "reload": "if-changed"}}
    shop["database"]["references"] = ["orders.region -> teams.region"]
    shop["schemas"]["Shop"]["cubes"]["sales"]["dimensions"]["Team"] = ["teams.team"]
    if is_placed:
        shop["distribution"]["placement"]["teams"] = {"nodes": ["a", "b"], "copies": "all"}
    a, b, _ = nodes = start()
    assert [*map(list_warnings, nodes)] == [[]] * 3

    file.write_text("region,team\nnorth,blue\nsouth,red\n")
    distribution.restart(b)
    distribution.advance("1s")
    for node in nodes:
        (warning,) = list_warnings(node)
        assert warning.startswith("Table 'teams' was loaded from different files (teams.csv) on a and on b")
        health = node.client.get("/actuator/health").json()["components"]["distribution"]
        assert (health["status"], health["details"]["reason"]) == ("UNKNOWN", warning)
    assert "different files (teams.csv)" in a.client.get("/studio/cluster").text

    distribution.restart(a)  # `c` keeps its old rows, but never answers from them
    distribution.advance("1s")
    assert [*map(list_warnings, nodes)] == [[]] * 3


def test_a_node_that_cannot_follow_its_source_forwards_while_another_can(distribution, start, shop, sql, tmp_path):
    with closing(sqlite3.connect(tmp_path / "own.db", isolation_level=None)) as own:
        sql.backup(own)
        start.save()
        urls = {"a": shop["sql"]["url"], "b": f"sqlite:///{tmp_path / 'own.db'}"}
        a, b = distribution.cluster(Application("shop"), {name: {"sql.url": url} for name, url in urls.items()})
        b.client.post("/database/branches", json={"name": "mine"}).raise_for_status()
        before = ask(b)["versions"]
        own.execute("ALTER TABLE orders RENAME TO unreachable")
        sql.execute("UPDATE orders SET amount = 1")
        assert rows(b, fresh=True) == [[40, 40]]  # this request is the first that finds the fault
        assert (rows(b), find_serving_node(b)) == ([[40, 40]], "a")
        assert b.client.post("/sql", json={"sql": "select sum(amount) from sales"}).status_code != 503
        assert ask(b, version=before)["rows"] == ask(b, branch="mine", unavailable="partial")["rows"] == TOTAL

        async def query_in_the_loop():
            return b[Manager].cubes["sales"].query_sync(CubeQuery(["revenue"]))

        assert b.run(query_in_the_loop()).partial

        distribution.kill(a)
        assert (ask(b)["rows"], ask(b)["missing"][0]["reason"]) == (TOTAL, "behind")
        distribution.restart(a)
        own.execute("ALTER TABLE unreachable RENAME TO orders")
        distribution.until(lambda: find_serving_node(b) == "b", "2m")


def test_cube_rules_apply_on_the_node_that_answers(distribution, start, shop):
    nora = {"password": "a long password", "roles": "reader", "groups": ["staff"], "attributes": {"areas": ["north"]}}
    rule = {"cube": "sales", "groups": ["staff"], "where": {"region": {"user": "areas"}}, "hide": ["customer"]}
    shop["security"] = {"users": {"nora": nora}, "cube-rules": [rule]}
    a, b, c = start()
    c.client.auth = ("nora", "a long password")
    assert rows(c) == [[273, 13]]
    assert ask(c, levels=["customer"])["code"] == "UNKNOWN_LEVEL"
    assert c.client.get("/cubes/sales/members?level=region").json()["members"] == ["north"]
    cell = c.client.post("/cubes/sales/drillthrough", json={}).json()
    assert (len(cell["rows"]), [each["name"] for each in cell["columns"]]) == (13, ["region", "amount"])

    shop["schemas"]["Shop"]["cubes"]["sales"]["measures"]["secret"] = {"max": "id"}
    rule["hide"].append("secret")
    start.save()
    distribution.restart(a)
    distribution.stop(b)
    assert "a has another model and other `security.cube-rules`" in ask(c, measures=["secret"])["detail"]


def test_a_model_changes_while_the_nodes_run(distribution, start, shop):
    _, b, c = start()
    cubes = shop["schemas"]["Shop"]["cubes"]
    cubes["sales"]["measures"]["largest"] = {"max": "amount"}
    cubes["later"] = cubes["sales"]
    for node in (b, c):
        node.run(node[Manager].apply(shop["schemas"]))
    distribution.advance("1s")
    assert rows(c, measures=["largest"]) == rows(c, "later", measures=["largest"]) == [[40]]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("distribution.placement.orders.by: region", "Remove `by`"),
        ("distribution.placement.orders.copies: every", "must be `all`, or a whole number"),
        ("distribution.placement.goals.nodes: [c]", "no node has all tables of cube 'both'"),
        ("distribution.data-cubes.sales.application: shop", "several nodes compute cube 'sales' together"),
        ("feeds.new: {table: orders, subject: new}", "a feed cannot change table 'orders'"),
    ],
)
def test_copies_that_cannot_work_are_refused_at_the_start(start, shop, tmp_path, change, message):
    add_goals(shop, tmp_path)
    with pytest.raises(NodeStartError) as refused:
        start({"a": yaml.safe_load(change)})
    assert message in " ".join(str(refused.value).split())


@pytest.mark.acceptance
@pytest.mark.parametrize("kind", ["documents", "table", "delta"])
def test_each_kind_of_source_is_caught_up_with_after_a_kill(distribution, start, shop, tmp_path, kind):
    def write(amount):
        if kind == "delta":
            row = {"region": ["north"], "customer": [1], "amount": [amount]}
            write_deltalake(tmp_path / "lake", pa.table(row), mode="overwrite")
        elif kind == "table":
            distribution.until(
                lambda: a.client.put("/tables/entries/entries/1", json={"value": {"amount": amount}}).is_success
            )
        else:
            a.client.put("/databases/Shop/docs/orders/1", json={"amount": amount}).raise_for_status()

    source = {kind: "Shop/Orders" if kind == "documents" else "entries"}
    if kind == "delta":
        import pyarrow as pa
        from deltalake import write_deltalake

        source = {"delta": "lake", "every": "5s"}
        write(0)
    columns = {"region": "varchar", "customer": "int", "amount": "int"}
    shop["database"]["tables"]["orders"] = {"columns": columns, "source": source}
    shop |= {"tables": {"entries": {"partitions": 4}}, "documents": {"databases": {"Shop": {"replication-factor": 3}}}}
    a, b, c = start()
    write(1)
    assert rows(c, fresh=True) == rows(b, fresh=True) == [[1, 1]]
    distribution.kill(b)
    write(2)
    distribution.restart(b)
    assert (rows(b), find_serving_node(b)) == ([[2, 1]], "b")


def test_written_rows_are_not_dropped_for_a_copy(distribution, start, shop):
    placement = shop.pop("distribution")
    (a,) = start(1)
    a.client.post("/database/tables/orders/rows", json=[{"id": 99}]).raise_for_status()
    shop["distribution"] = placement
    start.save()
    with pytest.raises(NodeStartError, match="would drop"):
        distribution.restart(a)


def test_branches_are_compared_through_another_node(distribution, start):
    a, b, c = start()
    c.client.post("/cubes/sales/branches", json={"name": "plan"}).raise_for_status()
    assert rows(c, branch="plan") == TOTAL
    written = c.client.post("/cubes/sales/tables/orders/rows?branch=plan", json=[{"id": 99, "amount": 80}]).json()
    assert rows(c, branch="plan") == rows(a, branch="plan", version=written["versions"]) == [[900, 41]]
    compared = [["master", 820, 40], ["plan", 900, 41]]
    assert rows(b, levels=["@branch"], version=ask(a, levels=["@branch"])["versions"]) == compared
    distribution.kill(find_serving_node(c))
    assert rows(c, levels=["@branch"]) == compared


def test_a_copy_of_another_release_is_named_when_no_other_one_knows_the_request(start, monkeypatch):
    _, _, c = start()
    older = {find_serving_node(c): "0.10.0"}
    object.__setattr__(c[Distribution]._host, "read_releases", lambda: older)
    read = service._read

    async def refuse_if_older(copies, request, *, is_long):
        if copies.node in older:
            raise QueryError.of([QueryProblem("INVALID_QUERY", "novelty", "unknown field.")])
        return await read(copies, request, is_long=is_long)

    monkeypatch.setattr(service, "_read", refuse_if_older)
    assert find_serving_node(c, levels=["region"]) not in older
    older |= {"a": "0.10.0", "b": "0.10.0"}
    response = c.client.post("/cubes/sales/query", json={"measures": ["revenue"], "limit": 3})
    assert response.status_code == 400
    assert "(release 0.10.0): unknown field" in response.text
