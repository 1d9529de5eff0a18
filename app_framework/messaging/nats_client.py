"""A NATS client that corrects nats-py: it closes abandoned connections and does not restore ended subscriptions.

With every attempt to reconnect, nats-py leaves a connection open if the server did not answer properly. It also loses
some cancellations of such attempts, because `asyncio.wait_for` of Python 3.11 prefers a result to a cancellation.
"""

from __future__ import annotations

import asyncio
from typing import cast

from nats.aio.client import Client, Srv
from nats.aio.subscription import Subscription
from nats.aio.transport import TcpTransport


class NatsClient(Client):
    """A client with at most one connection at a time, and none after `end`."""

    def __init__(self) -> None:
        super().__init__()
        self._ended = False

    def end(self) -> None:
        """Close the connection for good, even during an attempt to connect. Remaining tasks cannot open another one.

        nats-py cancels its subscriptions at the end of `close`, which a silent server can prevent.
        """
        self._ended = True
        self._hang_up()
        for subscription in self._subs.values():
            subscription._stop_processing()

    async def give_up(self, subscription: Subscription) -> None:
        """Tell the server to end a subscription. Messages already sent still arrive, until `forget` or a reconnect.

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

    async def _connect_to_server(self, s: Srv) -> None:
        """Connect like nats-py, but close the previous connection first."""
        for subscription in tuple(self._subs.values()):
            if subscription._closed:
                self._remove_sub(subscription._id)
        self._hang_up()
        if not self._ended:
            await super()._connect_to_server(s)
        if self._ended:
            self._hang_up()
            raise asyncio.CancelledError  # nats-py tries again after every other exception

    async def _process_pong(self) -> None:
        """Accept the answer to a flush that was cancelled. nats-py would stop reading the connection."""
        if self._pongs and self._pongs[0].done():
            self._pongs[0] = asyncio.get_running_loop().create_future()
        await super()._process_pong()

    def _hang_up(self) -> None:
        transport = self._transport
        if isinstance(transport, TcpTransport) and transport._io_writer is not None:
            transport._io_writer.transport.abort()  # closing would wait for a silent server to read the buffer
