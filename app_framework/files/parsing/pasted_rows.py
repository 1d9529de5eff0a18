"""Recognises lines of CSV that were pasted into single cells of a sheet, which otherwise looks like a cover sheet."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from itertools import islice

from app_framework.files.parsing.notation import kind_of

_DELIMITERS = ",;|\t"
_LINES_READ = 1_000
_QUOTED = re.compile(r'"[^"]*"')


def has_pasted_rows(cells: Iterable[str], headers: Collection[Sequence[str]]) -> bool:
    """Return whether some cells have rows of a table with one of some headers."""
    lines = [*islice((line for cell in cells for line in cell.splitlines()), _LINES_READ)]
    for delimiter in _DELIMITERS:
        rows = [_split_line(line, delimiter) for line in lines]
        if any(_has_rows(rows, _split_line(delimiter.join(header), delimiter)) for header in headers):
            return True
    return False


def _split_line(line: str, delimiter: str) -> list[str]:
    """Return the fields of a line in a form that can be compared. Those in quotes lose their delimiters."""
    plain = _QUOTED.sub(lambda quoted: quoted[0].replace(delimiter, ""), line)
    return [field.strip(' "\ufeff').casefold() for field in plain.split(delimiter)]


def _has_rows(rows: Sequence[Sequence[str]], header: Sequence[str]) -> bool:
    """Return whether rows follow some names of a header, or two rows with values have its width.

    Notes have commas, too, and may list the columns.
    """
    for i, row in enumerate(rows):
        if len({*row} & {*header}) > 1:
            following = rows[i + 1 : i + 3]
            if any(map(_has_values, following[:1])) or [*map(len, following)] == [len(row)] * 2:
                return True
    return sum(len(row) == len(header) and _has_values(row) for row in rows) > 1


def _has_values(row: Sequence[str]) -> bool:
    return len(row) > 1 and any(kind_of(field) in ("number", "date") for field in row)
