"""The layout of the calendar of a query: its columns, and what a row stands for. `table.py` writes its rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from enum import Enum, auto
from math import ceil

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.calendars.placeholders import FIRST_DAY, LAST_DAY
from app_framework.olap.model.calculation import DateShift
from app_framework.olap.model.calendar import SECOND_US, TRUNCATION_UNITS, Period
from app_framework.olap.model.dimension import Condition, Level
from app_framework.olap.model.time_levels import (
    decides,
    find_civil_parts,
    follows,
    has_one_length,
    is_date,
    is_in_calendar,
    is_truncated,
)

TIME = quote("#time")
"""The column with the time of a row: its date, or the first day of its month. Null for facts without a date."""
DATE = f"CAST({TIME} AS DATE)"
"""The SQL of its date, also in a calendar of single times."""
NUMBER = quote("#number")
"""The column that numbers the rows in the order of time."""
UNDATED = 2**40
"""The number after which the rows without a date begin."""
HAS_FACTS = quote("#has facts")
"""The column that says whether facts have the members of a row."""
COUNTS = quote("#counts")
"""The column that says whether a row has facts, or is asked for with `all-members` or by a filter."""
SIDE = quote("#side")
"""The column of an extended calendar that says whether a row is `INSIDE` the calendar, `LATER` or `EARLIER`."""
INSIDE, LATER, EARLIER = range(3)
START = quote("#start")
"""The column of computed periods with one of their days, by which they are ordered."""

MARGIN_DAYS = 371
"""The days that complete the first and the last period, which is at most a year of 53 weeks."""
_MONTH_DAYS_MAX = 31
_DAY_S = 86_400

Columns = Callable[[Level], tuple[str, str]]
"""Returns the SQL of the member of a level and of its sort key in another table."""


class Grain(Enum):
    """The meaning of a row of a calendar."""

    DAYS = auto()  # a day; a month, quarter or year if the query reads nothing finer
    TIMES = auto()  # a single time that facts have, or to which a shift leads
    LISTED_PERIODS = auto()  # a period of a calendar table without a level of the date
    COMPUTED_PERIODS = auto()  # a period that expressions give in a cube without such a level, as a fiscal month
    MEMBERS = auto()  # a combination of members that facts have


@dataclass(frozen=True, slots=True)
class Calendar:
    """The columns and the extent of a calendar."""

    levels: tuple[Level, ...]  # the columns, coarse ones first
    clock: tuple[Level, ...]  # those that determine the time of a row: a date, or year and month; none without a date
    grain: Grain
    moves: tuple[DateShift, ...] = ()  # the shifts that are applied to its days, the outermost first
    # With `all-members`, the first and the last day that filters ask for. Without it, None.
    asked: tuple[date | None, date | None] | None = None
    forward: bool = False  # whether `descending` is ignored also for levels that are not known to be times
    whole: bool = False  # whether it needs all days of its first and last period
    # The filters on time. If they select only days after the last facts, the calendar reaches to the last of these.
    selected: tuple[Condition, ...] = ()
    path: tuple[Level, ...] = ()  # the level along which a measure moves, after those that identify its members apart
    is_ruled: bool = False  # whether a cube rule leaves of an undeclared calendar table only the days with facts
    # If other fact tables add cells, which the calendar must reach: the levels that are read from them. Else None.
    others: tuple[Level, ...] | None = None
    # With `all-members`, a computed level of years, such as fiscal ones, and the last of them that filters ask for.
    asked_year: tuple[Level, int] | None = None

    @staticmethod
    def of(
        path: Sequence[Level],
        others: Iterable[Level],
        moves: Sequence[DateShift] = (),
        asked: tuple[date | None, date | None] | None = None,
        *,
        forward: bool = False,
        in_time: bool = True,
    ) -> Calendar:
        """Return the calendar with the levels of a path, and with those of `others` that belong to it.

        Without `in_time`, its rows are the members that facts have, in the order of their levels.
        """
        way = path[-1]
        read = [
            *(level for move in moves for level in move.path),
            *(other_level for other_level in others if is_in_calendar(other_level, way)),
        ]
        found = {*path, *(row_level for level in read for row_level in (level.of_rows if level.computed else (level,)))}
        clock = _choose_clock(way, found, moves) if in_time else ()
        if not _decides_all(clock, found) and _are_computed_periods(found, path):
            clock = ()  # a year above its months as texts would give all of them the same time
        rest = sorted({*found, *clock} - {*path}, key=lambda level: (level.ordinal, level.full_name))
        levels = (*path, *rest)
        grain = _choose_grain(levels, clock, path)
        return Calendar(levels, clock, grain, tuple(moves), asked, forward and not way.date, path=tuple(path))

    @property
    def is_exact(self) -> bool:
        """Whether there is one row for each time, so that times can be added and moved."""
        return self.grain in (Grain.DAYS, Grain.TIMES)

    @property
    def unit(self) -> str:
        """The period of a row of an exact calendar, such as "month"."""
        finest = self.clock[-1]
        return finest.part[0] if finest.part else finest.unit or "day"

    @property
    def has_all_days(self) -> bool:
        """Whether it also has the days without facts. Among single times, a midnight stands for its day."""
        return self.is_exact and not self.path[-1].timed

    @property
    def listed(self) -> tuple[Level, ...]:
        """The levels that are read from a calendar table, after the date; none if there is no such table."""
        listed = tuple(level for level in self.levels if level.role == "listed")
        return (*self.clock, *listed) if listed and self.grain in (Grain.DAYS, Grain.LISTED_PERIODS) else ()

    @property
    def is_extended(self) -> bool:
        """Whether it has rows beyond its ends, for the cells that other fact tables or `all-members` add there."""
        return self.others is not None or (self.asked is not None and self.grain is Grain.DAYS and bool(self.listed))

    @property
    def margin(self) -> int:
        """The number of days that are added at both ends."""
        is_whole = self.whole or any(move.members or move.level not in self.clock[-1:] for move in self.moves)
        return (MARGIN_DAYS if is_whole else 0) + count_detour_days(self.moves)

    def has(self, level: Level) -> bool:
        """Return whether the members of a level are a column, or computed from columns by the query."""
        return level in self.levels or (level.computed is not None and {*level.of_rows} <= {*self.levels})

    def column(self, level: Level, table: str = "") -> str:
        """Return the SQL of the member of a level. `table` is the text before the name of a column."""
        if level.computed is not None and level not in self.levels:
            return level.computed.over(lambda operand: self.column(operand, table))
        return f"{table}{quote(f'#day {level.full_name}')}"

    def sort_column(self, level: Level, table: str = "") -> str:
        """Return the column with the sort key of a level that has one."""
        return f"{table}{quote(f'#day order {level.full_name}')}"

    def match(self, levels: Iterable[Level], one: str, other: str) -> str:
        """Return the condition that the rows of two tables have the same members of some levels."""
        columns = map(self.column, levels)
        return " AND ".join(f"{one}.{column} IS NOT DISTINCT FROM {other}.{column}" for column in columns)

    def write_time(self, member: Callable[[Level], str]) -> str:
        """Return the SQL of the time that the members of the clock stand for."""
        if not self.clock:
            return "CAST(NULL AS DATE)"
        if self.clock[0].part is None:
            return member(self.clock[0])
        return write_first_day({level.part[0]: member(level) for level in self.clock if level.part})

    def write_move(self, time: str, period: Period, *, back: bool = False) -> str:
        """Return the SQL of a time one period later, or earlier."""
        kind = "DATE" if self.clock[0].part else self.clock[0].type.sql
        if self.clock[0].type.family == "zoned" and not period.is_exact:
            time = f"CAST({time} AS TIMESTAMP)"  # days and months are those of the clock on the wall
        return f"CAST({period.before(time) if back else period.after(time)} AS {kind})"


def count_detour_days(moves: Sequence[DateShift]) -> int:
    """Return how far beyond the facts shifts may lead before they turn back, 0 if all have one direction.

    Next month's sales of last year are known, although the way to them leads through a month after the last row.
    """
    lengths = [*map(_estimate_days, moves)]
    back = sum(days for days in lengths if days > 0)
    ahead = -sum(days for days in lengths if days < 0)
    return min(back, ahead, (LAST_DAY - FIRST_DAY).days)


def _estimate_days(move: DateShift) -> int:
    """Return the most days that a shift goes back. They are negative if it looks ahead."""
    if move.period is None:
        assert move.members is not None
        return MARGIN_DAYS * move.members[1]
    days = _MONTH_DAYS_MAX * abs(move.period.months) + abs(move.period.days) + ceil(abs(move.period.seconds) / _DAY_S)
    return days if move.period.later else -days


def write_first_day(parts: Mapping[str, str]) -> str:
    """Return the SQL of the first day of a year, quarter, month or day, given the SQL of its parts."""
    month = parts.get("month") or (f"3 * {parts['quarter']} - 2" if "quarter" in parts else "1")
    return f"make_date({parts['year']}, {month}, {parts.get('day', '1')})"


def _choose_clock(way: Level, levels: set[Level], moves: Sequence[DateShift]) -> tuple[Level, ...]:
    """Return the levels that determine the time. The date is added only if year and month do not decide all others."""
    if not way.date:
        return ()
    dates = [level for level in levels if is_date(level) and level.date == way.date]
    if not any(level.timed for level in dates) and (time := _choose_time(way, levels, moves)):
        return (time,)
    if dates:
        return (min(dates, key=lambda level: (not level.timed, level != way, level.full_name)),)
    if way.day is None and any(level.unit for level in levels) and (first_days := _choose_first_days(levels)):
        return (first_days,)
    parts = find_civil_parts(sorted(levels, key=lambda level: level.full_name))
    is_enough = bool(parts) and all(level in parts or decides(parts, level) for level in levels)
    is_enough = is_enough and not any(level.role == "listed" and level.period.follows for level in levels)
    return parts if way.day is None or (is_enough and not any(move.members for move in moves)) else (way.day,)


def _choose_first_days(levels: set[Level]) -> Level | None:
    """Return the finest level whose members are the first days of periods, if these decide all other levels."""
    finest = max(levels, key=lambda level: (("", *TRUNCATION_UNITS).index(level.unit), level.full_name))
    # A week may lie in two months, also if it is below them in a hierarchy.
    whole = () if finest.unit == "week" else TRUNCATION_UNITS[: TRUNCATION_UNITS.index(finest.unit) + 1]

    def is_decided(level: Level) -> bool:
        unit = level.part[0] if level.part else level.unit
        return follows((finest,), level) or (unit in whole and decides((finest,), level))

    is_computed = all(level.of_day and not level.timed for level in levels)
    return finest if is_computed and all(map(is_decided, levels - {finest})) else None


def _choose_time(way: Level, levels: set[Level], moves: Sequence[DateShift]) -> Level | None:
    """Return the clock for levels that determine date and time: the finest of them if possible, else the exact time."""
    times = [level for level in levels if level.timed and level.grain.determines_date and level.date == way.date]
    for time in sorted(filter(is_truncated, times), key=lambda candidate: (candidate != way, candidate.full_name)):
        is_in_step = not any(move.period.seconds * SECOND_US % time.grain.step_us for move in moves if move.period)
        if is_in_step and all(level == time or decides((time,), level) for level in levels):
            return time
    return min((time.day for time in times if time.day), key=lambda day: day.full_name, default=None)


def _choose_grain(levels: Sequence[Level], clock: Sequence[Level], path: Sequence[Level]) -> Grain:
    if clock:
        if not _decides_all(clock, levels):
            return Grain.MEMBERS
        return Grain.TIMES if clock[-1].timed else Grain.DAYS
    if levels[0].day is None and all(level.role == "listed" for level in levels):
        return Grain.LISTED_PERIODS
    return Grain.COMPUTED_PERIODS if _are_computed_periods(levels, path) else Grain.MEMBERS


def _decides_all(clock: Sequence[Level], levels: Iterable[Level]) -> bool:
    return all(level in clock or decides(clock, level) for level in levels)


def _are_computed_periods(levels: Iterable[Level], path: Sequence[Level]) -> bool:
    """Return whether expressions give all periods of a path, and their members of some levels."""
    return has_one_length(path) and all(level.of_day and not level.timed for level in levels)
