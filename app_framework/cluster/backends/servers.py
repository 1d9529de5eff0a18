"""The nats-server processes of one node. They keep their ports, are restarted when they end, and stop with the node."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import logging
from collections.abc import Collection, Mapping
from pathlib import Path

from app_framework._internal.files.data_files import Evidence, delete_data
from app_framework.cluster.errors import brief
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.defaults import NATS_START_TIMEOUT_S
from app_framework.messaging.errors import NatsServerError
from app_framework.messaging.server import NatsServer, free_port, keep_running
from app_framework.messaging.server_config import NatsServerSettings, bracketed
from app_framework.security.tls import TlsFiles

_logger = logging.getLogger("app_framework.cluster.servers")

LOOPBACK = "127.0.0.1"
ROUTE_RETAINED_S = 10.0
"""The time for which an unlisted route is still dialled. A new server may run before the registry lists it."""
_TAKEN = "address already in use"


class ServerSet:
    """The servers of one node.

    Args:
        directory: the parent of the servers' folders.
        binary: the nats-server program.
        host: the address on which they listen.
        advertise: the host under which other nodes reach them.
        ports: the ports that they had before, by slot.
        tls: the files for encrypted routes. The clients, which are this node, then connect over loopback.
        start_timeout_s: the time for the start of a server.
        stream_bytes: the room that voting servers have for the streams of the application.
    """

    def __init__(
        self,
        directory: Path,
        binary: Path,
        host: str,
        advertise: str,
        ports: Mapping[str, int],
        tls: TlsFiles | None = None,
        start_timeout_s: float = NATS_START_TIMEOUT_S,
        stream_bytes: int = 0,
    ) -> None:
        self._stream_bytes = stream_bytes
        self._directory = directory
        self._binary = binary
        self._host = host
        self._client_host = host if tls is None else LOOPBACK
        self._tls = tls
        self._advertise = advertise
        self._start_timeout_s = start_timeout_s
        self._servers: dict[str, NatsServer] = {}
        self._watches: dict[str, asyncio.Task[None]] = {}
        self._unlisted_since_s: dict[str, float] = {}
        self.ports = dict(ports)

    def __getitem__(self, slot: str) -> NatsServer:
        return self._servers[slot]

    def __contains__(self, slot: str) -> bool:
        return slot in self._servers

    @property
    def names(self) -> Mapping[str, str]:
        """The name of the server in each slot."""
        return {slot: server.settings.name for slot, server in self._servers.items()}

    def route(self, slot: str) -> str:
        """Return the address ``host:port`` of a slot for other servers, whether its server runs or not."""
        return f"{bracketed(self._advertise)}:{self._port(f'{slot}.route')}"

    async def run(
        self,
        slot: str,
        name: str,
        *,
        cluster: str,
        credentials: NatsCredentials,
        routes: Collection[str],
        jetstream: bool,
        is_suspended: bool = False,
    ) -> NatsServer:
        """Run a server in a slot, unless it runs there already.

        If another process uses one of its stored ports by now, the server gets new ones. With `is_suspended`,
        the server takes the slot without running; see `suspend`.

        Raises:
            NatsServerError: the server does not start.
        """
        there = self._servers.get(slot)
        if there is not None and there.settings.name == name and there.running:
            return there
        await self.stop(slot)
        for last in (False, False, True):
            settings = NatsServerSettings(
                name,
                self._directory / name,
                credentials,
                cluster_name=cluster,
                host=self._client_host,
                client_port=self._port(f"{slot}.client"),
                route_port=self._port(f"{slot}.route"),
                route_host=self._host,
                route_tls=self._tls,
                route_advertise=self.route(slot),  # otherwise other servers use the source address of the connection
                routes=tuple(dict.fromkeys(routes)),
                jetstream=jetstream,
                stream_bytes=self._stream_bytes,
            )
            server = NatsServer(settings, self._binary)
            if is_suspended:
                self._servers[slot] = server
                return server
            try:
                await server.start(self._start_timeout_s)
            except NatsServerError as error:
                self._servers[slot] = server
                if last or _TAKEN not in error.reason:
                    raise
                _logger.warning(
                    "a port of NATS server %s is now in use, choosing other ports: %s", name, brief(error.reason)
                )
                for port in ("client", "route"):
                    self.ports.pop(f"{slot}.{port}", None)
            else:
                break
        self._servers[slot] = server
        self._watches[slot] = self._watching(slot, server)
        return server

    async def restart(self, slot: str) -> None:
        """Stop the server in a slot and start it again."""
        server = self._servers[slot]
        await self.suspend(slot)
        try:
            await server.start(self._start_timeout_s)
        finally:
            if server.pid is not None:  # otherwise it has never run
                self._watches[slot] = self._watching(slot, server)  # which starts it again if it did not start now

    async def suspend(self, slot: str) -> None:
        """Stop the server in a slot until `restart`. It keeps the slot and its folder."""
        server = self._servers[slot]
        try:
            await self.stop(slot)
        finally:
            self._servers[slot] = server

    def reload(self) -> None:
        """Let all servers read their certificate again.

        After a reload, a server without JetStream no longer passes on requests to the API of the voting ones. It has
        no data, so it is ended instead, and its watch starts it again.
        """
        for server in tuple(self._servers.values()):
            if server.settings.jetstream:
                server.reload()
            else:
                _logger.info("restarting NATS server %s for the new certificate", server.settings.name)
                server.kill()

    def prune_routes(self, listed: Collection[str]) -> None:
        """Stop dialling servers that are neither listed nor of this node. NATS would try it every second, for ever."""
        now_s = asyncio.get_running_loop().time()
        configured = {route for server in self._servers.values() for route in server.settings.routes}
        unlisted = configured - {*listed, *map(self.route, self._servers)}
        self._unlisted_since_s = {route: self._unlisted_since_s.get(route, now_s) for route in unlisted}
        gone = {route for route, since_s in self._unlisted_since_s.items() if now_s >= since_s + ROUTE_RETAINED_S}
        for server in (server for server in self._servers.values() if server.settings.jetstream):  # see `reload`
            with contextlib.suppress(OSError):  # the disk is full; the next call tries again
                server.dial_only(configured - gone)

    async def stop(self, slot: str) -> None:
        """Stop the server in a slot, if there is one."""
        watch = self._watches.pop(slot, None)
        if watch is not None:
            watch.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await watch
        server = self._servers.pop(slot, None)
        if server is not None:
            await server.stop()

    async def close(self) -> None:
        """Stop all servers, voting servers first."""
        for slot in sorted(self._servers, key=lambda slot: slot == "messenger"):
            await self.stop(slot)

    def sweep(self) -> None:
        """Delete the folders of all servers that do not run. Call it when the cluster decides without them."""
        keep = {server.settings.name for server in self._servers.values()}
        if self._directory.is_dir():
            for folder in self._directory.glob("*"):
                if folder.name not in keep and not (folder / "store.damaged").exists():  # quarantined by 0.3 to 0.5
                    with contextlib.suppress(OSError):  # the next sweep tries it again
                        delete_data(folder, Evidence("copied", folder.name))

    def _watching(self, slot: str, server: NatsServer) -> asyncio.Task[None]:
        """Start a task that watches a server. It does not belong to the context of the present request."""
        watch = keep_running(server, self._start_timeout_s)
        return asyncio.create_task(watch, name=f"nats-server-{slot}", context=contextvars.Context())

    def _port(self, slot: str) -> int:
        if slot not in self.ports:
            self.ports[slot] = free_port(
                set(self.ports.values()), self._client_host if slot.endswith(".client") else self._host
            )
        return self.ports[slot]
