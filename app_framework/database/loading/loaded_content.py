"""The digest of the rows of a table's last load, which shows whether a source has really changed.

The fingerprint of a source changes with the time, the path and the settings of its files. It only says when to look.
The records are receipts, which disappear with the rows of their table, and which earlier releases ignore.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.sessions import Session
from app_framework.database.loading.conversions import write_cast, write_loss
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.history import rows_at, tables_with_history
from app_framework.database.versions.receipt import Receipt, Receipts
from app_framework.database.versions.row_origins import RowOrigins

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_SOURCE = "#content"
PORTABLE_VALUES_MAX = 500_000
"""The most values whose digest is made with MD5. The engine's own hash is faster, but may change with its version."""
_HASHED_AS_TEXT = ("HUGEINT", "UHUGEINT", "UUID")
"""Types whose two halves the engine hashes alike, so that 0 and -1 collide. Decimals of over 18 digits are such."""


@dataclass(frozen=True, slots=True)
class Content:
    """The digest of some rows. It does not depend on their order."""

    columns: Mapping[str, str]  # the types as SQL, in the order in which the values are hashed
    count: int
    digest: str
    other_files: str = ""  # the fingerprint of files that are known to have other rows

    @property
    def is_awaited(self) -> bool:
        """Whether only other files than the loaded ones have been seen, so that the digest can still be made."""
        return bool(self.other_files) and not self.digest

    @classmethod
    def of(cls, cursor: Session, rows: str) -> Content:
        """Return the digest of the rows of a table or a query."""
        types = _read_types(cursor, rows)
        count = cursor.count(f"SELECT count(*) FROM {rows}")
        return cls({name: kind.sql for name, kind in types.items()}, count, _hash_rows(cursor, rows, types, count))

    def matches(self, cursor: Session, rows: str) -> bool:
        """Return whether some rows have the same columns and values, also if their types are other ones now."""
        found = _read_types(cursor, rows)
        if found.keys() != self.columns.keys() or cursor.count(f"SELECT count(*) FROM {rows}") != self.count:
            return False
        types = {name: DataType.of_engine(sql) for name, sql in self.columns.items()}
        if retyped := [name for name in types if types[name].sql != found[name].sql]:
            if any("other" in (types[name].family, found[name].family) for name in retyped):
                return False
            losses = " OR ".join(write_loss(name, found[name], types[name]) for name in retyped)
            if cursor.rows(f"SELECT 1 FROM {rows} WHERE {losses} LIMIT 1"):
                return False
            casts = ", ".join(f"{write_cast(name, found[name], types[name])} AS {quote(name)}" for name in retyped)
            rows = f"(SELECT * REPLACE ({casts}) FROM {rows})"
        return _hash_rows(cursor, rows, types, self.count) == self.digest


UNKNOWN = Content({}, 0, "")
"""Matches no rows. It is recorded for a source that cannot be read, so that later starts do not try again."""


class LoadedContents:
    """Reads and writes the records in the transaction of a start."""

    def __init__(self, cursor: Cursor, receipts: Receipts, *, is_new: bool) -> None:
        self._cursor = cursor
        self._receipts = receipts
        self._is_new = is_new
        self._by_table: dict[str, Content] = {}
        self.read_records()

    def read_records(self) -> None:
        """Read the records, for the first time or after tables were renamed."""
        stored = [] if self._is_new else self._receipts.of(_SOURCE)
        self._by_table = {receipt.item: Content(**json.loads(receipt.digest)) for receipt in stored}

    def find(self, table: str) -> Content | None:
        """Return the digest of a table's last load; None if a release without digests has made it."""
        return self._by_table.get(table)

    def record(self, table: str, content: Content) -> None:
        """Store the digest of a table's last load."""
        self._by_table[table] = content
        self._receipts.record(Receipt(_SOURCE, table, json.dumps(asdict(content)), replaces=True), [table], 0)

    def rename_column(self, table: str, old: str, new: str) -> None:
        """Let a digest follow the new name of a column."""
        if (content := self.find(table)) is not None:
            columns = {new if name == old else name: kind for name, kind in content.columns.items()}
            self.record(table, replace(content, columns=columns, other_files=""))

    def matches(self, table: str, rows: str, cursor: Session) -> bool:
        """Return whether the last load of a table had some rows, which another session may read."""
        load = RowOrigins(self._cursor, self._receipts).find_load(table)
        if load is None:
            return False
        if (content := self.find(table)) is not None and content.matches(cursor, rows):
            return True
        # The digest is missing, or another version of the engine has made it. The history may still have the rows.
        version, count = load
        if cursor.count(f"SELECT count(*) FROM {rows}") != count:
            return False
        loaded = quote(table)
        if table in tables_with_history(self._cursor):
            columns = {column.name: column for column in self._cursor.columns_of(table)}
            loaded = rows_at(TableSchema(table, columns), version)
        return Content.of(self._cursor, loaded).matches(cursor, rows)


def _read_types(cursor: Session, rows: str) -> dict[str, DataType]:
    return {column.name: column.type for column in cursor.describe(f"FROM {rows}")}


def _hash_rows(cursor: Session, rows: str, types: Mapping[str, DataType], count: int) -> str:
    if count * len(types) <= PORTABLE_VALUES_MAX:
        texts = ", ".join(f"CAST({quote(name)} AS VARCHAR)" for name in types)
        row_hash = f"md5_number_lower(CAST([{texts}] AS VARCHAR))"
    else:
        row_hash = f"hash(hash({', '.join(_write_hashed(quote(name), kind) for name, kind in types.items())}))"
    return str(cursor.rows(f"SELECT sum({row_hash}) FROM {rows}")[0][0])


def _write_hashed(column: str, kind: DataType) -> str:
    """Return the arguments with which the engine's hash tells the values of a column apart."""
    if kind.family in ("text", "array", "other") or kind.sql in _HASHED_AS_TEXT or kind.width > 18:
        # Two changes that are eight bytes apart can cancel out. They cannot do so at two alignments.
        text = f"CAST({column} AS VARCHAR)"
        return f"{text}, '....' || {text}"
    return column
