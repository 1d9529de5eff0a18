"""Levels whose members are periods, with the member that each day has."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from itertools import groupby, pairwise
from statistics import fmean

from app_framework._internal.text.relative_period import span_of
from app_framework.olap.periods.date_levels import PART_VALUES
from app_framework.studio.periods.coverage import DAY, DayRange

UNIT_DAYS: Mapping[str, float] = {"day": 1, "week": 7, "month": 365.25 / 12, "quarter": 365.25 / 4, "year": 365.25}
PART_UNITS = {unit: unit for unit in UNIT_DAYS} | {"monthname": "month", "dayofyear": "day", "isoyear": "year"}
"""The parts of a date that are periods, with their units. A weekday or an hour is not one."""


@dataclass(frozen=True, slots=True)
class GregorianLevel:
    """A level of days, ISO weeks, months, quarters or years."""

    name: str
    unit: str
    part: str = ""  # the SQL function of its members; without one, they are dates or times
    type: str = "DATE"  # the SQL type of these
    is_last_day: bool = False  # whether a month is named by its last day instead of its first

    @property
    def length(self) -> float:
        """The mean number of days of a member."""
        return UNIT_DAYS[self.unit]

    @property
    def has_weeks(self) -> bool:
        """Whether its members consist of whole weeks."""
        return self.unit == "week" or self.part == "isoyear"

    def find_member(self, day: date) -> object:
        """Return the member of a day. Times are identified by their date."""
        return PART_VALUES[self.part](day) if self.part else span_of(day, self.unit)[self.is_last_day]

    def are_apart(self, day: date, other: date) -> bool:
        """Return whether two days with the same member are in different periods, such as the Junes of two years."""
        return abs(day - other).days > 2 * self.length


@dataclass(frozen=True, slots=True)
class ListedLevel:
    """A level whose periods only the calendar of the cube knows, such as fiscal quarters."""

    name: str
    spans: Sequence[DayRange]  # without gaps between them
    members: Sequence[object]  # the member of each span

    @classmethod
    def of(cls, name: str, members: Mapping[date, object]) -> ListedLevel | None:
        """Return the level with these members on some days; None if they are not periods, as holidays are not."""
        starts = [next(days) for _, days in groupby(sorted(members), members.get)]
        if len(starts) < 2:
            return None
        spans = [DayRange(first, after - DAY) for first, after in pairwise([*starts, max(members) + DAY])]
        lengths = sorted(span.length for span in spans[1:-1] or spans)
        short = lengths[len(lengths) // 4]
        if short < UNIT_DAYS["week"]:
            return None
        # The known days may begin and end in the middle of a member.
        least = (max(lengths[0], short - 3) - 1) * DAY
        spans[0] = DayRange(min(spans[0].first, spans[0].last - least), spans[0].last)
        spans[-1] = DayRange(spans[-1].first, max(spans[-1].last, spans[-1].first + least))
        return cls(name, spans, [members[day] for day in starts])

    @property
    def length(self) -> float:
        """The mean number of days of a member."""
        return fmean(span.length for span in self.spans[1:-1] or self.spans)

    @property
    def has_weeks(self) -> bool:
        """Whether its members consist of weeks instead of months."""
        return any(span.first.day != self.spans[1].first.day for span in self.spans[1:])

    def find_position(self, day: date) -> int:
        """Return the position of the last span that has begun on a day; -1 before the first."""
        return bisect_right(self.spans, day, key=lambda span: span.first) - 1

    def find_member(self, day: date) -> object:
        """Return the member of a day; None outside the calendar."""
        return self.members[self.find_position(day)] if self.spans[0].first <= day <= self.spans[-1].last else None

    def are_apart(self, day: date, other: date) -> bool:
        """Return whether two days with the same member are in different periods."""
        return self.find_position(day) != self.find_position(other)


TimeLevel = GregorianLevel | ListedLevel
