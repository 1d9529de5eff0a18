"""Checks of a calendar, as cases of SQL. A survey overlooks a few wrong rows, and the queries that read them refuse."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from app_framework._internal.tabular.quoting import literal
from app_framework.olap.calendars.placeholders import write_is_placeholder
from app_framework.olap.model.dimension import Level
from app_framework.olap.model.time_levels import follows, is_above, is_date, is_placed

Column = Callable[[Level], str]


def is_checked(level: Level, way: Level) -> bool:
    """Return whether a measure along a level relies on the rows of a calendar table to place another one."""
    if level.role != "listed" or is_date(way):
        return level.role == "listed" and level.period.is_doubtful
    return not is_above(level, way) and (way.full_name in level.period.follows or level.period.is_doubtful)


def write_day_checks(levels: Iterable[Level], column: Column, time: str) -> Iterator[str]:
    """Yield the cases that refuse a day with two members of a level. Several rows may share a placeholder."""
    for level in levels:
        first, last = _write_extremes(column(level), time)
        why = "stands above the date"
        advice = ", or move the level to a hierarchy of its own"
        if level.role == "listed" or level.period.anchor:
            why = "comes from a calendar table"
            advice = ', or give rows such as "unknown" the date 1900-01-01'
        start = literal(f"level {level.name!r} {why}, so each day needs one member of it, but ")
        message = f"concat({start}, {time}, ' has ', {first}, ' and ', {last}, '. Correct these rows{advice}.')"
        yield f"WHEN NOT {write_is_placeholder(time)} AND {first} <> {last} THEN error({message})"


def write_period_checks(path: Sequence[Level], levels: Iterable[Level], column: Column, time: str) -> Iterator[str]:
    """Yield the cases that refuse a level which cuts the periods of a path, or does not, against what was found."""
    way = path[-1]
    period = ", ".join(map(column, path))
    for level in (candidate for candidate in levels if not is_date(way) and is_checked(candidate, way)):
        is_real = f"{write_is_placeholder(time)} IS NOT TRUE AND {write_is_period(path, column)}"
        first, last = _write_extremes(column(level), period, f"{is_real} AND {column(level)} IS NOT NULL")
        found = f"concat_ws(' ', {period}), ' has ', {first}"
        if follows(path, level):
            start = literal(f"level {level.name!r} needs one member in each {way.name!r} of its calendar table, but ")
            message = f"concat({start}, {found}, ' and ', {last}, '. Correct these rows, or name the level in `keep`.')"
            yield f"WHEN {first} <> {last} THEN error({message})"
        elif is_placed(path) and not is_above(way, level):
            member = column(level)
            rows = f"FILTER ({is_real} AND {column(level)} IS NOT NULL) OVER ()"
            is_one = f"count(DISTINCT ROW({period}, {member})) {rows} = count(DISTINCT ROW({period})) {rows}"
            cause = "the calendar table of master is empty or too large in its engine"
            start = literal(f"{cause}, so {level.name!r} is not known as a period: ")
            end = literal(f" alone. Fill it, put the level above {way.name!r}, or name it in `keep`.")
            varies = f"count(DISTINCT {member}) {rows} > 1 AND {first} IS NOT NULL"
            yield f"WHEN {is_one} AND {varies} THEN error(concat({start}, {found}, {end}))"


def write_is_period(path: Sequence[Level], column: Column) -> str:
    """Write the condition that members are no stand-ins for "unknown", such as the year 0, -1 or 9999."""
    known = [f"{column(level)} IS NOT NULL" for level in path]
    stand_in = "(?i)0+|-[0-9]+|9999.*|1900(01)?|unknown|n/?a|none|"
    return " AND ".join([*known, f"NOT regexp_full_match(CAST({column(path[0])} AS VARCHAR), '{stand_in}')"])


def _write_extremes(column: str, period: str, only: str = "") -> tuple[str, str]:
    member = f"coalesce(CAST({column} AS VARCHAR), 'N/A')"
    window = f"{only and f'FILTER ({only}) '}OVER (PARTITION BY {period})"
    return f"min({member}) {window}", f"max({member}) {window}"
