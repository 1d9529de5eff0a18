"""The facts about a table's last load that its fingerprint lacks, and the loads that `database.discard` has allowed.

The records are receipts, which disappear with the rows of their table, and which earlier releases ignore.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework.database.loading.stored_parts import hash_document
from app_framework.database.model.schema import Table
from app_framework.database.model.source import Source, fingerprint
from app_framework.database.versions.receipt import Receipt, Receipts
from app_framework.database.versions.version import META
from app_framework.files.file_names import is_remote, shown_address
from app_framework.files.source_file import SourceFile

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_STAMP = "#stamp"
_DISCARD = "#used discard"


@dataclass(frozen=True, slots=True)
class LoadStamp:
    """The circumstances of a load."""

    source: str  # the digest of the names and the settings of the source
    types: str  # the digest of the declared types
    files: str  # the digest of the times at which the files were changed. Unlike their mtime, no copy preserves them
    checked_ms: int = field(compare=False)  # a time at which the table had the rows of the source
    keep: str = ""  # the `keep` that may have deleted rows since the load

    @classmethod
    def of(
        cls, table: Table, source: Source, types: Mapping[str, DataType], files: Sequence[SourceFile], now_ms: int
    ) -> LoadStamp:
        """Return the stamp that a load of some files would get."""
        return cls(
            identify_source(table, source),
            hash_document({name: kind.sql for name, kind in types.items()}),
            hash_document([file.path.stat().st_ctime_ns for file in files if file.remote is None]),
            now_ms,
            table.keep,
        )


@dataclass(frozen=True, slots=True)
class UnreachedSource:
    """The files or the lake table of a stored table, which the start could not reach."""

    reason: str
    checked_ms: int  # a time at which the table had its rows


class LoadStamps:
    """Reads and writes the records in the transaction of a start. A database in memory needs none."""

    def __init__(self, receipts: Receipts, *, is_new: bool) -> None:
        self._receipts = receipts
        self._is_new = is_new
        stamps = [] if is_new else receipts.of(_STAMP)
        self._by_table = {receipt.item: LoadStamp(**json.loads(receipt.digest)) for receipt in stamps}
        self._discards = set() if is_new else {receipt.item for receipt in receipts.of(_DISCARD)}

    def find(self, table: str) -> LoadStamp | None:
        """Return the stamp that a table had before this start; None if a release without stamps has loaded it."""
        return self._by_table.get(table)

    def record(self, table: str, stamp: LoadStamp) -> None:
        """Store the stamp of a table that has the rows of its source."""
        if not self._is_new:
            self._receipts.record(Receipt(_STAMP, table, json.dumps(asdict(stamp)), replaces=True), [table], 0)

    def is_discard_used(self, table: str) -> bool:
        """Return whether `database.discard` has named a table at the last start, too."""
        return table in self._discards

    def record_discard(self, table: str) -> None:
        """Record that `database.discard` names a table."""
        self._receipts.record(Receipt(_DISCARD, table, "", replaces=True), [table], 0)


def identify_source(table: Table, source: Source) -> str:
    """Return a digest of the declaration of a source, without the secrets in its addresses, which may be renewed."""
    names = [shown_address(name) if is_remote(name) else name for name in source.files]
    return hash_document([source.format, names, fingerprint((), source, table.settings)])


def forget_used_discards(cursor: Cursor, given_up: Collection[str]) -> None:
    """Let the tables that `database.discard` no longer names be discarded again, even if this start is refused."""
    if not cursor.rows("FROM duckdb_tables() WHERE schema_name = ? AND table_name = 'receipts'", [META]):
        return
    named = {name.casefold() for name in given_up}
    for receipt in Receipts(cursor).of(_DISCARD):
        if receipt.item.casefold() not in named:
            cursor.execute(f"DELETE FROM {META}.receipts WHERE source = ? AND item = ?", [_DISCARD, receipt.item])  # noqa: S608
