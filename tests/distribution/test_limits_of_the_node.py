"""The timeouts and limits of a node act on each kind of cube, and on each kind of request."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database import Database
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.distribution.configured_node import CUBES, ROOMS

pytestmark = pytest.mark.slow
MODEL = CUBES + "  data-cubes: {sales: {application: a}}\n  query-cubes: {all_sales: {applications: {a: {}}}}\n"
QUERY = {"measures": ["revenue"], "levels": ["region"]}
ARROW = {"Accept": "application/vnd.apache.arrow.stream"}
KINDS = ["sales", "all_sales"]


@contextmanager
def start(**settings: object) -> Iterator[tuple[ApplicationContext, Client]]:
    runner = ContextRunner([*ROOMS, WebAutoConfiguration, SqlEndpointAutoConfiguration]).yaml(MODEL)
    common = {"server.enabled": False, "sql-endpoint.enabled": False}
    patient = {"distribution.join-timeout": "1m", "distribution.limits.suspect": "1m"}
    with runner.properties(common | patient | settings).run() as context, Client(context) as client:
        yield context, client


@pytest.fixture(scope="module")
def busy() -> Iterator[Client]:
    """A node whose only place for a query is taken, so that every other one waits until its time is over."""
    with start(**{"database.pool-size": 1, "database.query-timeout": "200ms"}) as (context, client):
        is_done = threading.Event()
        running = context[Database].submit_job(lambda _: is_done.wait(600), 600)
        yield client
        is_done.set()
        running.result()


def list_requests(cube: str) -> dict[str, tuple[str, dict[str, Any]]]:
    return {
        "query": (f"/cubes/{cube}/query", {"json": QUERY}),
        "arrow": (f"/cubes/{cube}/query", {"json": QUERY, "headers": ARROW}),
        "explain": (f"/cubes/{cube}/explain", {"json": QUERY}),
        "branches": (f"/cubes/{cube}/query", {"json": {**QUERY, "levels": ["@branch"]}}),
        "drillthrough": (f"/cubes/{cube}/drillthrough", {"json": {}}),
        "batch": ("/cubes/query", {"json": [{"cube": cube, **QUERY}, {"cube": cube, "measures": ["revenue"]}]}),
        "sql": ("/sql", {"json": {"sql": f"SELECT region, MEASURE(revenue) FROM {cube} GROUP BY region"}}),
    }


@pytest.mark.parametrize("kind", list_requests(""))
@pytest.mark.parametrize("cube", KINDS)
def test_the_query_timeout_of_the_database_is_the_default(busy: Client, cube: str, kind: str) -> None:
    path, arguments = list_requests(cube)[kind]
    text = busy.post(path, **arguments).text
    assert "stopped after 0.2 s" in text
    assert "`database.query-timeout`" in text


@pytest.mark.parametrize("cube", KINDS)
def test_a_query_keeps_its_own_timeout(busy: Client, cube: str) -> None:
    assert "stopped after 0.3 s" in busy.post(f"/cubes/{cube}/query", json={**QUERY, "timeout": 0.3}).text


def test_the_largest_result_is_the_same_for_each_kind_of_cube() -> None:
    with start(**{"olap.max-rows": 2}) as (_, client):
        rows = [{"region": region, "revenue": 1} for region in "abc"]
        assert client.post("/database/tables/sales/rows", json=rows).is_success
        for cube in KINDS:
            for kind in ("query", "arrow", "drillthrough", "sql"):
                path, arguments = list_requests(cube)[kind]
                assert "more than 2 rows" in client.post(path, **arguments).text, (cube, kind)
            assert len(client.post(f"/cubes/{cube}/query", json={**QUERY, "limit": 2}).json()["rows"]) == 2


def test_a_query_cube_merges_within_the_limits_of_the_database(monkeypatch: pytest.MonkeyPatch) -> None:
    opened, open_database = [], Database.open
    monkeypatch.setattr(Database, "open", lambda *a, **named: opened.append(open_database(*a, **named)) or opened[-1])
    limits = {"threads": 1, "memory-limit": "200MB", "pool-size": 3, "queue-size": 5}
    with start(database=limits) as (context, client):
        assert client.post("/cubes/all_sales/query", json=QUERY).is_success
        merging = opened[-1]
        assert merging is not context[Database]
        assert merging.query("SELECT current_setting('threads'), current_setting('memory_limit')") == [(1, "190.7 MiB")]
        assert (merging.limits.pool_size, merging.limits.queue_size) == (3, 5)
