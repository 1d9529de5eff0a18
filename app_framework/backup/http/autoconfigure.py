"""Connects backups to the web server."""

from __future__ import annotations

from app_framework.backup.autoconfigure import LAST
from app_framework.backup.source import BackupSource
from app_framework.boot import auto_configuration, bean, on_component
from app_framework.security import AccessRule, DataUse, Role
from app_framework.web.app import WebApp
from app_framework.web.route_sets import Routes, import_later

ACCESS_RULES = (AccessRule("/backups/**", Role.ADMIN),)
DATA_USE = {
    DataUse.READS_EVERYTHING: [
        "GET /backups",
        "POST /backups/nodes/{node}",
        "GET,POST /backups/{kind}/{name}",
    ],
    DataUse.CHANGES_EVERYTHING: ["PUT /backups/{kind}/{name}"],
}


@auto_configuration(
    on_component(WebApp),
    on_component(BackupSource),
    order=LAST,
)
class BackupHttpAutoConfiguration:
    """Serves backups over HTTP."""

    @bean
    def backup_routes(self) -> Routes:
        """Routes of `/backups`."""
        return Routes(
            import_later("app_framework.backup.http.routes:router", ("/backups",)),
            ("backups", "Backups of everything in the cluster."),
            access_rules=ACCESS_RULES,
            data_use=DATA_USE,
        )
