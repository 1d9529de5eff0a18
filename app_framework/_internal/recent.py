"""A cache with a fixed number of places."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable

from cachetools import Cache, LRUCache


class RecentValues[K: Hashable, V]:
    """Keeps the `size` values that were used last. Several threads may use it.

    With `weigh`, a value takes as many places as it returns, such as its number of bytes. One that is too large is
    not cached.

    >>> lengths = RecentValues[str, int](2)
    >>> lengths.keep("tea", 3), lengths.keep("cocoa", 5), lengths.get("tea"), lengths.keep("milk", 4)
    (3, 5, 3, 4)
    >>> lengths.get("cocoa"), lengths.get("tea"), len(lengths)
    (None, 3, 2)
    """

    def __init__(self, size: int, weigh: Callable[[V], int] | None = None) -> None:
        self._values: LRUCache[K, V] = LRUCache(size, weigh)
        self._lock = threading.Lock()

    def get(self, key: K) -> V | None:
        """Return the value of a key, or None if it is not cached."""
        with self._lock:
            try:
                return self._values[key]  # `get` would hash the key once more
            except KeyError:
                return None

    def keep(self, key: K, value: V) -> V:
        """Keep a value and return it. If there is no place, the value that was unused for the longest time leaves."""
        with self._lock:
            try:
                self._values[key] = value
            except ValueError:  # it is too large, and the former value is out of date
                self._values.pop(key, None)
        return value

    def discard(self, is_useless: Callable[[V], bool]) -> None:
        """Remove the values that pass a test."""
        with self._lock:
            for key in list(self._values):
                if is_useless(Cache.__getitem__(self._values, key)):  # the base class does not count this as a use
                    del self._values[key]

    def clear(self) -> None:
        """Remove all values."""
        with self._lock:
            self._values.clear()

    def __len__(self) -> int:
        return len(self._values)
