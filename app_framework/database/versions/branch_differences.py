"""The rows by which a branch differs from master. They have no versions or row ids, so they are valid on every node.

They are computed from the history, so the work grows with the changes and not with the table.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.version_columns import FROM, ID
from app_framework.database.model.changes import Condition
from app_framework.database.versions.branches import write_equality
from app_framework.database.versions.history import number_rows, present_rows, removed_rows, rows_at, rows_lost

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.branches import Overlay

_NTH = "#nth"


@dataclass(frozen=True, slots=True)
class Difference:
    """The rows that one state of a table adds to another and removes from it, as SQL.

    A following branch removes keys, also those that master lacks now. Other rows are removed as often as they occur.
    """

    added: str
    removed: str

    def is_empty(self, cursor: Cursor) -> bool:
        """Return whether there are no such rows."""
        return not (has_any(cursor, self.added) or has_any(cursor, self.removed))


def has_any(cursor: Cursor, rows: str) -> bool:
    """Return whether a relation has a row."""
    return bool(cursor.rows(f"SELECT 1 FROM {rows} LIMIT 1"))


def compare_rows(table: TableSchema, new: Iterable[str], old: Iterable[str]) -> Difference:
    """Return the difference by values between two states, each of which is the union of some relations."""
    new_rows = _unite(table, new)
    old_rows = _unite(table, old)
    return Difference(f"({new_rows} EXCEPT ALL {old_rows})", f"({old_rows} EXCEPT ALL {new_rows})")


def find_difference(overlay: Overlay, table: TableSchema) -> Difference | None:
    """Return the difference between a branch and the newest version of master; None if there can be none."""
    is_written = table.name in overlay.written_tables
    if not overlay.has_history(table) or (overlay.branch.follows and not is_written):
        return None
    base = overlay.branch.base
    newer = _select_newer(table, base)
    lost = rows_lost(table, base, ID)
    if not is_written:
        return compare_rows(table, [lost], [newer])
    added = overlay.added(table)
    left_out = overlay.left_out(table)
    hidden = f"(FROM {present_rows(table)} SEMI JOIN {left_out} USING ({quote(ID)}))"
    if overlay.branch.follows:
        return Difference(
            _unite(table, [added]), _unite(table, [overlay.select_hidden(table) if table.key else hidden])
        )
    return compare_rows(table, [added, f"(FROM {lost} ANTI JOIN {left_out} USING ({quote(ID)}))"], [newer, hidden])


def assign_difference(cursor: Cursor, overlay: Overlay, table: TableSchema, wanted: Difference) -> bool:
    """Give a branch a result of `find_difference`, and return whether it was written to. Its base stays."""
    branch = overlay.branch
    if not branch.follows and overlay.has_history(table):
        newer = _select_newer(table, branch.base)
        wanted = compare_rows(table, [wanted.added, newer], [wanted.removed, rows_lost(table, branch.base)])
    if table.name not in overlay.written_tables and wanted.is_empty(cursor):
        return False
    overlay.prepare(table)
    left_out = overlay.left_out(table)
    cursor.execute(f"DELETE FROM {overlay.added(table)}")
    cursor.execute(f"DELETE FROM {left_out}")
    cursor.execute(f"INSERT INTO {overlay.added(table)} BY NAME {_unite(table, [wanted.added])}")
    if branch.follows and table.key:
        cursor.execute(f"INSERT INTO {left_out} BY NAME {_unite(table, [wanted.removed])}")
    elif has_any(cursor, wanted.removed):
        for stored in (present_rows(table), removed_rows(table)):
            number_rows(cursor, table, stored, Condition("true"))
        hidden = pick_rows(table, rows_at(table, branch.base, ID), wanted.removed)
        cursor.execute(f"INSERT INTO {left_out} BY NAME SELECT {overlay.list_left_out_columns(table)} FROM {hidden}")
    return True


def pick_rows(table: TableSchema, rows: str, wanted: str, *, is_newest: bool = False) -> str:
    """Return one of some rows with ids for each wanted row with equal values: the oldest ones, unless `is_newest`.

    Among equal rows, a following branch always hides the oldest ones, because its delete finds all that exist.
    """
    columns = table.key or [*table.columns]
    candidates = f"(FROM {rows} AS own SEMI JOIN {wanted} AS wanted ON {write_equality(columns, 'own', 'wanted')})"
    if table.key:
        return candidates
    nth = f"row_number() OVER (PARTITION BY {names(columns)}) AS {quote(_NTH)}"
    order = f"ORDER BY {quote(ID)} {'DESC' if is_newest else 'ASC'}"
    nth_by_age = f"row_number() OVER (PARTITION BY {names(columns)} {order}) AS {quote(_NTH)}"
    same = write_equality([*columns, _NTH], "own", "wanted")
    return (
        f"(FROM (SELECT *, {nth_by_age} FROM {candidates}) AS own"
        f" SEMI JOIN (SELECT *, {nth} FROM {wanted}) AS wanted ON {same})"
    )


def _select_newer(table: TableSchema, version: int) -> str:
    return f"(FROM {present_rows(table)} WHERE {quote(FROM)} > {version})"


def _unite(table: TableSchema, relations: Iterable[str]) -> str:
    return f"({' UNION ALL '.join(f'SELECT {names(table.columns)} FROM {rows}' for rows in relations)})"
