"""The relational databases as a dry run sees them, which must not create or migrate one."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from typing import override

from sqlalchemy.exc import SQLAlchemyError

from app_framework.database.model.schema import Table
from app_framework.database.model.table_queries import TableQueries
from app_framework.errors import ServiceUnavailableError
from app_framework.sql.backup import find_sqlite_file
from app_framework.sql.database import DatabaseSettings
from app_framework.sql.errors import MissingMigrationsError
from app_framework.sql.migrations import Migrations

_logger = logging.getLogger(__name__)


class QueryPreview(TableQueries):
    """Reads the columns of the queries that the start will find as they are now.

    Args:
        queries: the queries, over databases that they do not change.
        unknown: the tables whose database the start may change first. A query that works now says nothing then.
    """

    def __init__(self, queries: TableQueries, unknown: Collection[str]) -> None:
        self.tables = queries.tables
        self.unknown = unknown
        self._queries = queries

    @override
    async def columns(self, tables: Sequence[Table]) -> Mapping[str, Mapping[str, str]]:
        return await self._queries.columns([table for table in tables if table.name not in self.unknown])


async def is_migrated_first(settings: DatabaseSettings, migrations: Migrations, migrate: str) -> bool:
    """Return whether the start may migrate a database, and warn of the migrations that have not run.

    Raises:
        MissingMigrationsError: the start would refuse the database.
        MigrationError: the start could not run its migrations.
    """
    section = settings.section
    file = find_sqlite_file(settings.url)
    try:
        if file is not None and not file.exists():
            missing = migrations.all()
        else:
            missing = await migrations.list_runnable() if migrate == "on-start" else await migrations.missing()
    except (SQLAlchemyError, ServiceUnavailableError, OSError) as error:
        reason = str(getattr(error, "orig", None) or error).strip().partition("\n")[0]
        _logger.warning(
            "the migrations of `%s` are not checked, because its database cannot be read: %s", section, reason
        )
        return migrate != "never"
    if not missing:
        return False
    if migrate == "check":
        raise MissingMigrationsError(section, missing)
    if migrate == "never":
        outcome = f"With `{section}.migrate: never`, the start does not run them, so the present columns are checked"
    else:
        outcome = "The start runs them first, which a dry run cannot do. For a full check, run `af migrate` before"
    _logger.warning("these migrations of `%s` have not run: %s. %s", section, ", ".join(missing), outcome)
    return migrate == "on-start"
