"""The search for the last day on which a measure with lookups has a value. It is pure.

The search reads the whole cube, so a missing rate must not fail it. A day that lacks only a rate counts as one with a
value, and the query is refused if it reads that day.
"""

from __future__ import annotations

from dataclasses import replace

from app_framework._internal.tabular.datatype import BIGINT
from app_framework.olap.model.aggregation import AGGREGATIONS
from app_framework.olap.model.calculation import Filtered, LastMember, Lookup, Per
from app_framework.olap.model.cube_model import CalculatedMeasure, FormulaMeasure, Measure
from app_framework.olap.model.time_levels import is_in_calendar
from app_framework.olap.planner.derivations.demand import Demand
from app_framework.olap.planner.reach import list_calculated_operands

MARKER = "#valued "
"""The beginning of the names of measures that are 1 where another one has a value, or would have with its lookups."""
_NEEDING_ONE_VALUE = ("sum", "avg", "min", "max")


def search_with_lookups(demand: Demand, last: LastMember) -> tuple[Demand, LastMember]:
    """Return the last member of a balance. `amount * rate` has values by currency, but none in total."""
    steps = (operand.calculation for operand in list_calculated_operands(last.base, demand.known))
    levels = {level: None for step in steps if isinstance(step, Lookup) for level, _ in step.by}
    demand, base = mark_values(demand, last.base)
    if lacking := [level for level in levels if level not in last.own and not is_in_calendar(level, last.level)]:
        count = demand.copy_measure(f"#cells {demand.name}", Per(base, (*lacking,), AGGREGATIONS["count"]))
        demand, base = demand.with_derived(replace(count, kind="count", type=BIGINT)), count.name
    return demand, replace(last, base=base)


def mark_values(demand: Demand, name: str) -> tuple[Demand, str]:
    """Return the marker of a measure, or the measure itself if no formula in it can be marked."""
    measure = demand.known[name]
    marker: Measure
    if isinstance(measure, FormulaMeasure) and measure.needs:
        marker = replace(measure, sql=f"CASE WHEN ({measure.sql}) IS NOT NULL THEN 1 END", expression=None)
    elif isinstance(measure, CalculatedMeasure) and isinstance(step := measure.calculation, Filtered | Per):
        demand, of = mark_values(demand, step.of)
        if of == step.of or (isinstance(step, Per) and step.aggregation.name not in _NEEDING_ONE_VALUE):
            return demand, name
        step = replace(step, aggregation=AGGREGATIONS["max"]) if isinstance(step, Per) else step
        marker = replace(measure, calculation=replace(step, of=of))
    else:
        return demand, name
    return demand.with_derived(replace(marker, name=MARKER + name, type=BIGINT)), MARKER + name
