"""Direct streams: large payloads are sent over TCP connections of their own, and only a ticket is sent over the bus.

Above 1 MB, a message on the bus costs three to six times as much as TCP. The ticket contains host, port, and a random
token that is valid once and for a short time. The receiver sends the claim (magic, id, token). The sender responds with
frames, each after its length, with beats while there is no data, and finally with the number of frames or an error. A
broken connection can thus be distinguished from a complete payload.
"""

from __future__ import annotations

import asyncio
import json
import logging
import secrets
import struct
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Awaitable, Mapping
from contextlib import suppress
from contextvars import Context, copy_context
from dataclasses import KW_ONLY, dataclass, field
from hmac import compare_digest
from typing import Any

from app_framework._internal.system.event_loops import check_open
from app_framework.errors import FrameworkError, UserError
from app_framework.messaging import defaults
from app_framework.messaging.errors import DeadlineExceededError, MessengerError, RemoteError, StreamBrokenError
from app_framework.security.tls import RenewedCertificate, TlsFiles

ID_BYTES = 16
TOKEN_BYTES = 32


logger = logging.getLogger(__name__)

MAGIC = b"AFD1"
CLAIM_BYTES = len(MAGIC) + ID_BYTES + TOKEN_BYTES
TICKET_BYTES_MAX = 2_048
FRAME_BYTES_MAX = 1 << 20
ERROR_BYTES_MAX = 64 << 10
WINDOW_BYTES = 2 << 20

LENGTH = struct.Struct(">I")
COUNT = struct.Struct(">Q")
END = 0
BEAT = 0xFFFF_FFFF
ERROR = 0xFFFF_FFFE

BEAT_S = 1.0
CLAIM_TIMEOUT_S = 5.0
TLS_END_S = 1.0
"""The time in seconds that the sender has to confirm the end of an encrypted download."""
TLS_SENT_S = 3600.0
"""The same for the receiver, who may still have to read the end of the payload."""


class DirectStreams:
    """The TCP server of one messenger for large payloads. It starts with the first payload.

    Args:
        host: the address to listen on.
        port: the port to listen on; 0 for any free one.
        advertise: the host in tickets, if other nodes reach this one under another address.
        tickets_max: the maximum number of open tickets. The maximum number of connections is twice as high.
        ttl_s: the lifetime of a ticket in seconds.
        tls: the files with which nodes encrypt payloads and identify each other; None for payloads in plain.
    """

    def __init__(
        self,
        host: str = defaults.DIRECT_ADDRESS,
        port: int = 0,
        *,
        advertise: str = "",
        tickets_max: int = defaults.TICKETS_MAX,
        ttl_s: float = defaults.TICKET_LIFETIME_S,
        tls: TlsFiles | None = None,
    ) -> None:
        if host in {"", "0.0.0.0", "::"} and not advertise:  # noqa: S104 - it is refused here
            raise UserError(
                f"direct streams on {host or 'all addresses'!r} need the address that tickets name: advertise"
            )
        self.host = host
        self.port = port
        self.advertise = advertise or host
        self.connections_max = 2 * tickets_max
        self.payloads = PayloadTransfers(tickets_max=tickets_max, ttl_s=ttl_s)
        self._tls = tls
        self._server: asyncio.Server | None = None
        self._opening = asyncio.Lock()
        self._connections: set[asyncio.Task[None]] = set()

    async def open(self, chunks: AsyncIterable[bytes]) -> PendingPayload:
        """Prepare bytes for download, and return them with their ticket.

        Raises:
            TooManyTicketsError: when too many tickets are open.
            OSError: when the server cannot listen on the address.
        """
        await self._listen()
        payload, secret = self.payloads.add(chunks)
        ticket = {"host": self.advertise, "port": self.port, "id": payload.id.hex(), "token": secret.hex()}
        payload.ticket = json.dumps(ticket).encode()
        return payload

    async def finish(self, timeout_s: float) -> bool:
        """Wait for the running transfers. Return whether they have ended in time."""
        if not self._connections:
            return True
        _, running = await asyncio.wait(tuple(self._connections), timeout=timeout_s)
        return not running

    async def close(self) -> None:
        """Invalidate all tickets and abort all transfers."""
        self.payloads.clear()
        if self._server is not None:
            self._server.close()
        for connection in tuple(self._connections):
            connection.cancel()
        if self._connections:
            await asyncio.wait(self._connections)
        if self._server is not None:
            await self._server.wait_closed()
            self._server = None

    def __repr__(self) -> str:
        state = f"on {self.host}:{self.port}" if self._server is not None else "not open yet"
        return f"<DirectStreams {state}, {len(self.payloads)} tickets>"

    async def _listen(self) -> None:
        async with self._opening:
            if self._server is None:
                options: Mapping[str, Any] = {}
                if self._tls is not None:
                    options = {"ssl": RenewedCertificate(self._tls).context, "ssl_shutdown_timeout": TLS_SENT_S}
                self._server = await asyncio.start_server(self._accept, self.host, self.port, **options)
                self.port = self._server.sockets[0].getsockname()[1]

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._connections.add(task)
        try:
            if len(self._connections) > self.connections_max:
                return  # the receiver sees a connection that ended early
            payload = await self._admit(reader)
            if payload is not None:
                await _send_while_wanted(payload, reader, writer)
        except OSError as error:
            logger.debug("a direct stream was cut: %s", error)
        except asyncio.CancelledError:
            writer.transport.abort()  # by `close`; data that the receiver does not read would keep it open
        finally:
            try:
                await _hang_up(writer)
            finally:
                self._connections.discard(task)

    async def _admit(self, reader: asyncio.StreamReader) -> PendingPayload | None:
        """Return the payload that a connection claims, or None for an invalid claim, which receives no response."""
        try:
            async with asyncio.timeout(CLAIM_TIMEOUT_S):
                claim = await reader.readexactly(CLAIM_BYTES)
        except TimeoutError, asyncio.IncompleteReadError:
            return None
        if claim[: len(MAGIC)] != MAGIC:
            return None
        return self.payloads.take(claim[len(MAGIC) : -TOKEN_BYTES], claim[-TOKEN_BYTES:])


async def _hang_up(writer: asyncio.StreamWriter) -> None:
    writer.close()
    try:
        with suppress(OSError):
            await writer.wait_closed()
    except asyncio.CancelledError:
        writer.transport.abort()  # only now: a transport that has closed by itself can fail here
        raise


async def _send_while_wanted(
    payload: PendingPayload, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Send the payload in the context of its producer, until it is complete or the receiver disconnects."""
    loop = asyncio.get_running_loop()
    sender = loop.create_task(_send(payload, writer), context=payload.context)
    payload.sender = sender
    gone = loop.create_task(reader.read(1))  # the receiver sends nothing more, so this ends when it disconnects
    try:
        await asyncio.wait({sender, gone}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        gone.cancel()
        sender.cancel()
        await asyncio.wait({sender, gone})
        payload.end()


async def _send(payload: PendingPayload, writer: asyncio.StreamWriter) -> None:
    """Send the whole payload, followed by its end or an error."""
    writer.transport.set_write_buffer_limits(high=WINDOW_BYTES)
    beats = asyncio.get_running_loop().create_task(_send_beats(writer))
    frames = 0
    try:
        async for chunk in payload.chunks:
            for at in range(0, len(chunk), FRAME_BYTES_MAX):
                part = chunk if len(chunk) <= FRAME_BYTES_MAX else chunk[at : at + FRAME_BYTES_MAX]
                check_open(writer)
                writer.writelines((LENGTH.pack(len(part)), part))
                await writer.drain()
                frames += 1
        check_open(writer)
        writer.write(LENGTH.pack(END) + COUNT.pack(frames))
        await writer.drain()
    except OSError as error:
        logger.debug("the reader of a direct stream is gone: %s", error)
    except Exception as error:
        await _send_error(error, writer)
    finally:
        beats.cancel()


async def _send_beats(writer: asyncio.StreamWriter) -> None:
    while True:
        await asyncio.sleep(BEAT_S)
        if not writer.is_closing() and writer.transport.get_write_buffer_size() == 0:
            writer.write(LENGTH.pack(BEAT))


async def _send_error(error: Exception, writer: asyncio.StreamWriter) -> None:
    """Send an error: code and message of our own errors, only the class of all others. Services do the same."""
    code = "INTERNAL"
    detail = f"{type(error).__name__} in the producer of a direct stream"
    if isinstance(error, UserError | FrameworkError):
        code = error.code
        detail = str(error)
    else:
        logger.error("the producer of a direct stream failed", exc_info=error)
    body = json.dumps({"code": code, "detail": detail[:2_000]}).encode()
    with suppress(OSError):
        check_open(writer)
        writer.write(LENGTH.pack(ERROR) + LENGTH.pack(len(body)) + body)
        await writer.drain()


async def download_directly(
    ticket: bytes, *, timeout_s: float, idle_s: float, tls: TlsFiles | None = None
) -> AsyncGenerator[bytes]:
    """Download the payload that belongs to a ticket of `DirectStreams`.

    Args:
        ticket: the ticket, as received in a message.
        timeout_s: the time limit for the whole download.
        idle_s: the time limit for each frame.
        tls: the files with which nodes encrypt payloads and identify each other; None for payloads in plain.

    Raises:
        BadTicketError: when the ticket is invalid.
        StreamBrokenError: when the sender cannot be reached, the ticket was used or has expired, or the connection
            broke.
        RemoteError: when the producer failed.
        DeadlineExceededError: when the download takes too long.
    """
    host, port, claim = _read_ticket(ticket)
    address = f"{host}:{port}"
    wait = _TimeLimits(address, timeout_s, idle_s)
    options: Mapping[str, Any] = (
        {"ssl": tls.client_context(), "ssl_shutdown_timeout": TLS_END_S} if tls is not None else {}
    )
    try:
        reader, writer = await wait.within(asyncio.open_connection(host, port, limit=WINDOW_BYTES, **options))
    except OSError as error:
        raise StreamBrokenError(address, f"it cannot be reached ({error.strerror or error})") from error
    try:
        check_open(writer)
        writer.write(claim)
        async for chunk in _frames(reader, wait):
            yield chunk
    except (asyncio.IncompleteReadError, OSError) as error:
        raise StreamBrokenError(address, "the connection ended early, or the ticket is used up") from error
    finally:
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()


async def _frames(reader: asyncio.StreamReader, wait: _TimeLimits) -> AsyncIterator[bytes]:
    frames = 0
    while (chunk := await wait.within(_read_frame(reader, wait.address, frames))) is not None:
        if chunk:
            frames += 1
            yield chunk


async def _read_frame(reader: asyncio.StreamReader, address: str, frames: int) -> bytes | None:
    """Return the next frame, which is empty for a beat, or None at the end of the payload."""
    (length,) = LENGTH.unpack(await reader.readexactly(4))
    if length == END:
        (sent,) = COUNT.unpack(await reader.readexactly(8))
        if sent != frames:
            raise StreamBrokenError(address, f"{sent} frames were sent, but {frames} received")
        return None
    if length == ERROR:
        raise await _read_error(reader, address)
    if length > FRAME_BYTES_MAX and length != BEAT:
        raise StreamBrokenError(address, f"a frame has {length:,} bytes, and the limit is {FRAME_BYTES_MAX:,}")
    return await reader.readexactly(length) if length != BEAT else b""


class _TimeLimits:
    """The time limits of a download: one for all of it, and one for each step."""

    def __init__(self, address: str, timeout_s: float, idle_s: float) -> None:
        self.address = address
        self._timeout_s = timeout_s
        self._idle_s = idle_s
        self._deadline_s = asyncio.get_running_loop().time() + timeout_s

    async def within[T](self, step: Awaitable[T]) -> T:
        """Return the result of a step. A timeout becomes the error for the limit that was exceeded."""
        until_s = min(asyncio.get_running_loop().time() + self._idle_s, self._deadline_s)
        try:
            async with asyncio.timeout_at(until_s):
                return await step
        except TimeoutError as late:
            if until_s == self._deadline_s:
                raise DeadlineExceededError(self.address, self._timeout_s) from late
            raise StreamBrokenError(self.address, f"nothing was received for {self._idle_s:g} s") from late


def _read_ticket(ticket: bytes) -> tuple[str, int, bytes]:
    if len(ticket) > TICKET_BYTES_MAX:
        raise BadTicketError(f"it has {len(ticket):,} bytes, and the limit is {TICKET_BYTES_MAX:,}")
    try:
        body = json.loads(ticket)
        host = str(body["host"])
        port = int(body["port"])
        payload_id = bytes.fromhex(body["id"])
        secret = bytes.fromhex(body["token"])
    except (ValueError, KeyError, TypeError) as error:
        raise BadTicketError("it does not name a host, a port, an id and a token") from error
    if len(payload_id) != ID_BYTES or len(secret) != TOKEN_BYTES or not 0 < port < 65_536:
        raise BadTicketError("its id, token or port has the wrong size")
    return host, port, MAGIC + payload_id + secret


async def _read_error(reader: asyncio.StreamReader, address: str) -> Exception:
    (length,) = LENGTH.unpack(await reader.readexactly(4))
    if length > ERROR_BYTES_MAX:
        return StreamBrokenError(address, "the producer failed, and its error message is too long")
    try:
        body = json.loads(await reader.readexactly(length))
        return RemoteError(address, str(body["code"]), str(body["detail"]))
    except ValueError, KeyError, TypeError:
        return StreamBrokenError(address, "the producer failed and gave no reason")


@dataclass(eq=False)
class TooManyTicketsError(MessengerError):
    """Raised when too many tickets are open."""

    code = "OVERLOADED"
    limit: int  # the limit `tickets_max`

    def __str__(self) -> str:
        return f"{self.limit:,} downloads are waiting already (`messaging.direct.max-tickets`); try again later"


@dataclass(eq=False)
class BadTicketError(UserError):
    """Raised when bytes are not a valid ticket."""

    reason: str  # the error

    def __str__(self) -> str:
        return f"invalid download ticket: {self.reason}"


class PendingPayload:
    """A payload that waits for its only download. It is one of `waiting` until that begins, or it ends without one."""

    def __init__(
        self, chunks: AsyncIterable[bytes], waiting: dict[bytes, PendingPayload], *, secret: bytes, context: Context
    ) -> None:
        self._waiting = waiting
        self.id = secrets.token_bytes(ID_BYTES)
        self.chunks = chunks
        self.context = context
        self.ticket = b""
        self.secret = secret
        self._ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.sender: asyncio.Task[None] | None = None
        self.expiry: asyncio.TimerHandle | None = None

    def stop_expiry(self) -> None:
        """Stop the expiry, because the download has begun and may take longer than the lifetime of a ticket."""
        if self.expiry is not None:
            self.expiry.cancel()

    def end(self) -> None:
        """Mark the payload as finished. Nothing more will be sent."""
        self._waiting.pop(self.id, None)
        self.stop_expiry()
        if not self._ended.done():
            self._ended.set_result(None)

    async def done(self) -> None:
        """Wait until the payload was sent or has expired."""
        await asyncio.shield(self._ended)

    async def withdraw(self) -> None:
        """Stop sending, or make the ticket invalid."""
        self.end()
        if self.sender is not None and self.sender is not asyncio.current_task():
            self.sender.cancel()
            await asyncio.wait({self.sender})
        if (close := getattr(self.chunks, "aclose", None)) is not None:
            await close()


@dataclass(eq=False, repr=False)
class PayloadTransfers:
    """The payloads of one messenger with open tickets. Each ticket is valid once and for a limited time."""

    _: KW_ONLY
    tickets_max: int  # the maximum number of open tickets
    ttl_s: float  # the lifetime of a ticket in seconds
    _open: dict[bytes, PendingPayload] = field(default_factory=dict, init=False)

    def __len__(self) -> int:
        return len(self._open)

    def add(self, chunks: AsyncIterable[bytes]) -> tuple[PendingPayload, bytes]:
        """Add a payload, and return it with its token. It is produced in the context of the caller.

        Raises:
            TooManyTicketsError: when too many tickets are open.
        """
        if len(self._open) >= self.tickets_max:
            raise TooManyTicketsError(self.tickets_max)
        secret = secrets.token_bytes(TOKEN_BYTES)
        payload = PendingPayload(chunks, self._open, secret=secret, context=copy_context())
        self._open[payload.id] = payload
        payload.expiry = asyncio.get_running_loop().call_later(self.ttl_s, payload.end)
        return payload, secret

    def take(self, payload_id: bytes, secret: bytes) -> PendingPayload | None:
        """Remove and return a payload if the token is right. A wrong token changes nothing."""
        payload = self._open.get(payload_id)
        if payload is None or not compare_digest(payload.secret, secret):
            return None
        del self._open[payload_id]
        payload.stop_expiry()
        return payload

    def clear(self) -> None:
        """Remove all payloads."""
        for payload in tuple(self._open.values()):
            payload.end()
