"""Finds how the trees of a plan name their nodes for a user who may read only some rows. See `NodeNames`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from typing import TYPE_CHECKING

from app_framework.olap.model.calculation import At, Filtered
from app_framework.olap.model.cube_model import CalculatedMeasure, CubeModel
from app_framework.olap.model.dimension import AnyOf, AnyPath, Condition, Level, Predicate, place_of
from app_framework.olap.model.tree import NodeNames
from app_framework.olap.query import Between, In, NotIn

if TYPE_CHECKING:
    from app_framework.olap.planner.plan import QueryPlan


def list_levels(model: CubeModel, tree: str) -> list[Level]:
    """Return the levels of a tree that a model shows. Nodes on hidden ones must not change a name either."""
    return [level for level in model.levels if ".".join(place_of(level)) == tree]


def list_plans(plan: QueryPlan) -> Iterator[QueryPlan]:
    """Yield a plan, and those of the members of its levels from measures."""
    yield plan
    for _, members in plan.measured:
        yield from list_plans(members)


def list_read_levels(plan: QueryPlan) -> Iterator[Level]:
    """Yield the levels of rows by which a plan groups and filters, also in its measures."""
    for own in list_plans(plan):
        for cuboid in own.frames:
            for level in own.levels_read(cuboid):
                yield from level.of_rows


def choose_names(model: CubeModel, plan: QueryPlan, tree: str, readable: Iterable[object]) -> NodeNames:
    """Return the names of a tree's nodes in a plan, given the members of the whole tree that the user may read."""
    steps = (measure.calculation for measure in model.measures.values() if isinstance(measure, CalculatedMeasure))
    # Those of the model count in every query, so that a node does not change its name with the measures.
    conditions = [condition for step in steps if isinstance(step, Filtered | At) for condition in step.conditions]
    for own in list_plans(plan):
        conditions += own.conditions
        conditions += chain.from_iterable(own.calculations.contexts if own.calculations else ())
    filtered = (member for condition in conditions for member in _list_members(condition, tree))
    return NodeNames.of(readable, filtered)


def with_names(plan: QueryPlan, names: Mapping[str, NodeNames]) -> QueryPlan:
    """Return a plan whose trees have other names, given by the full names of their hierarchies."""
    if not any(names.values()):
        return plan
    measured = tuple((level, with_names(members, names)) for level, members in plan.measured)
    return replace(plan, tree=plan.tree.with_node_names(names), measured=measured)


def _list_members(condition: Condition, tree: str) -> Sequence[object]:
    if isinstance(condition, AnyOf):
        return [member for part in condition.parts for member in _list_members(part, tree)]
    if isinstance(condition, AnyPath) and ".".join(place_of(condition.levels[0])) == tree:
        return [member for path in condition.paths for member in path]
    if not isinstance(condition, Predicate) or ".".join(place_of(condition.level)) != tree:
        return ()
    if isinstance(condition.filter, Between):
        return condition.filter.low, condition.filter.high
    return condition.filter.members if isinstance(condition.filter, In | NotIn) else ()
