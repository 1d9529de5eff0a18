"""Turns edited rows into the changes of one commit, for tables with and without a key."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from app_framework._internal.tabular.row_problems import RowProblem
from app_framework._internal.tabular.values import ValueRefusedError, value_reader
from app_framework.database import TableSchema
from app_framework.database.errors import InvalidRowsError, WriteRefusedError
from app_framework.database.model.changes import Change, Delete, Insert
from app_framework.olap import delete_where
from app_framework.studio.scenarios.rows import TextRow, count_equal, match_rows, pick_values

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

PROBLEMS_MAX = 100
LOGGED_DELETES_MAX = 999
"""A commit to a log has at most 1,000 changes, and one of them is the insert."""


class Edit(NamedTuple):
    """The replacement of one row. A new row has no `before`, and a deleted one no `after`."""

    before: TextRow | None
    after: TextRow | None


def plan_commit(cursor: Cursor, table: TableSchema, source: str, edits: Sequence[Edit]) -> list[Change]:
    """Return the changes that make some edits. The inserted rows begin with those of the edits, in their order.

    Args:
        cursor: the cursor of a read.
        table: the table.
        source: its rows in the scenario, as SQL.
        edits: the edits.

    Raises:
        InvalidRowsError: a value does not fit its column, or a new key belongs to another row.
        WriteRefusedError: the scenario no longer has a row as it was before its edit.
    """
    columns = [*table.columns]
    inserted = _parse_rows(table, columns, [edit.after for edit in edits])
    replaced = Counter(edit.before for edit in edits if edit.before is not None)
    _parse_rows(table, columns, [*replaced])  # the engine would fail on a text that it cannot convert
    present = dict(zip(replaced, count_equal(cursor, table, source, columns, [*replaced]), strict=True))
    if any(present[row] < count for row, count in replaced.items()):
        raise refuse_stale("A row has changed since it was read")
    if table.key:
        old_keys = {pick_values(table, row, table.key) for row in replaced}
        _check_new_keys(cursor, table, source, edits, old_keys)
        new_keys = {pick_values(table, edit.after, table.key) for edit in edits if edit.after is not None}
        deletes = _plan_deletes(table, table.key, [*old_keys - new_keys])
    else:
        # A delete cannot tell equal rows apart, so those that were not edited are written again.
        deletes = _plan_deletes(table, columns, [*replaced])
        twins = [row for row, count in replaced.items() for _ in range(present[row] - count)]
        inserted += _parse_rows(table, columns, twins)
    return [*deletes, Insert(table.name, inserted)] if inserted else deletes


def refuse_stale(reason: str) -> WriteRefusedError:
    """Return the refusal of a change that was made with earlier rows in view."""
    return WriteRefusedError(f"{reason}, so nothing was saved. Check the present rows, and try again.", "CONFLICT")


def _parse_rows(table: TableSchema, columns: Sequence[str], rows: Iterable[TextRow | None]) -> list[dict[str, object]]:
    """Return the values of the rows that are not None. Unlike in CSV, an empty text stays one."""
    kinds = [table.columns[name].type for name in columns]
    readers = [value_reader(kind, texts=kind.family != "text") for kind in kinds]
    parsed = []
    problems = []
    for number, row in enumerate(rows, 1):
        if row is None:
            continue
        values: dict[str, object] = {}
        for name, kind, read, text in zip(columns, kinds, readers, row, strict=True):
            try:
                value = read(text)
            except ValueRefusedError as error:
                problems.append(RowProblem(number, name, str(error)))
            else:
                is_wide_integer = kind.family == "integer" and isinstance(value, str)
                values[name] = int(str(value)) if is_wide_integer else value
        parsed.append(values)
    if problems:
        raise InvalidRowsError(table.name, problems[:PROBLEMS_MAX])
    return parsed


def _check_new_keys(
    cursor: Cursor, table: TableSchema, source: str, edits: Sequence[Edit], old_keys: set[TextRow]
) -> None:
    """Refuse a typed key of another row, which an insert would silently replace."""
    keys = {at: pick_values(table, edit.after, table.key) for at, edit in enumerate(edits, 1) if edit.after is not None}
    new = {at: key for at, key in keys.items() if key not in old_keys}
    counts = count_equal(cursor, table, source, table.key, [*new.values()])
    problems = [
        RowProblem(at, table.key[-1], "another row has this key")
        for at, count in zip(new, counts, strict=True)
        if count
    ]
    if problems:
        raise InvalidRowsError(table.name, problems[:PROBLEMS_MAX])


def _plan_deletes(table: TableSchema, columns: Sequence[str], rows: Sequence[TextRow]) -> list[Change]:
    """Return the deletes of exactly the rows that have some values."""
    if not rows:
        return []
    if not table.is_logged:
        return [Delete(table.name, match_rows(table, columns, rows))]
    # Nodes exchange only filters. Rows share one if they differ in nothing but the column with the most values.
    listed = max(range(len(columns)), key=lambda at: len({row[at] for row in rows}))
    groups = defaultdict(list)
    for row, values in zip(rows, _parse_rows(table, columns, rows), strict=True):
        groups[row[:listed] + row[listed + 1 :]].append(values)
    if len(groups) > LOGGED_DELETES_MAX:
        raise WriteRefusedError(
            f"One change of replicated table {table.name!r} can remove {LOGGED_DELETES_MAX} different rows, and this"
            " one needs more. Change fewer rows at a time, or use a table with a key.",
            "TOO_LARGE",
        )
    deletes: list[Change] = []
    for group in groups.values():
        where = {name: [value] for name, value in group[0].items()}
        where[columns[listed]] = [values[columns[listed]] for values in group]
        deletes.append(delete_where(table, where))
    return deletes
