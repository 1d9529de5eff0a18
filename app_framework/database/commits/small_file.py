"""Reads small, plain CSV files quickly, because some programs send thousands of them.

The engine needs about forty milliseconds for each file, this reader one or two. It returns None for files in which
anything would have to be recognised.
"""

from __future__ import annotations

import csv
import io
from itertools import starmap
from pathlib import Path

from app_framework._internal.tabular.values import ValueRefusedError, column_reader
from app_framework.database.model.changes import IncomingRow
from app_framework.database.model.schema import TableSchema
from app_framework.files.parsing.csv_layout import COMMENT
from app_framework.files.parsing.table_edges import is_note
from app_framework.files.parsing.total_rows import CsvRecord, FoundTotals, TotalFinder

BYTES_MAX = 256_000


def plain_rows(path: Path, table: TableSchema) -> list[IncomingRow] | None:
    """Return the rows of a UTF-8 file with commas whose values fit the table without conversion, otherwise None."""
    if path.stat().st_size > BYTES_MAX:
        return None
    try:
        text = path.read_bytes().decode("utf-8-sig")
        rows = [*csv.reader(io.StringIO(text, newline=""), strict=True)]
    except UnicodeDecodeError, csv.Error:
        return None
    while rows and not any(rows[-1]):
        rows.pop()
    if not rows or not all(map(any, rows)):  # below a line without values, there may be notes
        return None
    names = rows.pop(0)
    if any(row[0] != "" and COMMENT.match(row[0]) for row in rows):
        return None
    if len(set(names)) < len(names) or not table.columns.keys() >= set(names) or {*map(len, rows)} - {len(names)}:
        return None
    records = [*starmap(CsvRecord, enumerate(rows))]
    if rows and (is_note(rows[-1]) or names in rows or TotalFinder(records).find(records) != FoundTotals()):
        return None
    try:
        for name, values in zip(names, zip(*rows, strict=True), strict=False):
            column_reader(table.columns[name].type, texts=True)(values)
    except ValueRefusedError:
        return None
    return [dict(zip(names, row, strict=True)) for row in rows]
