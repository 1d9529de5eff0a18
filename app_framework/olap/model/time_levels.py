"""Relations between levels of time: which ones share a calendar, and which ones decide the members of others."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from app_framework.olap.model.calendar import ABOVE, PARTS, TIMES, Period
from app_framework.olap.model.dimension import NATURAL, Condition, Level, LevelOrder, keep_filters, place_of, read_by

UNIT_MONTHS: Mapping[str, int] = {"year": 12, "quarter": 3, "month": 1}
"""The units of time that are a whole number of months."""


def is_date(level: Level) -> bool:
    """Return whether the members of a level are the dates or times of a calendar, not something derived from them."""
    return level.role == "date"


def is_truncated(level: Level) -> bool:
    """Return whether the members of a level are times that are rounded down within their day, as to the hour."""
    return level.timed and level.grain.is_truncated


def is_start(level: Level) -> bool:
    """Return whether the members of a level are the times at which they begin, to which a period can be added.

    A month before 29 February is not the last day of January.
    """
    return level.type.family in TIMES and not level.is_last_day


def is_above(level: Level, other: Level) -> bool:
    """Return whether a level stands above another one in its hierarchy."""
    return place_of(level) == place_of(other) and level.ordinal < other.ordinal


def is_along(level: Level, way: Level) -> bool:
    """Return whether a level says where a row is along another level, as a fiscal year does beside a date."""
    if level.is_kept:
        return False
    if place_of(level) == place_of(way):
        return True
    return level.date == way.date if level.date and way.date else level.dimension == way.dimension


def is_in_calendar(level: Level, way: Level) -> bool:
    """Return whether a level is a column of the calendar along which a measure moves.

    The hour is not part of a calendar of days: every day has all hours, as it has all shops. A time that is
    truncated to the hour is, because it moves with its date.
    """
    if level.is_kept:
        return level == way
    if level == way or not way.date:
        return level.dimension == way.dimension
    if level.date != way.date:
        return is_above(level, way) and bool(level.date)
    return way.timed or not level.timed or is_date(level) or level.grain.determines_date


def is_sliced_apart(level: Level, way: Level) -> bool:
    """Return whether a measure that moves along `way` stays with one member of a slicing level, such as the plan.

    It leaves the member of `way` itself, and those of other levels of the same date.
    """
    is_same_date = bool(level.date) and level.date == way.date
    return level.slicing and level != way and not is_same_date


def filters_calendar(condition: Condition, way: Level) -> bool:
    """Return whether a condition selects days of a calendar, and reads nothing else."""
    return all(is_in_calendar(level, way) for level in read_by(condition))


def find_ruled_periods(rule: Condition, levels: Sequence[Level]) -> Condition | None:
    """Return the filters of a cube rule on the hierarchy of some levels of a declared calendar, None without any."""

    def is_in_table(level: Level) -> bool:
        return place_of(level) == place_of(levels[0]) and (level.period.is_public or is_date(level))

    is_declared = all(map(is_in_table, levels)) and any(level.period.is_public for level in levels)
    return keep_filters(rule, is_in_table) if is_declared else None


def holds_along(condition: Condition, way: Level) -> bool:
    """Return whether a condition also applies to the rows among which the last day with a value is found.

    Those on time do, and those on slicing hierarchies, because the days of a plan are not those of the actual rows.
    """
    levels = read_by(condition)
    return any(level.slicing for level in levels) or all(is_along(level, way) for level in levels)


def find_civil_parts(levels: Iterable[Level]) -> tuple[Level, ...]:
    """Return the finest year, quarter, month or day among some levels that has the parts it needs, and these parts."""
    parts = {level.part[0]: level for level in levels if level.part is not None}
    for name in reversed([*ABOVE]):
        if {*ABOVE[name], name} <= parts.keys():
            return tuple(parts[part] for part in (*ABOVE[name], name))
    return ()


def find_named_months(levels: Sequence[Level]) -> Mapping[str, Level]:
    """Return levels without a date by their parts, if they are only numbers called year, and quarter or month."""
    parts = {level.name.casefold(): level for level in sorted(levels, key=lambda other: other.ordinal)}
    is_plain = all(
        other.type.family == "integer" and not (other.date or other.order.key or other.derived) for other in levels
    )
    is_path = len({*map(place_of, levels)}) == 1 and not any(level.slicing for level in levels)
    names = (["year"], ["year", "quarter"], ["year", "month"], ["year", "quarter", "month"])
    return parts if is_plain and is_path and [*parts] in names else {}


def determines_time(path: Sequence[Level]) -> bool:
    """Return whether the time of a member of a path can be computed from the member itself."""
    return is_start(path[-1]) or path[-1] in find_civil_parts(path)[-1:]


def find_length(level: Level) -> Period | None:
    """Return the length of each member of a level without a level of the date below it; None if it is unknown."""
    if level.period.months:
        return Period(f"P{level.period.months}M", level.period.months, 0, 0)
    return level.length if level.day is None else None


def count_members(level: Level, period: Period) -> int:
    """Return the number of such members in a period, 0 unless that is a whole number."""
    length = find_length(level)
    if length is None or period.seconds:
        return 0
    if length.months:
        return 0 if period.days or period.months % length.months else period.months // length.months
    return 0 if period.months or period.days % length.days else period.days // length.days


def list_from_day(path: Sequence[Level]) -> Sequence[Level]:
    """Return the levels of a path that determine the day, and the finer ones; none if the path does not determine it.

    They sort in the order of time. The levels above, such as the names of months, need not.
    """
    if not path or not path[-1].date:
        return ()
    if dates := [i for i, level in enumerate(path) if level.date and level.type.family in TIMES]:
        return path[dates[-1] :]
    parts = find_civil_parts(path)
    return (*parts, *path[max(map(path.index, parts)) + 1 :]) if len(parts) > len(ABOVE["day"]) else ()


def is_placed(path: Sequence[Level]) -> bool:
    """Return whether each member of a path is one period of a calendar. A month is not without its year."""
    top = path[0]
    way = path[-1]
    if not way.date or way.names_period or determines_time(path) or list_from_day(path):
        return bool(way.date)
    comes_again = top.part is not None and top.part[0] not in ("year", "isoyear")
    # A level that is alone in its hierarchy, such as the weekday of a calendar table, may come again as well.
    # A level with a known length does not.
    is_step = len(path) > 1 or find_length(way) is not None or (way.day is not None and is_above(way, way.day))
    return not top.ordinal and not comes_again and is_step


def has_one_length(path: Sequence[Level]) -> bool:
    """Return whether the members of a path are computed periods of one length, without a level of the date."""
    way = path[-1]
    return way.day is None and way.length is not None and (way.names_period or len(path) > way.ordinal)


def decides(path: Sequence[Level], level: Level) -> bool:
    """Return whether the members of a path decide that of another level, as a date decides its year and its weekday.

    The last level of the path is the finest one.
    """
    if not path or not path[-1].date or level in path or not is_in_calendar(level, path[-1]):
        return False
    if is_above(level, path[-1]) and is_placed(path):
        return True
    if follows(path, level):
        return True
    if any(not level.timed or not level.grain.step_us % other.grain.step_us for other in filter(is_truncated, path)):
        return True
    dates = [other for other in path if is_date(other)]
    if dates or len(find_civil_parts(path)) > len(ABOVE["day"]):
        return not level.timed or any(date.timed for date in dates)
    parts = {other.part[0] for other in path if other.part is not None}
    name = level.part[0] if level.part else ""
    return name in parts or (name in ("quarter", "monthname") and "month" in parts)


def follows(path: Sequence[Level], level: Level) -> bool:
    """Return whether the calendar has shown one member of a level in each period of a path, such as its name."""
    if level.computed is not None:
        return all(row_level in path or decides(path, row_level) for row_level in level.of_rows)
    return path[-1].full_name in level.period.follows and (is_placed(path) or not path[-1].ordinal)


def divides(level: Level, way: Level) -> bool:
    """Return whether a level of times is finer than another level, in its hierarchy or in another one."""
    if level == way or not (level.type.family in TIMES or level.grain.determines_date or level.names_period):
        return False
    if place_of(level) == place_of(way):
        return level.ordinal > way.ordinal
    return level.date != "" and level.date == way.date and not decides((way,), level)


def is_counted_within(level: Level, way: Level) -> bool:
    """Return whether the members of a finer level never repeat, so that only their position in a period can match.

    No other year has 2024-03, but each has a third month.
    """
    return is_above(way, level) and level.names_period


def order_in_time(level: Level, path: Sequence[Level] = ()) -> LevelOrder:
    """Return the order in which measures move along a level of a path. Time runs forward, however it is shown."""
    if level.type.family in TIMES or level in find_civil_parts(path):
        return NATURAL
    is_time = bool(level.date) or (level.type.family == "integer" and level.name.casefold() in PARTS)
    return replace(level.order, descending=False) if is_time else level.order
