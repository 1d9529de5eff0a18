"""Keeps migrations on SQLite from deleting rows, and from leaving references, views or triggers broken."""

# ruff: noqa: S608 - all names in statements are quoted

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from sqlalchemy import Connection, NullPool, create_engine, event

from app_framework.sql.errors import MigrationError
from app_framework.sql.migrations.applied import VERSION_TABLE
from app_framework.sql.migrations.sql_text import quote

_READS = ("SELECT", "BEGIN", "COMMIT", "PRAGMA DATABASE_LIST", "PRAGMA MAIN.", "PRAGMA TEMP.", "EXPLAIN")


@contextmanager
def suspend_foreign_keys(connection: Connection) -> Iterator[None]:
    """Switch foreign keys off, because dropping a table to rebuild it would run `ON DELETE CASCADE`.

    SQLite ignores the switch inside of a transaction. The connection is closed afterwards, so nobody else gets it.
    """
    _query(connection, "PRAGMA foreign_keys = OFF")
    try:
        yield
    finally:
        connection.invalidate()


def check_before_commits(connection: Connection) -> None:
    """Refuse each later commit that would leave more broken than is broken now."""
    known = _find_damage(connection)

    @event.listens_for(connection.engine, "commit")
    def check(_: Connection) -> None:
        if damage := _find_damage(connection) - known:
            found = "; ".join(text.replace("{rows}", f"{n} row{'s' * (n > 1)}") for text, n in damage.items())
            raise MigrationError(
                f"the migrations were rolled back, because afterwards {found}. Correct the rows or the migration; "
                "`ON DELETE` actions do not run during migrations on SQLite"
            )


def record_statements(connection: Connection, migrate: Callable[[Connection], None]) -> str:
    """Return the statements of migrations, from a run on a copy in memory that has the tables without their rows."""
    statements = ["PRAGMA foreign_keys = OFF", "BEGIN"]

    def record(sql: str) -> None:
        if not sql.lstrip().upper().startswith(("--", *_READS)):
            statements.append(sql.strip())

    with create_engine("sqlite://", poolclass=NullPool).connect() as copy:
        for name, sql in _query(connection, "SELECT name, sql FROM sqlite_master WHERE sql NOT NULL ORDER BY rowid"):
            if not name.startswith("sqlite_") and not _query(copy, "SELECT 1 FROM sqlite_master WHERE name = ?", name):
                _query(copy, sql)
            if name == VERSION_TABLE:
                for (version,) in _query(connection, f"SELECT version_num FROM {VERSION_TABLE}"):
                    _query(copy, f"INSERT INTO {VERSION_TABLE} VALUES (?)", version)
        copy.connection.set_trace_callback(record)
        copy.begin()
        migrate(copy)
        copy.connection.set_trace_callback(None)  # closing the copy rolls it back
    return "".join(f"{statement};\n\n" for statement in (*statements, "PRAGMA foreign_key_check", "COMMIT"))


def _find_damage(connection: Connection) -> Counter[str]:
    damage: Counter[str] = Counter()
    catalog = _query(connection, "SELECT type, name, tbl_name FROM sqlite_master")
    with_triggers = {table for kind, _, table in catalog if kind == "trigger"}
    for kind, name, _ in catalog:
        table = quote(name)
        subject = f"{kind} {name}"
        try:
            if kind == "view":
                _query(connection, f"EXPLAIN SELECT * FROM {table}")
            elif kind == "table":
                counts = "SELECT parent, count(*) FROM pragma_foreign_key_check(?) GROUP BY parent"
                for parent, rows in _query(connection, counts, name):
                    damage[f"a foreign key of {name} would find nothing in {parent} for {{rows}}"] = rows
                if name in with_triggers:  # SQLite compiles triggers together with the statements that fire them
                    subject = f"a trigger of {name}"
                    columns = [
                        quote(column) for (column,) in _query(connection, "SELECT name FROM pragma_table_info(?)", name)
                    ]
                    _query(connection, f"EXPLAIN INSERT INTO {table} DEFAULT VALUES")
                    _query(
                        connection,
                        f"EXPLAIN UPDATE {table} SET {', '.join(f'{column} = {column}' for column in columns)}",
                    )
                    _query(connection, f"EXPLAIN DELETE FROM {table}")
        except sqlite3.OperationalError as error:
            damage[f"{subject} would fail ({error})"] = 1
    return damage


def _query(connection: Connection, sql: str, *parameters: object) -> list[Any]:
    """Run a statement without letting SQLAlchemy begin a transaction."""
    if sql.startswith("EXPLAIN"):  # the driver caches statements, and SQLite does not compile these again by itself
        sql += f" -- {_query(connection, 'PRAGMA schema_version')}"
    with closing(connection.connection.cursor()) as cursor:
        cursor.execute(sql, parameters)
        return list(cursor.fetchall())
