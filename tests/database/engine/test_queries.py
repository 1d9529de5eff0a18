"""Queries are bounded: how many, how long, how large; and can be given up."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pytest

from app_framework.database import (
    Database,
    DatabaseError,
    DatabaseLimits,
    EngineError,
    OverloadedError,
    QueryTimeoutError,
    ResultTooLargeError,
)
from app_framework.errors import ServiceUnavailableError

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

ENDLESS = "SELECT sum(a.range * b.range) FROM range(10000000) AS a, range(10000000) AS b"


@pytest.fixture
def database() -> Iterator[Database]:
    with Database.open(limits=DatabaseLimits(threads=1, pool_size=1, queue_size=1)) as opened:
        yield opened


def test_a_query_that_takes_too_long_is_stopped(database: Database) -> None:
    """The caller hears at once, and the thread is free for the next query."""
    with pytest.raises(QueryTimeoutError, match=r"after 0\.05 s"):
        database.submit(ENDLESS, timeout_s=0.05).result()
    assert database.query("SELECT 1") == [(1,)]


def test_giving_up_interrupts_the_query(database: Database) -> None:
    """A client that disconnects cancels its task; nobody computes on for it."""

    async def give_up() -> float:
        task = asyncio.create_task(database.submit(ENDLESS).wait())
        await asyncio.sleep(0.02)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        started = time.monotonic()
        assert await database.submit("SELECT 1").wait() == [(1,)]
        return time.monotonic() - started

    assert asyncio.run(give_up()) < 5


@pytest.mark.parametrize("inline", [False, True])
def test_a_job_that_fails_leaves_nothing_to_the_next_one(*, inline: bool) -> None:
    """The next job finds no transaction, no setting and no table of one that was broken off half way."""

    def break_off(cursor: Cursor) -> None:
        cursor.execute("SET VARIABLE half = 1")
        cursor.execute("BEGIN TRANSACTION")
        cursor.execute("CREATE TEMP TABLE half AS SELECT 1 AS x")
        cursor.rows("SELECT error('stop')")

    with Database.open(limits=DatabaseLimits(pool_size=1), inline=inline) as database:
        with pytest.raises(EngineError):
            database.submit_job(break_off).result()
        assert database.query("SELECT getvariable('half')") == [(None,)]
        assert database.query("SELECT count(*) FROM duckdb_tables() WHERE temporary") == [(0,)]


def test_a_transaction_whose_begin_is_interrupted_breaks_no_later_query(database: Database) -> None:
    """An interrupt between two statements hits the next one, which may be the beginning of a transaction."""
    newest = database.version

    def read(cursor: Cursor) -> object:
        def interrupted(_: object) -> list[tuple[object, ...]]:
            cursor.interrupt()
            return cursor.rows(ENDLESS)

        return database.read(cursor, interrupted, newest)

    for _ in range(3):
        with pytest.raises(QueryTimeoutError):
            database.submit_job(read, 0.02).result()
        assert database.query("SELECT 1") == [(1,)]


def test_one_query_too_many_is_refused_and_the_bound_is_named(database: Database) -> None:
    """One runs, one waits, the third is told when to retry."""
    gate = threading.Event()
    running = database.submit_job(lambda cursor: gate.wait())
    waiting = database.submit("SELECT 2")
    with pytest.raises(OverloadedError, match="2 queries are already running or waiting") as caught:
        database.submit("SELECT 3")
    assert caught.value.retry_after_s > 0
    gate.set()
    assert running.result()
    assert waiting.result() == [(2,)]
    assert database.load == (0, 2) or database.query("SELECT 4") == [(4,)]


def test_a_query_whose_time_ends_in_the_line_never_runs(database: Database) -> None:
    gate = threading.Event()
    running = database.submit_job(lambda cursor: gate.wait())
    ran: list[int] = []

    def note(cursor: Cursor) -> None:
        ran.append(1)

    with pytest.raises(QueryTimeoutError):
        database.submit_job(note, timeout_s=0.01).result()
    gate.set()
    assert running.result()
    database.query("SELECT 1")
    assert ran == []


def test_a_result_that_is_too_large_is_refused_whole(database: Database) -> None:
    with pytest.raises(ResultTooLargeError, match="more than 10 rows"):
        database.submit("SELECT * FROM range(11)", rows_max=10).result()
    assert len(database.submit("SELECT * FROM range(10)", rows_max=10).result()) == 10


def test_closing_stops_what_runs_and_says_so() -> None:
    database = Database.open(limits=DatabaseLimits(pool_size=1))
    running, waiting = database.submit(ENDLESS), database.submit("SELECT 1")
    while not running.future.running():
        threading.Event().wait(0.001)
    database.close()
    for ticket in (running, waiting):
        with pytest.raises(ServiceUnavailableError):
            ticket.result()
    with pytest.raises(ServiceUnavailableError):
        database.submit("SELECT 1")


def test_python_variables_are_no_tables(database: Database) -> None:
    """DuckDB would read a local variable of that name."""
    secret = [1, 2, 3]
    with pytest.raises(EngineError, match="secret"):
        database.query("SELECT * FROM secret")
    assert secret


def test_sessions_think_in_utc(database: Database) -> None:
    assert database.query("SELECT current_setting('TimeZone')") == [("UTC",)]
    assert database.query("SELECT hour(TIMESTAMPTZ '2024-01-01 00:30:00+02')") == [(22,)]


def test_a_query_that_comes_while_the_database_closes_is_refused_with_the_reason() -> None:
    database = Database.open()
    pool = database.pool
    submit = pool._executor.submit

    def late(*arguments: Any) -> Any:
        closing = threading.Thread(target=pool.close)
        closing.start()
        closing.join(0.1)
        return submit(*arguments)

    pool._executor.submit = late  # type: ignore[method-assign]
    with pytest.raises(ServiceUnavailableError):
        database.submit(ENDLESS).result()
    database.close()


def test_closing_stops_a_thread_that_still_reads_a_source_and_frees_the_file(tmp_path: Path) -> None:
    database = Database.open(tmp_path / "shop.duckdb")
    cursor = database.open_file_engine().cursor()  # as in the thread of a feed whose task was cancelled
    cursor.limit_time(20)
    running = threading.Event()

    def read_batches():
        running.set()
        yield pa.record_batch({"id": [1]})

    def read_source():
        source = pa.RecordBatchReader.from_batches(pa.schema({"id": pa.int64()}), read_batches())
        with cursor.registered("source", source):
            cursor.rows("SELECT sum(id * range) FROM source, range(1000000000000)")

    with ThreadPoolExecutor(1) as threads:
        reading = threads.submit(read_source)
        assert running.wait(20)
        database.close()
        assert reading.exception().kind == "interrupted"
    with Database.open(tmp_path / "shop.duckdb") as again:
        assert again.query("SELECT 1") == [(1,)]


def test_closing_stops_rows_that_another_engine_still_reads_and_frees_the_file(tmp_path: Path) -> None:
    database = Database.open(tmp_path / "shop.duckdb")
    cursor = database.open_file_engine().cursor()
    cursor.limit_time(20)
    running, closed = threading.Event(), threading.Event()

    def read_batches():
        running.set()
        closed.wait(0.2)  # a slow source, which no interrupt stops
        yield pa.record_batch({"id": [1]})

    source = pa.RecordBatchReader.from_batches(pa.schema({"id": pa.int64()}), read_batches())
    with cursor.registered("source", source), ThreadPoolExecutor(1) as threads:
        rows = cursor.lazy_rows("SELECT sum(id * range) FROM source, range(1000000000000)")
        reading = threads.submit(pa.table, rows)
        assert running.wait(20)
        database.close()
        closed.set()
        assert "Interrupted" in str(reading.exception())
    with Database.open(tmp_path / "shop.duckdb") as again:
        assert again.query("SELECT 1") == [(1,)]


@pytest.mark.parametrize("step", ["registers", "queries"])
def test_closing_frees_the_file_at_any_moment_of_another_thread(step: str, tmp_path: Path) -> None:
    source = pa.table({"id": [1]})

    def work(cursor, running):
        end_s = time.monotonic() + 20
        with suppress(DatabaseError):
            while time.monotonic() < end_s:
                with cursor.registered("source", source):
                    running.set()
                    if step == "queries":
                        cursor.rows("SELECT sum(id * range) FROM source, range(1000000000000)")

    with ThreadPoolExecutor(1) as threads:
        for _ in range(25):
            database, running = Database.open(tmp_path / "shop.duckdb"), threading.Event()
            cursor = database.open_file_engine().cursor()
            cursor.limit_time(20)
            working = threads.submit(work, cursor, running)
            assert running.wait(20)
            began_s = time.monotonic()
            database.close()
            working.result()
            assert time.monotonic() - began_s < 15  # an interrupt before a statement begins has no effect
