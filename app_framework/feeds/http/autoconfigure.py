"""Connects the streams of tables to the web server."""

from __future__ import annotations

from app_framework.boot import auto_configuration, bean, on_component
from app_framework.security import DataUse
from app_framework.web.app import WebApp
from app_framework.web.route_sets import Routes, import_later

DATA_USE = {
    DataUse.READS_EVERYTHING: ["GET /streams/{stream}/rejected"],
    DataUse.CHANGES_EVERYTHING: ["POST /streams/{stream}/dismiss", "POST /streams/{stream}/messages"],
}


@auto_configuration(
    on_component(WebApp),
    on_component("app_framework.feeds.streams.tables:StreamTables"),
    after=["stream-tables", "web"],
    order=1,
)
class StreamsHttpAutoConfiguration:
    """Serves the streams that tables follow over HTTP."""

    @bean(order=-1)
    def stream_routes(self) -> Routes:
        """Routes of `/streams`."""
        return Routes(
            import_later("app_framework.feeds.http.routes:router", ("/streams",)),
            ("streams", "Publish changes to a stream that tables follow; list and dismiss rejected messages."),
            data_use=DATA_USE,
        )
