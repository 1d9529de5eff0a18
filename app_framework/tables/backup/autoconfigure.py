"""Adds keyed tables to backups."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.backup.autoconfigure import UNSCHEDULED
from app_framework.backup.source import BackupSource
from app_framework.boot import auto_configuration, bean, on_component

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogStore
    from app_framework.documents.databases import DocumentDatabases
    from app_framework.tables.keyed_tables import KeyedTables

lazy_exports(
    globals(),
    {
        "app_framework.database.feeding.log_store": ["LogStore"],
        "app_framework.documents.databases": ["DocumentDatabases"],
        "app_framework.tables.keyed_tables": ["KeyedTables"],
    },
)


@auto_configuration(
    on_component("app_framework.tables.keyed_tables:KeyedTables"),
    on_component("app_framework.documents.databases:DocumentDatabases"),
    order=1,
)
class TableBackupAutoConfiguration:
    """Backs up keyed tables, and the document databases on which they build."""

    @bean(late=UNSCHEDULED)
    def document_backups(self, databases: DocumentDatabases, tables: KeyedTables) -> BackupSource:
        """Adds the document databases to backups. Some of them have the entries of tables."""
        from app_framework.tables.backup.source import DocumentBackupsWithTables

        return DocumentBackupsWithTables(databases, tables)

    @bean(late=UNSCHEDULED)
    def table_backups(
        self, databases: DocumentDatabases, tables: KeyedTables, log_store: LogStore | None
    ) -> BackupSource:
        """Adds the keyed tables to backups."""
        from app_framework.tables.backup.source import TableBackups

        return TableBackups(databases, tables, log_store)
