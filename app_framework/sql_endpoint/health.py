"""Health of the SQL endpoint."""

from __future__ import annotations

from app_framework.boot import Health, HealthIndicator, Lazy
from app_framework.sql_endpoint.protocol.server import SqlServer


class SqlEndpointHealth(HealthIndicator):
    """Reports the address and the number of connected users."""

    def __init__(self, server: Lazy[SqlServer]) -> None:
        self._server = server

    async def health(self) -> Health:
        """Return UP while the server listens."""
        if self._server.get().url is None:
            return Health.out_of_service("it does not listen")
        return Health.up(url=self._server.get().url, connections=self._server.get().connections)
