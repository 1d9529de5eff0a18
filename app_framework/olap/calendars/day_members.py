"""The members of the days and periods without facts: computed by expressions, or guessed from the days around them."""

# ruff: noqa: S608 - names are quoted, dates are written by Python

from __future__ import annotations

from collections.abc import Mapping

from app_framework._internal.tabular.datatype import DataType
from app_framework.olap.calendars.day_parts import DAY_PARTS, needs_table
from app_framework.olap.calendars.layout import (
    COUNTS,
    DATE,
    HAS_FACTS,
    START,
    TIME,
    Calendar,
    write_first_day,
)
from app_framework.olap.calendars.placeholders import (
    FIRST_DAY,
    LAST_DAY,
    write_is_placeholder,
)
from app_framework.olap.model.calendar import CALENDAR, DAY
from app_framework.olap.model.dimension import Level


def fill_gaps(calendar: Calendar, days: str) -> str:
    """Write the days with the members that neither facts, an expression nor a calendar table gave them."""
    known = [
        f"coalesce({calendar.column(level)}, CASE WHEN NOT {HAS_FACTS} THEN {guess_member(calendar, level)} END)"
        f" AS {calendar.column(level)}"
        for level in calendar.levels
        if not is_computed_from_day(level, calendar)
    ]
    if known:
        days = f"SELECT * REPLACE ({', '.join(known)})\nFROM ({days})"
    keys = [
        f"{_find_sort_key(calendar, level)} AS {calendar.sort_column(level)}"
        for level in calendar.levels
        if level.order.key
    ]
    return f"SELECT * REPLACE ({', '.join(keys)})\nFROM ({days})" if keys else days


def _find_sort_key(calendar: Calendar, level: Level) -> str:
    """Write the sort key of a day's member, which other days with this member may have."""
    key = f"min({calendar.sort_column(level)}) OVER (PARTITION BY {calendar.column(level)})"
    if not is_undeclared(level, calendar) or needs_table(level) or level.order.type is None:
        return key
    return f"coalesce({key}, {_write_day_part(level.period.order_part, level.order.type)})"


def guess_member(calendar: Calendar, level: Level) -> str:
    """Write the member of a day without facts: that of the days around it if they agree.

    Otherwise it is the year, quarter or month of the day, if the level is that on all days with facts.
    """
    if is_undeclared(level, calendar):  # its table knows better than any guess
        return "NULL" if needs_table(level) else _write_day_part(level.period.day_part, level.type)
    column = f"CASE WHEN {write_is_placeholder(TIME)} IS NOT TRUE THEN {calendar.column(level)} END"
    before = f"last_value({column} IGNORE NULLS) OVER (ORDER BY {TIME})"
    after = f"last_value({column} IGNORE NULLS) OVER (ORDER BY {TIME} DESC NULLS LAST)"
    cases = [f"WHEN {before} = {after} THEN {before}"]
    if level.type.family == "integer":
        parts = ("year", "quarter", "month")
        same = {part: f"bool_and({column} = {part}({TIME})) OVER ()" for part in parts}
        # In January, quarter and month cannot be distinguished.
        cases += [f"WHEN {same['quarter']} AND {same['month']} THEN NULL"]
        cases += [f"WHEN {same[part]} THEN CAST({part}({TIME}) AS {level.type.sql})" for part in parts]
    return f"CASE {' '.join(cases)} END"


def _write_day_part(name: str, kind: DataType) -> str:
    return f"TRY_CAST({DAY_PARTS[name].sql.replace(DAY, DATE)} AS {kind.sql})"


def is_undeclared(level: Level, calendar: Calendar) -> bool:
    """Return whether a cube rule hides the days without facts in the calendar table of a level."""
    return calendar.is_ruled and level.role == "listed" and not level.period.is_public


def is_computed_from_day(level: Level, calendar: Calendar) -> bool:
    """Return whether an expression gives the member of a level on every day of a calendar."""
    return bool(level.of_day) and level.date == calendar.clock[-1].date


def write_computed_periods(calendar: Calendar) -> str:
    """Write all periods that the expressions of the levels give, each with one of its days."""
    lengths = [level.length for level in calendar.levels]
    step = "day"
    if all(length and length.months for length in lengths):
        step = "month"
    elif all(length and length.days for length in lengths):
        step = "week"
    series = f"generate_series(DATE '{FIRST_DAY}', DATE '{LAST_DAY}', INTERVAL 1 {step})"
    members = [
        f"TRY(CAST({level.of_day} AS {level.type.sql})) AS {calendar.column(level)}" for level in calendar.levels
    ]
    start = f"coalesce(min({DAY}) FILTER (year({DAY}) >= 1970), min({DAY}))"  # FY25 comes again in each century
    source = f'(SELECT CAST(unnest({series}) AS DATE) AS "#day") AS {CALENDAR}'
    return f"SELECT {', '.join(members)}, {start} AS {START} FROM {source} GROUP BY ALL"


def write_months_without_facts(calendar: Calendar, levels: Mapping[str, Level]) -> str:
    """Write the months between the first and the last one of a hierarchy without a date.

    None are added if some row is not a month of a year, such as period 13.
    """
    columns = {part: calendar.column(level) for part, level in levels.items()}
    numbers = {part: f"TRY_CAST({sql} AS BIGINT)" for part, sql in columns.items()}
    first = f"TRY({write_first_day(numbers)})"
    valid = [f"{first} BETWEEN DATE '{FIRST_DAY}' AND DATE '{LAST_DAY}'"]
    valid += [f"{part}({first}) = {sql}" for part, sql in columns.items()]
    is_valid = f"coalesce({' AND '.join(valid)}, {' OR '.join(f'{sql} IS NULL' for sql in columns.values())})"
    ends = f"SELECT min({first}) AS low, max({first}) AS high FROM with_facts HAVING bool_and({is_valid})"
    times = f'SELECT unnest(generate_series(low, high, INTERVAL 1 {[*columns][-1]})) AS "#day" FROM ({ends})'
    members = [f"TRY_CAST({part}({DAY}) AS {level.type.sql}) AS {columns[part]}" for part, level in levels.items()]
    known = f"SELECT {', '.join(columns.values())} FROM with_facts"
    added = f"SELECT {', '.join(members)} FROM ({times}) AS {CALENDAR} EXCEPT {known}"
    return f"SELECT *, false AS {HAS_FACTS}, true AS {COUNTS} FROM ({added})"
