"""Asks data cubes for the shapes of their trees, in the branch and the versions of a query."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.datatype import DataType
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.querying.scatter_gather import all_of, requested_versions
from app_framework.olap.long_queries import run_off_loop
from app_framework.olap.model.dimension import Subtrees
from app_framework.olap.partial.query import PartialAnswer, PartialCuboid, PartialQuery, write_node_names
from app_framework.olap.partial.tree_shapes import UNCHANGED, TreeNode, TreeShape, read_members, request_shape

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View
    from app_framework.olap.model.tree import NodeNames
    from app_framework.olap.query import CubeQuery

LONG_NODES = 5_000
"""The number of nodes from which trees are read and compared outside the event loop."""


class TreeReader:
    """Reads trees for one query. `cache` has the last shape of each tree, with the version in which it was seen."""

    def __init__(
        self,
        cache: RecentValues[object, tuple[int, TreeShape]],
        registry: DataCubeRegistry,
        view: View,
        query: CubeQuery,
        until_s: float,
        names: Mapping[str, NodeNames] | None = None,
    ) -> None:
        self._names = tuple(write_node_names(names or {}))
        self._cache = cache
        self._client = registry.client
        self._view = view
        self._query = query
        self._until_s = until_s

    async def read_all(self, ids: Collection[str], tree: str) -> dict[str, TreeShape]:
        """Return the shapes of a tree in some data cubes."""
        return dict(zip(ids, await all_of(self._read(id_, tree) for id_ in ids), strict=True))

    async def list_all(self, ids: Collection[str], tree: str) -> Mapping[object, TreeNode]:
        """Return the nodes of a tree that any of some data cubes has."""
        shapes = await self.read_all(ids, tree)
        return {member: node for shape in shapes.values() for member, node in shape.nodes.items()}

    async def list_readable(self, ids: Collection[str], filter_: Subtrees) -> Collection[object]:
        """Return the nodes of a tree with rows that the user may read."""
        names = tuple(level.full_name for level in filter_.levels)
        responses = await all_of(self._ask(id_, PartialCuboid(names)) for id_ in ids)
        columns = (response.tables[0].column(name) for name in names for response in responses)
        kind = filter_.levels[0].type
        return dict.fromkeys(member for column in columns for member in read_members(column.unique(), kind))

    async def _read(self, id_: str, tree: str) -> TreeShape:
        contribution = self._view.published[id_].contribution
        branch, version = self._find_state(id_)
        key = id_, contribution.incarnation, tree, branch, self._names
        known = self._cache.get(key)
        if known is not None and known[0] == version:
            return known[1]
        (table,) = (await self._ask(id_, request_shape(tree, known[0] if known and branch == MASTER else None))).tables
        if known is not None and UNCHANGED in table.column_names:
            return self._cache.keep(key, (version, known[1]))[1]
        kind = DataType.parse(contribution.published_model.hierarchy[tree].levels[0].type)
        shape = await run_off_loop(lambda: TreeShape.read(table, kind), if_long=table.num_rows > LONG_NODES)
        return self._cache.keep(key, (version, shape))[1]

    async def _ask(self, id_: str, cuboid: PartialCuboid) -> PartialAnswer:
        query = PartialQuery((replace(cuboid, where=(*cuboid.where, *self._names)),), *self._find_state(id_))
        return await self._client.query(self._view.published[id_].contribution, query, self._until_s)

    def _find_state(self, id_: str) -> tuple[str, int]:
        view = self._view
        query = self._query
        node = view.published[id_].contribution.id.node
        return view.branch_of(id_, query.branch), requested_versions(query).get(
            node, view.version_of(id_, query.branch)
        )
