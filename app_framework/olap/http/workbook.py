"""Results as workbooks for Excel and LibreOffice.

Texts stay texts, also if they look like formulas. Dates are dates, and numbers have the formats of the model. Excel
keeps 15 digits of a number, so an integer or decimal that would lose units or cents is written as text.
"""

from __future__ import annotations

import asyncio
import io
import itertools
import math
import re
import tempfile
import threading
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from app_framework._internal.result_warnings import describe_warning
from app_framework._internal.text.format import FormatError, NumberFormat
from app_framework.database.engine.result_size import find_response_limit, limit_rows
from app_framework.olap import CellSet
from app_framework.olap.cellset import NOT_AVAILABLE, ROLLED_UP, CellColumn, value_text
from app_framework.web.errors import NotInWorkbookError

if TYPE_CHECKING:
    from app_framework.olap import RowSet

XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
ROWS_MAX = 1_048_575
"""The largest number of rows below the header of a worksheet."""
COLUMNS_MAX = 16_384
TEXT_MAX = 32_767
DIGITS_MAX = 15
OUTLINE_MAX = 7
WIDTH_ROWS = 200
"""The number of rows whose values decide the width of the columns."""
FIRST_DAY = date(1900, 3, 1)
"""The first day that Excel and LibreOffice count alike. Excel believes in 29 February 1900."""

_DATES = {
    "%Y": "yyyy", "%y": "yy", "%m": "mm", "%d": "dd", "%b": "mmm", "%B": "mmmm", "%a": "ddd", "%A": "dddd",
    "%H": "hh", "%M": "mm", "%S": "ss", "%%": "%",
}  # fmt: skip
_MADE_AT = datetime(2000, 1, 1, tzinfo=UTC)
"""The time in the properties of each workbook. Equal results have equal bytes."""
_ABANDONED: ContextVar[threading.Event | None] = ContextVar("abandoned workbook", default=None)


async def write_in_thread(write: Callable[[], bytes]) -> bytes:
    """Return a workbook that a thread writes. Cancelling the task stops the thread at its next row."""
    abandoned = threading.Event()

    def write_while_wanted() -> bytes:
        _ABANDONED.set(abandoned)  # the thread has a copy of the context
        return write()

    try:
        return await asyncio.to_thread(write_while_wanted)
    finally:
        abandoned.set()


def workbook_of(cells: CellSet, scope: Sequence[tuple[str, str]] = ()) -> bytes:
    """Return a result as an xlsx file. Totals are bold, and their rolled-up members are ``(all)``.

    `scope` names the branch and the filters of its query, as `workbook_scope` describes them.

    Raises:
        NotInWorkbookError: a worksheet cannot contain the result.
    """
    levels = sum(column.role == "level" for column in cells.columns)

    def shown(row: Sequence[object], bits: int) -> list[object]:
        return [
            (ROLLED_UP if bits >> at & 1 else NOT_AVAILABLE) if value is None and at < levels else value
            for at, value in enumerate(row)
        ]

    _check_count(len(cells))
    with _Book() as book:
        name = f"PARTIAL {cells.cube}" if cells.partial else cells.cube
        sheet = book.add_sheet(name, cells.columns, cells.rows[:WIDTH_ROWS], frozen=levels)
        for row, bits in zip(cells.rows, cells.grouping, strict=True):
            sheet.write(shown(row, bits), bold=bits != 0)
        missing = map(_describe_missing, cells.missing)
        periods = [(period["field"], "{relative}: {from} to {to}".format_map(period)) for period in cells.periods]
        hints = [("hint", _fit_text(hint, "a hint")) for hint in cells.hints]
        book.add_origin(cells.cube, cells.versions, [*scope, *periods, *hints, *missing])
    return book.content


def _describe_missing(warning: Mapping[str, object]) -> tuple[str, str]:
    named = [
        f"{level} {', '.join(map(value_text, members))}" for level, members in _members(warning.get("members")).items()
    ]
    text = describe_warning(warning, value_text) if "reason" in warning else "; ".join(named)
    return f"missing: {warning.get('node')}", _fit_text(text, "the list of missing members")


def workbook_of_rows(rows: RowSet, scope: Sequence[tuple[str, str]] = ()) -> bytes:
    """Return the rows of a cell as an xlsx file, and close them.

    Raises:
        NotInWorkbookError: a worksheet cannot contain the rows.
    """
    with rows, _Book() as book:
        pieces = limit_rows(rows.pieces(), find_response_limit())
        first = next(pieces, [])
        columns = [CellColumn(column.name, "level", column.type) for column in rows.columns]
        sheet = book.add_sheet(f"{'PARTIAL ' * rows.partial}{rows.cube} rows", columns, first[:WIDTH_ROWS])
        for piece in itertools.chain([first], pieces):
            _check_count(sheet.line + len(piece))
            for row in piece:
                sheet.write(row)
        counts = [("rows of the cell", str(rows.count)), ("rows here", str(sheet.line))]
        hints = [("hint", _fit_text(hint, "a hint")) for hint in rows.hints]
        book.add_origin(rows.cube, rows.versions, [*scope, *counts, *hints, *map(_describe_missing, rows.missing)])
    return book.content


def workbook_of_table(
    name: str,
    columns: Sequence[CellColumn],
    heads: Sequence[Sequence[str]],
    rows: Sequence[tuple[bool, Sequence[object]]],
    about: Sequence[tuple[str, str]],
    depths: Sequence[int] = (),
    about_name: str = "about",
) -> bytes:
    """Return a table that is laid out already as an xlsx file.

    Args:
        name: the name of the first worksheet.
        columns: the types and formats of the columns.
        heads: the lines above the rows.
        rows: the values, and whether they are totals.
        about: what the second worksheet says, as names and texts.
        depths: the depth of each row in an outline, whose groups Excel can collapse.
        about_name: the name of the second worksheet.

    Raises:
        NotInWorkbookError: a worksheet cannot contain the table.
    """
    _check_count(len(rows) + len(heads))
    if len(columns) > COLUMNS_MAX:
        raise NotInWorkbookError(f"the table has more than {COLUMNS_MAX:,} columns, the most that a worksheet has")
    levels = sum(column.role == "level" for column in columns)
    with _Book() as book:
        sheet = book.add_sheet(name, columns, [row for _, row in rows[:WIDTH_ROWS]], frozen=levels, heads=heads)
        for (is_total, row), depth in zip(rows, depths or [0] * len(rows), strict=True):
            sheet.write(row, bold=is_total, depth=depth)
        is_free = _clean_sheet_name(about_name).casefold() not in ("cells", _clean_sheet_name(name).casefold())
        book.add_texts(_clean_sheet_name(about_name) if is_free else "about", about)
    return book.content


def _check_count(count: int) -> None:
    if count > ROWS_MAX:
        raise NotInWorkbookError(f"the answer has more than {ROWS_MAX:,} rows, the most that a worksheet has")


class _AbandonedError(Exception):
    """Ends the thread of a workbook that nobody waits for."""


class _Book:
    """A workbook in memory. Use it as a context manager; it has its content afterwards."""

    def __init__(self) -> None:
        import xlsxwriter  # only workbooks need it

        self._file = io.BytesIO()
        self._folder = tempfile.TemporaryDirectory(prefix="workbook-")  # rows wait there
        options = {"constant_memory": True, "nan_inf_to_errors": False, "tmpdir": self._folder.name}
        self._book = xlsxwriter.Workbook(self._file, options)
        self._book.set_properties({"created": _MADE_AT.replace(tzinfo=None)})

    def add_sheet(
        self,
        name: str,
        columns: Sequence[CellColumn],
        first: Sequence[Sequence[object]],
        *,
        frozen: int = 0,
        heads: Sequence[Sequence[str]] | None = None,
    ) -> _Sheet:
        """Add a worksheet. Its columns are as wide as their heads, by default their names, and the first values."""
        sheet = _Sheet(self._book, self._book.add_worksheet(_clean_sheet_name(name)), columns)
        sheet.write_header(heads or [[column.name for column in columns]], first, frozen)
        return sheet

    def add_origin(self, cube: str, versions: Mapping[str, int], more: Sequence[tuple[str, str]]) -> None:
        """Add a worksheet with the cube, the versions that were read, and what else has to be known."""
        read = [(f"version of {node}", str(number)) for node, number in versions.items()]
        self.add_texts("about", [("cube", cube), *read, *more])

    def add_texts(self, name: str, texts: Sequence[tuple[str, str]]) -> None:
        """Add a worksheet with names and texts."""
        sheet = self._book.add_worksheet(name)
        sheet.set_column(0, 0, 20)
        for line, (title, text) in enumerate(texts):
            sheet.write_string(line, 0, title[:TEXT_MAX])
            sheet.write_string(line, 1, text[:TEXT_MAX])

    @property
    def content(self) -> bytes:
        """The file."""
        return self._file.getvalue()

    def __enter__(self) -> _Book:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        with self._folder:
            try:
                if kind is None:
                    self._book.close()
            finally:
                for sheet in self._book.worksheets():
                    sheet.row_data_fh.close()


class _Sheet:
    """A worksheet whose rows are written one after the other."""

    def __init__(self, book: Any, sheet: Any, columns: Sequence[CellColumn]) -> None:
        self._book = book
        self._sheet = sheet
        self._columns = columns
        self._patterns = [_convert_format(column) for column in columns]
        self._formats: dict[tuple[str, bool], Any] = {}
        self._abandoned = _ABANDONED.get()
        self.line = -1

    def write_header(self, heads: Sequence[Sequence[str]], first: Sequence[Sequence[object]], frozen: int) -> None:
        self._sheet.freeze_panes(len(heads), frozen)
        for at in range(len(self._columns)):
            width = max([len(heads[-1][at]), 10, *(len(value_text(row[at])) for row in first)])
            self._sheet.set_column(at, at, min(width + 2, 60))
        for line in heads:
            self.line += 1
            for at, text in enumerate(line):
                self._sheet.write_string(self.line, at, text[:TEXT_MAX], self._format("", bold=True))

    def write(self, row: Sequence[object], *, bold: bool = False, depth: int = 0) -> None:
        if self._abandoned is not None and self._abandoned.is_set():
            raise _AbandonedError
        self.line += 1
        if depth:
            self._sheet.outline_settings(symbols_below=False)  # a total stands above its rows
            self._sheet.set_row(self.line, None, None, {"level": min(depth, OUTLINE_MAX)})
        for at, value in enumerate(row):
            self._write_value(self.line, at, value, self._patterns[at], bold=bold)

    def _write_value(self, line: int, at: int, value: object, pattern: str, *, bold: bool) -> None:
        sheet = self._sheet
        if value is None or (isinstance(value, float) and not math.isfinite(value)):
            return
        if isinstance(value, bool):
            sheet.write_boolean(line, at, value, self._format("", bold=bold))
        elif isinstance(value, float) or (isinstance(value, int | Decimal) and _is_exact(value)):
            sheet.write_number(line, at, value, self._format(pattern, bold=bold))
        elif isinstance(value, date | time) and _is_in_calendar(value):
            moment = value.replace(tzinfo=None) if isinstance(value, datetime | time) else value
            sheet.write_datetime(line, at, moment, self._format(pattern, bold=bold))
        else:
            text = _fit_text(value_text(value), f"a text in {self._columns[at].name!r}")
            sheet.write_string(line, at, text, self._format("", bold=bold))

    def _format(self, pattern: str, *, bold: bool) -> Any:
        if (pattern, bold) not in self._formats:
            properties = {"bold": bold, **({"num_format": pattern} if pattern else {})}
            self._formats[pattern, bold] = self._book.add_format(properties)
        return self._formats[pattern, bold]


def _fit_text(text: str, what: str) -> str:
    """Return a text that fits into a cell.

    Raises:
        NotInWorkbookError: it is too long. Excel counts characters such as emojis twice.
    """
    if (length := len(text.encode("utf-16-le")) // 2) > TEXT_MAX:
        raise NotInWorkbookError(f"{what} has {length:,} characters, a cell at most {TEXT_MAX:,}")
    return text


def _members(value: object) -> Mapping[str, Sequence[object]]:
    return value if isinstance(value, Mapping) else {}


def _clean_sheet_name(text: str) -> str:
    """Return a text as spreadsheets accept it for the name of a worksheet."""
    name = re.sub(r"[\[\]:*?/\\']", " ", text).strip() or "cells"
    return (
        "cells"
        if name.casefold() in ("about", "history")
        else name.encode("utf-16-le")[:62].decode("utf-16-le", "ignore")
    )


def _is_exact(number: int | Decimal) -> bool:
    """Return whether Excel keeps the digits of a number down to its hundredths."""
    exact = Decimal(number)  # `normalize` would round it to 28 digits
    return exact.is_finite() and not any(exact.as_tuple().digits[DIGITS_MAX : max(0, exact.adjusted() + 3)])


def _is_in_calendar(value: date | time) -> bool:
    """Return whether spreadsheets have a day and keep all digits of a time."""
    if isinstance(value, datetime | time) and value.microsecond % 1000:
        return False
    return isinstance(value, time) or (value.date() if isinstance(value, datetime) else value) >= FIRST_DAY


def _convert_format(column: CellColumn) -> str:
    """Return the format of a column in the notation of spreadsheets."""
    if (kind := column.type.partition("[")[0]) in _TIMES:
        return (_convert_time_format(column.format) if column.format else "") or _TIMES[kind]
    if column.format:
        try:
            return _convert_number_format(NumberFormat.parse(column.format))
        except FormatError:
            return ""
    if kind.lstrip("u").startswith("int"):
        return "0"  # without a format, Excel shows 123456789012 as 1.23457E+11
    scale = re.fullmatch(r"decimal\(\d+,\s*(\d+)\)", column.type)
    return f"0.{'0' * int(scale[1])}".rstrip(".") if scale else ""


_TIMES = {
    "date": "yyyy-mm-dd",
    "time": "hh:mm:ss",
    "timestamp": "yyyy-mm-dd hh:mm:ss",
}


def _convert_number_format(format_: NumberFormat) -> str:
    """Return a number format of the model as Excel writes it."""
    whole = "0" * format_.digits_min or "#"
    if format_.grouped:
        whole = whole.rjust(4, "#")
        whole = f"{whole[:-3]},{whole[-3:]}"
    fraction = "0" * format_.scale_min + "#" * (format_.scale_max - format_.scale_min)
    number = f"{whole}{'.' if fraction else ''}{fraction}{',' * format_.thousands}"
    text = f"{_escape_literal(format_.before)}{number}{_escape_literal(format_.after)}"
    return text.replace("\\%", "%", 1) if format_.percent else text


def _convert_time_format(text: str) -> str:
    """Return a format of dates as Excel writes it; an empty text if Excel does not have a part of it."""
    parts = re.findall(r"%.|[^%]+", text)
    if any(part.startswith("%") and part not in _DATES for part in parts):
        return ""
    write: Callable[[str], str] = lambda part: _DATES[part] if part.startswith("%") else _escape_literal(part)  # noqa: E731
    return "".join(map(write, parts))


def _escape_literal(text: str) -> str:
    return "".join(f"\\{sign}" for sign in text)
