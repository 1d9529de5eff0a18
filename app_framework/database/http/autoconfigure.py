"""Connects the analytic database to the web server."""

from __future__ import annotations

from app_framework.boot import auto_configuration, bean, on_component
from app_framework.security import DataUse
from app_framework.web.app import WebApp
from app_framework.web.route_sets import Routes, import_later

DATA_USE = {
    DataUse.NOTHING: ["GET /database/branches"],
    DataUse.CHANGES_TABLE: ["POST /database/tables/{table}/delete", "POST /database/tables/{table}/rows"],
    DataUse.CHANGES_BRANCHES: [
        "POST /database/branches",
        "DELETE /database/branches/{name}",
        "POST /database/branches/{name}/fast-forward",
    ],
}


@auto_configuration(
    on_component(WebApp), on_component("app_framework.database:Database"), after=["database", "web"], order=1
)
class DatabaseHttpAutoConfiguration:
    """Serves the analytic database over HTTP."""

    @bean(order=-1)
    def database_routes(self) -> Routes:
        """Routes of `/database`."""
        return Routes(
            import_later("app_framework.database.http.routes:router", ("/database",)),
            ("database", "Insert and delete rows, each time as one commit with a version; branches."),
            data_use=DATA_USE,
        )
