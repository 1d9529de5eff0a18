"""The shortest names by which a query can refer to the levels in the description of a cube."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any


def named_levels(cube: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any], Mapping[str, Any]]]:
    """Yield each level of the description of a cube, with its shortest unambiguous name and its hierarchy."""
    found = [
        (dimension["name"], hierarchy, level)
        for dimension in cube["dimensions"]
        for hierarchy in dimension["hierarchies"]
        for level in hierarchy["levels"]
    ]
    alone = Counter(level["name"] for _, _, level in found)
    within = Counter((hierarchy["name"], level["name"]) for _, hierarchy, level in found)
    for dimension, hierarchy, level in found:
        name = level["name"]
        if alone[name] > 1:
            is_clear = within[hierarchy["name"], name] == 1
            name = f"{hierarchy['name']}.{name}" if is_clear else f"{dimension}.{hierarchy['name']}.{name}"
        yield name, hierarchy, level


def level_names(cube: Mapping[str, Any]) -> Iterator[str]:
    """Yield the shortest unambiguous name of each level, in the order of the description of the cube."""
    return (name for name, _, _ in named_levels(cube))
