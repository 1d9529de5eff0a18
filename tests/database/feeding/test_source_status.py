"""Whatever a followed table lacks of its source is shown by results, health and metrics."""

import asyncio
import io
import random
import sqlite3
import zipfile
from contextlib import closing
from types import SimpleNamespace

import pytest

from app_framework import Application
from app_framework.client import AnswerWarning, AsyncCubes
from app_framework.sql.copying import table_feed as sql_feed
from app_framework.storage import field_feed
from tests.docs.conftest import announce

pytestmark = pytest.mark.slow

SOURCES = {"documents": {"documents": "Shop/Orders"}, "entries": {"table": "orders"}}
TOTAL = {"measures": ["total"]}
WORLD = {
    "data-cubes": {"orders": {"application": "shop"}},
    "query-cubes": {"world": {"applications": {"shop": {"distributing-levels": ["city"]}}}},
}


def describe_shop(source, **table):
    cube = {"dimensions": {"City": ["city"]}, "measures": {"total": {"sum": "amount"}}}
    table = table or {"columns": {"city": "varchar", "amount": "decimal(12,2)"}}
    return {
        "management.endpoints.web.exposure.include": ["health", "metrics"],
        "management.endpoint.health.show-details": "always",
        "documents": {"databases": {"Shop": {"replication-factor": 3}}},
        "tables": {"orders": {"partitions": 2}},
        "database": {"path": "shop.duckdb", "tables": {"orders": {"source": source, **table}}},
        "schemas": {"Shop": {"base": "orders", "cubes": {"orders": cube}}},
    }


def start_alone(distribution, shop):
    shop["documents"] = {"databases": {"Shop": {}}}
    return distribution.cluster(Application("shop"), nodes=1, properties=shop)[0]


def write(node, kind, number, amount, city="Oslo"):
    order = {"city": city, "amount": amount}
    path = f"/databases/Shop/docs/orders/{number}" if kind == "documents" else f"/tables/orders/entries/{number}"
    if amount is None:
        node.client.delete(path)
    else:
        node.client.put(path, json=order if kind == "documents" else {"value": order}).raise_for_status()


def ask(node, cube="orders", **query):
    answer = node.client.post(f"/cubes/{cube}/query", json=TOTAL | query)
    assert answer.status_code == 200, answer.text
    return answer.json()


def read_total(node, cube="orders", **query):
    """Return the total, and the number of documents or entries that it lacks."""
    answer = ask(node, cube, **query)
    assert answer["partial"] == ("leftOut" in answer), answer
    return answer["rows"][0][0] or 0, answer.get("leftOut", {}).get("orders", 0)


def read_meter(node, name):
    return node.client.get(f"/actuator/metrics/database.source.{name}").json()["measurements"][0]["value"]


def read_health(node, component):
    return node.client.get("/actuator/health").json()["components"][component]["status"]


def list_reporting_outputs(node, cube):
    """Return for each output whether it reports rows that are left out. None of them may refuse."""
    get, post, base = node.client.get, node.client.post, f"/cubes/{cube}"
    call = {"name": "query_cube", "arguments": {"cube": cube, **TOTAL}}
    answers = {
        **{each: get(f"{base}/query?measures=total&format={each}") for each in ("json", "csv", "arrow", "xlsx")},
        "batch": post("/cubes/query", json=[{"cube": cube, **TOTAL}, {"cube": cube, "levels": ["city"], **TOTAL}]),
        "drillthrough": post(f"{base}/drillthrough", json={}),
        "members": get(f"{base}/members?level=city"),
        "sql": post("/sql", json={"sql": f"select measure(total) from {cube}"}),
        "sql rows": post("/sql", json={"sql": f"select city from {cube} limit 5"}),
        "assistant": post("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call}),
        "proof": post(f"{base}/prove", json=TOTAL),
    }
    found = {}
    for name, answer in answers.items():
        assert answer.status_code == 200, (name, answer.text)
        if answer.content.startswith(b"PK"):
            with zipfile.ZipFile(io.BytesIO(answer.content)) as files:
                found[name] = any(b"has left out" in files.read(each) for each in files.namelist())
        else:
            found[name] = "left-out" in (answer.headers.get("x-missing", "") if name == "csv" else answer.text)
    return found


@pytest.mark.parametrize("kind", SOURCES)
def test_each_order_is_counted_or_reported_after_any_history(distribution, kind):
    shop = describe_shop(SOURCES[kind] | {"where": "city = 'Oslo'"})
    node, chance, orders = start_alone(distribution, shop), random.Random(3), {}
    fitting = {None: 0, 10: 10, 3 * 1.1: 3.3, 1000.005: 1000.01, -0.125: -0.13, 1e-300: 0}
    amounts = [*fitting, "much", "0.125", 1e300, 9999999999.999, True] * 3
    chance.shuffle(amounts)
    for step, amount in enumerate(amounts, 1):
        number, city = chance.randrange(6), chance.choice(["Oslo", "Oslo", "Oslo", "Wien"])
        write(node, kind, number, amount, city)
        orders[number] = fitting.get(amount) if city == "Oslo" else 0
        lacking = [*orders.values()].count(None)
        expected = pytest.approx(sum(filter(None, orders.values()))), lacking
        assert read_total(node, fresh=True) == expected
        if step % 11 == 0:
            distribution.kill(node)
            distribution.restart(node)
            assert read_meter(node, "left.out") == lacking
            assert read_health(node, "database") == ("UNKNOWN" if lacking else "UP")
        assert read_total(node) == expected
    distribution.advance(60)
    assert read_total(node) == expected, "a quiet source is current"


def test_every_output_reports_a_document_that_does_not_fit(distribution):
    node = start_alone(distribution, describe_shop(SOURCES["documents"]) | {"distribution": WORLD})
    write(node, "documents", 1, 10)
    for amount in (None, "much", None):  # no row changes, so that cached results would still have the right numbers
        write(node, "documents", 2, amount)
        distribution.advance(2)
        for cube in ("orders", "world"):
            found = list_reporting_outputs(node, cube)
            assert found == dict.fromkeys(found, bool(amount)), cube
            assert "etag" in node.client.post(f"/cubes/{cube}/query", json=TOTAL).headers
        if amount:
            with pytest.warns(AnswerWarning, match=r"1 of the documents of Shop/Orders \(1 not fitting"):
                assert node.run(node[AsyncCubes]["orders"].query("total")).value == 10


@pytest.mark.parametrize("cube", ["orders", "world"])
def test_a_followed_query_gets_and_loses_the_warning(distribution, cube):
    node = start_alone(distribution, describe_shop(SOURCES["documents"]) | {"distribution": WORLD})
    for number, city in enumerate(["Oslo", "Wien", "Graz", "Linz"]):
        write(node, "documents", number, 1, city)
    distribution.advance(2)
    following = node[AsyncCubes][cube].follow("total", "city")
    assert not node.run(following.next(5)).partial
    for number, amount, lacking in ((9, "much", {"orders": 1}), (0, 2, {"orders": 1}), (9, None, {})):
        write(node, "documents", number, amount)
        answer = node.run(following.next(5))
        assert (answer.partial, answer.left_out) == (bool(lacking), lacking)
    node.run(following.close())


def test_versions_and_frozen_branches_keep_what_they_lacked(distribution):
    node = start_alone(distribution, describe_shop(SOURCES["documents"]) | {"distribution": WORLD})
    write(node, "documents", 0, 10)
    for amount, branch in ((1, "whole"), ("much", "lacking"), ("more", "live")):
        write(node, "documents", 1, amount)
        (version,) = ask(node, fresh=True)["versions"].values()
        node.client.post("/database/branches", json={"name": branch, "follow": branch == "live"}).raise_for_status()
    write(node, "documents", 1, 5)
    assert (read_total(node, fresh=True), read_total(node, version=version)) == ((15, 0), (10, 1))
    for number in range(2, 14):
        write(node, "documents", number, "much")
        ask(node, fresh=True)
    distribution.kill(node)
    distribution.restart(node)
    distribution.advance(5)
    for cube in ("orders", "world"):
        found = [read_total(node, cube, branch=each) for each in ("whole", "lacking", "live")]
        assert found == [(11, 0), (10, 1), (15, 12)]


def test_a_placed_cube_counts_an_entry_in_conflict_once_and_hides_numbers_under_rules(distribution):
    shop = describe_shop(SOURCES["entries"])
    shop["tables"] = {"orders": {"on-split": "available", "copies": 3}}
    shop["distribution"] = {"placement": {"orders": {"nodes": ["a", "b", "c"], "copies": 2}}}
    users = {"ada": {"roles": "admin", "groups": ["all"]}, "nora": {"roles": "reader", "groups": ["north"]}}
    shop["security"] = {
        "users": {name: {"password": "a long password", **each} for name, each in users.items()},
        "cube-rules": [
            {"cube": "orders", "groups": ["north"], "where": {"city": ["Oslo"]}},
            {"cube": "orders", "groups": ["all"]},
        ],
    }
    a, b, c = distribution.cluster(Application("shop"), properties=shop)
    a.client.auth = c.client.auth = ("ada", "a long password")
    b.client.auth = ("nora", "a long password")
    write(a, "entries", 1, 10)
    write(a, "entries", 3, "much")
    distribution.split([a, b], [c])
    write(a, "entries", 2, 90)
    write(c, "entries", 2, 91)
    distribution.heal()
    distribution.advance(20)
    assert [(each["count"], each["conflicts"]) for each in ask(a)["missing"]] == [(2, 1)]
    assert all(list_reporting_outputs(c, "orders").values())
    assert [{*each} for each in ask(b)["missing"]] == [{"node", "members", "reason"}]
    write(a, "entries", 2, 92)
    assert read_total(a, fresh=True) == (102, 1)


@pytest.mark.parametrize("kind", SOURCES)
def test_a_table_of_an_earlier_release_finds_what_it_has_left_out(distribution, kind, monkeypatch):
    with monkeypatch.context() as earlier:
        earlier.setattr(field_feed, "COUNTED", "other")
        earlier.setattr(field_feed, "round_to_scale", lambda value, _: value)
        earlier.setattr(field_feed.Misfits, "list_receipts", lambda *_: [])
        node = start_alone(distribution, describe_shop(SOURCES[kind]))
        for number, amount in enumerate([10, 3 * 1.1, "much"]):
            write(node, kind, number, amount)
        assert ask(node, fresh=True)["rows"] == [[10]]
        distribution.kill(node)
    distribution.restart(node)
    assert read_total(node) == (13.3, 1)


def test_a_source_is_behind_once_a_reading_takes_longer_than_usual(distribution, tmp_path, monkeypatch):
    announce(tmp_path / "starters", "sql", monkeypatch)
    with closing(sqlite3.connect(tmp_path / "shop.db")) as source:
        source.executescript(
            "create table orders (id int, city text, amount int); insert into orders values (1, 'Oslo', 1)"
        )
    server, in_thread = SimpleNamespace(reading_s=15, is_locked=False), sql_feed.in_thread

    async def read_slowly(*arguments):  # virtual time stands still while a thread waits for a real lock
        await asyncio.sleep(server.reading_s)
        while server.is_locked:  # noqa: ASYNC110
            await asyncio.sleep(1)
        return await in_thread(*arguments)

    def list_reasons():
        answers = [ask(node, cube) for cube in ("orders", "world")]
        return [mark["reason"] for each in answers for mark in each.get("missing", ())]

    monkeypatch.setattr(sql_feed, "in_thread", read_slowly)
    shop = describe_shop({"sql": "select * from orders", "every": "20s"}, key="id")
    node = start_alone(distribution, shop | {"distribution": WORLD, "sql.url": f"sqlite:///{tmp_path / 'shop.db'}"})
    distribution.until(lambda: node.client.post("/cubes/world/query", json=TOTAL).is_success)
    distribution.advance(18)
    distribution.kill(node)  # the next start knows how long a reading takes
    distribution.restart(node)
    for _ in range(30):
        distribution.advance(2)
        assert list_reasons() == []
    server.is_locked = True
    distribution.advance(65)
    for is_restarted in (False, True):
        if is_restarted:
            distribution.kill(node)
            distribution.restart(node)
        assert list_reasons() == ["behind"] * 2
        assert (read_health(node, "sqlTables"), read_meter(node, "behind")) == ("DOWN", 1)
        assert read_meter(node, "age") >= 65
    server.is_locked = False
    distribution.advance(20)
    assert (list_reasons(), read_health(node, "sqlTables"), read_meter(node, "behind")) == ([], "UP", 0)
