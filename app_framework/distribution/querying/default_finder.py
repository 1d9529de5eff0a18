"""Chooses the default members of slicing hierarchies that rows decide, so that the day changes for all nodes at once.

Each data cube has reached some date: its marker, or without markers its newest member. The default is the latest date
that all rows have reached. That is the lowest of the data cubes, but a replica that lags is left out instead.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from app_framework.database.versions.branches import MASTER
from app_framework.distribution.checks.digest_reader import DigestReader
from app_framework.distribution.checks.digests import MARKER, request_digest
from app_framework.distribution.discovery.view import View, check_discovered, missing_record
from app_framework.distribution.errors import DataNodeUnavailableError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.querying.defaults import Defaults
from app_framework.distribution.querying.member_finder import MemberFinder, reads_published
from app_framework.distribution.querying.scatter_gather import all_of, missing_in, requested_versions
from app_framework.olap.execution.slice_defaults import NoDefaultError, resolve_defaults
from app_framework.olap.model.calendar import TIMES
from app_framework.olap.model.dimension import Hierarchy, Level, MaxDefault, place_of
from app_framework.olap.partial.paths import members_of
from app_framework.olap.partial.plan_splitter import restrictions_of

if TYPE_CHECKING:
    from app_framework.distribution.protocol.contribution import Contribution
    from app_framework.distribution.querying.routing import RoutingTable
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.query import CubeQuery

Reached = Mapping[str, Any]
"""The member that each data cube has reached, by id; None if it has none."""


@dataclass(frozen=True, slots=True)
class DefaultFinder:
    """Finds default members in the branch and the versions of a query."""

    members: MemberFinder
    has_parts: bool  # whether the applications are the parts of one cube, whose tables need not end on the same day

    async def find(self, view: View, plan: QueryPlan, query: CubeQuery, deadline_s: float) -> Defaults:
        """Return the defaults that a plan needs.

        Raises:
            NoDefaultError: a data cube has no marker yet.
            DataNodeUnavailableError: the marker or the members of a data cube are not known.
        """
        defaults = Defaults()
        sliced = _list_sliced(plan)
        for hierarchy in self._list_needed(view, plan):
            level = hierarchy.levels[0]
            name = level.full_name
            search = _DefaultSearch(self, view, plan, query, deadline_s, level, defaults)
            if isinstance(hierarchy.default, MaxDefault):
                defaults.members[name] = await search.find_closed(hierarchy.default)
            elif _is_newest_first(level) and not view.topology.gate.placement:
                defaults.members[name] = await search.find_newest()
            elif name not in sliced and reads_published(view, query, [name]):
                defaults.members[name] = view.topology.first(name)
            else:
                found = await self.members.find_paths(view, [name], query, deadline_s, restrictions_of(plan, ()))
                defaults.members[name] = next(iter(members_of([paths for _, paths in found], name, limit=1)), None)
        return defaults

    def guess(self, view: View, plan: QueryPlan) -> Defaults:
        """Return defaults that need no request, to choose the versions for caches.

        A wrong guess does no harm, because `View.condition` has the versions of all nodes that decide a default.
        """
        levels = [hierarchy.levels[0].full_name for hierarchy in self._list_needed(view, plan)]
        if not view.lists_members:
            return Defaults(dict.fromkeys(levels))
        return Defaults({level: view.topology.first(level) for level in levels})

    def _list_needed(self, view: View, plan: QueryPlan) -> list[Hierarchy]:
        """Return those that a plan slices, and those at whose default alone the values of other applications stand."""
        sliced = _list_sliced(plan)
        is_unrepeated = self.members.gatherer.replication == "never"
        models = view.topology.published_models.values()
        return [
            hierarchy
            for hierarchy in view.federated.model.hierarchies
            if hierarchy.slicing and not hierarchy.has_fixed_default
            if hierarchy.levels[0].full_name in sliced
            or (is_unrepeated and any(hierarchy.levels[-1].full_name not in model.levels for model in models))
        ]


@dataclass(eq=False, repr=False)
class _DefaultSearch:
    """The search for the default of one level. It adds the data cubes that it leaves out to `defaults`."""

    finder: DefaultFinder
    view: View
    plan: QueryPlan
    query: CubeQuery
    deadline_s: float
    level: Level
    defaults: Defaults

    def __post_init__(self) -> None:
        self._gatherer = self.finder.members.gatherer
        self._registry = self._gatherer.registry
        self._name = self.level.full_name
        self._applications = {
            name: application
            for name, application in self.view.topology.applications.items()
            if self._name in application.published_model.levels
        }

    async def find_newest(self) -> object:
        """Return the newest member that all data cubes with rows have reached."""
        where = restrictions_of(self.plan, ())
        found = await self.finder.members.find_paths(self.view, [self._name], self.query, self.deadline_s, where)
        reached: dict[str, Any] = {}
        for id_, paths in found:
            member: Any
            for member in members_of([paths], self._name, limit=1):
                if member is not None:
                    reached[id_] = min(member, reached.get(id_, member))
        by_application = []
        for name, application in self._applications.items():
            if own := [reached[str(cube.id)] for cube in application.cubes if str(cube.id) in reached]:
                by_application.append(max(own) if self._distributes(name) else min(own))
        default = (max if self.finder.has_parts else min)(by_application, default=None)
        if default is not None and self.view.topology.gate.data_overlap:
            asked = {id_ for id_, _ in found}
            for name, application in self._applications.items():
                others = [
                    cube for cube in application.cubes if str(cube.id) not in asked and not self._distributes(name)
                ]
                self.defaults.lagging |= {str(cube.id) for cube in others if not self._has_published(cube, default)}
        return default

    async def find_closed(self, marker: MaxDefault) -> object:
        """Return the highest marker that all rows have reached."""
        view = self.view
        unknown = [record for record in view.undiscovered if record.application not in view.topology.applications]
        unknown = [record for record in unknown if record.may_know(self._name)]
        if self.query.unavailable == "fail":
            check_discovered(unknown)
        self.defaults.missing += map(missing_record, unknown)
        pinned = await self._gatherer.read_pinned(view, self.query, self.deadline_s)
        named = requested_versions(self.query), self.query.min_version
        by_application = []
        waiting: dict[str, Reached] = {}
        for name in self._applications:
            table = view.table_for(name, self.query.branch, pinned, named)
            reached = await self._read_markers(name, table, marker)
            is_of_facts = any(cube.facts == marker.table for cube in self._applications[name].cubes)
            if is_of_facts and (view.topology.gate.placement or self._distributes(name)):
                by_application += [max(known)] if (known := _list_known(reached)) else []
            elif self._distributes(name):
                by_application += await self._list_owned(reached)
            else:
                by_application += self._list_common(table, reached, marker, may_be_empty=is_of_facts)
                waiting[name] = reached
        if not by_application and self.defaults.missing:
            raise DataNodeUnavailableError(self.defaults.missing)
        if not by_application:
            nodes = {cube.id.node for application in self._applications.values() for cube in application.cubes}
            raise NoDefaultError(self.level, marker, sorted(nodes))
        default = min(by_application)
        for name, reached in waiting.items():
            cubes = self._applications[name].cubes
            ready = {id_ for id_, member in reached.items() if member is not None and member >= default}
            ready |= {
                str(cube.id) for cube in cubes if cube.facts == marker.table and reached.get(str(cube.id), 0) is None
            }
            self.defaults.lagging |= {str(cube.id) for cube in cubes} - ready
        return default

    async def _read_markers(self, application: str, table: RoutingTable, marker: MaxDefault) -> Reached:
        """Return the markers of the data cubes that respond. Those that do not must have replicas."""
        reader = DigestReader(self._registry, self.deadline_s, self.query.branch, requested_versions(self.query))
        reached: dict[str, Any] = {}
        failures: list[DataCubeFailedError] = []

        async def read(cube: Contribution) -> None:
            is_newest = reader.find_state(cube) == (MASTER, cube.version) and cube.facts != marker.table
            request = request_digest(MARKER, levels=(self._name,))
            try:
                found = await reader.read(cube, request, cube.markers_changed if is_newest else None)
            except DataCubeFailedError as error:
                failures.append(error)
            else:
                reached[str(cube.id)] = found.column(0)[0].as_py()

        usable = self._registry.usable & table.holders.keys()
        await all_of(read(cube) for cube in self._applications[application].cubes if str(cube.id) in usable)
        if absent := table.route((), reached.keys()).missing:
            missing = [missing_in(self.view, cube) for cube in absent]
            if self.query.unavailable == "fail":
                if failures and failures[0].refused is not None:
                    raise failures[0].refused
                reason = failures[0].reason if failures else self._registry.why_not(absent[0].id)
                raise DataNodeUnavailableError(missing, reason)
            self.defaults.missing += missing
        return reached

    def _list_common(
        self, table: RoutingTable, reached: Reached, marker: MaxDefault, *, may_be_empty: bool
    ) -> list[object]:
        """Return the highest member at which the responding data cubes have all their rows, if they have any."""
        absent = table.route((), reached.keys()).missing
        empty = {id_ for id_, member in reached.items() if member is None}
        for candidate in sorted({*_list_known(reached)}, reverse=True):
            ready = {id_ for id_, member in reached.items() if member is not None and member >= candidate}
            if table.route((), ready | empty if may_be_empty else ready).missing == absent:
                return [candidate]
        if may_be_empty or not empty:
            return []
        raise NoDefaultError(self.level, marker, sorted({table.holders[id_].node for id_ in empty}))

    async def _list_owned(self, reached: Reached) -> list[object]:
        """Return the newest date that its own data cube has closed, if there is one."""
        where = restrictions_of(self.plan, ())
        found = await self.finder.members.find_paths(self.view, [self._name], self.query, self.deadline_s, where)
        closed: list[Any] = [
            member
            for id_, paths in found
            if reached.get(id_) is not None
            for member in paths.held(self._name)
            if member is not None and member <= reached[id_]
        ]
        return [max(closed)] if closed else []

    def _distributes(self, application: str) -> bool:
        """Return whether each date is on its own data cube, so that the others never reach it."""
        names = self._applications[application].levels
        return any(
            place_of(level) == place_of(self.level) or (level.date and level.date == self.level.date)
            for level in self.view.federated.model.levels
            if level.full_name in names
        )

    def _has_published(self, cube: Contribution, member: Any) -> bool:
        """Return whether a data cube is known to have reached a member in the version that the query reads."""
        if self.query.branch in cube.branches or cube.id.node in requested_versions(self.query):
            return False
        return any(held is not None and held >= member for held in cube.held(self._name))


def _list_known(reached: Reached) -> list[Any]:
    return [member for member in reached.values() if member is not None]


def _is_newest_first(level: Level) -> bool:
    order = level.order
    return level.type.family in TIMES and order.descending and not order.key and not order.listed


def _list_sliced(plan: QueryPlan) -> list[str]:
    """Return the levels that a plan slices at a member which rows decide."""
    levels: list[str] = []
    resolve_defaults(plan, lambda level: levels.append(level.full_name))
    return levels
