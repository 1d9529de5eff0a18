"""Finds how the trees of a query cube name their nodes for a restricted user. All data cubes get the same names."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework.distribution.errors import DataNodeUnavailableError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.querying.scatter_gather import all_of, requested_versions
from app_framework.olap.execution.node_names import choose_names, list_levels, list_read_levels, with_names
from app_framework.olap.model.dimension import place_of
from app_framework.olap.partial.paths import members_of

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.querying.member_finder import MemberFinder
    from app_framework.distribution.trees.check import TreeCheck
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.query import CubeQuery

LISTS_CACHED = 16


class NodeNamer:
    """Names the nodes for the users who may read the same part of a query cube."""

    def __init__(self, registry: DataCubeRegistry, members: MemberFinder, trees: TreeCheck) -> None:
        self._registry = registry
        self._members = members
        self._trees = trees
        self._readable = RecentValues[object, Collection[object]](LISTS_CACHED)

    async def name(
        self, view: View, plan: QueryPlan, query: CubeQuery, until_s: float, columns: Iterable[str] = ()
    ) -> QueryPlan:
        """Return a plan with the names of the nodes that it reads, also as `columns` of a drillthrough."""
        model = view.federated.model
        if not model.row_rules or not any(known.trees for known in view.federated.applications.values()):
            return plan
        levels = [level for name in columns for level in model.find_levels(name)]
        levels += list_read_levels(plan)
        names = {}
        for tree in sorted({".".join(place_of(level)) for level in levels}):
            if _can_rename(view, tree):
                names[tree] = choose_names(model, plan, tree, await self._list_readable(view, tree, query, until_s))
        return with_names(plan, names)

    async def _list_readable(self, view: View, tree: str, query: CubeQuery, until_s: float) -> Collection[object]:
        """Return the members of a tree with readable rows, or none if no two of its nodes have the same name."""
        key = view.serial, tree, query.branch, tuple(sorted(requested_versions(query).items()))
        if (known := self._readable.get(key)) is not None:
            return known
        # The members are read from other nodes if one fails, and only from those that have rows of the user.
        with suppress(DataCubeFailedError, DataNodeUnavailableError):
            if not await self._trees.has_shared_names(self._registry, view, tree, query, until_s):
                return self._readable.keep(key, ())
        levels = [level.full_name for level in list_levels(view.federated.model, tree)]
        try:
            found = await all_of(self._members.find_paths(view, [level], query, until_s) for level in levels)
        except DataNodeUnavailableError:
            if query.unavailable == "fail":
                raise
            return ()
        by_level = (members_of([paths for _, paths in own], level) for level, own in zip(levels, found, strict=True))
        return self._readable.keep(key, {member for members in by_level for member in members})


def _can_rename(view: View, tree: str) -> bool:
    """Return whether a rule applies to a tree with names that does not divide the rows."""
    published = (entry.contribution for entry in view.published.values())
    having = [cube for cube in published if tree in cube.published_model.trees]
    known = [cube.published_model.hierarchy[tree].tree for cube in having]
    is_named = any(own is not None and own.named for own in known)
    is_ruled = any(cube.application in view.federated.model.row_rules for cube in having)
    # Masks and replicas divide the rows by the members of the whole tree.
    dividing = (level for cube in having for level in view.topology.applications[cube.application].levels)
    is_dividing = any(level.startswith(f"{tree}.") for level in dividing)
    return is_named and is_ruled and not is_dividing
