"""The first and the last day of a calendar. No other module decides them.

The table `ends` has one row:

| column               | is                                                                                  |
| -------------------- | ----------------------------------------------------------------------------------- |
| `low`, `high`        | the ends of the calendar itself: of the facts, and of what `all-members` asks for   |
| `listed`             | the last day of the calendar table                                                  |
| `origin`, `horizon`  | the days between which the period of filters that select no facts is looked for     |
| `earliest`, `latest` | the ends of the cells that other fact tables or `all-members` add beyond the others |

`Calendar.margin` adds days on both sides, which complete the first and the last period.
"""

# ruff: noqa: S608 - names are quoted, dates are written by Python

from __future__ import annotations

import re

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.calendars.day_members import (
    guess_member,
    is_computed_from_day,
    is_undeclared,
)
from app_framework.olap.calendars.layout import (
    COUNTS,
    DATE,
    EARLIER,
    HAS_FACTS,
    INSIDE,
    LATER,
    MARGIN_DAYS,
    NUMBER,
    SIDE,
    START,
    TIME,
    UNDATED,
    Calendar,
)
from app_framework.olap.calendars.placeholders import (
    FIRST_DAY,
    LAST_DAY,
    write_is_ordinary,
    write_is_placeholder,
)
from app_framework.olap.model.calendar import CALENDAR, DAY
from app_framework.olap.model.dimension import Level, shown
from app_framework.olap.model.time_levels import (
    is_date,
    is_truncated,
)

_YEARS_AHEAD = 5
"""The years after the facts, and after any year that filters name, in which their period is looked for."""
_YEARS_AROUND = 49
"""The years around the facts in which the members of other fact tables are looked for. FY25 comes again after 100."""
_YEAR = re.compile(r"(?<!\d)(?:19|2[01])\d\d")
_END = quote("#end")
_BEGIN = quote("#begin")
_PASSES = quote("#passes")


def write_ends(calendar: Calendar, *, is_listed: bool) -> str:
    """Write the first and the last day, the last one of the calendar table, and the last one that filters may add."""
    first, _ = calendar.asked or (None, None)
    last = _write_asked_end(calendar)
    listed = f"(SELECT max({TIME}) FROM in_table WHERE NOT {write_is_placeholder(TIME)})" if is_listed else "NULL::DATE"
    low = [f"min({TIME})", *([f"DATE '{first}'"] if first else [])]
    high = [f"max({TIME})", *([last] if last else []), *([listed] if calendar.asked else [])]
    horizon = "high"
    origin = "low"
    if calendar.selected:
        named = _YEAR.findall(" ".join(map(shown, calendar.selected)))
        back = f"make_date(least({', '.join(['year(low)', *sorted(named)[:1]])}) - {_YEARS_AHEAD}, 1, 1)"
        origin = f"CASE WHEN EXISTS (FROM selected) THEN low ELSE {back} END"
        years = ["year(high)", "year(listed)", max(named, default="0")]
        ahead = f"make_date(least(greatest({', '.join(years)}) + {_YEARS_AHEAD}, {LAST_DAY.year}), 12, 31)"
        horizon = f"CASE WHEN EXISTS (FROM selected) THEN high ELSE {ahead} END"
    ends = f"least({', '.join(low)}) AS low, greatest({', '.join(high)}) AS high, {listed} AS listed"
    facts = f"SELECT {DATE} AS {TIME} FROM with_facts QUALIFY {write_is_ordinary(TIME)}"
    earliest = ["low"]
    latest = ["high"]
    if is_listed and calendar.asked is not None:
        earliest.append(f"(SELECT min({TIME}) FROM in_table WHERE NOT {write_is_placeholder(TIME)})")
    source = "own"
    if calendar.others:
        source += f", ({_write_span_of_others(calendar, calendar.others[0], is_listed=is_listed)})"
        earliest.append("first_other")
        latest.append("last_other")
    return (
        f"WITH own AS (SELECT {ends} FROM ({facts}))"
        f" SELECT own.*, {origin} AS origin, {horizon} AS horizon,"
        f" least({', '.join(earliest)}) AS earliest, greatest({', '.join(latest)}) AS latest FROM {source}"
    )


def _write_asked_end(calendar: Calendar) -> str:
    """Write the last day that `all-members` shows because filters name it, "" if they name none."""
    ends = [f"DATE '{calendar.asked[1]}'"] if calendar.asked and calendar.asked[1] else []
    if calendar.asked_year is not None:
        level, year = calendar.asked_year
        series = f"generate_series(DATE '{year - 1}-01-01', DATE '{year + 1}-12-31', INTERVAL 1 DAY)"
        days = f'(SELECT CAST(unnest({series}) AS DATE) AS "#day") AS {CALENDAR}'
        ends.append(f"(SELECT max({DAY}) FROM {days} WHERE TRY({level.of_day}) = {year})")
    return f"least({', '.join(ends)})" if len(ends) > 1 else "".join(ends)


def _write_span_of_others(calendar: Calendar, level: Level, *, is_listed: bool) -> str:
    """Write the first and the last day that have a member of other fact tables. One that comes again has none."""
    column = calendar.column(level)
    first = f"(SELECT CAST(low - INTERVAL {_YEARS_AROUND} YEAR AS DATE) FROM own)"
    last = f"(SELECT CAST(high + INTERVAL {_YEARS_AROUND} YEAR AS DATE) FROM own)"
    span = f"SELECT min({DATE}) AS first_other, max({DATE}) AS last_other"
    if is_date(level) or is_truncated(level):
        return f"{span} FROM (SELECT {column} AS {TIME} FROM others) WHERE {DATE} BETWEEN {first} AND {last}"
    if is_listed and level in calendar.listed and not is_undeclared(level, calendar):
        return f"{span} FROM in_table SEMI JOIN others USING ({column}) WHERE {DATE} BETWEEN {first} AND {last}"
    if is_computed_from_day(level, calendar):
        member = f"TRY(CAST({level.of_day} AS {level.type.sql}))"
    elif is_undeclared(level, calendar):
        member = guess_member(calendar, level)
    else:  # the only guess that is possible beyond the facts
        member = f"TRY_CAST(year({DATE}) AS {level.type.sql})"
    series = f"SELECT CAST(unnest(generate_series({first}, {last}, INTERVAL 1 DAY)) AS DATE) AS {TIME}"
    days = f'(SELECT *, {TIME} AS "#day" FROM ({series})) AS {CALENDAR}'
    found = f"{span} FROM {days} WHERE {member} IN (SELECT {column} FROM others)"
    has_end = f"last_other < {last} - {MARGIN_DAYS}"
    return f"SELECT min(first_other) AS first_other, max(last_other) AS last_other FROM ({found}) WHERE {has_end}"


def write_series(calendar: Calendar) -> tuple[str, str]:
    """Write the days or months from the first to the last one, and the condition for those that a query asks for."""
    unit = calendar.unit
    start = f"date_trunc('{unit}', greatest(least(origin, earliest), DATE '{FIRST_DAY}') - {calendar.margin})"
    end = f"least(greatest(horizon, latest), DATE '{LAST_DAY}') + {calendar.margin}"
    series = f"generate_series({start}, {end}, INTERVAL 1 {unit})"
    times = f'SELECT CAST(unnest({series}) AS DATE) AS "#day", low, high FROM ends WHERE low IS NOT NULL'
    return times, "false" if calendar.asked is None else f"{DAY} BETWEEN low AND high"


def cut_after_selected(calendar: Calendar, days: str, passes: str) -> str:
    """Write the days up to the last facts, or up to the end of the filters if these select only later days.

    A filter that still selects days in the last year before the horizon, such as one on April, has no end of its own.
    It ends with the calendar table. Filters that select only earlier days get these, for windows and shifts that look
    ahead. A shift reads only days that count, so for it they do.
    """
    first, last = (f"{end}({DATE}) FILTER ({_PASSES} AND {TIME} >= low) OVER ()" for end in ("min", "max"))
    in_table = f"max({DATE}) FILTER ({_PASSES} AND {DATE} BETWEEN low AND listed) OVER ()"
    end = f"CASE WHEN {last} < horizon - {MARGIN_DAYS} THEN {last} ELSE {in_table} END"
    end = f"greatest(high, CASE WHEN horizon > high AND {first} > high THEN {end} END) AS {_END}"
    begin = f"CASE WHEN {first} IS NULL THEN min({DATE}) FILTER ({_PASSES}) OVER () END AS {_BEGIN}"
    marked = f"SELECT *, {passes} AS {_PASSES} FROM ({days}) AS t, ends"
    counts = f"{COUNTS} OR ({DATE} > high AND {DATE} <= {_END})"
    if calendar.moves:
        counts += f" OR coalesce({DATE} >= {_BEGIN} AND {TIME} < low, false)"
    unit = calendar.unit
    low = f"date_trunc('{unit}', least({_BEGIN}, earliest) - {calendar.margin})"
    high = f"greatest({_END}, latest) + {calendar.margin}"
    is_near = f"{DATE} <= {high} AND ({DATE} >= {low} OR origin = low)"
    return (
        f"SELECT * EXCLUDE (low, high, listed, origin, horizon, earliest, latest, {_PASSES}, {_BEGIN}, {_END})"
        f" REPLACE ({counts} AS {COUNTS})"
        f"\nFROM (SELECT *, {begin}, {end} FROM ({marked}))\nWHERE {HAS_FACTS} OR {is_near}"
    )


def write_counts_in_table(calendar: Calendar) -> str:
    """Write whether the periods without facts in a table of periods count."""
    if calendar.asked is not None:
        return "true"
    return "NOT EXISTS (FROM selected)" if calendar.selected else "false"


def cut_table_after_selected(periods: str, passes: str) -> str:
    """Write the numbered rows of a table of periods. Those without facts count only up to the end of the filters."""
    end = f"max({NUMBER}) FILTER ({passes}) OVER ()"
    counts = f"{HAS_FACTS} OR ({COUNTS} AND coalesce({NUMBER} <= {end}, false))"
    return f"SELECT * REPLACE ({counts} AS {COUNTS}) FROM ({periods}) AS t"


def write_period_ends(calendar: Calendar, passes: str) -> str:
    """Write the ends of computed periods: those of the facts, of filters without facts, and of other fact tables."""
    span = f"min({START}) AS low, max({START}) AS high FROM periods AS t"
    has_facts = calendar.match(calendar.levels, "t", "f")
    has_end = f"max({START}) < DATE '{LAST_DAY}' - {MARGIN_DAYS}"
    spans = [f"SELECT 'facts' AS origin, {span} SEMI JOIN with_facts AS f ON {has_facts}"]
    if passes:
        spans.append(f"SELECT 'filters', {span} WHERE {passes} AND NOT EXISTS (FROM selected) HAVING {has_end}")
    if last := _write_asked_end(calendar):
        spans.append(f"SELECT 'all members', NULL, max({START}) FROM periods WHERE {START} <= {last}")
    if calendar.others:
        is_other = calendar.match(calendar.others, "t", "others")
        spans.append(f"SELECT 'others', {span} SEMI JOIN others ON {is_other} HAVING {has_end}")
    begins = "origin <> 'others'" if calendar.moves else "origin = 'facts'"  # a shift reads only periods that count
    return (
        f"SELECT min(low) FILTER ({begins}) AS low, max(high) FILTER (origin <> 'others') AS high,"
        f" min(low) AS earliest, max(high) AS latest FROM ({' UNION ALL '.join(spans)})"
    )


def write_periods_between_ends(calendar: Calendar) -> str:
    """Write the computed periods with facts, and the others up to the ends."""
    is_same = calendar.match(calendar.levels, "t", "f")
    return (
        f"SELECT f.*, t.{START}, true AS {HAS_FACTS}, true AS {COUNTS}"
        f" FROM with_facts AS f LEFT JOIN periods AS t ON {is_same}\nUNION ALL BY NAME\n"
        f"SELECT t.*, false AS {HAS_FACTS}, {START} BETWEEN low AND high AS {COUNTS}"
        f" FROM periods AS t ANTI JOIN with_facts AS f ON {is_same} CROSS JOIN ends"
        f" WHERE {START} BETWEEN earliest - {calendar.margin} AND latest + {calendar.margin}"
    )


def mark_sides(calendar: Calendar, days: str) -> str:
    """Write the rows with their `SIDE`. All days of a member of the path are inside if one of them counts."""
    first, last = (f"{end}({NUMBER}) FILTER ({COUNTS} AND {NUMBER} < {UNDATED}) OVER ()" for end in ("min", "max"))
    member_counts = f"bool_or({COUNTS}) OVER (PARTITION BY {', '.join(map(calendar.column, calendar.path))})"
    side = (
        f"CASE WHEN {member_counts} OR {NUMBER} >= {UNDATED} THEN {INSIDE}"
        f" WHEN {NUMBER} > {last} THEN {LATER} WHEN {NUMBER} < {first} THEN {EARLIER} ELSE {INSIDE} END"
    )
    return f"SELECT *, {side} AS {SIDE} FROM ({days})"
