"""A NATS client that corrects nats-py: it closes abandoned connections and does not restore ended subscriptions.

With every attempt to reconnect, nats-py leaves a connection open if the server did not respond properly. It also loses
some cancellations of such attempts, because `asyncio.wait_for` of Python 3.11 prefers a result to a cancellation.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, cast

from nats.aio.client import Client, Srv
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.aio.transport import TcpTransport
from nats.errors import Error
from nats.protocol.parser import PERMISSIONS_ERR

from app_framework.messaging.bus import ARRIVALS
from app_framework.messaging.connection import NO_TLS, NatsConnection, create_context, expects_tls, read_early_greeting
from app_framework.messaging.server_errors import read_server_error


@dataclass
class NumberedMsg(Msg):
    """A message with its place among those of all subscriptions, each of which nats-py queues separately."""

    arrival: int = field(default_factory=ARRIVALS.__next__)


class NatsClient(Client):
    """A client with at most one connection at a time, and none after `end`.

    Args:
        connection: the addresses and credentials.
        on_server_error: called with the text of every `-ERR`. nats-py would report only a few of them.
        predecessor: a client whose servers have named further ones, which this one tries as well.
    """

    msg_class = NumberedMsg

    def __init__(
        self, connection: NatsConnection, on_server_error: Callable[[str], None], predecessor: NatsClient | None = None
    ) -> None:
        super().__init__()
        self.is_lame_duck = False  # whether the server of the present connection has announced its end
        known = predecessor._server_pool if predecessor is not None else []
        self._discovered = [replace(server) for server in known if server.discovered]
        self.fatal_error = ""  # the error with which the server has ended the latest connection
        self._on_server_error = on_server_error
        self._connection = connection
        self._ended = False
        self._slow_server: Srv | None = None  # it was taken for a server that wants TLS first, and is none

    @property
    def ssl_context(self) -> ssl.SSLContext:
        """The context for encrypted connections, which is created when the first server needs it."""
        if "tls" not in self.options:
            self.options["tls"] = create_context(self._connection)
        return super().ssl_context

    def end(self) -> None:
        """Close the connection for good, even during an attempt to connect. Remaining tasks cannot open another one.

        nats-py cancels its subscriptions at the end of `close`, which a silent server can prevent.
        """
        self._ended = True
        self._hang_up()
        for subscription in self._subs.values():
            subscription._stop_processing()

    async def give_up(self, subscription: Subscription) -> None:
        """Ask the server to end a subscription. Messages already sent still arrive, until `forget` or a reconnect.

        nats-py's `drain` subscribes again after a reconnect. Its `unsubscribe` does not reach the server for a
        subscription that was made during an interruption.
        """
        subscription._closed = True
        await self._send_unsubscribe(subscription._id)

    async def forget(self, subscription: Subscription) -> None:
        """Accept no more messages for a subscription, and return when those that arrived have been handled."""
        self._remove_sub(subscription._id)
        handling = cast("asyncio.Task[None]", subscription._wait_for_msgs_task)
        handled = asyncio.ensure_future(subscription._pending_queue.join())
        try:
            await asyncio.wait({handled, handling}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            handled.cancel()
            handling.cancel()

    async def subscribe_again(self, subject: str) -> None:
        """Repeat the subscriptions to a subject. A server ignores those that it has."""
        for subscription in tuple(self._subs.values()):
            if subscription.subject == subject and not subscription._closed:
                await self._send_subscribe(subscription)

    def _setup_server_pool(self, connect_url: list[str]) -> None:
        super()._setup_server_pool(connect_url)
        self._server_pool += self._discovered

    async def _connect_to_server(self, s: Srv) -> None:
        """Connect like nats-py, but close the previous connection first."""
        for subscription in tuple(self._subs.values()):
            if subscription._closed:
                self._remove_sub(subscription._id)
        self._hang_up()
        self.fatal_error = ""
        self.is_lame_duck = False
        if not self._ended:
            if isinstance(self._transport, TcpTransport):
                self._transport = None  # nats-py would close it again, and wait for an end that asyncio may not report
            await super()._connect_to_server(s)
        if self._ended:
            self._hang_up()
            raise asyncio.CancelledError  # nats-py tries again after every other exception

    async def _process_connect_init(self) -> None:
        """Begin with TLS if the server waits for that (``handshake_first``). nats-py has to know it in advance."""
        if not isinstance(self._transport, TcpTransport):
            await super()._process_connect_init()
            return
        self._transport = transport = _Transport(self._transport, self._note_error)
        may_be_tls_first = self._current_server is not self._slow_server and expects_tls(self._connection)
        if self._current_server is self._slow_server:
            self._slow_server = None
        self.options["tls_handshake_first"] = is_tls_first = may_be_tls_first and not await transport.is_greeted()
        try:
            await super()._process_connect_init()
        except OSError as error:
            transport.has_failed = True
            if is_tls_first and not isinstance(error, ssl.SSLCertVerificationError):
                self._slow_server = self._current_server
            if isinstance(error, PermissionError):  # nats-py would stop reconnecting, and report nothing
                raise ConnectionError(str(error)) from error
            raise

    async def _process_info(self, info: dict[str, Any], initial_connection: bool = False) -> None:
        """Insist on TLS if the configuration asks for it. nats-py encrypts only if the server demands that."""
        server = self._current_server
        is_wanted = server is not None and self._connection.needs_tls(server.uri.geturl())
        if initial_connection and is_wanted and not (info.get("tls_required") or self.options["tls_handshake_first"]):
            if not info.get("tls_available"):
                raise Error(f"{NO_TLS}. Enable it there")
            info["tls_required"] = True
        if info.get("ldm"):
            self.is_lame_duck = True
        await super()._process_info(info, initial_connection)

    async def _process_err(self, err_msg: str) -> None:
        """Report an error as the server spells it. nats-py lowers it, but subjects are case-sensitive."""
        text = read_server_error(self._ps.buf) or err_msg
        self._note_error(text)
        if PERMISSIONS_ERR in err_msg:
            await self._error_cb(Error(f"nats: {text}"))
        else:
            await super()._process_err(err_msg)

    def _note_error(self, text: str) -> None:
        if PERMISSIONS_ERR not in text.lower():
            self.fatal_error = f"nats: {text}"
        self._on_server_error(text)

    async def _process_pong(self) -> None:
        """Accept the response to a flush that was cancelled. nats-py would stop reading the connection."""
        if self._pongs and self._pongs[0].done():
            self._pongs[0] = asyncio.get_running_loop().create_future()
        await super()._process_pong()

    def _hang_up(self) -> None:
        transport = self._transport
        if isinstance(transport, TcpTransport) and transport._bare_io_writer is not None:
            # Closing would wait for a silent server to read the buffer. The layer of TLS fails once it is closed.
            transport._bare_io_writer.transport.abort()


class _Transport(TcpTransport):
    """A connection that can look at the lines of the handshake before nats-py reads them."""

    def __init__(self, connected: TcpTransport, on_error: Callable[[str], None]) -> None:
        vars(self).update(vars(connected))
        self._on_error = on_error
        self.has_failed = False
        self._greeting: bytes | None = None

    async def is_greeted(self) -> bool:
        """Return whether the server speaks first."""
        assert self._io_reader is not None, "it is connected"
        self._greeting = await read_early_greeting(self._io_reader)
        return self._greeting is not None

    async def readline(self) -> bytes:
        """Return the next line."""
        assert self._io_reader is not None, "it is connected"
        greeting, self._greeting = self._greeting, None
        line = await self._io_reader.readline() if greeting is None else greeting
        if text := read_server_error(line):
            self._on_error(text)
        return line

    async def wait_closed(self) -> None:
        """Wait for the end of the connection. After a failed handshake, asyncio would never report it."""
        if self._io_writer is not None and not self.has_failed:
            await self._io_writer.wait_closed()
