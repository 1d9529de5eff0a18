"""Levels that a query defines for itself, as expressions over levels of the cube.

With ``{"decade": {"expression": "year - year % 10"}}``, rows are grouped by decades. The expression reads only the
members of other levels. So it can be computed over single rows, over the groups of an aggregate, and over the cells
that several nodes have sent. Only ``row.amount``, the value that the measure ``amount`` aggregates, needs single rows.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.parser import AmbiguousNameError, Name, UnresolvedNameError
from app_framework.olap.builder.cube_builder import RESERVED
from app_framework.olap.calendars.membership import probe_level
from app_framework.olap.model.aggregation import COUNTS
from app_framework.olap.model.calculation import (
    Ancestor,
    AnyCalculation,
    At,
    Closing,
    Cumulative,
    DateShift,
    Lookup,
    Rank,
    Shift,
    Siblings,
)
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel, built_on, unknown_level
from app_framework.olap.model.dimension import (
    MEMBERS,
    Computed,
    Dimension,
    Hierarchy,
    Level,
    explain_bridged,
    place_of,
)
from app_framework.olap.model.expressions import ExpressionReader
from app_framework.olap.model.time_levels import decides, is_in_calendar

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.olap.model.definition import ConfigurationPath

EXPRESSION = "expression"
"""The key of a definition that makes it a level."""
ROW = "row."
"""The beginning of a name for the value that a measure has in a single row."""


class LevelComputer:
    """Reads the levels that queries define.

    Args:
        model: the model of the cube.
        database: knows the types of expressions.
        without: functions that expressions must not contain.
    """

    def __init__(self, model: CubeModel, database: Database, without: frozenset[str]) -> None:
        self._model = model
        self._database = database
        self._reader = ExpressionReader(database, without)
        self.problems = self._reader.problems

    def dimension(self, name: str, body: Mapping[str, object], path: ConfigurationPath) -> Dimension | None:
        """Return a dimension with one level, None if its definition has an error."""
        text = body.get(EXPRESSION)
        if not isinstance(text, str) or len(body) > 1:
            self._reader.add(path, "INVALID_SHAPE", 'a level is written {"expression": "year - year % 10"}.')
            return None
        if name == RESERVED or name.startswith("#") or not name.strip():
            self._reader.add(path, "RESERVED_NAME", f"the name {name!r} cannot be used.", of_key=True)
            return None
        level = self._level(name, text, (*path, EXPRESSION))
        return None if level is None else Dimension(name, (Hierarchy(name, name, (level,)),))

    def _level(self, name: str, text: str, path: ConfigurationPath) -> Level | None:
        read: dict[str, Level] = {}
        expression = self._reader.read(text, lambda parts: self._member(".".join(parts), read), path)
        if expression is None:
            return None
        if not read:
            self._reader.add(path, "COLUMN_REQUIRED", f"level {name!r} reads no other level.")
            return None
        members = (f"CAST(NULL AS {level.type.sql}) AS {quote(full)}" for full, level in read.items())
        found = self._reader.bind(expression, f"FROM (SELECT {', '.join(members)}) AS {quote(MEMBERS)}", path)
        if found is None:
            return None
        sql, kind = found
        if kind.family in ("array", "other"):
            self._reader.add(path, "TYPE_MISMATCH", f"a level cannot have members of type {kind.name}.")
            return None
        computed = Computed(sql, tuple(read.values()))
        joins = frozenset(path for level in computed.of for path in level.joins)
        over_rows = computed.over(lambda level: level.sql)
        own = Level(name, name, name, 0, kind, over_rows, joins, expression, computed=computed)
        return self._add_to_calendar(own, computed)

    def _add_to_calendar(self, level: Level, computed: Computed) -> Level:
        """Return a level as part of a calendar, if all levels that it reads are."""
        read = computed.of
        dates = {operand.date for operand in read}
        if len(dates) > 1 or "" in dates:
            return level
        timed = [operand for operand in read if operand.timed]
        level = replace(level, date=min(dates), role="computed", timed=bool(timed))
        if not timed or not all(operand.of_day for operand in read):
            return level
        of_day = computed.over(lambda operand: operand.of_day)
        probed = probe_level(self._database, level, DataType.parse("timestamp"), [of_day])
        return replace(level, timed=probed.timed, grain=probed.grain)

    def _member(self, name: str, read: dict[str, Level]) -> Name:
        """Return the column with the members of a level, and add the level to `read`."""
        found = self._model.find_levels(name)
        if not found and name.startswith(ROW):
            found = (self._read_row_values(name.removeprefix(ROW)),)
        if not found:
            raise UnresolvedNameError(*unknown_level(self._model, name), name)
        if len(found) > 1:
            choices = tuple(level.full_name for level in found)
            raise AmbiguousNameError(f"level {name!r} is ambiguous: it may be {', '.join(choices)}", choices)
        (level,) = found
        if level.derived:
            raise UnresolvedNameError(f"level {name!r} has no members of its own to compute with")
        if level.has_many:
            raise UnresolvedNameError(explain_bridged(level, "no level can be computed from it"))
        read[level.full_name] = level
        return Name(level.full_name, (MEMBERS, level.full_name), level.type)

    def _read_row_values(self, name: str) -> Level:
        """Return a level whose members are the values that a measure aggregates. No aggregate has it."""
        measure = self._model.measures.get(name)
        if not isinstance(measure, AggregateMeasure) or not has_row_values(measure):
            known = tuple(
                ROW + row_measure.name for row_measure in self._model.measures.values() if has_row_values(row_measure)
            )
            raise UnresolvedNameError(f"{name!r} is not a measure over one column of numbers on this node", known[:3])
        (argument,) = measure.arguments
        expression = self._database.expressions.read(quote(name), lambda parts: Name(parts, parts))
        return Level(name, f"#{ROW}{name}", name, 0, argument.type, argument.sql, measure.joins, expression)


def has_row_values(measure: object) -> bool:
    """Return whether a measure aggregates one number of each row, and these rows are not on other nodes."""
    if not isinstance(measure, AggregateMeasure) or measure.applications or measure.kind in COUNTS:
        return False
    return len(measure.arguments) == 1 and measure.arguments[0].type.family in ("integer", "decimal", "float")


def with_computed(model: CubeModel, dimensions: Sequence[Dimension]) -> CubeModel:
    """Return a model with computed levels, and without the measures that would be wrong beside them.

    Measures such as a rank or the value of the month before read other cells of a hierarchy. An expression over its
    levels has no place there.

    Args:
        model: the model of the cube.
        dimensions: the dimensions of the computed levels.
    """
    measures = dict(model.measures)
    unavailable = dict(model.unavailable)
    for level in (
        level for dimension in dimensions for hierarchy in dimension.hierarchies for level in hierarchy.levels
    ):
        for name, measure in measures.items():
            if not isinstance(measure, CalculatedMeasure):
                continue
            calculation = _adapt_calculation(measure.calculation, level)
            if calculation is not None:
                measures[name] = replace(measure, calculation=calculation)
                continue
            unavailable[name] = (
                f"measure {name!r} reads other cells, among which {level.expression.text} has no place; use a level of"
                " the cube instead."
            )
    for name in model.measures:
        lacking = [used.name for used in built_on([name], measures) if used.name in unavailable]
        if lacking:
            unavailable.setdefault(name, unavailable[lacking[0]])
    left = MappingProxyType({name: measure for name, measure in measures.items() if name not in unavailable})
    return replace(model, dimensions=(*model.dimensions, *dimensions), measures=left, unavailable=unavailable)


def _adapt_calculation(calculation: AnyCalculation, level: Level) -> AnyCalculation | None:
    """Return a calculation in a query with a computed level, None if it would be wrong."""
    assert level.computed is not None
    places = {place_of(operand) for operand in level.computed.of}
    if isinstance(calculation, Ancestor | At):
        rolled = {(rolled_up.dimension, rolled_up.name) for rolled_up in calculation.hierarchies}
        if not places & rolled:
            return calculation
        if isinstance(calculation, At) or not places <= rolled or (calculation.parent and not calculation.in_order):
            return None
        own = Hierarchy(level.name, level.dimension, (level,))
        return replace(calculation, hierarchies=(*calculation.hierarchies, own))
    if isinstance(calculation, Rank | Siblings):
        hierarchy = calculation.hierarchy
        return None if hierarchy and (hierarchy.dimension, hierarchy.name) in places else calculation
    if isinstance(calculation, Shift | Cumulative | Closing | DateShift):
        along = calculation.level
        if place_of(along) not in places and (not level.date or level.date != along.date):
            return calculation
        # The calendar has the level for each day. Only a way along the members that are shown has no place for it.
        path = (*calculation.coarser, along) if isinstance(calculation, Closing) else (along,)
        is_known = is_in_calendar(level, along) and (isinstance(calculation, DateShift) or decides(path, level))
        return calculation if is_known and not isinstance(calculation, Shift) else None
    if isinstance(calculation, Lookup):
        return None if any(place_of(by_level) in places for by_level, _ in calculation.by) else calculation
    return calculation
