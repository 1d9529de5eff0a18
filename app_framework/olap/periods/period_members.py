"""The members that have exactly the days of a range, for a fact table without the date.

A monthly budget has a value for ``this fiscal year`` only if the filter names that year, instead of its days. The
calendar of the cube says which members these are, whatever its columns are called.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from typing import TYPE_CHECKING, cast

from app_framework.olap.calendars.placeholders import FIRST_DAY, LAST_DAY
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.time_levels import is_date
from app_framework.olap.query import member_json

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.olap.model.cube_model import CubeModel, Measure
    from app_framework.olap.model.dimension import Level

PeriodMembers = tuple[str, tuple[tuple[object, ...], ...]]
"""The first level of a hierarchy, and its shortest paths that have exactly the days of a period."""
DAYS_MAX = 20_000
"""The most days of a period whose members are looked up, about 55 years. A longer one stays a range of dates."""
_AROUND = timedelta(400)
"""The days before and after a period that show whether it cuts a member, which is at most a year."""


@dataclass(frozen=True, slots=True)
class CoarseCalendar:
    """The first levels of a hierarchy, which a fact table without the date has, and the date below them."""

    periods: tuple[Level, ...]
    levels: tuple[Level, ...]  # all levels down to the date

    @staticmethod
    def find(model: CubeModel, day: Level, measures: Iterable[Measure]) -> CoarseCalendar | None:
        """Return the levels above a date that the measures without it have, preferably in its own hierarchy."""
        coarse = [one for one in measures if isinstance(one, AggregateMeasure) and day.full_name in one.lacks]
        dates = [level for level in model.levels if is_date(level) and level.type.family == "date"]
        for date_level in sorted(dates, key=lambda level: level != day):
            levels = model.hierarchy_of(date_level).levels[: date_level.ordinal + 1]
            if not day.date or any(level.date != day.date for level in levels):
                continue
            periods = tuple(level for level in levels[:-1] if any(level.full_name not in one.lacks for one in coarse))
            if periods:
                return CoarseCalendar(periods, levels)
        return None

    @property
    def is_gregorian(self) -> bool:
        """Whether the periods are parts of the date, so that no query is needed to find their days."""
        return all(level.part is not None for level in self.periods)

    def filter_around(self, first: date, last: date) -> Mapping[str, object]:
        """Return the filter for the days of a period and those around it."""
        low = max(first, FIRST_DAY + _AROUND) - _AROUND
        high = min(last, LAST_DAY - _AROUND) + _AROUND
        return {self.levels[-1].full_name: {"from": low.isoformat(), "to": high.isoformat()}}

    def cover(self, first: date, last: date, rows: Sequence[Row]) -> PeriodMembers | None:
        """Return the shortest paths that have exactly some days, given the members of the days around them.

        There are no paths if the days cut a member. The result is None if the calendar does not know.
        """
        depth = len(self.periods)
        days = {cast("date | None", row[len(self.levels) - 1]): tuple(row[:depth]) for row in rows}
        inside = [path for day, path in days.items() if day is not None and first <= day <= last]
        outside = {path for day, path in days.items() if day is not None and not first <= day <= last}
        if len(inside) <= (last - first).days or any(None in path for path in inside):
            return None
        if any(level.role == "stored" for level in self.periods):  # only rows tell the members of days
            neighbours = [days.get(day, (None,)) for day in (first - timedelta(1), last + timedelta(1))]
            if any(None in path for path in neighbours):
                return None
        cut = {path[:length] for path in outside for length in range(1, depth + 1)}
        shortest: dict[tuple[object, ...], None] = {}
        for path in dict.fromkeys(inside):
            whole = [path[:length] for length in range(1, depth + 1) if path[:length] not in cut]
            if not whole:
                return self.periods[0].full_name, ()
            shortest[tuple(map(member_json, whole[0]))] = None
        return self.periods[0].full_name, tuple(shortest)
