"""The description of a cube's model, as clients receive it."""

from __future__ import annotations

from app_framework.olap.model.additivity import Additivity
from app_framework.olap.model.cube_model import CubeModel, Measure
from app_framework.olap.model.dimension import POSITION, Dimension, Hierarchy, Level


def describe_model(model: CubeModel) -> dict[str, object]:
    """Return dimensions, hierarchies, levels with types, and measures with caption, format, kind and partial form."""
    adds_up = Additivity(model.measures).describe(model)
    return {
        "name": model.name,
        "caption": model.caption or model.name,
        "description": model.description,
        "schema": model.schema,
        "base": model.joins.base.name,
        "dimensions": [
            _describe_dimension(dimension, model)
            for dimension in (*model.dimensions, *(elements.dimension for elements in model.elements))
        ],
        "measures": [
            _describe_measure(model.measures[name]) | {"adds_up": adds_up[name]} | _describe_aliases(model, name)
            for name in model.measure_names
        ],
        **({"time_zone": model.time_zone} if model.time_zone else {}),
    }


def _describe_aliases(model: CubeModel, name: str) -> dict[str, object]:
    return {"aliases": [*model.aliases[name]]} if name in model.aliases else {}


def _describe_dimension(dimension: Dimension, model: CubeModel) -> dict[str, object]:
    return {
        "name": dimension.name,
        "caption": dimension.caption or dimension.name,
        "description": dimension.description,
        "hierarchies": [_describe_hierarchy(hierarchy, model) for hierarchy in dimension.hierarchies],
    }


def _describe_hierarchy(hierarchy: Hierarchy, model: CubeModel) -> dict[str, object]:
    return {
        "name": hierarchy.name,
        "caption": hierarchy.caption or hierarchy.name,
        "description": hierarchy.description,
        "folder": hierarchy.folder,
        "visible": hierarchy.visible,
        "slicing": hierarchy.slicing,
        "default": hierarchy.written_default,
        "levels": [_describe_level(level) | _describe_aliases(model, level.name) for level in hierarchy.levels],
        **({"tree": True} if hierarchy.tree else {}),
    }


def _describe_level(level: Level) -> dict[str, object]:
    return {
        "name": level.name,
        "full_name": level.full_name,
        "caption": level.caption or level.name,
        "description": level.description,
        "format": level.format,
        "visible": level.visible,
        "type": level.type.answered.name,
        "order": level.order.describe("").strip() or None,
        "expression": level.expression.text,
        **({"calendar": level.role} if level.role else {}),
        **({"many": True} if level.has_many else {}),
        **({"elements": True} if level.sql == POSITION else {}),
    }


def _describe_measure(measure: Measure) -> dict[str, object]:
    return {
        "name": measure.name,
        "caption": measure.caption or measure.name,
        "description": measure.description,
        "folder": measure.folder,
        "format": measure.format,
        **({"better": measure.better} if measure.better else {}),
        "visible": measure.visible,
        "type": measure.type.answered.name,
        "kind": measure.kind,
        "expression": measure.text,
        "partial": {"form": measure.partial, "parts": list(measure.parts)},
    }
