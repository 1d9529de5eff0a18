"""The filters of a whole's rules in one of its parts, which may lack some of their levels."""

from __future__ import annotations

from collections.abc import Mapping

from app_framework.olap.model.cube_model import CubeModel
from app_framework.olap.query import AtPath, FilterShapeError, read_filter


def keep_known_filters(model: CubeModel, where: Mapping[str, object]) -> dict[str, object]:
    """Return the filters of a rule on the levels that a cube has. Paths end where its hierarchy ends."""
    known: dict[str, object] = {}
    for name, body in where.items():
        hierarchies = model.find_hierarchies(name)
        paths = _read_paths(body)
        if paths is not None and hierarchies:
            depth = len(hierarchies[0].levels)
            known[name] = AtPath(tuple(path[:depth] for path in paths)).to_json()
        elif paths is None and (model.find_levels(name) or any(hierarchy.tree for hierarchy in hierarchies)):
            known[name] = body
    return known


def _read_paths(body: object) -> tuple[tuple[object, ...], ...] | None:
    """Return the paths of a filter on a hierarchy, None for any other filter."""
    try:
        filter_ = read_filter(body)
    except FilterShapeError:  # it stands for an attribute, or the check of the whole reports it
        return None
    return filter_.paths if isinstance(filter_, AtPath) else None
