"""The steps with which a following branch settles a conflict with master.

Writing a row exactly as master has it ends its conflict. If master no longer has the row, the branch writes it, and
deletes it in a later commit. In between, a marker among its hidden rows has the values that it has written. Saving rows
again also deletes them, so only the end of a commit shows whether a delete settles anything.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.version_columns import ID
from app_framework.database.versions.branches import NO_ROW, select_present, write_equality

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.changes import Condition
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.branches import Overlay

_ID = quote(ID)
_REWRITTEN = -1
"""The id of a marker from an earlier commit. Between commits, the branch has a row of its own for each marker."""
_JUST_REWRITTEN = -2
"""The id of a marker that the open commit cannot settle."""


@dataclass(frozen=True, slots=True)
class Settlement:
    """Settles the conflicts of a following branch in one table."""

    cursor: Cursor
    overlay: Overlay
    table: TableSchema

    def accept_equal_rows(self, batch: str, rowids: Sequence[int] | None) -> None:
        """After the branch has hidden the keys of a batch, end the conflicts of the rows that equal master's.

        `rowids` are those of master's rows with these keys, if an index has found them.
        """
        same = write_equality(self.table.columns, "present", "new")
        equal = f"(FROM {select_present(self.table, rowids)} AS present SEMI JOIN {batch} AS new ON {same})"
        if rowids == [] or not self.cursor.rows(f"SELECT 1 FROM {equal} LIMIT 1"):
            return
        key = names(self.table.key)
        self.cursor.execute(f"DELETE FROM {self._hidden} WHERE ({key}) IN (SELECT {key} FROM {equal})")
        self.cursor.execute(f"INSERT INTO {self._hidden} BY NAME SELECT {_ID}, {self._columns} FROM {equal}")

    def hides_rows(self) -> bool:
        """Return whether the branch has hidden any row, without which an insert needs no marker."""
        return bool(self.cursor.rows(f"SELECT 1 FROM {self._hidden} LIMIT 1"))

    def mark_rows(self, batch: str, rowids: Sequence[int] | None = None) -> None:
        """Mark the rows of a batch that stand for rows which master no longer has. See `accept_equal_rows`."""
        if not self.table.key:  # any new row may replace one that the commit deletes
            self.cursor.execute(f"UPDATE {self._hidden} SET {_ID} = {_JUST_REWRITTEN} WHERE {_ID} = {_REWRITTEN}")
            if not self.cursor.rows(
                f"FROM {batch} AS own SEMI JOIN {self._hidden} AS hidden ON {self._is_same} LIMIT 1"
            ):
                return  # this saves a scan of master
        lost = f"(FROM {self._hidden} AS hidden WHERE {self._write_is_lost(rowids)})"
        rewritten = f"{batch} AS own SEMI JOIN {lost} AS hidden ON {self._is_same}"
        markers = f"SELECT DISTINCT {_JUST_REWRITTEN} AS {_ID}, {self._columns} FROM {rewritten}"
        self.cursor.execute(f"INSERT INTO {self._hidden} BY NAME {markers}")

    def end_commit(self) -> None:
        """End the conflicts of the rows that an earlier commit has marked, and this one has deleted for good."""
        hidden = self._hidden
        if not self.cursor.rows(f"SELECT 1 FROM {hidden} WHERE {_ID} < {NO_ROW} LIMIT 1"):
            return
        is_deleted = f"NOT EXISTS (FROM {self.overlay.added(self.table)} AS own WHERE {self._is_same})"
        self._settle(f"(FROM {hidden} AS hidden WHERE {_ID} = {_REWRITTEN} AND {is_deleted})")
        self.cursor.execute(f"DELETE FROM {hidden} AS hidden WHERE {_ID} < {NO_ROW} AND {is_deleted}")
        renewed = f"EXISTS (FROM {hidden} AS own WHERE own.{_ID} = {_JUST_REWRITTEN} AND {self._is_same})"
        self.cursor.execute(f"DELETE FROM {hidden} AS hidden WHERE hidden.{_ID} = {_REWRITTEN} AND {renewed}")
        self.cursor.execute(f"UPDATE {hidden} SET {_ID} = {_REWRITTEN} WHERE {_ID} = {_JUST_REWRITTEN}")

    def settle_at_once(self, condition: Condition) -> None:
        """Before the branch deletes rows of its own, end their conflicts without any marker, as release 0.9 did."""
        self.cursor.execute(f"DELETE FROM {self._hidden} WHERE {_ID} < {NO_ROW}")
        own = f"(FROM {self.overlay.added(self.table)} AS {quote(self.table.name)} WHERE {condition.sql})"
        if self.cursor.rows(f"SELECT 1 FROM {own} LIMIT 1", tuple(condition.parameters)):
            self._settle(own, condition.parameters)

    def select_markers(self) -> str:
        """Return the marked rows between commits, as SQL."""
        return f"(SELECT DISTINCT {self._columns} FROM {self._hidden} WHERE {_ID} = {_REWRITTEN})"

    def assign_markers(self, rows: str) -> None:
        """Give the branch a result of `select_markers`, after its difference and its records."""
        self.cursor.execute(f"INSERT INTO {self._hidden} BY NAME SELECT *, {_REWRITTEN} AS {_ID} FROM {rows}")

    def _settle(self, rows: str, parameters: Sequence[object] = ()) -> None:
        is_listed = f"EXISTS (FROM {rows} AS own WHERE {self._is_same})"
        change = f"SET {_ID} = {NO_ROW} WHERE {is_listed} AND {self._write_is_lost()}"
        self.cursor.execute(f"UPDATE {self._hidden} AS hidden {change}", tuple(parameters))

    def _write_is_lost(self, rowids: Sequence[int] | None = None) -> str:
        """Return the condition that `hidden` may be a former row of master. With a key, master lacks that key."""
        remains = write_equality(self.table.key or [ID], "present", "hidden")
        is_gone = f"NOT EXISTS (FROM {select_present(self.table, rowids)} AS present WHERE {remains})"
        return f"(hidden.{_ID} IS NULL OR hidden.{_ID} > {NO_ROW}) AND {is_gone}"

    @property
    def _is_same(self) -> str:
        return write_equality(self.table.key or self.table.columns, "own", "hidden")

    @property
    def _hidden(self) -> str:
        return self.overlay.left_out(self.table)

    @property
    def _columns(self) -> str:
        return names(self.table.columns)
