"""The sources of NATS connections: a server of the node's own, or existing ones."""

from __future__ import annotations

import asyncio
import json
import logging
import secrets
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.files.disk import replace_file
from app_framework.messaging import defaults
from app_framework.messaging.connection import NatsConnection, ServerInfo, server_info
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.errors import NatsServerError
from app_framework.messaging.server import NatsServer, free_port, keep_running
from app_framework.messaging.server_binary import MESSAGING_VERSION, check_version
from app_framework.messaging.server_config import NatsServerSettings

_logger = logging.getLogger(__name__)

_KEY_BYTES = 32
STORING_NAME = "streams"
"""The name of a server with streams. Their folder has that name, so they stay when the node gets another one."""


@dataclass(eq=False, repr=False)
class EmbeddedNats:
    """The node's own nats-server. It starts and stops with the node, and is restarted when it ends unexpectedly.

    Port and key are created once and stored in the folder.
    """

    directory: Path  # the folder for the server, its port and its key
    binary: Path  # the nats-server program
    _: KW_ONLY
    name: str  # the name of the server
    port: int = 0  # the port for clients; 0 for a free one, which is then reused
    message_bytes_max: int = defaults.NATS_MESSAGE_BYTES_MAX  # the maximum size of a message
    stream_bytes: int = 0  # the room for declared streams; 0 for a server without JetStream
    _server: NatsServer | None = field(default=None, init=False)
    _tasks: BackgroundTasks = field(default_factory=lambda: BackgroundTasks("the nats-server"), init=False)

    async def start(self, timeout_s: float = defaults.NATS_START_TIMEOUT_S) -> None:
        """Start the server. If another process uses the stored port, a new one is chosen.

        Raises:
            NatsServerError: when it does not start.
        """
        stored = _StoredValues.read(self.directory / "embedded.json")
        port = self.port or stored.port or free_port()
        try:
            self._server = await self._started(stored, port, timeout_s)
        except NatsServerError as error:
            if self.port or "address already in use" not in error.reason:
                raise
            _logger.warning("port %d of the nats-server is in use now; another one is chosen", port)
            self._server = await self._started(stored, free_port({port}), timeout_s)
        self._tasks.start(keep_running(self._server, timeout_s), "restarts")

    async def stop(self) -> None:
        """Stop the server."""
        await self._tasks.stop()
        if self._server is not None:
            await self._server.stop()

    async def connection(self) -> NatsConnection:
        """Return the address and credentials of the server."""
        return self.server.connection()

    @property
    def server(self) -> NatsServer:
        """The server.

        Raises:
            NatsServerError: when it was not started.
        """
        if self._server is None:
            raise NatsServerError(self.name, "it was not started")
        return self._server

    @property
    def trouble(self) -> str:
        """The reason why the server does not run. It is empty if it runs."""
        if self._server is None or self._server.running:
            return ""
        return f"the nats-server exited and is restarting: {self._server.reason}"

    def __repr__(self) -> str:
        return f"<EmbeddedNats {self._server!r}>" if self._server else f"<EmbeddedNats {self.name!r} not started>"

    async def _started(self, stored: _StoredValues, port: int, timeout_s: float) -> NatsServer:
        settings = NatsServerSettings(
            STORING_NAME if self.stream_bytes else self.name,
            self.directory / "server",
            NatsCredentials.derive(stored.key),
            client_port=port,
            message_bytes_max=self.message_bytes_max,
            jetstream=bool(self.stream_bytes),
            stream_bytes=self.stream_bytes,
        )
        server = NatsServer(settings, self.binary)
        await server.start(timeout_s)
        _StoredValues(stored.key, port).write(self.directory / "embedded.json")
        return server


class ExternalNats:
    """Existing NATS servers, which the node does not run itself.

    Args:
        connection: the addresses and credentials.
        timeout_s: the time limit for a response, after which the node does not start.
        minimum: the oldest version that is accepted.
    """

    def __init__(
        self,
        connection: NatsConnection,
        *,
        timeout_s: float = defaults.NATS_CONNECT_TIMEOUT_S,
        minimum: tuple[int, int, int] = MESSAGING_VERSION,
    ) -> None:
        self._minimum = minimum
        self._connection = connection
        self._timeout_s = timeout_s

    async def connection(self) -> NatsConnection:
        """Return addresses and credentials, after checking them: one server accepts the user, and none is too old.

        Raises:
            NatsServerTooOldError: when a server is too old.
            NatsServerError: when no server responds.
            DisconnectedError: when the responding servers refuse the user.
        """
        responses = await asyncio.gather(
            *(server_info(url, self._timeout_s, login=self._connection) for url in self._connection.servers),
            return_exceptions=True,
        )
        for url, info in zip(self._connection.servers, responses, strict=True):
            if isinstance(info, ServerInfo):
                check_version(info.version, self._minimum, name=url)
        failures = [info for info in responses if isinstance(info, BaseException)]
        if len(failures) == len(responses):
            raise failures[0]
        for failure in failures:
            _logger.warning("%s", failure)
        return self._connection

    @property
    def servers(self) -> tuple[str, ...]:
        """The addresses of the servers."""
        return self._connection.servers

    @property
    def trouble(self) -> str:
        """An empty string, because the messenger reports problems with the connection to external servers."""
        return ""

    def __repr__(self) -> str:
        return f"<ExternalNats {', '.join(self._connection.servers)}>"


@dataclass(frozen=True, slots=True)
class _StoredValues:
    """The values that an embedded server keeps between starts."""

    key: bytes
    port: int = 0

    @classmethod
    def read(cls, path: Path) -> _StoredValues:
        """Return the stored values. New ones replace a damaged file, because only the server's own clients use them."""
        try:
            stored = json.loads(path.read_text(encoding="utf-8"))
            return cls(bytes.fromhex(stored["key"]), int(stored["client-port"]))
        except FileNotFoundError:
            pass
        except (OSError, ValueError, LookupError, TypeError) as error:
            _logger.warning("%s cannot be read and is replaced: %s", path, error)
        return cls(secrets.token_bytes(_KEY_BYTES))

    def write(self, path: Path) -> None:
        """Write the file, which contains a secret, and replace the old one only when it is complete."""
        replace_file(path, json.dumps({"key": self.key.hex(), "client-port": self.port}).encode(), is_durable=False)
