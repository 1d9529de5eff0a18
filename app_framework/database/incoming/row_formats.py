"""Rows in files and messages: a JSON list, NDJSON, CSV, Arrow or Parquet. They are read while they are inserted."""

from __future__ import annotations

import csv
import io
import json
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from decimal import Decimal
from itertools import islice
from typing import IO, Literal, Protocol, TypeGuard, get_args

from app_framework._internal.tabular.row_problems import RowProblem
from app_framework._internal.text.json_text import has_more_values
from app_framework.database.errors import InvalidRowsError, WriteRefusedError
from app_framework.database.incoming.arrow_formats import read_ipc, read_parquet
from app_framework.database.incoming.unpacked_size import UnpackedLimit
from app_framework.database.model.changes import BadRow, IncomingRow, Insert
from app_framework.database.model.schema import TableSchema
from app_framework.errors import UserError, near_matches
from app_framework.files.formats import FORMATS, FileFormat
from app_framework.files.parsing.csv_layout import known_names
from app_framework.files.parsing.json_rows import ROW_CHARS_MAX, JsonDocument, LargeRowError
from app_framework.files.settings import RECOGNISED, FileSettings

RowFormat = Literal["json", "ndjson", "csv", "arrow", "parquet"]
ROW_FORMATS: tuple[RowFormat, ...] = get_args(RowFormat)
TEXT_SHOWN_MAX = 1_000
ROW_VALUES_MAX = 100_000
"""The largest number of commas in a row, because values take many times the memory of their text."""
PROBLEMS_MAX = 20
SMALL_BYTES = 16_384
"""The size up to which JSON in memory is read at once. A commit of such rows can share a transaction with others."""


@dataclass(eq=False)
class RowFormatError(UserError):
    """Raised when rows do not have their format. No row was inserted."""

    format: RowFormat  # the expected format
    reason: str  # the end of the sentence about the input

    def __str__(self) -> str:
        return f"it {self.reason}"


class NotJsonError(RowFormatError):
    """Raised when rows that should be JSON cannot be parsed at all, so that they may have another format."""


class UnreadableBodyError(WriteRefusedError):
    """Raised when the body of a write does not have its format, on whichever node it is read."""

    field = "body"
    _refusal = "unreadable-body"

    @classmethod
    def of(cls, error: RowFormatError) -> UnreadableBodyError:
        """Return the error for the sender of a body."""
        hint = "; other formats need their Content-Type" if isinstance(error, NotJsonError) else ""
        return cls(f"the body {error.reason}{hint}")


class _Lines(Protocol):
    """The type of `csv.reader` objects."""

    line_num: int

    def __iter__(self) -> Iterator[list[str]]: ...

    def __next__(self) -> list[str]: ...


def is_row_format(name: FileFormat, settings: FileSettings = RECOGNISED) -> TypeGuard[RowFormat]:
    """Return whether `read_rows` reads files with these settings. `Database.read_file` reads the others.

    JSON has typed values, so its invalid rows can be refused one by one.
    """
    return FORMATS[name].is_columnar or (name in ("json", "ndjson") and settings == RECOGNISED)


def read_rows(file: IO[bytes], row_format: RowFormat, table: TableSchema, limit: UnpackedLimit | None = None) -> Insert:
    """Return the insert of the rows in a file. The file must stay open until they are inserted.

    Args:
        file: the rows.
        row_format: the format of the rows.
        table: the table for the rows.
        limit: the largest size of Arrow and Parquet rows after unpacking.

    Raises:
        RowFormatError: the file does not have this format. For JSON and NDJSON, it may be raised while rows are
            inserted.
    """
    if row_format == "csv":
        return Insert(table.name, _read_csv_rows(file, table), texts=True)
    if row_format in ("json", "ndjson"):
        read_json = _read_json_rows if row_format == "json" else _read_ndjson_rows
        if isinstance(file, io.BytesIO) and len(content := file.getvalue()) <= SMALL_BYTES:
            with suppress(RowFormatError):  # the commit raises it, as for a large file
                return Insert(table.name, [*read_json(io.BytesIO(content[file.tell() :]))])
        return Insert(table.name, read_json(file))
    try:
        read = read_parquet if row_format == "parquet" else read_ipc
        return Insert(table.name, read(file, limit))
    except ModuleNotFoundError as error:  # the starter `database` has no pyarrow
        reason = f"cannot be read without {error.name}. Install it on the node with: pip install {error.name}"
        raise RowFormatError(row_format, reason) from None
    except ValueError as error:
        raise RowFormatError(row_format, f"is not {row_format.title()}: {error}") from None


@contextmanager
def _text_of(file: IO[bytes]) -> Iterator[io.TextIOWrapper]:
    """Read a file as text without closing it, because the caller owns it."""
    text = io.TextIOWrapper(file, encoding="utf-8-sig", newline="")
    try:
        yield text
    finally:
        with suppress(ValueError):  # the caller may have closed it already
            text.detach()


def _refuse_constant(name: str) -> object:
    raise ValueError(f"{name} is not a JSON number")


_DECODER = json.JSONDecoder(parse_float=Decimal, parse_constant=_refuse_constant)
"""A JSON decoder that keeps every digit, because it reads numbers with a fraction as `Decimal`."""


def _read_json_rows(file: IO[bytes]) -> Iterator[IncomingRow]:
    """Yield the rows of a list, or the only row."""
    with _text_of(file) as text:
        document = JsonDocument(text, _DECODER, ROW_VALUES_MAX)
        try:
            if document.next_sign() == "[":
                yield from map(_row, document.list())
            else:
                row = document.value()
                if not isinstance(row, Mapping):
                    raise RowFormatError("json", "is a list of rows, each an object with the table's columns")
                yield row
            if document.next_sign():
                raise document.error("Extra data")
        except RecursionError:
            raise NotJsonError("json", "is not JSON: it is nested too deeply") from None
        except LargeRowError as error:
            raise RowFormatError("json", f"is too large: {error.msg}: {document.place(error)}") from None
        except json.JSONDecodeError as error:
            raise NotJsonError("json", f"is not JSON: {error.msg}: {document.place(error)}") from None
        except ValueError as error:
            raise NotJsonError("json", f"is not JSON: {error}") from None


def _row(value: object) -> IncomingRow:
    if isinstance(value, Mapping):
        return value
    return BadRow("a row is an object with the table's columns", repr(value)[:TEXT_SHOWN_MAX])


def _read_ndjson_rows(file: IO[bytes]) -> Iterator[IncomingRow]:
    while line := file.readline(ROW_CHARS_MAX):
        if len(line) == ROW_CHARS_MAX:
            raise RowFormatError("ndjson", f"has a line of more than {ROW_CHARS_MAX:,} bytes")
        if len(line) > ROW_VALUES_MAX and has_more_values(line, ROW_VALUES_MAX):
            raise RowFormatError("ndjson", f"has a line of more than {ROW_VALUES_MAX:,} values")
        if not line.strip():
            continue
        try:
            yield _row(_decode_json(line))
        except ValueError as error:
            text = line.decode("utf-8", "backslashreplace").rstrip("\n")
            yield BadRow(f"it is not JSON: {error}", text[:TEXT_SHOWN_MAX])


def _decode_json(text: bytes) -> object:
    decoded = text.decode("utf-8-sig").strip(" \t\r\n")
    try:
        value: object = _DECODER.decode(decoded)
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    return value


def _read_csv_rows(file: IO[bytes], table: TableSchema) -> Iterator[IncomingRow]:
    """Yield the lines below the header, each by its columns (RFC 4180)."""
    with _text_of(file) as text:
        size = _RowSize()
        yield from _cells(csv.reader(_read_csv_lines(text, size), strict=True), size, table)


def _cells(lines: _Lines, size: _RowSize, table: TableSchema) -> Iterator[IncomingRow]:
    try:
        header = known_names(next(lines, []), table.columns)
        _check_header(header, table)
        size.chars = 0
        for cells in lines:
            size.chars = 0
            if len(cells) == len(header):
                yield dict(zip(header, cells, strict=True))
            elif cells:
                yield BadRow(f"it has {len(cells)} values, the header {len(header)}", ",".join(cells)[:TEXT_SHOWN_MAX])
    except (csv.Error, UnicodeDecodeError) as error:
        reason = f"the rows cannot be read: line {lines.line_num + 1}: {error}"
        raise InvalidRowsError(table.name, [RowProblem(0, "", reason)]) from None


@dataclass(slots=True)
class _RowSize:
    """The size of the row that is being read. Texts in quotes can have line breaks, so a row can have many lines."""

    chars: int = 0  # set to 0 after each row
    commas: int = 0  # in the lines that begin or end beyond `ROW_VALUES_MAX` characters. Most rows have none.

    def check(self, line: str) -> None:
        """Refuse a row that is too large.

        Raises:
            csv.Error: the row has too many characters or values.
        """
        is_first = self.chars - len(line) <= ROW_VALUES_MAX
        self.commas = line.count(",") + (0 if is_first else self.commas)
        if self.chars >= ROW_CHARS_MAX:
            raise csv.Error(f"the row has more than {ROW_CHARS_MAX:,} characters")
        if self.commas > ROW_VALUES_MAX:
            raise csv.Error(f"the row has more than {ROW_VALUES_MAX:,} commas")


def _read_csv_lines(text: io.TextIOWrapper, size: _RowSize) -> Iterator[str]:
    while line := text.readline(ROW_CHARS_MAX):
        size.chars += len(line)
        if size.chars > ROW_VALUES_MAX:
            size.check(line)
        yield line


def _check_header(header: list[str], table: TableSchema) -> None:
    if not header:
        raise RowFormatError("csv", "has no header; the first line of CSV names the columns")
    unknown = islice((name for name in header if name not in table.columns), PROBLEMS_MAX)
    problems = [
        RowProblem(
            0, name[:TEXT_SHOWN_MAX], f"table {table.name!r} has no such column", near_matches(name, table.columns)
        )
        for name in unknown
    ]
    twice = sorted(name for name, times in Counter(header).items() if times > 1 and name in table.columns)
    problems += [RowProblem(0, name, "the header names it twice") for name in twice]
    if problems:
        raise InvalidRowsError(table.name, problems[:PROBLEMS_MAX])
