"""The filters that a measure leaves behind when it looks back: those along its way only decide which cells are shown.

A filter on dates below the level of the measure loses the end that the measure crosses and keeps the other one: the
running total of April still ends with the 15th if the query does.
"""

from __future__ import annotations

from collections.abc import Iterable

from app_framework._internal.features import Feature
from app_framework.olap.model.calculation import Closing, Cumulative, DateShift, Shift
from app_framework.olap.model.calendar import ABOVE, TIMES, TimeWindow
from app_framework.olap.model.dimension import Condition, Level, Predicate, decides, divides, place_of, read_by
from app_framework.olap.query import Between, In

Walk = Shift | Cumulative | DateShift | Closing
"""A calculation that reads cells along a level."""


def left_behind(
    filters: Iterable[Condition], walk: Walk, shown: Iterable[Level], former: frozenset[Feature]
) -> dict[Condition, Condition | None]:
    """Return the filters that do not hold along the way of a measure, each with what is left of it.

    Args:
        filters: the filters of the query.
        walk: the calculation.
        shown: the levels on its path that the query shows.
        former: the new meanings that do not apply yet.
    """
    shown = tuple(shown)
    passed = {level.full_name for level in shown if Feature.LOOK_BACK not in former} | walk.ignored
    dated = _places(walk.level, shown, former)
    path = () if Feature.LAST_DAY in former else shown

    def is_passed(level: Level) -> bool:
        above = place_of(level) == place_of(walk.level) and level.ordinal < walk.level.ordinal
        # A date also determines its year, whether the query has years or not. It does not determine other levels, such
        # as a shop.
        return level.part is not None if above and dated else level.full_name in passed or decides(path, level)

    found: dict[Condition, Condition | None] = {}
    for one in filters:
        if all(map(is_passed, read_by(one))):
            found[one] = None
        elif Feature.LAST_DAY not in former and (dates := _dates_below(one, walk)) is not None:
            kept = None if _looks_ahead(walk) or dates.high is None else Between(None, dates.high, below=dates.below)
            found[one] = None if kept is None else Predicate(read_by(one)[0], kept)
    return {one: left for one, left in found.items() if left != one}


def _places(level: Level, shown: tuple[Level, ...], former: frozenset[Feature]) -> bool:
    """Return whether the members of a level, with the levels shown above it, have a place in time."""
    if Feature.LOOK_BACK in former:
        return False
    if level.type.family in TIMES:
        return True
    if level.part is None or Feature.LAST_DAY in former:
        return False
    above = ABOVE.get(level.part[0])
    return above is not None and {*above} <= {each.part[0] for each in shown if each.part}


def _dates_below(condition: Condition, walk: Walk) -> Between | None:
    """Return the dates that a filter on a level below that of a measure selects, None for other filters."""
    if not isinstance(condition, Predicate) or not divides(condition.level, walk.level):
        return None
    dates = condition.filter
    if isinstance(dates, In) and dates.members and None not in dates.members:
        ordered = sorted(dates.members)  # type: ignore[type-var]  # all are dates, or all are times
        return Between(ordered[0], ordered[-1])
    return dates if isinstance(dates, Between) else None


def _looks_ahead(walk: Walk) -> bool:
    """Return whether a measure reads cells later than its own."""
    if isinstance(walk, Shift):
        return walk.offset < 0
    if isinstance(walk, DateShift):
        return not walk.period.later
    if isinstance(walk, Closing):
        return False
    last = walk.window.last if isinstance(walk.window, TimeWindow) else walk.window[1]
    return last is None or (last.later if not isinstance(last, int) else last > 0)
