"""The rows by which a version of master differs from a later one or from a branch, to correct a result with them."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.version_columns import FROM, ID, TO
from app_framework.database.versions.history import DataView, present_rows, rows_at, rows_lost

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.database import Database
    from app_framework.database.versions.branch_view import BranchView, OwnRows

COMPARED_ROWS_MAX = 50_000


@dataclass(frozen=True, slots=True)
class ChangedRows:
    """The changes from the version of a result to that of a running read. Its SQL is valid inside that read."""

    database: Database
    since: int  # the version of master that the result has, which is not from before the database was opened
    view: DataView

    @property
    def is_readable(self) -> bool:
        """Whether the read sees the version of the result. A branch may be based on an older one."""
        return self.since <= (self._branch.newest if self._branch else self.view.version)

    def may_differ(self, table: str) -> bool:
        """Return whether a table may have changed. Otherwise, it has no added or removed rows to read."""
        return self._has_moved(table) or self._find_own(table) is not None

    def may_have_removals(self, table: str) -> bool:
        """Return whether a table may have lost rows, which includes replaced ones."""
        has_lost = self._base < self.since or self.database.changes(table).removed > self.since
        return (has_lost and self._has_moved(table)) or self._find_own(table) is not None

    def are_known(self, table: str) -> bool:
        """Return whether the removed rows of a table are still there. A `Hold` keeps them for longer."""
        return self.database.snapshots.holds.has_rows(table, self.since)

    def write_added(self, table: str) -> str:
        """Return the SQL of the rows that only the view has."""
        added = self._write_surplus(table, self._base, self.since)
        if (own := self._find_own(table)) is None:
            return self._unite(table, added)
        return self._unite(table, own.added, *([own.subtract(added)] if self._has_moved(table) else []))

    def write_removed(self, table: str) -> str:
        """Return the SQL of the rows that only the version of the result has."""
        removed = self._write_surplus(table, self.since, self._base)
        if (own := self._find_own(table)) is None:
            return self._unite(table, removed)
        older, newer = sorted((self.since, self._base))
        hidden = own.intersect(self._write_version(table, newer))
        if not self._has_moved(table):
            return self._unite(table, hidden)
        return self._unite(table, removed, f"(FROM {hidden} WHERE coalesce({quote(FROM)}, 0) <= {older})")

    def write_net_changes(
        self, table: str, columns: Sequence[str], run: Callable[[str, Sequence[object]], list[Row]]
    ) -> tuple[str, str]:
        """Return the SQL of the added and the removed rows, for a reader of some columns.

        Pairs that are alike in these columns are left out, unless there are so many rows that comparing does not pay.
        """
        rows = self.write_added(table), self.write_removed(table)
        surplus = f"SELECT 1 FROM ({' UNION ALL '.join(rows)}) LIMIT 1 OFFSET {COMPARED_ROWS_MAX}"
        if not self.may_have_removals(table) or run(surplus, ()):
            return rows
        # The text tells apart values that only compare as equal, such as a month and 30 days.
        compared = f"{names(columns)}, CAST(row({names(columns)}) AS VARCHAR) AS {quote(ID)}"
        added, removed = (f"SELECT {compared} FROM {relation}" for relation in rows)
        return f"({added} EXCEPT ALL {removed})", f"({removed} EXCEPT ALL {added})"

    def write_earlier(self, table: str, added_after: int | None = None) -> str:
        """Return the SQL of the rows of the earlier version: all, or those that were added after a still older one."""
        if not self._has_history(table):
            rows = self.view.sources.get(table) or quote(table)
            return rows if added_after is None else f"(FROM {rows} LIMIT 0)"
        if added_after is None:
            return rows_at(self.database.tables[table], self.since)
        rows = rows_at(self.database.tables[table], self.since, FROM)
        return self._unite(table, f"{rows} WHERE {quote(FROM)} > {added_after}")

    @property
    def _branch(self) -> BranchView | None:
        return self.view.branch

    @property
    def _base(self) -> int:
        return self._branch.state.base if self._branch else self.view.version

    def _find_own(self, table: str) -> OwnRows | None:
        return self._branch.own.get(table) if self._branch else None

    def _has_moved(self, table: str) -> bool:
        """Return whether master may have changed a table between the version of the result and that of the view."""
        if branch := self._branch:
            return self.since != self._base and min(self.since, self._base) < branch.changed.get(table, 0)
        return self.since < min(self.view.version, self.database.changes(table).last) and self._has_history(table)

    def _write_surplus(self, table: str, version: int, other: int) -> str:
        """Return the SQL of the rows that one version of master has and another lacks, with their ids."""
        if version >= other:
            return f"(FROM {self._write_version(table, version)} WHERE {quote(FROM)} > {other})"
        lost = rows_lost(self.database.tables[table], version, ID, TO)
        return lost if self._is_present(table, other) else f"(FROM {lost} WHERE {quote(TO)} <= {other})"

    def _write_version(self, table: str, version: int) -> str:
        schema = self.database.tables[table]
        return present_rows(schema) if self._is_present(table, version) else rows_at(schema, version, ID, FROM)

    def _is_present(self, table: str, version: int) -> bool:
        if branch := self._branch:
            return version >= branch.changed[table]
        return not self.view.sources and version == self.view.version

    def _unite(self, table: str, *sources: str) -> str:
        columns = names(self.database.tables[table].columns)
        return f"({' UNION ALL '.join(f'SELECT {columns} FROM {source}' for source in sources)})"

    def _has_history(self, table: str) -> bool:
        if branch := self._branch:
            return table in branch.changed
        return 0 < self.database.changes(table).first <= self.view.version
