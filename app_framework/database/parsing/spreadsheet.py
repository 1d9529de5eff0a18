"""Converts spreadsheets to CSV, which is then read like any other file."""

from __future__ import annotations

import csv
import re
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework.database.files.errors import FileRefusedError
from app_framework.database.parsing.notation import ERROR_WORDS, NULL_WORDS
from app_framework.database.parsing.workbook_archive import (
    Area,
    check_archive,
    column_number,
    formula_without_result,
    open_document_cells,
    packed_again,
)
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from python_calamine import CalamineSheet, CalamineWorkbook

    from app_framework.database.parsing.csv_layout import CsvLayout

_RANGE = re.compile(r"(?P<left>[A-Z]{1,3})(?P<top>\d+):(?P<right>[A-Z]{1,3})(?P<bottom>\d+)", re.IGNORECASE)

SHEETS_SHOWN = 10

Cell = Any


@dataclass(frozen=True, slots=True)
class Sheet:
    """The kinds of values in a converted sheet."""

    last: Sequence[Mapping[str, int]]  # the last row, from 0, in which each column has a kind of value
    # The rows, from 0, in which a value is in merged cells of several columns, with the number of rows to the last one.
    merged: Mapping[int, int]

    def kinds(self, column: int, first_row: int) -> frozenset[str]:
        """Return the kinds of values in a column, beginning with a row."""
        return frozenset(kind for kind, row in self.last[column].items() if row >= first_row and kind != "time of day")

    def check(self, layout: CsvLayout, file: str) -> None:
        """Refuse a table with merged cells of several columns."""
        if any(row >= layout.first_row and below > layout.last_rows for row, below in self.merged.items()):
            text = "cells of several columns are merged, so that only the first column has a value"
            raise FileRefusedError(text, file=file, advice="Unmerge them, or leave their row out with `range`")


def write_sheet(path: Path, target: Path, *, sheet: str = "", cells: str = "", file: str = "") -> Sheet:
    """Convert a sheet to CSV.

    Args:
        path: the spreadsheet.
        target: the CSV file.
        sheet: the name of the sheet; by default the only one with a table.
        cells: the range of cells, such as ``B3:F200``; by default all.
        file: the name for messages.

    Raises:
        FileRefusedError: the file is not a spreadsheet, does not have the sheet, or has cells without a clear value.
    """
    columns, rows = _ranges(cells)
    with _opened(path, target.with_suffix(".zip"), file) as book:
        found = _sheet(book, sheet, file)
        merges, formula = open_document_cells(path, found.name, columns, rows)
        merges = merges or found.merged_cell_ranges or []
        if formula := formula or formula_without_result(path, found.name, columns, rows):
            raise FileRefusedError(
                f"the formula in cell {formula} of sheet {found.name!r} has no stored result",
                file=file,
                advice="Save the workbook with a spreadsheet program, or leave the cell out with `range`",
            )
        wide: dict[int, list[int]] = {}
        for (top, left), (_, right) in merges:
            if top in rows and left in columns and right > left:
                wide.setdefault(top - rows.start, []).append(left - columns.start)
        merged: dict[int, int] = {}
        filled = 0
        last: list[dict[str, int]] = []
        for number, row in enumerate(_rows(found, merges, columns, rows, file)):
            last += [{} for _ in row[len(last) :]]
            filled += any(cell != "" for cell in row)
            if any(_kind(cell) for column in wide.get(number, ()) for cell in row[column : column + 1]):
                merged[number] = filled
            for kinds, cell in zip(last, row, strict=False):
                if kind := _kind(cell):
                    kinds[kind] = number
                    if type(cell) is datetime:
                        kinds["time of day"] = number
        with target.open("w", encoding="utf-8", newline="") as written:
            writer = csv.writer(written, lineterminator="\n")
            timed = ["time of day" in kinds for kinds in last]
            for row in _rows(found, merges, columns, rows, file):
                writer.writerow([_text(cell, timed=with_time) for cell, with_time in zip(row, timed, strict=False)])
        return Sheet(last, {row: filled - before + 1 for row, before in merged.items()})


def sheet_names(path: Path) -> list[str]:
    """Return the sheets of a spreadsheet, the one first that is read if none is named."""
    import python_calamine as calamine

    with calamine.load_workbook(path) as book:
        names = _names(book)
        tables = _tables(book)
        return sorted(names, key=lambda name: name != tables[0].name) if len(tables) == 1 else names


@contextmanager
def _opened(path: Path, copy: Path, file: str) -> Iterator[CalamineWorkbook]:
    """Open a workbook. `copy` is a new file for an archive that has to be packed again."""
    import python_calamine as calamine

    try:
        if zipfile.is_zipfile(path):  # all but the oldest format
            check_archive(path, file)
        try:
            book = calamine.load_workbook(path)
        except calamine.ZipError:
            book = calamine.load_workbook(packed_again(path, copy))
        with book:
            yield book
    except calamine.PasswordError:
        raise FileRefusedError("it is password-protected", file=file) from None
    except (calamine.CalamineError, zipfile.BadZipFile, OSError) as error:
        raise FileRefusedError(f"the spreadsheet cannot be read: {str(error).rstrip('.')}", file=file) from None


def _sheet(book: CalamineWorkbook, name: str, file: str) -> CalamineSheet:
    """Return the named sheet, or the only one with a table."""
    names = _names(book)
    if name in names:
        return book.get_sheet_by_name(name)
    if name:
        near = near_matches(name, names) or tuple(names[:SHEETS_SHOWN])
        raise FileRefusedError(f"there is no sheet {name!r}", file=file, advice=_advice(near))
    tables = _tables(book)
    if not tables:
        raise FileRefusedError("the file has no rows", file=file)
    if len(tables) > 1:
        chosen = [table.name for table in tables[:SHEETS_SHOWN]]
        raise FileRefusedError(f"{len(tables)} sheets may have the table", file=file, advice=_advice(chosen))
    return tables[0]


def _advice(names: Sequence[str]) -> str:
    return f"Set `sheet` to {' or '.join(map(repr, names))}"


def _names(book: CalamineWorkbook) -> list[str]:
    """Return the sheets with cells, without those that are charts."""
    from python_calamine import SheetTypeEnum

    return [each.name for each in book.sheets_metadata if each.typ == SheetTypeEnum.WorkSheet]


def _tables(book: CalamineWorkbook) -> list[CalamineSheet]:
    """Return the sheets with a table: two rows with several values. Without such a sheet, all with a value."""
    filled = [sheet for name in _names(book) if (sheet := book.get_sheet_by_name(name)).start is not None]
    return [sheet for sheet in filled if _has_table(sheet)] or filled


def _has_table(sheet: CalamineSheet) -> bool:
    wide = (row for row in sheet.iter_rows() if sum(cell != "" for cell in row) > 1)
    return len([*islice(wide, 2)]) > 1


def _rows(sheet: CalamineSheet, merges: Sequence[Area], columns: range, rows: range, file: str) -> Iterator[list[Cell]]:
    """Yield the cells of a range."""
    # `iter_rows` returns the empty rows above the first value, and not the empty columns before it.
    _, first = sheet.start or (0, 0)
    for number, row in enumerate(_with_labels(sheet, merges, columns, rows, file)):
        if number in rows:
            yield [
                *([""] * (min(first, columns.stop) - columns.start)),
                *row[max(0, columns.start - first) : max(0, columns.stop - first)],
            ]


def _with_labels(
    sheet: CalamineSheet, merges: Sequence[Area], columns: range, rows: range, file: str
) -> Iterator[list[Cell]]:
    """Yield all rows. The text of merged cells is in each of their rows, and not only in the first one."""
    _, first = sheet.start or (0, 0)
    spans: dict[int, list[tuple[int, int]]] = {}
    for (top, left), (bottom, _) in merges:
        if bottom > top and left in columns and first <= left < first + sheet.width:
            spans.setdefault(top, []).append((left, bottom))
    labels: dict[int, tuple[int, Cell]] = {}  # the last row and the text of merged cells, by column
    for number, row in enumerate(sheet.iter_rows()):
        for column, (bottom, label) in tuple(labels.items()):
            row[column - first] = label
            if number == bottom:
                del labels[column]
        for column, bottom in spans.get(number, ()):
            labels[column] = bottom, row[column - first]
            if _kind(row[column - first]) == "number" and number < rows.stop and bottom >= rows.start:
                reason = f"rows {number + 1} to {bottom + 1} share the number {row[column - first]:g} in merged cells"
                advice = "Unmerge the cells, because the number may belong to each row or to all together"
                raise FileRefusedError(reason, file=file, advice=advice)
        yield row


def _ranges(cells: str) -> tuple[range, range]:
    """Return the columns and the rows of a range of cells, from 0."""
    if not cells:
        return range(1 << 20), range(1 << 30)
    found = _RANGE.fullmatch(cells.strip())
    if found is None:
        raise FileRefusedError(f"{cells!r} is not a range of cells", advice="Write `range: B3:F200`")
    columns = range(column_number(found["left"]), column_number(found["right"]) + 1)
    return columns, range(int(found["top"]) - 1, int(found["bottom"]))


def _kind(cell: Cell) -> str:
    """Return the kind of a cell, with the same names as for JSON files. It is empty for a missing value."""
    if cell is None or cell == "":
        return ""
    if isinstance(cell, bool):
        return "boolean"
    if isinstance(cell, int | float):
        return "number"
    return "" if cell in NULL_WORDS | ERROR_WORDS else "text"


def _text(cell: Cell, *, timed: bool) -> str:
    if cell is None:
        return ""
    if isinstance(cell, bool):
        return str(cell).lower()
    if isinstance(cell, float):
        return str(int(cell)) if cell.is_integer() else repr(cell)
    if isinstance(cell, datetime):
        return cell.isoformat(" ")
    if isinstance(cell, date):
        return f"{cell.isoformat()} 00:00:00" if timed else cell.isoformat()
    if isinstance(cell, time):
        return cell.isoformat()
    if isinstance(cell, timedelta):
        seconds = int(cell.total_seconds())
        return f"{seconds // 3600}:{seconds // 60 % 60:02}:{seconds % 60:02}"
    return str(cell)
