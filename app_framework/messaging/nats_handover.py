"""The change from a NATS server that announces its end (lame duck mode) to another one, with a connection to both.

For a moment, each subscription exists on both connections, so that no message finds it absent. The copies on the new
connection are dropped. NATS gives messages no ids, so they are recognised by their content.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from nats.aio.client import Client
    from nats.aio.msg import Msg

OVERLAP_S = 0.25
"""The time in which a message, or the news of a subscription, is assumed to reach every server of a cluster."""
MARKER_TIMEOUT_S = 1.0
_MARKER_INTERVAL_S = 0.02


class Overlap:
    """Merges the messages that one subscription gets on two connections: each one once, and in their order.

    Args:
        backlog: the number of messages that already wait on the old connection. The new one cannot get them.
        has_copies: false for a queue group, whose messages go to only one of the connections.

    Attributes:
        ended: set when the last message of the old connection has been handled.
        last_copy: the number of messages on the new connection after which none is a copy, once that is known.
    """

    def __init__(self, backlog: int, *, has_copies: bool) -> None:
        self.ended = asyncio.Event()
        self.last_copy = math.inf
        self._backlog = backlog
        self._has_copies = has_copies
        self._originals: Counter[int] = Counter()
        self._changed = asyncio.Event()
        self._count = 0

    def record(self, message: Msg) -> None:
        """Note a message of the old connection."""
        if self._backlog:
            self._backlog -= 1
        elif self._has_copies:
            self._originals[_hash_content(message)] += 1
            self._changed.set()

    def end(self) -> None:
        """Note that the old connection has no more messages."""
        self.ended.set()
        self._changed.set()

    @property
    def is_over(self) -> bool:
        """Whether all further messages of the new connection are to be handled at once."""
        return self.ended.is_set() and self._count >= self.last_copy

    async def is_copy(self, message: Msg) -> bool:
        """Return whether the old connection has a message of the new one, too. If not, wait for its last message."""
        self._count += 1
        content = _hash_content(message)
        while True:
            if self._originals[content] and self._count <= self.last_copy:
                self._originals[content] -= 1
                return True
            if self.ended.is_set():
                return False
            self._changed.clear()
            await self._changed.wait()


def _hash_content(message: Msg) -> int:
    return hash((message.subject, message.reply, bytes(message.data), frozenset((message.headers or {}).items())))


async def pass_marker(old: Client, new: Client, inbox: str) -> None:
    """Send a message from one connection to the other, and wait for it. Servers of different clusters never pass it.

    Afterwards the old server knows the subscriptions of the new connection, and has passed on what was published
    before, so later messages do not overtake it.
    """
    arrived = asyncio.Event()

    async def receive(_: Msg) -> None:
        arrived.set()

    subscription = await new.subscribe(inbox, cb=receive)
    with suppress(TimeoutError):
        async with asyncio.timeout(MARKER_TIMEOUT_S):
            while not arrived.is_set():  # the first ones may be faster than the news of the subscription
                await old.publish(inbox)
                with suppress(TimeoutError):
                    async with asyncio.timeout(_MARKER_INTERVAL_S):
                        await arrived.wait()
    await subscription.unsubscribe()
