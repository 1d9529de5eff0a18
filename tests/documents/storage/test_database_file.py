"""What remains of a database file when the disk or a caller fails."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from app_framework.documents.errors import InvalidDocumentError
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.versions import Version
from app_framework.documents.replication.link import LinkState
from app_framework.documents.storage.batch import changes_of
from app_framework.documents.storage.commit_queue import CommitQueue
from app_framework.documents.storage.database_file import Change, ChangedDocument, DatabaseFile, Page, new_log_id
from app_framework.documents.storage.document import change_of
from app_framework.storage.errors import DatabaseWriteError
from app_framework.storage.file_sentinel import FileSentinel
from app_framework.storage.soundness import DamagedFileError
from app_framework.tables.file import TableFile
from tests.database.commits.full_disk import full_disk

ADA, BEA = change_of("users/1", '{"Name": "Ada"}'), change_of("users/2", '{"Name": "Bea"}')


@pytest.fixture
def file(tmp_path: Path) -> DatabaseFile:
    return DatabaseFile.create(tmp_path / "A-1.db", log="A-1", is_durable=False)


def write(file: DatabaseFile, *changes: Change) -> None:
    with file.transaction():
        file.write(changes, now_ms=0)


def test_a_written_transaction_counts_although_the_sentinel_beside_the_file_cannot_be_changed(
    file: DatabaseFile, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise, the next change gets the number of the last one, and every further write fails."""
    real, calls = FileSentinel.write, []

    def fail_once(mark: FileSentinel, texts: list[str]) -> None:
        calls.append(texts)
        if len(calls) == 2:
            raise OSError(28, "No space left on device")
        real(mark, texts)

    monkeypatch.setattr(FileSentinel, "write", fail_once)
    write(file, ADA)
    write(file, BEA)
    assert file.counts() == {"Users": 2}
    assert file.end == 2
    file.close()
    assert not DatabaseFile(file.path, is_durable=False).is_restored


def test_a_change_that_a_full_disk_refuses_makes_the_file_no_older_copy(file: DatabaseFile) -> None:
    """Its sentinel stays readable. Otherwise, the next start would give the file a new log id, or copy it again."""
    write(file, ADA)
    file.close()
    opened = DatabaseFile(file.path, is_durable=False)
    with full_disk(0), pytest.raises(DatabaseWriteError):
        write(opened, BEA)
    opened.close()
    again = DatabaseFile(file.path, is_durable=False)
    assert not again.is_restored
    write(again, BEA)
    assert again.counts() == {"Users": 2}


class SlowWriter:
    """A connection whose thread is interrupted after each transaction."""

    def __init__(self, connection: sqlite3.Connection, interrupted: Callable[[], None]) -> None:
        self._connection, self._interrupted = connection, interrupted

    def execute(self, sql: str, *parameters: object) -> sqlite3.Cursor:
        result = self._connection.execute(sql, *parameters)
        if sql == "COMMIT":
            self._interrupted()
        return result

    def __getattr__(self, name: str) -> object:
        return getattr(self._connection, name)


def test_a_replica_that_reads_a_transaction_at_once_does_not_make_the_file_an_older_copy(file: DatabaseFile) -> None:
    """It confirms the change before the thread that has written it goes on."""
    judgements = []

    def pull() -> None:
        with file.changes({}, EMPTY) as page:
            judgements.append((page.end, file.is_outdated_by(page.seen)))

    file._writer = SlowWriter(file._writer, pull)
    write(file, ADA)
    write(file, BEA)
    assert judgements == [(1, False), (2, False)]


def test_a_confirmation_that_was_not_written_does_not_count(file: DatabaseFile) -> None:
    write(file, ADA)
    file.close()
    file = DatabaseFile(file.path, is_durable=False)

    def confirm() -> None:
        with file.transaction():
            file.confirm()
            raise OSError(28, "No space left on device")

    with pytest.raises(DatabaseWriteError):
        confirm()
    assert file.unconfirmed == 1


@pytest.mark.parametrize("open_file", [DatabaseFile, TableFile])
def test_a_damaged_file_is_named(tmp_path: Path, open_file: Callable[[Path], object]) -> None:
    path = tmp_path / "A-1.db"
    path.write_bytes(b"something else" * 100)
    with pytest.raises(DamagedFileError, match=r"A-1\.db is truncated or damaged .file is not a database"):
        open_file(path)


def test_a_document_that_cannot_be_stored_fails_alone(file: DatabaseFile) -> None:
    """Writes of several callers share a transaction."""

    async def main() -> list[object]:
        queue = CommitQueue(file)
        changes = [ADA, BEA, Change("users/3", '{"Name":"\ud800"}', "Users"), change_of("users/4", "{}")]
        written = await asyncio.gather(*map(queue.write, changes), return_exceptions=True)
        await queue.close()
        return list(written)

    written = asyncio.run(main())
    assert [isinstance(each, UnicodeEncodeError) for each in written] == [False, False, True, False]
    assert file.counts() == {"Users": 3}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('{"Name": "\ud800"}', "is not JSON"),
        (r'{"Name": "\ud800"}', "unpaired surrogate"),
        (f'{{"Name": {"[" * 101}{"]" * 101}}}', "nested more than 100 deep"),
    ],
)
def test_a_document_with_texts_or_lists_that_no_response_can_have_is_refused(text: str, reason: str) -> None:
    with pytest.raises(InvalidDocumentError, match=reason):
        change_of("users/1", text)
    with pytest.raises(InvalidDocumentError, match="unpaired surrogate"):
        changes_of(rb'[{"id": "users/1", "document": {"Name": "\ud800"}}]')


def test_a_conflict_of_deeply_nested_documents_is_stored(file: DatabaseFile) -> None:
    """Earlier versions accepted them. A replica that failed here would never follow the other one again."""
    deep = f'{{"Name":{"[" * 200}{"]" * 200}}}'
    write(file, Change("users/1", deep, "Users"))
    theirs = Version(ChangeVector.parse("B:1-2"), deep, 1, "Users")
    with file.transaction():
        page = Page("B-2", 1, theirs.vector, [ChangedDocument("users/1", (theirs,))])
        assert file.apply(page) == 1
    found = file.read("users/1")
    assert found is not None
    assert len(found.versions) == 2
    assert found.resolution.version is not None


def test_a_database_that_had_a_thousand_files_is_read_and_written(tmp_path: Path) -> None:
    """Nodes without lasting disks get there within a year, and every version builds on the changes of all files."""
    files = [new_log_id("ABC"[number % 3]) for number in range(1_000)]
    former = ChangeVector({log: 1_000_000 + number for number, log in enumerate(files)})
    path = tmp_path / "a.db"
    file = DatabaseFile.create(path, log="A-x1", is_durable=False)
    with file.transaction():
        file.apply(Page(files[0], 1_000_000, former, ()))
        (first,) = file.write([change_of("users/1", b"{}")], now_ms=1)
    file.close()
    file = DatabaseFile(path, is_durable=False)
    with file.transaction():
        (second,) = file.write([change_of("users/1", b'{"Name":"Ada"}')], now_ms=2)
    found = file.read("users/1")
    assert found is not None
    assert found.resolution.vector == second
    assert second.covers(first.merge(former))
    file.close()


def test_numbers_that_a_start_leaves_out_are_no_changes(tmp_path: Path) -> None:
    """Otherwise, followers would seem to be far behind, and a small database would get indexes."""
    path = tmp_path / "Spade.db"
    DatabaseFile.create(path, log="A-1", is_durable=False).close()
    ends = []
    for start in range(3):
        file = DatabaseFile(path, is_durable=False)
        with file.transaction():
            file.write([Change(f"users/{start}-{number}", "{}") for number in range(4)], now_ms=0)
        ends.append(file.end)
        assert file.changes_after(0) == 4 * (start + 1)
        state = LinkState("a", position=ends[0] - 1, source_end=file.end, source_gaps=file.gaps)
        assert state.lag == 4 * start + 1
        file.close()
    assert ends[0] + 4 < ends[1] < ends[2] < 2**53
