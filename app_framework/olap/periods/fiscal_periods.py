"""Relative periods such as ``this fiscal year``, which count the members of a hierarchy instead of Gregorian units.

The calendar of the cube says which days these members have. It is read with an ordinary query, so fiscal years by an
expression, calendar tables and 4-5-4 calendars all work, also in query cubes and over engines.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from itertools import groupby, pairwise
from typing import TYPE_CHECKING, cast

from app_framework._internal.text.relative_period import RelativePeriod, span_of
from app_framework.olap.calendars.placeholders import FIRST_DAY, LAST_DAY
from app_framework.olap.model.time_levels import is_date
from app_framework.olap.query import FilterShapeError

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.dimension import Level

LENGTHS: Mapping[str, tuple[int, int]] = {"week": (7, 7), "month": (28, 42), "quarter": (84, 119), "year": (360, 371)}
"""The fewest and the most days of each unit. A retail quarter may have 17 weeks, and a year 53."""

Span = tuple[date, date]


@dataclass(frozen=True, slots=True)
class FiscalCalendar:
    """The levels of time of a hierarchy, with its date last."""

    levels: tuple[Level, ...]

    @staticmethod
    def find(model: CubeModel, name: str) -> FiscalCalendar:
        """Return the calendar of the hierarchy that has a name, or a level with this name.

        Raises:
            FilterShapeError: the hierarchy has no periods above a date.
        """
        levels = model.find_levels(name)
        hierarchy = model.hierarchy_of(levels[0]) if levels else model.find_hierarchies(name)[0]
        day = next((level for level in hierarchy.levels if is_date(level) and level.type.family == "date"), None)
        above = [level for level in hierarchy.levels[: day.ordinal] if level.date == day.date] if day else []
        if day is None or not above or (levels and levels[0].date != day.date):
            raise FilterShapeError(
                f"fiscal periods are counted in the hierarchy of {name!r}, which has no periods above a date. "
                "Filter a hierarchy such as [fiscal_year, fiscal_quarter, date]."
            )
        return FiscalCalendar((*above, day))

    def filter_around(self, period: RelativePeriod, day: date) -> Mapping[str, object]:
        """Return the filter for all days that a period may have, and for more than a year around them."""
        longest = LENGTHS[period.unit][1]
        day = min(max(period.move_back(day), FIRST_DAY), LAST_DAY)
        back = period.back[0] if period.is_back_fiscal else 0
        low = max(day - timedelta(longest * (back + max(0, -period.first) + 1) + 400), FIRST_DAY)
        high = min(day + timedelta(longest * (max(0, period.last) + 1) + 400), LAST_DAY)
        return {self.levels[-1].full_name: {"from": low.isoformat(), "to": high.isoformat()}}

    def count(self, period: RelativePeriod, day: date, rows: Sequence[Row]) -> Span:
        """Return the first and the last day of a period, given the members of the days around it.

        Raises:
            FilterShapeError: the calendar does not have these periods.
        """
        last = len(self.levels) - 1
        day = period.move_back(day)
        days = sorted((row for row in rows if None not in row[: last + 1]), key=lambda row: cast("date", row[last]))
        members = [_list_spans(days, depth, last) for depth in range(1, last + 1)]
        name = f"hierarchy {self.levels[0].dimension}.{self.levels[0].hierarchy}"
        own = [next((span for span in spans if span[0] <= day <= span[1]), None) for spans in members]
        if own[0] is None:
            raise FilterShapeError(f"{name} has no period for {day}. Extend its calendar table, or use `as of`.")
        if own[0] == span_of(day, "year"):
            raise FilterShapeError(f"{name} has calendar years. Leave out 'fiscal', or filter the fiscal hierarchy.")
        shortest, longest = LENGTHS[period.unit]
        found = (i for i, spans in enumerate(members) if own[i] and shortest <= max(map(_length, spans)) <= longest)
        if (depth := next(found, None)) is None:
            raise FilterShapeError(f"{name} has no level whose members are {period.unit}s around {day}.")
        spans = members[depth]
        if any((later[0] - earlier[1]).days > shortest for earlier, later in pairwise(spans)):
            raise FilterShapeError(f"{name} lacks {period.unit}s without rows. Use a calendar table with all days.")
        now = spans.index(cast("Span", own[depth]))
        place = now - (period.back[0] if period.is_back_fiscal else 0)
        chosen = spans[max(0, place + period.first) : max(0, place + period.last + 1)]
        if not chosen:
            raise FilterShapeError(f"{name} does not reach to {period.words!r}. Extend its calendar table.")
        if period.cut and place >= 0:  # as many days into an earlier member as the day is into its own
            day = min(spans[place][0] + (day - spans[now][0]), spans[place][1])
        return day if period.cut == "before" else chosen[0][0], day if period.cut == "after" else chosen[-1][1]


def _list_spans(days: Sequence[Row], depth: int, column: int) -> list[Span]:
    """Return the first and the last day of each member of the first levels."""
    members = ([cast("date", row[column]) for row in rows] for _, rows in groupby(days, lambda row: row[:depth]))
    return [(own[0], own[-1]) for own in members]


def _length(span: Span) -> int:
    return (span[1] - span[0]).days + 1
