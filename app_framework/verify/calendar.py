"""The calendar of a level of time, as a table: one row for each day, and one column for each level of time.

A level belongs to the calendar because of what it reads, never because of how it is written:

- only the date: its expression is computed for every day.
- only a table in which the date is unique: that table has its members.
- other columns, if it stands above the date: a day has the member of its rows. A day without rows has the member that
  the days before and after it agree on, or else its year, quarter or month if the level is always that.

Rows without a date are on the day ``infinity``, which comes last and which no period moves.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING, cast

from app_framework.olap.model.definition import PeriodTraits
from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.columns import Columns, NaiveColumns
from app_framework.verify.conditions import written
from app_framework.verify.naive_model import TIMES, NaiveLevel, NaiveModel
from app_framework.verify.names import ROWS, is_mentioned, named, with_replaced

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.verify.periods import NaivePeriod

DAY, START = "calendar_day", "calendar_start"
"""The columns with the day, and with the beginning of the member of the measure's level to which the day belongs."""

OCCURS = "calendar_occurs"
"""The column that is false for the midnights which only stand for their day. Tables of days do not have it."""

UNDATED = "'infinity'"
PREFIX = "calendar of "
"""The beginning of the names of the tables."""

PARTS = ("year", "quarter", "month", "monthname")

DAYS_MAX = 40_000
"""The most days between the first and the last row."""

DAYS_BEFORE, DAYS_AFTER = 800, 1_200
"""The days around the rows, so that the first and the last year are whole, and `all-members` can show later ones."""


@dataclass(frozen=True, slots=True)
class NaiveCalendar:
    """A calendar, as measures along one of its levels see it."""

    table: str  # the name of its table
    level: NaiveLevel
    day: str  # the SQL for the day of a row; for its time, if the table has times of the day
    levels: frozenset[NaiveLevel]  # the columns of the table
    decided: frozenset[NaiveLevel]  # the levels of which each member of `level` has one member, such as its year
    listed: frozenset[NaiveLevel]  # the levels that a calendar table has
    timed: frozenset[NaiveLevel]  # those that change within a day
    within_days: frozenset[NaiveLevel]  # those of which every day has all members, such as the hour; none along hours
    path: tuple[NaiveLevel, ...]  # `level`, and the levels above it that tell its members apart
    first: str  # the first day with rows, as SQL
    last: str  # the same for the last one
    last_listed: str  # the same for the last one that a calendar table has; NULL without one
    is_daily: bool  # whether each member of `level` is one row of the table
    is_start: bool  # whether the members of `level` are their own beginnings, as dates are
    date: str  # the SQL for the date of a row. Calendars with the same date have the same days.


@dataclass(frozen=True, slots=True)
class _Date:
    """A date of the rows, with the levels that belong to it."""

    sql: str
    computed: dict[NaiveLevel, str]  # the levels that read only the date, each as SQL over `DAY`
    timed: frozenset[NaiveLevel]  # those of them that change within a day
    listed: tuple[NaiveLevel, ...]  # the levels that read only the table that has the date
    above: tuple[NaiveLevel, ...]  # the other levels above the date


@dataclass(eq=False, repr=False)
class NaiveCalendars:
    """Builds the calendars of some rows when they are first needed.

    Attributes:
        fetch_days: called with the columns that `rows` needs next, if it is not loaded completely.
        fetch_table: makes a table from a statement over the tables of the cube; None if only drillthroughs give rows.
    """

    model: NaiveModel  # the names of the cube as columns of `rows`
    columns: Columns  # the columns that levels can read
    # What was decided about levels of time when the model was built. It counts as part of the model.
    periods: Mapping[str, PeriodTraits]
    _: KW_ONLY
    run: Callable[[str], list[Row]]  # returns the rows of a statement
    create: Callable[[str, str], None]  # makes a table with a name from a statement

    def __post_init__(self) -> None:
        self.fetch_days: Callable[[Collection[str]], None] = lambda _: None
        self.fetch_table: Callable[[str, str], None] | None = None
        self._joined: list[list[str]] = []
        if isinstance(self.columns, NaiveColumns):
            self.fetch_table = self.create
            self._joined = [self.model.read(*pair) for pair in self.columns.joined_dates()]
        self._dates: dict[str, _Date] = {}
        self._days: dict[str, tuple[str, list[NaiveLevel]]] = {}
        self._built: dict[tuple[object, ...], NaiveCalendar | None] = {}
        self._stretches: dict[tuple[object, ...], bool] = {}

    def forget(self) -> None:
        """Forget the tables, because the rows have changed."""
        for known in (self._dates, self._days, self._built, self._stretches):
            known.clear()

    def find(
        self, level: NaiveLevel, used: Collection[NaiveLevel] = (), periods: Sequence[NaivePeriod] = ()
    ) -> NaiveCalendar | None:
        """Return the calendar of a level; None if its members are not stretches of time.

        Args:
            level: the level along which a measure moves.
            used: the other levels of the query. If one is finer than a day, the table has the times of the rows.
            periods: the periods by which these times may be moved.
        """
        date = self._find_date(level, level)
        if date is None:
            return None
        is_timed = bool(date.timed & {level, *used})
        key = (level, is_timed, *(periods if is_timed else ()))
        if key not in self._built:
            self._built[key] = self._build(level, date, periods if is_timed else None)
        return self._built[key]

    def read_traits(self, level: NaiveLevel) -> PeriodTraits:
        """Return what was decided about a level when the model was built."""
        return self.periods.get(level.full_name, PeriodTraits())

    def is_dated(self, level: NaiveLevel) -> bool:
        """Return whether a level belongs to a date, even if its members come back, as seasons do."""
        return any(self._find_date(other, level) for other in self.model.levels.values() if other.family in TIMES)

    def is_same_date(self, level: NaiveLevel, way: NaiveLevel) -> bool:
        """Return whether a level is computed from the date of another one, or is in its calendar table."""
        times = (other for other in self.model.levels.values() if other.family in TIMES)
        # A season in a hierarchy of its own has no date below it.
        date = next(filter(None, (self._find_date(other, way) for other in (way, *times))), None)
        return date is not None and level in (*date.computed, *date.listed)

    def is_date(self, level: NaiveLevel) -> bool:
        """Return whether the members of a level are the dates or times themselves, and no longer periods."""
        calendar = self.find(level)
        return level.family in TIMES and calendar is not None and calendar.is_daily

    def is_stretch(self, table: str, levels: Iterable[NaiveLevel]) -> bool:
        """Return whether the members of some levels never come back, unlike the months without their year."""
        members = ", ".join(sorted(level.column for level in levels))
        if (table, members) not in self._stretches:
            known = f"NOT list_contains([{members.replace(', ', ' IS NULL, ')} IS NULL], true)"
            numbered = f"SELECT *, row_number() OVER (ORDER BY {DAY}) AS calendar_row FROM {named(table)}"
            self._stretches[table, members] = not self.run(
                f"SELECT 1 FROM ({numbered} WHERE isfinite({DAY}) AND {known}) GROUP BY {members}"
                " HAVING max(calendar_row) - min(calendar_row) >= count(*) LIMIT 1"
            )
        return self._stretches[table, members]

    def is_whole(self, calendar: NaiveCalendar, by: NaivePeriod) -> bool:
        """Return whether a period leads from the beginning of each member with rows to that of another one."""
        table = named(calendar.table)
        starts = f"SELECT {by.before(START)} FROM {table} WHERE {DAY} BETWEEN {calendar.first} AND {calendar.last}"
        inside = f"SELECT 1 FROM {table} WHERE {DAY} <> {START} AND {DAY} IN ({starts}) LIMIT 1"
        return not self.run(inside)

    def is_complete(self, calendar: NaiveCalendar, level: NaiveLevel) -> bool:
        """Return whether a level has a member on every day from the first to the last row."""
        days = f"{named(calendar.table)} WHERE {DAY} BETWEEN {calendar.first} AND {calendar.last}"
        return not self.run(f"SELECT 1 FROM {days} AND {level.column} IS NULL LIMIT 1")

    def is_sorted(self, table: str, levels: Sequence[NaiveLevel]) -> bool:
        """Return whether the members of some levels sort in the order of time, unlike the months of a fiscal year."""
        members = f"ROW({', '.join(level.column for level in levels)})"
        known = " AND ".join(f"{level.column} IS NOT NULL" for level in levels)
        return not self.run(
            f"SELECT 1 FROM {named(table)} WHERE isfinite({DAY}) AND {known}"
            f" QUALIFY {members} < lag({members}) OVER (ORDER BY {DAY}) LIMIT 1"
        )

    # -- the levels of a date ------------------------------------------------------------------------------------------

    def _find_date(self, level: NaiveLevel, having: NaiveLevel) -> _Date | None:
        """Return the date that a level is computed from, or that stands below it, if a level belongs to it."""
        model = self.model
        below = model.hierarchies[level.hierarchy][len(model.path(level)) - 1 :]
        found = [model.dates.get(level.hierarchy, "")]
        for other in below:
            found += [name for name in other.reads if len(other.reads) == 1 and model.is_time(name)]
            found += [other.sql] if other.family in TIMES else []
        for sql in dict.fromkeys(filter(None, found)):
            if sql not in self._dates:
                self._dates[sql] = self._read_date(sql)
            date = self._dates[sql]
            if having in (*date.computed, *date.listed, *date.above):
                return date
        return None

    def _read_date(self, sql: str) -> _Date:
        model = self.model
        levels = [level for level in model.levels.values() if level.reads]
        twins = self._find_twins(sql)
        computed = {}
        for level in levels:
            over_day = level.sql
            for twin in twins:
                over_day = with_replaced(over_day, twin, DAY)
            if not any(is_mentioned(over_day, name) for name in level.reads):
                computed[level] = over_day
        tables = {model.columns[name].path for name in twins if name in model.columns} - {()}
        listed = tuple(
            level
            for level in levels
            if level not in computed
            and any(all(model.columns[name].path[: len(path)] == path for name in level.reads) for path in tables)
        )
        dates = [level for level in computed if level.family in TIMES]
        above = {other for level in dates for other in model.path(level) if other.reads} - computed.keys()
        timed = frozenset(level for level in computed if self._is_timed(sql, computed[level]))
        return _Date(sql, computed, timed, listed, tuple(level for level in levels if level in above))

    def _find_twins(self, date: str) -> list[str]:
        """Return a date, and the columns that references make equal to it."""
        return [date, *(name for pair in self._joined if date in pair for name in pair if name != date)]

    def _is_timed(self, date: str, over_day: str) -> bool:
        """Return whether an expression over a date has several values within a day."""
        if self.model.family_of(date) == "date":
            return False
        times = "range(TIMESTAMP '2024-01-01', TIMESTAMP '2024-01-09', INTERVAL 421 SECOND)"
        return bool(
            self.run(
                f"SELECT 1 FROM {times} AS times({DAY}) GROUP BY CAST({DAY} AS DATE)"
                f" HAVING count(DISTINCT ROW({over_day})) > 1"
            )
        )

    # -- the tables ----------------------------------------------------------------------------------------------------

    def _build(self, level: NaiveLevel, date: _Date, periods: Sequence[NaivePeriod] | None) -> NaiveCalendar | None:
        """Build the table of a level: of days, or of times if there are `periods` by which they may be moved."""
        if date.sql not in self._days:
            self._days[date.sql] = self._build_days(date)
        source, levels = self._days[date.sql]
        if periods is not None:
            source = self._build_times(date, source, periods)
            levels = [*levels, *date.timed]
        path = [path_level for path_level in self.model.path(level) if path_level in levels]
        if level not in levels or not self.is_stretch(source, path):
            return None
        if level.family in TIMES and self.is_stretch(source, [level]):
            path = [level]
        day = _write_day(date, is_timed=periods is not None)
        name = f"{PREFIX}{level.name}"
        while name in [calendar.table for calendar in self._built.values() if calendar is not None]:
            name += "+"
        self.create(name, f"SELECT {_start_of(level, date, path)} AS {START}, * FROM {named(source)} ORDER BY {DAY}")
        self._stretches = {key: known for key, known in self._stretches.items() if key[0] != name}
        dated = f"FROM {named(name)} WHERE isfinite({DAY})"
        decided = self._find_decided(level, date, levels, dated)
        (ends,) = self.run(f"SELECT min({DAY}), max({DAY}) {dated} AND {DAY} IN (SELECT {day} FROM {ROWS})")
        in_table = (
            " OR ".join(f"{listed_level.column} IS NOT NULL" for listed_level in date.listed if listed_level in levels)
            or "false"
        )
        first, last, last_listed = map(written, (*ends, *self.run(f"SELECT max({DAY}) {dated} AND ({in_table})")[0]))
        other = f"SELECT 1 FROM {named(name)} WHERE {START} <> coalesce({level.column}, {UNDATED}) LIMIT 1"
        is_start = level.family in TIMES and not self.run(other)
        within_days = [
            timed_level for timed_level in date.timed if timed_level.family not in TIMES and level not in date.timed
        ]
        return NaiveCalendar(
            table=name,
            level=level,
            day=day,
            levels=frozenset(levels),
            decided=decided,
            listed=frozenset(date.listed),
            timed=date.timed,
            within_days=frozenset(e for e in within_days if periods is None or not self.is_stretch(source, [e])),
            path=tuple(path),
            first=first,
            last=last,
            last_listed=last_listed,
            is_daily=not self.run(f"SELECT 1 {dated} AND {START} <> {DAY} LIMIT 1"),
            is_start=is_start,
            date=date.sql,
        )

    def _find_decided(
        self, level: NaiveLevel, date: _Date, levels: Sequence[NaiveLevel], dated: str
    ) -> frozenset[NaiveLevel]:
        """Return the levels that a measure along a level looks past. `dated` is the SQL for the days of its table.

        Along days, these are all levels that do not change within a day. Along longer periods, they are the levels
        above and those that do not cut them in two, such as their names.
        """

        def is_decided(sql: str) -> bool:
            return not self.run(f"SELECT 1 {dated} GROUP BY {START} HAVING count(DISTINCT {sql}) > 1 LIMIT 1")

        def is_part(candidate: NaiveLevel) -> bool:
            parts = (
                f"bool_and(CAST({candidate.column} AS VARCHAR) = CAST({part}({DAY}) AS VARCHAR))" for part in PARTS
            )
            return candidate in date.computed and bool(self.run(f"SELECT 1 {dated} HAVING {' OR '.join(parts)}"))

        if is_decided(f"CAST({DAY} AS DATE)"):
            return frozenset(other for other in levels if other not in date.timed or is_decided(other.column))
        parts = [other for other in levels if is_part(other) and is_decided(other.column)]
        path = [other for other in self.model.path(level) if other in levels]
        following = [other for other in levels if level.full_name in self.read_traits(other).follows]
        return frozenset([*path, *following, *parts * (level in parts)])

    def _build_days(self, date: _Date) -> tuple[str, list[NaiveLevel]]:
        """Build the table with all days of a date, and return its name and its levels."""
        name = f"{PREFIX}days {len(self._days) + 1}"
        read = {column for level in (*date.computed, *date.listed, *date.above) for column in level.reads}
        self.fetch_days(read | {column for column in self.model.columns if is_mentioned(date.sql, column)})
        day = _write_day(date, is_timed=False)
        dated = f"FROM {ROWS} WHERE isfinite({day})"
        ((first, last, span, count),) = self.run(
            f"SELECT min(d), max(d), max(d) - min(d), count(DISTINCT d) FROM (SELECT {day} AS d {dated})"
        )
        if cast("int", span or 0) > DAYS_MAX:
            raise NotVerifiedError(f"its dates span more than {DAYS_MAX:,} days")
        ends = f"CAST({written(first)} AS DATE) - {DAYS_BEFORE}, CAST({written(last)} AS DATE) + {DAYS_AFTER}"
        days = f"(SELECT CAST(range AS DATE) AS {DAY} FROM range({ends}, INTERVAL 1 DAY))"
        moment = DAY if self.model.family_of(date.sql) == "date" else f"CAST({DAY} AS TIMESTAMP)"
        members = {
            level: with_replaced(sql, DAY, moment) for level, sql in date.computed.items() if level not in date.timed
        }
        members |= self._read_listed(date, name)
        for level in dict.fromkeys([*date.above, *(() if self.fetch_table else date.listed)]):
            several = f"SELECT 1 {dated} GROUP BY {day} HAVING count(DISTINCT ROW({level.column})) > 1 LIMIT 1"
            if level in members or self.run(several):
                continue
            if level in date.listed and not self.fetch_table and cast("int", count) <= cast("int", span or -1):
                raise NotVerifiedError("its calendar table cannot be read, and has days without rows")
            members[level] = _write_observed_member(level, day)
        columns = {level.column: sql for level, sql in members.items()}  # two levels may be the same column
        self.create(
            name,
            f"SELECT {', '.join([DAY, *(f'{sql} AS {column}' for column, sql in columns.items())])} FROM {days} AS days"
            f" UNION ALL SELECT DISTINCT {', '.join([day, *columns])} FROM {ROWS} WHERE NOT isfinite({day})",
        )
        return name, [*members]

    def _read_listed(self, date: _Date, name: str) -> dict[NaiveLevel, str]:
        """Return the SQL for the members that a calendar table has on a day; nothing if the date is not unique."""
        columns = self.columns
        known = self.model.columns
        found: dict[NaiveLevel, str] = {}
        if not isinstance(columns, NaiveColumns) or self.fetch_table is None:
            return found
        for twin in (
            known[twin_name] for twin_name in self._find_twins(date.sql) if twin_name in known and known[twin_name].path
        ):
            path = twin.path
            levels = [level for level in date.listed if known[min(level.reads)].path[: len(path)] == path]
            read = [known[column] for column in sorted({column for level in levels for column in level.reads})]
            table = f"{name} in {twin.name}"
            day = f"CAST({named(twin.name)} AS DATE)"
            if not levels:
                continue
            key = columns.find_key(path)
            self.fetch_table(table, columns.select_from(path, [*dict.fromkeys([twin, key, *read])]))
            # A table of a few orders may have one a day, too. Its key and the hierarchy tell it from a calendar.
            is_expected = key == twin or any(level in date.above for level in levels)
            numbered = is_expected or f"bool_and(CAST({named(key.name)} AS VARCHAR) = strftime({day}, '%Y%m%d'))"
            real = f"{named(table)} WHERE year({day}) BETWEEN 1901 AND 2200"  # several rows may stand for "unknown"
            unique = f"SELECT 1 FROM {real} HAVING count({day}) = count(DISTINCT {day}) AND {numbered}"
            if self.run(unique) or any(self.read_traits(level).is_listed for level in levels):
                found |= {
                    level: f"(SELECT min({level.sql}) FROM {named(table)} WHERE {day} = days.{DAY})" for level in levels
                }
        return found

    def _build_times(self, date: _Date, days: str, periods: Sequence[NaivePeriod]) -> str:
        """Build the table with every midnight and the times of all rows, also when periods have moved them."""
        name = f"{PREFIX}times {len(self._built) + 1}"
        times = f"SELECT DISTINCT {_write_day(date, is_timed=True)} AS {DAY} FROM {ROWS}"
        for period in periods:
            moved = f"{period.after(DAY)}, {period.before(DAY)}"
            times = f"SELECT DISTINCT unnest([{DAY}, {moved}]) AS {DAY} FROM ({times})"
        timed = {
            level.column: f"CASE WHEN isfinite({DAY}) THEN {date.computed[level]} END AS {level.column}"
            for level in date.timed
        }
        self.create(
            name,
            f"SELECT *, {', '.join(timed.values())} FROM (SELECT times.{DAY}, days.* EXCLUDE ({DAY}),"
            f" times.{DAY} IN ({times}) AS {OCCURS}"
            f" FROM ({times} UNION SELECT {DAY} FROM {named(days)}) AS times"
            f" JOIN {named(days)} AS days ON days.{DAY} = CAST(times.{DAY} AS DATE))",
        )
        return name


def _write_day(date: _Date, *, is_timed: bool) -> str:
    return f"coalesce(CAST({date.sql} AS {'TIMESTAMP' if is_timed else 'DATE'}), {UNDATED})"


def _start_of(level: NaiveLevel, date: _Date, path: Sequence[NaiveLevel]) -> str:
    """Return the SQL for the beginning of the member of a level that a day has."""
    members = ", ".join(path_level.column for path_level in path)
    start = f"min({DAY}) OVER (PARTITION BY isfinite({DAY}), {members})"
    if level in date.timed:  # the table does not have all times, so the first one may be later than the beginning
        part = re.fullmatch(rf"(hour|minute)\({DAY}\)", date.computed[level])
        if part:
            start = f"date_trunc('{part[1]}', {DAY})"
        elif level.family in TIMES:
            start = level.column
    known = " AND ".join([f"isfinite({DAY})", *(f"{path_level.column} IS NOT NULL" for path_level in path)])
    return f"CASE WHEN {known} THEN {start} WHEN NOT isfinite({DAY}) THEN {DAY} END"


def _write_observed_member(level: NaiveLevel, day: str) -> str:
    """Return the SQL for the member that the rows of a day have, or those of the days before and after it."""
    seen = f"(SELECT DISTINCT {day} AS seen, {level.column} AS member FROM {ROWS} WHERE isfinite({day}))"
    before = f"(SELECT arg_max_null(member, seen) FROM {seen} WHERE seen <= days.{DAY})"
    after = f"(SELECT arg_min_null(member, seen) FROM {seen} WHERE seen >= days.{DAY})"
    cases = [f"WHEN {before} = {after} THEN {before}"]
    if level.family == "integer":  # a column that always has the month of its date also has it between two months
        cases += [
            f"WHEN (SELECT bool_and(member = {part}(seen)) FROM {seen}) THEN {part}(days.{DAY})"
            for part in ("year", "month", "quarter")
        ]
    return f"CASE {' '.join(cases)} END"
