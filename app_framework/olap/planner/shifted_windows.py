"""Running totals of a shift by months, computed as the shift of a running total. It is pure.

Months differ in length, so the daily values of such a shift lack some days and repeat others: no day of the next year
reads 29 February. The shift of a running total has each day once.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import NoReturn

from app_framework._internal.worklist import Worklist
from app_framework.olap.model.aggregation import SUM
from app_framework.olap.model.calculation import Cumulative, DateShift, Filtered
from app_framework.olap.model.cube_model import CalculatedMeasure, FormulaMeasure, Measure, built_on, uses_of
from app_framework.olap.model.dimension import Level
from app_framework.olap.model.merged_windows import is_merged, is_of_rows
from app_framework.olap.model.time_levels import UNIT_MONTHS, find_length, is_date
from app_framework.olap.planner.derivations.demand import list_calculations, refuse_measures
from app_framework.olap.planner.each_windows import replace_operands
from app_framework.olap.planner.look_back_filters import Walk


def shift_running_totals(names: Iterable[str], known: Mapping[str, Measure]) -> Mapping[str, Measure]:
    """Return the measures of a cube, with other definitions of such running totals.

    Raises:
        QueryError: the shift of the running total would be another number.
    """
    names = tuple(names)
    while True:  # one that is rewritten is itself a shift for the running totals over it
        if not any(isinstance(step, DateShift) for step in list_calculations(built_on(names, known))):
            return known
        found = next((measure for measure in built_on(names, known) if _adds_shifted_days(measure, known)), None)
        if found is None:
            return known
        known = {**known, **_ShiftMover(found, known).derive()}


def _adds_shifted_days(measure: Measure, known: Mapping[str, Measure]) -> bool:
    walk = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    if not isinstance(walk, Cumulative) or walk.is_over_cells or walk.counts_members or not is_date(walk.level):
        return False
    return _has_shift(walk.of, walk.level, known)


def _has_shift(name: str, level: Level, known: Mapping[str, Measure]) -> bool:
    """Return whether a measure reads the days some months away, not counting those inside other measures along time."""
    left = Worklist([name])
    for measure in map(known.__getitem__, left):
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if isinstance(step, DateShift) and step.period and step.period.months and step.level == level:
            return True
        if not isinstance(step, Walk):
            left.add(uses_of(measure))
    return False


class _ShiftMover:
    """Moves the window of one running total inside the formulas, filters and shifts of its measure."""

    def __init__(self, measure: Measure, known: Mapping[str, Measure]) -> None:
        assert isinstance(measure, CalculatedMeasure)
        assert isinstance(measure.calculation, Cumulative)
        self._measure = measure
        self._walk = measure.calculation
        self._known = known
        self._derived: dict[str, Measure] = {}

    def derive(self) -> dict[str, Measure]:
        """Return the running total under its own name, and the new measures that it is computed from."""
        own = self._measure
        moved = self._move(self._walk.of)
        if isinstance(moved, FormulaMeasure):
            moved = replace(moved, sql=own.type.write_cast(moved.sql))
        return {**self._derived, own.name: replace(moved, name=own.name, type=own.type)}

    def _move(self, name: str) -> Measure:
        """Return a measure over the window."""
        own_name = f"#{len(name)} {name} over {self._measure.name}"
        if own_name not in self._derived:
            measure = self._known[name]
            kind = SUM.result(measure.type) or measure.type
            self._derived[own_name] = replace(self._build(measure), name=own_name, type=kind)
        return self._derived[own_name]

    def _build(self, measure: Measure) -> Measure:
        if not _has_shift(measure.name, self._walk.level, self._known):
            window = replace(self._walk, of=measure.name, merged=is_merged(measure.name, self._known))
            return replace(self._measure, calculation=window)
        if isinstance(measure, FormulaMeasure):
            if not all(map(self._is_operand, measure.uses)):
                self._refuse()
            return replace_operands(measure, {used: self._move(used).name for used in measure.uses})
        assert isinstance(measure, CalculatedMeasure)
        step = measure.calculation
        if not isinstance(step, Filtered | DateShift) or (isinstance(step, DateShift) and not self._commutes(step)):
            self._refuse()
        return replace(measure, calculation=replace(step, of=self._move(step.of).name))

    def _is_operand(self, name: str) -> bool:
        """Return whether an operand of a formula has a value for a whole window. A daily rate has none."""
        return _has_shift(name, self._walk.level, self._known) or all(map(is_of_rows, built_on([name], self._known)))

    def _commutes(self, shift: DateShift) -> bool:
        """Return whether the shifted window begins where the window of the shifted day does.

        A shift that looks ahead would also add the first months of the calendar, which no day reads.
        """
        assert shift.period is not None
        if shift.period.months < 0:
            return False
        if self._walk.partition is None:
            return True
        months = _count_months(self._walk.partition)
        return bool(months) and not shift.period.days and not shift.period.months % months

    def _refuse(self) -> NoReturn:
        raise refuse_measures(
            f"measure {self._measure.name!r}: months differ in length, so the daily values of {self._walk.of!r} lack"
            " some days and repeat others. Take the `date_shift` of a running total, or write `aggregate: sum`."
        )


def _count_months(level: Level) -> int:
    """Return the number of months in each member of a level, 0 if they differ or are unknown."""
    length = find_length(level) or level.length
    return UNIT_MONTHS.get(level.part[0] if level.part else level.unit) or (length.months if length else 0)
