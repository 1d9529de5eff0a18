"""What a table remembers of its stream beside its rows: tombstones and rejected changes.

A tombstone has the version of a key without a row, so that an older message cannot bring the row back. A rejected
change is remembered until a valid one replaces it, or until somebody dismisses it.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal
from app_framework._internal.tabular.rows import whole
from app_framework.database.versions.history import write_rowids
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_TABLE = f"{META}.stream_keys"


class Kind(IntEnum):
    """What a change says about its key. The numbers are stored."""

    ROW = 0
    EXCLUDED = 1  # by `where`
    DELETED = 2
    REJECTED = 3


class KeyRecord(NamedTuple):
    """A tombstone or a rejected change."""

    key: str | None  # the same text in every wider type; None if a rejected change has no key
    kind: int
    version: int
    sequence: int  # the number of the message
    period: str | None  # the value in the column of `keep`
    reason: str | None = None  # why the change was rejected


@dataclass(frozen=True, slots=True)
class RejectedMessage:
    """A message, or one change in it, that a table lacks."""

    sequence: int  # the number of the message in its stream
    reason: str  # what is wrong with it


@dataclass(frozen=True, slots=True)
class RecordCounts:
    """The numbers of the records of a table."""

    tombstones: int = 0
    rejected: int = 0


class KeyRecords:
    """The records of one table, in the caller's transaction. `edition` is that of its position."""

    def __init__(self, cursor: Cursor, edition: str) -> None:
        self._cursor = cursor
        self._edition = edition

    def count(self) -> RecordCounts:
        """Return the numbers of records."""
        counts = f"count(*) FILTER (kind <> {Kind.REJECTED}), count(*) FILTER (kind = {Kind.REJECTED})"
        ((tombstones, rejected),) = self._cursor.rows(f"SELECT {counts} {self._own}")
        return RecordCounts(whole(tombstones), whole(rejected))

    def find(self, keys: str) -> Sequence[Any]:
        """Return the rowid, key, kind and version of the records with the keys of a query."""
        return self._cursor.rows(f"SELECT rowid, key, kind, version {self._own} AND key IN ({keys})")

    def list_rejected(self, limit: int) -> list[RejectedMessage]:
        """Return the first rejected changes."""
        rejected = f"SELECT sequence, reason {self._own} AND kind = {Kind.REJECTED} ORDER BY ALL LIMIT {limit}"
        rows = self._cursor.rows(rejected)
        return [RejectedMessage(whole(sequence), str(reason)) for sequence, reason in rows]

    def exchange(self, rowids: Sequence[int], added: Sequence[KeyRecord]) -> None:
        """Remove some records, and add others."""
        if rowids:
            self._cursor.execute(f"DELETE FROM {_TABLE} WHERE {write_rowids(rowids)}")
        if added:
            self._cursor.append(_TABLE, ["edition", *KeyRecord._fields], [(self._edition, *row) for row in added])

    def dismiss(self, sequences: range) -> None:
        """Forget the rejected changes of some messages."""
        condition = f"kind = {Kind.REJECTED} AND sequence >= ? AND sequence < ?"
        self._cursor.execute(f"DELETE {self._own} AND {condition}", [sequences.start, sequences.stop])

    def drop_before(self, first: str, kind: DataType) -> None:
        """Forget the records before the first value that `keep` retains."""
        condition = f"TRY_CAST(period AS {kind.sql}) < CAST(? AS {kind.sql})"
        self._cursor.execute(f"DELETE {self._own} AND {condition}", [first])

    @property
    def _own(self) -> str:
        return f"FROM {_TABLE} WHERE edition = {literal(self._edition)}"


def prepare_key_records(cursor: Cursor, *, drops_unused: bool) -> None:
    """Create the table of all records, and perhaps drop those that no position names any more."""
    columns = "key VARCHAR, kind TINYINT, version BIGINT, sequence BIGINT, period VARCHAR, reason VARCHAR"
    cursor.execute(f"CREATE TABLE IF NOT EXISTS {_TABLE} (edition VARCHAR, {columns})")
    if drops_unused:
        is_named = "starts_with(source, 'stream into ') AND contains(digest, edition)"
        unused = f"SELECT edition FROM (SELECT DISTINCT edition FROM {_TABLE}) ANTI JOIN {META}.receipts ON {is_named}"
        for (edition,) in cursor.rows(unused):
            cursor.execute(f"DELETE FROM {_TABLE} WHERE edition = ?", [edition])
