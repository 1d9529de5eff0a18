"""The data behind each cube, so that a rule for this data also protects the cube, and the other way round."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, TypeAlias

DataKind: TypeAlias = Literal["cube", "table", "document database", "keyed table"]


@dataclass(frozen=True, slots=True)
class Lineage:
    """A component by which a feature says where one kind of data comes from."""

    target: DataKind
    source: DataKind
    find: Callable[[str], Iterable[str]]  # returns the names of the sources for the name of a target


def find_sources(lineages: Sequence[Lineage], kind: DataKind, cube: str) -> set[str]:
    """Return the names of the data of one kind that a cube reads, directly or through its tables."""
    found: set[str] = set()
    for each in lineages:
        if each.source == kind:
            targets = (cube,) if each.target == "cube" else find_sources(lineages, each.target, cube)
            found.update(*map(each.find, targets))
    return found
