"""A cache with a fixed number of places."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


class RecentValues(Generic[K, V]):
    """Keeps the `size` values that were used last. Several threads may use it.

    With `weigh`, a value takes as many places as it returns, such as its number of bytes.

    >>> lengths = RecentValues[str, int](2)
    >>> lengths.keep("tea", 3), lengths.keep("cocoa", 5), lengths.get("tea"), lengths.keep("milk", 4)
    (3, 5, 3, 4)
    >>> lengths.get("cocoa"), lengths.get("tea"), len(lengths)
    (None, 3, 2)
    """

    def __init__(self, size: int, weigh: Callable[[V], int] = lambda _: 1) -> None:
        self._size = size
        self._weigh = weigh
        self._taken = 0
        self._values: OrderedDict[K, V] = OrderedDict()
        self._lock = threading.Lock()

    def get(self, key: K) -> V | None:
        """Return the value of a key, or None if it is not cached."""
        with self._lock:
            value = self._values.get(key)
            if value is not None:
                self._values.move_to_end(key)
            return value

    def keep(self, key: K, value: V) -> V:
        """Keep a value and return it. If there is no place, the value that was unused for the longest time leaves."""
        with self._lock:
            if key in self._values:
                self._remove(key)
            self._values[key] = value
            self._taken += self._weigh(value)
            while self._taken > self._size:
                self._remove(next(iter(self._values)))
        return value

    def discard(self, is_useless: Callable[[V], bool]) -> None:
        """Remove the values that pass a test."""
        with self._lock:
            for key in [key for key, value in self._values.items() if is_useless(value)]:
                self._remove(key)

    def clear(self) -> None:
        """Remove all values."""
        with self._lock:
            self._values.clear()
            self._taken = 0

    def _remove(self, key: K) -> None:
        self._taken -= self._weigh(self._values.pop(key))

    def __len__(self) -> int:
        return len(self._values)
