"""The days, weeks or months along which a key figure is drawn, and the two that it compares."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date

from app_framework._internal.text.relative_period import span_of
from app_framework.studio.field_traits import UNITS
from app_framework.studio.periods.coverage import DAY, Coverage, DayRange, describe_gap, is_mostly_covered
from app_framework.studio.periods.levels import GregorianLevel
from app_framework.studio.periods.shifts import choose_for_levels, move_range

POINTS_MAX = 20_000
"""The most points of a trend. The latest ones stay."""
MISSING_SHARE = 0.75
"""The share of its days without a file from which a point has no value."""
DAYS_MAX = {"day": 62, "week": 190, "month": 2_200}
"""The longest range that has a grain by default."""


def choose_grain(wanted: str, unit: str, days: DayRange | None, coverage: Coverage | None) -> str:
    """Return the wanted grain if a date of this unit has it, or else one that suits the length of the period."""
    grains = ("week",) if unit == "week" else UNITS[UNITS.index(unit) :]
    if wanted not in grains and days:
        wanted = next((grain for grain, most in DAYS_MAX.items() if days.length <= most), "year")
    elif wanted not in grains:
        wanted = coverage.grain if coverage else "month"
    return wanted if wanted in grains else unit


def describe_trend(
    level: GregorianLevel, days: DayRange | None, coverage: Coverage | None, gaps: Sequence[DayRange]
) -> dict[str, object]:
    """Return each point of a trend, also those without rows. `gaps` are the days whose files are missing."""
    points: list[dict[str, object]] = []
    if coverage:
        first, day = coverage.rows.intersect(days)
        complete = coverage.complete.intersect(days)
        while day >= first and len(points) < POINTS_MAX:
            point = DayRange(*span_of(day, level.unit))
            missing = sum(gap.intersect(point).length for gap in gaps)
            is_complete = point.intersect(complete) == point and not missing
            is_missing = {"isMissing": True} if missing >= MISSING_SHARE * point.length else {}
            points.append({**point.describe(), "isComplete": is_complete, **is_missing})
            day = point.first - DAY
    return {"grain": level.unit, "points": points[::-1]}


def list_compared_grains(wanted: str | None, grain: str, unit: str) -> Sequence[str]:
    """Return the grains whose last periods are worth comparing, the best first.

    A trend needs many points, but the change from one day to the next says little about months of data.
    """
    if wanted == grain or unit != "day":
        return (grain,)
    return {"day": ("month", "week", "day"), "week": ("month", "week")}.get(grain, (grain,))


def describe_last_periods(
    grain: str, compare: str, coverage: Coverage, filtered_days: Sequence[date] | None, gaps: Sequence[DayRange]
) -> dict[str, object] | None:
    """Return the last complete period and its partner. None if the data or a filter by date lacks a part of them."""
    days = coverage.days if filtered_days is None else filtered_days
    if not days:
        return None
    now = DayRange(*span_of(min(days[-1], coverage.complete.last), grain))
    if now.last > coverage.complete.last:
        now = DayRange(*span_of(now.first - DAY, grain))
    moved = move_range(choose_for_levels(compare, [GregorianLevel(grain, grain)]), now)
    before = DayRange(*span_of(moved.first, grain))
    covered_days = before.intersect(coverage.covered).length
    if before.last < days[0] or not is_mostly_covered(covered_days, before.length):
        return None
    excluded = set(coverage.days).difference(days)
    if not excluded.isdisjoint([*before.list_days(), *now.list_days()]):
        return None
    begins_late = covered_days < before.length
    periods = {"grain": grain, "now": now.describe(), "before": before.describe(), "beginsLate": begins_late}
    if gap := describe_gap(gaps, [now, before]):
        missing = sum(own.intersect(now).length for own in gaps)
        return {**periods, "gap": gap, "isMissing": missing >= MISSING_SHARE * now.length}
    return periods
