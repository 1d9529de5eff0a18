"""Checks the trees that a query to a query cube reads: all data cubes must agree on them, and have the named nodes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import combinations
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework.distribution.querying.scatter_gather import requested_versions
from app_framework.distribution.trees.shape_reader import LONG_NODES, TreeReader
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.execution.tree_nodes import list_node_filters, list_signed, refuse_missing, with_depths
from app_framework.olap.long_queries import run_off_loop
from app_framework.olap.model.dimension import Condition, Subtrees, levels_of, place_of
from app_framework.olap.partial.tree_shapes import TreeNode, TreeShape

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View
    from app_framework.olap.model.tree import NodeNames
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.query import CubeQuery

SHAPES_CACHED = 256


class TreeCheck:
    """Checks the trees of one query cube. It keeps their shapes, which are sent again only when they change."""

    def __init__(self) -> None:
        self._shapes = RecentValues[object, tuple[int, TreeShape]](SHAPES_CACHED)
        self._equal = RecentValues[tuple[TreeShape, ...], bool](SHAPES_CACHED // 16)

    async def resolve(
        self,
        registry: DataCubeRegistry,
        view: View,
        plan: QueryPlan,
        query: CubeQuery,
        ids: Iterable[str],
        until_s: float,
    ) -> QueryPlan:
        """Return a plan with the depths of the nodes that it names.

        Args:
            registry: the data cubes as the user sees them.
            view: their state for this query.
            plan: the plan.
            query: the query.
            ids: the data cubes that answer it.
            until_s: the deadline.

        Raises:
            QueryError: two of the data cubes have different trees, or a filter names a node that none has.
        """
        rules = view.federated.model.row_rules
        reader = TreeReader(self._shapes, registry, view, query, until_s, plan.tree.node_names)
        filters = list_node_filters(plan)
        depths = {}
        for tree in sorted(_list_trees(plan, rules.values())):
            having = _list_having(registry, view, tree)
            is_part = any(view.published[id_].contribution.application in rules for id_ in having)
            asked = sorted({*ids} & {*having})
            own = [node_filter for node_filter in filters if node_filter.hierarchy == tree]
            if len(asked) < 2 and not own:
                continue
            shapes = await reader.read_all(asked, tree)
            await self._compare(tree, shapes, names_node=not registry.is_restricted)
            is_complete = {*having} <= registry.usable and not view.undiscovered  # a missing one may have any node
            for node_filter in own:
                found = {n: one.nodes[n] for one in shapes.values() for n in node_filter.nodes if n in one.nodes}
                depths[node_filter] = _list_visible(found, node_filter)
                if not is_complete or (not is_part and len(depths[node_filter]) == len(node_filter.nodes)):
                    continue
                if is_part:
                    nodes = await reader.list_readable(asked, node_filter)
                else:
                    nodes = _list_visible(await reader.list_all(having, tree), node_filter)
                refuse_missing(node_filter, filters[node_filter], nodes, nodes, is_part=is_part)
        return with_depths(plan, depths)

    async def list_nodes(
        self,
        registry: DataCubeRegistry,
        view: View,
        tree: str,
        query: CubeQuery,
        until_s: float,
        names: Mapping[str, NodeNames],
    ) -> Mapping[object, TreeNode]:
        """Return the nodes of a tree in the data cubes whose versions a query requests."""
        having = _list_having(registry, view, tree)
        ids = [id_ for id_ in having if view.published[id_].contribution.id.node in requested_versions(query)]
        return await TreeReader(self._shapes, registry, view, query, until_s, names).list_all(ids, tree)

    async def has_shared_names(
        self, registry: DataCubeRegistry, view: View, tree: str, query: CubeQuery, until_s: float
    ) -> bool:
        """Return whether some member of a tree may have its key appended in a data cube."""
        having = _list_having(registry, view, tree)
        if not {*having} <= registry.usable:
            return True
        shapes = await TreeReader(self._shapes, registry, view, query, until_s).read_all(having, tree)
        return any(shape.has_shared_names for shape in shapes.values())

    async def _compare(self, tree: str, shapes: Mapping[str, TreeShape], *, names_node: bool) -> None:
        if self._equal.get(key := tuple(shapes.values())):
            return

        def find() -> tuple[str, str, str] | None:
            pairs = ((a, b, shapes[a].find_difference(a, shapes[b], b)) for a, b in combinations(shapes, 2))
            return next((pair for pair in pairs if pair[2]), None)

        found = await run_off_loop(find, if_long=sum(len(shape.nodes) for shape in key) * len(key) > LONG_NODES)
        if found is not None:
            one, other, difference = found
            detail = f": {difference}" if names_node else ""  # the node may belong to other users
            text = (
                f"tree {tree.partition('.')[2]!r} differs between data cubes '{one}' and '{other}'{detail}. It can be"
                " queried when its table is the same on both."
            )
            raise QueryError.of([QueryProblem(INVALID_QUERY, "levels", text)])
        self._equal.keep(key, True)


def _list_having(registry: DataCubeRegistry, view: View, tree: str) -> list[str]:
    """Return the data cubes with a tree, without the parts that do not exist for the user."""
    return [
        id_
        for id_, entry in view.published.items()
        if tree in entry.contribution.published_model.trees
        and entry.contribution.application not in registry.closed_parts
    ]


def _list_visible(nodes: Mapping[object, TreeNode], filter_: Subtrees) -> dict[object, int]:
    """Return the depths of nodes, without those on levels that cube rules hide."""
    return {member: node.depth for member, node in nodes.items() if node.depth <= len(filter_.levels)}


def _list_trees(plan: QueryPlan, rules: Iterable[Condition]) -> set[str]:
    """Return the full names of the hierarchies that decide the cells of a plan. Some of them may be trees."""
    levels = [row_level for cuboid in plan.frames for level in plan.levels_read(cuboid) for row_level in level.of_rows]
    levels += [level for rule in rules for level in levels_of(rule)]
    return {".".join(place_of(level)) for level in levels} | {own.hierarchy.full_name for _, own in list_signed(plan)}
