"""The days, weeks or months along which a key figure is drawn."""

from __future__ import annotations

from app_framework._internal.text.relative_period import span_of
from app_framework.studio.field_traits import UNITS
from app_framework.studio.periods.coverage import DAY, Coverage, DayRange, is_mostly_covered
from app_framework.studio.periods.levels import GregorianLevel
from app_framework.studio.periods.shifts import choose_for_levels, move_range

POINTS_MAX = 20_000
"""The most points of a trend. The latest ones stay."""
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
    level: GregorianLevel, days: DayRange | None, coverage: Coverage | None, compare: str | None
) -> dict[str, object]:
    """Return each point of a trend, also those without rows.

    All time has nothing before it, so `latest` has the positions of its last complete point and of that one's partner.
    """
    points: dict[DayRange, bool] = {}
    if coverage:
        first, day = coverage.rows.intersect(days)
        complete = coverage.complete.intersect(days)
        while day >= first and len(points) < POINTS_MAX:
            point = DayRange(*span_of(day, level.unit))
            points[point] = point.intersect(complete) == point
            day = point.first - DAY
    ordered = sorted(points)
    latest = None
    if compare and not days and (now := next(filter(points.get, points), None)):
        before = move_range(choose_for_levels(compare, [level]), now)
        before = DayRange(*span_of(before.first, level.unit))
        if (
            coverage
            and before in points
            and is_mostly_covered(before.intersect(coverage.covered).length, before.length)
        ):
            latest = [ordered.index(now), ordered.index(before)]
    described = [{**point.describe(), "isComplete": points[point]} for point in ordered]
    return {"grain": level.unit, "points": described, "latest": latest}
