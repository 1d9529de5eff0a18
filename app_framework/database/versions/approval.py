"""The approval of a following branch: its conflicts with master, and the changes that master gets.

Such a branch stores each row of master that it has replaced or deleted, as it was then. With a key, a conflict is a
key for which master has other values now, so all copies of a table agree on it. Without a key, it is a *lost* row: one
that the branch hides and master no longer has.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.version_columns import ID
from app_framework.database.errors import BranchConflictError
from app_framework.database.model.changes import Condition
from app_framework.database.versions.branch_differences import Difference, compare_rows, has_any, pick_rows
from app_framework.database.versions.branch_view import match_rows
from app_framework.database.versions.branches import NO_ROW, write_equality
from app_framework.database.versions.history import number_rows, present_rows
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.branches import Overlay

NAMED_MAX = 10
"""The most rows of one table that a refusal names."""
VALUE_CHARS_MAX = 40
_ID = quote(ID)
_FOUND = quote("##found")
_NEW_ID = f"nextval('{META}.rows')"
_KEYED_HINT = (
    "To settle a row, write it to the branch as master has it, or if master has none, write it and delete it in a"
    " later commit. Then change it again"
)
_KEYLESS_HINT = (
    "To settle a row without a key, write it to the branch and delete it there in a later commit. That also deletes"
    " the equal rows that master has now, so write those again that should stay"
)


def check_conflicts(
    cursor: Cursor,
    overlay: Overlay,
    tables: Iterable[TableSchema],
    closed_tables: Collection[str],
    *,
    has_log: bool,
    untouched: Collection[str] = (),
) -> None:
    """Refuse a following branch whose changes to some tables would overwrite later ones of master.

    Args:
        cursor: the cursor of a transaction.
        overlay: the rows of the branch.
        tables: tables to which it has written.
        closed_tables: those that the user may not read. Their rows are not named.
        has_log: whether the database has ever followed a log. Only then a stored row without an id may be master's.
        untouched: the tables in which master is known to have the same rows as when the branch hid them.

    Raises:
        BranchConflictError: it names the rows.
    """
    reasons = []
    hints = set()
    for table in tables:
        name_rows = partial(_name_table if table.name in closed_tables else _name_rows, cursor, table)
        if not table.key:
            if table.name not in untouched and (lost := name_rows(_select_lost(overlay, table))):
                reasons.append(f"master no longer has rows that it has deleted, {lost}")
                hints.add(_KEYLESS_HINT)
            continue
        changed = _select_changed_keys(overlay, table)
        if has_log:
            unknown = _select_unknown(overlay, table)
            changed = match_rows(changed, "ANTI", unknown, table.key)
            if keys := name_rows(unknown):
                reasons.append(f"release 0.8 has not recorded whether master has changed its rows {keys}")
                hints.add(_KEYED_HINT)
        if table.name not in untouched and (keys := name_rows(changed)):
            reasons.append(f"master has changed rows after the branch has changed them, {keys}")
            hints.add(_KEYED_HINT)
    if reasons:
        raise BranchConflictError(overlay.branch.name, ". ".join(["; ".join(reasons), *sorted(hints)]))


def find_changes(overlay: Overlay, table: TableSchema) -> Difference:
    """Return the rows that a following branch adds to master, and the present rows that it removes."""
    own = overlay.describe_own_rows(table)
    return Difference(own.added, own.intersect(present_rows(table)))


def depends_on_age(cursor: Cursor, table: TableSchema, removed: str, others: Iterable[Overlay]) -> bool:
    """Return whether it matters to some branches which of its equal rows without a key master gives up.

    It does if master keeps a copy of a removed row, and a following branch hides some of the copies, but not all.
    """
    columns = names(table.columns)
    same = write_equality(table.columns, "own", "gone")
    equal = f"(FROM {present_rows(table)} AS own SEMI JOIN {removed} AS gone ON {same})"
    remaining = compare_rows(table, [equal], [removed]).added
    for overlay in others:
        if overlay.branch.follows and table.name in overlay.written_tables:
            own = overlay.describe_own_rows(table)
            groups = (remaining, own.intersect(equal), own.subtract(equal))
            if has_any(cursor, f"({' INTERSECT '.join(f'SELECT {columns} FROM {rows}' for rows in groups)})"):
                return True
    return False


def check_declared(overlay: Overlay, declared: Collection[str]) -> None:
    """Refuse a branch with changes in a table that is not declared now, because nothing could apply them.

    Raises:
        BranchConflictError: there is such a table.
    """
    for table in sorted(overlay.written_tables - {*declared}):
        if overlay.has_changes(table):
            raise BranchConflictError(
                overlay.branch.name,
                f"it has also changed table {table!r}, which is not declared now. Declare it again, or delete its"
                " rows with `database.discard`",
            )


def select_records(overlay: Overlay, table: TableSchema) -> tuple[str, str]:
    """Return what `check_conflicts` needs beside the difference of a following branch, as SQL without row ids.

    Returns:
        the hidden rows that are not master's: with a key the branch's own, and otherwise the lost ones. Then those of
        which that is unknown.
    """
    left_out = overlay.left_out(table)
    if table.key:
        return f"(FROM {left_out} WHERE {_ID} = {NO_ROW})", _select_unknown(overlay, table)
    return _select_lost(overlay, table), f"(FROM {left_out} LIMIT 0)"


def assign_records(cursor: Cursor, overlay: Overlay, table: TableSchema, foreign: str, unknown: str) -> None:
    """Give a branch a result of `select_records`, after its difference. Master's rows get ids that no row has."""
    overlay.prepare(table)
    left_out = overlay.left_out(table)
    if not table.key:
        cursor.execute(f"INSERT INTO {left_out} BY NAME SELECT *, {_NEW_ID} AS {_ID} FROM {foreign}")
        return
    key = names(table.key)
    cursor.execute(f"UPDATE {left_out} SET {_ID} = {NO_ROW} WHERE ({key}) IN (SELECT {key} FROM {foreign})")
    others = f"(SELECT {key} FROM {left_out} WHERE {_ID} IS NULL EXCEPT SELECT {key} FROM {unknown})"
    cursor.execute(f"UPDATE {left_out} SET {_ID} = {_NEW_ID} WHERE ({key}) IN {others}")


def hide_again(cursor: Cursor, overlay: Overlay, table: TableSchema, still_lost: str) -> int:
    """Let a following branch hide an equal row of master for each lost one, except some. Return their number."""
    lost = _select_lost(overlay, table)
    wanted = compare_rows(table, [lost], [still_lost]).added
    if not has_any(cursor, wanted):
        return 0
    left_out = overlay.left_out(table)
    number_rows(cursor, table, present_rows(table), Condition("true"))
    shown = match_rows(present_rows(table), "ANTI", left_out, [ID])
    found = f"SELECT {names([ID, *table.columns])} FROM {pick_rows(table, shown, wanted)}"
    count = cursor.count(f"CREATE OR REPLACE TEMP TABLE {_FOUND} AS {found}")
    cursor.execute(f"DELETE FROM {left_out} WHERE {_ID} IN (SELECT {_ID} FROM {pick_rows(table, lost, _FOUND)})")
    cursor.execute(f"INSERT INTO {left_out} BY NAME FROM {_FOUND}")
    cursor.execute(f"DROP TABLE temp.{_FOUND}")
    return count


def _select_lost(overlay: Overlay, table: TableSchema) -> str:
    return match_rows(f"(FROM {overlay.left_out(table)} WHERE {_ID} > {NO_ROW})", "ANTI", present_rows(table), [ID])


def _select_unknown(overlay: Overlay, table: TableSchema) -> str:
    return f"(FROM {overlay.left_out(table)} WHERE {_ID} IS NULL)"


def _select_changed_keys(overlay: Overlay, table: TableSchema) -> str:
    columns = names(table.columns)
    then = f"SELECT {columns} FROM {overlay.left_out(table)} WHERE {_ID} > {NO_ROW}"
    now = f"SELECT {columns} FROM {find_changes(overlay, table).removed}"
    return f"(SELECT DISTINCT {names(table.key)} FROM (({then} EXCEPT {now}) UNION ALL ({now} EXCEPT {then})))"


def _name_table(cursor: Cursor, table: TableSchema, rows: str) -> str:
    """Return the table of some rows, without their values or their number; empty without rows."""
    return f"in table {table.name!r}, whose rows you may not read" if has_any(cursor, rows) else ""


def _name_rows(cursor: Cursor, table: TableSchema, rows: str) -> str:
    """Return the keys of the first rows, or all their values, with the number of the others; empty without rows."""
    if not has_any(cursor, rows):
        return ""
    columns = table.key or [*table.columns]
    texts = ", ".join(f"left(CAST(named.{quote(name)} AS VARCHAR), {VALUE_CHARS_MAX + 1})" for name in columns)
    order = ", ".join(f"named.{quote(name)}" for name in columns)
    found = cursor.rows(f"SELECT {texts} FROM {rows} AS named ORDER BY {order} LIMIT {NAMED_MAX}")
    listed = ", ".join(f"({', '.join(map(_show_value, row))})" for row in found)
    more = cursor.count(f"SELECT count(*) FROM {rows}") - len(found)
    return f"in table {table.name!r} with ({', '.join(columns)}) = {listed}{f' and {more:,} more' if more else ''}"


def _show_value(text: object) -> str:
    shown = "null" if text is None else str(text)
    return shown if len(shown) <= VALUE_CHARS_MAX else f"{shown[:VALUE_CHARS_MAX]}…"
