"""Widening of stored amounts to doubles, in the transaction that writes a value which they cannot hold."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.values import Bound
from app_framework.database.model.amounts import STORED_AMOUNT, is_amount, list_amounts, write_misfit, write_stored
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.savepoint import list_row_tables, replace_view

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor


def fit_rows(cursor: Cursor, table: TableSchema, rows: Sequence[tuple[Bound, ...]]) -> Sequence[tuple[Bound, ...]]:
    """Widen the amounts of a table with a history as some rows need it, and return the rows to append."""
    amounts = list_amounts(table)
    if not amounts:
        return rows
    fitted = [[*row] for row in rows]
    for name in amounts:
        place = [*table.columns].index(name)
        if not all(is_amount(value) for row in rows if isinstance(value := row[place], float)):
            _widen(cursor, table, _list_decimals(cursor, table, [name]))
            continue
        for row in fitted:
            if row[place] is not None:
                row[place] = repr(row[place])  # a large double would fill the last places with binary noise
    return [*map(tuple, fitted)]


def fit_batch(cursor: Cursor, table: TableSchema, batch: str) -> str:
    """Widen the amounts of a table with a history as a batch needs it, and return the SQL of the rows to insert."""
    decimals = _list_decimals(cursor, table, list_amounts(table))
    if not decimals:
        return batch
    (misfits,) = cursor.rows(f"SELECT {', '.join(f'bool_or({write_misfit(name)})' for name in decimals)} FROM {batch}")
    widened = [name for name, has_misfit in zip(decimals, misfits, strict=True) if has_misfit]
    _widen(cursor, table, widened)
    casts = ", ".join(f"{write_stored(name)} AS {quote(name)}" for name in decimals if name not in widened)
    return f"(SELECT * REPLACE ({casts}) FROM {batch})" if casts else batch


def _list_decimals(cursor: Cursor, table: TableSchema, amounts: Sequence[str]) -> list[str]:
    """Return those of some columns that no earlier write has widened."""
    stored = cursor.columns_of(table.name) if amounts else ()
    return [column.name for column in stored if column.name in amounts and column.type == STORED_AMOUNT]


def _widen(cursor: Cursor, table: TableSchema, columns: Iterable[str]) -> None:
    """Convert columns in all versions and branches. Each value becomes the double that readers have always got."""
    for name in columns:
        for rows in list_row_tables(cursor, table.name):
            cursor.execute(f"ALTER TABLE {rows} ALTER COLUMN {quote(name)} TYPE DOUBLE")
        replace_view(cursor, table.name, [*table.columns])
