"""Measures along time, by the two rules of the documentation.

**Look back.** Levels and filters along time decide which cells are shown, never which rows a measure may look back to.

**Last day.** A cell that is longer than the level of a running measure has the value of its last day. This is the last
day within the cell and the filters on time on which the measure has a value anywhere in the cube.

A *place* is the position of a cell on a path of levels, such as ``ROW(year, month)``. Places are compared like their
members, and null comes last.
"""

# ruff: noqa: S608 - names are quoted, values are written as literals

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from app_framework.verify.aggregations import COUNTS, NotVerifiedError, aggregated
from app_framework.verify.calendar import NaivePeriod, Window, has_place, part_of, start_of
from app_framework.verify.cell import Cell, LevelMember
from app_framework.verify.conditions import NaiveCondition, without_end
from app_framework.verify.naive_model import NaiveLevel

if TYPE_CHECKING:
    from app_framework.olap.model.definition import MeasureDefinition
    from app_framework.verify.statement import NaiveStatement


def shift(statement: NaiveStatement, measure: MeasureDefinition, cell: Cell) -> str:
    """Write the value of the previous member."""
    of, offset = measure.argument, cast("int", measure.options.get("offset", 1))
    level = _walked(statement, measure, cell)
    if level is None or level not in cell.members:
        return "SELECT NULL"
    path = _path(statement, level, cell)
    cell = looking(statement, measure, cell, path, past=offset > 0, future=offset < 0)
    here, kept = _place(cell, path), _kept(statement, measure, path)
    walked = [each for each in path if each not in kept]
    if measure.options.get("strict"):  # every member of the level in the cube counts, also without a value
        inside = Cell({each: cell.members[each] for each in kept}, rows=cell.rows)
        table, other = statement.cells(inside, walked, [])
        there = cell.at(other.members)
        places = f"SELECT {_place(there, path)} AS place, {statement.value(of, there)} AS value FROM {table}"
    else:
        table, there = statement.cells(cell.without(walked), walked, [of])
        there = cell.at(there.members)
        value = statement.value(of, there)
        valued = has_value(statement, of, value)
        places = f"SELECT {_place(there, path)} AS place, {value} AS value FROM {table} WHERE {valued}"
    numbered = f"SELECT *, row_number() OVER (ORDER BY place) AS n FROM ({places})"
    own = f"SELECT *, max(n) FILTER (place = {here}) OVER () AS own FROM ({numbered})"
    return f"SELECT value\nFROM ({own})\nWHERE n = own - {offset}"


def cumulative(statement: NaiveStatement, measure: MeasureDefinition, cell: Cell) -> str:
    """Write a measure over all rows in a window; with `aggregate`, the values of the members in it, aggregated."""
    shown, of, window = cell, measure.argument, Window.read(measure.options.get("window", [None, 0]))
    level = _level(statement, measure)
    last = ""
    if level not in cell.members:
        kept = _kept(statement, measure, statement.model.path(level))
        cell, last = on_last_day(statement, of, level, cell, kept)
    path = _path(statement, level, cell)
    cell = looking(statement, measure, cell, path, past=True, future=window.looks_ahead)
    kept = _kept(statement, measure, path)
    walked = [each for each in path if each not in kept]
    around = cell.without(walked)
    mine = has_value(statement, of, statement.value(of, cell)) if window.counts_members else ""
    is_near = _near(statement, of, cell, path, walked, window)

    def near(members: Mapping[NaiveLevel, LevelMember]) -> str:
        return " AND ".join([*([last] if last else []), is_near(members)])

    if "aggregate" in measure.options or not statement.is_aggregation(of):
        table, other = statement.cells(around, walked, [of])
        there = cell.at(other.members)
        values = f"SELECT {statement.value(of, there)} AS value FROM {table} WHERE {near(there.members)}"
        aggregate, kind = measure.options.get("aggregate", "sum"), statement.measures[of].kind
        counted = aggregate == "sum" and kind in COUNTS  # nothing to count is 0
        value = f"(SELECT {'coalesce(sum(value), 0)' if counted else aggregated(aggregate, kind)} FROM ({values}))"
    else:
        rows = near({each: LevelMember(each.column, is_value=False) for each in path})
        value = statement.value(of, around.fixed_by(NaiveCondition(rows, frozenset(path))))
    if last and statement.measures[of].kind not in COUNTS:  # a formula over a count of no rows would be 0
        mine = " AND ".join(filter(None, [last, mine]))
    sql = f"SELECT CASE WHEN {mine} THEN {value} END" if mine else f"SELECT {value}"
    return statement.only_where_shown(of, shown, sql)


def closing(statement: NaiveStatement, measure: MeasureDefinition, cell: Cell) -> str:
    """Write a measure on the last day, up to the end of the cell, on which it has a value in the cube."""
    of, level = measure.argument, _level(statement, measure)
    if "per" in measure.options:
        raise NotVerifiedError("`closing` with `per` has no naive statement")
    there, last = on_last_day(statement, of, level, cell, (), earlier=True)
    there = looking(statement, measure, there, _path(statement, level, there), past=True, future=False)
    return f"SELECT {statement.value(of, there)}\nWHERE {last} AND {statement.exists(there, of)}"


def date_shift(statement: NaiveStatement, measure: MeasureDefinition, cell: Cell) -> str:
    """Write a measure in the same period, one period earlier."""
    level, by = _level(statement, measure), NaivePeriod.read(str(measure.options["by"]))
    finer = [each for each in (*cell.members, *_levels_of(cell.filters)) if divides(statement, each, level)]
    if level not in cell.members or finer:
        return _counted_later(statement, measure, cell, level, by)
    path = _path(statement, level, cell)
    cell = looking(statement, measure, cell, path, past=by.is_later, future=not by.is_later)
    start = start_of(level, cell)
    earlier = by.before(start)
    dated = [each for each in cell.members if each.date == level.date]
    members = {each: LevelMember(part_of(each, earlier), is_value=False) for each in dated}
    there = replace(cell.at(members), members={**cell.members, **members})
    some = f"{start} IS NOT NULL AND {statement.exists(there, measure.argument)}"
    return f"SELECT {statement.value(measure.argument, there)}\nWHERE {some}"


def _counted_later(
    statement: NaiveStatement, measure: MeasureDefinition, cell: Cell, level: NaiveLevel, by: NaivePeriod
) -> str:
    """Write a measure over rows that each count one period later, except those after the last member with rows."""
    if not has_place(level, statement.model.path(level)):
        raise NotVerifiedError(f"an earlier {level.name} has no naive statement")
    if statement.looks_along_time(measure.argument):
        raise NotVerifiedError("an earlier period of a measure along time has no naive statement")
    timed = [each for each in (*cell.members, *_levels_of((*cell.filters, *cell.fixed))) if is_time(each, level)]
    if any(each.date != level.date for each in timed) or any(is_time(each, level) for each in _levels_of(cell.fixed)):
        raise NotVerifiedError("`date_shift` in a longer cell with levels that are not computed from its date")
    if statement.reads(measure.argument, level.date):
        raise NotVerifiedError("an earlier period of a measure that reads the date itself")
    there = replace(cell, rows=statement.moved_rows(level, by, _of_slice(statement, cell)))
    return f"SELECT {statement.value(measure.argument, there)}\nWHERE {statement.exists(there, measure.argument)}"


# -- the two rules -----------------------------------------------------------------------------------------------------


def looking(
    statement: NaiveStatement,
    measure: MeasureDefinition,
    cell: Cell,
    path: Sequence[NaiveLevel],
    *,
    past: bool,
    future: bool,
) -> Cell:
    """Return the cell without the filters that a measure looks past.

    A range of dates below its level loses only the end that the measure crosses.
    """
    cell, walked = statement.ignoring(measure, cell), path[-1]
    above = statement.model.path(walked)
    parts = {each.part for each in path if each.date == walked.date}

    def is_passed(level: NaiveLevel) -> bool:
        if level in path:
            return True
        if level in above and has_place(walked, path):
            return bool(level.part)
        if not level.date or level.date != walked.date:
            return False
        # A date decides its year, its week and its fiscal year; a month only its quarter.
        return not walked.part or level.part in parts or (level.part == "quarter" and "month" in parts)

    left = []
    for each in cell.filters:
        if not all(map(is_passed, each.levels)):
            ranged = each.bounds and any(divides(statement, level, walked) for level in each.levels)
            kept = without_end(each, past=past, future=future) if ranged else each
            left += [kept] if kept else []
    return replace(cell, filters=tuple(left))


def on_last_day(
    statement: NaiveStatement,
    of: str,
    level: NaiveLevel,
    cell: Cell,
    kept: Iterable[NaiveLevel],
    *,
    earlier: bool = False,
) -> tuple[Cell, str]:
    """Return a cell at its last member of a level of time, and the condition that there is one.

    The member lies within the cell and the filters on time, or with `earlier` also before them. It is the same one for
    every item, so it is found without the levels and filters of other hierarchies. The member of rows without a date is
    the last one only if the cell has no others.
    """
    if not cell.is_constant:
        raise NotVerifiedError("the last day of many cells at once")
    shown = {*cell.members, *kept, level}  # a date has its place in time without the levels above it
    path = [each for each in statement.model.path(level) if level.part or not level.date or each in shown]
    slicing = {*statement.model.slicing}

    def applies(each: NaiveCondition) -> bool:
        return bool(each.levels & slicing) or all(is_time(one, level) for one in each.levels)

    fixed = tuple(filter(applies, cell.fixed))
    time = Cell(
        {one: member for one, member in cell.members.items() if is_time(one, level) or one in slicing},
        tuple(filter(applies, cell.filters)),
        fixed,
        cell.rows,
    )
    anywhere = replace(_of_slice(statement, cell), fixed=fixed)
    table, day = statement.cells(anywhere, path, [of])
    rows = statement.rows(statement.with_slices(time, [of]))
    own = f"SELECT DISTINCT {_row(each.column for each in path)} AS place {rows}"
    dated = f"SELECT place FROM ({own}) WHERE {_is_known('place', path)}"
    within = f"place <= (SELECT max(place) FROM ({dated}))" if earlier else f"place IN (FROM ({dated}))"
    valued = has_value(statement, of, statement.value(of, day))
    last = statement.step(
        f"last {level.name}",
        f"SELECT place\nFROM (SELECT {_place(day, path)} AS place FROM {table} WHERE {valued})\n"
        f"WHERE {_is_known('place', path)} AND {within} OR NOT EXISTS ({dated}) AND place IN (FROM ({own}))\n"
        "ORDER BY place DESC LIMIT 1",
        f"the last {level.name} of this cell on which {of} has a value",
    )
    members = {
        each: LevelMember(f"struct_extract({last}, {position})", is_value=False)
        for position, each in enumerate(path, start=1)
    }
    return cell.without(path).at(members), f"{last} IS NOT NULL"


def _of_slice(statement: NaiveStatement, cell: Cell) -> Cell:
    """Return the cell without all that does not choose a member of a slicing hierarchy, such as a scenario."""
    slicing = {*statement.model.slicing}
    members = {one: member for one, member in cell.members.items() if one in slicing}
    return Cell(members, tuple(each for each in cell.filters if each.levels & slicing), rows=cell.rows)


def is_time(level: NaiveLevel, walked: NaiveLevel) -> bool:
    """Return whether a level says where on the way of another one a row is, as a fiscal year does beside a date."""
    same_dimension = level.full_name.partition(".")[0] == walked.full_name.partition(".")[0]
    return same_dimension or bool(level.date and level.date == walked.date)


def divides(statement: NaiveStatement, level: NaiveLevel, walked: NaiveLevel) -> bool:
    """Return whether a level is a date that is finer than another level of time."""
    if not level.date or level.part:
        return False
    if level.hierarchy == walked.hierarchy:
        levels = statement.model.hierarchies[level.hierarchy]
        return levels.index(level) > levels.index(walked)
    return level.date == walked.date and bool(walked.part)


def has_value(statement: NaiveStatement, name: str, value: str) -> str:
    """Return the condition that a measure has a value. For counts, 0 is none."""
    return f"{value} <> 0" if statement.measures[name].kind in COUNTS else f"{value} IS NOT NULL"


# -- paths and places --------------------------------------------------------------------------------------------------


def _level(statement: NaiveStatement, measure: MeasureDefinition) -> NaiveLevel:
    level = statement.model.level(str(measure.options["level"]))
    _check_order([level])
    if any(is_time(each, level) for each in statement.fixed_levels(measure.argument)):
        raise NotVerifiedError("it moves along time over a measure that is fixed to a time")
    return level


def _walked(statement: NaiveStatement, measure: MeasureDefinition, cell: Cell) -> NaiveLevel | None:
    """Return the level along which a measure moves: the given one, or the finest one of a hierarchy in the cell."""
    if "level" in measure.options:
        return _level(statement, measure)
    levels = statement.model.hierarchies[statement.model.hierarchy(str(measure.options["hierarchy"]))]
    shown = [each for each in levels if each in cell.members]
    _check_order(shown)
    return shown[-1] if shown else None


def _check_order(levels: Iterable[NaiveLevel]) -> None:
    for level in levels:
        if level.unordered:
            raise NotVerifiedError(f"measures along {level.name}: {level.unordered}")


def _path(statement: NaiveStatement, level: NaiveLevel, cell: Cell) -> list[NaiveLevel]:
    """Return the levels of a path that the cell shows."""
    return [each for each in statement.model.path(level) if each in cell.members]


def _kept(statement: NaiveStatement, measure: MeasureDefinition, path: Sequence[NaiveLevel]) -> list[NaiveLevel]:
    """Return the levels of a path whose members a measure does not leave: those of `partition`, and slicing ones."""
    kept = {*statement.model.slicing}
    if "partition" in measure.options:
        kept |= {*statement.model.path(statement.model.level(str(measure.options["partition"])))}
    return [each for each in path if each in kept]


def _levels_of(conditions: Iterable[NaiveCondition]) -> list[NaiveLevel]:
    return [level for each in conditions for level in each.levels]


def _place(cell: Cell, path: Iterable[NaiveLevel]) -> str:
    return _row(cell.members[level].sql for level in path)


def _row(members: Iterable[str]) -> str:
    return f"ROW({', '.join(members)})"


def _is_known(place: str, path: Sequence[NaiveLevel]) -> str:
    """Return the condition that a place has a date. On other paths, null is the last member."""
    if not path[-1].date:
        return "true"
    return " AND ".join(f"struct_extract({place}, {position}) IS NOT NULL" for position in range(1, len(path) + 1))


def _near(
    statement: NaiveStatement,
    of: str,
    cell: Cell,
    path: Sequence[NaiveLevel],
    walked: Sequence[NaiveLevel],
    window: Window,
) -> Callable[[Mapping[NaiveLevel, LevelMember]], str]:
    """Return a function that writes the condition that other members are in the window of a cell."""
    here = _place(cell, path)

    def place(members: Mapping[NaiveLevel, LevelMember]) -> str:
        return _row(members[level].sql for level in path)

    if window.is_until_here:
        return lambda members: f"{place(members)} <= {here}"
    if window.counts_members:
        table, other = statement.cells(cell.without(walked), walked, [of])
        there = cell.at(other.members)
        valued = has_value(statement, of, statement.value(of, there))
        numbered = f"SELECT {_place(there, path)} AS place FROM {table} WHERE {valued}"
        counted = (
            f"SELECT place, n - max(n) FILTER (place = {here}) OVER () AS steps\n"
            f"FROM (SELECT place, row_number() OVER (ORDER BY place) AS n FROM ({numbered}))"
        )
        return lambda members: (
            f"EXISTS (FROM ({counted}) AS near WHERE near.place = {place(members)} AND {window.holds('near.steps')})"
        )
    level, start = path[-1], start_of(path[-1], cell)

    def is_near(members: Mapping[NaiveLevel, LevelMember]) -> str:
        other = start_of(level, cell.at(members))
        return f"coalesce({window.is_near(other, start)}, {other} IS NULL AND {start} IS NULL)"

    return is_near
