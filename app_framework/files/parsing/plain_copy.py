"""Copies the table of a CSV file to a file without what stands around it."""

from __future__ import annotations

import csv
import shutil
from itertools import islice
from pathlib import Path

from app_framework.files.encoding import PIECE_BYTES, TextForm
from app_framework.files.parsing.cell_range import CellRange
from app_framework.files.parsing.csv_layout import CsvLayout, CsvReader

TAIL_BYTES = 1 << 16


def copy_rows(path: Path, form: TextForm, layout: CsvLayout, target: Path) -> bool:
    """Copy the rows of values as UTF-8 without taking them apart, and return whether that was possible."""
    if layout.spaced or layout.escape or layout.comment or layout.left_out or layout.end or len(layout.names) < 2:
        return False
    try:
        with (
            path.open(encoding=form.encoding, newline="") as text,
            target.open("w", encoding="utf-8", newline="") as to,
        ):
            for _ in islice(CsvReader(iter(text.readline, ""), layout, strict=False), layout.first_row):
                pass
            shutil.copyfileobj(text, to, PIECE_BYTES)
    except csv.Error, UnicodeError:
        return False
    return not layout.last_rows or _cut_last_rows(target, layout)


def _cut_last_rows(path: Path, layout: CsvLayout) -> bool:
    """Remove the rows below the table, and return whether each of them was one line."""
    with path.open("r+b") as opened:
        end = path.stat().st_size
        opened.seek(max(0, end - TAIL_BYTES))
        count = layout.last_rows
        quote = layout.quote.encode()
        for line in reversed(opened.read().splitlines(keepends=True)[1:]):
            if quote and line.count(quote) % 2:
                return False
            end -= len(line)
            count -= bool(line.decode().replace(layout.delimiter, "").replace(layout.quote, "").strip())
            if not count:
                opened.truncate(end)
                return True
    return False


def copy_range(path: Path, form: TextForm, layout: CsvLayout, cells: CellRange, target: Path) -> None:
    """Copy a range of cells as UTF-8 with the same separator. Rows outside of it become blank lines.

    Raises:
        UnicodeError: the file has another encoding.
        csv.Error: a row cannot be read.
    """
    with path.open(encoding=form.encoding, newline="") as text, target.open("w", encoding="utf-8", newline="") as to:
        writer = csv.writer(to, delimiter=layout.delimiter, lineterminator="\n")
        for number, row in enumerate(islice(CsvReader(text, layout, strict=False), cells.rows.stop)):
            writer.writerow(row[cells.columns.start : cells.columns.stop] if number in cells.rows else [])
