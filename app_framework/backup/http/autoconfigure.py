"""Connects backups to the web server."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import (
    auto_configuration,
    bean,
    on_component,
)
from app_framework.security import (
    AccessRule,
    DataUse,
    Role,
)
from app_framework.web.app import (
    Routes,
    WebApp,
    import_later,
)

if TYPE_CHECKING:
    pass

__getattr__, __dir__ = lazy_exports(globals())

ACCESS_RULES = (AccessRule("/backups/**", Role.ADMIN),)
DATA_USE = {
    DataUse.READS_EVERYTHING: [
        "GET /backups",
        "POST /backups/databases/{database}",
        "POST /backups/nodes/{node}",
        "GET,POST /backups/{kind}/{name}",
    ],
    DataUse.CHANGES_EVERYTHING: ["PUT /backups/{kind}/{name}"],
}


@auto_configuration(
    on_component(WebApp),
    on_component("app_framework.documents.databases:DocumentDatabases"),
    after=["backup", "documents-http", "web"],
    order=1,
)
class BackupHttpAutoConfiguration:
    """Serves backups over HTTP."""

    @bean
    def backup_routes(self) -> Routes:
        """Routes of `/backups`."""
        return Routes(
            import_later("app_framework.backup.http.routes:backups_router", ("/backups",)),
            ("backups", "Backups of everything in the cluster."),
            access_rules=ACCESS_RULES,
            data_use=DATA_USE,
        )
