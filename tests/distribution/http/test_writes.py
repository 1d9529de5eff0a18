"""Writes through a query cube and its warnings, as the users of a node without tables get them."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import ExitStack
from io import BytesIO
from zipfile import ZipFile

import httpx
import pyarrow
import pytest

from app_framework.boot import ApplicationContext
from app_framework.client import Client, ProblemError
from app_framework.mcp.autoconfigure import McpAutoConfiguration
from app_framework.messaging.memory import MemoryNetwork
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from tests.olap.access.ruled_shop import AUTO, as_user

pytestmark = pytest.mark.slow

Nodes = dict[str, ApplicationContext]

USERS = """
management: {endpoint: {health: {show-details: always}}}
security:
  users:
    ana: {password: ana-pass-1234, roles: writer, groups: sales}
    ben: {password: ben-pass-1234, roles: writer, groups: [office, treasury]}
    max: {password: max-pass-1234, roles: writer, groups: office}
    zoe: {password: zoe-pass-1234, roles: reader, groups: office}
    eve: {password: eve-pass-1234, roles: admin, groups: [office, treasury]}
"""
DATA_NODE = """
  cube-rules:
    - {cube: sales, groups: [treasury, sales]}
    - {cube: sales, groups: [office], where: {region: a}}
database:
  tables:
    sales: {source: {csv: sales.csv}, key: [id]}
    rates: {source: {csv: rates.csv}, key: [currency]}
  references: [sales.currency -> rates.currency]
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Region: [region], Currency: [currency]}
        measures: {amount: {sum: amount}, euros: {sum: amount * rates.rate}}
olap: {rewrites: {shared-scan: always}}
distribution: {data-cubes: {sales: {application: shop}}}
"""
QUERY_NODE = """
  cube-rules:
    - {cube: world, groups: [office]}
    - {cube: world, groups: [sales], where: {region: a}}
distribution: {query-cubes: {world: {applications: {shop: {distributing-levels: [region], required-nodes: [a, b]}}}}}
"""
QUERY, ROWS = "/cubes/world/query", "/cubes/world/tables/sales/rows"
AMOUNT = {"measures": ["amount"]}
SALE = {"id": 3, "region": "b", "currency": "USD", "amount": 100}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    network, store, started = MemoryNetwork(), tmp_path_factory.mktemp("store"), {}
    with ExitStack() as stack:
        for number, (name, model) in enumerate({"a": DATA_NODE, "b": DATA_NODE, "q": QUERY_NODE}.items(), 1):
            folder = tmp_path_factory.mktemp(name)
            (folder / "sales.csv").write_text(f"id,region,currency,amount\n{number},{name},USD,{number}\n")
            (folder / "rates.csv").write_text("currency,rate\nUSD,2\n")
            (folder / "application.yml").write_text(USERS + model)
            own = {"server.port": 0, "sql-endpoint.port": 0, "app.name": name, "app.data-dir": str(store)}
            if model == DATA_NODE:  # the nodes share their data folder, for the store in it
                own["database.path"] = str(folder / "tables.duckdb")
            runner = ContextRunner([*AUTO, McpAutoConfiguration, SqlEndpointAutoConfiguration]).directory(folder)
            started[name] = stack.enter_context(runner.properties(own).override(MemoryNetwork, network).run())
        with as_user(started["q"], "eve") as eve:
            asyncio.run(until(lambda: eve.post(QUERY, json=AMOUNT).is_success))
        yield started


@pytest.fixture
def eve(nodes: Nodes) -> Iterator[httpx.Client]:
    with as_user(nodes["q"], "eve") as http:
        yield http
        done = http.post("/cubes/world/tables/sales/delete", json={"where": {"id": {"from": 3}}}).json()
        answer = http.post(QUERY, json={**AMOUNT, "min-version": done["versions"]}).json()
        assert (answer["rows"], answer["partial"]) == ([[3]], False)


@pytest.fixture
def client(nodes: Nodes, eve: httpx.Client) -> Iterator[Client]:
    with Client(nodes["q"].addresses["http"], auth=("eve", "eve-pass-1234")) as opened:
        yield opened


def test_a_file_is_divided_among_the_owners(eve: httpx.Client) -> None:
    csv = {"Content-Type": "text/csv"}
    refused = eve.post(ROWS, content="id,region,currency,amount\n3,a,USD,1\n4,b,USD,x\n", headers=csv)
    assert refused.json()["code"] == "INVALID_ROWS"
    done = eve.post(ROWS, content="id;region;currency;amount\n5;a;USD;10\n6;b;USD;20\n", headers=csv).json()
    answer = eve.post(QUERY, json={**AMOUNT, "levels": ["region"], "min-version": done["versions"]}).json()
    assert (done["rows"], answer["rows"], answer["partial"]) == (2, [["a", 11], ["b", 22]], False)


def test_a_client_reads_its_writes(client: Client) -> None:
    world = client.cubes["world"]
    assert world.insert("rates", [{"currency": "USD", "rate": 3}]).versions.keys() == {"a", "b"}
    assert world.insert("sales", pyarrow.Table.from_pylist([SALE])).versions.keys() == {"b"}
    assert world.query("euros").rows == ((309,),)
    with pytest.raises(ProblemError) as refused:
        world.insert("sales", [{**SALE, "id": 4, "region": "c"}])
    assert refused.value.code == "NO_OWNER"
    world.insert("sales", [{**SALE, "id": 4, "region": "c"}], node="a")
    assert world.members("region") == ["a", "b", "c"]
    assert (world.delete("sales", {"amount": 100}).rows, world.query("amount").rows) == (2, ((3,),))


@pytest.mark.parametrize(("user", "status"), [("nobody", 401), ("zoe", 403), ("ana", 403), ("max", 403), ("ben", 200)])
@pytest.mark.usefixtures("eve")
def test_a_write_needs_the_rights_of_the_table_on_both_nodes(nodes: Nodes, user: str, status: int) -> None:
    """Zoe only reads. A rule restricts Ana on the query node, and Max on the data nodes."""
    with as_user(nodes["q"], user) as http:
        inserted = http.post(ROWS, json=SALE)
        deleted = http.post("/cubes/world/tables/sales/delete", json={"where": {"id": 3}})
    assert (inserted.status_code, deleted.status_code) == (status, status), inserted.text


def test_every_reader_must_ask_for_a_result_that_lacks_rows(nodes: Nodes, eve: httpx.Client, client: Client) -> None:
    with as_user(nodes["a"], "eve") as direct:
        query = {**AMOUNT, "min-version": direct.post("/database/tables/sales/rows", json=SALE).json()["versions"]}
    marks = [{"node": "a", "members": {"region": ["b"]}, "reason": "misplaced"}]
    refusal = eve.post(QUERY, json=query)
    assert (refusal.status_code, refusal.json()["missing"]) == (503, marks)
    anyway = {"unavailable": "partial"}
    for status, more in [(503, {}), (200, anyway)]:
        rows = eve.post("/cubes/world/drillthrough", json=more)
        members = eve.get("/cubes/world/members", params={"level": "currency", **more})
        assert [(each.status_code, each.json()["missing"]) for each in (rows, members)] == [(status, marks)] * 2
        batch = eve.post("/cubes/query", json=[{"cube": "world", **AMOUNT, **more}] * 2).json()
        assert (batch[1]["missing"], "rows" in batch[1]) == (marks, status == 200)
    partial = AMOUNT | anyway
    assert "misplaced" in json.dumps(dict(eve.post(QUERY, json=partial, headers={"Accept": "text/csv"}).headers))
    excel = {"Accept": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"}
    with ZipFile(BytesIO(eve.post(QUERY, json=partial, headers=excel).content)) as workbook:
        assert any(b"misplaced" in workbook.read(name) for name in workbook.namelist())
    assert "misplaced" in eve.get("/actuator/health").text
    assert "misplaced" in str(client.cubes["world"].query("amount", **anyway))
    call = {"name": "query_cube", "arguments": {"cube": "world", **AMOUNT}}
    called = eve.post("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call})
    assert (called.json()["result"]["isError"], "misplaced" in called.text) == (True, True)
    for tool, arguments in {
        "query_cube": AMOUNT,
        "find_members": {"level": "currency", "text": "u"},
        "explain_change": {"measure": "amount", "from": {"currency": "CHF"}, "to": {"currency": "USD"}},
    }.items():
        call = {"name": tool, "arguments": {"cube": "world", **arguments, **anyway}}
        called = eve.post("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call})
        assert "misplaced" in called.json()["result"]["structuredContent"]["warning"], called.text
    with pytest.raises(ProblemError, match="misplaced"):
        client.cubes["world"].query_arrow("amount")
    with pytest.warns(UserWarning, match="misplaced"):
        client.cubes["world"].members("currency", **anyway)
    assert "misplaced" in str(client.sql("SELECT region FROM world LIMIT 1", partial=True))
    with pytest.raises(ProblemError, match=r"misplaced.*SET partial_answers"):
        client.sql("SELECT sum(amount) FROM world")
    assert "misplaced" in str(client.sql("SELECT sum(amount) FROM world", partial=True))
    with as_user(nodes["q"], "ana") as ana:
        assert not ana.post(QUERY, json=AMOUNT).json()["partial"]
        assert "misplaced" not in ana.get("/actuator/health").text


def test_followers_and_caches_get_a_warning_although_the_numbers_stay(
    nodes: Nodes, eve: httpx.Client, client: Client
) -> None:
    tag = eve.get(QUERY, params=AMOUNT).headers.get("etag", "")
    with (
        client.cubes["world"].follow("amount", unavailable="partial") as following,
        as_user(nodes["a"], "eve") as direct,
    ):
        answers = iter(following)
        assert not next(answers).partial
        direct.post("/database/tables/sales/rows", json=SALE).raise_for_status()
        assert next(answers).partial
    assert eve.get(QUERY, params=AMOUNT, headers={"If-None-Match": tag}).status_code == 503


def test_the_nodes_share_a_scan_among_the_queries_of_a_batch(eve: httpx.Client) -> None:
    batch = [{"cube": "world", **AMOUNT, "levels": [level]} for level in ("region", "currency", "unknown")]
    by_region, by_currency, wrong = eve.post("/cubes/query", json=batch).json()
    assert (by_region["rows"], by_currency["rows"]) == ([["a", 1], ["b", 2]], [["USD", 3]])
    assert wrong["code"] == "UNKNOWN_LEVEL"
    explained = eve.post("/cubes/explain", json=batch[:2]).json()
    assert ["shared-scan" in each["rewrites"] for each in explained[0]["nodes"]] == [True, True]
