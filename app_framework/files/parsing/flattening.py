"""Turns the values of nested objects into columns: ``{"customer": {"city": "Ulm"}}`` has a column `customer_city`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice

KeyPath = tuple[str, ...]

SAMPLE_OBJECTS = 1_000
KEYS_MAX = 100
"""The most different names in the objects of one place. With more, the names are data, such as ids."""
DEPTH_MAX = 8


class Flattener:
    """Names the columns of one file.

    Args:
        sample: its first objects.

    Attributes:
        parents: the places that have objects, with the name that a value in such a place gets.
    """

    def __init__(self, sample: Iterable[object]) -> None:
        self.parents: dict[KeyPath, str] = {}
        self._names: dict[KeyPath, str] = {}
        self._keys: dict[KeyPath, set[str]] = {}
        for item in sample:
            self._collect(item, ())
        self._taken = {key.casefold() for key in self._keys.get((), ())}

    def opens(self, path: KeyPath) -> bool:
        """Return whether the values of objects in a place become columns."""
        return len(path) < DEPTH_MAX and len(self._keys.get(path, ())) <= KEYS_MAX

    def name(self, path: KeyPath) -> str:
        """Return the column of a place. If `user_id` is taken, `id` in `user` is called `user.id`."""
        if len(path) == 1:
            return path[0]
        folded = tuple(key.casefold() for key in path)
        if folded not in self._names:
            name = "_".join(path)
            self._names[folded] = ".".join(path) if name.casefold() in self._taken else name
            self._taken.add(name.casefold())
        return self._names[folded]

    def flatten(self, item: object) -> object:
        """Return an object without objects as its values. Lists stay as they are."""
        if not isinstance(item, dict) or dict not in map(type, item.values()):
            return item
        row: dict[str, object] = {}
        self._add(row, item, ())
        return row

    def _add(self, row: dict[str, object], item: Mapping[str, object], path: KeyPath) -> None:
        for key, value in item.items():
            own = (*path, key)
            if isinstance(value, dict) and self.opens(own):
                self.parents[own] = self.name(own)
                self._add(row, value, own)
                continue
            name = self.name(own)
            while name in row:
                name += "_"
            row[name] = value

    def _collect(self, item: object, path: KeyPath) -> None:
        if isinstance(item, dict) and len(path) < DEPTH_MAX and (not path or self.opens(path)):
            self._keys.setdefault(path, set()).update(item)
            for key, value in item.items():
                self._collect(value, (*path, key))


def flatten_objects(objects: Iterator[object]) -> tuple[Iterator[object], Flattener]:
    """Return the objects of a file with the values of nested ones as their own, and the names of those values."""
    first = [*islice(objects, SAMPLE_OBJECTS)]
    flattener = Flattener(first)
    return map(flattener.flatten, chain(first, objects)), flattener
