"""Queries of SQLite, which has no type for UUIDs."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from typing import Any, override

from sqlalchemy import Connection, MetaData, make_url, text, types

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal, quote
from app_framework.sql.copying.table_query import NO_TYPE, DescribedQuery, QueryColumn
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
        columns = dict(super().columns(connection))
        for name, traced in self._trace_types(connection).items():
            if name in columns and traced == "UUID" and not columns[name].is_refused:
                columns[name] = _UUID
            elif name in columns and traced == "BLOB":  # from SQLite 3.41 on, views say so for columns without a type
                columns[name] = QueryColumn(None, NO_TYPE)
        return columns

    def _mark_type(self, table: str, column: str, declared: str) -> str:
        """Return the type that a column gets in the copy of the schema, where only those without one are `BLOB`."""
        if (table.lower(), column.lower()) in self._uuids:
            return "UUID"
        if "BLOB" in declared.upper():
            return "BYTES"
        return literal(declared) if declared else ""

    def _trace_types(self, connection: Connection) -> dict[str, str]:
        """Return the marked type of each column. SQLite traces them through an empty copy of the schema."""
        listed = text("SELECT type, name, sql FROM sqlite_master WHERE type = 'view' OR type = 'table' AND rootpage")
        describe = text("SELECT name, type FROM pragma_table_xinfo(:table)")
        with closing(sqlite3.connect(":memory:")) as copy:
            for kind, table, sql in connection.execute(listed).all():
                if kind == "view":
                    copy.execute(sql)
                elif not table.startswith("sqlite_"):
                    columns = ", ".join(
                        f"{quote(name)} {self._mark_type(table, name, declared)}"
                        for name, declared in connection.execute(describe, {"table": table})
                    )
                    copy.execute(f"CREATE TABLE {quote(table)} ({columns})")
            with suppress(sqlite3.Error):  # the copy lacks virtual tables, and the functions of the application
                copy.execute(f"CREATE TEMP VIEW app_framework_columns AS {self.sql}")
                found = copy.execute("SELECT name, type FROM pragma_table_info('app_framework_columns')")
                return {name: declared.upper() for name, declared in found}
        return {}


def _is_uuid(kind: types.TypeEngine[Any]) -> bool:
    """Return whether a type of a model is PostgreSQL's `uuid`, also behind the decorators of libraries."""
    while isinstance(kind, types.TypeDecorator):
        kind = kind.load_dialect_impl(make_url("postgresql://").get_dialect()())
    return isinstance(kind, types.Uuid)
