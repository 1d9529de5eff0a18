"""Connects keyed tables to the web server."""

from __future__ import annotations

from pathlib import Path

from app_framework.boot import ApplicationContext, auto_configuration, bean, on_component
from app_framework.security import AccessRule, DataUse, Role
from app_framework.security.access_rule import READS
from app_framework.web.app import WebApp
from app_framework.web.route_sets import Routes, import_later

ACCESS_RULES = (
    AccessRule("/tables", Role.READER, READS),
    AccessRule("/tables", Role.ADMIN),
    AccessRule("/tables/*", Role.READER, READS),
    AccessRule("/tables/*", Role.ADMIN),
)
DATA_USE = {
    DataUse.NOTHING: ["POST /tables"],
    DataUse.READS_NAMES: ["GET /tables"],
    DataUse.READS_ENTRIES: [
        "GET /tables/{table}",
        "GET /tables/{table}/conflicts",
        "GET /tables/{table}/entries",
        "GET /tables/{table}/entries/{key:path}",
        "GET /tables/{table}/partitions",
    ],
    DataUse.CHANGES_ENTRIES: [
        "DELETE /tables/{table}",
        "POST /tables/{table}/cas",
        "DELETE,POST,PUT /tables/{table}/entries/{key:path}",
        "POST /tables/{table}/operations",
        "POST /tables/{table}/purge",
        "POST /tables/{table}/restore",
        "POST /tables/{table}/streams/{stream}",
    ],
}
PAGE_DATA_USE = {DataUse.READS_NAMES: ["GET /studio/tables"]}


@auto_configuration(
    on_component(WebApp),
    on_component("app_framework.tables.keyed_tables:KeyedTables"),
    after=["cluster-http", "tables", "web"],
    order=1,
    includes=["app_framework.tables.backup.autoconfigure:TableBackupAutoConfiguration"],
)
class TablesHttpAutoConfiguration:
    """Serves keyed tables over HTTP."""

    @bean
    def table_routes(self) -> Routes:
        """Routes of `/tables`. Those of the cluster's own collections come first."""
        return Routes(
            import_later("app_framework.tables.http.routes:router", ("/tables",)),
            ("tables", "Keyed tables and their entries."),
            access_rules=ACCESS_RULES,
            data_use=DATA_USE,
        )

    @bean
    def tables_page(self, context: ApplicationContext) -> Routes:
        """The page about keyed tables."""
        return Routes(
            import_later("app_framework.tables.http.pages:tables_page_router", ("/studio/tables",), context),
            data_use=PAGE_DATA_USE,
            assets=Path(__file__).parent / "static",
        )
