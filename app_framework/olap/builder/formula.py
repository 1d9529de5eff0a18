"""Building of formulas and calculations, which use other measures. Each is built after the measures that it uses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

from app_framework._internal.tabular.datatype import BIGINT
from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.parser import Name, UnresolvedNameError
from app_framework.errors import near_matches
from app_framework.olap.builder.calculations import CalculationBuilder
from app_framework.olap.model.aggregation import ARRAY_KINDS, FORMULA, array_formula
from app_framework.olap.model.cube_model import CalculatedMeasure, FormulaMeasure, Measure, built_on
from app_framework.olap.model.definition import ConfigurationPath, CubeDefinition, MeasureDefinition
from app_framework.olap.model.expressions import ExpressionReader
from app_framework.olap.model.language import FORMS, LOOKUP, OF_EACH, PYTHON

DEPTH_MAX = 50
"""The longest chain of measures that use each other."""

WRITTEN_OUT_MAX = 100
"""The largest formula, in names, constants and operations, that is written out in the formulas that use it.

A larger one is computed in a step of its own. Otherwise formulas that use the one before twice would double each time.
"""

_SOME_NUMBER = Measure("-", "sum", "-", BIGINT, "mergeable")


class FormulaBuilder:
    """Adds the formulas and calculations of a cube to its measures, and refuses those that use themselves.

    Args:
        cube: the definitions of all measures.
        measures: the aggregates that could be built, and measures that were built before. The others are added to it.
        calculations: builds a calculation over a known measure.
    """

    def __init__(
        self,
        cube: CubeDefinition,
        measures: dict[str, Measure],
        reader: ExpressionReader,
        calculations: CalculationBuilder,
    ) -> None:
        self._definitions = {measure.name: measure for measure in cube.measures}
        self._refused = cube.refused
        self._levels = {level.name for level in cube.levels}
        self._measures = measures
        self._reader = reader
        self._calculations = calculations
        self._expressions = {
            name: measure.expression
            for name, measure in measures.items()
            if isinstance(measure, FormulaMeasure) and measure.expression is not None
        }
        self._failed: set[str] = set()
        self._depths: dict[str, int] = {}
        self._open: list[str] = []
        self._unusable: set[str] = set()
        self._names: dict[str, set[str]] = {}

    def build_all(self) -> None:
        """Add every formula and calculation."""
        for definition in self._definitions.values():
            self._build(definition)

    def _build(self, definition: MeasureDefinition) -> None:
        name = definition.name
        if name in self._measures or name in self._failed or definition.kind not in (FORMULA, *FORMS):
            return
        build = self._array if definition.kind in ARRAY_KINDS else self._calculated
        built = self._formula(definition, definition.argument) if definition.kind == FORMULA else build(definition)
        depth = 1 + max((self._depths.get(used, 0) for used in built.uses), default=0) if built else 0
        if depth > DEPTH_MAX:
            text = f"measure {name!r} builds on measures that build on others, more than {DEPTH_MAX} deep."
            self._reader.add(definition.path, "TOO_DEEP", text)
        if built is None or depth > DEPTH_MAX:
            self._failed.add(name)
        else:
            self._measures[name] = built
            self._depths[name] = depth

    def _calculated(self, definition: MeasureDefinition) -> CalculatedMeasure | None:
        if definition.kind == LOOKUP:
            return self._calculations.lookup(definition)
        if definition.kind == PYTHON:
            used = [
                self._named(definition, ("of", i), str(name)) for i, name in enumerate(_list_input_measures(definition))
            ]
            built = self._calculations.applied(definition)
            return None if None in used else built
        of = self._named(definition, (FORMS[definition.kind].measure,), definition.argument)
        # Report its other errors too. A number is accepted by every calculation, so it stands for the unknown
        # measure.
        built = self._calculations.build(definition, of or _SOME_NUMBER)
        return built if of is not None else None

    def _named(self, definition: MeasureDefinition, at: ConfigurationPath, name: str) -> Measure | None:
        """Return the measure that a definition names, None if it has a problem."""
        found: Measure | None = None
        self._open.append(definition.name)
        try:
            found = self._used(name)
        except UnresolvedNameError as error:
            path = (*definition.path[:-1], *at)
            self._reader.add(path, "UNKNOWN_MEASURE", f"{error.reason}.", error.near, word=error.word)
        self._open.pop()
        return found

    def _array(self, definition: MeasureDefinition) -> FormulaMeasure | None:
        """Build a measure over an array as the formula that it stands for."""
        kind = definition.kind
        option = ARRAY_KINDS[definition.kind]
        of = self._named(definition, (kind,), definition.argument)
        by = None
        if kind == "array_scale":
            by = self._named(definition, ("by",), str(definition.options["by"]))
        known = len(self._reader.problems)
        if of is not None and of.type.family != "array":
            text = f"{kind} needs an array; {of.name} is {of.type.name}."
            self._reader.add(definition.path, "TYPE_MISMATCH", text)
        if by is not None and not by.type.numeric:
            text = f"an array is scaled by numbers; {by.name} is {by.type.name}."
            self._reader.add((*definition.path[:-1], "by"), "TYPE_MISMATCH", text)
        if of is None or (kind == "array_scale" and by is None) or len(self._reader.problems) > known:
            return None
        return self._formula(definition, array_formula(kind, of.name, of.type, option and definition.options[option]))

    def _formula(self, definition: MeasureDefinition, text: str) -> FormulaMeasure | None:
        self._open.append(definition.name)
        read = self._reader.read(text, self._resolve, definition.path)
        self._open.pop()
        if definition.name in self._unusable:
            return None
        uses = tuple(sorted(str(key) for key in read.names)) if read else ()
        bound = read and self._reader.bind(read, self._cells(uses), definition.path)
        if not read or not bound:
            return None
        sql, kind = bound
        if kind.family == "other":
            self._reader.add(definition.path, "TYPE_MISMATCH", f"a measure cannot be of type {kind.name}.")
            return None
        self._expressions[definition.name] = read
        expression = read if sql == read.sql else None
        if expression is not None and expression.amount is not None:
            sql, kind = expression.amount
        looked_up = [used for used in uses if self._has_lookup(used)]
        return FormulaMeasure(
            definition.name, definition.kind, definition.text, kind, "derived", (), definition.caption,
            definition.format, definition.description, definition.folder, definition.visible, sql=sql, uses=uses,
            expression=expression, names=frozenset(self._names.get(definition.name, ())),
            needs=self._reader.database.expressions.write_needs(sql, looked_up) if looked_up else {},
        )  # fmt: skip

    def _has_lookup(self, name: str) -> bool:
        return any(part.kind == LOOKUP for part in built_on([name], self._measures))

    def _resolve(self, parts: tuple[str, ...]) -> Name:
        name = ".".join(parts)
        if len(parts) > 1 and name in self._definitions:
            raise UnresolvedNameError(f'a dotted name is written in double quotes: "{name}"', (quote(name),), name)
        measure = self._used(name)
        if measure is None:
            return Name(name, (name,))
        expression = self._expressions.get(name)
        if expression is not None and expression.size <= WRITTEN_OUT_MAX:
            return Name(name, expression=expression)
        return Name(name, (name,), measure.type)

    def _used(self, name: str) -> Measure | None:
        """Return a measure used by the one that is being built, None if its own problem is already reported.

        Raises:
            UnresolvedNameError: the measure does not exist, or it uses the one that is being built.
        """
        self._names.setdefault(self._open[-1], set()).add(name)
        definition = self._definitions.get(name)
        if definition is None and name not in self._refused:
            listed = (known for known in self._definitions if known.rpartition(OF_EACH)[0] not in self._definitions)
            near = near_matches(name, [*listed, *self._refused])
            reason = f"{name!r} is a level; a formula is over measures" if name in self._levels else ""
            raise UnresolvedNameError(reason or f"there is no measure {name!r}", near, name)
        if name in self._open:
            circle = " -> ".join([*self._open[self._open.index(name) :], name])
            raise UnresolvedNameError(f"the measures form a circle: {circle}")
        if definition is not None:
            self._build(definition)
        if name not in self._measures:
            self._unusable.add(self._open[-1])
        return self._measures.get(name)

    def _cells(self, uses: tuple[str, ...]) -> str:
        """Return a FROM clause with the columns that a formula reads, in their types."""
        columns = [f"CAST(NULL AS {self._measures[name].type.sql}) AS {quote(name)}" for name in uses]
        return f"FROM (SELECT {', '.join(columns)})" if columns else ""


def _list_input_measures(definition: MeasureDefinition) -> Sequence[object]:
    """Return the measures that a function receives."""
    return cast("Sequence[object]", definition.options["of"])
