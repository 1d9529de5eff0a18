"""A disk that is full: commits say so, everything else goes on, and it recovers by itself."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.database import Database, DatabaseLimits, EngineError, Insert, Table
from app_framework.database.engine.duckdb import Engine
from app_framework.database.errors import DiskFullError
from app_framework.errors import ServiceUnavailableError
from tests.database.commits.full_disk import ROOM, full_disk

TABLES = [Table("sales", columns={"id": "bigint", "note": "text"})]


def rows(count: int) -> list[dict[str, object]]:
    """Return rows that no engine can make much smaller."""
    return [{"id": i, "note": f"{i * 2**61 % 1_000_003**5:x}"} for i in range(count)]


def counted(database: Database) -> int:
    return int(str(database.query("SELECT count(*) FROM sales")[0][0]))


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    limits = DatabaseLimits(threads=1, pool_size=2, log_bytes_max=ROOM // 4, versions_kept=1_000)
    with Database.open(tmp_path / "sales.duckdb", tables=TABLES, limits=limits) as opened:
        yield opened


def fill(database: Database) -> int:
    """Commit until the disk takes no more, and return how many rows were acknowledged."""
    acknowledged = 0

    def commit_all() -> None:
        nonlocal acknowledged
        while acknowledged < 1_000_000:
            acknowledged += database.commit([Insert("sales", rows(5_000))]).rows[0]
            assert counted(database) == acknowledged

    with pytest.raises(DiskFullError) as caught:
        commit_all()
    before, after = f"Database {database.path}: the disk of {Path(database.path).parent} is full", "MB are free"
    assert str(caught.value).startswith(f"{before} (File too large, ")
    assert str(caught.value).endswith(f"{after}). Free up disk space; nothing was changed.")
    return acknowledged


@pytest.mark.slow
def test_a_commit_names_the_full_disk_and_the_rest_goes_on(database: Database) -> None:
    """Reads, versions and branches stay; with room again commits work, and the file has all that was acknowledged."""
    database.commit([Insert("sales", [])])
    database.create_branch("plan").result()
    with full_disk():
        acknowledged = fill(database)
        assert counted(database) == acknowledged
        assert database.branches.keys() == {"plan"}
    newest = database.version
    assert database.commit([Insert("sales", rows(5_000))]).version > newest
    assert counted(database) == acknowledged + 5_000
    versions = database.versions
    database.close()
    with Database.open(database.path, tables=TABLES) as again:
        assert (counted(again), again.versions, again.branches.keys()) == (acknowledged + 5_000, versions, {"plan"})


def test_a_checkpoint_that_fails_costs_no_commit_and_no_query(
    database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    """The engine gives the open database up then; it is opened again, for those too who were reading."""
    with full_disk():
        while "was opened again" not in caplog.text:
            expected = counted(database) + 5_000
            database.commit([Insert("sales", rows(5_000))])
            assert database.submit_background(lambda cursor: cursor.rows("SELECT count(*) FROM sales")).result() == [
                (expected,)
            ]
            database.ping()
            assert counted(database) == expected
            assert [column.name for column in database.describe("FROM sales")] == ["id", "note"]


@pytest.mark.slow
def test_an_open_stream_ends_when_the_database_is_opened_again(
    database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    """A stream that nobody reads does not hold the others up."""
    database.commit([Insert("sales", rows(1))])
    stream = database.submit_stream(lambda stream, _: stream).result()
    assert stream.query("SELECT count(*) FROM sales") == [(1,)]
    with full_disk():
        while "was opened again" not in caplog.text:
            database.commit([Insert("sales", rows(5_000))])
            assert counted(database) > 0
    assert not stream.is_open
    with pytest.raises(ServiceUnavailableError):
        next(stream.rows("FROM sales"))


def test_data_in_memory_that_are_lost_are_reported(tmp_path: Path) -> None:
    """Only a new start brings them back."""
    engine = Engine(":memory:")
    reasons: list[str] = []
    engine.when_lost = reasons.append
    cursor = engine.cursor()
    cursor.execute(f"ATTACH '{tmp_path / 'other.duckdb'}' AS other")
    cursor.execute("CREATE TABLE other.t AS SELECT hash(range) AS x FROM range(10000)")
    with full_disk(20_000), pytest.raises(EngineError):
        cursor.execute("CHECKPOINT other")
    assert len(reasons) == 1
    with pytest.raises(EngineError, match="start the application again"):
        engine.cursor()
    engine.close()
