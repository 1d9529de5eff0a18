"""One number as one naive SQL statement: every measure is computed from the rows of its cell, again and again.

    WITH
    -- distance = sum distance; carrier 'UA'
    distance AS (SELECT sum(distance) FROM rows WHERE carrier = 'UA'),
    -- distance #2 = sum distance; all rows
    "distance #2" AS (SELECT sum(distance) FROM rows),
    -- part = share distance; carrier 'UA'
    part AS (SELECT (FROM distance) / nullif((FROM "distance #2"), 0))
    SELECT (FROM part) AS answer

Each step is a number on its own. Nothing is joined, so no row can be lost or counted twice. The meaning of each measure
is written from the documentation of the measure language; no code of the planner is used.
"""

# ruff: noqa: S608 - names are quoted, values are written as literals

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, count
from typing import Any, cast

from app_framework.olap.model.definition import CubeDefinition, MeasureDefinition
from app_framework.verify.aggregations import AGGREGATIONS, NotVerifiedError
from app_framework.verify.calendar import NaivePeriod, start_of
from app_framework.verify.cell import Cell, LevelMember
from app_framework.verify.conditions import NaiveCondition, alternatives_of, conditions_of, same, written
from app_framework.verify.naive_model import NaiveLevel, NaiveModel
from app_framework.verify.names import ROWS, named
from app_framework.verify.words import REFUSED, WORDS

Question = Mapping[str, object]
"""A query as its JSON document."""


class NaiveStatement:
    """The steps of one number, or of the same measure for all cells of an answer.

    Args:
        model: the names of the cube.
        question: the query that the number belongs to.

    Attributes:
        measures: the measures of the cube and of the question.
        read: the conditions of all rows that the steps read.
    """

    def __init__(self, model: NaiveModel, question: Question) -> None:
        self.model = model
        self.measures = {**model.measures, **defined_by(question)}
        self.read: set[str] = set()
        self.asked = names_in(question, "measures")
        self.filters = self._filters(question)
        self._steps: dict[str, tuple[str, str]] = {}
        self._tables = 0
        self._cells: list[Cell] = []

    # -- the statements ------------------------------------------------------------------------------------------------

    def number(self, measure: str, members: Mapping[NaiveLevel, object]) -> str:
        """Return the statement for a measure at one cell."""
        cell = Cell({level: LevelMember(written(member)) for level, member in members.items()}, self.filters)
        return self._text(f"SELECT {self.value(measure, cell)} AS answer")

    def column(self, measure: str, levels: Sequence[NaiveLevel]) -> str:
        """Return the statement for a measure at all cells of an answer: their members, and then the numbers."""
        table, cell = self.cells(Cell({}, self.filters), levels, self.asked, alias="cell")
        return self._text(f"SELECT cell.*, {self.value(measure, cell)} AS answer\nFROM {table}")

    def members(self, levels: Sequence[NaiveLevel]) -> str:
        """Return the statement for the members of all cells of an answer."""
        return f"FROM {self.cells(Cell({}, self.filters), levels, self.asked)[0]}"

    def common(
        self, question: Question, cell: Mapping[NaiveLevel, object]
    ) -> tuple[dict[str, object], dict[str, object]]:
        """Return the filters of the question, and the members of a cell, that all rows pass which the steps read."""
        where = question.get("where") or {}
        assert isinstance(where, Mapping)
        if any(each.rows != ROWS for each in self._cells):
            return {}, {}
        filters = {name: conditions_of(self.model, {name: wanted})[0] for name, wanted in where.items()}
        return (
            {name: where[name] for name, one in filters.items() if all(one in each.filters for each in self._cells)},
            {
                level.full_name: member
                for level, member in cell.items()
                if all(each.members.get(level) == LevelMember(written(member)) for each in self._cells)
            },
        )

    # -- what the words of the measure language use --------------------------------------------------------------------

    def value(self, name: str, cell: Cell) -> str:
        """Return a measure at a cell as SQL: a step if it is one cell, otherwise a subquery."""
        measure = self.measures.get(name)
        if measure is None:
            raise NotVerifiedError(f"there is no measure {name!r}")
        word = WORDS.get(measure.kind)
        if word is None:
            raise NotVerifiedError(REFUSED.get(measure.kind, f"`{measure.kind}` has no naive statement"))
        sql = word(self, measure, cell)
        return self.step(name, sql, _comment(measure, cell)) if cell.is_constant else f"({sql})"

    def step(self, name: str, sql: str, comment: str) -> str:
        """Return the result of a step. Equal steps are written once."""
        return f"(FROM {named(self._named_step(name, sql, comment))})"

    def rows(self, cell: Cell, *, fixed: bool = True) -> str:
        """Return the rows of a cell: everything else is built on it."""
        conditions = [each.sql for each in (*cell.filters, *(cell.fixed if fixed else ()))]
        members = {member.of(level.column): member.is_constant for level, member in cell.members.items()}
        self._cells.append(cell if fixed else replace(cell, fixed=()))
        constant = [*(sql for sql, is_constant in members.items() if is_constant), *conditions]
        self.read.add(" AND ".join(constant) or "true")
        where = " AND ".join([*members, *conditions])
        return f"FROM {table_named(cell.rows)}" + (f"\nWHERE {where}" if where else "")

    def cells(
        self, cell: Cell, levels: Iterable[NaiveLevel], measures: Iterable[str], alias: str = ""
    ) -> tuple[str, Cell]:
        """Return a table of the cells with rows that lie within one and also show some levels, and one of these cells.

        A cell that has only rows of another scenario is there if one of the measures reads this scenario.
        """
        levels = tuple(levels)
        if not alias:
            self._tables += 1
            alias = "other" if self._tables == 1 else f"other{self._tables}"
        shown = self.with_slices(cell, measures)
        columns = ", ".join(level.column for level in levels) or "1 AS one"
        table = f"(SELECT DISTINCT {columns} {self.rows(shown, fixed=False)}) AS {alias}"
        members = {level: LevelMember(f"{alias}.{level.column}", is_value=False, is_constant=False) for level in levels}
        return table, cell.at(members)

    def ignoring(self, measure: MeasureDefinition, cell: Cell) -> Cell:
        """Return the cell without the filters of the question that a measure ignores."""
        names = measure.options.get("ignore") or ()
        assert isinstance(names, Sequence)
        ignored = {level for name in names for level in self.model.levels_in(str(name))}
        return cell.filtered(lambda each: not each.levels <= ignored) if ignored else cell

    def with_slices(self, cell: Cell, measures: Iterable[str]) -> Cell:
        """Return the cell without the default member of a slicing hierarchy if a measure reads another one."""
        return cell.without_default(self._elsewhere(measures))

    def exists(self, cell: Cell, of: str) -> str:
        """Return the condition that a cell has rows that a measure may read."""
        return f"EXISTS ({self.rows(self.with_slices(cell, [of]))})"

    def only_where_shown(self, of: str, cell: Cell, sql: str) -> str:
        """Return a measure that compares or combines cells, without those cells that only another measure shows.

        Such a cell has rows only in another scenario.
        """
        if not cell.members or self._elsewhere(self.asked) <= self._elsewhere([of]):
            return sql
        shown = self.rows(self.with_slices(cell, [of]), fixed=False)
        return f"SELECT ({sql})\nWHERE EXISTS ({shown})"

    def fixed_levels(self, *names: str) -> set[NaiveLevel]:
        """Return the levels of which `filter` and `at` within some measures select members."""
        fixing = [measure for measure in self._built_on(*names) if measure.kind in ("filter", "at")]
        chosen: list[Mapping[str, object]] = []
        for options in (cast("Mapping[str, Any]", measure.options) for measure in fixing):
            chosen += [options.get("where", {}), options.get("members", {}), *options.get("any", ())]
        return {level for names_of in chosen for name in names_of for level in self.model.levels_in(name)}

    def is_aggregation(self, name: str) -> bool:
        """Return whether a measure can be computed from any rows: an aggregation, or a formula or filter over some."""
        return all(measure.kind in (*AGGREGATIONS, "formula", "filter") for measure in self._built_on(name))

    def looks_along_time(self, name: str) -> bool:
        """Return whether a measure reads cells before or after its own."""
        moving = ("shift", "cumulative", "closing", "date_shift")
        return any(measure.kind in moving for measure in self._built_on(name))

    def reads(self, name: str, column: str) -> bool:
        """Return whether a measure aggregates a column."""
        read = [(measure.argument, str(measure.options.get("by", "1"))) for measure in self._aggregations(name)]
        return any(column in self.model.columns_in(each) for pair in read for each in pair)

    def reads_doubles(self, name: str) -> bool:
        """Return whether a measure is computed from a column of doubles."""
        return any("float" in self.model.families_in(measure.argument) for measure in self._aggregations(name))

    def moved_rows(self, level: NaiveLevel, by: NaivePeriod, cell: Cell) -> str:
        """Return the table in which each row counts one period later, but not after the last member with rows."""
        day, model = level.date, self.model
        dated = {each.column for each in model.levels.values() if each.date == day}
        computed = {column: sql for column, sql in model.computed.items() if column in dated}
        kept = f" EXCLUDE ({', '.join(computed)})" if computed else ""
        again = "".join(f", {sql} AS {column}" for column, sql in computed.items())
        place = start_of(level, Cell({each: LevelMember(each.column) for each in model.path(level)}))
        end, sign = ("max", "<=") if by.is_later else ("min", ">=")
        column = model.columns[day].type
        kind = "DATE" if column is not None and column.family == "date" else "TIMESTAMP"
        moved = f"SELECT * REPLACE (CAST({by.after(day)} AS {kind}) AS {day}) FROM {table_named(cell.rows)}"
        known = self.rows(replace(cell, rows=ROWS).fixed_by(NaiveCondition(f"{day} IS NOT NULL", frozenset())))
        return self._named_step(
            f"{cell.rows} later",
            f"FROM (SELECT *{kept}{again} FROM ({moved}))\n"
            f"WHERE {day} IS NOT NULL AND {place} {sign} (SELECT {end}({place}) {known})",
            f"each row counts {by.after('its date')}",
        )

    def below(self, measure: MeasureDefinition) -> list[str]:
        """Return the measures that a measure is computed from."""
        if measure.kind == "formula":
            return self.model.formula(measure.argument)[1]
        return [measure.argument] if measure.kind not in AGGREGATIONS and measure.argument in self.measures else []

    def _built_on(self, *names: str) -> Iterator[MeasureDefinition]:
        """Yield some measures with all that they are computed from."""
        for measure in map(self.measures.__getitem__, names):
            yield measure
            yield from self._built_on(*self.below(measure))

    def _aggregations(self, name: str) -> list[MeasureDefinition]:
        """Return the aggregations of columns that a measure is computed from."""
        return [each for each in self._built_on(name) if each.kind in AGGREGATIONS and each.argument != "*"]

    def _named_step(self, name: str, sql: str, comment: str) -> str:
        if sql not in self._steps:
            # DuckDB ignores the case of names, and a step hides a table with the same name.
            taken = {known.casefold() for known in (ROWS, *(step for step, _ in self._steps.values()))}
            names = chain([name], (f"{name} #{number}" for number in count(2)))
            self._steps[sql] = (next(each for each in names if each.casefold() not in taken), comment)
        return self._steps[sql][0]

    # -- helpers -------------------------------------------------------------------------------------------------------

    def _text(self, answer: str) -> str:
        steps = [
            f"-- {comment}\n{named(name)} AS (\n{_indented(sql)}\n)" for sql, (name, comment) in self._steps.items()
        ]
        return ("WITH\n" + ",\n".join(steps) + "\n" if steps else "") + answer

    def _filters(self, question: Question) -> tuple[NaiveCondition, ...]:
        """Return the filters of the question, with the default members of slicing hierarchies that it does not name."""
        where, listed = question.get("where") or {}, question.get("any") or []
        assert isinstance(where, Mapping)
        assert isinstance(listed, list)
        found = [*conditions_of(self.model, where), *alternatives_of(self.model, listed)]
        named_levels = {self.model.level(name) for name in names_in(question, "levels")}
        for first, default in self.model.slicing.items():
            if first not in named_levels and not any(first in each.levels for each in found):
                sql = same(first.column, written(default))
                found.append(NaiveCondition(sql, frozenset([first]), default_of=first.hierarchy))
        return tuple(found)

    def _elsewhere(self, measures: Iterable[str]) -> set[str]:
        """Return the slicing hierarchies of which some measures read another member than the default one."""
        sliced = {first.hierarchy for first in self.model.slicing}
        return {level.hierarchy for level in self.fixed_levels(*measures)} & sliced


def table_named(rows: str) -> str:
    """Return the name of a table with rows as SQL."""
    return ROWS if rows == ROWS else named(rows)


def defined_by(question: Question) -> dict[str, MeasureDefinition]:
    """Return the measures that a question defines."""
    define = question.get("define") or {}
    assert isinstance(define, Mapping)
    if not define:
        return {}
    if any("expression" in body for body in define.values()):
        raise NotVerifiedError("a level that a question defines")
    read = CubeDefinition.of("question", base="rows", dimensions={}, measures=dict(define))
    return {measure.name: measure for measure in read.measures}


def names_in(question: Question, key: str) -> list[str]:
    """Return the names in a list of a question."""
    found = question.get(key) or []
    assert isinstance(found, Sequence)
    return [str(name) for name in found]


def _comment(measure: MeasureDefinition, cell: Cell) -> str:
    """Return a line that says what a step computes, and where."""
    where = " and ".join(f"{level.name} {member.sql}" for level, member in cell.members.items())
    where = f"at {where}" if where else "in total"
    return re.sub(r"\s+", " ", f"{measure.name}: {measure.kind} {measure.text}, {where}")


def _indented(sql: str) -> str:
    """Indent the lines of a step. A line break inside a value or a name is part of it, and stays as it is."""
    return "  " + re.sub(r"""('[^']*'|"[^"]*")|\n""", lambda found: found[1] or "\n  ", sql)
