"""Ranges of cells as spreadsheets write them."""

from __future__ import annotations

import re
from dataclasses import dataclass

from app_framework.files.errors import FileRefusedError

_RANGE = re.compile(r"(?P<left>[A-Z]{1,3})(?P<top>\d*):(?P<right>[A-Z]{1,3})(?P<bottom>\d*)", re.IGNORECASE)
_ALL = range(1 << 30)


@dataclass(frozen=True, slots=True)
class CellRange:
    """Some columns and rows, from 0.

    >>> CellRange.parse("B3:F200"), str(CellRange.parse("a:c")), str(CellRange.parse("A3:C"))
    (CellRange(columns=range(1, 6), rows=range(2, 200)), 'A:C', 'A3:C')
    """

    columns: range = _ALL
    rows: range = _ALL

    @classmethod
    def parse(cls, text: str) -> CellRange:
        """Return the range in a text; all cells for an empty text.

        Raises:
            FileRefusedError: the text is not a range.
        """
        if not text:
            return cls()
        found = _RANGE.fullmatch(text.strip())
        if found is None:
            raise FileRefusedError(f"{text!r} is not a range of cells", advice="Write it like B3:F200 or B:F")
        columns = range(column_number(found["left"]), column_number(found["right"]) + 1)
        return cls(columns, range(max(0, int(found["top"] or 1) - 1), int(found["bottom"] or _ALL.stop)))

    def __str__(self) -> str:
        bottom = self.rows.stop if self.rows.stop != _ALL.stop else ""
        top = self.rows.start + 1 if self.rows.start or bottom else ""
        return f"{column_letters(self.columns.start)}{top}:{column_letters(self.columns.stop - 1)}{bottom}"


def column_number(letters: str) -> int:
    """Return the number of a column from its letters, from 0."""
    number = 0
    for letter in letters.upper():
        number = number * 26 + ord(letter) - ord("A") + 1
    return number - 1


def column_letters(number: int) -> str:
    """Return the letters of a column from its number, from 0."""
    letters = ""
    while number >= 0:
        letters = chr(ord("A") + number % 26) + letters
        number = number // 26 - 1
    return letters
