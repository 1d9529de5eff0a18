"""Whether a measure without a value counts as zero in a change. An amount does; a mean or a ratio is unknown."""

from __future__ import annotations

from app_framework._internal.worklist import Worklist
from app_framework.olap.model.additivity import Additivity, list_divisors
from app_framework.olap.model.aggregation import ADDITIVE, COUNTS
from app_framework.olap.model.calculation import At, Closing, Cumulative, DateShift, Filtered, Shift, Signed
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel, FormulaMeasure
from app_framework.olap.model.language import LOOKUP

AMOUNT_KINDS = frozenset({*ADDITIVE, *COUNTS})
_SELECTING = At | Closing | Cumulative | DateShift | Filtered | Shift | Signed


def counts_as_zero(model: CubeModel, name: str, *, has_rows: bool) -> bool:
    """Return whether the null of a measure means "nothing".

    `revenue - cost` or `amount * rate` is nothing only without rows. Otherwise it lacks an operand.
    """
    additivity = Additivity(model.measures)
    left = Worklist([name])
    for used in left:
        measure = model.measures[used]
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        adds_up = any(additivity.adds_up(used, level) for level in model.levels)
        if isinstance(step, _SELECTING):
            left.add([step.of])
        elif isinstance(measure, FormulaMeasure) and measure.expression:
            amounts = [one for one in measure.uses if model.measures[one].kind != LOOKUP]
            is_ratio = not {*amounts}.isdisjoint(list_divisors(measure.expression.narrow_tree))
            if is_ratio or not amounts or (has_rows and not (adds_up and len(amounts) == len(measure.uses))):
                return False
            left.add(amounts)
        elif not adds_up and not (isinstance(measure, AggregateMeasure) and measure.kind in AMOUNT_KINDS):
            return False
    return True
