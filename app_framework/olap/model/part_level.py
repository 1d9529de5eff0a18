"""The level by which a node reads single parts of a placed table. Users never see it."""

from __future__ import annotations

from dataclasses import replace

from app_framework._internal.tabular.quoting import quote
from app_framework.database.model.parts import PART
from app_framework.olap.model.definition import (
    CubeDefinition,
    DimensionDefinition,
    HierarchyDefinition,
    LevelDefinition,
)

PART_HIERARCHY = f"{PART}.{PART}"
PART_LEVEL = f"{PART_HIERARCHY}.{PART}"


def add_part_level(cube: CubeDefinition) -> CubeDefinition:
    """Return a cube with the level, which its declared aggregates need too."""
    if any(dimension.name == PART for dimension in cube.dimensions):
        return cube
    hierarchy = HierarchyDefinition(PART, (LevelDefinition(PART, quote(PART), cube.path, visible=False),), cube.path)
    return replace(
        cube,
        dimensions=(*cube.dimensions, DimensionDefinition(PART, (hierarchy,), cube.path)),
        aggregates=replace(cube.aggregates, levels=tuple((*levels, PART_LEVEL) for levels in cube.aggregates.levels)),
    )
