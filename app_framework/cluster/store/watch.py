"""Watch of a consensus store for one reader. Writers put changes into it from any thread."""

from __future__ import annotations

import threading

from app_framework.cluster.event_loop import LoopEvent
from app_framework.cluster.store.interface import Change


class StoreWatch:
    """The changes that one reader on the present event loop has not received yet.

    A slow reader gets only the newest write of each key, so the number of waiting changes is limited.

    Args:
        prefix: only keys that are the prefix or begin with ``prefix.`` are wanted; empty for all.
        after: only later revisions are wanted.
    """

    def __init__(self, prefix: str = "", after: int = 0) -> None:
        self.is_closed = False
        self._prefix = prefix and f"{prefix}."
        self._after = after
        self._lock = threading.Lock()
        self._changes: dict[str, Change] = {}
        self._arrived = LoopEvent()
        self._error: Exception | None = None

    def put(self, change: Change) -> None:
        """Add a change, if it is one for this reader."""
        if change.revision > self._after and f"{change.key}.".startswith(self._prefix):
            with self._lock:
                self._changes.pop(change.key, None)  # the new one comes last
                self._changes[change.key] = change
            self._arrived.set()

    def close(self, error: Exception | None = None) -> None:
        """End the watch, with an error for the reader if there is one."""
        self.is_closed = True
        self._error = error
        self._arrived.set()

    def __aiter__(self) -> StoreWatch:
        return self

    async def __anext__(self) -> Change:
        while not self.is_closed:
            self._arrived.clear()
            with self._lock:
                if self._changes:
                    return self._changes.pop(next(iter(self._changes)))
            await self._arrived.wait()
        raise self._error or StopAsyncIteration
