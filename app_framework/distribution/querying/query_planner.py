"""Plans queries to a query cube on the federated model, with the members that its data cubes have."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.discovery.view import ARRIVING, View, check_discovered, missing_of
from app_framework.distribution.errors import DataNodeUnavailableError, InvalidContributionError
from app_framework.distribution.protocol.contribution import path_levels
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.querying.scatter_gather import all_of, requested_versions
from app_framework.errors import near_matches
from app_framework.olap.cube import MEMBERS_MAX
from app_framework.olap.errors import (
    INVALID_QUERY,
    UNKNOWN_BRANCH,
    UNKNOWN_LEVEL,
    UNKNOWN_MEASURE,
    UNKNOWN_VERSION,
    QueryError,
    QueryProblem,
)
from app_framework.olap.long_queries import is_long
from app_framework.olap.partial.paths import Paths, WrongPathsError, members_of
from app_framework.olap.partial.plan_splitter import resolve_defaults
from app_framework.olap.partial.query import PartialCuboid, PartialQuery
from app_framework.olap.planner.plan import QueryPlan, plan_cell, plan_members, plan_query

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.protocol.contribution import Contribution
    from app_framework.olap.execution.drillthrough import Drillthrough
    from app_framework.olap.query import CubeQuery

LONG_PLANS_MAX = 4
"""The number of plans of long queries that are kept, because a query needs its plan several times."""


class QueryPlanner:
    """Plans the queries to one query cube, each on one view of its data cubes.

    Args:
        registry: the registry of data cubes.
    """

    def __init__(self, registry: DataCubeRegistry) -> None:
        self._registry = registry
        self.members = MemberFinder(registry)
        self._long: RecentValues[object, tuple[View, CubeQuery, QueryPlan]] = RecentValues(LONG_PLANS_MAX)

    def plan(self, view: View, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> QueryPlan:
        """Return the plan of a query.

        Raises:
            QueryError: the query has mistakes, or `known` lists some.
            DataNodeUnavailableError: a data cube without a known contribution may have an unknown name.
        """
        if known or not is_long(query):
            return self._plan(view, query, known)
        key = id(view), id(query)  # the entry keeps both objects alive
        return (self._long.get(key) or self._long.keep(key, (view, query, self._plan(view, query, ()))))[2]

    def _plan(self, view: View, query: CubeQuery, known: Sequence[QueryProblem]) -> QueryPlan:
        model, mistakes = view.federated.defined.model_for(query)
        try:
            problems = (*known, *mistakes, *self._state_problems(view, query))
            return plan_query(model, query, problems)
        except QueryError as error:
            self._check_undiscovered(view, error)
            raise

    def plan_cell(self, view: View, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()) -> QueryPlan:
        """Return the plan of the cell whose rows are requested. Raises the same errors as `plan`."""
        known = (*known, *self._state_problems(view, drillthrough.query))
        if drillthrough.define:
            text = "a query cube lists rows only by the levels of its model; use these instead of defined ones."
            raise QueryError.of([*known, QueryProblem(INVALID_QUERY, "define", text)])
        try:
            plan = plan_cell(view.federated.model, drillthrough.coordinates, drillthrough.query, known)
            for level, _ in plan.measured:
                text = f"level {level.name!r} comes from a measure, whose values no data cube has for all rows."
                raise QueryError.of([QueryProblem(INVALID_QUERY, f"coordinates.{level.name}", text)])
            return plan
        except QueryError as error:
            self._check_undiscovered(view, error)
            raise

    async def with_defaults(self, view: View, plan: QueryPlan, query: CubeQuery, deadline_s: float) -> QueryPlan:
        """Return a plan with the default members of slicing hierarchies: the first ones over all nodes."""
        wanted: dict[str, object] = {}
        resolve_defaults(plan, lambda level: wanted.setdefault(level.full_name))
        if not wanted:
            return plan
        found = {level: await self.members.first(view, level, query, deadline_s) for level in wanted}
        return resolve_defaults(plan, lambda level: found[level.full_name])

    def _check_undiscovered(self, view: View, error: QueryError) -> None:
        """Raise an error if a data cube without a known contribution may have the unknown name or column."""
        names = {UNKNOWN_MEASURE, UNKNOWN_LEVEL}
        undiscovered = [each for each in view.undiscovered if each.application not in view.topology.applications]
        if any(problem.code in names or problem.field.startswith("define.") for problem in error.problems):
            check_discovered(undiscovered)
            if arriving := self._registry.arriving(view):
                raise DataNodeUnavailableError([missing_of(node, {}) for node in arriving], ARRIVING)

    def _state_problems(self, view: View, query: CubeQuery) -> list[QueryProblem]:
        problems = self.branch_problems(view, query.branch)
        if isinstance(query.version, int):
            problems.append(no_number("version"))
        elif query.version is not None:
            nodes = sorted({each.contribution.id.node for each in view.published.values()})
            check_discovered(each for each in view.undiscovered if each.node in query.version)
            for node in sorted(query.version.keys() - set(nodes)):
                text = f"there is no data of a node {node!r}; there is: {', '.join(nodes) or 'none'}."
                problems.append(QueryProblem(UNKNOWN_VERSION, f"version.{node}", text, near_matches(node, nodes)))
        return problems

    def branch_problems(self, view: View, branch: str) -> list[QueryProblem]:
        """Return the mistake if no data cube has a branch."""
        if branch == MASTER or branch in view.topology.branches:
            return []
        check_discovered(view.undiscovered)
        near = near_matches(branch, [MASTER, *view.topology.branches]) or (MASTER,)
        return [QueryProblem(UNKNOWN_BRANCH, "branch", f"there is no branch {branch!r}.", near)]


def no_number(field: str) -> QueryProblem:
    """Return the mistake of a version that is a number."""
    text = "every node counts its own versions; write `version` as {node: number}."
    return QueryProblem(INVALID_QUERY, field, text)


class MemberFinder:
    """Finds the members of levels."""

    def __init__(self, registry: DataCubeRegistry) -> None:
        self._registry = registry
        self._client = registry.client

    async def find(
        self,
        view: View,
        level: str,
        prefix: str | None,
        limit: int,
        branch: str,
        known: Sequence[QueryProblem],
        deadline_s: float,
    ) -> tuple[object, ...]:
        """Return the members of a level in order.

        Args:
            view: the data cubes.
            level: the name of the level.
            prefix: if given, only texts that begin with it are returned.
            limit: the most members to return.
            branch: the branch to read.
            known: the mistakes of the query that are already known.
            deadline_s: the time until which data cubes may answer.

        Raises:
            QueryError: the level is unknown, or the query for its members is invalid.
            DataNodeUnavailableError: the contribution of a data cube is not known, or it does not answer for a branch.
            VersionMovedError: a data cube no longer has the known version of the branch.
        """
        if not 0 <= limit <= MEMBERS_MAX:
            text = f"`limit` is a whole number from 0 to {MEMBERS_MAX:,}."
            raise QueryError.of([QueryProblem(INVALID_QUERY, "limit", text)])
        try:
            name = plan_members(view.federated.model, level, prefix, known).keys[0].level.full_name
        except QueryError:
            applications = view.topology.applications
            check_discovered([each for each in view.undiscovered if each.application not in applications])
            raise
        check_discovered([each for each in view.undiscovered if view.may_know(each, name)])
        if branch == MASTER and not self._registry.is_restricted:
            return view.topology.members(name, prefix, limit)
        return await self._found(view, name, prefix, limit, branch, {}, deadline_s)

    async def first(self, view: View, level: str, query: CubeQuery, deadline_s: float) -> object:
        """Return the first member of a level, in the branch and the versions of a query; None if there is none.

        The level is given by its full name.

        Raises:
            DataNodeUnavailableError: a data cube without a known contribution may have an earlier member.
        """
        check_discovered([each for each in view.undiscovered if view.may_know(each, level)])
        requested = requested_versions(query)
        if query.branch == MASTER and not requested and not self._registry.is_restricted:
            return view.topology.first(level)
        return next(iter(await self._found(view, level, None, 1, query.branch, requested, deadline_s)), None)

    async def _found(
        self,
        view: View,
        level: str,
        prefix: str | None,
        limit: int,
        branch: str,
        requested: Mapping[str, int],
        deadline_s: float,
    ) -> tuple[object, ...]:
        data_cubes = [
            each
            for application in view.topology.applications.values()
            if level in application.outline.levels
            for each in application.cubes
        ]
        found = await all_of(self._paths(view, each, level, branch, requested, deadline_s) for each in data_cubes)
        return members_of(found, level, prefix, limit)

    async def _paths(
        self,
        view: View,
        contribution: Contribution,
        level: str,
        branch: str,
        requested: Mapping[str, int],
        deadline_s: float,
    ) -> Paths:
        id_, hierarchy = str(contribution.id), contribution.outline.hierarchy_of(level)
        own, known = view.branch_of(id_, branch), view.version_of(id_, branch)
        version = requested.get(contribution.id.node, known)
        if own == MASTER and version == known and not self._registry.is_restricted:
            return contribution.members[hierarchy.full_name]
        query = PartialQuery((PartialCuboid((level,)),), own, version)
        try:
            answer = await self._client.query(contribution, query, deadline_s)
            return Paths.read([each for each in path_levels(hierarchy) if each.name == level], answer.tables)
        except DataCubeFailedError as error:
            raise DataNodeUnavailableError([missing_of(contribution.id.node, {})], error.reason) from error
        except WrongPathsError as error:
            raise InvalidContributionError(str(error)) from error

    def __repr__(self) -> str:
        return f"<MemberFinder of {self._registry}>"
