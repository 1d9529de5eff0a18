"""Values of an earlier period in cells that do not show single dates, such as the same days of the month before.

The rows are aggregated by date first. Then each date counts one period later, and the years, months and other parts of
dates among the keys and filters are computed from the new date. Dates after the last one that has rows do not count, or
a month that has just begun would be compared with the whole month before.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from app_framework.database.model.quoting import quote
from app_framework.olap.model.calculation import DateShift
from app_framework.olap.model.calendar import CALENDAR, DAY
from app_framework.olap.model.dimension import Condition, Level, decides, is_along, is_date, read_by
from app_framework.olap.planner.cells import CalendarDays, ConditionWriter, sort_key
from app_framework.olap.planner.cuboids import GROUPING, Cuboid
from app_framework.olap.planner.windows import time_of


def why_fixed(walk: DateShift, levels: Iterable[Level], filters: Iterable[Condition]) -> str:
    """Return why the members of levels and filters are unknown for other dates than those of the rows, "" if known."""
    if not walk.level.date or walk.level.of_day:
        return f"level {walk.level.name!r} is not a column with dates"
    read = [*levels, *(level for one in filters for level in read_by(one))]
    along = [level for level in read if is_along(level, walk.level)]
    # Members that cannot be computed from the date would stay where they are while the date moves.
    if fixed := next((level for level in along if not is_dated(level, walk) or level.order.key), None):
        return f"level {fixed.name!r} is not computed from {walk.level.date!r}; define it as a part of this date"
    return "" if _times(walk, along) else f"level {walk.level.name!r} does not tell the date of other levels"


def is_dated(level: Level, walk: DateShift) -> bool:
    """Return whether the members of a level are the dates along which a measure moves, or computed from them."""
    return level.date == walk.level.date and (level.part is not None or level.of_day != "" or is_date(level))


def _times(walk: DateShift, levels: Sequence[Level]) -> Sequence[Level]:
    """Return the levels from which dates, and these levels of the date, can be computed; none if there are none."""
    path = [*walk.above, walk.level]
    dates = [level for level in (walk.level, *levels) if is_date(level)]
    if not dates and all(level in path or decides(path, level) for level in levels):
        return path
    dates += [walk.day] if walk.day is not None and not dates else []
    return sorted(dates, key=lambda each: each.type.family == "date")[:1]


def rows_before(cuboid: Cuboid, walk: DateShift, filters: Sequence[Condition]) -> Cuboid:
    """Return the cuboid with the cells of single dates, from which those of a cuboid one period later are merged."""
    held = moved_filters(walk, filters)
    read = [*(key.level for key in cuboid.keys), *(level for one in held for level in read_by(one))]
    dated = [level for level in read if is_dated(level, walk)]
    kept = tuple(key for key in cuboid.keys if not is_dated(key.level, walk))
    others = replace(
        cuboid, keys=kept, without=(*cuboid.without, *held), windows=cuboid.windows[:-1], ends=None, reached=None
    )
    return others.plus([*_times(walk, dated), *(level for level in read if level not in dated)])


def moved_filters(walk: DateShift, filters: Iterable[Condition]) -> list[Condition]:
    """Return the filters that depend on the date. They hold after the move."""
    return [one for one in filters if any(is_dated(level, walk) for level in read_by(one))]


def grouping_before(cuboid: Cuboid, walk: DateShift, rows: Cuboid, filters: Iterable[Condition], grouping: int) -> int:
    """Return the grouping of the cells of single dates from which the cells of a grouping are merged."""
    places = {key: i for i, key in enumerate(cuboid.keys)}
    read = {level for one in moved_filters(walk, filters) for level in read_by(one)}
    kept = ((i, places[key]) for i, key in enumerate(rows.keys) if key in places and key.level not in read)
    return sum(1 << i for i, place in kept if grouping >> place & 1 and not is_dated(rows.keys[i].level, walk))


def moved_cells(
    cuboid: Cuboid,
    walk: DateShift,
    rows: Cuboid,
    groupings: Sequence[int],
    columns: Sequence[str],
    cells_before: str,
    end: str,
    filters: Iterable[Condition],
    where: ConditionWriter,
) -> str:
    """Write the cells of a cuboid whose rows count one period later.

    Args:
        cuboid: the cuboid.
        walk: the period, and the level whose last member ends it.
        rows: the cuboid of single dates.
        groupings: the groupings of the cells.
        columns: the merged measures.
        cells_before: the table with the cells of single dates.
        end: the query for the last time that counts, see `last_time`; empty if all do.
        filters: the filters on dates.
        where: writes conditions of the same statement.
    """
    days, cells, filters = _MovedDays(walk, rows), [], [*filters]
    time = time_of([key for key in rows.keys if is_dated(key.level, walk)])
    unit = f"'{walk.level.part[0]}', " if walk.level.part is not None else ""
    cut = f"date_trunc({unit}{DAY})" if unit else DAY
    source = f'(SELECT *, {walk.period.after(time)} AS "#day" FROM {cells_before}) AS {CALENDAR}'
    for grouping in groupings:
        shown = [key for _, key in cuboid.shown(grouping)]
        values = {key: days.level(key.level) for key in shown}
        keys = [f"{sql} AS {quote(key.name)}" for key, sql in values.items()]
        keys += [
            f"min({quote(sort_key(key.name))}) AS {quote(sort_key(key.name))}" for key in shown if key.level.order.key
        ]
        conditions = [f"{quote(GROUPING)} = {grouping_before(cuboid, walk, rows, filters, grouping)}"]
        conditions += map(where.over(days).write, filters)
        apart = [f"t.{values[key]} IS NOT DISTINCT FROM {CALENDAR}.{values[key]}" for key in shown if key.level.slicing]
        own = f" WHERE {' AND '.join(apart)}" if apart else ""
        conditions += [f"{cut} {'<=' if walk.period.later else '>='} ({end}{own})"] if end else []
        by = f"\nGROUP BY {', '.join(values.values())}" if values else "\nHAVING count(*) > 0"
        cells.append(
            f"SELECT {', '.join([*keys, *columns, f'{grouping} AS {quote(GROUPING)}'])}\nFROM {source}"
            f"\nWHERE {' AND '.join(conditions)}{by}"
        )
    return "\nUNION ALL BY NAME\n".join(cells)


class _MovedDays(CalendarDays):
    """The cells of single dates, each at the date at which it counts."""

    def __init__(self, walk: DateShift, rows: Cuboid) -> None:
        self._walk = walk
        self._names = {key.level: quote(key.name) for key in rows.keys}

    def level(self, level: Level) -> str:
        """Return the SQL of a level's member."""
        return super().level(level) if is_dated(level, self._walk) else self._names[level]


def last_time(walk: DateShift, members: Cuboid, cells: str) -> str:
    """Write the query for the last time, or the first one for a negative period, of all members that have rows."""
    time = time_of(members.path(walk.level), "t.")
    return f"SELECT {'max' if walk.period.later else 'min'}({time}) FROM {cells} AS t"
