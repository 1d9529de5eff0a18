"""The reasons why rows do not fit a table."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

from app_framework.errors import with_near


@dataclass(frozen=True, slots=True)
class RowProblem:
    """An error in one row, or in a column of all rows.

    Args:
        row: the number of the row, from 1; 0 for all rows.
        column: the name of the column, empty for the whole row.
        reason: a description, without the place.
        near: the columns that were probably meant.
    """

    row: int
    column: str
    reason: str
    near: tuple[str, ...] = ()

    code: ClassVar[str] = "INVALID_ROWS"

    @property
    def field(self) -> str:
        """The place in the list of rows, where the first row is 0: ``rows[2].price``."""
        return path_text([part for part in ("rows", self.row - 1 if self.row else "", self.column) if part != ""])

    @property
    def detail(self) -> str:
        """The description with its place."""
        row = f"row {self.row}" if self.row else ""
        column = f"column {self.column!r}" if self.column else ""
        place = ", ".join(part for part in (row, column) if part) or "rows"
        return with_near(f"{place}: {self.reason.rstrip('.')}.", self.near)

    def __str__(self) -> str:
        return self.detail


@dataclass(frozen=True, slots=True)
class RejectedRow:
    """A row that a commit left out."""

    row: int  # the number of the row, from 1
    problems: tuple[RowProblem, ...]  # the problems of the row
    values: Mapping[str, object]  # the values by column, as text if they could not be read

    def line(self) -> str:
        """Return the row as a line of JSON."""
        problems = [{"column": problem.column or None, "detail": problem.detail} for problem in self.problems]
        document = {"row": self.row, "problems": problems, "values": dict(self.values)}
        return json.dumps(document, ensure_ascii=False, default=str)


def path_text(path: Sequence[str | int]) -> str:
    """Return a configuration path as text.

    >>> path_text(("database", "references", 2))
    'database.references[2]'
    """
    text = ""
    for part in path:
        if isinstance(part, int):
            text += f"[{part}]"
        elif text:
            text += f".{part}"
        else:
            text += part
    return text
