"""Checks the small inserts of a commit with many changes, in whatever form their rows come, so that they can merge."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Sized
from dataclasses import replace
from itertools import chain, islice
from typing import TYPE_CHECKING, cast

from app_framework._internal.text.row_json import include_index
from app_framework.database.commits.file_rows import FileRows
from app_framework.database.commits.request import FEW_ROWS, CheckedRows, check_few_rows
from app_framework.database.commits.row_checks import find_failed_values
from app_framework.database.model.changes import Change, IncomingRow, Insert
from app_framework.database.model.columns import is_arrow

if TYPE_CHECKING:
    import pyarrow as pa

    from app_framework._internal.tabular.datatype import DataType
    from app_framework._internal.tabular.values import Bound
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema

_FRAME_LIBRARIES = ("pandas", "polars", "pyarrow")
"""Their frames know their length without a query, and can be read twice."""


def check_small_inserts(
    tables: Mapping[str, TableSchema], changes: Sequence[Change | CheckedRows]
) -> list[Change | CheckedRows]:
    """Return changes with `CheckedRows` for each insert that is small and valid. Use them instead of the given ones."""
    checked: list[Change | CheckedRows] = []
    may_read_ahead = True
    for change in changes:
        if not isinstance(change, Insert) or isinstance(change.rows, FileRows):
            checked.append(change)
        elif is_arrow(change.rows):
            checked.append(_check_frame(tables[change.table], change))
        elif isinstance(change.rows, list | tuple):
            checked.append(_check_list(tables[change.table], change))
        elif may_read_ahead:
            insert = _read_ahead(change)
            # Later iterators may continue the source of this one, so they must wait until it has ended.
            may_read_ahead = isinstance(insert.rows, list)
            checked.append(_check_list(tables[change.table], insert))
        else:
            checked.append(change)
    return checked


def apply_table_checks[Other](
    cursor: Cursor, tables: Mapping[str, TableSchema], changes: Sequence[CheckedRows | Other]
) -> list[CheckedRows | Insert | Other]:
    """Return changes in which `CheckedRows` that fail a check of their table are inserts again, for `Staging`.

    Only the engine can compute checks, so this follows the reading of the rows, with a few statements for all of them.
    """
    by_table: dict[str, list[tuple[int, tuple[Bound, ...]]]] = {}
    for place, change in enumerate(changes):
        if isinstance(change, CheckedRows) and tables[change.table].checks:
            by_table.setdefault(change.table, []).extend((place, row) for row in change.rows.values())
    result: list[CheckedRows | Insert | Other] = [*changes]
    for name, placed in by_table.items():
        for position in find_failed_values(cursor, tables[name], [row for _, row in placed]):
            place = placed[position][0]
            result[place] = cast("CheckedRows", changes[place]).insert
    return result


def _check_list(table: TableSchema, insert: Insert) -> CheckedRows | Insert:
    (checked,) = check_few_rows({table.name: table}, [insert])
    return checked if isinstance(checked, CheckedRows) else insert


def _read_ahead(insert: Insert) -> Insert:
    """Return an insert with the same rows, as a list if they are few."""
    rows = iter(cast("Iterable[IncomingRow]", insert.rows))
    # The rows are copied, because the next iterator may fill the same mapping again.
    first = [dict(row) if isinstance(row, Mapping) else row for row in islice(rows, FEW_ROWS + 1)]
    return replace(insert, rows=first if len(first) <= FEW_ROWS else chain(first, rows))


def _check_frame(table: TableSchema, insert: Insert) -> CheckedRows | Insert:
    """Return the checked rows of a small frame. If there is any doubt, the engine reads the frame, and explains."""
    library = type(insert.rows).__module__.partition(".")[0]
    if library not in _FRAME_LIBRARIES or not isinstance(insert.rows, Sized) or len(insert.rows) > FEW_ROWS:
        return insert
    try:
        import pyarrow as pa
    except ImportError:
        return insert
    try:
        frame = pa.table(include_index(insert.rows, table.columns))
        frame.validate(full=True)  # Python would read the time 24:00 as 00:00
        if not _has_exact_values(table, frame):
            return insert
        rows = frame.to_pylist()
    except pa.ArrowException, OverflowError, TypeError, ValueError:
        return insert
    checked = _check_list(table, Insert(table.name, rows))
    return checked if isinstance(checked, CheckedRows) else insert


def _has_exact_values(table: TableSchema, frame: pa.Table) -> bool:
    """Return whether the values of a frame mean the same for a table in Python as in the engine."""
    sent = frame.column_names
    if not sent or len({*sent} & table.columns.keys()) < len(sent):
        return False
    for name, values in zip(sent, frame.columns, strict=True):
        kind = table.columns[name].type
        if not _converts_alike(values.type, kind):
            return False
        if kind.family == "float":  # the engine refuses an integer that would lose digits
            exact_max = 2**53 if kind.sql == "DOUBLE" else 2**24
            if any(isinstance(value, int) and abs(value) > exact_max for value in values.to_pylist()):
                return False
        has_times = kind.family == "time" and values.null_count < len(values)
        if has_times and not values.cast("time64[us]", safe=False).cast(values.type).equals(values):
            return False  # Python would drop the nanoseconds
    return True


def _converts_alike(sent: pa.DataType, stored: DataType) -> bool:
    """Return whether Python converts a type of Arrow to that of a column as the engine does."""
    from pyarrow import types

    if types.is_null(sent):
        return stored.family != "other"
    if types.is_dictionary(sent):
        return _converts_alike(sent.value_type, stored)
    if types.is_list(sent) or types.is_large_list(sent) or types.is_fixed_size_list(sent):
        # Between the families of elements, the engine has other rules than between those of columns.
        return stored.family == "array" and stored.element.family in _list_families(sent.value_type)[:1]
    return stored.family in _list_families(sent)


def _list_families(kind: pa.DataType) -> tuple[str, ...]:
    """Return the families to which Python converts a type of Arrow as the engine does, beginning with its own."""
    from pyarrow import types

    if types.is_integer(kind):
        return "integer", "decimal", "float"
    if types.is_float64(kind):
        return "float", "integer", "decimal"
    if types.is_float32(kind):
        return ("float",)
    if types.is_string(kind) or types.is_large_string(kind) or types.is_string_view(kind):
        return ("text",)
    if types.is_decimal128(kind):
        return ("decimal",)
    if types.is_boolean(kind):
        return ("boolean",)
    if types.is_date32(kind):
        return ("date",)
    if types.is_timestamp(kind):
        return ("timestamp",) if kind.tz is None else ("zoned",)
    return ("time",) if types.is_time(kind) else ()
