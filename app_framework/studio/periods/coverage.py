"""The days that the data of a cube covers.

The data begins with the first of all rows that the user may see. It ends on the last day on which the measure has a
value with the filters, so a budget for December does not hide that the sales end in June. A count of 0 is no value, and
a pause at the end that is shorter than the usual ones is no end. With monthly data, a row of 1 March covers all of
March.

Stray dates do not stretch the trend of all time. At each end, they are at most 10 rows and 5%, or 0.2% of a large
table, behind a pause of more than a month that is also three times the long pauses of the other rows.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from itertools import accumulate, pairwise
from typing import NamedTuple

from app_framework._internal.text.relative_period import span_of
from app_framework.olap.periods.fiscal_periods import LENGTHS

DAY = timedelta(1)
PERIODS_MAX = {"day": 92, "week": 26, "month": 72, "quarter": 60, "year": math.inf}
"""The most periods in a trend, for each grain that it may have by default."""
FILLED_MIN = 0.7
"""The share of a trend's periods that have rows. Working days are five of seven."""
MISSING_DAYS_MAX = 15
"""The most days that the data may lack at the beginning of a period that another one is compared with."""
STRAY_GAP_MIN = 31 * DAY
"""The pause beyond which a few rows may have mistyped dates."""


class DayRange(NamedTuple):
    """The days from one to another, with both."""

    first: date
    last: date

    @property
    def length(self) -> int:
        """The number of days."""
        return max(0, (self.last - self.first).days + 1)

    def intersect(self, other: DayRange | None) -> DayRange:
        """Return the days that another range has too. None stands for all time."""
        return self if other is None else DayRange(max(self.first, other.first), min(self.last, other.last))

    def list_days(self) -> Iterator[date]:
        """Yield the days in their order."""
        return map(date.fromordinal, range(self.first.toordinal(), self.last.toordinal() + 1))

    def describe(self) -> dict[str, str]:
        """Return the range as JSON."""
        return {"from": self.first.isoformat(), "to": self.last.isoformat()}


@dataclass(frozen=True, slots=True)
class Coverage:
    """The days with rows, and those that they stand for.

    If rows are a month apart, a row on the first stands for its whole month:

    >>> Coverage.of([date(2025, month, 1) for month in (1, 2, 3)], "day", date(2026, 1, 1)).covered.describe()
    {'from': '2025-01-01', 'to': '2025-03-31'}
    """

    days: Sequence[date]  # the days with rows, ascending
    unit: str  # the unit that each of them stands for
    rows: DayRange  # from the first of them to the end of the last
    covered: DayRange  # the days on which no rows mean that nothing happened
    complete: DayRange  # the same without today, which may still get rows
    weeks_apart: int  # the weeks from one row to the next; 0 if the rows have no such rhythm

    @classmethod
    def of(cls, days: Sequence[date], unit: str, today: date) -> Coverage:
        """Return the coverage of some ascending days, each of which is in another `unit`."""
        rows = DayRange(days[0], span_of(days[-1], unit)[1])
        gaps = sorted(after - before for before, after in pairwise(days)) or [DAY]
        usual = gaps[len(gaps) // 2]
        long = gaps[len(gaps) * 19 // 20]
        if unit == "day":
            unit = next(
                (candidate for candidate in ("year", "quarter", "month") if usual.days >= LENGTHS[candidate][0]), unit
            )
        if unit == "day":  # a year that begins with a weekend lacks nothing, but a week that ends on Wednesday does
            covered = DayRange(
                rows.first - min(long, 4 * usual) + DAY, min(rows.last + usual - DAY, max(today, rows.last))
            )
        else:
            covered = DayRange(span_of(rows.first, unit)[0], span_of(rows.last, unit)[1])
        end = min(covered.last, today - DAY) if days[-1] <= today else covered.last
        is_weekly = unit == "day" and gaps[0] == usual and usual.days % 7 == 0
        return cls(days, unit, rows, covered, DayRange(covered.first, end), usual.days // 7 if is_weekly else 0)

    def find_end(self, days: DayRange) -> date:
        """Return the day on which the data ends for the comparison of a range.

        Weekly rows end after whole weeks of the range, so that the earlier range has as many of them.
        """
        if not self.weeks_apart or not days.first <= self.rows.last <= self.covered.last < days.last:
            return self.covered.last
        step = 7 * self.weeks_apart
        return days.first + (math.ceil(DayRange(days.first, self.rows.last).length / step) * step - 1) * DAY

    def end_with(self, own: Coverage) -> Coverage:
        """Return the coverage of some of the rows. It begins like that of all, since a new product had no sales before.

        It ends with these rows, unless they often pause as long as they do at the end.
        """
        if own.days[-1] > self.days[-1]:  # they are in a fact table without days
            return own
        gaps = sorted(after - before for before, after in pairwise(own.days)) or [DAY]
        if self.days[-1] - own.days[-1] < gaps[len(gaps) * 19 // 20]:
            return self
        until = DayRange(date.min, own.covered.last)
        return replace(
            self,
            days=[day for day in self.days if day <= own.days[-1]],
            rows=DayRange(self.rows.first, own.rows.last),
            covered=self.covered.intersect(until),
            complete=self.complete.intersect(DayRange(date.min, own.complete.last)),
            weeks_apart=own.weeks_apart,
        )

    @property
    def grain(self) -> str:
        """The grain of a trend over all the data."""
        return _choose_grain(self.days)

    def describe(self) -> dict[str, object]:
        """Return the coverage as JSON."""
        return {**self.rows.describe(), "complete": self.complete.describe(), "grain": self.grain}


def find_bulk(counts: Mapping[date, int]) -> DayRange:
    """Return the days of all rows but a few that lie far from the others, as mistyped dates do.

    >>> counts = {date(2024, 1, day): 5 for day in range(1, 31)} | {date(2042, 1, 9): 1}
    >>> find_bulk(counts).describe()
    {'from': '2024-01-01', 'to': '2024-01-30'}
    """
    days = sorted(counts)
    total = sum(counts.values())
    strays_max = max(min(total // 20, 10), total // 500)
    if not strays_max:
        return DayRange(days[0], days[-1])
    first = _count_outer_days(days, counts, strays_max)
    last = len(days) - 1 - _count_outer_days(days[::-1], counts, strays_max)
    gaps = sorted(after - before for before, after in pairwise(days[first : last + 1]))
    if not gaps:
        return DayRange(days[0], days[-1])
    pause_max = max(STRAY_GAP_MIN, 3 * gaps[len(gaps) * 19 // 20])
    while first > 0 and days[first] - days[first - 1] <= pause_max:
        first -= 1
    while last < len(days) - 1 and days[last + 1] - days[last] <= pause_max:
        last += 1
    return DayRange(days[first], days[last])


def _count_outer_days(days: Sequence[date], counts: Mapping[date, int], rows_max: int) -> int:
    """Return the number of the first days that together have at most some rows."""
    return bisect_right([*accumulate(counts[day] for day in days)], rows_max)


def describe_gap(gaps: Sequence[DayRange], periods: Sequence[DayRange]) -> dict[str, object] | None:
    """Return the longest part of some periods that has no file, and whether it is short enough to compare them."""
    parts = [(gap.intersect(period), period) for gap in gaps for period in periods]
    longest = max((part for part, _ in parts), key=lambda part: part.length, default=None)
    if longest is None or not longest.length:
        return None
    is_short = all(is_short_gap(sum(gap.intersect(period).length for gap in gaps), period.length) for period in periods)
    return {**longest.describe(), "isCompared": is_short}


def is_short_gap(missing_days: int, days: int) -> bool:
    """Return whether a period can be compared although some daily files are missing, such as those of holidays."""
    return missing_days < 7 and 10 * missing_days < days


def is_mostly_covered(covered_days: int, days: int) -> bool:
    """Return whether the data has enough days of its first period to compare with it, such as a month from the 4th."""
    return days - covered_days <= min(MISSING_DAYS_MAX, days / 2)


def _choose_grain(days: Sequence[date]) -> str:
    """Return the finest grain whose periods are few and mostly have rows. One period is no trend."""
    chosen = "day"
    for grain, most in PERIODS_MAX.items():
        starts = {span_of(day, grain)[0] for day in days}
        if len(starts) == 1:
            break
        chosen = grain
        start, end = span_of(days[0], grain)
        periods = round((max(starts) - start).days / ((end - start).days + 1)) + 1
        if len(starts) <= most and len(starts) >= FILLED_MIN * periods:
            break
    return chosen
