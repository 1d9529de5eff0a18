"""uvicorn as the framework runs it.

Signals, logging and lifespan stay with the framework. The head of a request is limited in size and time. The head of an
response is sent together with its body: uvicorn writes them separately, so that a client would wake up twice for a few
hundred bytes.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import socket
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, cast

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.server import ServerState

from app_framework._internal.concurrency.late_imports import import_in_thread, is_imported
from app_framework._internal.system.event_loops import is_uvloop
from app_framework.web.problems import Problem

_logger = logging.getLogger("app_framework.web.uvicorn_server")  # the name that users configure

TLS_RECORD = b"\x16"
"""The first byte of an encrypted connection. No HTTP request begins with it."""

LINGER_S = 1.0
"""Seconds for which the rest of a refused request is read and dropped. Closing the socket at once would lose the
response."""

HEAD = b"HTTP/1.1 "
TLS_END_S = 0.5
"""Seconds that a client has to confirm the end of a TLS connection."""

TOGETHER_BYTES_MAX = 64 * 1024
"""The longest body that is copied behind its head."""

HANDOVER_S = 1.0
"""Seconds that a new connection has for its request before a reload. Browsers open some that they never use."""

_WEBSOCKETS = "uvicorn.protocols.websockets.auto"


class OwnedUvicorn(uvicorn.Server):
    """A uvicorn server that the caller starts, stops and awaits.

    Args:
        config: the settings of uvicorn.
        recent: the connections that `hand_over` waits for.

    Attributes:
        listening: set when the server accepts connections.
    """

    def __init__(self, config: uvicorn.Config, recent: set[SingleRequest]) -> None:
        super().__init__(config)
        self._recent = recent
        self.listening = asyncio.Event()
        self._ending = asyncio.Event()
        # uvicorn would handle SIGTERM and raise it again at its end, so that no finalizer would run.
        self.capture_signals = contextlib.nullcontext  # type: ignore[method-assign,assignment]

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Accept connections."""
        await super().startup(sockets)
        self.listening.set()

    async def main_loop(self) -> None:
        """Refresh the header ``Date`` every second until `end`. uvicorn's own loop wakes an idle node ten times."""
        while not await self.on_tick(0):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._ending.wait(), 1)

    async def hand_over(self) -> None:
        """Accept no more connections, and wait for the requests of those just accepted, which `end` would drop."""
        loop = asyncio.get_running_loop()
        if self.started:
            for server in self.servers:
                if is_uvloop(loop):  # it accepts without a reader, and sets up each connection at once
                    server.close()
                else:
                    for listener in server.sockets:
                        loop.remove_reader(listener)
        until_s = loop.time() + HANDOVER_S
        while loop.time() < until_s:
            await asyncio.sleep(0.005)  # also the first time: an accepted socket gets its protocol in a later step
            if not self._recent and PlainOrEncrypted not in map(type, self.server_state.connections):
                return

    def end(self) -> None:
        """Let requests finish, then close all connections."""
        self.should_exit = True
        self._ending.set()


def owned(
    app: ASGIApp,
    *,
    keep_alive_s: float,
    heads: HeadLimits,
    tls: ssl.SSLContext | None = None,
    nodes: ssl.SSLContext | None = None,
    has_successor: bool = False,
) -> OwnedUvicorn:
    """Return a server for an application.

    Args:
        app: what to serve.
        keep_alive_s: how long an idle connection is retained.
        heads: the limits of request heads.
        tls: the certificate; None for HTTP without encryption.
        nodes: the certificate for other nodes, whose connections are encrypted on the same port; None if they are not.
        has_successor: whether another process will take over the listening sockets.
    """
    http: Callable[..., asyncio.Protocol] = functools.partial(BoundedHeads, limits=heads)
    recent: set[SingleRequest] = set()
    if has_successor:
        http = functools.partial(SingleRequest, limits=heads, recent=recent)
    if nodes is not None:
        http = functools.partial(PlainOrEncrypted, http, nodes, heads.timeout_s)
    config = uvicorn.Config(
        app,
        http=cast("type[asyncio.Protocol]", http),
        ws=cast("type[asyncio.Protocol]", _create_websocket_protocol),
        lifespan="off",
        log_config=None,
        access_log=False,
        server_header=False,
        proxy_headers=False,
        timeout_keep_alive=max(1, round(keep_alive_s)),
    )
    config.load()
    config.ssl = tls
    return OwnedUvicorn(config, recent)


def _create_websocket_protocol(*args: Any, **options: Any) -> asyncio.Protocol:
    """Return the protocol of a new WebSocket."""
    from uvicorn.protocols.websockets.auto import AutoWebSocketsProtocol

    assert AutoWebSocketsProtocol is not None, "`websockets` is installed with the web server"
    return AutoWebSocketsProtocol(*args, **options)


@dataclass(frozen=True, slots=True)
class HeadLimits:
    """The limits of request heads."""

    bytes_max: int  # the largest head, which is target and headers together
    # The time until the head is complete, from the connection or from the first byte of a later request.
    timeout_s: float


class BoundedHeads(HttpToolsProtocol):
    """uvicorn's HTTP protocol, which also refuses heads that are too large or not complete in time.

    Args:
        limits: the limits.
        of_node: whether another node encrypts the connection, which then has the scheme of all others.
    """

    def __init__(self, *args: Any, limits: HeadLimits, of_node: bool = False, **more: Any) -> None:
        super().__init__(*args, **more)
        self._limits = limits
        self._of_node = of_node
        self._begun = False
        self._received = 0
        self._deadline: asyncio.TimerHandle | None = None
        self._refusal: Problem | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Start the time limit of a new connection."""
        super().connection_made(cast("asyncio.Transport", BufferedTransport(transport, self.loop)))
        if self._of_node:
            self.scheme = "http"
        self._wait_for_head()

    def connection_lost(self, exc: Exception | None) -> None:
        """Clean up after a connection."""
        self._stop_waiting()
        super().connection_lost(exc)

    def data_received(self, data: bytes | memoryview) -> None:
        """Read data from the client, and measure the head."""
        if self._refusal is not None:
            return
        counted = self._begun
        super().data_received(data)
        if self._is_idle and self._deadline is None:
            self._wait_for_head()  # uvicorn has ended its own time limit for idle connections
        if not self._begun or self._refusal is not None:
            return
        # Bytes in the same packet as the end of another request are not counted here. The complete head is measured
        # again.
        self._received += len(data) if counted else 0
        if self._received > self._limits.bytes_max:
            self._refuse(_describe_large_headers(self._limits))
        elif self._deadline is None:
            self._wait_for_head()

    def handle_websocket_upgrade(self) -> None:
        """Pass the connection on to the protocol of WebSockets. The first ones wait until it is imported."""
        if is_imported(_WEBSOCKETS):
            super().handle_websocket_upgrade()
            return
        self.flow.pause_reading()
        task = self.loop.create_task(self._upgrade_after_import())
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def _upgrade_after_import(self) -> None:
        await import_in_thread(_WEBSOCKETS)
        if not self.transport.is_closing():
            self._stop_waiting()
            self.flow.resume_reading()
            super().handle_websocket_upgrade()

    @property
    def _is_idle(self) -> bool:
        """Whether the last request has its response, and neither another one nor a WebSocket has begun."""
        is_complete = self.cycle is not None and self.cycle.response_complete
        return is_complete and not self._begun and self._refusal is None and self in self.connections

    def on_message_begin(self) -> None:
        """Start to measure a new head."""
        super().on_message_begin()
        self._begun = True
        self._received = 0

    def on_headers_complete(self) -> None:
        """Pass the request to the application, unless its head is too large."""
        self._begun = False
        self._stop_waiting()
        size = len(self.url)
        hosts = 0
        for name, value in self.headers:
            size += len(name) + len(value)
            hosts += name == b"host"
        if size > self._limits.bytes_max:
            self._refusal = _describe_large_headers(self._limits)
        elif hosts != 1 and self.parser.get_http_version() != "1.0":
            self._refusal = Problem("INVALID_REQUEST", f"a request has one Host header, not {hosts or 'none'}")
        if self._refusal is not None:
            raise ValueError(self._refusal.detail)  # the parser stops and calls `send_400_response`
        super().on_headers_complete()

    def send_400_response(self, msg: str) -> None:
        """Respond to data that is not a valid request."""
        self._refuse(self._refusal or Problem("INVALID_REQUEST", msg))

    def _wait_for_head(self) -> None:
        self._deadline = self.loop.call_later(self._limits.timeout_s, self._give_up)

    def _stop_waiting(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    def _give_up(self) -> None:
        if not self._begun:
            self.transport.close()
            return
        detail = f"the request's headers were not complete within {self._limits.timeout_s:g} s (server.header-timeout)"
        self._refuse(Problem("TIMEOUT", detail, status=408))

    def _refuse(self, problem: Problem) -> None:
        self._refusal = problem
        self._stop_waiting()
        response = problem.response()
        head = [f"HTTP/1.1 {problem.status} {problem.title}\r\n".encode(), b"connection: close\r\n"]
        head += [name + b": " + value + b"\r\n" for name, value in response.raw_headers]
        self.transport.write(b"".join([*head, b"\r\n", bytes(response.body)]))
        self.loop.call_later(LINGER_S, self.transport.close)


class SingleRequest(BoundedHeads):
    """A connection without keep-alive. A restart would close an idle one, possibly just as its client sends a request.

    Args:
        recent: contains this connection while it is open, at most for `HANDOVER_S`.
    """

    def __init__(self, *args: Any, recent: set[SingleRequest], **more: Any) -> None:
        super().__init__(*args, **more)
        self._recent = recent
        recent.add(self)  # before the handshake of TLS, during which uvicorn does not know the connection
        self.loop.call_later(HANDOVER_S, recent.discard, self)

    def on_headers_complete(self) -> None:
        """Pass the request to the application, whose response gets ``Connection: close``."""
        super().on_headers_complete()
        if self.cycle is not None:  # a WebSocket has none
            self.cycle.keep_alive = False

    def connection_lost(self, exc: Exception | None) -> None:
        """Clean up after a connection."""
        self._recent.discard(self)
        super().connection_lost(exc)


class PlainOrEncrypted(asyncio.Protocol):
    """The protocol of a new connection until its first byte, which shows whether another node encrypts it.

    Args:
        make: makes the protocol for HTTP.
        tls: the certificate for other nodes.
        timeout_s: the time limit for the first byte, and for the exchange of certificates.
        state: the state of the server.
        options: further arguments for `make`.
    """

    def __init__(
        self,
        make: Callable[..., asyncio.Protocol],
        tls: ssl.SSLContext,
        timeout_s: float,
        *,
        server_state: ServerState,
        **options: Any,
    ) -> None:
        self._make = functools.partial(make, server_state=server_state, **options)
        self._tls = tls
        self._timeout_s = timeout_s
        self._connections = cast("set[asyncio.Protocol]", server_state.connections)
        self._loop = asyncio.get_running_loop()
        self._end: Callable[[], object] = lambda: None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the first byte without reading it."""
        self._connections.add(self)
        peeked: socket.socket = transport.get_extra_info("socket").dup()
        # This closes only its own descriptor. uvloop would read the first bytes before the transport can be paused.
        cast("asyncio.Transport", transport).abort()
        deciding = self._loop.create_task(self._decide(peeked), name="first-byte")
        deciding.add_done_callback(functools.partial(self._finish, peeked))
        self._end = deciding.cancel

    def shutdown(self) -> None:
        """End the connection, because the server stops."""
        self._end()

    async def _decide(self, peeked: socket.socket) -> None:
        try:
            async with asyncio.timeout(self._timeout_s):
                is_encrypted = await self._first_byte(peeked) == TLS_RECORD
                make = functools.partial(self._make, of_node=is_encrypted)
                await self._loop.connect_accepted_socket(make, peeked, ssl=self._tls if is_encrypted else None)
        except (OSError, TimeoutError) as error:  # among them those of TLS
            _logger.debug("a connection ended before its first request: %s", error)
            peeked.close()

    def _finish(self, peeked: socket.socket, deciding: asyncio.Task[None]) -> None:
        self._connections.discard(self)
        if deciding.cancelled():  # possibly before its first step
            peeked.close()

    async def _first_byte(self, peeked: socket.socket) -> bytes:
        readable = asyncio.Event()
        self._loop.add_reader(peeked, readable.set)
        try:
            await readable.wait()
        finally:
            self._loop.remove_reader(peeked)
        return peeked.recv(1, socket.MSG_PEEK)


def _describe_large_headers(limits: HeadLimits) -> Problem:
    detail = f"the request's headers are larger than {limits.bytes_max} bytes (server.max-header-size)"
    return Problem("TOO_LARGE", detail, status=431)


class BufferedTransport:
    """A transport that keeps the head of a response until the next write, or until the event loop's next iteration.

    Args:
        transport: the transport of the connection.
        loop: the event loop of the connection.
    """

    def __init__(self, transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
        self._transport = transport
        self._tls = getattr(transport, "_ssl_protocol", None)  # asyncio has no public way to what is not sent yet
        self._loop = loop
        self._is_closed = False
        self._head = b""
        self._turn: asyncio.Handle | None = None

    def write(self, data: bytes) -> None:
        """Send data together with the head that waits."""
        if self._head:
            data = self._with_head(data)
        elif data.startswith(HEAD):
            self._head, self._turn = data, self._loop.call_soon(self._flush)
            return
        self._transport.write(data)

    def is_closing(self) -> bool:
        """Return whether the connection is closed. uvicorn asks after each response, and `__getattr__` is slow."""
        return self._transport.is_closing()

    def close(self) -> None:
        """Send waiting data, and close the connection."""
        if self._is_closed:  # a second call would separate a transport of asyncio from its TLS connection
            return
        self._is_closed = True
        self._flush()
        self._transport.close()
        if self._tls is not None:
            self._loop.call_later(TLS_END_S, self._end_tls)
        elif is_uvloop(self._loop) and self._transport.get_extra_info("sslcontext") is not None:
            self._loop.call_later(TLS_END_S, self._end_tls_of_uvloop)

    def _end_tls(self) -> None:
        """End a TLS connection when all data is sent. asyncio would wait 30 s for the client to confirm the end."""
        connection = getattr(self._tls, "_transport", None)
        if connection is None:  # it has ended
            return
        if connection.get_write_buffer_size() or self._transport.get_write_buffer_size():
            self._loop.call_later(TLS_END_S, self._end_tls)
        else:
            self._transport.abort()

    def _end_tls_of_uvloop(self) -> None:
        """Do the same on uvloop, which hides the last buffer. When reading ends, it sends that and then closes."""
        connection = self._transport.get_extra_info("socket")
        if connection is None:  # it has ended
            return
        if self._transport.get_write_buffer_size():
            self._loop.call_later(TLS_END_S, self._end_tls_of_uvloop)
        else:
            with contextlib.suppress(OSError), connection.dup() as duplicate:
                duplicate.shutdown(socket.SHUT_RD)

    def _with_head(self, data: bytes) -> bytes:
        if len(data) > TOGETHER_BYTES_MAX:
            self._flush()
            return data
        head, self._head = self._head, b""
        if self._turn is not None:
            self._turn.cancel()
        return head + data

    def _flush(self) -> None:
        if self._head:
            head, self._head = self._head, b""
            if not self._transport.is_closing():  # uvloop raises an error if the client has left meanwhile
                self._transport.write(head)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def __repr__(self) -> str:
        return f"<BufferedTransport {self._transport!r}>"
