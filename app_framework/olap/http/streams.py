"""The clients connected to `WS /cubes/{cube}/stream`, and the continuous queries that they share.

Everything is created with the first connection, so that a node without continuous queries has no cost.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.shared_places import NoPlaceError, SharedPlaces
from app_framework._internal.system.machine import raise_file_limit
from app_framework.boot import Lifecycle, Metrics
from app_framework.errors import UserError
from app_framework.olap.http.stream_settings import StreamSettings
from app_framework.web.access import access_of, principal_of
from app_framework.web.errors import StoppingError, TooManyFollowedError
from app_framework.web.serving.server import PHASE as SERVER_PHASE

if TYPE_CHECKING:
    from starlette.websockets import WebSocket

    from app_framework.olap import Manager
    from app_framework.olap.continuous.service import ContinuousQueries, FollowLimits
    from app_framework.olap.http.stream_socket import Encoder, StreamSocket

STOP_S = 2.0
"""Seconds that clients have to close their connections when the node stops."""

FILES_PER_CONNECTION = 7
"""A page holds its WebSocket, and for a while after each load the six connections that a browser opens to a host."""
OTHER_FILES = 1_024


@dataclass(eq=False, repr=False)
class CubeStreams(Lifecycle):
    """Serves the continuous queries of a node."""

    phase = SERVER_PHASE + 1
    """Stops before the server, so that clients receive the reason."""

    manager: Callable[[], Manager]  # returns the manager that queries the cubes. It is called on first use
    settings: StreamSettings  # the limits of connections
    limits: Callable[[], FollowLimits]  # returns the limits of continuous queries. It is called on first use
    _queries: ContinuousQueries | None = field(default=None, init=False)
    _encoder: Encoder | None = field(default=None, init=False)
    _sockets: SharedPlaces[StreamSocket] = field(default_factory=SharedPlaces, init=False)
    _stopping: bool = field(default=False, init=False)

    @property
    def queries(self) -> ContinuousQueries:
        """The continuous queries of all clients."""
        if self._queries is None:
            from app_framework.olap.continuous.service import ContinuousQueries

            self._queries = ContinuousQueries(self.manager(), self.limits())
        return self._queries

    @property
    def connections(self) -> int:
        """The number of connected clients."""
        return len(self._sockets)

    @property
    def registered(self) -> int:
        """The number of queries of all clients. Equal queries of several clients are counted for each of them."""
        return sum(len(socket) for socket in self._sockets)

    async def serve(self, websocket: WebSocket, cube: str) -> None:
        """Serve one client of one cube until it disconnects."""
        from app_framework.olap.http.signals import identify_process
        from app_framework.olap.http.stream_socket import Encoder, StreamSocket
        from app_framework.web.problems import problem_of, refuse_websocket

        try:
            manager = self.manager().seen_by(principal_of(websocket))
            manager.cube(cube)
            if self._stopping:
                raise StoppingError
            if self._encoder is None:
                self._encoder = Encoder(identify_process(manager))
            socket = StreamSocket(websocket, cube, manager, self.queries, self.settings, self._encoder)
            self._add(socket)
        except (UserError, TooManyFollowedError, StoppingError) as error:
            await refuse_websocket(websocket, problem_of(error))
            return
        try:
            await socket.serve()
        finally:
            self._sockets.discard(socket)

    def _add(self, socket: StreamSocket) -> None:
        try:
            evicted = self._sockets.add(socket, access_of(socket.websocket).holder, self.settings.connections_max)
        except NoPlaceError as error:
            share = "half of " if error.is_of_viewers else ""
            what = "connections of viewers" if error.is_of_viewers else "connections"
            raise TooManyFollowedError(what, error.limit, f"{share}server.streams.max-connections") from None
        if evicted is not None:
            evicted.evict()

    async def start(self) -> None:
        """Permit enough open files. The first connection creates everything else."""
        raise_file_limit(OTHER_FILES + FILES_PER_CONNECTION * self.settings.connections_max)
        self._stopping = False

    async def stop(self) -> None:
        """Close all connections because the node stops."""
        self._stopping = True
        if self._sockets:
            closing = [asyncio.ensure_future(socket.go_away()) for socket in self._sockets]
            await asyncio.wait(closing, timeout=STOP_S)
        if self._queries is not None:
            await self._queries.close()
            self._queries = None

    def show(self, metrics: Metrics) -> None:
        """Register metrics about the queries and their cost."""
        meters: dict[str, tuple[str, Callable[[], float]]] = {
            "cube.streams.connections": ("Clients that follow queries.", lambda: self.connections),
            "cube.streams.queries": ("Queries that they follow.", lambda: self.registered),
            "cube.streams.asked": ("How often followed queries were run.", lambda: self._count("asked")),
            "cube.streams.skipped": ("Commits that changed no answer.", lambda: self._count("skipped")),
            "cube.streams.sent": ("Views, changes and versions that were sent.", lambda: self._count("notified")),
        }
        for name, (description, value) in meters.items():
            metrics.gauge(name, value, description)
        metrics.only_grow("cube.streams.asked", "cube.streams.skipped", "cube.streams.sent")

    def _count(self, name: str) -> int:
        return getattr(self._queries.counts, name) if self._queries is not None else 0

    def __repr__(self) -> str:
        return f"<CubeStreams {self.connections} connections, {self.registered} queries>"
