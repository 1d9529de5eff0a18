"""The check that a statement has read its columns with the types for which it was translated.

A query of the catalog would show the types of the snapshot, but statements get the newest ones. So the check asks for
the columns themselves, while the transaction still has the locks of the statement.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import psycopg
from psycopg.postgres import types

from app_framework._internal.tabular.quoting import quote
from app_framework.engines.translation import EngineTable, split_table_name

_TEXT = types["text"].oid
_VARCHAR = types["varchar"].oid
_NUMERIC = types["numeric"].oid


def write_column_check(table: EngineTable) -> str:
    """Return a query that reads no row of a table. Its result has the columns, and then whether collations fit."""
    columns = ", ".join(map(quote, table.columns))
    collations = ", ".join(
        f"""pg_collation_for(CAST(t.{quote(name)} AS text)) = '"default"'""" if kind == "VARCHAR" else "true"
        for name, kind in table.columns.items()
    )
    rows = f"SELECT {columns} FROM {quote_table(table.name)} WHERE false LIMIT 0"  # noqa: S608 - names are quoted
    return f"SELECT t.*, ARRAY[{collations}] FROM (SELECT) AS one LEFT JOIN ({rows}) AS t ON true"  # noqa: S608


def find_stale_columns(checks: psycopg.Cursor[Any], tables: Mapping[str, EngineTable]) -> set[tuple[str, str]]:
    """Return the columns that have changed. The next results of a cursor are those of `write_column_check`."""
    stale = set()
    for name, table in tables.items():
        checks.nextset()
        has_collation = checks.fetchall()[0][-1]
        described = checks.pgresult
        assert described is not None, "it has returned a row"
        for place, column in enumerate(table.columns):
            present = identify_type(described.ftype(place), described.fmod(place))
            if present != table.stored[column] or not has_collation[place]:
                stale.add((name, column))
    return stale


def identify_type(oid: int, modifier: int) -> tuple[int, int]:
    """Return what matters of a type for its translation. The lengths of texts and the precision of times do not."""
    return _TEXT if oid == _VARCHAR else oid, modifier if oid == _NUMERIC else -1


def quote_table(name: str) -> str:
    """Return the SQL for the name of a table, which may have a schema."""
    return ".".join(map(quote, split_table_name(name)))
