"""A program's own SQL over tables with amounts, whose results have the types that doubles would give."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.rows import Row
from app_framework.database.model.amounts import write_tables
from app_framework.database.model.schema import TableSchema

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor


def read_with_floats(
    cursor: Cursor, tables: Iterable[TableSchema], sql: str, parameters: Sequence[object], rows_max: int | None
) -> list[Row]:
    """Return the rows of a query, computed with decimals, and with floats for everything that follows from amounts."""
    over_doubles = _write_over_doubles(tables, sql)
    if over_doubles == sql:
        return cursor.rows(sql, parameters, rows_max)
    try:
        rows = cursor.rows(sql, parameters, rows_max)
    except EngineError as error:
        if error.kind != "value" or "DECIMAL" not in error.reason:
            raise
        return cursor.rows(over_doubles, parameters, rows_max)  # the decimals have overflowed
    if not any(isinstance(value, Decimal | list | dict) for row in rows for value in row):
        return rows
    try:
        kinds = [str(column[1]) for column in cursor.rows(f"DESCRIBE {over_doubles}", parameters)]
    except EngineError:  # the statement is not a query
        return rows
    return [
        tuple(_convert(value) if "DOUBLE" in kind else value for value, kind in zip(row, kinds, strict=True))
        for row in rows
    ]


def _write_over_doubles(tables: Iterable[TableSchema], sql: str) -> str:
    """Return a query that reads the amounts of tables as doubles."""
    text = sql.lower()
    hiding = write_tables((table for table in tables if quote(table.name)[1:-1].lower() in text), {})
    return f"WITH {', '.join(hiding)} FROM (\n{sql.rstrip().rstrip(';')}\n)" if hiding else sql


def _convert(value: object) -> object:
    if isinstance(value, list):
        return [*map(_convert, value)]
    if isinstance(value, dict):
        return {key: _convert(item) for key, item in value.items()}
    return float(value) if isinstance(value, Decimal) else value
