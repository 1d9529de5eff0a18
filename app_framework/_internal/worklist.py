"""A search through a graph, whose caller decides at each item where it goes on."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator


class Worklist[T: Hashable]:
    """Yields each item once, the last added one first. Items may be added during the iteration."""

    def __init__(self, first: Iterable[T]) -> None:
        self._left = list(dict.fromkeys(first))
        self._seen = set(self._left)

    def add(self, items: Iterable[T]) -> None:
        """Add those items that were never added before."""
        for item in items:
            if item not in self._seen:
                self._seen.add(item)
                self._left.append(item)

    def __iter__(self) -> Iterator[T]:
        while self._left:
            yield self._left.pop()
