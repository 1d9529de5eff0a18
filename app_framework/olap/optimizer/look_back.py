"""The years that measures such as "the same month last year" read. It is pure.

Such a measure leaves the filters on time behind, so its cells would be aggregated from all rows.
"""

from __future__ import annotations

from datetime import date
from math import ceil

from app_framework.olap.model.calculation import DateShift, Filtered
from app_framework.olap.model.cube_model import CalculatedMeasure, Measure, uses_of
from app_framework.olap.optimizer.date_ranges import (
    YEARS,
    DateRanges,
    find_date_column,
    find_year_span,
    has_plain_midnight,
)
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.plan import QueryPlan


def find_look_back(plan: QueryPlan) -> DateRanges | None:
    """Return the days of all rows that the cells of a plan read, None if its filters do not bound them.

    They are known if each cell reads only itself, and the same cell some periods away.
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
    if any(find_date_column(level, plan.tree) != column for shift in shifts for level in shift.path):
        return None
    if (span := find_year_span(steps.top.cuboid.held(plan.conditions), column, plan.tree)) is None:
        return None
    years = [_count_years(shift) for shift in shifts]
    first = span[0] - max(0, *years)
    last = span[1] - min(0, *years)
    if first not in YEARS or last not in YEARS:
        return None
    return DateRanges(column, ((date(first, 1, 1), date(last + 1, 1, 1)),), ())


def _list_shifts(
    steps: CalculationPlan, measures: tuple[Measure, ...], *, is_shifted: bool = False
) -> list[DateShift] | None:
    """Return the shifts by a period in some measures. None if one is inside another, or other cells are read."""
    found = []
    left = [*measures]
    seen = {measure.name for measure in measures}
    while left:
        measure = left.pop()
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if isinstance(step, DateShift) and step.period is not None and not is_shifted:
            if _list_shifts(steps, (steps.measure(step.of),), is_shifted=True) is None:
                return None
            found.append(step)
        elif step is None or isinstance(step, Filtered):
            more = set(uses_of(measure)) - seen
            seen |= more
            left += map(steps.measure, more)
        else:
            return None
    return found


def _count_years(shift: DateShift) -> int:
    """Return the largest number of calendar years by which a shift goes back. It is negative if it looks ahead."""
    period = shift.period
    assert period is not None
    years = ceil(abs(period.months) / 12 + abs(period.days) / 365 + abs(period.seconds) / (365 * 86_400))
    return years if period.later else -years
