"""Amounts: the numbers of a text file or a workbook with at most four decimal places, and no declared type.

They are stored as decimals, so that their sums are exact. To models, programs and other nodes, they are doubles. When a
value arrives that the decimals cannot hold, the stored column becomes one of doubles. Its type in the model stays the
same, so all SQL over amounts must be right for both, and cast its results to doubles.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from app_framework._internal.tabular.columns import misfit, write_conversion
from app_framework._internal.tabular.datatype import DOUBLE, DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.model.schema import TableSchema

STORED_AMOUNT = DataType.parse("decimal(17,4)")
"""No other column is inferred with this type: those with more digits than a double have a width of at least 18."""

AMOUNT = DataType.of_amounts(STORED_AMOUNT.width - STORED_AMOUNT.scale, STORED_AMOUNT.scale)
"""The type of a column of amounts in the model."""

TOTAL_DIGITS = 22
"""The digits before the point that formulas leave room for in a sum of amounts."""

TOTAL = DataType.of_amounts(TOTAL_DIGITS, STORED_AMOUNT.scale)
"""The type of a sum of such a column."""


def list_amounts(table: TableSchema) -> list[str]:
    """Return the columns of a table that had amounts at the start."""
    return [name for name, column in table.columns.items() if column.type.amount]


def is_amount(value: float) -> bool:
    """Return whether a column of amounts can hold a number.

    >>> [is_amount(number) for number in (19.99, 0.00001, 1e13, float("nan"))]
    [True, False, False, False]
    """
    return bool(abs(value) < 10 ** (STORED_AMOUNT.width - STORED_AMOUNT.scale)) and (
        round(value, STORED_AMOUNT.scale) == value
    )


def write_misfit(column: str) -> str:
    """Return the SQL condition that a double is not an amount."""
    name = quote(column)
    # The arithmetic is faster than the casts, and decides for nearly all values.
    return (
        f"CASE WHEN abs({name}) < 1e11 THEN round({name} * 1e4) / 1e4 <> {name}"
        f" ELSE {misfit(name, DOUBLE, STORED_AMOUNT)} END"
    )


def write_stored(column: str) -> str:
    """Return the SQL that converts doubles which are amounts for storing them."""
    return write_conversion(quote(column), DOUBLE, STORED_AMOUNT)


def write_tables(tables: Iterable[TableSchema], sources: Mapping[str, str]) -> list[str]:
    """Return common table expressions that stand for tables, with doubles for amounts and the rows of a version."""
    written = []
    for table in tables:
        name = quote(table.name)
        source = sources.get(table.name, name)
        if (amounts := list_amounts(table)) or source != name:
            rows = write_doubles(f"main.{name}" if source == name else source, amounts)
            written.append(f"{name} AS NOT MATERIALIZED (FROM {rows})")
    return written


def write_doubles(rows: str, columns: Iterable[str]) -> str:
    """Return a relation with doubles in some columns, as SQL."""
    casts = ", ".join(f"CAST({quote(name)} AS DOUBLE) AS {quote(name)}" for name in columns)
    return f"(SELECT * REPLACE ({casts}) FROM {rows})" if casts else rows  # noqa: S608 - names are quoted
