"""Health indicators of messengers and NATS servers."""

from __future__ import annotations

from app_framework.boot import Health, HealthIndicator
from app_framework.messaging.connection import NatsSource
from app_framework.messaging.denials import describe_denials
from app_framework.messaging.messengers import Messengers
from app_framework.messaging.server_errors import list_server_errors


class MessagingHealth(HealthIndicator):
    """Reports UP while every messenger of the node is connected, and is denied no subject."""

    def __init__(self, messengers: Messengers) -> None:
        self._messengers = messengers

    async def health(self) -> Health:
        """Return the names of the messengers, which are connected, and the recent errors from their servers."""
        connected = {messenger.protocol: messenger.connected for messenger in self._messengers}
        lost = sorted(name for name, is_connected in connected.items() if not is_connected)
        details: dict[str, object] = {"default": self._messengers.default.protocol, "connected": connected}
        errors = [error for messenger in self._messengers for error in list_server_errors(messenger.bus)]
        if errors:
            details["serverErrors"] = errors
        if lost:
            reported = f"; the server reported: {errors[-1]}" if errors else ""
            return Health.down(f"not connected: {', '.join(lost)}{reported}", **details)
        problems = [problem for messenger in self._messengers if (problem := describe_denials(messenger.bus))]
        return Health.down("; ".join(problems), **details) if problems else Health.up(**details)


class NatsHealth(HealthIndicator):
    """Reports UP while no problem with the node's NATS servers is known."""

    def __init__(self, source: NatsSource) -> None:
        self._source = source

    async def health(self) -> Health:
        """Return the state of the node's own server, or the addresses of external ones."""
        from app_framework.messaging.nats_source import EmbeddedNats, ExternalNats

        if self._source.trouble:
            return Health.down(self._source.trouble)
        if isinstance(self._source, EmbeddedNats):
            server = self._source.server
            return Health.up(server=server.settings.name, version=server.version, pid=server.pid, url=server.client_url)
        return Health.up(servers=list(self._source.servers)) if isinstance(self._source, ExternalNats) else Health.up()
