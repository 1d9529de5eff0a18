"""The way from a day back to the one that it is compared with, and the same way forwards as an expression."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from itertools import groupby

from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.text.relative_period import RelativePeriod, add_units, span_of
from app_framework.studio.periods.coverage import DAY, DayRange
from app_framework.studio.periods.levels import UNIT_DAYS, GregorianLevel, ListedLevel, TimeLevel

MONTHS = {"month": 1, "quarter": 3, "year": 12}


@dataclass(frozen=True, slots=True)
class UnitShift:
    """A distance in days, weeks or months."""

    count: int
    unit: str

    def find_partner(self, day: date) -> date | None:
        """Return the earlier day; None if its month is too short to have it."""
        found = add_units(day, -self.count, self.unit)
        return found if self.unit != "month" or found.day == day.day else None

    def move_end(self, day: date) -> date:
        """Return the end of the earlier period, given that of the later. A whole month meets a whole month."""
        found = add_units(day, -self.count, self.unit)
        return span_of(found, "month")[1] if self.unit == "month" and (day + DAY).day == 1 else found

    def round_to_weeks(self) -> UnitShift:
        """Return the nearest number of weeks, so that a Monday meets a Monday. A year becomes 52 weeks."""
        return UnitShift(round(self.count * UNIT_DAYS[self.unit] / 7), "week")

    def write_later(self, time: str) -> str:
        """Return the expression of a date or time that is later by this distance."""
        return (
            f"{time} + to_days({7 * self.count})" if self.unit == "week" else f"{time} + to_{self.unit}s({self.count})"
        )


@dataclass(frozen=True, slots=True)
class MemberShift:
    """A distance in members of different lengths, such as the periods of a 4-5-4 calendar."""

    count: int
    level: ListedLevel

    def find_partner(self, day: date) -> date | None:
        """Return the day that is as far into the earlier member; None if that is too short to have it."""
        own, earlier = self._find_spans(day)
        found = earlier.first + (day - own.first)
        return found if found <= earlier.last else None

    def move_end(self, day: date) -> date:
        """Return the end of the earlier period, given that of the later. A whole member meets a whole member."""
        own, earlier = self._find_spans(day)
        return earlier.last if day == own.last else self.find_partner(day) or earlier.last

    def _find_spans(self, day: date) -> tuple[DayRange, DayRange]:
        spans = self.level.spans
        position = self.level.find_position(day)
        if position < self.count:  # the calendar does not reach so far, and neither does the data
            return DayRange(day, day), DayRange(spans[0].first - DAY, spans[0].first - DAY)
        return spans[position], spans[position - self.count]


Shift = UnitShift | MemberShift
YEAR = UnitShift(12, "month")


def move_range(shift: Shift, days: DayRange) -> DayRange:
    """Return the days that a range is compared with."""
    last = shift.move_end(days.last)
    return DayRange(min(shift.move_end(days.first - DAY) + DAY, last), last)


def choose_for_levels(compare: str, levels: Sequence[TimeLevel]) -> Shift:
    """Return the shift without a range: one member of the finest level, or a year."""
    if not levels:
        return YEAR
    finest = min(levels, key=lambda level: level.length)
    if isinstance(finest, ListedLevel) and finest.has_weeks and finest.length > UNIT_DAYS["week"]:
        return MemberShift(max(1, round(UNIT_DAYS["year"] / finest.length)) if compare == "year" else 1, finest)
    if compare != "year" and finest.length <= UNIT_DAYS["week"]:
        return UnitShift(1, "day" if finest.length == 1 else "week")
    shift = YEAR if compare == "year" else UnitShift(round(finest.length / UNIT_DAYS["month"]), "month")
    return shift.round_to_weeks() if any(level.has_weeks for level in levels) else shift


def choose_for_range(compare: str, period: RelativePeriod, days: DayRange, unit: str) -> UnitShift:
    """Return the shift of a Gregorian range, over a date whose finest unit is `unit`."""
    count = period.last - period.first + 1
    own = period.unit
    if period.is_fixed:
        is_months = unit != "week" and days.first.day == (days.last + DAY).day == 1
        if is_months:
            own = "month"
        elif unit == "week":
            own = "week"
        else:
            own = "day"
        count = round(days.length / UNIT_DAYS[own])
    if compare != "year":
        return UnitShift(count * MONTHS[own], "month") if own in MONTHS else UnitShift(count, own)
    if own == "week":
        return YEAR.round_to_weeks()
    if own in MONTHS or (period.is_fixed and days.first.day == 1):
        return YEAR
    return UnitShift((days.last - add_units(days.last, -1, "year")).days, "day")  # as many days, also in a leap year


def choose_between(earlier: DayRange, days: DayRange, levels: Sequence[TimeLevel]) -> Shift:
    """Return the shift between two fiscal ranges."""
    finest = min(levels, key=lambda level: level.length, default=None)
    distance = (days.first - earlier.first).days
    if isinstance(finest, ListedLevel) and finest.has_weeks:
        before, now = (finest.find_position(period.first) for period in (earlier, days))
        if (finest.spans[before].first, finest.spans[now].first) == (earlier.first, days.first):
            return MemberShift(now - before, finest)
    if days.first.day == earlier.first.day == 1:
        return UnitShift(round(distance / UNIT_DAYS["month"]), "month")
    return UnitShift(distance, "day")


def write_moved(level: TimeLevel, day: str, shift: Shift, days: DayRange) -> str:
    """Return the expression that gives a row of the earlier period the member with which it is compared.

    Args:
        level: the level of the member.
        day: the expression of the row's day.
        shift: the distance between the periods.
        days: the later period.
    """
    if isinstance(level, GregorianLevel) and isinstance(shift, UnitShift):
        return _write_computed(level, day, shift)
    cases = [f"WHEN {day} < DATE '{move_range(shift, days).first}' THEN NULL"]
    for member, own in groupby(days.list_days(), level.find_member):
        if member is None:
            text = "NULL"
        elif isinstance(member, int | float):
            text = str(member)
        else:
            text = literal(str(member))
        kind = level.type if isinstance(level, GregorianLevel) else "DATE"
        value = f"CAST({text} AS {kind})" if isinstance(member, date) else text
        cases.append(f"WHEN {day} <= DATE '{shift.move_end(max(own))}' THEN {value}")
    return f"CASE {' '.join(cases)} END"


def _write_computed(level: GregorianLevel, day: str, shift: UnitShift) -> str:
    moved = f"CAST({shift.write_later(day)} AS DATE)"
    if level.part or level.is_last_day:
        member = f"{level.part or 'last_day'}({moved})"
    elif level.unit != "day":
        member = f"CAST(date_trunc('{level.unit}', {moved}) AS {level.type})"
    else:
        member = moved if level.type == "DATE" else shift.write_later(quote(level.name))
    # A day that the later month lacks has no member, and counts in totals only.
    may_lack = level.unit == "day" and shift.unit == "month"
    return f"CASE WHEN day({moved}) = day({day}) THEN {member} END" if may_lack else member
