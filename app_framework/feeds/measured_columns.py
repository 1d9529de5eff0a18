"""Refuses a file that lacks a column which a measure reads. Its rows would add nothing to that measure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, cast

from app_framework._internal.tabular.row_problems import RowProblem
from app_framework.database.commits.file_rows import FileRows
from app_framework.database.errors import InvalidRowsError
from app_framework.database.model.changes import IncomingRow, Insert
from app_framework.files.parsing.csv_layout import known_names


def require_columns(insert: Insert, columns: Collection[str]) -> Insert:
    """Return the insert of a file that has all of some columns. In JSON, one object with the column suffices.

    Raises:
        InvalidRowsError: it lacks one. Objects raise it while they are inserted, after the last of them.
    """
    rows = insert.rows
    if not columns:
        return insert
    if isinstance(rows, FileRows):
        _refuse_missing(insert.table, rows.names, columns)
    elif hasattr(rows, "__arrow_c_stream__"):
        _refuse_missing(insert.table, cast("Any", rows).schema.names, columns)
    else:
        checked = _check_objects(insert.table, rows, columns)
        return replace(insert, rows=[*checked] if isinstance(rows, list) else checked)
    return insert


def _check_objects(table: str, rows: Iterable[IncomingRow], columns: Collection[str]) -> Iterator[IncomingRow]:
    names: set[str] = set()
    for row in rows:
        if isinstance(row, Mapping):
            names.update(row)
        yield row
    if names:
        _refuse_missing(table, names, columns)


def _refuse_missing(table: str, names: Iterable[str], columns: Collection[str]) -> None:
    if missing := sorted({*columns}.difference(known_names(names, columns))):
        reason = "the file lacks it, and a measure reads it. Add it, or set `allow-missing-columns: true` on the feed"
        raise InvalidRowsError(table, [RowProblem(0, name, reason) for name in missing])
