"""The columns of the queries that tables copy, for a dry run, which must not create or migrate a database."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from typing_extensions import override

from app_framework.database.errors import ModelError
from app_framework.database.model.schema import Table
from app_framework.database.model.table_queries import TableQueries


class QueryPreview(TableQueries):
    """Reads the columns as they are before any migration.

    Args:
        queries: the queries, over databases that they do not change.
        migrated: the names of the tables whose database the start may migrate.

    Attributes:
        unknown: those of these tables whose query does not work yet.
    """

    def __init__(self, queries: TableQueries, migrated: Collection[str]) -> None:
        self.tables = queries.tables
        self.unknown: set[str] = set()
        self._queries = queries
        self._migrated = migrated

    @override
    async def columns(self, tables: Sequence[Table]) -> Mapping[str, Mapping[str, str]]:
        found = dict(await self._queries.columns([table for table in tables if table.name not in self._migrated]))
        for table in tables:
            if table.name in self._migrated:
                try:
                    found |= await self._queries.columns([table])
                except ModelError:
                    self.unknown.add(table.name)
        self.unknown |= {*self._migrated} - found.keys()
        return found
