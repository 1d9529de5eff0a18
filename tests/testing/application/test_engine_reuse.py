"""Tests share the engines of their databases, and nothing else."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

import duckdb
import pytest

from app_framework._internal.engine_reuse import reusing_engines
from app_framework._internal.tabular.errors import DatabaseError
from app_framework.database import Database, Insert, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.engine.engine_pool import SHARED
from app_framework.database.errors import ModelError
from app_framework.testing import ContextRunner, DistributionTestHelper

pytestmark = pytest.mark.slow

Opener = Callable[[], AbstractContextManager[Database]]
RUNNER = ContextRunner([DatabaseAutoConfiguration]).yaml("database: {tables: {t: {columns: {x: bigint}}}}")
STATE = """
SELECT name, CAST(value AS VARCHAR) FROM duckdb_settings() WHERE name NOT IN ('temp_directory', 'allowed_directories')
UNION ALL SELECT database_name, path FROM duckdb_databases()
UNION ALL SELECT database_name, schema_name FROM duckdb_schemas()
UNION ALL SELECT database_name, table_name FROM duckdb_tables()
UNION ALL SELECT database_name, sequence_name FROM duckdb_sequences()
UNION ALL SELECT 'variable', name FROM duckdb_variables()
UNION ALL SELECT 'row', CAST(x AS VARCHAR) FROM t
UNION ALL SELECT 'function', upper('a')
ORDER BY ALL
"""


@contextmanager
def open_in_context() -> Iterator[Database]:
    with RUNNER.run() as context:
        yield context[Database]


@contextmanager
def open_on_data_node() -> Iterator[Database]:
    with DistributionTestHelper() as helper:
        yield helper.data_node("a", rows={"t": [{"x": 1}]}, start=False).database


@pytest.fixture(scope="module", autouse=True)
def _without_engines_of_other_files() -> None:
    """Their settings may differ without any statement: one that has used the disk shows the size of its limit."""
    SHARED.close()


@pytest.fixture
def connections(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record each start of an engine."""
    paths, connect = list[str](), duckdb.connect

    def record(path: str, **options: Any) -> duckdb.DuckDBPyConnection:
        paths.append(path)
        return connect(path, **options)

    monkeypatch.setattr(duckdb, "connect", record)
    return paths


@pytest.mark.parametrize("open_database", [open_in_context, open_on_data_node])
@pytest.mark.parametrize(
    "sql",
    [
        "CREATE TABLE memory.main.other AS SELECT 1",
        "CREATE TEMP TABLE t AS SELECT 7 AS x",
        "CREATE MACRO upper(x) AS 'leaked'",
        "ATTACH ':memory:' AS other",
        "SET TimeZone = 'Asia/Tokyo'",
        "SET GLOBAL TimeZone = 'Asia/Tokyo'",
        "SET max_execution_time = 77000",
        "SET enable_progress_bar_print = false",
        "SET VARIABLE answer = 42",
        "/* limit */ set memory_limit = '77MB'",
        "SELECT 1; PRAGMA threads = 7",
        "FROM enable_logging()",
    ],
)
def test_a_statement_leaves_nothing_for_the_next_test(open_database: Opener, sql: str) -> None:
    with open_database() as database:
        before = database.query(STATE)
        database.query(sql)
    with open_database() as database:
        assert database.query(STATE) == before


@pytest.mark.parametrize("open_database", [open_in_context, open_on_data_node])
def test_the_engine_is_reused_without_commits_branches_and_aggregates(
    open_database: Opener, connections: list[str]
) -> None:
    def aggregate(cursor: Cursor) -> None:
        with first.scratch(cursor) as table:
            cursor.execute(f"CREATE TABLE {table.name} AS FROM t")

    with open_database() as first:
        before = first.query(STATE)
        first.submit_background(aggregate).result()
        first.commit([Insert("t", [{"x": 2}])])
        first.create_branch("b").result()
        instance = first.query("SELECT current_setting('temp_directory')")
    connections.clear()
    with open_database() as second:
        assert (second.query(STATE), len(second.versions), dict(second.branches)) == (before, 1, {})
        assert (second.query("SELECT current_setting('temp_directory')"), connections) == (instance, [])
        with pytest.raises(DatabaseError, match="closed"):
            first.describe("FROM t")


def test_each_context_has_its_own_limits(tmp_path: Path) -> None:
    sql = "SELECT current_setting('threads'), current_setting('memory_limit')"
    with open_in_context() as database:
        usual = database.query(sql)
    with RUNNER.properties({"database.threads": 1, "database.memory-limit": "100MiB"}).run() as context:
        assert context[Database].query(sql) == [(1, "100.0 MiB")]
    (tmp_path / "t.json").write_text('{"x": 1}')
    with open_in_context() as database, database.read_file(tmp_path / "t.json", "json", "t"):
        assert database.query(sql) != usual, "the reader takes a part of the memory"
    with open_in_context() as database:
        assert database.query(sql) == usual


def test_files_are_read_again_and_sql_cannot_reach_them(tmp_path: Path, connections: list[str]) -> None:
    path = tmp_path / "t.csv"

    async def check(number: int) -> None:
        async with RUNNER.properties({"database.tables.t.source.csv": str(path)}).start() as context:
            assert await context[Database].submit("FROM t").wait() == [(number,)]
            with pytest.raises(DatabaseError, match="disabled"):
                await context[Database].submit(f"FROM read_csv('{path}')").wait()

    for number in (1, 2):
        connections.clear()
        path.write_text(f"x\n{number}\n")
        asyncio.run(check(number))
    assert not connections


def test_a_damaged_file_has_the_same_message_as_in_production(tmp_path: Path) -> None:
    (tmp_path / "t.parquet").write_bytes(b"PAR1" + b"\xff" * 40 + b"PAR1")
    messages = set()
    for enabled in (False, True):
        with reusing_engines(enabled=enabled), pytest.raises(ModelError) as raised:
            Database.open(tables=[Table("t", Source.of(parquet=tmp_path / "t.parquet"))])
        messages.add(str(raised.value))
    assert len(messages) == 1


def test_a_copy_has_the_first_version_and_stays_in_its_folder(tmp_path: Path) -> None:
    tables, copies = [Table("t", columns={"x": "bigint"})], tmp_path / "copies"
    copies.mkdir()
    with reusing_engines(), Database.open(tables=tables, copies=copies) as database:
        assert database.copy_to(copies / "copy.duckdb").result().version == database.version
        with pytest.raises(DatabaseError, match="disabled"):
            database.copy_to(tmp_path / "copy.duckdb").result()
    with Database.open(copies / "copy.duckdb", tables=tables) as copy:
        assert copy.version == database.version
