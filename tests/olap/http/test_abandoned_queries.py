"""Clients that go away before they are answered, on a real server: nothing of their queries stays behind."""

from __future__ import annotations

import gc
import json
import random
import socket
from collections.abc import Iterator

import httpx
import pytest

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.engine.stream import RowStream
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.serving.request_context import RequestContext
from tests.acceptance.cluster import until

pytestmark = pytest.mark.slow

MODEL = """
database:
  path: app.duckdb
  pool-size: 2
  tables:
    sales: {columns: {id: bigint, item: text, price: "decimal(12,2)"}, key: id}
schemas:
  Shop:
    base: sales
    cubes:
      shop: {dimensions: {Item: [item], Id: [id]}, measures: {sold: {count: "*"}, revenue: {sum: price}}}
server: {port: 0, answer-cache: 0, header-timeout: 5m, request-timeout: 10m}
"""
ROWS = "/database/tables/sales/rows"
QUERY = {"measures": ["sold", "revenue"], "levels": ["item", "id"]}
ARROW = "application/vnd.apache.arrow.stream"
WARM_UP = 100
SESSIONS_MAX = 8
"""Each thread of the database keeps one, and so does what looks up columns."""


@pytest.fixture(scope="module")
def _only_new_objects() -> None:
    """What earlier tests of this process have left is not counted, and not looked at each time."""
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory, _only_new_objects: None) -> Iterator[ApplicationContext]:
    tmp_path = tmp_path_factory.mktemp("node")
    (tmp_path / "application.yml").write_text(MODEL)
    auto = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]
    with ContextRunner(auto).directory(tmp_path).run() as context:
        url = context.addresses["http"]
        rows = [{"id": i, "item": f"i{i % 100}", "price": 1.25} for i in range(3_000)]
        assert httpx.post(url + ROWS, json=rows).status_code == 200
        assert httpx.post(url + "/database/branches", json={"name": "plan"}).status_code == 200
        for branch in ("plan", "master"):
            assert httpx.post(f"{url}{ROWS}?branch={branch}", json=[{"id": 1, "item": "x"}]).status_code == 200
        yield context


def abandon(node: ApplicationContext, runs: int, chance: random.Random) -> None:
    """Send queries of every kind, and leave each after a moment of its own."""
    url = httpx.URL(node.addresses["http"])
    for _ in range(runs):
        query = QUERY | chance.choice([{}, {"branch": "plan"}])
        path, body, accept = chance.choice(
            [
                *(("/cubes/shop/query", query, accept) for accept in ("application/json", "text/csv", ARROW)),
                *(("/cubes/shop/drillthrough", {}, accept) for accept in ("application/json", ARROW)),
                ("/cubes/query", [{"cube": "shop", **query}] * 2, "application/json"),
            ]
        )
        content = json.dumps(body).encode()
        head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nAccept: {accept}\r\nContent-Length: {len(content)}\r\n\r\n"
        with socket.create_connection((url.host, url.port or 80), timeout=30) as connection:
            connection.sendall(head.encode() + content)
            connection.settimeout(chance.uniform(0.0001, 0.004))
            try:
                connection.recv(1)
            except TimeoutError:
                continue


def left() -> tuple[int, int]:
    """Return how many sessions of databases and open streams there are, and how many objects of ours in all."""
    gc.collect()
    types = [type(each) for each in gc.get_objects()]
    ours = sum(str(getattr(each, "__module__", "")).startswith("app_framework.") for each in types)
    return sum(issubclass(each, Cursor | RowStream) for each in types), ours


def test_a_request_ends_with_its_response(node: ApplicationContext) -> None:
    """Cancelled time limits do not keep it, which asyncio keeps for minutes if another timer is due before them."""
    url = httpx.URL(node.addresses["http"])

    def requests() -> int:
        gc.collect()
        return sum(type(each) is RequestContext for each in gc.get_objects())

    with socket.create_connection((url.host, url.port or 80), timeout=30):
        httpx.get(url)  # the other connection has been accepted before this one
        for _ in range(60):
            httpx.post(url.join("/cubes/shop/query"), json={"measures": ["sold"]})
        until(lambda: requests() == 0, "the requests are gone", lambda: f"{requests()} are left")


@pytest.mark.parametrize("runs", [100, pytest.param(20_000, marks=pytest.mark.soak)])
def test_nothing_stays_of_queries_that_nobody_waits_for(node: ApplicationContext, runs: int, choose_seeds) -> None:
    """Others are answered meanwhile, and sessions, streams and objects are as many as before."""
    runs = len(choose_seeds(runs))
    chance = random.Random(7)
    abandon(node, WARM_UP, chance)
    until(lambda: left()[0] <= SESSIONS_MAX, "the sessions of the first queries have ended", lambda: f"{left()}")
    _, objects = left()
    abandon(node, runs, chance)
    answers = [httpx.post(node.addresses["http"] + "/cubes/shop/query", json=QUERY).status_code for _ in range(20)]
    assert answers == [200] * 20
    until(lambda: left()[0] <= SESSIONS_MAX, "the sessions of abandoned queries have ended", lambda: f"{left()}")
    until(lambda: left()[1] <= objects + runs // 5, "their objects are gone", lambda: f"{left()}, {objects} before")
