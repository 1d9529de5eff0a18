"""Notification of commits. Listeners receive the new version and the names of the changed tables.

with database.listen() as listener:
    news = listener.take(timeout_s=10)      # or: await listener.wait()

News that was not taken yet is combined for each branch, so a slow listener sees the newest state and not a queue. No
code of listeners runs in the writer's thread, so they cannot delay it.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Self


@dataclass(frozen=True, slots=True)
class CommitNews:
    """The changes of one commit, or of several successive ones.

    Args:
        branch: the name of the branch.
        version: the newest version of the branch.
        tables: the names of the changed tables; None if any may have changed, because the branch was created or
            removed.
    """

    branch: str
    version: int
    tables: frozenset[str] | None = frozenset()

    def after(self, earlier: CommitNews | None) -> CommitNews:
        """Return the news of this commit and earlier ones together.

        >>> CommitNews("master", 8, frozenset({"b"})).after(CommitNews("master", 7, frozenset({"a"}))).version
        8
        """
        if earlier is None:
            return self
        known = None if self.tables is None or earlier.tables is None else self.tables | earlier.tables
        return replace(self, tables=known)


class CommitListener:
    """The news that one listener has not received yet. Close it, or use it as a context manager.

    Only one thread or one task may wait at a time.

    Args:
        feed: the feed that sends the news.
    """

    def __init__(self, feed: CommitFeed) -> None:
        self._feed = feed
        self._changed = threading.Condition()
        self._news: dict[str, CommitNews] = {}
        self._waiter: tuple[asyncio.AbstractEventLoop, asyncio.Event] | None = None
        self.closed = False

    def take(self, timeout_s: float | None = 0.0) -> tuple[CommitNews, ...]:
        """Return the commits since the last call, combined for each branch. After closing there are none.

        Args:
            timeout_s: the time to wait for the first commit; None for no limit.
        """
        with self._changed:
            self._changed.wait_for(lambda: self._news or self.closed, timeout_s)
            return self._taken()

    async def wait(self) -> tuple[CommitNews, ...]:
        """Wait for a commit, and return those since the last call. After closing there are none."""
        arrived = asyncio.Event()
        with self._changed:
            if self._news or self.closed:
                return self._taken()
            self._waiter = (asyncio.get_running_loop(), arrived)
        try:
            await arrived.wait()
        finally:
            with self._changed:
                self._waiter = None
        with self._changed:
            return self._taken()

    def tell(self, news: Iterable[CommitNews]) -> None:
        """Add news. The writer's thread calls this, so it only stores the news and wakes the waiting thread or task."""
        with self._changed:
            for item in news:
                self._news[item.branch] = item.after(self._news.get(item.branch))
            self._wake()

    def close(self) -> None:
        """Stop listening. A waiting thread or task receives nothing."""
        self._feed.leave(self)
        with self._changed:
            self.closed = True
            self._news.clear()
            self._wake()

    def _taken(self) -> tuple[CommitNews, ...]:
        taken = tuple(self._news.values())
        self._news.clear()
        return taken

    def _wake(self) -> None:
        self._changed.notify_all()
        if self._waiter is not None:
            loop, arrived = self._waiter
            with suppress(RuntimeError):  # the loop is closed, so nothing waits there
                loop.call_soon_threadsafe(arrived.set)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<CommitListener {'closed' if self.closed else f'{len(self._news)} untold'}>"


class CommitFeed:
    """Sends news to every listener of a database."""

    def __init__(self) -> None:
        self._listeners: tuple[CommitListener, ...] = ()
        self._lock = threading.Lock()

    def listen(self) -> CommitListener:
        """Return a listener for all commits from now on."""
        listener = CommitListener(self)
        with self._lock:
            self._listeners = (*self._listeners, listener)
        return listener

    def leave(self, listener: CommitListener) -> None:
        """Remove a listener."""
        with self._lock:
            self._listeners = tuple(other for other in self._listeners if other is not listener)

    def tell(self, news: Iterable[CommitNews]) -> None:
        """Send news to all listeners. The writer's thread calls this when a commit can be read."""
        items = tuple(news)
        for listener in self._listeners:
            listener.tell(items)

    def close(self) -> None:
        """Close all listeners."""
        for listener in self._listeners:
            listener.close()

    def __repr__(self) -> str:
        return f"<CommitFeed {len(self._listeners)} listeners>"
