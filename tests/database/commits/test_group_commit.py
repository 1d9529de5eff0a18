"""Commits that are waiting share a transaction. Each keeps its own version, result and error."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from app_framework.database import Database, DatabaseLimits, Insert, InvalidRowsError, QueryTimeoutError, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.errors import DiskFullError, EngineLostError
from app_framework.database.versions.receipt import Receipt
from app_framework.olap import delete_where
from tests.database.commits.full_disk import full_disk
from tests.database.commits.keyed_rows import KEYED, rows_at

EVENTS = Table("events", columns={"at": "timestamp_ns"})


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    with Database.open(tmp_path / "a.duckdb", tables=[KEYED, EVENTS], limits=DatabaseLimits(threads=1)) as opened:
        opened.commit([put(1, "old"), put(2, "old"), Insert("events", [{}])])
        yield opened


@pytest.fixture
def statements(database: Database, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    seen: list[str] = []
    execute = Cursor.execute

    def record(cursor: Cursor, sql: str, parameters: Sequence[object] = ()) -> None:
        seen.append(sql)
        execute(cursor, sql, parameters)

    monkeypatch.setattr(Cursor, "execute", record)
    return seen


def put(key: object, text: str) -> Insert:
    return Insert("keyed", [{"id": key, "x": text}])


@contextmanager
def busy_writer(database: Database, table: str = "keyed") -> Iterator[None]:
    """Make the commits of the block wait, behind one that changes nothing."""
    leave = threading.Event()

    def wait() -> Iterator[dict[str, object]]:
        leave.wait(60)
        yield from ()

    database.submit_commit([Insert(table, wait())])
    try:
        yield
    finally:
        leave.set()


@pytest.mark.promise
def test_each_commit_of_a_transaction_has_its_own_version(database: Database, statements: list[str]) -> None:
    first, delete = database.version, delete_where(database.tables["keyed"], {"id": 2})
    changes = [put(1, "a"), put(2, "b"), put(1, "c"), delete, delete, Insert("events", [{}, {}]), put(2, "d")]
    with busy_writer(database):
        waiting = [database.submit_commit([change]) for change in changes]
    commits = [each.result() for each in waiting]
    assert statements.count("COMMIT") == 1
    assert [each.version - first for each in commits] == [1, 2, 3, 4, 4, 5, 6]
    assert [each.rows[0] for each in commits] == [1, 1, 1, 1, 0, 2, 1]
    texts = [" ".join(str(text) for _, text in rows_at(database, first + n, "keyed")) for n in range(7)]
    assert texts == ["old old", "a old", "a b", "c b", "c", "c", "c d"]
    assert [len(rows_at(database, first + n, "events")) for n in (4, 5)] == [1, 3]


@pytest.mark.slow
def test_the_versions_of_one_transaction_outlast_a_restart(tmp_path: Path) -> None:
    file, limits = tmp_path / "a.duckdb", DatabaseLimits(versions_kept=3)
    with Database.open(file, tables=[KEYED], limits=limits) as database:
        for _ in range(8):  # the later transactions drop as many versions as they add
            with busy_writer(database):
                waiting = [database.submit_commit([put(1, text)]) for text in "de"]
            versions = [each.result().version for each in waiting]
    with Database.open(file, tables=[KEYED], limits=limits) as database:
        assert [*database.versions[-2:]] == versions
        assert [rows_at(database, each, "keyed") for each in versions] == [[(1, "d")], [(1, "e")]]


@pytest.mark.promise
@pytest.mark.parametrize("bad", [put("seven", "a"), Insert("events", [{"at": "9999-01-01T00:00:00"}])])
def test_a_bad_row_refuses_only_its_own_commit(database: Database, bad: Insert) -> None:
    """Only the engine finds the second problem, in the middle of the shared transaction."""
    with busy_writer(database):
        one, refused, other = map(database.submit_commit, [[put(1, "a")], [put(9, "no"), bad], [put(2, "b")]])
    with pytest.raises(InvalidRowsError):
        refused.result()
    assert other.result().version == one.result().version + 1
    assert rows_at(database, None, "keyed") == [(1, "a"), (2, "b")]


@pytest.mark.promise
def test_commits_are_not_made_again_if_the_engine_is_lost_while_it_stores_them(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    writer = database.writer
    commit = writer.commit

    def lose_engine_after_group(cursor: Cursor, requests: Sequence[Any], *more: Any) -> object:
        commits = commit(cursor, requests, *more)
        if len(requests) > 1:
            raise EngineLostError("a.duckdb", "the checkpoint has failed")
        return commits

    monkeypatch.setattr(writer, "commit", lose_engine_after_group)
    with busy_writer(database):
        waiting = [database.submit_commit([Insert("events", [{}])]) for _ in range(2)]
    for pending in waiting:
        with pytest.raises(EngineLostError):
            pending.result()
    assert len(rows_at(database, None, "events")) == 3


@pytest.mark.promise
def test_cancelled_and_late_commits_are_left_out(database: Database) -> None:
    with busy_writer(database):
        database.submit_commit([put(1, "a")])
        database.submit_commit([put(8, "cancelled")]).cancel()
        late = database.submit_commit([put(9, "late")], timeout_s=1e-9)
        last = database.submit_commit([put(2, "b")])
    last.result()
    with pytest.raises(QueryTimeoutError):
        late.result()
    assert rows_at(database, None, "keyed") == [(1, "a"), (2, "b")]


@pytest.mark.promise
def test_a_receipt_counts_once_within_a_transaction(database: Database, statements: list[str]) -> None:
    with busy_writer(database):
        waiting = [database.submit_commit([Insert("events", [{}])], receipt=Receipt("in", name, "")) for name in "aab"]
    assert [each.result().repeated for each in waiting] == [False, True, False]
    assert (statements.count("COMMIT"), len(rows_at(database, None, "events"))) == (1, 3)


def test_a_full_disk_refuses_only_the_commit_that_does_not_fit(database: Database) -> None:
    with full_disk():
        with busy_writer(database):
            waiting = [database.submit_commit([each]) for each in (put(1, "a"), put(9, "x" * 2_000_000), put(2, "b"))]
        with pytest.raises(DiskFullError):
            waiting[1].result()
        assert waiting[2].result().version == waiting[0].result().version + 1
    assert rows_at(database, None, "keyed") == [(1, "a"), (2, "b")]


@pytest.mark.promise
def test_a_branch_is_created_between_the_commits_around_it(database: Database) -> None:
    with busy_writer(database):
        before = database.submit_commit([put(1, "a")])
        branch = database.create_branch("plan")
        after = database.submit_commit([put(2, "b")])
    assert before.result().version == branch.result().base == after.result().version - 1


@pytest.mark.slow
def test_hundreds_of_commits_can_wait(database: Database, statements: list[str]) -> None:
    with busy_writer(database):
        waiting = [database.submit_commit([put(key, "new")]) for key in range(256)]
    versions = [each.result().version for each in waiting]
    assert versions == [*range(versions[0], versions[0] + 256)]
    assert statements.count("COMMIT") == 4
    assert rows_at(database, versions[9], "keyed") == [(key, "new") for key in range(10)]
    later = [database.commit([put(0, "later")]).version for _ in range(9)]
    assert database.versions == (*versions[-64:], *later)  # those of the last ten transactions


@pytest.mark.promise
def test_a_commit_to_a_branch_does_not_join_those_to_master(database: Database) -> None:
    database.create_branch("draft").result()
    with busy_writer(database):
        waiting = [database.submit_commit([put(1, branch)], branch=branch) for branch in ("master", "draft")]
    master, draft = (pending.result().version for pending in waiting)
    assert (database.version, database.branches["draft"].version) == (master, draft)
    assert rows_at(database, master, "keyed") == [(1, "master"), (2, "old")]


@pytest.mark.promise
def test_the_versions_of_one_transaction_count_as_one_that_is_retained() -> None:
    with Database.open(tables=[KEYED], limits=DatabaseLimits(versions_kept=2)) as database:
        database.commit([put(1, "a")])
        with busy_writer(database):
            waiting = [database.submit_commit([put(1, text)]) for text in "bcd"]
        shared = [pending.result().version for pending in waiting]
        last = database.commit([put(1, "e")]).version
        assert list(database.versions) == [*shared, last]
