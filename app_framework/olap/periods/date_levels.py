"""The levels of a cube that say on which day a row is, and their plain filters for a range of days."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from math import isfinite
from typing import TYPE_CHECKING, Any

from app_framework._internal.text.relative_period import span_of
from app_framework.olap.model.calculation import At, Closing, Cumulative, DateShift, Shift
from app_framework.olap.model.calendar import PARTS, STANDARD, read_part
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure
from app_framework.olap.model.dimension import read_by
from app_framework.olap.model.time_levels import is_above
from app_framework.olap.periods.period_members import PeriodMembers
from app_framework.olap.query import AtPath, Between

if TYPE_CHECKING:
    from app_framework.olap.model.cube_model import CubeModel, Measure
    from app_framework.olap.model.dimension import Hierarchy, Level

_MONTH_NAMES = PARTS["month_name"].members
_DAY_NAMES = PARTS["weekday_name"].members
PART_VALUES: Mapping[str, Callable[[date], object]] = {
    "year": lambda day: day.year,
    "quarter": lambda day: (day.month + 2) // 3,
    "month": lambda day: day.month,
    "monthname": lambda day: _MONTH_NAMES[day.month - 1],
    "day": lambda day: day.day,
    "dayofyear": lambda day: day.timetuple().tm_yday,
    "isoyear": lambda day: day.isocalendar().year,
    "week": lambda day: day.isocalendar().week,
    "isodow": lambda day: day.isoweekday(),
    "dayname": lambda day: _DAY_NAMES[day.weekday()],
}
"""The parts of a date by their functions in SQL, each with its value on a day."""
_SAME = {
    "weekofyear": "week",
    "dayofmonth": "day",
    "doy": "dayofyear",
    "monthofyear": "month",
    "quarterofyear": "quarter",
    "moy": "month",
    "qoy": "quarter",
    "dom": "day",
}
_STEPS: Mapping[str, Mapping[str, str]] = {
    "": {"year": "year", "isoyear": "isoyear"},
    "year": {"quarter": "quarter", "month": "month", "monthname": "month", "dayofyear": "day"},
    "quarter": {"month": "month", "monthname": "month"},
    "month": {"day": "day"},
    "isoyear": {"week": "week"},
    "week": {"isodow": "day", "dayname": "day"},
}
"""For the unit that a path decides, the parts that may follow, each with the unit that the longer path decides."""

_NAME = r"(?:cast\( ?)?(?P<of>[\w.]+)(?: as date ?\)|::date)?"
_COMPUTED = (
    re.compile(rf"(?P<part>\w+)\( ?{_NAME} ?\)"),
    re.compile(rf"extract\( ?'?(?P<part>\w+)'? from {_NAME} ?\)"),
    re.compile(rf"date_?part\( ?'(?P<part>\w+)' ?, ?{_NAME} ?\)"),
)
_COLUMN = re.compile(r"(?:[\w.]+\.)?(?:d_|the_|calendar_?)?(?P<part>[a-z_]+?)(?:_?(?:number|num|no))?")
_TRUNCATED = re.compile(r"date_?trunc\( ?'(?P<unit>\w+?)s?'")
_OF_DAY = re.compile(r"date_?trunc\( ?'days?' ?, ?[\w.]+ ?\)")
_OF_MONTH = re.compile(r"last_day\(|make_date\(.*, ?1 ?\)")
_UNITS = ("day", "week", "month", "quarter", "year")
_TIMES = ("date", "timestamp", "zoned")


@dataclass(frozen=True, slots=True)
class DayLevels:
    """Levels that together decide the day, or the week, month, quarter or year, of a row."""

    levels: tuple[Level, ...]  # one level of dates or times, or the first levels of a hierarchy
    unit: str
    parts: tuple[tuple[str, str], ...] = ()  # in a hierarchy, the part of each level and the unit decided so far
    paths: tuple[tuple[object, ...], ...] = ()  # or else the members that a calendar has shown for one period

    @property
    def names(self) -> tuple[str, ...]:
        """The names under which a filter applies to these levels."""
        first = self.levels[0]
        if self.parts or self.paths:
            return f"{first.dimension}.{first.hierarchy}", first.hierarchy
        return first.names[::-1]

    def serves_better(self, finest: DayLevels, measures: Sequence[Measure]) -> bool:
        """Return whether filtering these levels, instead of finer ones, gives a measure values and changes no other."""
        day = finest.levels[-1].full_name
        is_lacked = any(isinstance(measure, AggregateMeasure) and day in measure.lacks for measure in measures)
        return is_lacked and self.is_alike(finest, measures) and not _is_fixed([*self.levels, *finest.levels], measures)

    def is_alike(self, finest: DayLevels, measures: Sequence[Measure]) -> bool:
        """Return whether no measure ignores only these levels or only the finer ones, or looks back above these."""
        for measure in measures:
            step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
            ignored: frozenset[str] = getattr(step, "ignored", frozenset())
            if len({level.full_name in ignored for level in (*self.levels, *finest.levels)}) > 1:
                return False
        return not self.is_below_walks(measures)

    def is_below_walks(self, measures: Sequence[Measure]) -> bool:
        """Return whether a measure looks back along a coarser level, where a range of dates loses its start."""
        steps = (measure.calculation for measure in measures if isinstance(measure, CalculatedMeasure))
        walks = (step for step in steps if isinstance(step, Closing | Cumulative | DateShift | Shift))
        return any(is_above(walk.level, self.levels[-1]) for walk in walks)

    def filter_days(self, first: date, last: date) -> Between | AtPath:
        """Return the filter that keeps the days from `first` to `last`, which are whole units."""
        if self.paths:
            return AtPath(self.paths)
        if self.parts:
            return AtPath(tuple(self._cover(first, last)))
        if self.levels[0].type.family == "date":
            return Between(first.isoformat(), last.isoformat())
        # Times without an offset are in the zone of the query, whose days may have 23 or 25 hours.
        low, high = (datetime.combine(day, time()).isoformat() for day in (first, last + timedelta(1)))
        return Between(low, high, below=True)

    def span_first_level(self, day: date) -> tuple[date, date]:
        """Return the first and the last day of the year that the first of the parts has on a day."""
        return _span(day, self.parts[0][1])

    def _cover(self, day: date, last: date) -> Iterator[tuple[object, ...]]:
        """Yield the shortest paths that cover the days."""
        while day <= last:
            for length, (_, unit) in enumerate(self.parts, 1):
                start, end = _span(day, unit)
                if start == day and end <= last:
                    yield tuple(PART_VALUES[part](day) for part, _ in self.parts[:length])
                    break
            day = end + timedelta(1)

    def read_day(self, members: Sequence[Any]) -> date | None:
        """Return the last day that has these members, None if they are no date."""
        if not self.parts:
            day = members[0].date() if isinstance(members[0], datetime) else members[0]
            return span_of(day, self.unit)[1] if isinstance(day, date) else None
        known: dict[str, Any] = {
            part: int(member) if isinstance(member, float | Decimal) and isfinite(member) else member
            for (part, _), member in zip(self.parts, members, strict=True)
        }
        try:
            if "week" in known:
                weekday = _DAY_NAMES.index(known["dayname"]) + 1 if "dayname" in known else known.get("isodow", 7)
                return date.fromisocalendar(known["isoyear"], known["week"], weekday)
            month = _MONTH_NAMES.index(known["monthname"]) + 1 if "monthname" in known else known.get("month")
            day = date(known["year"], month or known.get("quarter", 1) * 3 - 2, known.get("day", 1))
            day += timedelta(known.get("dayofyear", 1) - 1)
        except TypeError, ValueError:
            return None
        return None if None in members else span_of(day, self.unit)[1]


def _span(day: date, unit: str) -> tuple[date, date]:
    if unit != "isoyear":
        return span_of(day, unit)
    year = day.isocalendar().year
    return date.fromisocalendar(year, 1, 1), date.fromisocalendar(year + 1, 1, 1) - timedelta(1)


def read_named_part(column: str) -> str:
    """Return the part of a date for which a column is taken because of its name alone, or an empty text.

    >>> read_named_part("Year"), read_named_part("d_moy"), read_named_part("fiscal_year")
    ('year', 'month', '')
    """
    found = _COLUMN.fullmatch(_normalize(column))
    part = found["part"].replace("_", "") if found else ""
    part = _SAME.get(part, part)
    # Columns number their weeks and name their months in many ways.
    return part if part in STANDARD else ""


def _normalize(text: str) -> str:
    """Return an expression in one spelling. Quoted names lose their quotes and spaces."""
    plain = re.sub(r'"([^"]*)"', lambda name: re.sub(r"\W", "_", name[1]), text)
    return " ".join(plain.lower().split()).replace(" (", "(")


class DateLevels:
    """Finds the levels of a model on which relative periods can be filtered.

    Only levels of the model are used, so a user cannot filter more finely than the levels that she may see.
    """

    def __init__(self, model: CubeModel) -> None:
        self.model = model
        # The levels of a query cube read an empty table; their definitions have the expressions of the data cubes.
        dimensions = model.definition.dimensions if model.definition else ()
        self._definitions = {
            f"{dimension.name}.{hierarchy.name}.{level.name}": (hierarchy, level)
            for dimension in dimensions
            for hierarchy in dimension.hierarchies
            for level in hierarchy.levels
        }

    def find(self, name: str) -> DayLevels | None:
        """Return the finest levels for the date that a level or a hierarchy is about, None if there are none."""
        levels = self.model.find_levels(name)
        hierarchies = self.model.find_hierarchies(name)
        if len(levels or hierarchies) != 1:
            return None
        named = levels or hierarchies[0].levels
        return self._find_for(named[0]) if named else None

    def find_coarsest(self, finest: DayLevels, first: date, last: date) -> DayLevels:
        """Return the coarsest levels that keep exactly some days, so that a monthly budget has a value for a year."""
        exact = (
            levels
            for levels in self.list_coarser(finest)
            if (span_of(first, levels.unit)[0], span_of(last, levels.unit)[1]) == (first, last)
        )
        # A path ends as early as it can, so it is never finer than a level of dates with its unit.
        return max(exact, key=lambda levels: (_rank_unit(levels), bool(levels.parts)), default=finest)

    def find_named(self, name: str, first: date, last: date) -> DayLevels | None:
        """Return the parts of a date down to a level, if some days are whole members of that level."""
        named = self.model.find_levels(name)
        path = self._as_path(self.model.hierarchy_of(named[0]), named[0]) if len(named) == 1 else None
        if path is None or named[0] not in path.levels:
            return None
        if not (self.read_part(named[0]) or ("", ""))[1]:
            return None  # a stored year may be a fiscal one, with other days
        end = path.levels.index(named[0]) + 1
        unit = path.parts[end - 1][1]
        if unit not in _UNITS or (span_of(first, unit)[0], span_of(last, unit)[1]) != (first, last):
            return None
        return DayLevels(path.levels[:end], unit, path.parts[:end])

    def read_members(self, members: PeriodMembers, finest: DayLevels) -> DayLevels:
        """Return the levels with the members that a calendar has shown for a period, or `finest` if it cuts one."""
        name, paths = members
        found = self.model.find_levels(name)
        if not paths or not found:
            return finest
        levels = self.model.hierarchy_of(found[0]).levels[: max(map(len, paths))]
        return DayLevels(levels, finest.unit, paths=paths)

    def list_coarser(self, finest: DayLevels) -> Iterator[DayLevels]:
        """Yield the levels that say in which week, month, quarter or year the date of some levels is.

        There are none if every fact table has the date itself, because a range of dates is the fastest filter.
        """
        aggregates = [measure for measure in self.model.measures.values() if isinstance(measure, AggregateMeasure)]
        if not any(finest.levels[-1].full_name in measure.lacks for measure in aggregates):
            return
        for hierarchy in self.model.hierarchies:
            for level in hierarchy.levels:
                days = None if level.derived else self._find_for(level)
                if days != finest and (hierarchy.slicing or not self._has_days_of(days, finest, aggregates)):
                    continue
                if own := self._as_dates(level):
                    yield own
                elif not level.ordinal and (path := self._as_path(hierarchy, level)):
                    ends = [length for length, (_, unit) in enumerate(path.parts, 1) if unit in _UNITS]
                    yield from (DayLevels(path.levels[:end], path.parts[end - 1][1], path.parts[:end]) for end in ends)

    def expression_of(self, level: Level) -> str:
        """Return the expression of a level over the rows."""
        known = self._definitions.get(level.full_name)
        return (known[1].origin if known else "") or level.expression.text

    def find_span(self, level: Level) -> str:
        """Return the unit that each member of a level of dates or times stands for; "" for other levels."""
        own = self._as_dates(level)
        return own.unit if own else ""

    def has_only_midnights(self, level: Level) -> bool:
        """Return whether the members of a level of times are the beginnings of days."""
        return _OF_DAY.fullmatch(self._spelling(level)) is not None

    def _has_days_of(self, days: DayLevels | None, times: DayLevels, aggregates: Sequence[AggregateMeasure]) -> bool:
        """Return whether a level has the dates of a level of timestamps, in every fact table that has these."""
        if days is None or days.parts or times.parts or days.unit != "day" or times.unit != "day":
            return False
        (day,), (moment,) = days.levels, times.levels
        if day.type.family != "date" or moment.type.family == "date" or moment.slicing:
            return False
        if any(day.full_name in one.lacks and moment.full_name not in one.lacks for one in aggregates):
            return False
        return self._read_date(day) == self._read_date(moment) != ""

    def _find_for(self, level: Level) -> DayLevels | None:
        own = self._as_dates(level)
        part = self.read_part(level)
        if own is not None and own.unit == "day":
            return own
        if own is None and part is None:
            return None
        hierarchy = self.model.hierarchy_of(level)
        found = [own, *map(self._as_dates, hierarchy.levels[level.ordinal + 1 :]), self._as_path(hierarchy, level)]
        if part is not None and part[1]:
            others = (other for other in self.model.levels if not self.model.is_spare(other))
            found += [self._as_dates(other) for other in others if self._read_date(other) == part[1]]
        return min(filter(None, found), key=_rank_unit, default=None)

    def _as_dates(self, level: Level) -> DayLevels | None:
        if level.type.family not in _TIMES:
            return None
        text = self._spelling(level)
        truncated = _TRUNCATED.search(text)
        if truncated:
            unit = truncated["unit"]
        elif _OF_MONTH.search(text):
            unit = "month"
        else:
            unit = "day"
        unit = "day" if unit in ("hour", "minute", "second") else unit
        return DayLevels((level,), unit) if unit in _UNITS and "time_bucket" not in text else None

    def _as_path(self, hierarchy: Hierarchy, level: Level) -> DayLevels | None:
        """Return the first levels of a hierarchy, as far as they are parts of the same date as `level`."""
        parts: list[tuple[str, str]] = []
        unit = ""
        own = self.read_part(level)
        for definition in hierarchy.levels:
            part = self.read_part(definition)
            if part is None or own is None or part[1] != own[1] or part[0] not in _STEPS.get(unit, ()):
                break
            if self._read_stored_part(hierarchy.levels[0]) and not self._read_stored_part(definition):
                break  # a column `month` need not be a month of a declared year, such as a fiscal one
            unit = _STEPS[unit][part[0]]
            parts.append((part[0], unit))
        return DayLevels(hierarchy.levels[: len(parts)], unit, tuple(parts)) if unit in _UNITS else None

    def read_part(self, level: Level) -> tuple[str, str] | None:
        """Return the part of a date that a level is, and the date; "" if a column stores the part."""
        if stored := self._read_stored_part(level):
            return stored, ""
        text = self._spelling(level)
        found = next(filter(None, (pattern.fullmatch(text) for pattern in _COMPUTED)), None)
        computed = (found["part"], found["of"]) if found else self._read_converted_part(level)
        part, of = computed or (read_named_part(text), "")
        part = part.replace("_", "")
        part = _SAME.get(part, part)
        family = "text" if part.endswith("name") else "integer"
        return (part, of) if part in PART_VALUES and level.type.family == family else None

    def _read_stored_part(self, level: Level) -> str:
        known = self._definitions.get(level.full_name)
        return known[1].part if known else ""

    def _read_converted_part(self, level: Level) -> tuple[str, str] | None:
        """Return the part and the date of a hierarchy whose `date` converts a text, a number or a time zone.

        Other expressions over a date, such as one that is three months later, are not what a reader means by today.
        """
        known = self._definitions.get(level.full_name)
        date = known[0].date if known else None
        if date is None or (level.date and not date.startswith("timezone(")):
            return None
        return read_part(self._spelling(level))

    def _read_date(self, level: Level) -> str:
        found = re.fullmatch(_NAME, self._spelling(level))
        return found["of"] if found else ""

    def _spelling(self, level: Level) -> str:
        return _normalize(self.expression_of(level))


def _rank_unit(levels: DayLevels) -> int:
    return _UNITS.index(levels.unit)


def _is_fixed(levels: Sequence[Level], measures: Sequence[Measure]) -> bool:
    """Return whether an `at` names one of some levels. It would replace a filter on that level, and obey the others."""
    steps = (measure.calculation for measure in measures if isinstance(measure, CalculatedMeasure))
    conditions = (condition for step in steps if isinstance(step, At) for condition in step.conditions)
    named = {level.full_name for condition in conditions for level in read_by(condition)}
    return any(level.full_name in named for level in levels)
