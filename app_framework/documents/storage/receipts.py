"""Receipts of writes that may be sent to several replicas, because the first one may fall silent.

A receipt is stored in the transaction of its write, and is replicated with it. A replica that has the receipt does not
execute the write again. If two replicas have executed it, the receipts show which versions belong to the earlier
attempt, whose response nobody has received.

>>> attempt = WriteAttempt("5d1f").following(2)
>>> attempt.text, attempt.is_repeat, attempt.following(1) > attempt
('2', True, True)
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from app_framework.documents.model.change_vector import ChangeVector

REMOVED_AT_ONCE = 5_000
"""The number of receipts that one clean-up step removes, so that writes wait only for milliseconds."""

# The first receipt creates the table, so opening a file without it needs no free space.
_SCHEMA = (
    """CREATE TABLE receipts(
    id TEXT NOT NULL, attempt TEXT NOT NULL, origin TEXT NOT NULL, written INTEGER NOT NULL, versions TEXT NOT NULL,
    is_repeat INTEGER NOT NULL,
    sequence INTEGER NOT NULL,     -- the end of the log of this file when the receipt arrived
    UNIQUE(id, attempt))""",
    "CREATE INDEX receipts_by_sequence ON receipts(sequence)",
    "CREATE INDEX receipts_by_time ON receipts(written)",
)
_SELECT = "SELECT id, attempt, origin, written, versions FROM receipts"


@dataclass(frozen=True, slots=True, order=True)
class WriteAttempt:
    """One of the attempts to send a write. Later attempts are greater."""

    id: str  # the same in all attempts
    numbers: tuple[int, ...] = ()  # the number of the attempt for each sender on its way: the client, then a node

    @property
    def text(self) -> str:
        """The numbers, with dots between them."""
        return ".".join(map(str, self.numbers))

    @property
    def is_repeat(self) -> bool:
        """Whether another replica may have received the write before."""
        return any(number > 1 for number in self.numbers)

    def following(self, number: int) -> WriteAttempt:
        """Return an attempt of the next sender, which counts from 1."""
        return WriteAttempt(self.id, (*self.numbers, number))

    @classmethod
    def parse(cls, id_: str, text: str) -> WriteAttempt:
        """Return the attempt with an id and a `text`."""
        return cls(id_, tuple(map(int, text.split("."))))


class WrittenVersion(NamedTuple):
    """The result of one change."""

    key: str  # the id of the document
    vector: str  # its new change vector
    replaced: str  # the change vector that it had; empty if it did not exist


@dataclass(frozen=True, slots=True)
class Receipt:
    """The result of a write."""

    attempt: WriteAttempt  # the attempt that was executed
    origin: ChangeVector  # its last change, in the log of the replica that executed it
    written_ms: int
    versions: tuple[WrittenVersion, ...]  # one for each change

    def as_row(self) -> tuple[str, str, str, int, str]:
        """Return the receipt as files and messages contain it."""
        return self.attempt.id, self.attempt.text, str(self.origin), self.written_ms, json.dumps(self.versions)

    @classmethod
    def from_row(cls, row: Any) -> Receipt:
        """Return the receipt of a row."""
        id_, attempt, origin, written_ms, versions = row
        written = tuple(WrittenVersion(*version) for version in json.loads(versions))
        return cls(WriteAttempt.parse(id_, attempt), ChangeVector.parse(origin), written_ms, written)


def find_receipts(connection: sqlite3.Connection, id_: str) -> list[Receipt]:
    """Return the receipts of a write, that of the latest attempt last."""
    if not _has_table(connection):
        return []
    rows = connection.execute(f"{_SELECT} WHERE id=?", (id_,)).fetchall()
    return sorted(map(Receipt.from_row, rows), key=lambda receipt: receipt.attempt)


def read_new_receipts(connection: sqlite3.Connection, after: int, seen: ChangeVector) -> Iterator[Receipt]:
    """Yield the receipts that a replica lacks, given its position in the log of this file and what it knows."""
    if not _has_table(connection):
        return
    # A receipt of another replica has no number of its own, so it may have arrived at the position itself.
    for row in connection.execute(f"{_SELECT} WHERE sequence>=? ORDER BY sequence, rowid", (after,)):
        if not seen.covers(ChangeVector.parse(row[2])):
            yield Receipt.from_row(row)


def add_receipt(writer: sqlite3.Connection, receipt: Receipt, sequence: int) -> None:
    """Store a receipt, unless it is there. Call it inside a transaction."""
    if not _has_table(writer):
        for statement in _SCHEMA:
            writer.execute(statement)
    row = (*receipt.as_row(), receipt.attempt.is_repeat, sequence)
    writer.execute("INSERT OR IGNORE INTO receipts VALUES(?, ?, ?, ?, ?, ?, ?)", row)


def remove_old_receipts(writer: sqlite3.Connection, *, before_ms: int, read_by_one: int, read_by_all: int) -> bool:
    """Remove some old receipts, and return whether there may be more. Call it inside a transaction.

    That of a repeated write stays until all replicas have it, because a silent one may have executed the write, too.

    Args:
        writer: the connection that writes.
        before_ms: the time before which they were written.
        read_by_one: the position up to which some other replica has read the log of this file.
        read_by_all: the position up to which all others have.
    """
    if not _has_table(writer):
        return False
    removed = writer.execute(
        "DELETE FROM receipts WHERE rowid IN (SELECT rowid FROM receipts INDEXED BY receipts_by_time "
        "WHERE written<? AND sequence <= CASE WHEN is_repeat THEN ? ELSE ? END LIMIT ?)",
        (before_ms, read_by_all, read_by_one, REMOVED_AT_ONCE),
    )
    return removed.rowcount == REMOVED_AT_ONCE


def _has_table(connection: sqlite3.Connection) -> bool:
    return bool(connection.execute("SELECT 1 FROM sqlite_master WHERE name='receipts'").fetchall())
