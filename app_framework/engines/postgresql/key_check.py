"""The unique indexes of a table, and the check that the snapshot of a statement has one that covers a key.

The check follows the statement, while the transaction has its locks. So a name still leads to the table that it read.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import psycopg
from psycopg import sql

from app_framework.engines.postgresql.column_check import quote_table


def write_unique_indexes(table_id: str) -> str:
    """Return the query for the columns of each unique index. These do not cover the tables that inherit from theirs."""
    return f"""
SELECT ARRAY(
  SELECT CAST(attname AS text) FROM pg_catalog.pg_attribute WHERE attrelid = indrelid AND attnum = ANY(indkey)
) AS columns
FROM pg_catalog.pg_index JOIN pg_catalog.pg_class AS t ON t.oid = indrelid
WHERE indrelid = {table_id} AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL
  AND (relkind = 'p' OR NOT relhassubclass)"""


def write_key_check(table: str, key: Sequence[str], connection: psycopg.Connection[Any]) -> str:
    """Return a query that has a row if a unique index covers a key."""
    indexes = write_unique_indexes(f"CAST({sql.quote(quote_table(table), connection)} AS regclass)")
    names = ", ".join(sql.quote(name, connection) for name in key)
    return f"SELECT 1 FROM ({indexes}) AS i WHERE columns <@ CAST(ARRAY[{names}] AS text[])"


def find_unproven_keys(checks: psycopg.Cursor[Any], keys: Mapping[str, Sequence[str]]) -> set[str]:
    """Return the tables whose keys have no index. The next results of a cursor are those of `write_key_check`."""
    unproven = set()
    for table in keys:
        checks.nextset()
        if not checks.fetchall():
            unproven.add(table)
    return unproven
