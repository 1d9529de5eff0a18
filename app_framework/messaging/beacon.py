"""Announcements by which nodes, data cubes and table files notify each other that they are alive."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping
from contextlib import suppress

from app_framework.messaging.bus import NO_HEADERS
from app_framework.messaging.errors import MessengerError
from app_framework.messaging.messenger import Messenger


class Beacon[Sender: Hashable]:
    """Sends announcements regularly, notes when those of others arrive, and says who is silent.

    A pause of this process is no silence of others: their announcements wait to be received. So `run`, `hear` or
    `is_silent` must be called a few times within `silence_s`.

    Args:
        messenger: sends the announcements; None on a node that is alone.
        every_s: the time between two announcements.
        silence_s: the time without an announcement after which a sender is silent.
        now_s: returns the time; by default, that of the event loop.

    Attributes:
        heard_s: the time of the last announcement of each sender, or the time since which one is expected.
    """

    def __init__(
        self,
        messenger: Messenger | None,
        every_s: float,
        silence_s: float,
        now_s: Callable[[], float] = lambda: asyncio.get_running_loop().time(),
    ) -> None:
        self._messenger = messenger
        self._every_s = every_s
        self._silence_s = silence_s
        self._now_s = now_s
        self._noted_s = self._since_s = float("-inf")
        self._ended: set[Sender] = set()
        self.heard_s: dict[Sender, float] = {}

    async def run(self, announce: Callable[[], Awaitable[object]]) -> None:
        """Call a function that sends an announcement, now and every `every_s`."""
        while True:
            self._note_time()
            await announce()
            await asyncio.sleep(self._every_s)

    async def send(self, subject: str, data: bytes, headers: Mapping[str, str] = NO_HEADERS) -> None:
        """Send an announcement. If that fails, the next one replaces it."""
        if self._messenger is not None:
            with suppress(MessengerError):
                await self._messenger.publish(subject, data, headers=headers)

    def hear(self, sender: Sender) -> None:
        """Note that an announcement has arrived."""
        self.heard_s[sender] = self._note_time()
        self._ended.discard(sender)

    def end(self, sender: Sender) -> None:
        """Note that a sender has ended, so that it is silent at once."""
        self._ended.add(sender)

    def forget(self, sender: Sender) -> None:
        """Forget a sender that is not expected any more."""
        self.heard_s.pop(sender, None)
        self._ended.discard(sender)

    def is_silent(self, sender: Sender) -> bool:
        """Return whether a sender has ended, or has sent nothing for `silence_s` while this process listened."""
        now_s = self._note_time()
        return sender in self._ended or now_s - self.last_s(sender) >= self._silence_s

    def last_s(self, sender: Sender) -> float:
        """Return the time of the last announcement of a sender, or the time since which this process listens."""
        return max(self.heard_s.get(sender, self._since_s), self._since_s)

    @property
    def listening_since_s(self) -> float:
        """The time of the start of this process, or of the end of its last pause."""
        self._note_time()
        return self._since_s

    def _note_time(self) -> float:
        now_s = self._now_s()
        if now_s - self._noted_s >= self._silence_s / 2:
            self._since_s = now_s
        self._noted_s = now_s
        return now_s
