"""Finds the members of a level. They are routed like cells, so masks apply and replicas stand in for each other."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from app_framework.distribution.discovery.view import ApplicationCubes, View, check_discovered
from app_framework.distribution.errors import DataNodeUnavailableError, InvalidContributionError
from app_framework.distribution.protocol.contribution import Contribution, path_levels
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.querying.scatter_gather import (
    ScatterGather,
    Share,
    all_of,
    missing_in,
    requested_versions,
)
from app_framework.olap.partial.paths import Paths, WrongPathsError, members_of
from app_framework.olap.partial.query import PartialCuboid, Restriction

if TYPE_CHECKING:
    from app_framework.distribution.querying.routing import RoutedDataCube, Routing, RoutingTable
    from app_framework.olap.query import CubeQuery


@dataclass(frozen=True, slots=True)
class MemberFinder:
    """Finds members in the branch and the versions of a query. Levels are given by their full names."""

    gatherer: ScatterGather

    async def first(self, view: View, level: str, query: CubeQuery, deadline_s: float) -> object:
        """Return the first member of a level, None if there is none. Raises the same errors as `find_paths`."""
        found = await self.find_paths(view, level, query, deadline_s)
        return next(iter(members_of([paths for _, paths in found], level, limit=1)), None)

    async def find_paths(
        self, view: View, level: str, query: CubeQuery, deadline_s: float, where: tuple[Restriction, ...] = ()
    ) -> list[tuple[str, Paths]]:
        """Return the data cubes that serve a level, each with its members. `where` names the nodes of a tree.

        Raises:
            DataNodeUnavailableError: the members of a data cube are not known, and no replica has them.
            VersionMovedError: a data cube no longer has the known version.
        """
        applications = view.topology.applications
        check_discovered(
            record for record in view.undiscovered if record.application not in applications and record.may_know(level)
        )
        pinned = await self.gatherer.read_pinned(view, query, deadline_s)
        found = []
        for name, application in applications.items():
            if level in application.published_model.levels:
                table = view.table_for(name, query.branch, pinned, (requested_versions(query), query.min_version))
                found += await _MemberSearch(
                    self.gatherer, view, application, table, level, query, deadline_s, where
                ).run()
        return found


@dataclass(eq=False, repr=False)
class _MemberSearch:
    """The search in one application. Published members need no request, so they are also known of a dead node."""

    gatherer: ScatterGather
    view: View
    application: ApplicationCubes
    table: RoutingTable
    level: str
    query: CubeQuery
    deadline_s: float
    where: tuple[Restriction, ...]
    _usable: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        self._cubes = {str(cube.id): cube for cube in self.application.cubes}
        self._hierarchy = self.application.published_model.hierarchy_of(self.level)
        self._published = {id_ for id_, cube in self._cubes.items() if self._is_published(cube)}

    async def run(self) -> list[tuple[str, Paths]]:
        registry = self.gatherer.registry
        self._usable = self._published | (registry.usable & self._cubes.keys())
        # A dead replica may lack the newest members.
        routes = self.table.route(registry.routed_by(()), self._usable & registry.usable)
        return await self._follow(self.table.route(registry.routed_by(()), self._usable) if routes.missing else routes)

    def _is_published(self, cube: Contribution) -> bool:
        """Return whether the published paths of a data cube list its members for this query."""
        if self.gatherer.registry.is_restricted or cube.edition or not self._is_newest(cube):
            return False
        if self._hierarchy.full_name not in cube.members:
            return False
        if self.table.overlap and not all(map(self._is_newest, self._cubes.values())):
            return False
        others = {*self.application.levels} - dict(self._hierarchy.full_names()).keys()
        return all(cube.held(level).isdisjoint(cube.masks.get(level, ())) for level in others)

    def _is_newest(self, cube: Contribution) -> bool:
        version = requested_versions(self.query).get(cube.id.node, cube.version)
        return self.query.branch not in cube.branches and version == cube.version

    async def _follow(self, routes: Routing, reason: str = "") -> list[tuple[str, Paths]]:
        if routes.missing:
            missing = [missing_in(self.view, cube) for cube in routes.missing]
            raise DataNodeUnavailableError(missing, reason or self.gatherer.registry.why_not(routes.missing[0].id))
        known = [self._cubes[routed.id] for routed in routes.queried if routed.id in self._published]
        name = self._hierarchy.full_name
        levels = self.application.levels
        found = [(str(cube.id), cube.members[name].without(cube.masks, levels)) for cube in known]
        asked = await all_of(self._request(routed) for routed in routes.queried if routed.id not in self._published)
        return found + [entry for several in asked for entry in several]

    async def _request(self, routed: RoutedDataCube) -> Sequence[tuple[str, Paths]]:
        share = Share(0, PartialCuboid((self.level,), self.where), routed)
        request = self.gatherer.write_request(self.view, routed.id, [share], self.query)
        try:
            response = await self.gatherer.registry.client.query(self._cubes[routed.id], request, self.deadline_s)
            levels = [level for level in path_levels(self._hierarchy) if level.name == self.level]
            return [(routed.id, Paths.read(levels, response.tables))]
        except DataCubeFailedError as error:
            self._usable.discard(routed.id)
            return await self._follow(self.table.reroute(routed, self._usable), error.reason)
        except WrongPathsError as error:
            raise InvalidContributionError(str(error)) from error
