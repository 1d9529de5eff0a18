"""The limits that all durable listeners of a process share, so that slow work harms only itself."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import dataclass

from app_framework.boot.management.availability import Liveness

HUNG_THREADS_MAX = 32


class ConnectionBudget:
    """The number of attempts that may use connections at once. The last place is for a listener that has none.

    Args:
        places: that number.
        listeners: the number of listeners in this process.
    """

    def __init__(self, places: int, listeners: int) -> None:
        self._free = places
        self._reserved = int(listeners > 1)
        self._held: Counter[str] = Counter()
        self._waiting: dict[asyncio.Future[None], str] = {}

    def request(self, name: str) -> asyncio.Future[None]:
        """Return a future that is done when an attempt of a listener has its place."""
        place = asyncio.get_running_loop().create_future()
        self._waiting[place] = name
        self._grant()
        return place

    def release(self, name: str, place: asyncio.Future[None]) -> None:
        """Give back a place, or stop waiting for it."""
        if self._waiting.pop(place, None) is None:
            self._held[name] -= 1
            self._free += 1
            self._grant()
        else:
            place.cancel()

    def _grant(self) -> None:
        while self._waiting:
            place, name = min(self._waiting.items(), key=lambda item: self._held[item[1]])
            if self._free <= (self._reserved if self._held[name] else 0):
                return
            del self._waiting[place]
            self._held[name] += 1
            self._free -= 1
            place.set_result(None)


class HungThreads:
    """Counts the threads that run beyond their timeout. Python cannot end a thread, so only a restart removes them."""

    def __init__(self, liveness: Liveness, counts: Counter[str]) -> None:
        self.counts = counts  # by target
        self._liveness = liveness

    def add(self, name: str, ended: asyncio.Future[None]) -> None:
        """Count a thread until it has ended."""
        self._count(name, 1)
        ended.add_done_callback(lambda _: self._count(name, -1))

    def _count(self, name: str, change: int) -> None:
        self.counts[name] += change
        if (total := self.counts.total()) >= HUNG_THREADS_MAX:
            reason = f"{total} threads of durable listeners hang ({', '.join(+self.counts)}). Give their calls timeouts"
            self._liveness.fail(reason, owner="messages")
        else:
            self._liveness.recover(owner="messages")


@dataclass(slots=True)
class SharedLimits:
    """The state that the dispatchers of a process share."""

    connections: ConnectionBudget
    hung: HungThreads
    has_suspect: bool = False  # whether an event that may have crashed a process is being tried
