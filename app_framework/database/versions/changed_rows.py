"""The rows by which two versions of master differ, for readers that correct a result instead of reading all rows."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.database.model.quoting import names, quote
from app_framework.database.versions.history import FROM, TO, DataView, rows_at, rows_lost, rows_since

if TYPE_CHECKING:
    from app_framework.database import Database


@dataclass(frozen=True, slots=True)
class ChangedRows:
    """The changes from the version of a result to that of a running read. Its SQL is valid inside that read."""

    database: Database
    since: int  # the earlier version, which is not from before the database was opened
    view: DataView

    def may_differ(self, table: str) -> bool:
        """Return whether a table may have changed. Otherwise, it has no added or removed rows to read."""
        return self.since < min(self.view.version, self.database.changes(table).last) and self._has_history(table)

    def may_have_removals(self, table: str) -> bool:
        """Return whether a table may have lost rows, which includes replaced ones."""
        return self.may_differ(table) and self.database.changes(table).removed > self.since

    def are_known(self, table: str) -> bool:
        """Return whether the removed rows of a table are still there. A `Hold` keeps them for longer."""
        return self.database._snapshots.holds.has_rows(table, self.since)

    def write_added(self, table: str) -> str:
        """Return the SQL of the rows that only the later version has."""
        if not self.view.sources:
            return rows_since(self.database.tables[table], self.since)
        return self._write_version(table, self.view.version, self.since)

    def write_removed(self, table: str) -> str:
        """Return the SQL of the rows that only the earlier version has."""
        schema = self.database.tables[table]
        if not self.view.sources:
            return rows_lost(schema, self.since)
        lost = rows_lost(schema, self.since, TO)
        return f"(SELECT {names(schema.columns)} FROM {lost} WHERE {quote(TO)} <= {self.view.version})"

    def write_earlier(self, table: str, added_after: int | None = None) -> str:
        """Return the SQL of the rows of the earlier version: all, or those that were added after a still older one."""
        if not self._has_history(table):
            rows = self.view.sources.get(table) or quote(table)
            return rows if added_after is None else f"(FROM {rows} LIMIT 0)"
        if added_after is None:
            return rows_at(self.database.tables[table], self.since)
        return self._write_version(table, self.since, added_after)

    def _write_version(self, table: str, version: int, added_after: int) -> str:
        schema = self.database.tables[table]
        rows = rows_at(schema, version, FROM)
        return f"(SELECT {names(schema.columns)} FROM {rows} WHERE {quote(FROM)} > {added_after})"

    def _has_history(self, table: str) -> bool:
        return 0 < self.database.changes(table).first <= self.view.version
