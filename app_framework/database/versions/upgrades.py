"""Converts what earlier releases have stored in a database file, whenever one is opened, also after a restore.

Increase `FORMAT` with every change of the framework's own tables, and add a function that migrates files of the
previous format. `undo_last_migration` must reverse it. New kinds of records, which earlier releases ignore, need no
number: `upgrade_records` adds them.
"""

# ruff: noqa: S608 - names are constants

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import TYPE_CHECKING

from app_framework.database.errors import NewerFormatError
from app_framework.database.versions.history import tables_of, tables_with_history
from app_framework.database.versions.receipt import LAST_LOAD, ROW_WARNINGS, Receipts
from app_framework.database.versions.row_origins import RowOrigins
from app_framework.database.versions.version import META, PROVED_KEYS, SAVEPOINT

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

FORMAT = 3
NUMBER = f"{META}.format"


def migrate(cursor: Cursor, path: str) -> int:
    """Migrate a file to the format of this version, inside a transaction. Return the format that it had.

    Raises:
        NewerFormatError: a newer version wrote it; nothing was changed.
    """
    rows = cursor.rows("SELECT table_name FROM duckdb_tables() WHERE schema_name = ?", [META])
    tables = {str(row[0]) for row in rows}
    if not tables:
        cursor.execute(f"CREATE SCHEMA IF NOT EXISTS {META}")
        for step in MIGRATIONS.values():
            step(cursor)
        return FORMAT
    # The first format did not store its number.
    found = read_format(cursor) if "format" in tables else 1
    if found > FORMAT:
        raise NewerFormatError(path, found, FORMAT)
    for older in range(found, FORMAT):
        MIGRATIONS[older](cursor)
        cursor.execute(f"UPDATE {NUMBER} SET version = ?", [older + 1])
    return found


def upgrade_records(cursor: Cursor) -> None:
    """Give the records about the stored tables their present form, in the transaction that loads them."""
    if tables := tables_of(cursor):
        _number_readers(cursor)
        _record_first_loads(cursor, tables)
        _structure_row_warnings(Receipts(cursor))


def read_format(cursor: Cursor) -> int:
    """Return the format of a file that stores its number."""
    return cursor.count(f"SELECT version FROM {NUMBER}")


def undo_last_migration(cursor: Cursor) -> None:
    """Give the previous format back to a file in which nothing else has changed since `migrate`."""
    for table in (PROVED_KEYS, SAVEPOINT):
        cursor.execute(f"DROP TABLE {table}")
    cursor.execute(f"UPDATE {NUMBER} SET version = ?", [FORMAT - 1])


def _number_readers(cursor: Cursor) -> None:
    """Give the records of the first file reader its number; see `LoadRecord`."""
    has_no_number = "NOT regexp_matches(fingerprint, '^[0-9]+[:?]')"
    cursor.execute(f"UPDATE {META}.sources SET fingerprint = '0:' || fingerprint WHERE {has_no_number}")


def _record_first_loads(cursor: Cursor, tables: Collection[str]) -> None:
    """Record the rows of tables as loaded ones, as long as no commit has touched them."""
    origins = RowOrigins(cursor)
    known = tables_with_history(cursor) | {receipt.item for receipt in Receipts(cursor).of(LAST_LOAD)}
    for table in sorted({*tables} - known):
        if count := origins.count_rows(table):
            origins.record_load(table, 0, count)


def _structure_row_warnings(receipts: Receipts) -> None:
    """Add a kind and facts to the warnings that were stored as texts, by the fingerprint of their files."""
    for receipt in receipts.of(ROW_WARNINGS):
        stored = json.loads(receipt.digest)
        if not any(key.endswith(" data") for key in stored):
            for files, texts in [*stored.items()]:
                stored[f"{files} data"] = [("doubtful-row", text, [text], "") for text in texts]
            receipts.record(replace(receipt, digest=json.dumps(stored), replaces=True), [receipt.item], 0)


def _add_number(cursor: Cursor) -> None:
    """Create the table with the number of the format."""
    cursor.execute(f"CREATE TABLE {NUMBER} AS SELECT {FORMAT}::BIGINT AS version")


def _add_start_records(cursor: Cursor) -> None:
    """Create the savepoint and the record of proved keys. That is empty, so the start checks all keys once more.

    Format 3 also allows loaded rows without an id beside a branch, and hidden columns in tables without a history.
    """
    cursor.execute(f"CREATE TABLE {PROVED_KEYS} (table_name VARCHAR, rules VARCHAR)")
    cursor.execute(f"CREATE TABLE {SAVEPOINT} (kind VARCHAR, table_name VARCHAR, detail VARCHAR)")


MIGRATIONS: Mapping[int, Callable[[Cursor], None]] = MappingProxyType({1: _add_number, 2: _add_start_records})
"""For each format, the function that migrates it to the next one."""
