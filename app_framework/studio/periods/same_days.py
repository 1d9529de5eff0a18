"""The days of an earlier member with which one that has only begun can be compared."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date
from itertools import takewhile

from app_framework.olap.periods.fiscal_periods import LENGTHS
from app_framework.studio.periods.coverage import DAY, DayRange
from app_framework.studio.periods.levels import UNIT_DAYS, TimeLevel
from app_framework.studio.periods.shifts import UnitShift, move_range


def describe_same_days(
    levels: Sequence[TimeLevel],
    days: Sequence[date],
    end: date,
    members: Mapping[str, object],
    since: Mapping[str, object],
) -> dict[str, object] | None:
    """Return the days that a begun member has so far, and as many of an earlier one; None if it is over.

    Args:
        levels: the levels of both members that are periods.
        days: the selected days with rows.
        end: the day on which the data or the period of the page ends.
        members: the later member, by level.
        since: the earlier one.
    """
    own = _find_span(levels, days, members)
    other = _find_span(levels, days, since)
    if own is None or other is None or not other.last < own.first <= end < own.last:
        return None
    distance = (own.first - other.first).days
    shift = UnitShift(distance, "day")
    if own.first.day == other.first.day and not any(level.has_weeks for level in levels):
        shift = UnitShift(round(distance / UNIT_DAYS["month"]), "month")
    begun = DayRange(own.first, end)
    return {"days": begun.describe(), "earlierDays": move_range(shift, begun).intersect(other).describe()}


def _find_span(levels: Sequence[TimeLevel], days: Sequence[date], members: Mapping[str, object]) -> DayRange | None:
    """Return all days of a member; None unless it is one period, as a month without its year may not be."""

    def is_inside(day: date) -> bool:
        return all(_is_same(level.find_member(day), members.get(level.name)) for level in levels)

    with_rows = [day for day in days if is_inside(day)]
    if not levels or not with_rows:
        return None
    steps = range(LENGTHS["year"][1])
    first = min(takewhile(is_inside, (with_rows[0] - step * DAY for step in steps)))
    last = max(takewhile(is_inside, (with_rows[0] + step * DAY for step in steps)))
    return DayRange(first, last) if with_rows[-1] <= last else None


def _is_same(member: object, written: object) -> bool:
    """Return whether JSON names a member. A level of times is identified by its dates."""
    return str(written).startswith(str(member)) if isinstance(member, date) else str(written) == str(member)
