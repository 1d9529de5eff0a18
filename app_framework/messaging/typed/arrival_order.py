"""Lets the subscriptions of one listener take turns in the order in which their messages have arrived.

Each subscription has its own queue, and hands over one message at a time. So it is enough to order the first message of
each, and the queues keep their bounds.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager


class ArrivalOrder:
    """A lock that goes to the waiting message which has arrived first."""

    def __init__(self) -> None:
        self._waiting: dict[asyncio.Event, int] = {}
        self._holder: asyncio.Event | None = None

    @asynccontextmanager
    async def take_turn(self, arrival: int) -> AsyncIterator[None]:
        """Run a block after those of all earlier messages."""
        turn = asyncio.Event()
        self._waiting[turn] = arrival
        self._choose_soon()
        try:
            await turn.wait()
            yield
        finally:
            del self._waiting[turn]
            if self._holder is turn:
                self._holder = None
            self._choose_soon()

    def _choose_soon(self) -> None:
        # A subscription with an earlier message is running or has been woken, so it joins the waiting ones before that.
        asyncio.get_running_loop().call_soon(self._choose)

    def _choose(self) -> None:
        if self._holder is None and self._waiting:
            self._holder = min(self._waiting, key=self._waiting.__getitem__)
            self._holder.set()
