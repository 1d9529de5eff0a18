"""The table that a page shows, as a workbook.

The page sends the cells that it has: columns across, in their order, and without what the reader has left out. So the
workbook has the numbers of the page, also if the data has changed since.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from typing import Literal

from pydantic import Field
from typing_extensions import override

from app_framework.olap.cellset import CellColumn
from app_framework.olap.http.workbook import workbook_of_table
from app_framework.web.content.encoding import loads
from app_framework.web.content.request_body import RequestBody
from app_framework.web.errors import InvalidBodyError, NotInWorkbookError, TooManyValuesError

VALUES_MAX = 2_000_000
"""The most values in the JSON of a table. That is more than other bodies have, because it cannot come in parts."""
_NUMBER = re.compile(r"-?\d{1,400}(\.\d{1,400})?")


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

    name: str = Field(max_length=1_000)
    columns: list[ShownColumn]
    heads: list[list[str]]
    rows: list[ShownRow]
    about: dict[str, str]

    @staticmethod
    @override
    def parse(body: bytes, /) -> object:
        try:
            return loads(body, VALUES_MAX)
        except TooManyValuesError:
            raise NotInWorkbookError(f"it has more than {VALUES_MAX:,} cells and names") from None

    def to_workbook(self) -> bytes:
        """Return the workbook.

        Raises:
            InvalidBodyError: a line has not one value for each column.
            NotInWorkbookError: a worksheet cannot contain the table.
        """
        width = len(self.columns)
        lines = [len(line) for line in self.heads] + [len(row.values) for row in self.rows]
        if not self.heads or {*lines} != {width}:
            raise InvalidBodyError(f"every line needs {width} values, one for each column", field="rows")
        read = [_reader_of(column.type) for column in self.columns]
        return workbook_of_table(
            self.name,
            [CellColumn("", column.role, column.type, column.format) for column in self.columns],
            self.heads,
            [(row.is_total, [each(value) for each, value in zip(read, row.values, strict=True)]) for row in self.rows],
            [*self.about.items()],
            [row.depth for row in self.rows],
        )


def _reader_of(type_: str) -> Callable[[object], object]:
    """Return the function that reads a value of a type from JSON. Texts such as ``Total`` stay texts.

    >>> _reader_of("date")("2025-02-01"), _reader_of("int64")("1152921504606846977"), _reader_of("date")("Total")
    (datetime.date(2025, 2, 1), 1152921504606846977, 'Total')
    """
    kind = type_.partition("[")[0] if not type_.endswith("[]") else ""
    times = {"date": date.fromisoformat, "time": time.fromisoformat, "timestamp": datetime.fromisoformat}

    def read(value: object) -> object:
        if not isinstance(value, str):
            # JSON has no sign that 12345678901234567000 is a double, of which a spreadsheet keeps as much as the page.
            is_double = kind.startswith(("double", "float")) and type(value) is int
            return float(value) if is_double else value  # type: ignore[arg-type]
        if kind in times:
            with suppress(ValueError):
                return times[kind](value)
        elif kind.lstrip("u").startswith(("int", "decimal", "double", "float", "hugeint")) and _NUMBER.fullmatch(value):
            return Decimal(value) if "." in value else int(value)
        return value

    return read
