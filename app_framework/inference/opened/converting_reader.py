"""Lets inference read columns with their corrected types."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Mapping, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.rows import Row
from app_framework.database.database import Database
from app_framework.database.versions.history import LIST_VIEWED_TABLES, present_rows
from app_framework.inference.opened.conversions import Conversion
from app_framework.inference.profile import Reader

ColumnKey = tuple[str, str]
"""The names of a table and one of its columns."""


class ConvertingReader:
    """A reader for which columns have their corrected types, and each table has a `rowid`, which samples need."""

    def __init__(self, reader: Reader, conversions: Mapping[ColumnKey, Conversion], database: Database) -> None:
        self._reader = reader
        behind_views = {str(name) for (name,) in reader.rows(LIST_VIEWED_TABLES)} & database.tables.keys()
        views = []
        for name in sorted({*behind_views, *(table for table, _ in conversions)}):
            table = database.tables[name]
            values = [
                f"{conversions[name, column].write(quote(column))} AS {quote(column)}"
                if (name, column) in conversions
                else quote(column)
                for column in table.columns
            ]
            if "rowid" not in map(str.casefold, table.columns):
                values.append("rowid")
            stored = present_rows(table) if name in behind_views else f"main.{quote(name)}"
            views.append(f"{quote(name)} AS NOT MATERIALIZED (SELECT {', '.join(values)} FROM {stored})")
        self._views = ", ".join(views)

    def rows(self, sql: str, parameters: Sequence[object] = (), rows_max: int | None = None) -> list[Row]:
        """Return the rows of a query."""
        return self._reader.rows(f"WITH {self._views} FROM ({sql})" if self._views else sql, parameters, rows_max)
