"""The level `@branch`, which every cube has without listing it."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.olap.execution.drillthrough import Drillthrough
    from app_framework.olap.query import CubeQuery

BRANCH_LEVEL = "@branch"
BRANCHES_MAX = 1_000
"""The largest number of branches in one result."""


def uses_branch_level(query: CubeQuery) -> bool:
    """Return whether a query groups or filters by the level."""
    return any(BRANCH_LEVEL in names for names in (query.levels, query.where, *query.any))


def is_in_branch(cell: Drillthrough) -> bool:
    """Return whether the level is among the coordinates or the filters of a cell."""
    return BRANCH_LEVEL in cell.coordinates or uses_branch_level(cell.query)
