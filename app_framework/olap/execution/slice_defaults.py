"""Replaces the defaults of slicing hierarchies that rows decide by their members, before a plan is run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.errors import ServiceUnavailableError
from app_framework.olap.model.dimension import Condition, FirstMember, Level, MaxDefault, Predicate, Slice
from app_framework.olap.query import In

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.database.versions.history import DataView
    from app_framework.olap.planner.plan import QueryPlan


class NoDefaultError(ServiceUnavailableError):
    """Raised when the table from which a default member is read has no value yet."""

    def __init__(self, level: Level, default: MaxDefault, nodes: Sequence[str]) -> None:
        super().__init__(
            f"Level {level.name!r} has no default yet, because {default} has no value on node {', '.join(nodes)}."
            f" Try again later, or filter {level.name!r}."
        )


def resolve_defaults(plan: QueryPlan, first: Callable[[Level], object]) -> QueryPlan:
    """Return a plan with the default members of slicing hierarchies as values.

    Args:
        plan: the plan of a query.
        first: returns the default member of a level on all nodes, None if there is none.
    """
    return _replace_defaults(plan, lambda default: Predicate(default.level, In((first(default.level),))))


def resolve_markers(plan: QueryPlan, view: DataView, run: Callable[[str], Sequence[Row]], node: str) -> QueryPlan:
    """Return a plan with the values that its defaults with `max` have in the version that it reads.

    Raises:
        NoDefaultError: one of them has none.
    """
    if not plan.marker_tables:
        return plan
    members: dict[Level, object] = {}

    def resolve(default: FirstMember) -> Predicate | FirstMember:
        level = default.level
        if default.marker is None:
            return default
        if level not in members:
            ((members[level],),) = run(default.marker.write_sql(view.sources))
        if members[level] is None:
            raise NoDefaultError(level, default.marker, [node])
        return Predicate(level, In((members[level],)))

    measured = tuple((level, resolve_markers(inner, view, run, node)) for level, inner in plan.measured)
    return replace(_replace_defaults(plan, resolve), measured=measured)


def _replace_defaults(plan: QueryPlan, resolve: Callable[[FirstMember], Predicate | FirstMember]) -> QueryPlan:
    def known(condition: Condition) -> Condition:
        if isinstance(condition, Slice) and isinstance(condition.default, FirstMember):
            return Slice(resolve(condition.default))
        return resolve(condition) if isinstance(condition, FirstMember) else condition

    calculations = plan.calculations
    if calculations is not None and calculations.request.defaults:
        names = [measure.name for measure in plan.computed]
        calculations = calculations.within(tuple(map(known, calculations.request.defaults)), names)
    return replace(plan, conditions=tuple(map(known, plan.conditions)), calculations=calculations)
