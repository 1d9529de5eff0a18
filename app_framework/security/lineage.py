"""The data behind each cube, so that a rule for this data also protects the cube, and the other way round."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Literal, TypeAlias

DataKind: TypeAlias = Literal["cube", "table", "document database", "keyed table"]
TRACED_MAX = 1_000


@dataclass(frozen=True, slots=True)
class Lineage:
    """A component by which a feature says where one kind of data comes from."""

    target: DataKind
    source: DataKind
    find: Callable[[str], Iterable[str]]  # returns the names of the sources for the name of a target
    # Returns a value that differs whenever a result of `find` may differ. Every request calls it, so it must be quick.
    read_state: Callable[[], object]


class CubeSources:
    """The data behind the cubes of a node. It is traced once, and again after a change of a model or a source."""

    def __init__(self, lineages: Sequence[Lineage] = ()) -> None:
        self._lineages = lineages
        self._readers = tuple(dict.fromkeys(lineage.read_state for lineage in lineages))
        self._known: tuple[list[object], object] = ([], object())
        self._trace_once = lru_cache(TRACED_MAX)(self._trace)

    def read_version(self) -> object:
        """Return a key that stays the same as long as the sources of all cubes do."""
        state = [read() for read in self._readers]
        known = self._known
        if state != known[0]:
            known = self._known = state, object()
        return known[1]

    def find(self, kind: DataKind, cube: str) -> frozenset[str]:
        """Return the names of the data of one kind that a cube reads, directly or through its tables."""
        return self._trace_once(kind, cube, self.read_version())

    def _trace(self, kind: DataKind, cube: str, version: object) -> frozenset[str]:
        found: set[str] = set()
        for lineage in self._lineages:
            if lineage.source == kind:
                targets = (cube,) if lineage.target == "cube" else self._trace_once(lineage.target, cube, version)
                found.update(*map(lineage.find, targets))
        return frozenset(found)
