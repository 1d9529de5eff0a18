"""A query with `fresh` has everything that was committed in the sources before, or it is refused."""
# ruff: noqa: F811 - fixtures

import asyncio

import pytest

from app_framework import Application
from app_framework.errors import ServiceUnavailableError
from app_framework.olap import CubeQuery, Manager
from app_framework.sql.copying.table_feed import SqlTableFeed
from tests.distribution.placement.placed_shop import ORDERS, TOTAL, ask, rows, shop, sql  # noqa: F401

pytestmark = pytest.mark.slow

FRESH = CubeQuery(["revenue"], fresh=True)


@pytest.fixture
def alone(distribution, shop, sql):
    del shop["distribution"]
    (node,) = distribution.cluster(Application("shop"), nodes=1, properties=shop)
    assert rows(node) == TOTAL
    return node


def test_every_way_to_query_reads_its_own_write(alone, sql):
    client, cube, batch = alone.client, alone[Manager].cube("sales"), [{"cube": "sales", **FRESH.to_dict()}] * 2
    cell = {"columns": ["amount"], "fresh": True}
    ways = [
        lambda: rows(alone, fresh=True)[0][0],
        lambda: client.get("/cubes/sales/query?measures=revenue&fresh=true").json()["rows"][0][0],
        lambda: client.post("/cubes/query", json=batch).json()[1]["rows"][0][0],
        lambda: sum(row[0] for row in client.post("/cubes/sales/drillthrough", json=cell).json()["rows"]),
        lambda: alone.run(cube.query(FRESH)).rows[0][0],
        lambda: alone.run(asyncio.to_thread(cube.query_sync, FRESH)).rows[0][0],
    ]
    for amount, way in enumerate(ways, 1):
        sql.execute("UPDATE orders SET amount = ?", [amount])
        assert rows(alone)[0][0] != 40 * amount == way()
    for name in ("trial", "live"):
        client.post("/cubes/sales/branches", json={"name": name, "follow": name == "live"}).raise_for_status()
    for amount, asked in enumerate(({"branch": "live"}, {"where": {"@branch": "live"}}), 100):
        sql.execute("UPDATE orders SET amount = ?", [amount])
        assert rows(alone, fresh=True, **asked)[0][0] == 40 * amount
    for wrong in ({"fresh": "yes"}, {"fresh": True, "version": 1}, {"fresh": True, "branch": "trial"}):
        assert "`fresh`" in str(ask(alone, **wrong))

    async def block_loop():
        cube.query_sync(FRESH)

    with pytest.raises(ServiceUnavailableError, match="Await the query"):
        alone.run(block_loop())
    assert "`timeout`" in ask(alone, fresh=True, timeout="1ms")["detail"]
    sql.execute("UPDATE orders SET amount = 'secret'")
    refusal = ask(alone, fresh=True)
    assert (refusal["status"], "secret" in str(refusal)) == (503, False)
    sql.execute("UPDATE orders SET amount = 0")
    assert rows(alone, fresh=True) == [[0, 40]]


def test_queries_share_a_refresh_that_begins_after_they_arrive(alone, sql, monkeypatch):
    cube, take, late, reads = alone[Manager].cube("sales"), SqlTableFeed._take, [], []

    async def arrive():
        late.extend(asyncio.create_task(cube.query(FRESH)) for _ in range(10))
        await asyncio.sleep(0.01)

    def take_and_write(feed):
        reads.append(take(feed))
        if not late:
            sql.execute("UPDATE orders SET amount = 1")
            asyncio.run_coroutine_threadsafe(arrive(), feed._refreshes.loop).result()
        return ""

    async def query_all():
        return [(await cube.query(FRESH)).rows[0][0], *{each.rows[0][0] for each in await asyncio.gather(*late)}]

    monkeypatch.setattr(SqlTableFeed, "_take", take_and_write)
    assert (alone.run(query_all()), len(reads)) == ([820, 40], 2)


def test_only_the_source_changes_a_table_that_follows_it(alone):
    for place in ("/database", "/cubes/sales"):
        assert "Write to this source" in alone.client.post(f"{place}/tables/orders/rows", json=[{"id": 99}]).text
        assert alone.client.post(f"{place}/tables/orders/delete", json={"where": {"id": 1}}).status_code == 409
    alone.client.post("/database/branches", json={"name": "trial"}).raise_for_status()
    alone.client.post("/database/tables/orders/rows?branch=trial", json=[{"id": 99}]).raise_for_status()
    assert (rows(alone), rows(alone, branch="trial")) == (TOTAL, [[820, 41]])


def test_only_copies_that_have_read_the_source_answer(distribution, shop, sql, monkeypatch):
    a, b, c = distribution.cluster(Application("shop"), properties=shop)
    sql.execute("UPDATE orders SET amount = 1")
    assert (rows(a), rows(a, fresh=True), rows(b)) == (TOTAL, [[40, 40]], [[40, 40]])

    take, cut_off = SqlTableFeed._take, b[Manager].cube("sales").local.database
    with monkeypatch.context() as patch:
        patch.setattr(SqlTableFeed, "_take", lambda feed: "no connection" if feed._database is cut_off else take(feed))
        sql.execute("UPDATE orders SET amount = 2")
        assert rows(b, fresh=True) == [[80, 40]]
        distribution.kill(c)
        assert "cannot be refreshed" in ask(a, fresh=True)["detail"]
        partial = ask(a, fresh=True, unavailable="partial")
        assert (partial["partial"], [*partial["versions"]]) == (True, ["a"])
    sql.execute("UPDATE orders SET amount = 3")
    assert rows(a, fresh=True) == [[120, 40]]


def test_a_query_cube_finds_a_new_member(distribution, shop, sql):
    world = {"applications": {"shop": {"distributing-levels": ["customer"]}}}
    shop["distribution"] = {"data-cubes": {"sales": {"application": "shop"}}, "query-cubes": {"world": world}}
    key = "database.tables.orders.source.sql"
    nodes = {name: {key: f"select * from orders where customer % 2 = {n}"} for n, name in enumerate("ab")}
    a, _ = distribution.cluster(Application("shop"), nodes, properties=shop)
    sql.execute("INSERT INTO orders (id, customer, amount) VALUES (99, 77, 5)")
    assert rows(a, "world", where={"customer": 77}, fresh=True) == [[5, 1]]


def test_documents_and_entries_of_other_nodes_are_awaited(distribution, shop):
    del shop["distribution"]
    shop["tables"] = {
        "owned": {"partitions": 2},
        "loose": {"on-split": "available"},
        "agreed": {"policy": "consensus"},
    }
    shop["documents"] = {"databases": {"Shop": {"replication-factor": 3}}}
    sources = {name: {"table": name} for name in shop["tables"]} | {"papers": {"documents": "Shop/Orders"}}
    columns, cube = {"region": "text", "customer": "int", "amount": "int"}, shop["schemas"]["Shop"]["cubes"]["sales"]
    shop["database"]["tables"] = {name: {"columns": columns, "source": each} for name, each in sources.items()}
    shop["schemas"] = {name: {"base": name, "cubes": {name: cube}} for name in sources}
    a, b, c = distribution.cluster(Application("shop"), properties=shop)
    distribution.delay(b, 0.1)
    for name in sources:
        for amount in (1, 2):
            path, body = f"/tables/{name}/entries/1", {"value": {"amount": amount}}
            if name == "papers":
                path, body = "/databases/Shop/docs/1", {"amount": amount, "@metadata": {"@collection": "Orders"}}
            a.client.put(path, json=body).raise_for_status()
            assert rows(b, name, fresh=True) == [[amount, 1]], name
        a.client.delete(path).raise_for_status()
        assert rows(b, name, fresh=True, levels=["region"]) == [], name
    distribution.kill(c)
    assert ask(b, "papers", fresh=True)["status"] == 503


def test_a_lake_table_is_read_before_its_interval_is_over(distribution, shop, tmp_path):
    import pyarrow as pa
    from deltalake import write_deltalake

    orders = pa.table([*zip(*ORDERS, strict=True)], names=["id", "region", "customer", "amount", "day"])
    write_deltalake(tmp_path / "lake", orders[:10])
    del shop["distribution"]
    shop["database"]["tables"]["orders"]["source"] = {"delta": str(tmp_path / "lake"), "every": "1h"}
    (a,) = distribution.cluster(Application("shop"), nodes=1, properties=shop)
    write_deltalake(tmp_path / "lake", orders[10:], mode="append")
    assert (rows(a), rows(a, fresh=True)) == ([[55, 10]], TOTAL)
