"""Relative periods in the filters of queries. They become plain filters in two steps, before a query is planned.

1. `pin` writes the day into each period: today, or the last day with data. Now the same data gives the same result,
   so caches can use the query as their key. A fiscal period also gets its days, which only the calendar knows,
   and beside a fact table without the date, the query gets the fiscal periods that make up its ranges of dates.
2. `expand` replaces each period by a range or by paths. Aggregates, engines and data cubes see nothing else.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import date, datetime, tzinfo
from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Protocol, cast

from app_framework._internal.recent import RecentValues
from app_framework._internal.text.relative_period import LATEST, RELATIVE, RelativePeriod, span_of
from app_framework.database.engine.zone_rules import load_zone
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap.calendars.placeholders import LAST_DAY, is_placeholder
from app_framework.olap.completeness import is_cacheable
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.long_queries import is_long, run_off_loop
from app_framework.olap.model.calculation import At
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, built_on
from app_framework.olap.model.dimension import read_by
from app_framework.olap.model.nested_filters import Filters, has_periods, iterate_filters
from app_framework.olap.model.shared_plans import recall
from app_framework.olap.periods.coarse_ranges import (
    Cover,
    DayRange,
    MemberLookup,
    RangeCoarsener,
    attach_covers,
    has_filtered_ranges,
)
from app_framework.olap.periods.date_levels import DateLevels, DayLevels
from app_framework.olap.periods.fiscal_periods import FiscalCalendar
from app_framework.olap.query import Between, CubeQuery, FilterShapeError, In, is_period, read_period

if TYPE_CHECKING:
    from app_framework._internal.clock import Clock
    from app_framework._internal.tabular.rows import Row
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.model.cube_model import CubeModel, Measure
    from app_framework.olap.model.dimension import Level

type _Probing[T] = Generator[CubeQuery, CellSet, T]
"""Yields queries and receives their results, so that one function serves callers with and without an event loop."""

PERIODS_MAX = 100
LATEST_CACHED = 100
_ROWS = "rows until the latest day"
_LAST = "the latest day"
_ANY_QUERY = CubeQuery([_ROWS])
_BOUNDS = frozenset({"from", "above", "to", "below"})


@dataclass(frozen=True, slots=True)
class Expansion:
    """A query with plain filters in the place of its relative periods."""

    query: CubeQuery
    periods: tuple[Mapping[str, str], ...] = ()  # the days of each period, as a result reports them
    problems: tuple[QueryProblem, ...] = ()


@dataclass(frozen=True, slots=True)
class _CalendarLookup:
    """A period in a query about which only the calendar knows more, and the query for the days around it."""

    field: str
    name: str
    period: RelativePeriod
    probe: CubeQuery
    complete: Callable[[Sequence[Row]], RelativePeriod]  # returns the period with what the rows of that query show


class ProbedCube(Protocol):
    """The members of `Queryable` with which a cube is asked for its days and members."""

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the model."""

    def versions(self, query: CubeQuery | None = None) -> Mapping[str, int]:
        """Return the versions that a query would read now."""

    def check(self, query: CubeQuery) -> tuple[QueryProblem, ...]:
        """Return every error in a query."""

    async def query(self, query: CubeQuery) -> CellSet:
        """Run a query."""

    def query_sync(self, query: CubeQuery) -> CellSet:
        """Run a query and block this thread until then."""


class RelativeDates:
    """Resolves the relative periods in the queries to one cube.

    Args:
        cube: the cube as its user sees it, which is asked for its last day with data.
        clock: knows today.
        model_for: returns the model of the cube with the levels that a query defines.
        time_zone: the zone of queries that name none; by default UTC.
        find_model: returns the model without the definitions of a query, which remembers its expansion.
    """

    def __init__(
        self,
        cube: ProbedCube,
        clock: Clock,
        model_for: Callable[[CubeQuery], CubeModel],
        time_zone: str = "",
        find_model: Callable[[CubeQuery], CubeModel] | None = None,
    ) -> None:
        self._find_model = find_model
        self._cube = cube
        self._time_zone = time_zone or "UTC"
        self.clock = clock
        self.model_for = model_for
        self._latest = RecentValues[str, tuple[Mapping[str, int], date | None]](LATEST_CACHED)
        self._completed = RecentValues[tuple[str, RelativePeriod], tuple[Mapping[str, int], RelativePeriod]](
            LATEST_CACHED
        )
        self._members = RecentValues[str, tuple[Mapping[str, int], "Sequence[Row]"]](LATEST_CACHED)

    def today(self, query: CubeQuery) -> date:
        """Return the present day in the time zone of a query."""
        return self.clock.now().astimezone(load_zone(query.time_zone or self._time_zone)).date()

    async def pin(self, query: CubeQuery) -> CubeQuery:
        """Return the query with a date in each of its relative periods, and with the members of its ranges of dates.

        Raises:
            QueryError: the calendar does not have a fiscal period.
        """
        if not (has_periods(query) or self.may_need_members(query)):
            return query
        steps = self._pin(query)
        if_long = is_long(query)
        is_done, query = await run_off_loop(partial(_resume, steps, None), if_long=if_long)
        while not is_done:
            cells = await self._cube.query(query)
            is_done, query = await run_off_loop(partial(_resume, steps, cells), if_long=if_long)
        return query

    def pin_sync(self, query: CubeQuery) -> CubeQuery:
        """Return the query like `pin`, and block this thread until then."""
        steps = self._pin(query)
        is_done, query = _resume(steps, None)
        while not is_done:
            is_done, query = _resume(steps, self._cube.query_sync(query))
        return query

    def may_need_members(self, query: CubeQuery) -> bool:
        """Return whether a query may read a range of dates, in a cube whose fact tables lack levels of others."""
        model = self.model_for(_ANY_QUERY)
        if not any(model.foreign_levels.values()):
            return False
        return has_periods(query) or _has_ranges(query) or has_filtered_ranges(model)

    def _pin(self, query: CubeQuery) -> _Probing[CubeQuery]:
        if has_periods(query):
            query = yield from self._pin_periods(query)
        if self.may_need_members(query):
            query = yield from self._cover_ranges(query)
        return query

    def _pin_periods(self, query: CubeQuery) -> _Probing[CubeQuery]:
        latest = {}
        for name, (levels, probe) in self._probes(query).items():
            key = self._key(probe)
            known = self._recall(key, probe) or self._keep(key, levels, probe, (yield probe))
            latest[name] = known[1]
        pinned = self._pinned(query, latest)
        found = {}
        for lookup in self._list_fiscal(pinned):
            period = self._recall_period(lookup) or self._complete(lookup, (yield lookup.probe))
            found[lookup.name, lookup.period] = period
        return _replace_periods(pinned, found)

    def expand(self, query: CubeQuery) -> Expansion:
        """Replace the relative periods of a query. Those without a date count from today, which suffices for checks."""
        if not has_periods(query):
            return Expansion(query)
        today = self.today(query)
        expand = partial(self._expand, query, today)
        known = recall(self._find_model, query, ("expansion", today), expand) if self._find_model else None
        if known is None:
            return expand()
        # The key leaves out the fields that choose the data, such as the branch.
        plain = query.copy_with(where=known.query.where, any=known.query.any, define=known.query.define)
        return Expansion(plain, tuple(map(dict, known.periods)), known.problems)

    def _expand(self, query: CubeQuery, today: date) -> Expansion:
        dates = self._date_levels(query)
        expander = _Expander(dates, today)
        expanded = _replace_filters(query, expander.expand)
        # Which filter serves depends on the measures, and those of `define` need plain ones.
        if expander.has_coarser or (expander.has_named and _has_at(query, dates.model)):
            model = self.model_for(expanded)
            names = [name for name in (*query.measures, *query.having) if name in model.measures]
            expander = _Expander(dates, today, [*built_on(names or model.measures, model.measures)])
            expanded = _replace_filters(query, expander.expand)
        return Expansion(expanded, tuple(expander.periods), tuple(expander.problems))

    def read_levels(self) -> DateLevels:
        """Return the levels of the cube that take relative periods."""
        return self._date_levels(_ANY_QUERY)

    def _date_levels(self, query: CubeQuery) -> DateLevels:
        model = self.model_for(query.copy_with(define=_find_defined_levels(query)) if query.define else query)
        return model.remember("date levels", partial(DateLevels, model))

    def _pinned(self, query: CubeQuery, latest: Mapping[str, date | None]) -> CubeQuery:
        today = self.today(query)

        def pinned(name: str, body: object) -> object:
            period = _read_valid_period(body)
            if period is None or isinstance(period.as_of, date):
                return body
            return replace(period, as_of=(latest.get(name) if period.as_of == LATEST else None) or today)

        return _replace_filters(query, lambda _, filters: {name: pinned(name, body) for name, body in filters.items()})

    def _probes(self, query: CubeQuery) -> dict[str, tuple[DayLevels, CubeQuery]]:
        """Return the queries for the last day with data, by the names of the filters that count from it."""
        periods = [
            (name, _read_valid_period(body)) for _, filters in iterate_filters(query) for name, body in filters.items()
        ]
        names = {name: period for name, period in periods if period is not None and period.as_of == LATEST}
        if not names or len(names) > PERIODS_MAX:
            return {}
        dates = self._date_levels(query)
        found = {}
        for name, period in names.items():
            with suppress(FilterShapeError):  # `expand` reports it
                if levels := _find_days(dates, name, period):
                    found[name] = levels, self._probe(query, dates, levels)
        return found

    def _list_fiscal(self, query: CubeQuery) -> list[_CalendarLookup]:
        """Return the fiscal periods of a pinned query whose days are not known yet."""
        found = []
        for field, name, period in _list_periods(query):
            if not period.is_fiscal or period.found:
                continue
            model = self._date_levels(query).model
            with suppress(FilterShapeError, ValueError, OverflowError):  # `expand` reports it
                if _is_known(model, name):
                    calendar = FiscalCalendar.find(model, name)
                    probe = _list_days(
                        query, calendar.levels, calendar.filter_around(period, cast("date", period.as_of))
                    )
                    found.append(_CalendarLookup(field, name, period, probe, partial(_count_fiscal, calendar, period)))
        return found

    def _cover_ranges(self, query: CubeQuery) -> _Probing[CubeQuery]:
        """Return a query with the periods of those ranges for which the planner needs members of the cube."""
        plain = self.expand(query).query
        coarsener = RangeCoarsener(self.model_for(plain), plain)
        covers: dict[DayRange, Cover] = {}
        for days in coarsener.list_ranges()[:PERIODS_MAX]:
            lookups = coarsener.find_cover(days)
            lookup = next(lookups, None)
            try:
                while lookup is not None:
                    lookup = lookups.send((yield from self._look_up(query, lookup)))
            except StopIteration as done:
                covers[days] = done.value
        return attach_covers(query, covers)

    def _look_up(self, query: CubeQuery, lookup: MemberLookup) -> _Probing[Sequence[Row] | None]:
        """Return the rows with some members, None if the user may not read them."""
        model = self.model_for(_ANY_QUERY)
        if lookup.days is None:
            probe = self._list_members(query, lookup.levels, model)
        else:
            probe = self._make_allowed(_list_days(query, lookup.levels, lookup.days), model)
        if probe is None:
            return None
        known = self._members.get(self._key(probe))
        if known is not None and self._is_current(known[0], probe):
            return known[1]
        cells = yield probe
        if is_cacheable(cells):
            self._members.keep(self._key(probe), (cells.versions, cells.rows))
        return cells.rows

    def _list_members(self, query: CubeQuery, levels: Sequence[Level], model: CubeModel) -> CubeQuery | None:
        """Return a query for the members that any fact table has, None if the user may not ask one."""
        # Without their first levels, slicing hierarchies would show only the rows of their default members.
        slicing = [level for level in model.levels if level.slicing and level not in levels]
        probe = _count_rows(query, [level.full_name for level in (*levels, *slicing)])
        aggregates = [measure for measure in model.measures.values() if isinstance(measure, AggregateMeasure)]
        one_of_each = {measure.applications: measure.name for measure in reversed(aggregates)}
        probes = probe, replace(probe, measures=[*one_of_each.values()], define={})
        return next((candidate for candidate in probes if not self._cube.check(candidate)), None)

    def _make_allowed(self, probe: CubeQuery, model: CubeModel) -> CubeQuery | None:
        """Return a query for days that the user may ask. One from whom names are hidden cannot define a count."""
        aggregates = [measure for measure in model.measures.values() if isinstance(measure, AggregateMeasure)]
        daily = [measure.name for measure in aggregates if probe.levels[-1] not in measure.lacks]
        probes = [probe, *(replace(probe, measures=[name], define={}) for name in daily[:1])]
        return next((candidate for candidate in probes if not self._cube.check(candidate)), None)

    def _recall_period(self, lookup: _CalendarLookup) -> RelativePeriod | None:
        known = self._completed.get((self._key(lookup.probe), lookup.period))
        return known[1] if known is not None and self._is_current(known[0], lookup.probe) else None

    def _complete(self, lookup: _CalendarLookup, cells: CellSet) -> RelativePeriod:
        """Return a period with its days or members, given the result of its query."""
        try:
            period = lookup.complete(cells.rows)
        except FilterShapeError as error:
            raise QueryError.of([QueryProblem(INVALID_QUERY, lookup.field, str(error))]) from None
        if is_cacheable(cells):
            self._completed.keep((self._key(lookup.probe), lookup.period), (cells.versions, period))
        return period

    def _probe(self, query: CubeQuery, dates: DateLevels, levels: DayLevels) -> CubeQuery:
        """Return a query whose rows end with the members of `levels`, followed by a count."""
        own = [level.full_name for level in levels.levels]
        # Without their first levels, slicing hierarchies would show only the rows of their default members.
        slicing = [
            hierarchy.levels[0].full_name
            for hierarchy in dates.model.hierarchies
            if hierarchy.slicing and hierarchy.levels
        ]
        define = {**(_find_defined_levels(query) if levels.levels[0].computed else {}), _ROWS: {"count": "*"}}
        probe = replace(_count_rows(query, [*(name for name in slicing if name not in own), *own]), define=define)
        level = levels.levels[0]
        if level.type.family not in ("timestamp", "zoned") or level.derived:
            return probe
        probe = replace(probe, where={level.full_name: {"to": f"{LAST_DAY}T23:59:59"}})
        # Every row may have a time of its own, so look for a way that does not list them all.
        column = dates.expression_of(level)
        member = '"{}"'.format(level.full_name.replace('"', '""'))
        ways = (
            replace(probe, levels=slicing, measures=[_LAST, _ROWS], define={**define, _LAST: {"max": column}}),
            replace(probe, levels=[*slicing, _LAST], define={**define, _LAST: {"expression": f"{member}::date"}}),
        )
        return next((way for way in ways if not self._cube.check(way)), probe)

    def _key(self, probe: CubeQuery) -> str:
        return f"{self._cube.fingerprint} {json.dumps(probe.to_dict(), default=str)}"

    def _recall(self, key: str, probe: CubeQuery) -> tuple[Mapping[str, int], date | None] | None:
        known = self._latest.get(key)
        return known if known is not None and self._is_current(known[0], probe) else None

    def _is_current(self, versions: Mapping[str, int], probe: CubeQuery) -> bool:
        with suppress(ServiceUnavailableError, UserError):  # the query reports it, or accepts a partial result
            return versions == self._cube.versions(probe)
        return False

    def _keep(
        self, key: str, levels: DayLevels, probe: CubeQuery, cells: CellSet
    ) -> tuple[Mapping[str, int], date | None]:
        zone = load_zone(probe.time_zone or self._time_zone)
        days = []
        for row in cells.rows:
            members = row[-1 - len(levels.levels) : -1]
            with suppress(OverflowError):  # the last days of the calendar do not exist in every zone
                days.append(levels.read_day([_convert_to_zone(member, zone) for member in members]))
        found = cells.versions, max((day for day in days if day and not is_placeholder(day)), default=None)
        return self._latest.keep(key, found) if is_cacheable(cells) else found


class _Expander:
    """Replaces the relative periods in the filters of one query. With its measures, they may become coarser."""

    def __init__(self, dates: DateLevels, today: date, measures: Sequence[Measure] = ()) -> None:
        self.has_coarser = False
        self.has_named = False  # whether a period consists of members of the level that it names, above the date
        self._measures = measures
        self.periods: list[Mapping[str, str]] = []
        self.problems: list[QueryProblem] = []
        self._dates = dates
        self._today = today
        self._left = PERIODS_MAX

    def expand(self, place: str, filters: Filters) -> Filters:
        """Return filters without relative periods. Those with an error keep no rows."""
        plain = {name: body for name, body in filters.items() if not is_period(body)}
        for name, body in filters.items():
            if not is_period(body) or self._left < 0:
                continue
            self._left -= 1
            try:
                if self._left < 0:
                    raise FilterShapeError(f"a query has at most {PERIODS_MAX} relative periods.")
                plain |= self._expand_one(f"{place}.{name}", name, read_period(body), {*plain, *filters} - {name})
            except FilterShapeError as error:
                self.problems.append(QueryProblem(INVALID_QUERY, f"{place}.{name}", str(error), error.near))
        return plain

    def _expand_one(self, field: str, name: str, period: RelativePeriod, taken: set[str]) -> Filters:
        model = self._dates.model
        levels = _find_days(self._dates, name, period)
        if levels is None:
            if not _is_known(model, name):
                return {name: In(())}  # the planner reports the name
            known = [level.name for level in model.levels if self._dates.find(level.full_name)]
            raise FilterShapeError(
                f"{name!r} is not a date, nor in a hierarchy that begins with a calendar year. Filter a level of "
                "dates; `define` can add one, such as make_date(year, month, 1). "
                "For fiscal periods, write 'this fiscal year'.",
                near=tuple(known[-3:]),
            )
        if not period.consists_of(levels.unit):
            raise FilterShapeError(
                f"{period.words!r} needs days, and {name!r} has only {levels.unit}s. "
                f"Count {levels.unit}s, as in 'last 3 {levels.unit}s', or add a level of dates to the hierarchy."
            )
        day = period.as_of if isinstance(period.as_of, date) else self._today
        try:
            first, last = period.days(day)
            first, last = span_of(first, levels.unit)[0], span_of(last, levels.unit)[1]
            coarsest = self._dates.find_coarsest(levels, first, last)
            self.has_coarser |= coarsest != levels
            named = self._dates.find_named(name, first, last)
            self.has_named |= named is not None
            if coarsest.serves_better(levels, self._measures):
                levels = coarsest
            elif named and _is_replaced(named, self._measures) and named.is_alike(levels, self._measures):
                levels = named
            plain = levels.filter_days(first, last)
        except ValueError, OverflowError:
            raise FilterShapeError(f"{period.words!r} as of {day} is not within the years 1 to 9998.") from None
        own = (name,) if not levels.parts and model.find_levels(name) == levels.levels else levels.names
        free = next((candidate for candidate in own if candidate not in taken), None)
        if free is None:
            raise FilterShapeError(f"{own[-1]!r} has other filters already; leave out one of them.")
        days = {"as-of": day, "from": first, "to": last}
        self.periods.append({"field": field, RELATIVE: period.words} | {key: str(bound) for key, bound in days.items()})
        return {free: plain}


def _has_at(query: CubeQuery, model: CubeModel) -> bool:
    is_defined = any("at" in body for body in query.definitions.values())
    return is_defined or any(measure.kind == "at" for measure in model.measures.values())


def _is_replaced(named: DayLevels, measures: Sequence[Measure]) -> bool:
    """Return whether an `at` replaces a filter on some levels. It would obey the same days as a range of dates."""
    steps = (measure.calculation for measure in measures if isinstance(measure, CalculatedMeasure))
    fixed = (step.conditions for step in steps if isinstance(step, At))
    wanted = {level.full_name for level in named.levels}
    return any(wanted <= {level.full_name for one in conditions for level in read_by(one)} for conditions in fixed)


def _find_days(dates: DateLevels, name: str, period: RelativePeriod) -> DayLevels | None:
    """Return the levels that a period filters. Those of a fiscal period are the dates of its hierarchy."""
    if period.is_fiscal and _is_known(dates.model, name):
        return DayLevels(FiscalCalendar.find(dates.model, name).levels[-1:], "day")
    return dates.find(name)


def _is_known(model: CubeModel, name: str) -> bool:
    return len(model.find_levels(name) or model.find_hierarchies(name)) == 1 or bool(model.find_elements(name))


def _count_rows(query: CubeQuery, levels: Sequence[str]) -> CubeQuery:
    """Return the query that counts all rows of the data that another one reads."""
    return CubeQuery(
        [_ROWS],
        levels,
        branch=query.branch,
        version=query.version,
        min_version=query.min_version,
        timeout=query.timeout,
        unavailable=query.unavailable,
        define={_ROWS: {"count": "*"}},
        time_zone=query.time_zone,
    )


def _list_days(query: CubeQuery, levels: Sequence[Level], where: Filters) -> CubeQuery:
    """Return the query for the members of all days that pass a filter."""
    names = [level.full_name for level in levels]
    return replace(_count_rows(query, names), where=where, all_members=names)


def _count_fiscal(calendar: FiscalCalendar, period: RelativePeriod, rows: Sequence[Row]) -> RelativePeriod:
    return replace(period, found=calendar.count(period, cast("date", period.as_of), rows))


def _list_periods(query: CubeQuery) -> list[tuple[str, str, RelativePeriod]]:
    """Return the valid periods of a query with their fields and names; none if it has too many."""
    periods = [
        (f"{place}.{name}", name, period)
        for place, filters in iterate_filters(query)
        for name, body in filters.items()
        if (period := _read_valid_period(body))
    ]
    return periods if len(periods) <= PERIODS_MAX else []


def _replace_periods(query: CubeQuery, found: Mapping[tuple[str, RelativePeriod], RelativePeriod]) -> CubeQuery:
    """Return a query with other periods in the place of some."""

    def filled(name: str, body: object) -> object:
        period = _read_valid_period(body)
        return found.get((name, period), body) if period else body

    if not found:
        return query
    return _replace_filters(query, lambda _, filters: {name: filled(name, body) for name, body in filters.items()})


def _has_ranges(query: CubeQuery) -> bool:
    """Return whether a filter of a query is a range."""
    return any(_is_range(body) for _, filters in iterate_filters(query) for body in filters.values())


def _is_range(body: object) -> bool:
    return isinstance(body, Between) or (isinstance(body, Mapping) and not _BOUNDS.isdisjoint(body))


def _resume(steps: _Probing[CubeQuery], cells: CellSet | None) -> tuple[bool, CubeQuery]:
    """Give some steps the result that they wait for. Return whether they are done, with their result or next query."""
    try:
        return False, next(steps) if cells is None else steps.send(cells)
    except StopIteration as done:
        return True, done.value


def _replace_filters(query: CubeQuery, change: Callable[[str, Filters], Filters]) -> CubeQuery:
    """Return a query in which `change` has replaced each mapping of filters with a relative period."""
    changed = {
        field: change(field, filters)
        for field, filters in iterate_filters(query)
        if any(map(is_period, filters.values()))
    }

    def written(field: str, before: object) -> object:
        if field not in changed:
            return before
        return {name: _write_filter(body) for name, body in changed[field].items()}

    define = {}
    for name, before in query.definitions.items():
        body: dict[str, Any] = dict(before)
        if "where" in body:
            body["where"] = written(f"define.{name}.where", body["where"])
        if isinstance(body.get("any"), list | tuple):
            body["any"] = [
                written(f"define.{name}.any[{at}]", alternative) for at, alternative in enumerate(body["any"])
            ]
        define[name] = MappingProxyType(body)
    alternatives = tuple(changed.get(f"any[{position}]", alternative) for position, alternative in enumerate(query.any))
    return query.copy_with(where=changed.get("where", query.where), any=alternatives, define=MappingProxyType(define))


def _write_filter(body: object) -> object:
    return getattr(body, "to_json", lambda: body)()


def _find_defined_levels(query: CubeQuery) -> Mapping[str, Mapping[str, object]]:
    return {name: body for name, body in query.definitions.items() if "expression" in body}


def _read_valid_period(body: object) -> RelativePeriod | None:
    with suppress(FilterShapeError):  # `expand` reports it
        return read_period(body) if is_period(body) else None
    return None


def _convert_to_zone(member: object, zone: tzinfo) -> object:
    return member.astimezone(zone) if isinstance(member, datetime) and member.tzinfo else member
