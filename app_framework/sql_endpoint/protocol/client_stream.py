"""The connection to one client as a stream of messages, with limits for what it sends and how long it takes."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from dataclasses import dataclass

from app_framework._internal.loopback import is_loopback
from app_framework._internal.system.event_loops import check_open
from app_framework.sql_endpoint import defaults
from app_framework.sql_endpoint.errors import PROTOCOL_VIOLATION, TOO_LARGE, SqlError
from app_framework.sql_endpoint.protocol.messages import malformed

STARTUP_BYTES_MAX = 10_000
"""The largest message of a client that has not logged in."""
FLUSH_BYTES = 64 * 1024
"""The size from which messages are not held back any more."""

WRITE_BYTES = 256 * 1024
"""The most bytes that are written at once. asyncio moves what is left of them after each part that a client takes."""
CLOSE_S = 1.0

_KINDS = frozenset(b"QPBDEHSCXFdcfp")
"""The kinds of messages of clients."""


@dataclass(frozen=True, slots=True)
class StreamLimits:
    """The limits of each connection."""

    message_bytes_max: int = defaults.MESSAGE_BYTES_MAX  # the largest message of a client
    send_timeout_s: float = (
        defaults.SEND_TIMEOUT_S
    )  # the time in which a client must receive something of what was sent


class ClientStream:
    """The messages from and to one client."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, limits: StreamLimits) -> None:
        self._reader = reader
        self._writer = writer
        self._limits = limits
        self._waiting: list[bytes | memoryview] = []
        self._waiting_bytes = 0
        connection = writer.get_extra_info("socket")
        if connection is not None:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

    @property
    def source(self) -> str:
        """The address of the client."""
        peer = self._writer.get_extra_info("peername")
        return str(peer[0]) if peer else ""

    @property
    def is_private(self) -> bool:
        """Whether nobody else can read the messages: they are encrypted, or stay on this machine."""
        return self._writer.get_extra_info("ssl_object") is not None or is_loopback(self.source)

    async def receive_startup(self) -> bytes:
        """Return the next message of a client that has not begun, which has no kind.

        Raises:
            SqlError: it is none of this protocol.
        """
        size = int.from_bytes(await self._reader.readexactly(4))
        if not 8 <= size <= STARTUP_BYTES_MAX:
            raise malformed()
        return await self._reader.readexactly(size - 4)

    async def receive(self, bytes_max: int | None = None) -> tuple[bytes, bytes]:
        """Return the kind and the body of the next message.

        Args:
            bytes_max: its largest size, if it is smaller than usual.

        Raises:
            SqlError: it is none of this protocol, or too large.
            IncompleteReadError: the client has left.
        """
        head = await self._reader.readexactly(5)
        size = int.from_bytes(head[1:]) - 4
        if head[0] not in _KINDS or size < 0:
            raise malformed()
        if bytes_max is not None and size > bytes_max:
            raise SqlError(f"The message has {size} bytes; {bytes_max} are possible here.", PROTOCOL_VIOLATION)
        if size > self._limits.message_bytes_max:
            limit = f"{self._limits.message_bytes_max} (sql-endpoint.max-message-size)"
            raise SqlError(f"The message has {size} bytes, more than {limit}.", TOO_LARGE)
        return head[:1], await self._reader.readexactly(size)

    async def start_tls(self, context: ssl.SSLContext) -> None:
        """Encrypt the connection.

        Raises:
            SqlError: the client has sent more before. Somebody on the way could have added it.
        """
        if self._reader._buffer:  # type: ignore[attr-defined]  # asyncio has no public way to it  # noqa: SLF001
            raise SqlError("Unencrypted data came after the request for TLS.", PROTOCOL_VIOLATION)
        check_open(self._writer)
        self._writer.write(b"S")
        await self._writer.start_tls(context)

    def send(self, *messages: bytes | memoryview) -> None:
        """Send messages with the next `flush`."""
        self._waiting += messages
        self._waiting_bytes += sum(map(len, messages))

    async def send_much(self, part: bytes | memoryview) -> None:
        """Send a part of a long result. It waits while the client reads slower than the parts come."""
        self.send(part)
        if self._waiting_bytes >= FLUSH_BYTES:
            await self.flush()

    async def flush(self) -> None:
        """Send what waits.

        Raises:
            ConnectionError: the client has left, or received nothing for too long.
        """
        data = memoryview(self._waiting[0] if len(self._waiting) == 1 else b"".join(self._waiting))
        self._waiting = []
        self._waiting_bytes = 0
        for begin in range(0, len(data), WRITE_BYTES):
            check_open(self._writer)
            self._writer.write(data[begin : begin + WRITE_BYTES])
            try:
                async with asyncio.timeout(self._limits.send_timeout_s):
                    await self._writer.drain()
            except TimeoutError:
                self.abort()
                raise ConnectionAbortedError("the client receives nothing") from None

    async def drop_rest(self) -> None:
        """Read what the client still sends after a refusal. Closing the connection at once would lose the reason."""
        if self._writer.can_write_eof() and not self._writer.is_closing():
            self._writer.write_eof()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_S):
                while await self._reader.read(FLUSH_BYTES):
                    pass

    async def close(self) -> None:
        """Close the connection when all is sent, but wait no longer than a moment."""
        self._writer.close()
        with contextlib.suppress(OSError):
            async with asyncio.timeout(CLOSE_S):
                await self._writer.wait_closed()

    def abort(self) -> None:
        """Close the connection at once."""
        self._writer.transport.abort()
