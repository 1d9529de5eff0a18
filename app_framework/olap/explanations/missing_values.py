"""Whether a measure without a value counts as zero in a change. An amount does; a mean or a ratio is unknown."""

from __future__ import annotations

from app_framework._internal.worklist import Worklist
from app_framework.olap.model.additivity import Additivity, list_divisors
from app_framework.olap.model.aggregation import ADDITIVE, COUNTS
from app_framework.olap.model.calculation import At, Closing, Cumulative, DateShift, Filtered, Shift, Signed
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel, FormulaMeasure

AMOUNT_KINDS = frozenset({*ADDITIVE, *COUNTS})
_SELECTING = At | Closing | Cumulative | DateShift | Filtered | Shift | Signed


def counts_as_zero(model: CubeModel, name: str, *, has_rows: bool) -> bool:
    """Return whether the null of a measure means "nothing".

    A formula such as `revenue - cost` is nothing only without rows. With rows, one of its operands is missing.
    """
    additivity = Additivity(model.measures)
    left = Worklist([name])
    for used in left:
        measure = model.measures[used]
        if any(additivity.adds_up(used, level) for level in model.levels):
            continue
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, _SELECTING):
            left.add([measure.calculation.of])
        elif isinstance(measure, FormulaMeasure) and measure.expression and not has_rows:
            if list_divisors(measure.expression.narrow_tree):
                return False
            left.add(measure.uses)
        elif not isinstance(measure, AggregateMeasure) or measure.kind not in AMOUNT_KINDS:
            return False
    return True
