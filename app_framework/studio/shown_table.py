"""The table that a page shows, as a workbook.

The page sends the cells that it has: columns across, in their order, and without what the reader has left out. So the
workbook has the numbers of the page, also if the data has changed since.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time
from typing import Literal, override

from pydantic import Field

from app_framework.olap.cellset import CellColumn
from app_framework.olap.http.workbook import workbook_of_table
from app_framework.web.content.encoding import loads
from app_framework.web.content.request_body import RequestBody
from app_framework.web.errors import InvalidBodyError, NotInWorkbookError, TooManyValuesError

VALUES_MAX = 2_000_000
"""The most values in the JSON of a table. That is more than other bodies have, because it cannot come in parts."""
CARD_VALUES_MAX = 250_000
"""The same for a card of an embedded dashboard. No timeout ends the writing of a workbook, and viewers are many."""
_TIMES = {"date": date.fromisoformat, "time": time.fromisoformat, "timestamp": datetime.fromisoformat}
_NUMBERS = ("int", "decimal", "double", "float", "hugeint")


class ShownColumn(RequestBody):
    """A column: one for each level of the rows, then one for each number of a row."""

    role: Literal["level", "measure"]
    type: str = Field(max_length=1_000)
    format: str | None = Field(None, max_length=1_000)


class ShownRow(RequestBody):
    """A row with a value for each column."""

    values: list[str | int | float | bool | None]
    is_total: bool = False
    depth: int = Field(0, ge=0)  # its depth in the outline of a tree


class ShownTable(RequestBody):
    """The table of a page. `heads` are the lines above the rows, `about` what else a reader has to know."""

    is_read = True

    name: str = Field(max_length=1_000)
    columns: list[ShownColumn]
    heads: list[list[str]]
    rows: list[ShownRow]
    about: dict[str, str]
    about_name: str = Field("about", max_length=1_000)

    @staticmethod
    @override
    def parse(body: bytes, /) -> object:
        return _parse_table(body, VALUES_MAX)

    def to_workbook(self) -> bytes:
        """Return the workbook.

        Raises:
            InvalidBodyError: a line has not one value for each column, or a measure of numbers has another value.
            NotInWorkbookError: a worksheet cannot contain the table.
        """
        width = len(self.columns)
        lines = [len(line) for line in self.heads] + [len(row.values) for row in self.rows]
        if not self.heads or {*lines} != {width}:
            raise InvalidBodyError(f"every line needs {width} values, one for each column", field="rows")
        read = [*map(_choose_reader, self.columns)]
        return workbook_of_table(
            self.name,
            [CellColumn("", column.role, column.type, column.format) for column in self.columns],
            self.heads,
            [
                (row.is_total, [convert(value) for convert, value in zip(read, row.values, strict=True)])
                for row in self.rows
            ],
            [*self.about.items()],
            [row.depth for row in self.rows],
            self.about_name,
        )


class ShownCard(ShownTable):
    """The table of a card that a viewer saves."""

    @staticmethod
    @override
    def parse(body: bytes, /) -> object:
        return _parse_table(body, CARD_VALUES_MAX)


def _parse_table(body: bytes, values_max: int) -> object:
    try:
        return loads(body, values_max)
    except TooManyValuesError:
        raise NotInWorkbookError(f"it has more than {values_max:,} cells and names") from None


def _choose_reader(column: ShownColumn) -> Callable[[object], object]:
    """Return the function that reads the values of a column. Labels among members, such as ``Total``, stay texts."""
    kind = column.type.partition("[")[0] if not column.type.endswith("[]") else ""
    has_amounts = column.role == "measure" and kind.lstrip("u").startswith(_NUMBERS)

    def read(value: object) -> object:
        if has_amounts and value is not None:
            return _read_amount(value)
        if kind in _TIMES and isinstance(value, str):
            with suppress(ValueError):
                return _TIMES[kind](value)
        # JSON has no sign that 12345678901234567000 is a double, of which a spreadsheet keeps as much as the page.
        return _read_amount(value) if kind in ("double", "float") and type(value) is int else value

    return read


def _read_amount(value: object) -> float:
    """Return a number as a spreadsheet keeps it. As a text it would have more digits, and every sum would skip it."""
    try:
        return float(str(value))
    except ValueError:
        raise InvalidBodyError(f"{str(value)[:40]!r} is not a number", field="rows") from None
