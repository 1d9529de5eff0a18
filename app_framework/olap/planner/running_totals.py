"""Running totals whose value in a cell does not depend on the other cells that a query has. It is pure.

A query may read such a total at the end of each month, and at the end of the month before. One window then serves both,
and the earlier month needs no cells of its own.
"""

from __future__ import annotations

from collections.abc import Mapping

from app_framework._internal.worklist import Worklist
from app_framework.olap.model.aggregation import SUM
from app_framework.olap.model.calculation import AnyCalculation, Cumulative
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, FormulaMeasure, Measure
from app_framework.olap.model.dimension import Level
from app_framework.olap.model.time_levels import is_along


def is_running_total(calculation: AnyCalculation, known: Mapping[str, Measure]) -> bool:
    """Return whether a calculation aggregates the rows of a window along time, which empty cells do not change."""
    if not isinstance(calculation, Cumulative) or not calculation.level.date:
        return False
    if calculation.counts_members or calculation.kept:
        return False
    is_sum = calculation.aggregation.name == SUM.name and isinstance(known[calculation.of], AggregateMeasure)
    return calculation.merged or is_sum


def has_only_running_totals(name: str, known: Mapping[str, Measure], way: Level) -> bool:
    """Return whether a measure is a running total along the calendar of a level, or a formula over such totals."""
    left = Worklist([name])
    for measure in map(known.__getitem__, left):
        if isinstance(measure, FormulaMeasure):
            left.add(measure.uses)
            continue
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if not (isinstance(step, Cumulative) and is_running_total(step, known) and is_along(way, step.level)):
            return False
    return True
