"""A tenant gets at most half of an engine, and the engine sends only a bounded number of bytes for it."""

from __future__ import annotations

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from app_framework._internal.concurrency.tenants import Tenant, working_for
from app_framework.database import ResultTooLargeError
from app_framework.database.engine import result_size
from app_framework.engines.clickhouse import ClickHouse
from app_framework.engines.connection import open_engine
from app_framework.engines.engine import EngineSettings
from app_framework.engines.translation import EngineQuery
from app_framework.testing import postgres
from tests.engines.one_table import ADDRESS, asked, over
from tests.engines.postgresql.databases import create_foreign_database

pytestmark = pytest.mark.slow

ALP = Tenant("alp", 100_000)
BAY = Tenant("bay", 100_000)
REFUSAL = "100,000 bytes .`security.viewers.max-response-size`"


@pytest.fixture(autouse=True)
def _small_transfers(monkeypatch):
    monkeypatch.setattr(result_size, "TRANSFER_BYTES_MIN", 0)


@pytest.fixture(scope="module")
def database():
    with postgres() as server, create_foreign_database(server) as created:
        created.execute("""
            CREATE TABLE facts AS SELECT i AS id, 1 AS v FROM generate_series(1, 3) AS i;
            CREATE TABLE locked AS SELECT * FROM facts""")
        yield created


def ask_as(tenant, context, **query):
    with working_for(tenant):
        return asked(context, **query)


def wait_until(is_done):
    until_s = time.monotonic() + 60
    while not is_done():
        assert time.monotonic() < until_s
        time.sleep(0.01)


def test_a_tenant_gets_half_of_the_connections_of_postgresql(database):
    def count_blocked():
        return len(database.execute("SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Lock'"))

    with over({"engine": "w/locked"}, url=database.address, refresh="1000d").run() as context:
        assert asked(context) == [(3,)]
        with ThreadPoolExecutor(5) as clients, database.connect() as blocker, blocker.transaction():
            blocker.execute("LOCK locked")
            waiting = [clients.submit(ask_as, ALP, context) for _ in range(4)]
            wait_until(lambda: count_blocked() >= 2)
            waiting.append(
                clients.submit(
                    ask_as,
                    BAY,
                    context,
                    where={
                        "id": 2,
                    },
                )
            )
            wait_until(
                lambda: database.execute(
                    "SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%$1%'"
                )
            )
            assert count_blocked() == 3
        assert [future.result() for future in waiting] == [[(3,)]] * 4 + [[(1,)]]


def test_postgresql_stops_an_endless_result(database):
    def read(text):
        with working_for(ALP), engine.begin_reading(lambda: None) as reading:
            return reading.run(EngineQuery(text, {}), 20, "UTC")

    engine = open_engine(EngineSettings("w", database.address))
    with pytest.raises(ResultTooLargeError, match=REFUSAL):
        read("SELECT repeat('x', 100), generate_series(1, 1000000000)")
    rows = read("SELECT id AS r, NULL AS other FROM facts ORDER BY id DESC")
    assert rows.to_pydict() == {"r": [3, 2, 1], "other": [None] * 3}
    assert read("SELECT id FROM facts WHERE false").to_pydict() == {"id": []}
    engine.close()


@pytest.mark.parametrize(
    "expression", ["lpad(CAST(id AS VARCHAR), 40000, 'x')", "reverse(lpad(CAST(id AS VARCHAR), 40000, 'x'))"]
)
def test_wide_levels_over_an_engine_are_refused(database, expression):
    query = {"levels": ["wide"], "define": {"wide": {"expression": expression}}, "limit": 1}
    with over({"engine": "w/facts"}, url=database.address).run() as context:
        assert len(asked(context, **query)) == 1
        with pytest.raises(ResultTooLargeError, match=REFUSAL):
            ask_as(ALP, context, **query)


def test_a_tenant_runs_half_of_the_queries_of_clickhouse(client, monkeypatch):
    held = []
    is_over = threading.Event()
    run = ClickHouse.run

    def run_later(self, query, timeout_s, time_zone):
        if not query.values:
            held.append(query)
            is_over.wait(60)
        return run(self, query, timeout_s, time_zone)

    client.command("CREATE TABLE exact.facts ENGINE = Memory AS SELECT number AS id, 1 AS v FROM numbers(3)")
    application = over({"engine": "w/exact.facts"}).properties({"database.pool-size": 4})
    with application.run() as context, ThreadPoolExecutor(4) as clients:
        monkeypatch.setattr(ClickHouse, "run", run_later)
        try:
            waiting = [clients.submit(ask_as, ALP, context) for _ in range(4)]
            wait_until(lambda: len(held) >= 2)
            assert (ask_as(BAY, context, where={"id": 2}, timeout=20), len(held)) == ([(1,)], 2)
        finally:
            is_over.set()
        assert [future.result() for future in waiting] == [[(3,)]] * 4


@pytest.mark.usefixtures("client")
def test_clickhouse_stops_an_endless_result_but_not_a_large_subquery():
    engine = open_engine(EngineSettings("w", ADDRESS))
    with working_for(ALP):
        with pytest.raises(ResultTooLargeError, match=REFUSAL):
            engine.run(EngineQuery("SELECT toString(number) FROM numbers(20000000)", {}), 20, "UTC")
        small = EngineQuery("SELECT count() AS n FROM (SELECT DISTINCT toString(number) FROM numbers(100000))", {})
        assert engine.run(small, 20, "UTC").to_pylist() == [{"n": 100_000}]
    engine.close()
