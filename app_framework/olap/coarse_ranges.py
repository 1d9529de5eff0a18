"""Ranges of dates as the members that have exactly their days, for a fact table without the date. It is pure.

A monthly budget has no value under a filter on dates. It has one for January and February, which are the same days as
the range from 1 January to 28 February.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, datetime, time, timedelta
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar, cast

from app_framework._internal.text.relative_period import span_of
from app_framework.olap.calendars.placeholders import FIRST_DAY, LAST_DAY
from app_framework.olap.date_levels import PART_VALUES, DateLevels, DayLevels
from app_framework.olap.model.calculation import Filtered
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, NameReader, built_on
from app_framework.olap.model.dimension import AnyOf, Predicate
from app_framework.olap.period_members import DAYS_MAX, CoarseCalendar
from app_framework.olap.query import AtPath, Between, member_json

if TYPE_CHECKING:
    from app_framework.database.model.rows import Row
    from app_framework.olap.model.cube_model import CubeModel, Measure
    from app_framework.olap.model.dimension import Condition, Level

T = TypeVar("T")
_DAY = timedelta(1)


@dataclass(frozen=True, slots=True)
class MemberLookup:
    """A request for the members of some levels, which are the first columns of the rows that answer it."""

    levels: tuple[Level, ...]
    days: Mapping[str, object] | None = None  # the filter for the days of a calendar; None for the members with rows


LookingUp: TypeAlias = Generator[MemberLookup, "Sequence[Row] | None", T]
"""Yields lookups and receives their rows, or None if the user may not read them."""


@dataclass(frozen=True, slots=True)
class RangeCoarsener:
    """Finds the coarser filters for the ranges of one query."""

    dates: DateLevels
    measures: Sequence[Measure]  # all that the query is computed from

    def coarsen(self, name: str, bounds: Between) -> LookingUp[tuple[DayLevels, Between | AtPath] | None]:
        """Return the levels and the filter that keep the same rows as a range, None unless a measure gains values."""
        finest = self.dates.find(name)
        if finest is None or finest.unit != "day" or finest.levels != self.dates.model.find_levels(name):
            return None
        day = finest.levels[0].full_name
        if not any(isinstance(measure, AggregateMeasure) and day in measure.lacks for measure in self.measures):
            return None
        first, last = _read_days(bounds, finest.levels[0]) or (None, None)
        if not (first or last) or (first and last and first > last):
            return None
        calendar = CoarseCalendar.find(self.dates.model, finest.levels[0], self.measures)
        found = None
        if calendar is not None and not calendar.is_gregorian:
            found = yield from self._cover_by_calendar(calendar, finest, first, last)
        levels, filter_, top = found or self._cover_by_parts(finest, first, last)
        if levels == finest or not levels.serves_better(finest, self.measures):
            return None
        if first and last:
            return levels, filter_
        if isinstance(filter_, Between):
            return levels, replace(filter_, high=None) if first else replace(filter_, low=None)
        rows = yield MemberLookup(levels.levels[:1])
        if rows is None:
            return None
        members = {cast("Any", row[0]) for row in rows} - {None}
        beyond = sorted(member for member in members if (member > top if first else member < top))
        return levels, AtPath((*filter_.paths, *((member_json(member),) for member in beyond)))

    def _cover_by_parts(
        self, finest: DayLevels, first: date | None, last: date | None
    ) -> tuple[DayLevels, Between | AtPath, object]:
        """Return levels that are parts of the date, their filter, and the first level's member at the bound.

        An open range is followed only to the end of that member.
        """
        bound = cast("date", first or last)
        for unit in ("year", "week"):
            start, end = span_of(bound, unit)
            levels = self.dates.find_coarsest(finest, first or start, last or end)
            if levels != finest:
                break
        top = None
        if levels.parts:
            start, end = levels.span_first_level(bound)
            top = PART_VALUES[levels.parts[0][0]](bound)
        return levels, levels.filter_days(first or start, last or end), top

    def _cover_by_calendar(
        self, calendar: CoarseCalendar, finest: DayLevels, first: date | None, last: date | None
    ) -> LookingUp[tuple[DayLevels, Between | AtPath, object] | None]:
        """Return the same for levels whose days only the calendar knows, None if it does not."""
        bound = cast("date", first or last)
        if ((last or bound) - (first or bound)).days > DAYS_MAX:
            return None
        rows = yield MemberLookup(calendar.levels, calendar.filter_around(first or bound, last or bound))
        tops = {cast("date", row[len(calendar.levels) - 1]): cast("Any", row[0]) for row in rows or ()}
        in_time = [tops[day] for day in sorted(filter(None, tops)) if tops[day] is not None]
        is_open = first is None or last is None
        if rows is None or (is_open and (tops.get(bound) is None or in_time != sorted(in_time))):
            return None  # the years beyond the days that were read are found by their order
        same = [day for day, top in tops.items() if day and top == tops.get(bound)]
        members = calendar.cover(first or min(same), last or max(same), rows)
        if members is None:
            return None
        levels = self.dates.read_members(members, finest)
        return levels, AtPath(levels.paths), tops.get(bound)


def coarsen_filter_measures(model: CubeModel) -> CubeModel:
    """Return a model whose `filter` measures filter whole periods instead of their days, where that needs no rows."""
    dates = DateLevels(model)
    measures = dict(model.measures)
    for name, measure in model.measures.items():
        if isinstance(measure, CalculatedMeasure) and isinstance(step := measure.calculation, Filtered):
            coarsener = RangeCoarsener(dates, [*built_on([name], model.measures)])
            conditions = tuple(_coarsen_condition(coarsener, condition) for condition in step.conditions)
            measures[name] = replace(measure, calculation=replace(step, conditions=conditions))
    return replace(model, measures=MappingProxyType(measures))


def _coarsen_condition(coarsener: RangeCoarsener, condition: Condition) -> Condition:
    if type(condition) is AnyOf:  # its subclasses stand for one filter
        alternatives = (tuple(_coarsen_condition(coarsener, part) for part in one) for one in condition.alternatives)
        return AnyOf(tuple(alternatives))
    if not isinstance(condition, Predicate) or not isinstance(condition.filter, Between):
        return condition
    lookups = coarsener.coarsen(condition.level.full_name, condition.filter)
    try:
        while True:
            next(lookups)  # a model has no rows to answer with
    except StopIteration as done:
        if done.value is None:
            return condition
        levels, filter_ = done.value
    problems: list[object] = []
    reader = NameReader(coarsener.dates.model, lambda *problem: problems.append(problem))
    coarser = reader.condition("where", levels.names[0], filter_)
    # The days of times with a zone depend on the query.
    is_zoned = any(level.type.family == "zoned" for level in (condition.level, *levels.levels))
    return condition if coarser is None or problems or is_zoned else coarser


def _read_days(bounds: Between, level: Level) -> tuple[date | None, date | None] | None:
    """Return the first and the last day of a range, None unless it has only whole days between ordinary dates."""
    try:
        low, high = (None if end is None else datetime.fromisoformat(str(end)) for end in (bounds.low, bounds.high))
    except ValueError:  # the planner reports it
        return None
    # Programs write the ends of the calendar where they mean no bound.
    if str(bounds.low) == date.min.isoformat() and not bounds.above:
        low = None
    if str(bounds.high) == date.max.isoformat() and not bounds.below:
        high = None
    if any(end.tzinfo or end.time() != time() or not FIRST_DAY <= end.date() <= LAST_DAY for end in (low, high) if end):
        return None
    # Among timestamps, a bare day is the whole day, and a midnight only its beginning.
    whole = [end for end, is_whole in ((bounds.low, bounds.above), (bounds.high, not bounds.below)) if end and is_whole]
    if level.type.family != "date" and any(len(str(end)) > len(date.min.isoformat()) for end in whole):
        return None
    first = None if low is None else low.date() + _DAY * bounds.above
    last = None if high is None else high.date() - _DAY * bounds.below
    return first, last
