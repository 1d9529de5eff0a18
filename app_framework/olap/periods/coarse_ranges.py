"""Ranges of dates as the periods that have exactly their days, for a fact table without the date. It is pure.

A monthly budget has no value under a filter on dates. It has one for January and February, which are the same days as
the range from 1 January to 28 February. The planner replaces every such range, wherever it was written. The periods
still stand for the date, so `at` and `ignore` treat them as they treat the range.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from datetime import date, datetime, time, timedelta
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from app_framework._internal.tabular.nanoseconds import FineTimestamp
from app_framework._internal.text.relative_period import span_of
from app_framework.database.engine.zone_rules import load_zone
from app_framework.olap.calendars.placeholders import FIRST_DAY, LAST_DAY
from app_framework.olap.model.calculation import At, Closing, Cumulative, DateShift, Filtered, Shift
from app_framework.olap.model.calendar import TIMES
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, NameReader, built_on
from app_framework.olap.model.dimension import AnyOf, AnyPath, Predicate, read_by
from app_framework.olap.model.whole_days import DayStart
from app_framework.olap.periods.date_levels import PART_VALUES, DateLevels, DayLevels
from app_framework.olap.periods.period_members import DAYS_MAX, CoarseCalendar
from app_framework.olap.query import AtPath, Between, CubeQuery, In, NotIn, member_json

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.olap.model.cube_model import CubeModel, Measure
    from app_framework.olap.model.dimension import Condition, Level

_WALKS = Shift, Cumulative, DateShift, Closing
_DAY = timedelta(1)
_MICROSECOND = timedelta(microseconds=1)


@dataclass(frozen=True, slots=True)
class DayRange:
    """The whole days that a filter keeps. None stands for an open end."""

    level: str  # the full name of the filtered level
    first: date | None
    last: date | None
    measure: str  # the `filter` measure that has it; "" for a filter of the query


Cover: TypeAlias = tuple[tuple[str, Between | AtPath | In | NotIn], ...]
"""Filters on periods, each after the name of its level or hierarchy. The rows of a range pass any one of them."""


@dataclass(frozen=True, slots=True)
class CoveredQuery(CubeQuery):
    """A query with the periods of those ranges about which only the members of the cube know."""

    covers: tuple[tuple[DayRange, Cover], ...] = ()

    __hash__ = CubeQuery.__hash__


def attach_covers(query: CubeQuery, covers: Mapping[DayRange, Cover]) -> CubeQuery:
    """Return a query with the periods of some ranges. It is not checked again, because it may have errors."""
    if not covers and not isinstance(query, CoveredQuery):
        return query
    values = {part.name: getattr(query, part.name) for part in fields(CubeQuery)}
    return CoveredQuery(["-"]).copy_with(**values, covers=tuple(covers.items()))


def read_covers(query: CubeQuery) -> tuple[tuple[DayRange, Cover], ...]:
    """Return the periods that were looked up for the ranges of a query."""
    return query.covers if isinstance(query, CoveredQuery) else ()


@dataclass(frozen=True, slots=True)
class MemberLookup:
    """A request for the members of some levels, which are the first columns of the rows that answer it."""

    levels: tuple[Level, ...]
    days: Mapping[str, object] | None = None  # the filter for the days of a calendar; None for the members with rows


type LookingUp[T] = Generator[MemberLookup, Sequence[Row] | None, T]
"""Yields lookups and receives their rows, or None if the user may not read them."""


class RangeCoarsener:
    """Replaces the ranges that one query reads: its own, and those of `filter` measures.

    Args:
        model: the model of the cube, with the measures that the query defines.
        query: the query, without relative periods.
    """

    def __init__(self, model: CubeModel, query: CubeQuery) -> None:
        self._model = model
        self._query = query
        self._zone = query.time_zone or model.time_zone
        self._names = [name for name in (*query.measures, *query.having) if name in model.measures]

    @cached_property
    def _dates(self) -> DateLevels:
        return DateLevels(self._model)

    def coarsen(self, condition: Condition, measure: str = "") -> Condition:
        """Return a condition of the query, or of a `filter` measure, with periods where a measure gains values."""
        return _replace_ranges(condition, lambda bounds: self._coarsen_range(bounds, measure))

    def coarsen_measures(self) -> CubeModel:
        """Return the model in which the `filter` measures of the query have periods instead of ranges."""
        changed = {}
        for measure, step in self._list_read_filters():
            conditions = tuple(self.coarsen(condition, measure.name) for condition in step.conditions)
            if conditions != step.conditions:
                changed[measure.name] = replace(measure, calculation=replace(step, conditions=conditions))
        return replace(self._model, measures={**self._model.measures, **changed}) if changed else self._model

    def list_ranges(self) -> list[DayRange]:
        """Return the ranges of whole days that the query reads."""
        reader = NameReader(self._model, lambda *_: None, self._zone)  # the planner reports errors
        written = [item for filters in (self._query.filters, *self._query.alternatives) for item in filters.items()]
        conditions = [("", reader.condition("", name, body)) for name, body in written if isinstance(body, Between)]
        for measure, step in self._list_read_filters():
            conditions += [(measure.name, condition) for condition in step.conditions]
        found = (
            self._read_days(bounds, name)
            for name, condition in conditions
            if condition is not None
            for bounds in _list_ranges(condition)
        )
        return [*dict.fromkeys(filter(None, found))]

    def _list_read_filters(self) -> list[tuple[CalculatedMeasure, Filtered]]:
        """Return the `filter` measures behind the measures of the query, and behind the levels from measures."""
        measured = [level.measured.of for level in self._model.levels if level.measured is not None]
        known = self._model.measures
        return _list_filtered(built_on([*self._names, *filter(known.__contains__, measured)], known))

    def _coarsen_range(self, bounds: Predicate, measure: str) -> Condition:
        days = self._read_days(bounds, measure)
        if days is None:
            return bounds
        covers = dict(read_covers(self._query))
        cover = covers[days] if days in covers else _finish(self.find_cover(days))
        problems: list[object] = []
        reader = NameReader(self._model, lambda *problem: problems.append(problem), self._zone)
        read = [reader.condition("", name, filter_) for name, filter_ in cover]
        periods = [replace(one, stands_for=bounds) for one in read if isinstance(one, Predicate | AnyPath)]
        if problems or not periods or len(periods) < len(read):
            return bounds
        return periods[0] if len(periods) == 1 else AnyOf(tuple((one,) for one in periods))

    def _read_days(self, bounds: Predicate, measure: str) -> DayRange | None:
        """Return the days of a range, None unless it has only whole days between ordinary dates."""
        level = bounds.level
        has_days = level.type.family == "date" or self._dates.has_only_midnights(level)
        ends = _drop_calendar_ends(cast("Between", bounds.filter), has_days=has_days)
        try:
            first = self._find_day_from(ends.low, level, is_after=ends.above, has_days=has_days)
            after = self._find_day_from(ends.high, level, is_after=not ends.below, has_days=has_days)
            last = None if after is None else after - _DAY
        except ValueError, OverflowError:
            return None
        days = [day for day in (first, last) if day]
        if not days or days[0] > days[-1] or days[0] < FIRST_DAY or days[-1] > LAST_DAY:
            return None
        return DayRange(level.full_name, first, last, measure)

    def _find_day_from(self, bound: object, level: Level, *, is_after: bool, has_days: bool) -> date | None:
        """Return the day that begins at a bound, or directly after it.

        Raises:
            ValueError: the bound is within a day.
        """
        if bound is None:
            return None
        if not isinstance(bound, date) or isinstance(bound, FineTimestamp):
            raise ValueError(bound)
        moment = bound.day_named if isinstance(bound, DayStart) else bound
        if not isinstance(moment, datetime):
            moment = datetime.combine(moment, time())
        if is_after and not has_days:
            if level.type.sql == "TIMESTAMP_NS":
                raise ValueError(bound)
            moment += _MICROSECOND
        day = moment.date()
        is_start = moment.time() == time()
        if moment.tzinfo is not None:  # where the clocks skip midnight, a day begins later
            day = moment.astimezone(load_zone(self._zone or "UTC")).date()
            is_start = moment == DayStart.of(day, self._zone)
        if has_days:
            return day + _DAY if is_after or not is_start else day
        if not is_start:
            raise ValueError(bound)
        return day

    def find_cover(self, days: DayRange) -> LookingUp[Cover]:
        """Return the filters that keep the same rows as a range, none unless a measure gains values."""
        measures = [*built_on([days.measure] if days.measure else self._names, self._model.measures)]
        if not _lacks(measures, days.level):
            return ()
        finest = self._dates.find(days.level)
        if finest is None or finest.unit != "day" or finest.levels != self._model.find_levels(days.level):
            return ()
        calendar = CoarseCalendar.find(self._model, finest.levels[0], measures)
        found = None
        if calendar is not None and not calendar.is_gregorian:
            found = yield from self._cover_by_calendar(calendar, finest, days.first, days.last)
        levels, filter_, top = found or self._cover_by_parts(finest, days.first, days.last)
        if levels == finest or levels.is_below_walks(measures) or self._fixes_walk(levels, days, measures):
            return ()
        if days.first and days.last:
            return ((levels.names[0], filter_),)
        if isinstance(filter_, Between):
            return ((levels.levels[0].full_name, _open_range(filter_, is_later=days.last is None)),)
        is_whole = filter_.paths == ((member_json(top),),)
        years = yield from _filter_years(levels.levels[0], top, is_later=days.last is None, with_top=is_whole)
        if years is None:
            return ()
        beyond = levels.levels[0].full_name, years
        return (beyond,) if is_whole else ((levels.names[0], filter_), beyond)

    def _fixes_walk(self, periods: DayLevels, days: DayRange, measures: Sequence[Measure]) -> bool:
        """Return whether an `at` moves a budget that looks back to another period, where a range keeps its end."""
        known = self._model.measures
        for measure in measures:
            step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
            if days.measure or not isinstance(step, At):
                continue
            named = {level.full_name for condition in step.conditions for level in read_by(condition)}
            if days.level in named | step.ignored or all(periods.levels[0] not in h.levels for h in step.hierarchies):
                continue
            inner = [*built_on([step.of], known)]
            walks = any(isinstance(one, CalculatedMeasure) and isinstance(one.calculation, _WALKS) for one in inner)
            if walks and _lacks(inner, days.level):
                return True
        return False

    def _cover_by_parts(
        self, finest: DayLevels, first: date | None, last: date | None
    ) -> tuple[DayLevels, Between | AtPath, object]:
        """Return levels that are parts of the date, their filter, and the first level's member at the bound.

        An open range is followed only to the end of that member.
        """
        bound = cast("date", first or last)
        for unit in ("year", "week"):
            start, end = span_of(bound, unit)
            levels = self._dates.find_coarsest(finest, first or start, last or end)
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
        levels = self._dates.read_members(members, finest)
        return levels, AtPath(levels.paths), tops.get(bound)


def has_filtered_ranges(model: CubeModel) -> bool:
    """Return whether a `filter` measure of a model has a range of dates or times."""
    steps = _list_filtered(model.measures.values())
    return any(_list_ranges(condition) for _, step in steps for condition in step.conditions)


def _lacks(measures: Iterable[Measure], level: str) -> bool:
    return any(isinstance(measure, AggregateMeasure) and level in measure.lacks for measure in measures)


def _list_filtered(measures: Iterable[Measure]) -> list[tuple[CalculatedMeasure, Filtered]]:
    calculated = (measure for measure in measures if isinstance(measure, CalculatedMeasure))
    return [(measure, measure.calculation) for measure in calculated if isinstance(measure.calculation, Filtered)]


def _list_ranges(condition: Condition) -> list[Predicate]:
    if type(condition) is AnyOf:  # its subclasses stand for one filter
        return [bounds for part in condition.parts for bounds in _list_ranges(part)]
    if not isinstance(condition, Predicate) or not isinstance(condition.filter, Between):
        return []
    return [condition] if condition.level.type.family in TIMES else []


def _replace_ranges(condition: Condition, change: Callable[[Predicate], Condition]) -> Condition:
    if not _list_ranges(condition):
        return condition
    if isinstance(condition, AnyOf):
        return AnyOf(tuple(tuple(_replace_ranges(part, change) for part in parts) for parts in condition.alternatives))
    return change(cast("Predicate", condition))


def _drop_calendar_ends(bounds: Between, *, has_days: bool) -> Between:
    """Return a range without the bounds at the ends of the calendar, which programs write where they mean none."""
    low, high = (end.day_named if isinstance(end, DayStart) else end for end in (bounds.low, bounds.high))
    if str(low).startswith(str(date.min)) and not bounds.above:
        bounds = replace(bounds, low=None)
    if str(high).startswith(str(date.max) if has_days else f"{date.max} {time.max}") and not bounds.below:
        bounds = replace(bounds, high=None)
    return bounds


def _finish(lookups: LookingUp[Cover]) -> Cover:
    """Return the filters that can be found without any rows."""
    try:
        while True:
            next(lookups)
    except StopIteration as done:
        return cast("Cover", done.value)


def _open_range(bounds: Between, *, is_later: bool) -> Between:
    return Between(bounds.low, above=bounds.above) if is_later else Between(high=bounds.high, below=bounds.below)


def _filter_years(years: Level, top: Any, *, is_later: bool, with_top: bool) -> LookingUp[Between | In | NotIn | None]:
    """Return the filter for the years after or before one. It also keeps those that later commits add."""
    if not years.order.members and not (years.order.key and years.type.family == "text"):
        bound = member_json(top)
        return _open_range(Between(bound, bound, above=not with_top, below=not with_top), is_later=is_later)
    # A range would follow the level's own order. The past is listed, because commits add the future.
    rows = yield MemberLookup((years,))
    if rows is None:
        return None
    past = sorted({cast("Any", row[0]) for row in rows if row[0] is not None and row[0] < top})
    if is_later != with_top:
        past.append(top)
    members = tuple(map(member_json, past))
    return NotIn((None, *members)) if is_later else In(members)
