"""Matching of typed columns, such as those of Arrow, with the columns of a table."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import TypeGuard

from app_framework.database.errors import RowProblem
from app_framework.database.model.datatype import DataType
from app_framework.database.model.quoting import quote
from app_framework.database.model.rows import ArrowStream
from app_framework.database.model.schema import Column, TableSchema
from app_framework.errors import near_matches

PROBLEMS_MAX = 20
"""The largest number of problems in one error."""


def is_arrow(rows: object) -> TypeGuard[ArrowStream]:
    """Return whether rows are columns of Arrow."""
    return hasattr(rows, "__arrow_c_stream__")


class ColumnMatch:
    """The conversion of typed columns to those of a table, without cutting, rounding or guessing values.

    Args:
        table: the table.
        sent: the received columns, by their names in the table.

    Attributes:
        problems: received columns that the table does not have, or whose type never fits.
        casts: whether a column needs another type, or is missing.
    """

    def __init__(self, table: TableSchema, sent: Mapping[str, Column]) -> None:
        self._table = table
        self._sent = sent
        self.problems = [*self._unknown(), *self._unfit()]
        self.casts = any(name not in sent or sent[name].type.sql != c.type.sql for name, c in table.columns.items())

    @property
    def taken(self) -> str:
        """The received columns that are read, as SQL, in the order of the table."""
        taken = [name for name in self._table.columns if name in self._sent]
        return ", ".join(f"{quote(self._sent[name].name)} AS {quote(name)}" for name in taken)

    @property
    def cast(self) -> str:
        """The columns of the table as SQL over the received ones. A missing column is null."""
        return ", ".join(
            f"{write_conversion(quote(name), self._sent[name].type, column.type)} AS {quote(name)}"
            if name in self._sent
            else f"CAST(NULL AS {column.type.sql}) AS {quote(name)}"
            for name, column in self._table.columns.items()
        )

    @property
    def checks(self) -> list[tuple[Column, str]]:
        """The columns with values that may not fit, each with the SQL condition that finds such values."""
        return [
            (column, misfit(quote(name), self._sent[name].type, column.type))
            for name, column in self._table.columns.items()
            if name in self._sent and self._sent[name].type.sql != column.type.sql
        ]

    def _unknown(self) -> list[RowProblem]:
        columns = self._table.columns
        return [
            RowProblem(0, name, f"table {self._table.name!r} has no such column", near_matches(name, columns))
            for name in islice((name for name in self._sent if name not in columns), PROBLEMS_MAX)
        ]

    def _unfit(self) -> list[RowProblem]:
        return [
            RowProblem(0, name, f"{self._sent[name].type.name} was sent, the table has {column.type.name}")
            for name, column in self._table.columns.items()
            if name in self._sent and not fits(self._sent[name].type, column.type)
        ]


def fits(sent: DataType, stored: DataType) -> bool:
    """Return whether a column of type `stored` can have values of type `sent`."""
    if sent.sql == stored.sql or sent.sql.strip('"') == "NULL":
        return True
    if stored.family == "array" and sent.sql in ("NULL[]", '"NULL"[]'):
        return True
    if sent.numeric and stored.numeric:
        return True
    return stored.family in _BECOMES.get(_FAMILIES_OF_FINER_TYPES.get(sent.sql, sent.family), ())


_FAMILIES_OF_FINER_TYPES = {"TIME_NS": "time", "TIMESTAMPTZ_NS": "zoned"}
"""No column has these types, but frames and files do: Polars, for example, counts all times of day in nanoseconds."""

_BECOMES = {
    "text": ("text", "uuid"),
    "boolean": ("boolean",),
    "date": ("date", "timestamp", "zoned"),
    "time": ("time",),
    "timestamp": ("date", "timestamp", "zoned"),
    "zoned": ("zoned",),
    "uuid": ("uuid", "text"),
    "array": ("array",),
}
"""The families of types to which each family can be converted. Numbers can also become other numbers."""


def write_conversion(name: str, sent: DataType, stored: DataType, cast: str = "CAST") -> str:
    """Return the SQL that converts the values of a column as `parse_value` converts a single one."""
    plain = f"{cast}({name} AS {stored.sql})"
    if (sent.family, stored.family) != ("float", "decimal"):
        return plain
    # The engine fills further places with binary noise. The shortest text has none, but is slower.
    digits = (15 if sent.sql == "DOUBLE" else 6) - stored.scale
    written = f"{cast}(CAST({name} AS VARCHAR) AS {stored.sql})"
    return f"CASE WHEN abs({name}) < 1e{digits} THEN {plain} ELSE {written} END"


def misfit(name: str, sent: DataType, stored: DataType) -> str:
    """Return the SQL condition that a value would change if it got another type."""
    cast = write_conversion(name, sent, stored, "TRY_CAST")
    if stored.family == "uuid":
        return f"{name} IS NOT NULL AND {cast} IS NULL"
    if stored.family == sent.family == "array" and stored.element.family == "float":
        # An element that does not fit becomes null. As below, doubles may be the nearest ones.
        return f"{name} IS NOT NULL AND list_count({cast}) IS DISTINCT FROM list_count({name})"
    if stored.family == "float" and sent.family in ("float", "decimal"):
        # Conversion to the nearest double is accepted, as for every number written in decimal digits.
        return f"{name} IS NOT NULL AND ({cast} IS NULL OR (isinf({cast}) AND NOT isinf(CAST({name} AS DOUBLE))))"
    if sent.family == "float" and stored.family == "decimal":
        # The shortest text of a double is what its sender wrote, so 0.1 equals 0.10.
        return f"{name} IS NOT NULL AND TRY_CAST({cast} AS {sent.sql}) IS DISTINCT FROM {name}"
    return f"TRY_CAST({cast} AS {sent.sql}) IS DISTINCT FROM {name}"
