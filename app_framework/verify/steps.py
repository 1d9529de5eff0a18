"""The steps of a naive statement, and what the words of the measure language use to write theirs."""

# ruff: noqa: S608 - names are quoted, values are written as literals

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, count
from typing import TYPE_CHECKING, Any, cast

from app_framework.olap.model.definition import CubeDefinition, MeasureDefinition
from app_framework.olap.model.language import OF_EACH
from app_framework.verify.aggregations import AGGREGATIONS, COUNTS, NotVerifiedError
from app_framework.verify.arrays import write_as_formula
from app_framework.verify.calendar import DAY, PREFIX, NaiveCalendar
from app_framework.verify.cell import Cell, LevelMember
from app_framework.verify.conditions import NaiveCondition, alternatives_of, conditions_of, same, written
from app_framework.verify.naive_model import NaiveLevel
from app_framework.verify.names import ROWS, named
from app_framework.verify.periods import NaivePeriod, Window

if TYPE_CHECKING:
    from app_framework.verify.raw_rows import RawRows

QueryDocument = Mapping[str, object]
"""A query as its JSON document."""

MOVING = ("shift", "cumulative", "closing", "opening", "date_shift")
COMPARING = ("total", "share", "parent_value", "parent_share", "rank", "siblings", "shift", "max_member", "min_member")
"""The measures that read cells along a level, and those that depend on the levels that a cell shows."""
REFUSED = {"lookup": "it reads another table", "python": "it is a Python function"}
"""The reasons why some measures have no naive statement."""

Word = Callable[["NaiveSteps", MeasureDefinition, Cell], str]


class NaiveSteps:
    """The steps of one number, or of the same measure for all cells of a result.

    Args:
        raw: the rows of the cube.
        query: the query that the number belongs to.
        words: writes each kind of measure.

    Attributes:
        measures: the measures of the cube and of the query.
        shown: the levels of the query.
        used: these, and the levels of its filters.
        rolled_up: the levels of the query that the total at hand does not show.
        tables: the calendars that the steps read.
        read: the conditions of all rows that the steps read.
    """

    def __init__(self, raw: RawRows, query: QueryDocument, words: Mapping[str, Word]) -> None:
        self._words = words
        self.model = model = raw.model
        self.calendars = raw.calendars
        self.measures = {**model.measures, **defined_by(query)}
        self.read: set[str] = set()
        self.asked = names_in(query, "measures")
        self.shown = {model.level(name) for name in names_in(query, "levels")}
        self.filters = self._filters(query)
        self.used = self.shown | Cell({}, self.filters).levels
        self.rolled_up: set[NaiveLevel] = set()
        self.tables: dict[str, None] = {}
        self._completed = [model.level(name) for name in names_in(query, "all-members")]
        self._steps: dict[str, tuple[str, str]] = {}
        self._tables = 0
        self._cells: list[Cell] = []

    def value(self, name: str, cell: Cell) -> str:
        """Return a measure at a cell as SQL: a step if it is one cell, otherwise a subquery."""
        measure = self.measures.get(name)
        if measure is None:
            raise NotVerifiedError(f"there is no measure {name!r}")
        word = self._words.get(measure.kind)
        if word is None:
            raise NotVerifiedError(REFUSED.get(measure.kind, f"`{measure.kind}` has no naive statement"))
        sql = word(self, measure, cell)
        return self.step(name, sql, _write_comment(measure, cell)) if cell.is_constant else f"({sql})"

    def step(self, name: str, sql: str, comment: str) -> str:
        """Return the result of a step. Equal steps are written once."""
        return f"(FROM {self.table(name, sql, comment)})"

    def table(self, name: str, sql: str, comment: str) -> str:
        """Return the name of a step with several rows or columns."""
        return named(self._named_step(name, sql, comment))

    def new_alias(self) -> str:
        """Return a name for a table of other cells."""
        self._tables += 1
        return "other" if self._tables == 1 else f"other{self._tables}"

    def rows(self, cell: Cell, *, fixed: bool = True) -> str:
        """Return the rows of a cell: everything else is built on it."""
        conditions = [condition.sql for condition in (*cell.filters, *(cell.fixed if fixed else ()))]
        conditions += [days.sql for days in cell.days.values()]
        members = {member.of(level.column): member.is_constant for level, member in cell.members.items()}
        self._cells.append(cell if fixed else replace(cell, fixed=()))
        constant = [*(sql for sql, is_constant in members.items() if is_constant), *conditions]
        self.read.add(" AND ".join(constant) or "true")
        where = " AND ".join([*members, *conditions])
        return f"FROM {ROWS}" + (f"\nWHERE {where}" if where else "")

    def cells(
        self, cell: Cell, levels: Iterable[NaiveLevel], measures: Iterable[str], alias: str = ""
    ) -> tuple[str, Cell]:
        """Return a table of the cells with rows that lie within one and also show some levels, and one of these cells.

        A cell that has only rows of another scenario is there if one of the measures reads this scenario.
        """
        levels = tuple(levels)
        alias = alias or self.new_alias()
        shown = self.with_slices(cell, measures)
        columns = ", ".join(dict.fromkeys(level.column for level in levels)) or "1 AS one"
        table = f"(SELECT DISTINCT {columns} {self.rows(shown, fixed=False)}) AS {alias}"
        members = {level: LevelMember(f"{alias}.{level.column}", is_value=False, is_constant=False) for level in levels}
        return table, cell.at(members)

    def list_rivals(self, cell: Cell, levels: Sequence[NaiveLevel], of: str) -> tuple[str, Cell, list[str]]:
        """Return a table of the cells within one that may be compared, one of them, and the condition that it is.

        A member without rows in the cell is compared if the measure finds a value for it at another time.
        """
        ways = self._list_ways(of)
        if not ways:
            return *self.cells(cell, levels, [of]), []
        calendars = [calendar for calendar in map(self.find_calendar, ways) if calendar is not None]
        times = {level for calendar in calendars for level in calendar.levels}
        times |= {level for way in ways for level in self.model.levels_in(way.dimension)}
        if times & {*levels}:
            raise NotVerifiedError("it compares periods by a measure that reads other periods")
        ever = replace(cell.without(times).filtered(lambda condition: not condition.levels & times), days={})
        table, found = self.cells(ever, levels, [of])
        other = replace(cell.at({level: found.members[level] for level in levels}), is_moved=True)
        if not {part.kind for part in self.built_on(of)} & {*COUNTS, "formula"}:
            return table, other, []  # it is null wherever it finds nothing
        return table, other, [f"({' OR '.join([self.exists(other, of), *self.find_elsewhere(of, other)])})"]

    def _list_ways(self, name: str) -> list[NaiveLevel]:
        """Return the levels along which a measure can have a value in a cell without rows."""
        ways = []
        for part in self.built_on(name):
            if part.kind in MOVING and "level" in part.options and (part.kind != "shift" or part.options.get("strict")):
                ways.append(self.model.level(str(part.options["level"])))
            elif part.kind in ("at", "total", "parent_value"):
                names = cast("Iterable[str]", part.options.get("members") or part.options.get("hierarchy") or ())
                listed_names = [names] if isinstance(names, str) else names
                levels = [e for one in listed_names for e in self.model.levels_in(one)]
                ways += levels if all(map(self.find_calendar, levels)) else []
        return ways

    def find_elsewhere(self, name: str, cell: Cell) -> Iterator[str]:
        """Yield the conditions that a measure, or one in its formula, has a value from another time."""
        measure = self.measures[name]
        if measure.kind == "formula":
            yield from (sql for used in self.below(measure) for sql in self.find_elsewhere(used, cell))
        elif self._list_ways(name):
            yield self._write_found(name, cell)

    def _write_found(self, name: str, cell: Cell) -> str:
        """Write the condition that a measure finds something for a cell without rows. A count of 0 finds nothing."""
        measure = self.measures[name]
        if measure.kind == "rank":
            return f"{self.value(name, cell)} IS NOT NULL AND {self._write_found(measure.argument, cell)}"
        while measure.kind in (*MOVING, "filter", "at") and measure.options.get("aggregate") != "count":
            measure = self.measures[measure.argument]
        is_count = measure.kind in COUNTS or (measure.kind != "siblings" and measure.options.get("aggregate") in COUNTS)
        return self.value(name, cell) + (" <> 0" if is_count else " IS NOT NULL")

    def list_carried(self, name: str) -> Iterator[str]:
        """Yield a measure, or those in its formula, if it brings values from other times. A total brings none."""
        measure = self.measures[name]
        if measure.kind in ("formula", "siblings", "total", "share", "parent_value", "parent_share"):
            yield from (operand for used in self.below(measure) for operand in self.list_carried(used))
        elif self.list_carrying_levels(name):
            yield name

    def list_carrying_levels(self, name: str) -> list[NaiveLevel]:
        """Return the levels along which a measure brings values into cells without rows."""
        found = []
        for part in self.built_on(name):
            if part.kind not in MOVING or Window.read(part.options.get("window", [None, 0])).counts_members:
                continue
            level = self.find_any_level(part)
            if part.kind != "shift" or (part.options.get("strict") and self.calendars.is_dated(level)):
                found.append(level)
        filtered = {level for condition in self.filters if not condition.default_of for level in condition.levels}
        fixed = self.fixed_levels(name, kinds=["at"])
        return [*found, *(level for level in fixed if level in filtered or self.calendars.is_dated(level))]

    def find_any_level(self, measure: MeasureDefinition) -> NaiveLevel:
        """Return the level along which a measure moves, or the finest one of its hierarchy."""
        if "level" in measure.options:
            return self.model.level(str(measure.options["level"]))
        return self.model.hierarchies[self.model.hierarchy(str(measure.options["hierarchy"]))][-1]

    def find_kept(self, measure: MeasureDefinition) -> set[NaiveLevel]:
        """Return the levels of the query that a measure names in `keep`."""
        return {*map(self.model.level, cast("Sequence[str]", measure.options.get("keep", ())))} & self.used

    def ignoring(self, measure: MeasureDefinition, cell: Cell) -> Cell:
        """Return the cell without the filters of the query that a measure ignores."""
        names = measure.options.get("ignore") or ()
        assert isinstance(names, Sequence)
        ignored = {level for name in names for level in self.model.levels_in(str(name))}
        return cell.filtered(lambda condition: not condition.levels <= ignored) if ignored else cell

    def with_slices(self, cell: Cell, measures: Iterable[str]) -> Cell:
        """Return the cell without the default member of a slicing hierarchy if a measure reads another one."""
        return cell.without_default(self._elsewhere(measures))

    def list_slices(self, way: NaiveLevel) -> set[NaiveLevel]:
        """Return the slicing levels whose members a measure along a level keeps: all but those of the same date."""
        return {level for level in self.model.slicing if level != way and not self.calendars.is_same_date(level, way)}

    def slice_of(self, cell: Cell, way: NaiveLevel) -> Cell:
        """Return the cell without all that does not choose a member of such a level, such as a scenario."""
        slicing = self.list_slices(way)
        members = {level: member for level, member in cell.members.items() if level in slicing}
        return Cell(members, tuple(condition for condition in cell.filters if condition.levels & slicing))

    def find_calendar(self, level: NaiveLevel) -> NaiveCalendar | None:
        """Return the calendar of a level, if its members are stretches of time."""
        measures = [*self.built_on(*(name for name in self.asked if name in self.measures))]
        used = self.used | self.fixed_levels(*(measure.name for measure in measures))
        used |= {self.model.level(str(measure.options["level"])) for measure in measures if "level" in measure.options}
        by = [measure.options["by"] for measure in measures if measure.kind == "date_shift"]
        found = self.calendars.find(level, used, [NaivePeriod.read(period) for period in by if isinstance(period, str)])
        if found is not None:
            self.tables[found.table] = None
        return found

    def find_ends(self, calendar: NaiveCalendar, cell: Cell) -> tuple[str, str]:
        """Return the first and the last day with rows. Each scenario has its own."""
        if not self.model.slicing:
            return calendar.first, calendar.last
        scenario = self.slice_of(cell, calendar.level)
        sql = (
            f"SELECT min({DAY}) AS first_day, max({DAY}) AS last_day FROM {named(calendar.table)}\n"
            f"WHERE isfinite({DAY}) AND {DAY} IN (SELECT {calendar.day} {self.rows(scenario)})"
        )
        ends = self.table("ends", sql, "the first and the last day with rows") if scenario.is_constant else f"({sql})"
        return f"(SELECT first_day FROM {ends})", f"(SELECT last_day FROM {ends})"

    def has_all_members(self, calendar: NaiveCalendar) -> bool:
        """Return whether the query asks for the periods of a calendar that have no rows, too."""
        return any(level in calendar.levels for level in self._completed)

    def has_last_value(self, walk: MeasureDefinition, cell: Cell, times: Collection[NaiveLevel]) -> str:
        """Return the condition that a member can be the last one of a measure along some levels of time."""
        name = walk.argument
        if walk.kind != "cumulative":
            return self._has_balance(name, cell, times)
        counts_members = Window.read(walk.options.get("window", [None, 0])).counts_members
        skips_zero = self.measures[name].kind in COUNTS and not counts_members
        return self.value(name, cell) + (" <> 0" if skips_zero else " IS NOT NULL")

    def _has_balance(self, name: str, cell: Cell, times: Collection[NaiveLevel]) -> str:
        """Return the same for a balance. A count has one wherever rows pass its conditions on time and scenarios."""
        measure = self.measures[name]
        there = cell
        while measure.kind in ("filter", "at"):
            options = cast("Mapping[str, Any]", measure.options)
            conditions = conditions_of(self.model, options.get("where") or options.get("members") or {})
            conditions += alternatives_of(self.model, options.get("any", ()))
            held = [one for one in conditions if one.levels <= {*times} or one.levels & self.model.slicing.keys()]
            chosen = frozenset(level.hierarchy for condition in held for level in condition.levels)
            if measure.kind == "at":
                there = there.without(level for level in there.members if level.hierarchy in chosen)
                there = there.filtered(lambda one, held=held: not any(one.levels <= own.levels for own in held))  # type: ignore[misc]
            there = there.at_one(chosen, held) if measure.kind == "at" else there.fixed_by(*held)
            there = there.without_default(chosen)
            measure = self.measures[measure.argument]
        return f"EXISTS ({self.rows(there)})" if measure.kind in COUNTS else f"{self.value(name, cell)} IS NOT NULL"

    def compares_cells(self, name: str, levels: Collection[NaiveLevel], cell: Cell) -> bool:
        """Return whether a measure reads the cells beside one, or above it, in the hierarchies of some levels."""
        shown = {level.hierarchy for level in cell.members if level in levels}
        for measure in self.built_on(name):
            wanted = cast("str | Sequence[str]", measure.options.get("hierarchy") or ())
            read = {*map(self.model.hierarchy, [wanted] if isinstance(wanted, str) else wanted)}
            if "level" in measure.options:
                read = {self.model.level(str(measure.options["level"])).hierarchy}
            if measure.kind in COMPARING and (read or shown) & shown:
                return True
        return False

    def exists(self, cell: Cell, of: str) -> str:
        """Return the condition that a cell has rows that a measure may read, even if none passes a `filter`."""
        return f"EXISTS ({self.rows(self.with_slices(cell, [of]), fixed=False)})"

    def only_where_shown(self, measure: MeasureDefinition, cell: Cell, sql: str) -> str:
        """Return a measure that compares or combines cells, without those cells that only another measure shows.

        Such a cell has rows only in another scenario, or only at another time.
        """
        if not cell.members or cell.is_moved:
            return sql
        of = measure.argument
        has_other_scenario = not self._elsewhere(self.asked) <= self._elsewhere([of])
        if ways := self.list_carrying_levels(measure.name):  # it needs only its period to have rows
            times = self.list_times(ways) | self.model.slicing.keys()
            cell = cell.without(cell.members.keys() - times).filtered(lambda one: one.levels <= times)
            is_restricted = has_other_scenario and bool(cell.members) and measure.kind != "date_shift"
        else:
            has_other_time = not self._completed and any(map(self.list_carrying_levels, self.asked))
            is_restricted = has_other_scenario or has_other_time
        return f"SELECT ({sql})\nWHERE {self.exists(cell, of)}" if is_restricted else sql

    def list_times(self, ways: Iterable[NaiveLevel]) -> set[NaiveLevel]:
        """Return the levels that say where a row is along some others: those of their calendars or dimensions."""
        times: set[NaiveLevel] = set()
        for way in ways:
            for level in self.model.levels.values():
                is_dated = self.calendars.is_dated(level) and self.calendars.is_dated(way)
                is_near = self.calendars.is_same_date(level, way) or (not is_dated and level.dimension == way.dimension)
                if is_near or level.hierarchy == way.hierarchy:
                    times.add(level)
        return times

    def fixed_levels(self, *names: str, kinds: Collection[str] = ("filter", "at")) -> set[NaiveLevel]:
        """Return the levels of which `filter` and `at` within some measures select members."""
        fixing = [measure for measure in self.built_on(*names) if measure.kind in kinds]
        chosen: list[Mapping[str, object]] = []
        for options in (cast("Mapping[str, Any]", measure.options) for measure in fixing):
            chosen += [options.get("where", {}), options.get("members", {}), *options.get("any", ())]
        return {level for names_of in chosen for name in names_of for level in self.model.levels_in(name)}

    def is_aggregation(self, name: str) -> bool:
        """Return whether a measure can be computed from any rows: an aggregation, or a formula or filter over some."""
        return all(measure.kind in (*AGGREGATIONS, "formula", "filter") for measure in self.built_on(name))

    def has_window_rows(self, name: str) -> bool:
        """Return whether a window computes a measure over its rows: an aggregation, also one with `each`."""
        return all(
            part.kind in (*AGGREGATIONS, "formula", "filter") or part.argument.startswith(part.name + OF_EACH)
            for part in self.built_on(name)
        )

    def looks_along_time(self, name: str) -> bool:
        """Return whether a measure reads cells before or after its own."""
        return any(measure.kind in MOVING for measure in self.built_on(name))

    def reads_calendar(self, name: str, calendar: NaiveCalendar) -> bool:
        """Return whether a measure reads other days of a calendar, so that it needs no rows on its own."""
        steps = (part for part in self.built_on(name) if part.kind in MOVING and part.kind != "shift")
        return any(self.model.level(str(part.options["level"])) in calendar.levels for part in steps)

    def reads_doubles(self, name: str) -> bool:
        """Return whether a measure is computed from a column of doubles."""
        return any({"float", "array"} & self.model.families_in(part.argument) for part in self._aggregations(name))

    def is_array(self, name: str) -> bool:
        """Return whether the values of a measure are arrays."""
        measure = self.measures.get(name)
        if measure is None or measure.kind in (*COUNTS, *REFUSED) or measure.options.get("aggregate") in COUNTS:
            return False
        if measure.kind == "formula":
            return self.model.formula(measure.argument, self.is_array).is_array
        if measure.kind not in AGGREGATIONS:
            return measure.argument != name and self.is_array(measure.argument)
        sql = self.model.expression(measure.argument)
        return "array" in self.model.families_in(measure.argument) and self.model.family_of(sql) == "array"

    def below(self, measure: MeasureDefinition) -> list[str]:
        """Return the measures that a measure is computed from."""
        if measure.kind == "formula":
            return self.model.formula(measure.argument).used
        return [measure.argument] if measure.kind not in AGGREGATIONS and measure.argument in self.measures else []

    def built_on(self, *names: str) -> Iterator[MeasureDefinition]:
        """Yield some measures with all that they are computed from."""
        for measure in map(self.measures.__getitem__, names):
            yield measure
            yield from self.built_on(*self.below(measure))

    def _aggregations(self, name: str) -> list[MeasureDefinition]:
        """Return the aggregations of columns that a measure is computed from."""
        return [part for part in self.built_on(name) if part.kind in AGGREGATIONS and part.argument != "*"]

    def _named_step(self, name: str, sql: str, comment: str) -> str:
        if sql not in self._steps:
            # DuckDB ignores the case of names, and a step hides a table with the same name.
            taken = {known.casefold() for known in (ROWS, *(step for step, _ in self._steps.values()))}
            name = f"#{name}" if name.casefold().startswith(PREFIX) else name
            names = chain([name], (f"{name} #{number}" for number in count(2)))
            self._steps[sql] = (next(candidate for candidate in names if candidate.casefold() not in taken), comment)
        return self._steps[sql][0]

    # -- helpers -------------------------------------------------------------------------------------------------------

    def _text(self, answer: str) -> str:
        steps = [
            f"-- {comment}\n{named(name)} AS (\n{_indent_step(sql)}\n)" for sql, (name, comment) in self._steps.items()
        ]
        return ("WITH\n" + ",\n".join(steps) + "\n" if steps else "") + answer

    def _filters(self, query: QueryDocument) -> tuple[NaiveCondition, ...]:
        """Return the filters of the query, with the default members of slicing hierarchies that it does not name."""
        where = query.get("where") or {}
        listed = query.get("any") or []
        assert isinstance(where, Mapping)
        assert isinstance(listed, list)
        found = [*conditions_of(self.model, where), *alternatives_of(self.model, listed)]
        for first, default in self.model.slicing.items():
            if first not in self.shown and not any(first in condition.levels for condition in found):
                sql = same(first.column, written(default))
                found.append(NaiveCondition(sql, frozenset([first]), default_of=first.hierarchy))
        return tuple(found)

    def _elsewhere(self, measures: Iterable[str]) -> set[str]:
        """Return the slicing hierarchies of which some measures read another member than the default one."""
        sliced = {first.hierarchy for first in self.model.slicing}
        return {level.hierarchy for level in self.fixed_levels(*measures)} & sliced


def defined_by(query: QueryDocument) -> dict[str, MeasureDefinition]:
    """Return the measures that a query defines."""
    define = query.get("define") or {}
    assert isinstance(define, Mapping)
    measures = {name: body for name, body in define.items() if "expression" not in body}
    if not measures:
        return {}
    read = CubeDefinition.of("question", base="rows", dimensions={}, measures=measures)
    return {measure.name: write_as_formula(measure) for measure in read.measures}


def names_in(query: QueryDocument, key: str) -> list[str]:
    """Return the names in a list of a query."""
    found = query.get(key) or []
    assert isinstance(found, Sequence)
    return [str(name) for name in found]


def _write_comment(measure: MeasureDefinition, cell: Cell) -> str:
    """Return a line that says what a step computes, and where."""
    where = " and ".join(f"{level.name} {member.sql}" for level, member in cell.members.items())
    where = f"at {where}" if where else "in total"
    return re.sub(r"\s+", " ", f"{measure.name}: {measure.kind} {measure.text}, {where}")


def _indent_step(sql: str) -> str:
    """Indent the lines of a step. A line break inside a value or a name is part of it, and stays as it is."""
    return "  " + re.sub(r"""('[^']*'|"[^"]*")|\n""", lambda found: found[1] or "\n  ", sql)
