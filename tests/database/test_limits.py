"""Each timeout and limit of `database` acts when it is set in the configuration."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from app_framework.database import Database, Insert, ResultTooLargeError
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap import Drillthrough, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow
RUNNER = ContextRunner([DatabaseAutoConfiguration, OlapAutoConfiguration, WebAutoConfiguration]).yaml("""
server.enabled: false
database: {tables: {sales: {columns: {region: varchar, revenue: int}}}}
schemas: {S: {base: sales, cubes: {sales: {dimensions: {Region: [region]}, measures: {revenue: {sum: revenue}}}}}}
""")
ROWS = "/database/tables/sales/rows"
WRITES = {ROWS: [{"revenue": 1}], "/database/tables/sales/delete": {"where": {}}, "/database/branches": {"name": "b"}}
READS = {"/cubes/sales/query": {"measures": ["revenue"]}, "/cubes/sales/drillthrough": {}}


@contextmanager
def occupy(database: Database) -> Iterator[None]:
    """Take one place for a query, and that for a commit."""
    is_done = threading.Event()

    def wait_for_rows() -> Iterator[dict[str, object]]:
        is_done.wait(600)
        yield {"revenue": 1}

    commit = database.submit_commit([Insert("sales", wait_for_rows())], timeout_s=600)
    query = database.submit_job(lambda _: is_done.wait(600), 600)
    try:
        yield
    finally:
        is_done.set()
        commit.result()
        query.result()


@pytest.mark.parametrize(
    ("settings", "requests", "status", "refusal"),
    [
        ({"pool-size": 1, "queue-size": 0}, READS, 429, "`database.queue-size`"),
        ({"commit-queue-size": 0}, WRITES, 429, "`database.commit-queue-size`"),
        ({"commit-timeout": "1ms"}, WRITES, 504, "0.001 s"),
    ],
)
def test_a_busy_database_refuses(
    settings: dict[str, object], requests: dict[str, object], status: int, refusal: str
) -> None:
    runner = RUNNER.properties({"database": settings})
    with runner.run() as context, Client(context) as client, occupy(context[Database]):
        answers = [client.post(path, json=body) for path, body in requests.items()]
    for answer in answers:
        assert (answer.status_code, refusal in answer.text) == (status, True), answer.text


@pytest.mark.parametrize(
    ("setting", "value", "path", "fitting", "excessive"),
    [
        ("max-branches", 1, "/database/branches", {"name": "a"}, {"name": "b"}),
        ("rejects.max-rows", 2, f"{ROWS}?on-error=reject", [{"revenue": "x"}] * 2, [{"revenue": "x"}] * 3),
        ("rejects.max-size", "1KB", f"{ROWS}?on-error=reject", [{"revenue": "x"}], [{"revenue": "x"}] * 100),
    ],
)
def test_a_write_beyond_a_limit_is_refused(
    setting: str, value: object, path: str, fitting: object, excessive: object
) -> None:
    with RUNNER.properties({f"database.{setting}": value}).run() as context, Client(context) as client:
        client.post(path, json=fitting).raise_for_status()
        refused = client.post(path, json=excessive)
    assert (refused.is_error, f"`database.{setting}`" in refused.text) == (True, True), refused.text


def test_a_further_streamed_result_is_refused() -> None:
    with RUNNER.properties({"database.max-streams": 1}).run() as context, Client(context) as client:
        context[Database].commit([Insert("sales", [{"revenue": 1}])])
        with context.call(context[Manager].drillthrough("sales", Drillthrough())):
            refused = client.post("/cubes/sales/drillthrough", json={})
        assert (refused.status_code, "`database.max-streams`" in refused.text) == (429, True)
        assert client.post("/cubes/sales/drillthrough", json={}).is_success


def test_a_query_beyond_the_memory_is_refused() -> None:
    runner = RUNNER.properties({"database.memory-limit": "50MB"})
    with runner.run() as context, pytest.raises(ResultTooLargeError, match=r"database\.memory-limit"):
        context[Database].query("SELECT median(range) FROM range(20000000)")
