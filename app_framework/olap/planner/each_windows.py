"""Running totals of measures with `each`, in which a joined row counts once however many cells have it. It is pure.

The cells of such a measure cannot be added: an account with events on three days is in three of them. So the window
moves inside the `per` that `each` stands for. It runs over the rows of each account, and then adds up the accounts.

A window without a start needs no cell for each account and day. It adds each account once, on its first day.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import NoReturn

from app_framework._internal.tabular.datatype import BIGINT, DOUBLE
from app_framework._internal.tabular.quoting import quote
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.model.additivity import Additivity
from app_framework.olap.model.aggregation import AGGREGATIONS, COUNT, SUM
from app_framework.olap.model.calculation import Cumulative, Filtered, Per
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, FormulaMeasure, Measure, built_on
from app_framework.olap.model.dimension import Condition
from app_framework.olap.model.language import OF_EACH
from app_framework.olap.model.time_levels import is_along

_QUOTED = re.compile(r"""'(?:[^']|'')*'|"(?:[^"]|"")*"|(?<![\w.])[^\W\d]\w*(?![\w(])""")
"""The texts and the names in the SQL of a formula."""
_COMBINED_BY = {SUM.name: SUM.name, COUNT.name: SUM.name, "min": "min", "max": "max"}
"""The aggregations whose values for the new rows of each day can be combined, each with the one that does it."""


def move_windows_inside(names: Iterable[str], known: Mapping[str, Measure]) -> Mapping[str, Measure]:
    """Return the measures of a cube, with other definitions of the running totals over `each` that some of them use.

    Raises:
        QueryError: such a window counts members, or runs along the joined rows themselves.
    """
    changed: dict[str, Measure] = {}
    for measure in built_on(names, known):
        walk = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if not isinstance(walk, Cumulative) or not counts_rows_again(walk, known):
            continue
        if walk.counts_members:
            _refuse(
                measure, "a row of `each` counts once only in a window that is a period, such as P7D, or has no end."
            )
        mover = _WindowMover(measure, walk, known)
        moved = mover.move(walk.of, ())
        changed |= {**mover.derived, measure.name: replace(moved, name=measure.name, type=measure.type)}
    return {**known, **changed} if changed else known


def counts_rows_again(walk: Cumulative, known: Mapping[str, Measure]) -> bool:
    """Return whether a window is meant over the rows of its cells, which it would not be if it added up the cells."""
    if walk.merged or walk.is_over_cells:
        return False
    parts = [*built_on([walk.of], known)]
    if not any(map(_has_each, parts)) or not all(_has_each(part) or _is_of_rows(part) for part in parts):
        return False
    return not _adds_up(walk.of, walk, known)


def replace_operands(formula: FormulaMeasure, names: Mapping[str, str]) -> FormulaMeasure:
    """Return a formula over other measures, given the new name for each one that it uses."""
    spellings = {spelling: quote(new) for old, new in names.items() for spelling in (old, quote(old))}
    rename = partial(_QUOTED.sub, lambda found: spellings.get(found[0], found[0]))
    needs = {names[name]: rename(need) for name, need in formula.needs.items()}
    return replace(formula, sql=rename(formula.sql), uses=(*names.values(),), expression=None, needs=needs)


def _adds_up(name: str, walk: Cumulative, known: Mapping[str, Measure]) -> bool:
    additivity = Additivity(known)
    return all(additivity.adds_up(name, level) for level in (*walk.coarser, walk.level))


def _refuse(measure: Measure, reason: str) -> NoReturn:
    text = f"measure {measure.name!r}: {reason} To add up the cells anyway, write `aggregate: sum`."
    raise QueryError.of([QueryProblem(INVALID_QUERY, "measures", text)])


def _has_each(measure: Measure) -> bool:
    step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    return isinstance(step, Per) and step.of.startswith(f"{measure.name}{OF_EACH}")


def _is_of_rows(measure: Measure) -> bool:
    """Return whether a measure can be computed over the rows of several cells, if those that it reads can."""
    if isinstance(measure, AggregateMeasure):
        return measure.state is not None and not measure.by_element
    return not isinstance(measure, CalculatedMeasure) or isinstance(measure.calculation, Filtered)


class _WindowMover:
    """Derives the measures of one running total.

    Attributes:
        derived: the new measures by name.
    """

    def __init__(self, measure: Measure, walk: Cumulative, known: Mapping[str, Measure]) -> None:
        self._measure = measure
        self._walk = walk
        self._known = known
        self._moved: dict[tuple[str, tuple[Condition, ...]], Measure] = {}
        self.derived: dict[str, Measure] = {}

    def move(self, name: str, conditions: tuple[Condition, ...]) -> Measure:
        """Return a measure over those rows of the window that pass some conditions."""
        if (name, conditions) not in self._moved:
            self._moved[name, conditions] = self._build(self._known[name], conditions)
        return self._moved[name, conditions]

    def _build(self, measure: Measure, conditions: tuple[Condition, ...]) -> Measure:
        if isinstance(measure, FormulaMeasure):
            names = {used: self.move(used, conditions).name for used in measure.uses}
            return self._add(replace_operands(measure, names))
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if isinstance(step, Filtered):
            return self.move(step.of, (*conditions, *step.conditions))
        if isinstance(step, Per) and not _adds_up(measure.name, self._walk, self._known):
            if any(is_along(level, self._walk.level) for level in step.levels):
                _refuse(self._measure, f"{measure.name!r} has no value over several members of its own hierarchy.")
            if self._walk.window == (None, 0) and (total := self._combine_first_days(measure, step, conditions)):
                return total
            return self._add_step(measure, "per", replace(step, of=self.move(step.of, conditions).name))
        if conditions:
            measure = self._add_step(measure, "filter", Filtered(measure.name, conditions))
        window = replace(self._walk, of=measure.name, merged=step is None, is_over_cells=step is not None)
        return self._add_step(measure, "cumulative", window)

    def _combine_first_days(self, measure: Measure, per: Per, conditions: tuple[Condition, ...]) -> Measure | None:
        """Return a running total from the first day of each joined row, None if its aggregation needs them all."""
        if per.aggregation.name in _COMBINED_BY:
            return self._add_first_days(measure, per, conditions)
        sum_type = SUM.result(self._known[per.of].type)
        if per.aggregation.name != "avg" or measure.type != DOUBLE or sum_type is None:
            return None
        total = self._add_first_days(replace(measure, type=sum_type), replace(per, aggregation=SUM), conditions)
        count = self._add_first_days(replace(measure, type=BIGINT), replace(per, aggregation=COUNT), conditions)
        sql = f"CAST({quote(total.name)} AS DOUBLE) / nullif({quote(count.name)}, 0)"
        uses = total.name, count.name
        return self._add(FormulaMeasure("", "formula", measure.text, DOUBLE, "derived", sql=sql, uses=uses))

    def _add_first_days(self, measure: Measure, per: Per, conditions: tuple[Condition, ...]) -> Measure:
        """Return the running total of the joined rows that are new in each cell."""
        value = self._known[per.of]
        if conditions:
            value = self._add_step(value, "filter", Filtered(value.name, conditions))
        first_in = replace(self._walk, of=value.name)
        kind = COUNT.name if per.aggregation.name == COUNT.name else "per"  # a count of nothing is 0
        new = self._add_step(measure, kind, replace(per, of=value.name, first_in=first_in))
        aggregation = AGGREGATIONS[_COMBINED_BY[per.aggregation.name]]
        window = replace(self._walk, of=new.name, aggregation=aggregation, is_over_cells=True, valued_by=value.name)
        return self._add_step(measure, "cumulative", window)

    def _add_step(self, of: Measure, kind: str, calculation: Per | Filtered | Cumulative) -> Measure:
        return self._add(CalculatedMeasure("", kind, of.text, of.type, "derived", calculation=calculation))

    def _add(self, measure: Measure) -> Measure:
        named = replace(measure, name=f"#window {len(self.derived)} {self._measure.name}")
        self.derived[named.name] = named
        return named
