"""The columns that a load stores as amounts. See `model/amounts.py`."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.datatype import DOUBLE, DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.model.amounts import AMOUNT, STORED_AMOUNT, TOTAL, write_misfit, write_stored
from app_framework.database.model.schema import Table

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_WITHOUT_TYPES = ("csv", "xlsx", "json", "ndjson")
ALTERED_MAX = 20
"""The most columns that are converted one by one. With more, it is faster to copy the table."""


def store_amounts(cursor: Cursor, table: Table, rows: str, doubles: Collection[str] = ()) -> bool:
    """Convert the amounts among newly loaded rows to decimals, and return whether there are any.

    Args:
        cursor: the cursor of the load.
        table: the declared table.
        rows: the name of the table with the rows.
        doubles: the columns that must stay doubles, in small letters.
    """
    found = _list_inferred(table, cursor.columns_of(rows), DOUBLE)
    excluded = {*(name.casefold() for name in table.key), *doubles}
    candidates = [name for name in found if name.casefold() not in excluded]
    if not candidates:
        return False
    tests = ", ".join(f"bool_or({write_misfit(name)})" for name in candidates)
    (misfits,) = cursor.rows(f"SELECT {tests} FROM {quote(rows)}")
    amounts = [name for name, has_misfit in zip(candidates, misfits, strict=True) if not has_misfit]
    if len(amounts) > ALTERED_MAX:
        casts = ", ".join(f"{write_stored(name)} AS {quote(name)}" for name in amounts)
        cursor.execute(f"CREATE OR REPLACE TABLE {quote(rows)} AS SELECT * REPLACE ({casts}) FROM {quote(rows)}")
        return True
    for name in amounts:
        change = f"ALTER COLUMN {quote(name)} TYPE {STORED_AMOUNT.sql} USING {write_stored(name)}"
        cursor.execute(f"ALTER TABLE {quote(rows)} {change}")
    return bool(amounts)


def mark_amounts(table: Table, stored: Mapping[str, Column]) -> dict[str, Column]:
    """Return the stored columns of a table as the model sees them."""
    if table.has_amounts:
        return {name: replace(one, type=TOTAL) if one.type == DOUBLE else one for name, one in stored.items()}
    amounts = _list_inferred(table, stored.values(), STORED_AMOUNT)
    return {**stored, **{name: replace(stored[name], type=AMOUNT) for name in amounts}}


def _list_inferred(table: Table, columns: Iterable[Column], kind: DataType) -> list[str]:
    """Return the columns with a type that neither the model nor the files have declared."""
    if table.source is None or table.source.format not in _WITHOUT_TYPES:
        return []
    declared = {name.casefold() for name in table.columns}
    return [column.name for column in columns if column.type == kind and column.name.casefold() not in declared]
