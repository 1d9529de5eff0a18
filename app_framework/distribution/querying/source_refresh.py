"""Lets the data cubes read their sources before a query with `fresh`.

All of them are asked, because new rows may have members that no routing table knows. Only those that succeed answer.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.discovery.view import missing_of
from app_framework.distribution.errors import DataNodeUnavailableError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.querying.scatter_gather import all_of, left_s

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.protocol.contribution import Contribution
    from app_framework.olap.query import CubeQuery

REFRESH_SHARE = 0.9
"""The share of a query's time for the sources. The rest is for a result from the nodes that have read them."""


@dataclass(eq=False, repr=False)
class SourceRefresh:
    """The refresh for one query."""

    registry: DataCubeRegistry
    query: CubeQuery
    _versions: dict[str, int] = field(default_factory=dict)  # of the nodes that have read their sources
    _failures: dict[str, str] = field(default_factory=dict)  # the reasons of the others

    async def run(self) -> CubeQuery:
        """Return the query with its remaining time, and the nodes that may answer it in `min_version`.

        Raises:
            DataNodeUnavailableError: a running node has not read its sources, and no replica takes its place.
        """
        query = self.query
        began_s = loop_time_s()
        end_s = began_s + query.timeout_s * REFRESH_SHARE
        tasks: dict[str, asyncio.Task[None]] = {}
        try:
            while loop_time_s() < end_s:
                for node, cubes in self._list_running().items():
                    if node not in tasks:
                        tasks[node] = asyncio.create_task(self._refresh_node(node, cubes))
                if not (pending := [task for task in tasks.values() if not task.done()]):
                    break
                done, _ = await asyncio.wait(pending, timeout=end_s - loop_time_s(), return_when="FIRST_COMPLETED")
                for task in done:
                    task.result()
                if self._has_all_rows():  # the other copies get a moment, so that the next result is not older
                    end_s = min(end_s, loop_time_s() + self.registry.context.limits.heartbeat_s)
        finally:
            for task in tasks.values():
                task.cancel()
            await asyncio.gather(*tasks.values(), return_exceptions=True)
        stale = sorted(self._list_running().keys() - self._versions.keys())
        if stale and not self._has_all_rows() and (query.unavailable == "fail" or not self._versions):
            late = f"`fresh`: its sources were not read within the `timeout` of {query.timeout_s:g} s"
            raise DataNodeUnavailableError([missing_of(node, {}) for node in stale], self._failures.get(stale[0], late))
        return replace(query, min_version=self._versions, timeout=left_s(began_s + query.timeout_s, query.timeout_s))

    def _list_running(self) -> dict[str, list[Contribution]]:
        published = self.registry.view.published
        by_node = dict[str, list["Contribution"]]()
        for cube in (published[id_].contribution for id_ in sorted(self.registry.usable & published.keys())):
            by_node.setdefault(cube.id.node, []).append(cube)
        return by_node

    async def _refresh_node(self, node: str, cubes: list[Contribution]) -> None:
        try:
            self._versions[node] = max(await all_of(map(self._refresh_cube, cubes)))
        except DataCubeFailedError as error:
            self._failures[node] = error.reason.removesuffix(".")

    async def _refresh_cube(self, cube: Contribution) -> int:
        registry = self.registry
        id_ = str(cube.id)
        version = await registry.client.refresh(cube, self.query.timeout_s)

        def is_known() -> bool:
            known = registry.view.newest.published.get(id_)
            return known is not None and not known.contribution.behind and known.contribution.version >= version

        await registry.wait_until(
            lambda: is_known() or id_ not in registry.usable, registry.context.limits.announcement_s
        )
        if not is_known():
            raise DataCubeFailedError(cube.id.node, f"its version {version} is not known here")
        return version

    def _has_all_rows(self) -> bool:
        view = self.registry.view.newest
        ids = {str(cube.id) for node, cubes in self._list_running().items() if node in self._versions for cube in cubes}
        tables = (view.table_for(name, MASTER, {}, [self._versions]) for name in view.topology.applications)
        return bool(ids) and not any(table.route((), ids).missing for table in tables)
