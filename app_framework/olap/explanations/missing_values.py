"""Whether a measure without a value counts as zero in a change. An amount does; a mean or a ratio is unknown."""

from __future__ import annotations

from app_framework._internal.worklist import Worklist
from app_framework.olap.model.additivity import Additivity, Node, is_zero, list_divisors, list_operands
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
            tree = measure.expression.narrow_tree
            if not {*amounts}.isdisjoint(list_divisors(tree)) or not _vanishes(tree, amounts):
                return False
            if has_rows and not (adds_up and len(amounts) == len(measure.uses)):
                return False
            left.add(amounts)
        elif not adds_up and not (isinstance(measure, AggregateMeasure) and measure.kind in AMOUNT_KINDS):
            return False
    return True


def _vanishes(node: Node, amounts: list[str]) -> bool:
    """Return whether a part of a formula is nothing if its amounts are, unlike `amount + 100` or `amount / 0`."""
    operands = list_operands(node)
    match node.get("function_name") or node["class"]:
        case "COLUMN_REF":
            return node["column_names"][-1] in amounts
        case "CONSTANT":
            return is_zero(node) or node["literal"]["kind"] == "NULL_LITERAL"
        case "*":
            return any(_vanishes(operand, amounts) for operand in operands)
        case "/" | "//":
            return _vanishes(operands[0], amounts) and _is_divisor(operands[1])
        case "+" | "-" | "greatest" | "least":
            parts = operands
        case "OPERATOR" if node["type"] == "OPERATOR_COALESCE":
            parts = operands
        case "abs" | "ceil" | "floor" | "round" | "trunc" | "nullif" | "list_sum" | "list_extract":
            parts = operands[:1]
        case "if":
            parts = operands[1:]
        case "CASE":
            parts = [*(check["then_expr"] for check in node["case_checks"]), node["else_expr"]]
        case "CAST":
            parts = [node["child"]]
        case _:
            return False
    return all(_vanishes(part, amounts) for part in parts)


def _is_divisor(node: Node) -> bool:
    """Return whether a part of a formula is a product of lookups and of numbers other than 0."""
    operands = list_operands(node)
    match node.get("function_name") or node["class"]:
        case "COLUMN_REF":
            return True
        case "CONSTANT":
            return not _vanishes(node, [])
        case "nullif":  # the parser puts it around every divisor
            return _is_divisor(operands[0]) and is_zero(operands[1])
        case "*":
            return all(map(_is_divisor, operands))
        case _:
            return False
