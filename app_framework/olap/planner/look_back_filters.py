"""The filters that a measure leaves behind when it looks back: those along its way only decide which cells are shown.

A filter on dates below the level of the measure loses the end that the measure crosses and keeps the other one: the
running total of April still ends with the 15th if the query does.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import date, timedelta

from app_framework.olap.calendars.placeholders import is_placeholder
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.model.calculation import Closing, Cumulative, DateShift, Shift
from app_framework.olap.model.calendar import TIMES, TimeWindow
from app_framework.olap.model.dimension import AnyOf, Condition, Level, Predicate, WholeDays, list_named_levels, read_by
from app_framework.olap.model.time_levels import decides, divides, is_placed
from app_framework.olap.query import Between, In

Walk = Shift | Cumulative | DateShift | Closing
"""A calculation that reads cells along a level."""


def left_behind(
    filters: Iterable[Condition], walk: Walk, shown: Iterable[Level], moves: Sequence[DateShift], *, is_moved: bool
) -> dict[Condition, Condition | None]:
    """Return the filters that do not hold along the way of a measure, each with what is left of it.

    Args:
        filters: the filters of the query.
        walk: the calculation.
        shown: the levels on its path that the query shows.
        moves: the shifts around the measure, which also move what is left of a filter.
        is_moved: whether the cells have the days of another period, which may lie before the start of a filter.

    Raises:
        QueryError: alternatives tie the cells that are shown to other filters, so they would cut off the earlier ones.
    """
    path = tuple(shown)
    passed = {level.full_name for level in path if level.date or not is_placed(path)}
    keeps_start = isinstance(walk, Shift) and _looks_ahead(walk) and not is_moved

    def is_passed(levels: Iterable[Level]) -> bool:
        return all(level.full_name in passed or decides(path, level) for level in levels)

    found: dict[Condition, Condition | None] = {}
    for condition in filters:
        named = [level for level in list_named_levels(condition) if level.full_name not in walk.ignored]
        if is_passed(named) or is_passed(read_by(condition)):
            found[condition] = None
        elif (dates := _find_dates_below(condition, walk)) is not None:
            end = None if _looks_ahead(walk) else _move_end(dates, moves)
            found[condition] = (
                None if end is None else Predicate(read_by(condition)[0], Between(None, end, below=dates.below))
            )
            if keeps_start and dates.low is not None:
                found[condition] = Predicate(read_by(condition)[0], Between(dates.low, above=dates.above))
        elif type(condition) is AnyOf and not isinstance(walk, DateShift):  # a shift moves each alternative
            for level in named:
                if is_passed([level]) or divides(level, walk.level):
                    raise refuse_alternatives(f"a measure along {walk.level.name!r} must look past", level)
    return {condition: left for condition, left in found.items() if left != condition}


def refuse_alternatives(need: str, level: Level) -> QueryError:
    """Return the error for a measure that cannot leave the filter on a level, because it is one part of `any`."""
    text = (
        f"{need} the filter on {level.name!r}, but `any` ties it to filters that stay. Filter {level.name!r} in"
        " `where`, or send a query for each alternative. To read only the rows of the alternatives, put `any` into a"
        " `filter` measure."
    )
    return QueryError.of([QueryProblem(INVALID_QUERY, "any", text)])


def _move_end(dates: Between, moves: Sequence[DateShift]) -> object:
    """Return the end of a range as shifts read it. None if it has none, or only the calendar knows it."""
    end = dates.high
    for period in (move.period for move in moves):
        if period is None or not isinstance(end, date) or is_placeholder(end):
            return None
        # A range up to 30 April reads all of March.
        day = timedelta(not dates.below and (end + timedelta(1)).day == 1)
        moved = period.subtract_from(end + day)
        end = moved - day if moved and moved.year > 1 else None
    return end


def _find_dates_below(condition: Condition, walk: Walk) -> Between | None:
    """Return the dates that a filter on a level below that of a measure selects, None for other filters."""
    if isinstance(condition, WholeDays) and condition.hull is not None:
        condition = Predicate(read_by(condition)[0], condition.hull)
    if not isinstance(condition, Predicate) or not divides(condition.level, walk.level):
        return None
    if condition.level.names_period and condition.level.type.family not in TIMES:
        return None  # texts such as 03/2024 are not in the order of time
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
        return walk.period is None or not walk.period.later
    if isinstance(walk, Closing):
        return False
    last = walk.window.last if isinstance(walk.window, TimeWindow) else walk.window[1]
    return last is None or (last.later if not isinstance(last, int) else last > 0)
