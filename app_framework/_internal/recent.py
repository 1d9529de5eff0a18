"""A cache with a fixed number of places."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


class RecentValues(Generic[K, V]):
    """Keeps the `size` values that were used last. Several threads may use it.

    >>> lengths = RecentValues[str, int](2)
    >>> lengths.keep("tea", 3), lengths.keep("cocoa", 5), lengths.get("tea"), lengths.keep("milk", 4)
    (3, 5, 3, 4)
    >>> lengths.get("cocoa"), lengths.get("tea"), len(lengths)
    (None, 3, 2)
    """

    def __init__(self, size: int) -> None:
        self._size = size
        self._values: OrderedDict[K, V] = OrderedDict()
        self._lock = threading.Lock()

    def get(self, key: K) -> V | None:
        """Return the value of a key, or None if it is not kept."""
        with self._lock:
            value = self._values.get(key)
            if value is not None:
                self._values.move_to_end(key)
            return value

    def keep(self, key: K, value: V) -> V:
        """Keep a value and return it. If there is no place, the value that was unused for the longest time leaves."""
        with self._lock:
            self._values[key] = value
            self._values.move_to_end(key)
            if len(self._values) > self._size:
                self._values.popitem(last=False)
        return value

    def clear(self) -> None:
        """Remove all values."""
        with self._lock:
            self._values.clear()

    def __len__(self) -> int:
        return len(self._values)
