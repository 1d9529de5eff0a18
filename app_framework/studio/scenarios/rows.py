"""Rows as lists of texts, which carry every digit between the database and an input field."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database import TableSchema
from app_framework.database.model.changes import Condition

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

TextRow = tuple[str | None, ...]
"""The values of some columns, in their order. None is null, and differs from an empty text."""

_SPECIAL = {"nan": "NaN", "-nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}


def read_texts(cursor: Cursor, table: TableSchema, rows: str, limit: int) -> list[TextRow]:
    """Return the first rows of a relation with the columns of a table, in the order of its key or of all columns."""
    columns = table.columns.values()
    texts = ", ".join(f"CAST({column.type.write_plain(f'own.{quote(column.name)}')} AS VARCHAR)" for column in columns)
    order = ", ".join(f"own.{quote(name)}" for name in table.key or table.columns)
    return write_rows(table, cursor.rows(f"SELECT {texts} FROM {rows} AS own ORDER BY {order} LIMIT {limit}"))


def write_rows(table: TableSchema, rows: Iterable[Sequence[object]]) -> list[TextRow]:
    """Return rows with all columns of a table as texts."""
    kinds = [column.type for column in table.columns.values()]
    return [tuple(map(_write_text, row, kinds)) for row in rows]


def count_equal(
    cursor: Cursor, table: TableSchema, source: str, columns: Sequence[str], rows: Sequence[TextRow]
) -> list[int]:
    """Return for each row how many rows of a relation have its values in some columns."""
    counts = [0] * len(rows)
    if rows:
        joined = f"{source} AS own JOIN {_select_given(table, columns)} ON {_write_equality(columns, 'own.')}"
        for place, count in cursor.rows(f'SELECT "#place", count(*) FROM {joined} GROUP BY ALL', [json.dumps(rows)]):
            assert isinstance(place, int)
            assert isinstance(count, int)
            counts[place - 1] = count
    return counts


def match_rows(table: TableSchema, columns: Sequence[str], rows: Sequence[TextRow]) -> Condition:
    """Return the condition that a row has the values of one of some rows."""
    sql = f"EXISTS (FROM {_select_given(table, columns)} WHERE {_write_equality(columns, '')})"
    return Condition(sql, (json.dumps(rows),))


def pick_values(table: TableSchema, row: TextRow, columns: Sequence[str]) -> TextRow:
    """Return the values of some columns of a whole row."""
    values = dict(zip(table.columns, row, strict=True))
    return tuple(values[name] for name in columns)


def describe_table(table: TableSchema) -> dict[str, object]:
    """Return the name, the key and the columns of a table for a page."""
    columns = [
        {"name": column.name, "type": column.type.name, "family": column.type.family}
        for column in table.columns.values()
    ]
    return {"name": table.name, "key": table.key, "columns": columns}


def _write_text(value: object, kind: DataType) -> str | None:
    if value is None:
        return None
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list | tuple):
        return f"[{', '.join(_write_text(element, kind.element) or 'null' for element in value)}]"
    text = format(value, "f") if isinstance(value, Decimal) else str(value)
    if kind.family == "array":  # the engine's text, which is JSON but for these words
        return text.replace("NULL", "null").replace("nan", "NaN").replace("inf", "Infinity")
    return _SPECIAL.get(text, text.removesuffix(".0")) if kind.family == "float" else text


def _select_given(table: TableSchema, columns: Sequence[str]) -> str:
    """Return the rows of one parameter with JSON, as SQL. Binding each value would take a hundred times as long."""
    values = ", ".join(
        f'CAST(texts[{at}] AS {table.columns[name].type.sql}) AS "#{at}"' for at, name in enumerate(columns, 1)
    )
    listed = """(SELECT from_json(?, '[["VARCHAR"]]') AS listed)"""
    numbered = f'(SELECT unnest(listed) AS texts, generate_subscripts(listed, 1) AS "#place" FROM {listed})'
    return f'(SELECT "#place", {values} FROM {numbered}) AS "#given"'


def _write_equality(columns: Sequence[str], prefix: str) -> str:
    return " AND ".join(f'{prefix}{quote(name)} IS NOT DISTINCT FROM "#{at}"' for at, name in enumerate(columns, 1))
