"""The server of the PostgreSQL protocol."""

from __future__ import annotations

import asyncio
import hmac
import logging
import socket
import ssl
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeAlias

from app_framework.boot import Events, Lifecycle
from app_framework.boot.events import AddressBound
from app_framework.security.tls import RenewedCertificate, TlsFiles
from app_framework.sql_endpoint import defaults
from app_framework.sql_endpoint.errors import INTERRUPTED, TOO_MANY_CONNECTIONS, SqlError
from app_framework.web.errors import PortInUseError
from app_framework.web.serving.server import PHASE, bind, in_url

if TYPE_CHECKING:  # every node imports this module, and only those that listen need the libraries of the others
    from app_framework.sql_endpoint.protocol.connection import ConnectionList, SqlConnection
    from app_framework.sql_endpoint.protocol.startup import CancelRequest

_logger = logging.getLogger("app_framework.sql_endpoint.server")

Connect: TypeAlias = "Callable[[asyncio.StreamReader, asyncio.StreamWriter, ConnectionList], SqlConnection]"

CANCEL_WAIT_S = 1.0
"""Seconds that interrupted statements have to clean up when the server stops."""


class SqlServer(Lifecycle):
    """Serves the PostgreSQL protocol on one port.

    Args:
        connect: returns the connection to a new client of the server.
        events: publishes the address.
        address: the address to listen on.
        port: 0 takes any free one.
        may_move: whether to take a free port if `port` is in use.
        connections_max: the most users that are connected, and the most clients that are logging in.
        drain_s: the time that running statements have when the server stops.
        tls: the files of its certificate; None without encryption.

    Attributes:
        url: the URL of the server, None while it does not listen.
        tls: the certificate for new connections.
    """

    phase = PHASE

    def __init__(
        self,
        connect: Connect,
        events: Events,
        *,
        address: str = "127.0.0.1",
        port: int = defaults.PORT,
        may_move: bool = False,
        connections_max: int = defaults.CONNECTIONS_MAX,
        drain_s: float = 30.0,
        tls: TlsFiles | None = None,
    ) -> None:
        self.url: str | None = None
        self.tls: ssl.SSLContext | None = None
        self._connect = connect
        self._events = events
        self._address = address
        self._port = port
        self._may_move = may_move
        self._connections_max = connections_max
        self._drain_s = drain_s
        self._tls_files = tls
        self._server: asyncio.Server | None = None
        self._open: dict[SqlConnection, asyncio.Task[None]] = {}
        self._logging_in: dict[SqlConnection, None] = {}  # the oldest first

    @property
    def port(self) -> int:
        """The port. The real one replaces port 0 when the server listens."""
        return self._port

    @property
    def connections(self) -> int:
        """The number of connected users."""
        return len(self._open) - len(self._logging_in)

    @property
    def running(self) -> int:
        """The number of connected users whose statement is being answered."""
        return sum(not connection.is_idle for connection in self._open if connection not in self._logging_in)

    async def start(self) -> None:
        """Start to listen.

        Raises:
            PortInUseError: if another process uses the port.
            TlsFileError: if the certificate cannot be used.
        """
        if self._tls_files is not None:
            self.tls = RenewedCertificate(self._tls_files).context
        listener = self._bind()
        self._port = listener.getsockname()[1]
        self._server = await asyncio.get_running_loop().create_server(lambda: _Protocol(self._serve), sock=listener)
        self.url = f"postgresql://{in_url(self._address)}:{self._port}"
        await self._events.publish(AddressBound("postgresql", self.url, self._address))

    async def stop(self) -> None:
        """Accept no more connections, wait a limited time for running statements, and end the rest."""
        if self._server is None:
            return
        self._server.close()
        for connection in tuple(self._open):
            connection.end()
        await self._wait(self._drain_s)
        for connection in tuple(self._open):
            connection.end(at_once=True)
        await self._wait(CANCEL_WAIT_S)
        for task in self._open.values():
            task.cancel()
        await self._wait(CANCEL_WAIT_S)
        self._server = self.url = None

    def admit(self, connection: SqlConnection) -> None:
        """Count a connection whose user has logged in.

        Raises:
            SqlError: there are too many.
        """
        if self.connections >= self._connections_max:
            limit = f"{self._connections_max} connections (sql-endpoint.max-connections)"
            raise SqlError(f"There are already {limit}.", TOO_MANY_CONNECTIONS, "Close some, or use a pool.")
        self._logging_in.pop(connection, None)

    def cancel(self, request: CancelRequest) -> None:
        """Cancel the present statement of the connection that has a key. Nothing reveals whether there is one."""
        for connection in tuple(self._open):
            key = connection.key
            if key.process == request.process and hmac.compare_digest(key.secret, request.secret):
                connection.interrupt(SqlError("The statement was cancelled.", INTERRUPTED))

    def _bind(self) -> socket.socket:
        try:
            return bind(self._address, self._port, "sql-endpoint")
        except PortInUseError:
            if not self._may_move:
                raise
        listener = bind(self._address, 0, "sql-endpoint")
        _logger.warning(
            "port %d is in use, so the SQL endpoint listens on port %d. Set sql-endpoint.port to get the same port at "
            "every start",
            self._port,
            listener.getsockname()[1],
        )
        return listener

    def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> SqlConnection:
        connection = self._connect(reader, writer, self)
        if len(self._logging_in) >= self._connections_max:
            next(iter(self._logging_in)).abort()  # clients that never log in must not keep out others
        self._logging_in[connection] = None
        self._open[connection] = asyncio.create_task(self._run(connection), name="sql-connection")
        return connection

    async def _run(self, connection: SqlConnection) -> None:
        try:
            await connection.serve()
        finally:
            connection.abort()
            self._logging_in.pop(connection, None)
            del self._open[connection]

    async def _wait(self, seconds: float) -> None:
        if self._open:
            await asyncio.wait(self._open.values(), timeout=seconds)

    def __repr__(self) -> str:
        return f"<SqlServer {self.url or 'not listening'}>"


class _Protocol(asyncio.StreamReaderProtocol):
    """Notifies a connection that its client has left, also while a statement runs."""

    def __init__(self, serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], SqlConnection]) -> None:
        super().__init__(asyncio.StreamReader(), self._connect)
        self._serve = serve
        self._connection: SqlConnection | None = None

    def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connection = self._serve(reader, writer)

    def eof_received(self) -> bool:
        self._leave()
        return bool(super().eof_received())

    def connection_lost(self, exc: Exception | None) -> None:
        self._leave()
        super().connection_lost(exc)

    def _leave(self) -> None:
        if self._connection is not None:
            self._connection.leave()
