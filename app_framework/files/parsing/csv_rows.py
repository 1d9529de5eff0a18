"""Reads the rows of a CSV file, and checks that each has the columns of the file."""

from __future__ import annotations

import csv
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

from app_framework._internal.tabular.row_problems import RejectedRow, RowProblem
from app_framework.files.encoding import TextForm
from app_framework.files.errors import FileRefusedError, setting
from app_framework.files.parsing.cell_range import CellRange
from app_framework.files.parsing.csv_layout import COLUMNS_MAX, COMMENT, VALUE_CHARS_MAX, CsvLayout, CsvReader, width

TEXT_SHOWN_MAX = 1_000


def csv_rows(
    path: Path,
    form: TextForm,
    layout: CsvLayout,
    *,
    file: str = "",
    bad: Callable[[RejectedRow], None] | None = None,
) -> Iterator[tuple[int, int, Sequence[str]]]:
    """Yield the number, the line and the values of each row. Rows without values are left out.

    Args:
        path: the file.
        form: its encoding.
        layout: its layout.
        file: the name for messages.
        bad: receives the rows that do not fit, which are then left out. Without it, such a row refuses the file.

    Raises:
        FileRefusedError: a row does not fit, or cannot be read at all.
    """
    count = len(layout.names)
    named = max((place for place, name in enumerate(layout.names, 1) if name), default=count)

    least = 1 if layout.has_short_rows else named

    def fits(cells: Sequence[str]) -> bool:
        return least <= len(cells) <= COLUMNS_MAX and width(cells) <= count

    rows = enumerate(_filled(path, form, layout, file), 1)
    for number, (line, cells) in rows:
        if line == layout.end:
            return
        if line in layout.left_out:
            continue
        if fits(cells):
            yield number, line, [*cells[:count], *[""] * (count - len(cells))]
            continue
        found = width(cells) if width(cells) > count else len(cells)
        text = layout.delimiter.join(cells)
        reason = f"it has {found:,} value{'s' if found != 1 else ''}, the header {named}"
        below = _count_below(rows, fits) if bad is None else None
        advice = _advice(layout, cells, number, below)
        if bad is None:
            raise FileRefusedError(f"{reason}: {text[:100]}", file=file, line=line, advice=advice)
        problem = RowProblem(number, "", f"{reason}. {advice}".rstrip(". "))
        bad(RejectedRow(number, (problem,), {"": text[:TEXT_SHOWN_MAX]}))


def _advice(layout: CsvLayout, cells: Sequence[str], number: int, below: int | None) -> str:
    """Return the advice for a row that does not have the columns of the header.

    Args:
        layout: the layout of the file.
        cells: the row.
        number: its number.
        below: the number of rows below it if none of them fits.
    """
    count = len(layout.names)
    if width(cells) <= count and below is not None and below < number - 1:
        return f"Set `skip-last-rows: {layout.last_rows + below + 1}` if the table ends above it"
    if comment := COMMENT.match(layout.delimiter.join(cells)):
        return f'Set `comment: "{comment[0]}"` if it is a comment'
    if width(cells) <= count:
        return "Set `fill-short-rows: true` if its last values are missing"
    if number == 1 and below is not None and any(layout.names):
        skipping = f"`skip-rows: {layout.first_row}`"
        if width(cells) == count + 1:  # as R writes the names of rows
            header = setting("header", ["row", *layout.names])
            return f"Set {header} and {skipping} if the first column has no name"
        return f"Set {skipping} if the names are in this line"
    if not cells[count].strip():
        return f'Set `range: "{CellRange(range(count))}"` if the last values are beside the table'
    return "A value that contains the separator needs quotes"


def _filled(path: Path, form: TextForm, layout: CsvLayout, file: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the line and the values of each row of the table that has any."""
    line = 1
    below = deque[tuple[int, list[str]]]()
    with path.open(encoding=form.encoding, newline="") as text:
        lines = _lines(text, file)
        try:
            above = CsvReader(lines, layout, strict=False)  # a title may contain a single quotation mark
            for _ in islice(above, layout.first_row):
                line = above.line_num + 1
            reader = CsvReader(lines, layout)
            before = line
            for cells in reader:
                begin, line = line, before + reader.line_num
                if not width(cells) and len(cells) <= COLUMNS_MAX:
                    continue
                if not layout.last_rows:
                    yield begin, cells
                    continue
                below.append((begin, cells))
                if len(below) > layout.last_rows:
                    yield below.popleft()
        except csv.Error as error:
            raise _describe_unreadable_row(error, layout, file, line) from None
        except UnicodeError as error:
            raise FileRefusedError(f"it is not {form.encoding}: {error}", file=file, line=line) from None


def _count_below(
    rows: Iterator[tuple[int, tuple[int, list[str]]]], fits: Callable[[Sequence[str]], bool]
) -> int | None:
    """Return the number of the remaining rows, None if one of them fits or cannot be read."""
    count = 0
    with suppress(FileRefusedError):
        for _, (_, cells) in rows:
            if fits(cells):
                return None
            count += 1
        return count
    return None


def _lines(text: object, file: str) -> Iterator[str]:
    read = text.readline  # type: ignore[attr-defined]
    number = 0
    while line := read(VALUE_CHARS_MAX):
        number += 1
        if len(line) == VALUE_CHARS_MAX:
            raise FileRefusedError(f"the line has more than {VALUE_CHARS_MAX:,} characters", file=file, line=number)
        yield line


def _describe_unreadable_row(error: csv.Error, layout: CsvLayout, file: str, line: int) -> FileRefusedError:
    """Describe a row that has a quotation mark in the wrong place."""
    reason = str(error)
    advice = f"Set `quote: none` if {layout.quote} is part of the text"
    if reason == "unexpected end of data":
        reason = f"a value begins with {layout.quote} and never ends"
    elif "expected after" in reason:
        reason = f"a quoted value is followed by more text; a {layout.quote} inside quotes is written twice"
        advice += f', or `escape: "\\\\"` if it is written \\{layout.quote}'
    else:
        advice = ""
    if len(layout.names) == 1:
        advice = 'Set `delimiter`, such as `delimiter: " "` if spaces separate the values'
    return FileRefusedError(reason, file=file, line=line, advice=advice)
