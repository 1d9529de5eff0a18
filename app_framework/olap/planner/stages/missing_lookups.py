"""Refuses to combine cells of which one has lost its amount because a lookup finds no row. It is pure.

A cell that shows `amount * rate` without a rate is null, which anybody can see. A sum of such cells would just be too
small, and a top list would lack them. So a formula is checked if the query aggregates it or chooses cells by it, unless
it says itself what a missing value means. Otherwise it is null, also if it has `greatest` or `case`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.worklist import Worklist
from app_framework.database.expressions.needed_values import NEVER, write_any
from app_framework.olap.model.aggregation import COUNT, FORMULA
from app_framework.olap.model.calculation import Closing, Cumulative, ExtremeMember, Lookup, Per, Rank, Shift, Siblings
from app_framework.olap.model.calendar import TIMES
from app_framework.olap.model.cube_model import (
    AggregateMeasure,
    CalculatedMeasure,
    FormulaMeasure,
    Measure,
    built_on,
    uses_of,
)
from app_framework.olap.model.language import LOOKUP
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, CuboidView
from app_framework.olap.planner.derivations.demand import list_calculations
from app_framework.olap.planner.derivations.valued_days import MARKER
from app_framework.olap.planner.reach import is_arithmetic
from app_framework.olap.planner.stages.columns import write_numbers

NO_ROW = "a lookup finds no value for some amounts, which would be left out"
"""The beginning of the reason of the error. The rest names members."""


class LookupCheck:
    """Writes the checks for the formulas of one plan. `choosing` are the measures by which cells are chosen."""

    def __init__(self, plan: CalculationPlan, choosing: Iterable[str]) -> None:
        self._plan = plan
        self._aggregated: set[str] = set()  # the measures whose null would vanish in an aggregate
        if plan.lookups:
            for measure in built_on((name for _, name in plan.required), plan.known):
                if _skips_nulls(measure) and not self._counts_values(measure):
                    self._note_aggregated(uses_of(measure)[0])
            for name in choosing:
                self._note_aggregated(name)

    def _counts_values(self, measure: Measure) -> bool:
        """Return whether a measure counts the cells with a value, so that leaving out the others is its purpose.

        One that counts the cells which pass a condition needs all of them.
        """
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if not isinstance(step, Per | Cumulative | Siblings) or step.aggregation.name != COUNT.name:
            return False
        return not any(map(_may_hide_null, self._plan.list_parts(step.of)))

    def _note_aggregated(self, name: str) -> None:
        if name in self._aggregated:
            return
        self._aggregated.add(name)
        measure = self._plan.measure(name)
        if isinstance(measure, FormulaMeasure):
            for formula in self._list_formulas(measure):
                for operand in formula.needs:
                    if not isinstance(self._plan.measure(operand), FormulaMeasure):
                        self._note_aggregated(operand)
        elif isinstance(measure, CalculatedMeasure) and not self._counts_values(measure):
            for used in measure.uses:
                self._note_aggregated(used)

    def _list_formulas(self, formula: FormulaMeasure) -> Iterator[FormulaMeasure]:
        """Yield a formula, and those through which it needs lookups. They were too long to be written out in it."""
        left = Worklist([formula.name])
        for part in map(self._plan.measure, left):
            if isinstance(part, FormulaMeasure):
                yield part
                left.add(part.needs)

    def _list_operands(self, view: CuboidView, formula: FormulaMeasure) -> Iterator[Measure]:
        """Yield the measures in the cells that a formula is computed from, other than formulas."""
        left = Worklist(formula.uses)
        for part in map(self._plan.measure, left):
            if isinstance(part, FormulaMeasure):
                left.add(part.uses)
            elif (view, part.name) in self._plan.required:
                yield part

    def write_checked(self, view: CuboidView, formula: FormulaMeasure) -> str:
        """Write a formula, with an error in the cells where it has an amount and needs a lookup without value."""
        is_marker = formula.name.startswith(MARKER)
        is_refused = formula.name in self._aggregated
        if not formula.needs or not (is_marker or is_refused or (self._plan.lookups and _may_hide_null(formula))):
            return formula.sql
        operands = [*self._list_operands(view, formula)]
        amounts = [operand for operand in operands if self._reads_facts(operand)]
        has_amount = " OR ".join(map(_write_has_amount, amounts))
        groupings = sorted(self._plan.required_at(view, formula.name))  # at the others, operands may be left null
        checks = []
        for factor in operands:
            is_number = factor.type.numeric or factor.type.family == "array"
            if amounts and is_number and factor not in amounts and (need := self._write_need(formula, factor)) != NEVER:
                for is_missing, reason in self._write_missing(view.cuboid, factor, groupings):
                    is_lost = f"CASE WHEN {is_missing} AND ({has_amount}) THEN {need} END"
                    checks.append(f"WHEN {is_lost} THEN {'1' if is_marker else reason if is_refused else 'NULL'}")
        return f"CASE {' '.join(checks)} ELSE {formula.sql} END" if checks else formula.sql

    def write_checked_result(self, view: CuboidView, function: CalculatedMeasure) -> str:
        """Write the result of a Python function with the same check. Only a null shows that it needed a lookup."""
        result = quote(function.name)
        needs = dict.fromkeys(function.uses, f"{result} IS NULL")
        formula = FormulaMeasure(
            function.name, "", "", function.type, "derived", sql=result, uses=(*needs,), needs=needs
        )
        return self.write_checked(view, formula)

    def _write_need(self, formula: FormulaMeasure, factor: Measure) -> str:
        """Write the condition that a formula needs a measure, itself or through other formulas."""
        needs = [formula.needs.get(factor.name, NEVER)]
        for name, need in formula.needs.items():
            if isinstance(operand := self._plan.measure(name), FormulaMeasure):
                # The choices among deeper formulas are left out, because the number of paths can double with each.
                inner = write_any(part.needs.get(factor.name, NEVER) for part in self._list_formulas(operand))
                needs.append(NEVER if inner == NEVER else f"CASE WHEN {need} THEN {inner} END")
        return write_any(needs)

    def _reads_facts(self, measure: Measure) -> bool:
        return any(isinstance(part, AggregateMeasure) for part in self._plan.list_parts(measure.name))

    def _write_missing(self, cuboid: Cuboid, factor: Measure, groupings: Sequence[int]) -> Iterator[tuple[str, str]]:
        """Yield the condition that the lookups of a measure find nothing, with its error, if the cells can tell.

        In cells that lack one of its levels a lookup is always null, and so is every aggregate of them.
        """
        lookups = [step for step in list_calculations(self._plan.list_parts(factor.name)) if isinstance(step, Lookup)]
        needed = {
            level.full_name
            for lookup in lookups
            for level, column in lookup.by
            if column.name != lookup.latest or level.type.family not in TIMES
        }
        showing = [one for one in groupings if needed <= {key.level.full_name for _, key in cuboid.shown(one)}]
        if not showing or not lookups:
            return
        keys = {key.level.full_name: key for key in cuboid.keys}
        read = dict.fromkeys(level.full_name for lookup in lookups for level, _ in lookup.by)
        members = ", ', ', ".join(
            f"{literal(f'{key.level.name} ')}, coalesce(CAST({quote(key.name)} AS VARCHAR), 'null')"
            for key in filter(None, map(keys.get, read))
        )
        tables = " or ".join(sorted({lookup.table for lookup in lookups}))
        start = literal(f"{NO_ROW}: {factor.name} is null{' for ' if members else ''}")
        other_cause = "" if factor.kind == LOOKUP else " A lookup is also null on a day without facts of that member."
        end = literal(
            f". Add the row to table {tables}, or say what is meant with `coalesce` or"
            f" `case when {factor.name} is not null then … end`.{other_cause}"
        )
        is_missing = f"{quote(GROUPING)} IN ({write_numbers(showing)}) AND {quote(factor.name)} IS NULL"
        yield is_missing, f"error(concat({', '.join(filter(None, [start, members, end]))}))"


def _skips_nulls(measure: Measure) -> bool:
    """Return whether a measure combines or chooses among the values of cells, and passes over those without one."""
    step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    if isinstance(step, Cumulative | Closing):
        return not step.merged
    if isinstance(step, Per):
        return not step.picked
    if isinstance(step, Shift):
        return not step.strict
    return isinstance(step, Siblings | ExtremeMember | Rank)


def _may_hide_null(measure: Measure) -> bool:
    """Return whether a measure is a formula of the user that does more with its operands than arithmetic."""
    is_written = measure.kind == FORMULA and not measure.name.startswith("#")
    return isinstance(measure, FormulaMeasure) and is_written and not is_arithmetic(measure)


def _write_has_amount(measure: Measure) -> str:
    """Write the condition that a cell has something to convert. A closed account needs no rate."""
    return f"{quote(measure.name)} {'<> 0' if measure.type.numeric else 'IS NOT NULL'}"
