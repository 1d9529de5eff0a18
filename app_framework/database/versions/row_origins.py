"""The origin of the rows in master: a source that still has them, or commits that nothing could replay.

A table is *written* if it differs from its last load or copy. A *mirror* is kept equal to a query, an engine,
documents or a keyed table. It is never written, not even while a first copy is incomplete. The records are receipts,
which disappear with the rows of their table.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.version_columns import FROM
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.history import present_rows, rows_at, tables_of, tables_with_history
from app_framework.database.versions.receipt import LAST_LOAD, WRITTEN_LOG, Receipt, Receipts
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_MIRROR = "#mirror"


class RowOrigins:
    """Reads and writes the records in the caller's transaction."""

    def __init__(self, cursor: Cursor, receipts: Receipts | None = None) -> None:
        self._cursor = cursor
        self._receipts = receipts or Receipts(cursor)

    def list_written(self) -> frozenset[str]:
        """Return the tables that commits have changed since their last load or copy."""
        if not (candidates := tables_with_history(self._cursor)):
            return candidates
        loads = {receipt.item: receipt for receipt in self._receipts.of(LAST_LOAD)}
        copied = {table: version for table, (_, version) in self._receipts.list_positions().items()}
        candidates -= self.list_mirrors().keys()
        return frozenset(name for name in candidates if self._is_written(name, loads.get(name), copied.get(name)))

    def list_mirrors(self) -> dict[str, str]:
        """Return the recorded mirrors, each with its kind of source."""
        return {receipt.item: receipt.digest for receipt in self._receipts.of(_MIRROR)}

    def is_derived(self, sourceless: Collection[str], logged: Iterable[str]) -> bool:
        """Return whether sources and logs could give master all its rows again.

        Args:
            sourceless: the declared tables without a source.
            logged: those of them that follow a log.
        """
        written = self.list_written()
        loaded = {str(name) for (name,) in self._cursor.rows(f"SELECT table_name FROM {META}.sources")}
        if written & (loaded - {*sourceless}):  # even without rows, because a load would bring the deleted ones back
            return False
        followed = self._receipts.list_positions().keys()  # by a feed that code has attached
        own = (written | ({*sourceless} - followed)) - {*filter(self.is_in_log, logged)}
        return not any(map(self.count_rows, own & tables_of(self._cursor)))

    def is_in_log(self, table: str) -> bool:
        """Return whether a table has a position in its log, and no rows that were written after it."""
        if not (positions := self._receipts.of(WRITTEN_LOG.format(table))):
            return False
        version = self._receipts.version(positions[-1]) or 0
        return table not in tables_with_history(self._cursor) or not self._has_rows_after(table, version)

    def count_rows(self, table: str) -> int:
        """Return the number of rows in master."""
        return self._cursor.count(f"SELECT count(*) FROM {quote(table)}")

    def find_load(self, table: str) -> tuple[int, int] | None:
        """Return the version and the number of rows of a table's last load; None if it has followed a source since."""
        load = next((receipt for receipt in self._receipts.of(LAST_LOAD) if receipt.item == table), None)
        _, copied = self._receipts.list_positions().get(table, ("", 0))
        if load is None:  # a release that recorded no number has loaded it
            return None if copied else (0, self._count_rows_up_to(table, 0))
        return (int(load.digest), load.size) if int(load.digest) >= copied else None

    def count_written_rows(self, table: str) -> int:
        """Return the number of rows in master that commits have added since its last load or copy."""
        version, _ = self.find_load(table) or (self._receipts.list_positions()[table][1], 0)
        rows = present_rows(TableSchema(table, {}))
        return self._cursor.count(f"SELECT count(*) FROM {rows} WHERE {quote(FROM)} > {version}")

    def record_load(self, table: str, version: int, count: int) -> None:
        """Record that a table equals its source in a version."""
        self._receipts.record(Receipt(LAST_LOAD, table, str(version), count, replaces=True), [table], 0)

    def record_expiry(self, table: str, count: int) -> None:
        """Record that `keep` has deleted rows, as it would after another load."""
        change = f"UPDATE {META}.receipts SET size = size - ? WHERE source = ? AND item = ?"
        self._cursor.execute(change, [count, LAST_LOAD, table])

    def begin_mirror(self, table: str, kind: str) -> None:
        """Record that only a source changes a table from now on."""
        self._receipts.record(Receipt(_MIRROR, table, kind, replaces=True), [table], 0)

    def end_mirror(self, table: str, version: int) -> None:
        """Let a mirror keep the rows of a version like a load. Its position would be wrong after the first write."""
        self._cursor.execute(f"DELETE FROM {META}.receipts WHERE source = ? AND item = ?", [_MIRROR, table])
        self._receipts.forget_positions(table)
        self.record_load(table, version, self.count_rows(table))

    def _is_written(self, table: str, load: Receipt | None, copied: int | None) -> bool:
        if load is not None and int(load.digest) >= (copied or 0):
            return self.count_rows(table) != load.size or self._has_rows_after(table, int(load.digest))
        return copied is None or self._has_rows_after(table, copied)

    def _count_rows_up_to(self, table: str, version: int) -> int:
        if table not in tables_with_history(self._cursor):
            return self.count_rows(table)
        return self._cursor.count(f"SELECT count(*) FROM {rows_at(TableSchema(table, {}), version, FROM)}")

    def _has_rows_after(self, table: str, version: int) -> bool:
        rows = present_rows(TableSchema(table, {}))
        return bool(self._cursor.rows(f"SELECT 1 FROM {rows} WHERE {quote(FROM)} > {version} LIMIT 1"))
