"""The days that measures such as "the same month last year" and "the last seven days" read. It is pure.

Such a measure leaves the filters on time behind, so its cells would be aggregated from all rows.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import date, timedelta
from math import ceil

from app_framework.olap.model.calculation import Cumulative, DateShift, Filtered
from app_framework.olap.model.calendar import Period, TimeWindow
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, Measure, uses_of
from app_framework.olap.model.dimension import Level
from app_framework.olap.optimizer.date_ranges import (
    YEARS,
    DateRanges,
    find_date_column,
    find_date_ranges,
    find_year_span,
    has_plain_midnight,
)
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.plan import QueryPlan


def find_look_back(plan: QueryPlan) -> DateRanges | None:
    """Return the days of all rows that the cells of a plan read, None if its filters do not bound them.

    They are known if each cell reads only itself, the same cell some periods away, and windows with two ends.
    """
    steps = plan.calculations
    if steps is None or plan.measured or len(steps.cuboids) < 2:
        return None
    # Moved cells without aggregates only list the periods that the shifts fill. A known calendar reads no rows.
    if any(needs.aggregates for needs in steps.windows.values()) or steps.calendars.keys() - (plan.calendars or {}):
        return None
    if steps.calendars and any(key.level.slicing for key in plan.keys):  # each member has a last day of its own
        return None
    if any(cuboid.members or cuboid.everything for cuboid in steps.cuboids):
        return None
    shifts = _list_shifts(steps, plan.computed)
    columns = {find_date_column(shift.level, plan.tree) for shift in shifts or ()}
    if not shifts or len(columns) != 1 or (column := columns.pop()) is None or not has_plain_midnight(column):
        return None
    # The levels of a cell must determine the time of this column, and of no other one.
    if any(find_date_column(level, plan.tree) != column for shift in shifts for level in _list_levels(shift)):
        return None
    conditions = steps.top.cuboid.held(plan.conditions)
    if (span := find_year_span(conditions, column, plan.tree)) is None:
        return None
    offsets = [offset for shift in shifts for offset in _list_offsets(shift)]
    years = [0, *map(_count_years, offsets)]
    first = span[0] + min(years)
    last = span[1] + max(years)
    if first not in YEARS or last not in YEARS:
        return None
    low = date(first, 1, 1)
    high = date(last + 1, 1, 1)
    if all(map(_is_window_of_days, shifts)):
        days = [0, *(offset.days for offset in offsets)]
        for shown in find_date_ranges(conditions, plan.tree):
            if shown.column == column and shown.ranges:
                low = max(low, shown.ranges[0][0] + timedelta(min(days)))
                high = min(high, shown.ranges[-1][1] + timedelta(max(days)))
    return DateRanges(column, ((low, high),), ())


def _list_shifts(
    steps: CalculationPlan, measures: tuple[Measure, ...], *, is_shifted: bool = False
) -> list[DateShift | Cumulative] | None:
    """Return the shifts by a period and the windows in measures. None if they are nested, or other cells are read."""
    found: list[DateShift | Cumulative] = []
    left = [*measures]
    seen = {measure.name for measure in measures}
    while left:
        measure = left.pop()
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if isinstance(step, DateShift) and step.period is not None and not is_shifted:
            if _list_shifts(steps, (steps.measure(step.of),), is_shifted=True) is None:
                return None
            found.append(step)
        elif isinstance(step, Cumulative) and not is_shifted and _is_bounded(steps, step):
            found.append(step)
        elif step is None or isinstance(step, Filtered):
            more = set(uses_of(measure)) - seen
            seen |= more
            left += map(steps.measure, more)
        else:
            return None
    return found


def _is_bounded(steps: CalculationPlan, walk: Cumulative) -> bool:
    """Return whether a window reads only cells with rows, which are near its own or in the same year."""
    shown = {key.level for key in steps.top.cuboid.keys}
    if steps.calendars or steps.request.defaults or any(level.slicing for level in shown):
        return False
    if steps.asked != {0} or not shown.issuperset(_list_levels(walk)) or walk.merged or walk.kept:
        return False
    if not isinstance(steps.measure(walk.of), AggregateMeasure):
        return False
    if isinstance(walk.window, TimeWindow):
        return walk.window.first is not None and walk.window.last is not None
    part = walk.partition.part if walk.partition else None
    return not walk.counts_members and part is not None and part[0] == "year"


def _list_levels(shift: DateShift | Cumulative) -> tuple[Level, ...]:
    """Return the levels that say which other cells a calculation reads."""
    if isinstance(shift, DateShift):
        return shift.path
    return (*shift.above, *shift.coarser, *filter(None, [shift.partition]), shift.level)


def _list_offsets(shift: DateShift | Cumulative) -> list[Period]:
    """Return the distances from a cell to the furthest ones that it reads. There are none within its year."""
    if isinstance(shift, DateShift):
        assert shift.period is not None
        period = shift.period
        return [replace(period, months=-period.months, days=-period.days, seconds=-period.seconds)]
    window = shift.window
    return [end for end in (window.first, window.last) if end is not None] if isinstance(window, TimeWindow) else []


def _is_window_of_days(shift: DateShift | Cumulative) -> bool:
    if not isinstance(shift, Cumulative) or not isinstance(shift.window, TimeWindow) or shift.level.part:
        return False
    return not any(offset.months or offset.seconds for offset in _list_offsets(shift))


def _count_years(offset: Period) -> int:
    """Return the largest number of calendar years that a distance leads ahead. It is negative if it leads back."""
    years = ceil(abs(offset.months) / 12 + abs(offset.days) / 365 + abs(offset.seconds) / (365 * 86_400))
    return years if offset.later else -years
