"""Copy of a whole database in a file of its own: every table, with versions, branches and receipts."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.database.versions.history import tables_of
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_COPY = "app_framework_copy"


@dataclass(frozen=True, slots=True)
class DatabaseCopy:
    """The content of a copy."""

    version: int  # the newest version of master
    branches: dict[str, int]  # the newest version of each branch
    tables: int  # the number of tables
    rows: int  # the number of their rows in this version


def write_copy(cursor: Cursor, path: Path) -> DatabaseCopy:
    """Write a copy of the newest state into a new file, and return what it has."""
    name = str(cursor.rows("SELECT current_database()")[0][0])
    cursor.execute(f"ATTACH {literal(str(path.absolute()))} AS {_COPY}")
    try:
        cursor.execute(f"COPY FROM DATABASE {quote(name)} TO {_COPY}")
        return _content(cursor, _COPY)
    finally:
        cursor.execute(f"DETACH {_COPY}")


def read_copy(path: Path, *, memory_limit: int | None = None) -> DatabaseCopy:
    """Read all values of a copy, and return what it has.

    Raises:
        DatabaseError: the file is damaged.
    """
    from app_framework.database.engine.duckdb import Engine

    engine = Engine(str(path), threads=1 if memory_limit else None, memory_limit=memory_limit)
    try:
        cursor = engine.cursor()
        name = str(cursor.rows("SELECT current_database()")[0][0])
        for schema, table in _list_tables(cursor, name):
            cursor.rows(f"SELECT max(hash(COLUMNS(*))) FROM {quote(schema)}.{quote(table)}")  # noqa: S608 (quoted)
        return _content(cursor, name)
    finally:
        engine.close()


def _content(cursor: Cursor, name: str) -> DatabaseCopy:
    tables = tables_of(cursor, name)
    meta = f"{quote(name)}.{META}"
    version = cursor.count(f"SELECT coalesce(max(version), 0) FROM {meta}.versions")  # noqa: S608 (names are quoted)
    branches = cursor.rows(f"SELECT name, version FROM {meta}.branches ORDER BY name")  # noqa: S608
    if (META, "following") in _list_tables(cursor, name):  # copies of release 0.4 lack it
        following = f"SELECT name, greatest(version, {version}) FROM {meta}.following"  # noqa: S608
        branches = sorted([*branches, *cursor.rows(following)])
    return DatabaseCopy(
        version,
        {str(branch): int(str(number)) for branch, number in branches},
        len(tables),
        sum(cursor.count(f"SELECT count(*) FROM {quote(name)}.main.{quote(table)}") for table in tables),  # noqa: S608
    )


def _list_tables(cursor: Cursor, name: str) -> list[tuple[str, str]]:
    rows = cursor.rows(
        "SELECT schema_name, table_name FROM duckdb_tables() WHERE database_name = ? ORDER BY ALL", [name]
    )
    return [(str(schema), str(table)) for schema, table in rows]
