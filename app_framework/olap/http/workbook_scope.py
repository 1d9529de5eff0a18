"""The lines of a workbook that say which rows its numbers are of. A file outlives its query."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from app_framework.olap.cellset import NOT_AVAILABLE

if TYPE_CHECKING:
    from app_framework.olap.execution.drillthrough import Drillthrough
    from app_framework.olap.query import CubeQuery


def describe_scope(query: CubeQuery) -> list[tuple[str, str]]:
    """Return the branch of a query unless it is master, its filters and its time zone, as names and texts."""
    document: Mapping[str, Any] = query.to_dict()
    lines = [(name, str(document[name])) for name in ("branch", "time-zone") if document.get(name)]
    for key in ("where", "having"):
        lines += [(f"filter: {name}", _write_filter(kept)) for name, kept in document.get(key, {}).items()]
    if document.get("any"):
        lines.append(("filter: any of", _write_json(document["any"])))
    return lines


def describe_cell(cell: Drillthrough) -> list[tuple[str, str]]:
    """Return the same for the rows of a cell, with its members."""
    members = [(f"cell: {level}", _write_filter(member)) for level, member in cell.coordinates.items()]
    return [*describe_scope(cell.query), *members]


def _write_filter(kept: object) -> str:
    if isinstance(kept, Mapping):
        return _write_json(kept)
    members = kept if isinstance(kept, list) else [kept]
    return ", ".join(NOT_AVAILABLE if member is None else str(member) for member in members)


def _write_json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, default=str)
