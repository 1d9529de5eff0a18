"""Rows in memory are compressed in the background, and no result depends on it."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import duckdb
import pytest

from app_framework import Application
from app_framework._internal.tabular.rows import Row
from app_framework.database import Database, DatabaseLimits, Insert, ResultTooLargeError, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.commits import checkpoints, compression
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.versions.history import DataView
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import Client, ContextRunner, DistributionTestHelper
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.database.checkpoints import submit_checkpoint

pytestmark = pytest.mark.slow

ROWS = 130_000
COLUMNS = {"id": "bigint", "city": "varchar", "amount": "bigint"}
_TABLE_BYTES = "SELECT memory_usage_bytes FROM duckdb_memory() WHERE tag = 'IN_MEMORY_TABLE'"


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("compression") / "sales.parquet"
    city = "repeat('A long name ', 10) || i % 7"
    with duckdb.connect() as connection:
        connection.execute(
            f"COPY (SELECT i AS id, {city} AS city, 1::BIGINT AS amount FROM range({ROWS}) t(i)) TO '{path}'"
        )
    return path


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compression, "FIRST_QUERY_S", 0)


def open_sales(file: Path, *, provisional: bool = True, memory_limit: int | None = None) -> Database:
    """Load the file. By default, nothing is compressed before `confirm`."""
    limits = DatabaseLimits(memory_limit=memory_limit, versions_kept=1_000)
    tables = [Table("sales", Source.of(parquet=file), key="id")]
    return Database.open(tables=tables, limits=limits, provisional=provisional)


def is_small(database: Database) -> bool:
    """Look at the memory without a query, which would end the idle period. The texts alone have 16 MB."""
    return database.look_up(lambda cursor: cursor.count(_TABLE_BYTES)) < 12_000_000


def wait_until(condition: Callable[[], object], meanwhile: Callable[[], object] = lambda: time.sleep(0.02)) -> None:
    deadline_s = time.monotonic() + 40
    while not condition():
        assert time.monotonic() < deadline_s
        meanwhile()


def await_compression(database: Database, meanwhile: Callable[[], object] = lambda: time.sleep(0.02)) -> None:
    wait_until(partial(database.compression.is_compressed, "sales"), meanwhile)
    assert is_small(database)


def correct_row(database: Database, number: int, branch: str = "master") -> int:
    """Add 1 to the total, and return the new version."""
    return database.commit([Insert("sales", [{"id": number, "city": "Cork", "amount": 2}])], branch=branch).version


def read_total(database: Database, version: int | None = None, branch: str = "master") -> tuple[int, Row]:
    def read(cursor: Cursor, view: DataView) -> tuple[int, Row]:
        rows = view.sources.get("sales", "sales")
        return view.version, cursor.rows(f"SELECT count(city), sum(amount) FROM {rows}")[0]

    return database.submit_job(lambda cursor: database.read(cursor, partial(read, cursor), version, branch)).result()


@contextmanager
def holding_checkpoint(database: Database, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Run a block within the time of a checkpoint, just before its statement."""
    begun, released, checkpoint = threading.Event(), threading.Event(), Cursor.checkpoint

    def hold(cursor: Cursor) -> None:
        begun.set()
        assert released.wait(40)
        checkpoint(cursor)

    monkeypatch.setattr(Cursor, "checkpoint", hold)
    database.confirm().result()
    assert begun.wait(40)
    try:
        yield
    finally:
        released.set()


def test_loaded_rows_are_compressed(file: Path) -> None:
    with open_sales(file, provisional=False) as database:
        await_compression(database)
        assert read_total(database)[1] == (ROWS, ROWS)


def test_an_application_compresses_its_tables_after_its_start(file: Path) -> None:
    runner = ContextRunner(auto=[DatabaseAutoConfiguration])
    with runner.properties({"database.tables.sales.source.parquet": str(file)}).run() as context:
        await_compression(context[Database])


def test_the_start_does_not_compress(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compression, "QUIET_S", 0)
    with open_sales(file) as database:
        for number in range(3):
            correct_row(database, number)
        assert not is_small(database)
        assert not database.compression.is_compressed("sales")


@pytest.mark.parametrize("commits", [1, 13])
def test_committed_rows_are_compressed(file: Path, commits: int) -> None:
    with duckdb.connect() as connection:
        rows = connection.sql(f"FROM '{file}'").to_arrow_table()
    with Database.open(tables=[Table("sales", columns=COLUMNS, key="id")]) as database:
        for _ in range(2):  # the second round replaces every row, like the reload of a source
            for first in range(0, ROWS, ROWS // commits):
                database.commit([Insert("sales", rows.slice(first, ROWS // commits))])
            wait_until(partial(database.compression.is_compressed, "sales"))
            methods = (
                "SELECT DISTINCT compression FROM pragma_storage_info('\"#sales\"') WHERE segment_type = 'VARCHAR'"
            )
            assert ("Uncompressed",) not in database.query(f"{methods} AND row_group_id = 0")
            assert read_total(database)[1] == (ROWS, ROWS)


def test_busy_commits_postpone_it_for_a_limited_time(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"SHORT_WAIT_S": 0, "BRIEF_ROWS_MAX": 0, "LONG_QUIET_S": 600, "FIRST_QUERY_S": 600}.items():
        monkeypatch.setattr(compression, name, value)
    with open_sales(file, provisional=False) as database:
        correct_row(database, 0)
        monkeypatch.setattr(compression, "FIRST_QUERY_S", 0)
        database.confirm().result()
        for number in range(5):  # each one waits for the upkeep after the one before
            correct_row(database, number)
        assert not is_small(database)
        monkeypatch.setattr(compression, "COMMITS_WAIT_S", 0.1)
        await_compression(database, partial(correct_row, database, 0))


def test_a_feed_without_pauses_gets_its_rows_compressed_while_they_are_few(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in {"QUIET_S": 600, "SHORT_WAIT_S": 0.1, "COMMITS_WAIT_S": 600}.items():
        monkeypatch.setattr(compression, name, value)
    with open_sales(file, provisional=False) as database:
        await_compression(database, partial(correct_row, database, 0))


def test_a_routine_checkpoint_waits_with_a_long_compression(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpoints, "TRANSACTIONS_MAX", 2)
    for name, value in {"BRIEF_ROWS_MAX": 0, "LONG_QUIET_S": 600, "FIRST_QUERY_S": 600}.items():
        monkeypatch.setattr(compression, name, value)
    with open_sales(file, provisional=False) as database:
        database.engine.stop_automatic_checkpoints()  # as the index of a large table's keys does
        for number in range(5):
            correct_row(database, number)
        assert not is_small(database)
        monkeypatch.setattr(compression, "LONG_QUIET_S", 0)
        await_compression(database, partial(correct_row, database, 0))


def test_an_overdue_compression_begins_after_a_commit_and_not_before_it(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in {"BRIEF_ROWS_MAX": 0, "SHORT_WAIT_S": 0, "LONG_QUIET_S": 600, "FIRST_QUERY_S": 600}.items():
        monkeypatch.setattr(compression, name, value)
    with open_sales(file, provisional=False) as database:
        correct_row(database, 0)
        monkeypatch.setattr(compression, "FIRST_QUERY_S", 0)
        database.confirm().result()
        wait_until(lambda: database.idle_s > 2 * compression.QUIET_S)
        monkeypatch.setattr(compression, "COMMITS_WAIT_S", 0)
        wait_until(lambda: database.idle_s > 6 * compression.QUIET_S)  # the writer wakes after each pause
        assert not is_small(database)
        await_compression(database, partial(correct_row, database, 0))


def test_a_table_without_a_source_gets_time_for_its_first_commit(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"BRIEF_ROWS_MAX": 0, "LONG_QUIET_S": 600, "QUIET_S": 0.01}.items():
        monkeypatch.setattr(compression, name, value)
    tables = [Table("sales", Source.of(parquet=file)), Table("notes", columns={"text": "text"})]
    with Database.open(tables=tables) as database:
        database.query("SELECT 1")
        wait_until(lambda: database.idle_s > 1.5)  # the writer first wakes after a second
        database.commit([Insert("notes", [{"text": "the first"}])])
        assert not is_small(database)
        monkeypatch.setattr(compression, "LONG_QUIET_S", 0)
        await_compression(database)


def test_a_request_postpones_it_before_its_rows_are_read(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"BRIEF_ROWS_MAX": 0, "LONG_QUIET_S": 600, "FIRST_QUERY_S": 600}.items():
        monkeypatch.setattr(compression, name, value)
    runner = ContextRunner(auto=[WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration])
    properties = {"database.tables.sales.source.parquet": str(file), "server.enabled": False}
    with runner.properties(properties).run() as context, Client(context) as client:
        database = context[Database]
        headers = {"content-type": "application/json"}
        assert client.post("/database/tables/sales/rows", content=b"[{", headers=headers).status_code == 400
        monkeypatch.setattr(compression, "FIRST_QUERY_S", 0)
        database.confirm().result()
        wait_until(lambda: database.idle_s > 4 * compression.QUIET_S)
        correct_row(database, 0)  # it would wait for a checkpoint
        assert not is_small(database)


def test_busy_queries_postpone_it_for_a_limited_time(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compression, "SHORT_WAIT_S", 0.1)
    with open_sales(file) as database:
        done = threading.Event()
        endless = database.submit_job(lambda _: done.wait(60), 60)
        database.confirm().result()
        try:
            await_compression(database)
        finally:
            done.set()
        assert endless.result()


def test_queries_do_not_wait_for_it(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with open_sales(file) as database, holding_checkpoint(database, monkeypatch):
        assert read_total(database)[1] == (ROWS, ROWS)
        assert database.receipts("any").result() == []


def test_a_query_that_fills_the_memory_gives_way_and_runs_again(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A checkpoint without memory would end the database."""
    runs: list[None] = []
    stopped = threading.Event()

    def fill(cursor: Cursor) -> int:
        runs.append(None)
        if len(runs) == 1:
            try:
                cursor.execute(
                    "CREATE TEMP TABLE never AS SELECT i % 3000000, count(*) FROM range(1e12::BIGINT) t(i) GROUP BY 1"
                )
            finally:
                stopped.set()
        return cursor.count("SELECT count(*) FROM sales")

    with open_sales(file, memory_limit=compression.MEMORY_BYTES_MIN) as database:
        with holding_checkpoint(database, monkeypatch):
            greedy = database.submit_job(fill, 60)
            assert stopped.wait(30)
            assert len(runs) == 1
        assert (greedy.result(), len(runs)) == (ROWS, 2)
        await_compression(database)


def test_queries_without_enough_memory_fail_alone(file: Path) -> None:
    def exhaust() -> None:
        with pytest.raises(ResultTooLargeError):
            database.query("SELECT len(list(i)) FROM range(100000000) t(i)")

    with open_sales(file, memory_limit=compression.MEMORY_BYTES_MIN) as database:
        submit_checkpoint(database)
        await_compression(database, exhaust)
        assert read_total(database)[1] == (ROWS, ROWS)


def test_versions_branches_streams_and_keys_stay_exact(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every commit is followed by a checkpoint, while another thread reads."""
    for name in ("UNCOMPRESSED_ROWS_MAX", "SHORT_WAIT_S", "COMMITS_WAIT_S"):
        monkeypatch.setattr(compression, name, 1 if name.endswith("MAX") else 0)
    with open_sales(file) as database, ThreadPoolExecutor(1) as reader:
        totals, done = {database.version: ROWS}, threading.Event()
        database.create_branch("fixed").result()
        database.create_branch("following", follow=True).result()
        for branch in database.branches:
            correct_row(database, 1, branch)
        stream = database.submit_stream(lambda stream, _: stream, 60).result()

        def read() -> list[tuple[int, Row]]:
            seen = [read_total(database)]
            while not done.wait(0.005):
                seen.append(read_total(database))
            return seen

        seen = reader.submit(read)
        database.confirm().result()
        try:
            for count in range(1, 13):
                totals[correct_row(database, count * 9_973)] = ROWS + count
                totals[correct_row(database, count * 9_973)] = ROWS + count  # finds the row that has just moved
                if count == 4:
                    stream.close()
        finally:
            done.set()
        await_compression(database)

        for version, row in [*seen.result(), *(read_total(database, version) for version in totals)]:
            assert row == (ROWS, totals[version])
        assert read_total(database, branch="fixed")[1] == (ROWS, ROWS + 1)
        assert read_total(database, branch="following")[1] == (ROWS, ROWS + 13)


def test_a_simulated_node_compresses_at_the_same_virtual_time_in_each_run(file: Path, tmp_path: Path) -> None:
    def count_steps() -> int:
        with DistributionTestHelper(seed=1) as distribution:
            properties = {"database.tables.sales.source.parquet": str(file), "database.path": ":memory:"}
            (node,) = distribution.cluster(Application("shop", directory=tmp_path), {"a": {}}, properties=properties)
            database = node.context[Database]
            node.run(partial(database.commit, [Insert("sales", rows)]))
            for step in range(100):
                if database.compression.is_compressed("sales"):
                    return step
                distribution.advance(0.25)
        raise AssertionError("the rows were not compressed")

    with duckdb.connect() as connection:
        rows = connection.sql(f"FROM '{file}'").to_arrow_table()
    assert count_steps() == count_steps() > 0


def test_an_inline_database_does_nothing_in_the_background(file: Path) -> None:
    threads = {*threading.enumerate()}
    with Database.open(tables=[Table("sales", Source.of(parquet=file), key="id")], inline=True) as database:
        correct_row(database, 1)
        submit_checkpoint(database).result()
        assert is_small(database)
        assert {*threading.enumerate()} <= threads
