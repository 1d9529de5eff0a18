"""The format of the framework's own tables in a database file.

Increase `FORMAT` with every change of these tables, and add a function that migrates files of the previous format.
`undo_last_migration` must reverse it.
"""

# ruff: noqa: S608 - names are constants

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING

from app_framework.database.errors import NewerFormatError
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

FORMAT = 3
NUMBER = f"{META}.format"
PROVED_KEYS = f"{META}.proved_keys"
SAVEPOINT = f"{META}.savepoint"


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


def read_format(cursor: Cursor) -> int:
    """Return the format of a file that stores its number."""
    return cursor.count(f"SELECT version FROM {NUMBER}")


def undo_last_migration(cursor: Cursor) -> None:
    """Give the previous format back to a file in which nothing else has changed since `migrate`."""
    for table in (PROVED_KEYS, SAVEPOINT):
        cursor.execute(f"DROP TABLE {table}")
    cursor.execute(f"UPDATE {NUMBER} SET version = ?", [FORMAT - 1])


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
