"""Periods of ISO 8601 and windows of time as SQL."""

from __future__ import annotations

import re
from dataclasses import dataclass

from app_framework.verify.aggregations import NotVerifiedError

_PERIOD = re.compile(r"(-?)P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)W)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)S)?)?")


@dataclass(frozen=True, slots=True)
class NaivePeriod:
    """A period of the calendar.

    >>> NaivePeriod.read("P1Y6M"), NaivePeriod.read("-P2W").before("day")
    (NaivePeriod(months=18, days=0, seconds=0), "day + INTERVAL '14' DAY")
    """

    months: int
    days: int
    seconds: int

    @classmethod
    def read(cls, text: str) -> NaivePeriod:
        """Return the period in a text such as ``P1M``."""
        match = _PERIOD.fullmatch(text.strip())
        if match is None:
            raise NotVerifiedError(f"the period {text} has no naive statement")
        years, months, weeks, days, hours, minutes, seconds = (int(number or 0) for number in match.groups()[1:])
        period = cls(12 * years + months, 7 * weeks + days, 3600 * hours + 60 * minutes + seconds)
        return -period if match[1] else period

    @property
    def is_later(self) -> bool:
        """Whether the period leads into the future."""
        return self.months + self.days + self.seconds > 0

    def before(self, day: str) -> str:
        """Return the day that is one period earlier. A month that is too short has its last day."""
        return (-self).after(day)

    def __neg__(self) -> NaivePeriod:
        return NaivePeriod(-self.months, -self.days, -self.seconds)

    def after(self, day: str) -> str:
        """Return the day that is one period later."""
        for number, unit in ((self.months, "MONTH"), (self.days, "DAY"), (self.seconds, "SECOND")):
            if number:
                day = f"{day} {'+' if number > 0 else '-'} INTERVAL '{abs(number)}' {unit}"
        return day


@dataclass(frozen=True, slots=True)
class Window:
    """The members that count for a cell. Its ends are numbers of members, periods, or None for no end."""

    first: int | NaivePeriod | None
    last: int | NaivePeriod | None
    leaves_out_first: bool = False  # whether the first time is not in the window

    @classmethod
    def read(cls, written: object) -> Window:
        """Return the window in a model: ``[-2, 0]``, ``P7D`` or ``[-P1M, P1D]``."""
        if isinstance(written, str):
            return cls(-NaivePeriod.read(written), 0, leaves_out_first=True)
        assert isinstance(written, list | tuple)
        first, last = (NaivePeriod.read(end) if isinstance(end, str) else end for end in written)
        return cls(first, last)

    @property
    def is_until_here(self) -> bool:
        """Whether it has all members up to that of the cell."""
        return (self.first, self.last) == (None, 0)

    @property
    def counts_members(self) -> bool:
        """Whether its ends are numbers of members."""
        return not self.is_until_here and not self.has_periods

    @property
    def has_periods(self) -> bool:
        """Whether one of its ends is a period."""
        return any(isinstance(end, NaivePeriod) for end in (self.first, self.last))

    @property
    def looks_ahead(self) -> bool:
        """Whether it has members after that of the cell."""
        return self.last is None or (self.last.is_later if isinstance(self.last, NaivePeriod) else self.last > 0)

    def holds(self, steps: str) -> str:
        """Return the condition that a number of members from the cell is in the window."""
        ends = [f"{steps} >= {self.first}"] * (self.first is not None) + [f"{steps} <= {self.last}"] * (
            self.last is not None
        )
        return " AND ".join(ends) or "true"

    def is_near(self, day: str, here: str) -> str:
        """Return the condition that a day is in the window of another one."""
        sign = ">" if self.leaves_out_first else ">="
        ends = [(sign, self.first), ("<=", self.last)]
        found = [
            f"{day} {sign} {end.after(here) if isinstance(end, NaivePeriod) else here}"
            for sign, end in ends
            if end is not None
        ]
        if not self.has_periods:
            return " AND ".join(found)
        # A cell without a date has only itself in its window.
        return f"CASE WHEN isfinite({here}) THEN isfinite({day}) AND {' AND '.join(found)} ELSE {day} = {here} END"
