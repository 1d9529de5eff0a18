"""Under a tight memory limit, small commits go on, a refused one blocks nothing, and a crashed node starts."""

from __future__ import annotations

import random
import shutil
from pathlib import Path

import duckdb
import pytest

from app_framework.database import Database, DatabaseLimits, Delete, Insert, ResultTooLargeError, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.model.changes import Condition
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow

ROWS = 4_000_000
TIGHT = DatabaseLimits(threads=1, memory_limit=24_000_000)
SCATTERED = "id % 2000 = 1"
"""Has a row in each block of the engine, which then needs 32 MB for their deletion."""


@pytest.fixture(scope="module")
def table(tmp_path_factory: pytest.TempPathFactory) -> Table:
    file = tmp_path_factory.mktemp("rows") / "t.parquet"
    with duckdb.connect() as connection:
        connection.sql(f"SELECT range::INTEGER AS id FROM range({ROWS})").write_parquet(str(file))
    return Table("t", Source.of(parquet=str(file)))


def delete_in_batches(database: Database, branch: str = "master") -> None:
    for first in range(0, ROWS, 400_000):
        batch = Condition(f"{SCATTERED} AND id >= {first} AND id < {first + 400_000}")
        assert database.commit([Delete("t", batch)], branch=branch).rows == (200,)


@pytest.mark.parametrize("branch", ["master", "plan"])
def test_small_deletions_never_add_up_to_the_limit(tmp_path: Path, table: Table, branch: str) -> None:
    with Database.open(tmp_path / "a.duckdb", tables=[table], limits=TIGHT) as database:
        database.create_branch("plan").result()
        delete_in_batches(database, branch)


@pytest.mark.parametrize("has_file", [True, False])
def test_the_rows_of_a_refused_commit_can_be_written(tmp_path: Path, table: Table, has_file: bool) -> None:
    with Database.open(tmp_path / "a.duckdb" if has_file else ":memory:", tables=[table], limits=TIGHT) as database:
        version = database.commit([Insert("t", [{"id": -2}])]).version
        with pytest.raises(ResultTooLargeError, match=r"The commit needs more memory.*fewer rows at once"):
            database.commit([Delete("t", Condition(SCATTERED))])
        assert (database.version, database.query("SELECT count(*) FROM t")) == (version, [(ROWS + 1,)])
        delete_in_batches(database)
        assert database.query("SELECT count(*) FROM t") == [(ROWS + 1 - 2_000,)]


def test_the_first_commit_to_a_table_in_memory_is_refused_in_the_same_way(table: Table) -> None:
    with Database.open(tables=[table], limits=TIGHT) as database:
        with pytest.raises(ResultTooLargeError, match="The commit needs more memory"):
            database.commit([Delete("t", Condition(SCATTERED))])
        delete_in_batches(database)


def test_a_log_that_needs_more_than_the_limit_is_replayed(tmp_path: Path, table: Table) -> None:
    with Database.open(tmp_path / "running/a.duckdb", tables=[table]) as database:
        database.commit([Delete("t", Condition(SCATTERED))])
        crashed = shutil.copytree(tmp_path / "running", tmp_path / "crashed")
    with Database.open(crashed / "a.duckdb", tables=[table], limits=TIGHT) as database:
        assert database.query("SELECT count(*), current_setting('memory_limit') FROM t") == [(ROWS - 2_000, "22.8 MiB")]


def test_a_start_without_enough_memory_names_the_hint(tmp_path: Path, table: Table) -> None:
    with pytest.raises(ResultTooLargeError, match=r"The start needs more memory.*Raise the limit"):
        Database.open(tmp_path / "a.duckdb", tables=[table], limits=DatabaseLimits(threads=1, memory_limit=1_000_000))
    assert table.source is not None
    settings = {"database.memory-limit": "1MB", "database.tables.t.source.parquet": table.source.files[0]}
    failure = (
        ContextRunner([DatabaseAutoConfiguration])
        .properties({**settings, "database.path": str(tmp_path / "b")})
        .fails()
    )
    assert "The start needs more memory" in failure.description
    assert "Raise `database.memory-limit`" in failure.action


@pytest.mark.acceptance
def test_no_batch_is_refused_while_the_keys_are_indexed(tmp_path: Path) -> None:
    """The index alone is larger than the limit."""
    rows, file = 16_000_000, str(tmp_path / "t.parquet")
    with duckdb.connect() as connection:
        connection.sql(f"SELECT range AS id, hash(range) % 99999 AS n FROM range({rows})").write_parquet(file)
    keyed, limits = Table("t", Source.of(parquet=file), key="id"), DatabaseLimits(threads=2, memory_limit=100_000_000)
    with Database.open(tmp_path / "a.duckdb", tables=[keyed], limits=limits) as database:
        keys = iter(random.Random(1).sample(range(rows), 20_000))
        for size in (1, 1, *[2_000, 1_400] * 4):
            database.commit([Insert("t", [{"id": next(keys)} for _ in range(size)])])
        assert database.query("SELECT count(*), count(n) FROM t") == [(rows, rows - 13_602)]
