"""A written table in the database of this node, with its position in the log."""
# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, TypeVar

from app_framework.database.commits.request import CommitRequest
from app_framework.database.database import core_of
from app_framework.database.feeding.table_feed import POSITION
from app_framework.database.model.quoting import quote
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.history import has_hidden_columns, rows_since
from app_framework.database.versions.receipt import WRITTEN_LOG, Receipt, Receipts
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.shared.digests import digest_rows
from app_framework.distribution.written.payloads import list_columns, measure_rows, pack_rows
from app_framework.distribution.written.records import Head, Payload, Position

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.changes import Change, Commit

T = TypeVar("T")


class _TriedError(Exception):
    """Rolls back a commit that was only tried."""


class StoredTable:
    """Reads a table, and commits the entries of its log.

    Attributes:
        position: the last entry that the rows have; None if they are not from a log.
    """

    def __init__(self, name: str, database: Database) -> None:
        self.name = name
        self.database = database
        self.schema = database.tables[name]
        self.columns = list_columns(self.schema)
        self.key = tuple(sorted(column.casefold() for column in self.schema.key))
        self.source = WRITTEN_LOG.format(name)
        self.position: Position | None = None
        self._core = core_of(database)
        self._stored: Position | None = None  # also if the rows have changed since

    def load_position(self) -> None:
        """Read the position at the start. It does not count if the table has got writes without its log since."""

        def read(cursor: Cursor) -> None:
            self._core.snapshots.prepare_ledger()
            self._stored = stored = self._read_position(cursor)
            is_same = stored is not None and self._count_rows(cursor) == stored.rows
            if stored is not None and is_same and has_hidden_columns(cursor, self.name):
                is_same = not cursor.rows(f"FROM {rows_since(self.schema, stored.version)} LIMIT 1")
            self.position = stored if is_same else None

        self._core.submit_commit_job(read).result()

    def measure(self) -> int:
        """Return the size of the rows. This blocks the calling thread."""
        return self._core.submit_job(
            lambda cursor: measure_rows(cursor, self.schema, quote(self.name)), self._core.limits.commit_timeout_s
        ).result()

    async def read(self, job: Callable[[Cursor, str], T]) -> T:
        """Run a job, which gets the newest rows as SQL."""

        def read(cursor: Cursor) -> T:
            return self.database.read(cursor, lambda view: job(cursor, view.sources.get(self.name) or quote(self.name)))

        return await self._core.submit_job(read, self._core.limits.commit_timeout_s).wait()

    async def read_digest(self) -> str:
        """Return a digest of the rows; empty without any."""
        return await self.read(lambda cursor, rows: digest_rows(cursor, self.schema, rows))

    async def pack(self) -> tuple[Position | None, Payload]:
        """Return all rows, with the position that they have. Commits go on meanwhile."""
        return await self.read(lambda cursor, rows: (self._read_position(cursor), pack_rows(cursor, self.schema, rows)))

    async def commit(self, changes: Sequence[Change], after: Position | None, head: Head) -> Commit | None:
        """Commit the changes between a position and a head. Return None if the table is no longer at that position."""

        def commit(cursor: Cursor) -> Commit | None:
            # A commit can succeed although its caller got an error, so only the database knows the position.
            if (stored := self._read_position(cursor)) != self._stored:
                self.position = self._stored = stored
            if self.position != after:
                return None
            reached: list[Position] = []

            def record_position(_: object, version: int) -> list[Receipt]:
                rows = self._count_rows(cursor)
                reached.append(Position(head.origin, head.number, head.id, self.columns, version, rows))
                return [Receipt(self.source, POSITION, write_json(reached[0]).decode(), replaces=True)]

            request = CommitRequest(changes, "refuse", MASTER, None, False, record_position, is_copy=True)
            (made,) = self._core.writer.commit(cursor, [request])
            self.position = self._stored = reached[0]
            return made

        return await self._core.submit_commit_job(commit).wait()

    async def check_constraints(self, change: Change) -> None:
        """Refuse a change that violates a constraint of the model. Only a commit can tell, which is rolled back."""

        def roll_back() -> None:
            raise _TriedError

        def commit(cursor: Cursor) -> None:
            with suppress(_TriedError):
                self._core.writer.commit(cursor, [CommitRequest([change], "refuse", MASTER, None, False)], roll_back)

        await self._core.submit_commit_job(commit).wait()

    @property
    def has_constraints(self) -> bool:
        """Whether the model restricts the rows."""
        return self._core.writer.constraints.covers(self.name)

    def _read_position(self, cursor: Cursor) -> Position | None:
        receipts = Receipts(cursor).of(self.source)
        return read_json(Position, receipts[-1].digest, "the position in a log") if receipts else None

    def _count_rows(self, cursor: Cursor) -> int:
        return cursor.count(f"SELECT count(*) FROM {quote(self.name)}")
