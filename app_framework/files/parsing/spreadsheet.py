"""Converts spreadsheets to CSV, which is then read like any other file."""

from __future__ import annotations

import csv
import re
import zipfile
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any
from xml.etree.ElementTree import ParseError

from app_framework.errors import near_matches
from app_framework.files.errors import FileRefusedError, join_names, setting
from app_framework.files.file_doubt import DoubtChoice, FileDoubt
from app_framework.files.parsing.cell_range import CellRange, column_letters
from app_framework.files.parsing.notation import ERROR_WORDS, NULL_WORDS, kind_of
from app_framework.files.parsing.pasted_rows import has_pasted_rows
from app_framework.files.parsing.workbook_archive import Area, check_archive, is_archive, packed_again, sheet_details
from app_framework.files.settings import ALL_SHEETS, SHEET_SEPARATOR

if TYPE_CHECKING:
    from python_calamine import CalamineSheet, CalamineWorkbook

    from app_framework.files.parsing.csv_layout import CsvLayout

SHEETS_SHOWN = 10
_LINE_END = re.compile(r"\r\n?|\n")
_DECIMAL_COMMA = re.compile(r"[^,]*[0-9],[0-9]{1,2}[^0-9,.]*")
_AMOUNT = re.compile(r"-?[0-9]{1,13}(?:[.][0-9]{1,4})?")
_DETAILS = frozenset({"time of day", "comma", "clock", "duration", "plain number"})
"""The kinds of values that only the conversion needs."""
_NUMBERS = (int, float, timedelta)
_MISSING = NULL_WORDS | ERROR_WORDS | {""}

Cell = Any


@dataclass(frozen=True, slots=True)
class Sheet:
    """The kinds of values in a converted sheet, and its special rows."""

    last: Sequence[Mapping[str, int]]  # the last row, from 0, in which each column has a kind of value
    # The rows, from 0, in which a value is in merged cells of several columns, with the number of rows to the last one.
    merged: Mapping[int, int]
    top: int  # the row of the sheet, from 0, that is the first one of the file
    lines: Sequence[int]  # the line of the file on which each row begins, from 1
    formulas: frozenset[int]  # the lines with a formula that adds up cells of its own column
    totals: frozenset[int]  # the lines that the workbook declares as total rows
    left: int  # the column of the sheet, from 0, that is the first one of the file
    errors: Mapping[tuple[int, int], str]  # results such as #REF!, which are empty in the file, by its line and column
    # In columns with both durations and other numbers, whether each is a duration, by its line and column.
    durations: Mapping[tuple[int, int], bool]

    def row_at(self, line: int) -> int:
        """Return the row of the sheet, from 0, that begins on a line of the file."""
        return self.top + bisect_left(self.lines, line)

    def kinds(self, column: int, first_row: int) -> frozenset[str]:
        """Return the kinds of values in a column, beginning with a row."""
        found = frozenset(kind for kind, row in self.last[column].items() if row >= first_row)
        if "clock" in found:
            found |= {"number" if "duration" in self.last[column] else "text"}
        return found - _DETAILS - {"fraction" if "comma" in self.last[column] else ""}

    def list_errors(self, layout: CsvLayout, end: int) -> Iterator[tuple[int, str, str]]:
        """Yield the column, the name and the error of each cell of the table that has one, above the line `end`."""
        return self._list_cells(self.errors, layout, end)

    def doubt_durations(self, layout: CsvLayout, end: int, names: Sequence[str], file: str) -> Iterator[FileDoubt]:
        """Yield a doubt for each column of the table with numbers among its durations, above the line `end`."""
        cells: dict[tuple[int, bool], list[str]] = {}
        for column, cell, is_duration in self._list_cells(self.durations, layout, end):
            cells.setdefault((column, is_duration), []).append(cell)
        for (column, is_duration), plain in cells.items():
            if not is_duration and (column, True) in cells:
                reason = f"it has durations, and numbers that may be hours, days or seconds: {join_names(plain)}"
                advice = "Enter them as durations, such as 8:00 for eight hours"
                yield FileDoubt("notation", reason, advice=advice, file=file, column=names[column], stops="measure")

    def _list_cells[Fact](
        self, cells: Mapping[tuple[int, int], Fact], layout: CsvLayout, end: int
    ) -> Iterator[tuple[int, str, Fact]]:
        for (line, column), fact in sorted(cells.items()):
            row = self.row_at(line)
            is_row = row - self.top >= layout.first_row and line not in layout.left_out and not 0 < end <= line
            if is_row and column < len(layout.names):
                yield column, f"{column_letters(self.left + column)}{row + 1}", fact

    def check(self, layout: CsvLayout, file: str) -> None:
        """Refuse a table with merged cells of several columns."""
        for row, below in self.merged.items():
            line = self.lines[row]
            is_left_out = line in layout.left_out or 0 < layout.end <= line or below <= layout.last_rows
            if row >= layout.first_row and not is_left_out:
                text = "cells of several columns are merged, so that only the first column has a value"
                advice = f"Unmerge them in row {self.top + row + 1:,}"
                if below < row - layout.first_row:
                    advice += f", or set `skip-last-rows: {below}` if the table ends above them"
                raise FileRefusedError(text, file=file, advice=advice)


def write_sheet(
    path: Path, target: Path, *, sheet: str = "", cells: str = "", file: str = "", decimal: str | None = None
) -> Sheet:
    """Convert a sheet to CSV.

    Args:
        path: the spreadsheet.
        target: the CSV file.
        sheet: the name of the sheet; by default the only one with a table.
        cells: the range of cells, such as ``B3:F200``; by default all.
        file: the name for messages.
        decimal: the decimal sign of texts that are read as numbers, which numbers among them get, too; empty to
            recognise it; None if texts stay texts.

    Raises:
        FileRefusedError: the file is not a spreadsheet, does not have the sheet, or has cells without a clear value.
    """
    area = CellRange.parse(cells)
    columns = area.columns
    rows = area.rows
    with _opened(path, target.with_suffix(".zip"), file) as book:
        found = _choose_sheet(book, sheet, file)
        details = sheet_details(path, found.name, book.sheet_names.index(found.name), area)
        merges = details.merged or _list_merged_cells(found)
        if details.without_result:
            raise FileRefusedError(
                f"the formula in cell {details.without_result} of sheet {found.name!r} has no stored result",
                file=file,
                advice="Save the workbook with a spreadsheet program" + _without(details.without_result, found, area),
            )
        wide: dict[int, list[int]] = {}
        for (top, left), (_, right) in merges:
            if top in rows and left in columns and right > left:
                wide.setdefault(top - rows.start, []).append(left - columns.start)
        merged: dict[int, int] = {}
        filled = 0
        last: list[dict[str, int]] = []
        for number, row in enumerate(_rows(found, merges, columns, rows, file)):
            if len(row) > len(last):
                last += [{} for _ in row[len(last) :]]
            filled += row.count("") < len(row)
            if number in wide and any(_kind(cell) for column in wide[number] for cell in row[column : column + 1]):
                merged[number] = filled
            _add_kinds(last, row, number, decimal)
        lines, durations = _write(target, _rows(found, merges, columns, rows, file), last)

    def lines_of(numbers: Iterable[int]) -> frozenset[int]:
        return frozenset(lines[number - rows.start] for number in numbers if 0 <= number - rows.start < len(lines))

    below = {row: filled - before + 1 for row, before in merged.items()}
    errors = {
        (line, column - columns.start): error
        for (row, column), error in details.errors.items()
        for line in lines_of([row])
        if column in columns
    }
    sums = lines_of(details.sums)
    return Sheet(last, below, rows.start, lines, sums, lines_of(details.totals), columns.start, errors, durations)


def _add_kinds(last: Sequence[dict[str, int]], row: Sequence[Cell], number: int, decimal: str | None) -> None:
    """Record the kinds of the cells in a row."""
    for kinds, cell in zip(last, row, strict=False):
        if type(cell) is float:
            kinds["number"] = number
            if cell:  # zero is the same in every unit
                kinds["plain number"] = number
            if not cell.is_integer():
                kinds["fraction"] = number
        elif type(cell) is str:
            if cell in _MISSING:
                continue
            kinds["text"] = number
            may_have_comma = decimal == "," or (decimal == "" and "," in cell and _DECIMAL_COMMA.fullmatch(cell))
            if may_have_comma and "comma" not in kinds and kind_of(cell) == "number":
                kinds["comma"] = number
        elif type(cell) is time:
            if "clock" not in kinds and kinds.get("text", -1) > kinds.get("duration", number):
                del kinds["duration"]  # it stands above the header, so it says nothing about these times
            kinds["clock"] = number
        elif kind := _kind(cell):
            kinds[kind] = number
            if kind == "number" and (cell or type(cell) is timedelta):
                kinds["duration" if type(cell) is timedelta else "plain number"] = number
            if type(cell) is datetime:
                kinds["time of day"] = number


def _write(
    target: Path, rows: Iterable[Sequence[Cell]], last: Sequence[Mapping[str, int]]
) -> tuple[Sequence[int], dict[tuple[int, int], bool]]:
    """Write rows. Return the line on which each begins, and the `durations` of the sheet."""
    with_durations = [place for place, kinds in enumerate(last) if "duration" in kinds]
    durations = {}
    timed = ["time of day" in kinds for kinds in last]
    with_comma = [place for place, kinds in enumerate(last) if "comma" in kinds]
    lines = array("q")
    line = 1
    with target.open("w", encoding="utf-8", newline="") as written:
        writer = csv.writer(written, lineterminator="\n")
        for row in rows:
            texts = [
                cell if type(cell) is str else _text(cell, timed=with_time)
                for cell, with_time in zip(row, timed, strict=False)
            ]
            for place in with_durations:
                cell = row[place] if place < len(row) else None
                if type(cell) is time:  # the format h:mm, which a spreadsheet program gives to a typed 8:30
                    cell = datetime.combine(date.min, cell) - datetime.min  # noqa: DTZ901
                    texts[place] = _text(cell, timed=False)
                if "plain number" in last[place] and cell != 0 and _kind(cell) == "number":
                    durations[line, place] = type(cell) is timedelta
            for place in with_comma:
                if place < len(row) and type(row[place]) is float:
                    texts[place] = texts[place].replace(".", ",")
            writer.writerow(texts)
            lines.append(line)
            line += 1
            joined = ",".join(texts)
            if "\n" in joined or "\r" in joined:
                line += len(_LINE_END.findall(joined))
    return lines, durations


def _without(cell: str, sheet: CalamineSheet, area: CellRange) -> str:
    """Return the advice to leave out a cell in the last row or the last column; an empty text for other cells."""
    place = CellRange.parse(f"{cell}:{cell}")
    row = place.rows.start
    column = place.columns.start
    bottom, right = sheet.end or (0, 0)
    if row >= bottom:
        rest = CellRange(range(area.columns.start, min(area.columns.stop, right + 1)), range(area.rows.start, row))
    elif column >= right and column > area.columns.start:
        rest = CellRange(range(area.columns.start, column), area.rows)
    else:
        return ""
    return f', or leave the cell out with `range: "{rest}"`'


def table_sheets(path: Path, copy: Path, file: str) -> list[str]:
    """Return the sheets that have a table. `copy` is a new file for an archive that has to be packed again."""
    with _opened(path, copy, file) as book:
        names = _names(book)  # a single sheet need not be read
        return names if len(names) == 1 else [sheet.name for sheet in _find_table_sheets(book)]


def list_all_sheets(path: Path, copy: Path, file: str) -> list[str]:
    """Return the sheets that `sheet: "*"` reads: those that have a table.

    Raises:
        FileRefusedError: another sheet has numbers, or more rows of the table as lines of CSV in one column.
    """
    with _opened(path, copy, file) as book:
        if len(names := _names(book)) == 1:
            return names
        tables = {sheet.name: _read_wide_rows(sheet)[:1] for sheet in _find_table_sheets(book)}
        headers = [[*map(str, row)] for rows in tables.values() for row in rows]
        for name in (name for name in names if name not in tables):
            sheet = _load_sheet(book, name)
            cells = (str(cell) for row in sheet.iter_rows() for cell in row if cell != "")
            if sheet.start is not None and has_pasted_rows(cells, headers):
                reason = f"sheet {name!r} has its whole table in one column"
                others = setting("sheet", SHEET_SEPARATOR.join(tables))
                raise FileRefusedError(reason, file=file, advice=f"Split it with Text to Columns, or set {others}")
            if sheet.start is not None and (number := _find_number(sheet)):
                choice = DoubtChoice("leave it out", {"sheet": SHEET_SEPARATOR.join(tables)})
                reason = f"sheet {name!r} has numbers, such as {number}, but no table, so it would be left out"
                advice = "Give it the header of the other sheets"
                raise FileDoubt("skipped-sheet", reason, (choice,), advice, file=file).to_error()
        return [*tables]


def _find_number(sheet: CalamineSheet) -> str:
    """Return a number in a sheet, even if it is stored as text; an empty text if there is none."""
    texts = (_text(cell, timed=False) for row in sheet.iter_rows() for cell in row if cell != "")
    return next((text for text in texts if kind_of(text) == "number"), "")


def list_other_sheets(path: Path, copy: Path, file: str) -> dict[str, bool]:
    """Return the sheets with values but without a table, each with whether it has the header of another one's table."""
    with _opened(path, copy, file) as book:
        headers = {sheet.name: _read_wide_rows(sheet)[:1] for sheet in _find_table_sheets(book)}
        others = (_load_sheet(book, name) for name in _names(book) if name not in headers)
        return {sheet.name: _read_wide_rows(sheet) in headers.values() for sheet in others if sheet.start is not None}


def sheet_names(path: Path) -> list[str]:
    """Return the sheets of a spreadsheet, the one first that is read if none is named."""
    import python_calamine as calamine

    with calamine.load_workbook(path) as book:
        names = _names(book)
        if len(names) == 1:
            return names
        tables = _find_table_sheets(book)
        return sorted(names, key=lambda name: name != tables[0].name) if len(tables) == 1 else names


@contextmanager
def _opened(path: Path, copy: Path, file: str) -> Iterator[CalamineWorkbook]:
    """Open a workbook. `copy` is a new file for an archive that has to be packed again."""
    import python_calamine as calamine

    try:
        if is_archive(path):
            check_archive(path, file)
        try:
            book = calamine.load_workbook(path)
        except calamine.ZipError:
            book = calamine.load_workbook(packed_again(path, copy))
        with book:
            yield book
    except calamine.PasswordError:
        raise FileRefusedError("it is password-protected", file=file) from None
    except (calamine.CalamineError, zipfile.BadZipFile, ParseError, OSError) as error:
        raise FileRefusedError(f"the spreadsheet cannot be read: {str(error).rstrip('.')}", file=file) from None


def _choose_sheet(book: CalamineWorkbook, name: str, file: str) -> CalamineSheet:
    """Return the named sheet, or the only one with a table."""
    names = _names(book)
    if name in names:
        return _load_sheet(book, name)
    if name:
        near = near_matches(name, names) or tuple(names[:SHEETS_SHOWN])
        raise FileRefusedError(f"there is no sheet {name!r}", file=file, advice=_advice(near))
    tables = _find_table_sheets(book)
    if not tables:
        raise FileRefusedError("the file has no rows", file=file)
    if len(tables) > 1:
        chosen = [table.name for table in tables[:SHEETS_SHOWN]]
        advice = f"{_advice(chosen)}, or {setting('sheet', ALL_SHEETS)} if all are parts of one table"
        raise FileRefusedError(f"{len(tables)} sheets may have the table", file=file, advice=advice)
    return tables[0]


def _load_sheet(book: CalamineWorkbook, name: str) -> CalamineSheet:
    from python_calamine import MergedCellsNotSupported

    try:
        return book.get_sheet_by_name(name, load_merged_cells=True)
    except MergedCellsNotSupported:  # `sheet_details` reads those of OpenDocument
        return book.get_sheet_by_name(name, load_merged_cells=False)


def _list_merged_cells(sheet: CalamineSheet) -> Sequence[Area]:
    from python_calamine import MergedCellsNotSupported

    try:
        return sheet.merged_cell_ranges or []
    except MergedCellsNotSupported:
        return []


def _advice(names: Sequence[str]) -> str:
    return f"Set {' or '.join(setting('sheet', name) for name in names)}"


def _names(book: CalamineWorkbook) -> list[str]:
    """Return the sheets with cells, without those that are charts."""
    from python_calamine import SheetTypeEnum

    return [sheet.name for sheet in book.sheets_metadata if sheet.typ == SheetTypeEnum.WorkSheet]


def _find_table_sheets(book: CalamineWorkbook) -> list[CalamineSheet]:
    """Return the sheets with a table: two rows with several values. Without such a sheet, all with a value."""
    filled = [sheet for name in _names(book) if (sheet := _load_sheet(book, name)).start is not None]
    return [sheet for sheet in filled if len(_read_wide_rows(sheet)) > 1] or filled


def _read_wide_rows(sheet: CalamineSheet) -> list[list[Cell]]:
    """Return the values of the first two rows that have several."""
    values: Iterator[list[Cell]] = ([cell for cell in row if cell != ""] for row in sheet.iter_rows())
    return [*islice((row for row in values if len(row) > 1), 2)]


def _rows(sheet: CalamineSheet, merges: Sequence[Area], columns: range, rows: range, file: str) -> Iterator[list[Cell]]:
    """Yield the cells of a range."""
    # `iter_rows` returns the empty rows above the first value, and not the empty columns before it.
    _, first = sheet.start or (0, 0)
    empty = [""] * (min(first, columns.stop) - columns.start)
    chosen = slice(max(0, columns.start - first), max(0, columns.stop - first))
    for number, row in enumerate(_fill_merged_cells(sheet, merges, columns, rows, file)):
        if number in rows:
            yield empty + row[chosen]


def _fill_merged_cells(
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
                shared = _text(row[column - first], timed=False)
                reason = f"rows {number + 1} to {bottom + 1} share the number {shared} in merged cells"
                advice = "Unmerge the cells, because the number may belong to each row or to all together"
                raise FileRefusedError(reason, file=file, advice=advice)
        yield row


def _kind(cell: Cell) -> str:
    """Return the kind of a cell, with the same names as for JSON files. It is empty for a missing value."""
    if cell is None or cell == "":
        return ""
    if isinstance(cell, bool):
        return "boolean"
    if isinstance(cell, _NUMBERS):
        return "number"
    return "" if cell in _MISSING else "text"


def _write_fraction(number: float) -> str:
    """Return a number with all its digits, unless it is an amount in the 15 digits that a spreadsheet program shows.

    >>> _write_fraction(1.1 + 2.2), _write_fraction(1 / 3)
    ('3.3', '0.3333333333333333')
    """
    text = repr(number)
    return shown if len(text) > 16 and _AMOUNT.fullmatch(shown := f"{number:.15g}") else text


def _text(cell: Cell, *, timed: bool) -> str:
    if isinstance(cell, float):
        return str(int(cell)) if cell.is_integer() else _write_fraction(cell)
    if cell is None:
        return ""
    if isinstance(cell, bool):
        return str(cell).lower()
    if isinstance(cell, datetime):
        return cell.isoformat(" ")
    if isinstance(cell, date):
        return f"{cell.isoformat()} 00:00:00" if timed else cell.isoformat()
    if isinstance(cell, time):
        return cell.isoformat()
    if isinstance(cell, timedelta):
        return _text(cell.total_seconds(), timed=timed)  # as durations of data frames
    return str(cell)
