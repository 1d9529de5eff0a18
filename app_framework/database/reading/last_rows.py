"""Finds sums and notes below a table that have as many separators as its rows, as spreadsheets write them."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from io import StringIO
from itertools import groupby, takewhile
from math import isclose
from typing import TYPE_CHECKING

from app_framework.database.files.errors import FileRefusedError
from app_framework.database.model.quoting import literal, quote
from app_framework.database.parsing.csv_layout import CsvReader, width
from app_framework.database.parsing.notation import kind_of
from app_framework.database.parsing.text_file import ROW

if TYPE_CHECKING:
    from app_framework.database.parsing.prepared_file import PreparedFile
    from app_framework.database.reading.file_table import FileTable

TAIL_BYTES = 1 << 14
SUMS_MAX = 5
ROWS_MIN = 2
"""The number of rows with a sum. In small tables, a number is often the sum of the others by chance."""
_MARKS = {"utf-16": 2, "utf-32": 4}
"""The length of the byte-order mark without which Python does not know the order of the bytes."""
_TOTAL = re.compile(r"(?:grand |sub)?total|sum\b|sum[ms]|gesamt|insgesamt|somme\b|suma\b|ukupno\b|итого", re.IGNORECASE)


def check_last_rows(file: PreparedFile, table: FileTable, nulls: Sequence[str]) -> None:
    """Check that the last rows of a file belong to its table.

    Args:
        file: the file.
        table: the table, whose columns are known.
        nulls: the configured texts that mean a missing value.

    Raises:
        FileRefusedError: the last row is the sum of the others, or the last rows are notes or another table.
    """
    first, *others = _last_blocks(file) or [[]]
    names = file.text.names
    below = [row for block in others for row in block]
    has_texts_only = all(column.type.family == "text" for column in table.columns)
    if has_texts_only or any(width(row) == len(names) for row in below) or not _has_texts_only(below[:1]):
        below = []
    if not below and len(names) > 2 and len(first) > 2 and _is_note(first[-1]):
        rest = ", ".join(map(quote, names[1:]))
        alike = f"coalesce({rest}) IS NULL OR length({quote(names[0])}) >= {len(first[-1][0])}"
        if table.cursor.count(f"SELECT count(*) FROM ({file.text.rows(nulls)}) WHERE {alike}") == 1:
            below, first = first[-1:], first[:-1]
    if not below and others:
        first = others[-1]
    if sums := _count_sums(first, file, table, nulls):
        below = [*first[-sums:], *below]
    if below:
        count = table.cursor.count(f"SELECT count(*) FROM ({file.text.rows(nulls)})")
        raise FileRefusedError(
            f"`{', '.join(below[0])}` may be a row of the table, or a footer",
            file=file.source.name,
            line=file.line_of(count - len(below) + 1),
            advice=f"Set `skip-last-rows: {len(below)}`, or `skip-last-rows: 0`",
        )


def may_stand_below(row: Sequence[str], numeric: Collection[int]) -> bool:
    """Return whether the last row of a file may be a note or have sums.

    Args:
        row: the row.
        numeric: the places of the columns with numbers.
    """
    return _is_note(row) or _may_have_sums(row, numeric)


def _has_texts_only(rows: Sequence[Sequence[str]]) -> bool:
    """Return whether rows may be notes or the names of another table."""
    return all(kind_of(cell) in ("text", "") for row in rows for cell in row)


def _is_note(row: Sequence[str]) -> bool:
    return width(row) == 1 and kind_of(row[0]) == "text" and " " in row[0].strip()


def _last_blocks(file: PreparedFile) -> list[list[list[str]]]:
    """Return the last rows of a file, in blocks between which there are blank lines."""
    assert file.layout is not None
    encoding = file.form.encoding if file.form is not None else "utf-8"
    with file.source.path.open("rb") as opened:
        mark = opened.read(_MARKS.get(encoding, 0))
        start = max(0, file.source.path.stat().st_size - TAIL_BYTES) // 4 * 4
        opened.seek(start)
        text = (mark if start else b"") + opened.read()
    lines = StringIO(text.decode(encoding, "replace"), newline="")
    rows = [*CsvReader(lines, file.layout, strict=False)][1 if start else file.layout.first_row :]
    rows = [row + [""] * (len(file.layout.names) - len(row)) for row in rows]
    return [[*block] for is_filled, block in groupby(rows, lambda row: width(row) > 0) if is_filled]


def _count_sums(rows: Sequence[Sequence[str]], file: PreparedFile, table: FileTable, nulls: Sequence[str]) -> int:
    """Return the number of last rows with sums. The first of them has the sum of all rows above it."""
    numeric = {column.name.casefold(): column for column in table.columns if column.type.numeric}
    columns = {
        place: numeric[name.casefold()] for place, name in enumerate(file.text.names) if name.casefold() in numeric
    }
    last = [*takewhile(lambda row: _may_have_sums(row, columns), reversed(rows[-SUMS_MAX:]))]
    if not last:
        return 0
    values = [f"coalesce(CAST({column.value} AS DOUBLE), 0)" for column in columns.values()]
    given = " UNION ALL ".join(
        f"SELECT {number} AS {quote(ROW)}, "
        + ", ".join(f"{literal(row[place])} AS {quote(column.name)}" for place, column in columns.items())
        for number, row in enumerate(last)
    )
    own = table.cursor.rows(f"SELECT {', '.join(values)} FROM ({given}) ORDER BY {quote(ROW)}")
    sums = ", ".join(f"coalesce(sum({value}), 0)" for value in values)
    count, *above = table.cursor.rows(f"SELECT count(*), {sums} FROM ({file.text.rows(nulls)})")[0]
    rest, found = [float(str(value)) for value in above], 0
    for number, sum_row in enumerate(own, 1):
        given_sums = [float(str(value)) for value in sum_row]
        rest = [value - given_sum for value, given_sum in zip(rest, given_sums, strict=True)]
        is_sum = any(each and isclose(each, value, rel_tol=1e-3) for each, value in zip(given_sums, rest, strict=True))
        if is_sum and int(str(count)) - number >= ROWS_MIN:
            found = number
    return found


def _may_have_sums(row: Sequence[str], numeric: Collection[int]) -> bool:
    """Return whether a row has numbers, and otherwise only a word such as Total or a first cell beside empty ones."""
    filled = {place: cell for place, cell in enumerate(row) if kind_of(cell)}
    texts = {place: cell for place, cell in filled.items() if place not in numeric}
    if len(texts) == len(filled):
        return False
    are_words = bool(texts) and all(map(_TOTAL.match, texts.values()))
    return are_words or (texts.keys() <= {0} and (0 not in filled or len(row) - len(numeric) > 1))
