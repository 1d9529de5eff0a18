"""Measures that are read without some filters of the query, or with levels outside their calendar. It is pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from app_framework.olap.model.calculation import Ancestor, Cumulative, DateShift, Rank, Shift, Unfiltered
from app_framework.olap.model.dimension import Condition
from app_framework.olap.planner.cuboids import Key, is_among
from app_framework.olap.planner.derivations.demand import Demand
from app_framework.olap.planner.look_back_filters import Walk, left_behind


def find_kept(demand: Demand) -> Unfiltered | None:
    """Return how a measure is read in cells whose levels of `keep` are outside the calendar, None if they are."""
    walk = demand.measure.calculation
    if not isinstance(walk, Walk) or not walk.kept:
        return None
    if not any(is_among(level, walk.kept) and not level.is_kept for level in demand.list_read_levels()):
        return None
    return Unfiltered.keeping(demand.name, walk.kept)


def find_unfiltered(demand: Demand) -> Unfiltered | None:
    """Return a calculation over other cells without the filters that it ignores, None if there are none.

    A calculation that moves along a level ignores the filters on its path.
    """
    walk = demand.measure.calculation
    if isinstance(walk, Rank):
        without = demand.list_ignored_filters(walk.ignored)
        return Unfiltered.past_filters(demand.name, walk.hierarchy, without) if without else None
    if not isinstance(walk, Shift | Cumulative | DateShift) or not (path := demand.cuboid.path(walk.level)):
        return None
    without, instead = find_left_filters(demand, walk, path)
    return Unfiltered.past_filters(demand.name, walk.level, without, instead) if without or instead else None


def find_left_filters(
    demand: Demand, walk: Walk, path: Iterable[Key], moves: Sequence[DateShift] = ()
) -> tuple[tuple[Condition, ...], tuple[tuple[Condition, Condition], ...]]:
    """Return the filters that do not hold where a measure looks back, and those of which only a part does."""
    is_moved = bool(demand.cuboid.moves_along(walk.level))
    left = left_behind(demand.filters, walk, (key.level for key in path), moves, is_moved=is_moved)
    dropped = tuple(filter_ for filter_, remainder in left.items() if not remainder)
    reduced = tuple((filter_, remainder) for filter_, remainder in left.items() if remainder)
    return dropped, reduced


def lift_ignored_filters(demand: Demand, total: Ancestor) -> Demand:
    """Return the demand for a total or a share that knows the filters which it ignores."""
    return demand.with_calculation(replace(total, without=demand.list_ignored_filters(total.ignored)))
