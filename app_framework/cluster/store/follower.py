"""Copy of the consensus store in the memory of a node.

The node follows the store once. All other parts of the node read this copy, and are notified of changes by it.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from bisect import bisect_left, insort
from collections.abc import Callable

from app_framework.cluster.errors import StoreMovedError
from app_framework.cluster.store.interface import Change, ConsensusStore, Entry
from app_framework.cluster.store.watch import StoreWatch
from app_framework.errors import FrameworkError, UserError

_logger = logging.getLogger("app_framework.cluster.store_follower")

RETRY_S = 0.2
DELETIONS_RETAINED = 10_000
"""The number of deletions that a node remembers."""


class StoreFollower:
    """Follows a consensus store and keeps its newest entries, which any thread may read.

    Args:
        changed: called with every change.
        moved: called when the cluster metadata has moved to another store.

    Attributes:
        revision: the newest received revision.
        deleted: the revisions of the last deletions by key.
    """

    def __init__(self, changed: Callable[[Change], object], moved: Callable[[], None] = lambda: None) -> None:
        self.revision = 0
        self.deleted: dict[str, int] = {}
        self.followed = 0
        """The revision up to which everything was received. A change that is taken from elsewhere may be newer."""
        self._changed = changed
        self._moved = moved
        self._lock = threading.RLock()
        self._entries: dict[str, Entry] = {}
        self._keys: list[str] = []
        """The keys of the entries, in their order."""
        self._watches: list[StoreWatch] = []
        self._is_closed = False
        self._following: asyncio.Task[None] | None = None

    def follow(self, store: ConsensusStore) -> None:
        """Follow a store in the background, beginning after the newest received change."""
        self.stop()
        self._following = asyncio.create_task(self.run(store), name="cluster-store-follower")

    def stop(self) -> None:
        """Stop following."""
        if self._following is not None:
            self._following.cancel()
            self._following = None

    def close(self) -> None:
        """Stop following, and end all watches."""
        self.stop()
        with self._lock:
            self._is_closed = True
            for watch in self._watches:
                watch.close()

    def get(self, key: str) -> Entry | None:
        """Return the newest known entry with a key."""
        return self._entries.get(key)

    def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        """Return the entries whose key is the prefix or begins with ``prefix.``, in the order of their keys."""
        with self._lock:
            keys = self._keys
            if prefix:
                first, end = (bisect_left(keys, prefix + sign) for sign in "./")  # ``/`` follows ``.`` in ASCII
                keys = [prefix] * (prefix in self._entries) + keys[first:end]
            return tuple(self._entries[key] for key in keys)

    def watch(self, prefix: str = "", *, after: int = 0) -> StoreWatch:
        """Return the newest write of every key that is newer than `after`, and every write as it arrives.

        The writes of one key are in order. A write of this node may come before earlier ones of other keys.
        """
        watch = StoreWatch(prefix, after)
        with self._lock:
            known = [Change(entry.key, entry.value, entry.revision) for entry in self.entries(prefix)]
            known += [Change(key, None, revision) for key, revision in self.deleted.items()]
            for change in sorted(known, key=lambda change: change.revision):
                watch.put(change)
            self._watches.append(watch)
            if self._is_closed:
                watch.close()
        return watch

    def take(self, change: Change) -> None:
        """Apply a change, unless a newer one of the entry is known."""
        with self._lock:
            known = self._entries.get(change.key)
            self.revision = max(self.revision, change.revision)
            if max(known.revision if known else 0, self.deleted.get(change.key, 0)) >= change.revision:
                return
            self.deleted.pop(change.key, None)
            if change.value is None:
                self.deleted[change.key] = change.revision
                if len(self.deleted) > DELETIONS_RETAINED:
                    del self.deleted[next(iter(self.deleted))]
                if known is not None:
                    del self._entries[change.key], self._keys[bisect_left(self._keys, change.key)]
            else:
                self._entries[change.key] = Entry(change.key, change.value, change.revision)
                if known is None:
                    insort(self._keys, change.key)
            self._watches = [watch for watch in self._watches if not watch.is_closed]
            for watch in self._watches:
                watch.put(change)
        self._changed(change)

    async def run(self, store: ConsensusStore, prefix: str = "") -> None:
        """Follow the entries of a store until cancelled, only those below a prefix if there is one."""
        while True:
            try:
                async for change in store.watch(prefix, after=self.followed):
                    self.take(change)
                    self.followed = change.revision
            except StoreMovedError:
                self._moved()
            except (FrameworkError, UserError) as error:
                _logger.debug("watching the store failed, retrying: %s", error)
            except Exception:  # a node that stops following would show outdated members for ever
                _logger.exception("watching the store failed, retrying")
            await asyncio.sleep(RETRY_S)
