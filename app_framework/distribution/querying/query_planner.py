"""Plans queries to a query cube on the federated model."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.discovery.view import ARRIVING, View, check_discovered, missing_of
from app_framework.distribution.errors import DataNodeUnavailableError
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
from app_framework.olap.execution.slice_defaults import resolve_defaults
from app_framework.olap.long_queries import is_long
from app_framework.olap.model.reached_tables import list_looked_up
from app_framework.olap.partial.plan_splitter import Split, push_limit, split
from app_framework.olap.planner.plan import QueryPlan, plan_cell, plan_members, plan_query

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.olap.execution.drillthrough import Drillthrough
    from app_framework.olap.query import CubeQuery

LONG_PLANS_MAX = 4
"""The number of plans of long queries that are cached, because a query needs its plan several times."""


class QueryPlanner:
    """Plans the queries to one query cube, each on one view of its data cubes.

    Args:
        registry: the registry of data cubes.
    """

    def __init__(self, registry: DataCubeRegistry) -> None:
        self._registry = registry
        self._long: RecentValues[object, tuple[View, CubeQuery, QueryPlan]] = RecentValues(LONG_PLANS_MAX)

    def plan(self, view: View, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> QueryPlan:
        """Return the plan of a query.

        Raises:
            QueryError: the query has errors, or `known` lists some.
            DataNodeUnavailableError: a data cube without a known contribution may have an unknown name.
        """
        if known or not is_long(query):
            return self._plan(view, query, known)
        key = id(view), id(query)  # the entry keeps both objects alive
        return (self._long.get(key) or self._long.keep(key, (view, query, self._plan(view, query, ()))))[2]

    def _plan(self, view: View, query: CubeQuery, known: Sequence[QueryProblem]) -> QueryPlan:
        model, errors = view.federated.defined.model_for(query)
        try:
            problems = (*known, *errors, *self._state_problems(view, query))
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

    def plan_members(self, view: View, level: str, prefix: str | None, limit: int, branch: str) -> QueryPlan:
        """Return the plan that lists the members of a level. Raises the same errors as `plan`."""
        known = self.branch_problems(view, branch)
        if not 0 <= limit <= MEMBERS_MAX:
            text = f"`limit` is a whole number from 0 to {MEMBERS_MAX:,}."
            raise QueryError.of([QueryProblem(INVALID_QUERY, "limit", text)])
        try:
            return plan_members(view.federated.model, level, prefix, known)
        except QueryError:
            check_discovered(
                record for record in view.undiscovered if record.application not in view.topology.applications
            )
            raise

    def split(self, view: View, plan: QueryPlan, first: Mapping[str, object]) -> Split:
        """Return the requests for a plan, with a limit if the nodes can apply it.

        `first` has the default of each slicing hierarchy that rows decide, by the full name of its first level.
        """
        found = split(resolve_defaults(plan, lambda level: first[level.full_name]))
        names = {name for aggregate in plan.aggregates for name in aggregate.applications}
        if plan.limit is None or len(names) != 1:
            return found
        application = view.topology.applications[names.pop()]
        keys = {key.level.full_name for key in plan.keys}
        # In another time zone, a member of a distributing level may have rows on two nodes.
        is_whole = len(application.cubes) == 1 or not (keys.isdisjoint(application.levels) or plan.time_zone)
        if placement := view.topology.gate.placement:
            is_whole = placement.division.has_whole_cells(keys) and placement.is_divided_alike(application.cubes)
        return (
            push_limit(found, has_whole_cells=is_whole) if keys <= application.published_model.levels.keys() else found
        )

    def _check_undiscovered(self, view: View, error: QueryError) -> None:
        """Raise an error if a data cube without a known contribution may have the unknown name or column."""
        names = {UNKNOWN_MEASURE, UNKNOWN_LEVEL}
        undiscovered = [record for record in view.undiscovered if record.application not in view.topology.applications]
        if any(problem.code in names or problem.field.startswith("define.") for problem in error.problems):
            check_discovered(undiscovered)
            if arriving := self._registry.arriving(view):
                raise DataNodeUnavailableError([missing_of(node, {}) for node in arriving], ARRIVING)

    def _state_problems(self, view: View, query: CubeQuery) -> list[QueryProblem]:
        problems = self.branch_problems(view, query.branch)
        if isinstance(query.version, int):
            problems.append(no_number("version"))
        elif query.version is not None:
            nodes = sorted({entry.contribution.id.node for entry in view.published.values()})
            own = [self._registry.context.node] if list_looked_up(view.federated.model.measures.values()) else []
            check_discovered(record for record in view.undiscovered if record.node in query.version)
            for node in sorted(query.version.keys() - {*nodes, *own}):
                text = f"there is no data of a node {node!r}; there is: {', '.join(nodes) or 'none'}."
                problems.append(QueryProblem(UNKNOWN_VERSION, f"version.{node}", text, near_matches(node, nodes)))
        return problems

    def branch_problems(self, view: View, branch: str) -> list[QueryProblem]:
        """Return the error if no data cube has a branch."""
        if branch == MASTER or branch in view.topology.branches:
            return []
        check_discovered(view.undiscovered)
        near = near_matches(branch, [MASTER, *view.topology.branches]) or (MASTER,)
        return [QueryProblem(UNKNOWN_BRANCH, "branch", f"there is no branch {branch!r}.", near)]


def no_number(field: str) -> QueryProblem:
    """Return the error of a version that is a number."""
    text = "every node counts its own versions; write `version` as {node: number}."
    return QueryProblem(INVALID_QUERY, field, text)
