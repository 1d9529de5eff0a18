"""Connects document databases to the web server."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.backup.autoconfigure import UNSCHEDULED
from app_framework.backup.source import BackupSource
from app_framework.boot import (
    ApplicationContext,
    auto_configuration,
    bean,
    on_component,
    on_missing_component,
    on_property,
)
from app_framework.cluster.http.autoconfigure import make_cluster_finder
from app_framework.documents.http.section import DatabasesSection
from app_framework.security import AccessRule, DataUse, Role
from app_framework.security.access_rule import READS
from app_framework.security.access_rules import ONLY_READ_BY_POST
from app_framework.security.lineage import Lineage
from app_framework.web.app import WebApp
from app_framework.web.route_sets import Direct, Later, Routes, import_later
from app_framework.web.studio.section import StudioSection

if TYPE_CHECKING:
    from fastapi import APIRouter
    from starlette.responses import Response

    from app_framework.backup.schedule import BackupSchedule
    from app_framework.database.feeding.table_feed import TableFeed
    from app_framework.documents.databases import DocumentDatabases
    from app_framework.documents.tasks.ongoing_task import TaskSource
    from app_framework.documents.tasks.table_tasks import TableTasks
    from app_framework.storage.autoconfigure import DocumentTables

lazy_exports(
    globals(),
    {
        "fastapi": ["APIRouter"],
        "starlette.responses": ["Response"],
        "app_framework.backup.schedule": ["BackupSchedule"],
        "app_framework.database.feeding.table_feed": ["TableFeed"],
        "app_framework.storage.autoconfigure": ["DocumentTables"],
        "app_framework.documents.databases": ["DocumentDatabases"],
        "app_framework.documents.tasks.ongoing_task": ["TaskSource"],
        "app_framework.documents.tasks.table_tasks": ["TableTasks"],
    },
)

DOCUMENTS = "app_framework.documents.databases:DocumentDatabases"
ACCESS_RULES = (
    AccessRule("/databases/**", Role.READER, READS),
    *(AccessRule(f"/databases/*/{path}", Role.READER, frozenset({"POST"})) for path in ONLY_READ_BY_POST),
    AccessRule("/databases", Role.ADMIN),
    AccessRule("/databases/*", Role.ADMIN),
    AccessRule("/databases/*/nodes/**", Role.ADMIN),
    AccessRule("/databases/*/settings/**", Role.ADMIN),
    AccessRule("/databases/*/tasks/**", Role.ADMIN),  # they send documents to other systems
)
DATA_USE = {
    DataUse.NOTHING: ["POST /databases"],
    DataUse.READS_NAMES: ["GET /databases"],
    DataUse.READS_DOCUMENTS: [
        "GET /databases/{database}",
        "GET /databases/{database}/attachments/{name:path}",
        "GET /databases/{database}/changes",
        "GET /databases/{database}/compare-exchange/{key:path}",
        "GET /databases/{database}/conflicts",
        "POST /databases/{database}/conflicts/{id:path}/try",
        "GET /databases/{database}/docs/{id:path}",
        "GET /databases/{database}/indexes",
        "GET,POST /databases/{database}/query",
        "GET /databases/{database}/replication",
        "GET /databases/{database}/revisions",
        "GET /databases/{database}/settings",
        "GET /databases/{database}/subscriptions",
        "GET /databases/{database}/subscriptions/{name}",
        "POST /databases/{database}/subscriptions/{name}/batch",
        "POST /databases/{database}/subscriptions/{name}/worker",
        "GET /databases/{database}/tasks",
        "GET /databases/{database}/tasks/{name}",
        "GET /databases/{database}/tasks/{name}/undelivered",
        "GET /databases/{database}/topology",
    ],
    DataUse.CHANGES_DOCUMENTS: [
        "DELETE /databases/{database}",
        "DELETE,PUT /databases/{database}/attachments/{name:path}",
        "POST /databases/{database}/bulk",
        "DELETE,PUT /databases/{database}/compare-exchange/{key:path}",
        "POST /databases/{database}/conflicts/{id:path}/resolve",
        "POST /databases/{database}/docs",
        "DELETE,PATCH,POST,PUT /databases/{database}/docs/{id:path}",
        "DELETE,POST /databases/{database}/nodes",
        "POST /databases/{database}/replication",
        "PUT /databases/{database}/replication/attachments/{hash}",
        "PUT /databases/{database}/settings",
        "POST /databases/{database}/subscriptions",
        "DELETE /databases/{database}/subscriptions/{name}",
        "DELETE,PUT /databases/{database}/tasks/{name}",
        "DELETE,POST /databases/{database}/tasks/{name}/undelivered",
        "POST /databases/{database}/transactions",
    ],
}
PAGE_DATA_USE = {
    DataUse.READS_NAMES: ["GET /studio/conflicts", "GET /studio/databases", "GET /studio/replication"],
    DataUse.READS_DOCUMENTS: [
        "GET /studio/databases/{database}",
        "GET /studio/databases/{database}/conflicts",
        "GET /studio/databases/{database}/conflicts/{id:path}",
        "GET /studio/databases/{database}/docs/{id:path}",
        "GET /studio/databases/{database}/new",
        "GET /studio/databases/{database}/tasks",
    ],
}


@auto_configuration(
    on_component(WebApp),
    on_component(DOCUMENTS),
    after=["documents", "tables-http", "web"],
    order=1,
    includes=[
        "app_framework.backup.autoconfigure:BackupAutoConfiguration",
        "app_framework.distribution.backup.autoconfigure:CubeBackupAutoConfiguration",
    ],
)
class DocumentsHttpAutoConfiguration:
    """Serves document databases over HTTP."""

    @bean
    def document_routes(self) -> Routes:
        """Routes of `/databases`."""
        return Routes(
            import_later("app_framework.documents.http.databases:databases_router", ("/databases",)),
            ("databases", "Document databases and their documents."),
            (Direct("GET", "/databases/{database}/docs/{id:path}", _import_document_reader),),
            access_rules=ACCESS_RULES,
            data_use=DATA_USE,
        )

    @bean
    def document_backup_routes(self) -> Routes:
        """The route that backs a database up on a node that has it."""
        return Routes(
            import_later("app_framework.documents.http.backups:router", ("/backups",)),
            access_rules=[AccessRule("/backups/**", Role.ADMIN)],
            data_use={DataUse.READS_EVERYTHING: ["POST /backups/databases/{database}"]},
        )

    @bean(on_missing_component("app_framework.tables.keyed_tables:KeyedTables"), late=UNSCHEDULED)
    def document_backups(self, databases: DocumentDatabases) -> BackupSource:
        """Adds the databases to the backups of a node without keyed tables, which bring their own source."""
        from app_framework.documents.backup.source import DocumentBackups

        return DocumentBackups(databases)

    @bean(on_property("backup.to"))
    def backup_tasks(self, schedule: BackupSchedule) -> TaskSource:
        """Lists the scheduled backups among the tasks of each database."""
        from app_framework.documents.backup.tasks import BackupTasks

        return BackupTasks(schedule)

    @bean
    def databases_pages(self, context: ApplicationContext) -> Routes:
        """The pages about document databases."""

        def make() -> APIRouter:
            from app_framework.documents.http.pages import databases_pages

            return databases_pages(context, make_cluster_finder(context))

        return Routes(
            Later(make, ("/studio/databases", "/studio/conflicts", "/studio/replication")),
            data_use=PAGE_DATA_USE,
            assets=Path(__file__).parent / "static",
        )

    @bean
    def databases_section(self, context: ApplicationContext) -> StudioSection:
        """The document databases on the Studio's start page."""

        def find() -> DocumentDatabases | None:
            if context.is_late(DOCUMENTS):
                return None
            from app_framework.documents.databases import DocumentDatabases

            return context[DocumentDatabases]

        return DatabasesSection(find)

    @bean
    def document_lineage(self, context: ApplicationContext) -> Lineage:
        """The document database that each analytic table follows."""
        feeds = _Feeds(context)
        return Lineage("table", "document database", functools.partial(feeds.list_followed, "documents"), feeds)

    @bean
    def entry_lineage(self, context: ApplicationContext) -> Lineage:
        """The keyed table that each analytic table follows."""
        feeds = _Feeds(context)
        return Lineage("table", "keyed table", functools.partial(feeds.list_followed, "table"), feeds)


def _import_document_reader() -> Callable[..., Awaitable[Response]]:
    from app_framework.documents.http.documents import read_directly

    return read_directly


class _Feeds:
    """Lists the feeds that fill analytic tables with documents or entries. Tasks add some while the node runs."""

    def __init__(self, context: ApplicationContext) -> None:
        self._context = context
        self._found: tuple[object, Sequence[DocumentTables | TableTasks]] = None, ()

    def __call__(self) -> list[TableFeed]:
        if self._found[0] is not (assembly := self._context.assembly):  # late components replace it
            self._found = assembly, self._find_owners()
        return [feed for owner in self._found[1] for feed in owner.feeds]

    def list_followed(self, setting: str, table: str) -> list[str]:
        """Return the database or keyed table that a setting in the source of an analytic table names."""
        sources = (feed.source_name for feed in self() if feed.table == table)
        return [source[setting].partition("/")[0] for source in sources if setting in source]

    def _find_owners(self) -> Sequence[DocumentTables | TableTasks]:
        if self._context.is_late(DOCUMENTS):
            return ()
        from app_framework.documents.tasks.table_tasks import TableTasks
        from app_framework.storage.autoconfigure import DocumentTables

        return [*self._context.all(DocumentTables), *self._context.all(TableTasks)]
