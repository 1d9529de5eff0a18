"""Queries of SQLite, which has no type for UUIDs."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from typing import Any, override

from sqlalchemy import Connection, MetaData, make_url, text, types

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal, quote
from app_framework.sql.copying.table_query import DescribedQuery, QueryColumn
from app_framework.sql.database import SqlDatabase

_UUID = QueryColumn(DataType.parse("uuid"))


class SqliteQuery(DescribedQuery):
    """A query of SQLite. Its UUIDs are copied as such, so that filters find them as they do with PostgreSQL.

    SQLAlchemy stores them without hyphens in a `CHAR(32)`. Only the models tell such a column from one with hashes.
    """

    def __init__(self, database: SqlDatabase, sql: str, models: Iterable[MetaData] = ()) -> None:
        super().__init__(database, sql)
        columns = (column for model in models for table in model.tables.values() for column in table.columns)
        self._uuids = {(column.table.name.lower(), column.name.lower()) for column in columns if _is_uuid(column.type)}

    @override
    def columns(self, connection: Connection) -> Mapping[str, QueryColumn]:
        columns = super().columns(connection)
        uuids = self._find_uuids(connection)
        return {name: _UUID if name in uuids and not column.is_refused else column for name, column in columns.items()}

    def _find_uuids(self, connection: Connection) -> set[str]:
        """Return the columns with UUIDs. SQLite traces them through an empty copy of the schema that declares them."""
        listed = text("SELECT type, name, sql FROM sqlite_master WHERE type = 'view' OR type = 'table' AND rootpage")
        describe = text("SELECT name, type FROM pragma_table_xinfo(:table)")
        with closing(sqlite3.connect(":memory:")) as copy:
            for kind, table, sql in connection.execute(listed).all():
                if kind == "view":
                    copy.execute(sql)
                elif not table.startswith("sqlite_"):
                    columns = ", ".join(
                        f"{quote(name)} {'UUID' if (table.lower(), name.lower()) in self._uuids else literal(declared)}"
                        for name, declared in connection.execute(describe, {"table": table})
                    )
                    copy.execute(f"CREATE TABLE {quote(table)} ({columns})")
            with suppress(sqlite3.Error):  # the copy lacks virtual tables, and the functions of the application
                copy.execute(f"CREATE TEMP VIEW app_framework_columns AS {self.sql}")
                found = copy.execute("SELECT name, type FROM pragma_table_info('app_framework_columns')")
                return {name for name, declared in found if declared.upper() == "UUID"}
        return set()


def _is_uuid(kind: types.TypeEngine[Any]) -> bool:
    """Return whether a type of a model is PostgreSQL's `uuid`, also behind the decorators of libraries."""
    while isinstance(kind, types.TypeDecorator):
        kind = kind.load_dialect_impl(make_url("postgresql://").get_dialect()())
    return isinstance(kind, types.Uuid)
