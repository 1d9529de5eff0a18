"""Marks by which a fact counts once in a total, although it has a row for each of its members in a bridge table.

A mark is a level that is true for one row of each fact. If a total still shows some levels of the bridge, it is true
for one row of the fact with each of their members. Its name says all this, because data cubes receive only names:
``tag #first``, or ``name #first["name"]`` where a query has several levels of the bridge.
"""

from __future__ import annotations

import json
import re
from dataclasses import replace

from app_framework._internal.tabular.datatype import DataType
from app_framework.olap.model.dimension import NATURAL, Level, place_of
from app_framework.olap.planner.cuboids import Cuboid

_MARK = re.compile(r" #first(?P<shown>\[.*\])?\Z")


def list_first_marks(cuboid: Cuboid, grouping: int) -> list[Level]:
    """Return the marks that a row must have to count in the cells of a grouping, one for each rolled-up bridge."""
    by_hierarchy: dict[tuple[str, str], list[Level]] = {}
    for level in (key.level for key in cuboid.keys if key.level.has_many):
        by_hierarchy.setdefault(place_of(level), []).append(level)
    shown = {key.level for _, key in cuboid.shown(grouping)}
    marks = []
    for levels in by_hierarchy.values():
        if not shown.issuperset(levels):
            # An application that has any of the levels has the coarsest.
            coarsest = min(levels, key=lambda level: level.ordinal)
            names = json.dumps(sorted(level.name for level in levels if level in shown), separators=(",", ":"))
            marks.append(mark_as(coarsest, f" #first{names if len(levels) > 1 else ''}"))
    return marks


def mark_as(level: Level, name: str) -> Level:
    """Return the mark of a level that a name ends with, or the level itself if it ends with none."""
    found = _MARK.search(name)
    if found is None:
        return level
    return replace(level, name=level.name + found[0], type=DataType.parse("BOOLEAN"), order=NATURAL)


def name_marked(name: str) -> str:
    """Return the name of a level, given that of its mark. Other names stay as they are."""
    return _MARK.sub("", name)


def is_first_mark(level: Level) -> bool:
    """Return whether a level is a mark."""
    return level.has_many and _MARK.search(level.name) is not None


def is_marked_per(mark: Level, level: Level) -> bool:
    """Return whether a fact has a row with a mark for each of its members of a level."""
    found = _MARK.search(mark.name)
    return level.name in json.loads(found["shown"]) if found and found["shown"] else False
