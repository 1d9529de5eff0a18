"""ClickHouse's SQL for floating-point numbers as DuckDB orders them.

In DuckDB, NaN equals itself and is greater than all numbers, and both zeros are one value. ClickHouse returns false for
comparisons with NaN, skips it in extremes and quantiles, and groups by bits.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from sqlglot import exp

from app_framework.engines.errors import UntranslatableError
from app_framework.engines.number_types import FLOATS, has_type
from app_framework.engines.translation import Rule, call, of_several

_ARITHMETIC = (exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Neg, exp.Abs, exp.Cast)


def may_be_nan(node: exp.Expr) -> bool:
    """Return whether a translated expression can be NaN or infinite."""
    node = node.unnest()
    if isinstance(node, exp.Placeholder):
        return "Float" in node.text("kind")
    if isinstance(node, exp.Literal):
        return False
    if isinstance(node, exp.Cast) and node.this.type is not None and node.this.is_type(*exp.DataType.NUMERIC_TYPES):
        return has_type(node, FLOATS) and may_be_nan(node.this)
    return has_type(node, FLOATS)


def canonical(value: exp.Expr) -> exp.Expr:
    """Return a value whose bits are equal whenever DuckDB takes the values for equal."""
    return call(
        "if", call("isNaN", value.copy()), _build_special_float("nan"), call("plus", value.copy(), 0)
    )  # -0 + 0 is 0


def is_operand(node: exp.Expr) -> bool:
    """Return whether a value only goes into the calculation of another floating-point number."""
    user = node.parent
    while isinstance(user, exp.Paren):
        user = user.parent
    return isinstance(user, _ARITHMETIC) and has_type(user, FLOATS)


def is_compared_by_bits(node: exp.Expr) -> bool:
    """Return whether a value is counted as distinct, looked up in a set, or joined by."""
    place = node.find_ancestor(exp.Distinct, exp.ApproxDistinct, exp.In, exp.Join, exp.Select)
    return not isinstance(place, exp.Select)


def compare(node: exp.Binary) -> exp.Expr:
    """Return a comparison. If a side is NaN, it compares whether the sides are."""
    sides = node.this, node.expression
    is_ordered = isinstance(node, exp.GT | exp.GTE | exp.LT | exp.LTE)
    is_text = any(side.is_string for side in sides)  # such as 'nan'
    affected = (any if is_ordered or is_text else all)(map(may_be_nan, sides))
    if not affected or isinstance(node.find_ancestor(exp.Join, exp.Select), exp.Join):
        return node
    return _compare_floats(type(node), *sides)


def between(node: exp.Between) -> exp.Expr:
    """Return whether a value is in a range."""
    value = node.this
    low = node.args["low"]
    high = node.args["high"]
    if not any(map(may_be_nan, (value, low, high))):
        return node
    return call("and", _compare_floats(exp.GTE, value, low), _compare_floats(exp.LTE, value, high))


def null_if(node: exp.Nullif) -> exp.Expr:
    """Return null if two values are equal, and otherwise the first."""
    if not (may_be_nan(node.this) and may_be_nan(node.expression)):
        return node
    return call("if", _compare_floats(exp.EQ, node.this, node.expression), exp.null(), node.this.copy())


def check_case(node: exp.Case) -> exp.Expr:
    """Return a CASE, unless it may compare NaN with NaN."""
    if node.this is not None and may_be_nan(node.this) and any(may_be_nan(branch.this) for branch in node.args["ifs"]):
        raise UntranslatableError("CASE x WHEN y with floating-point numbers")
    return node


def extreme(node: exp.Min | exp.Max) -> exp.Expr:
    """Return a minimum, which is NaN if all values are, or a maximum, which is NaN if one is."""
    name = f"{node.key}OrNull"
    if not may_be_nan(node.this):
        return call(name, node.this)

    def build(value: exp.Expr) -> exp.Expr:
        numbers = call(name, call("if", call("isNaN", value.copy()), exp.null(), value.copy()))
        return call("if", call(name, call("isNaN", value.copy())), _build_special_float("nan"), numbers)

    return of_several(build, node.this)


def sort_key(value: exp.Expr) -> exp.Expr:
    """Return a value for a tuple that is compared. It is not null."""
    known = call("assumeNotNull", value)
    if not may_be_nan(value):
        return known
    return call("tuple", call("isNaN", known), call("if", call("isNaN", known.copy()), 0, known.copy()))


def at_extreme(name: str) -> Rule:
    """Return the rule for the value at the smallest or largest key."""

    def rule(node: exp.Expr) -> exp.Expr:
        if not may_be_nan(node.expression):
            return call(name, node.this, node.expression)
        value = call("if", call("isNull", node.expression.copy()), exp.null(), node.this)
        return call(name, value, sort_key(node.expression))

    return rule


def interpolate(value: exp.Expr, fraction: exp.Expr, quantile: Callable[[exp.Expr], exp.Expr]) -> exp.Expr:
    """Return a quantile of values that may be NaN or infinite.

    These take part as the largest finite numbers. Their counts show whether the quantile has reached them.
    """

    def count(condition: exp.Expr) -> exp.Expr:
        return call("count", call("if", condition, 1, exp.null()))

    largest = sys.float_info.max
    is_low = call("equals", value.copy(), _build_special_float("-inf"))
    finite = call("if", call("isFinite", value.copy()), value.copy(), call("if", is_low.copy(), -largest, largest))
    total = call("count", value.copy())
    place = call("multiply", call("minus", total.copy(), 1), fraction.copy())

    def reaches(condition: exp.Expr) -> exp.Expr:
        return call("greaterOrEquals", call("ceil", place.copy()), call("minus", total.copy(), count(condition)))

    is_nan = call("isNaN", value.copy())
    has_nan = reaches(is_nan)
    has_high = reaches(call("or", is_nan.copy(), call("equals", value.copy(), _build_special_float("inf"))))
    has_low = call("less", call("floor", place.copy()), count(is_low))
    return call(
        "multiIf",
        *(call("equals", total.copy(), 0), exp.null()),
        *(call("or", has_nan, call("and", has_high, has_low)), _build_special_float("nan")),
        *(has_high.copy(), _build_special_float("inf")),
        *(has_low.copy(), _build_special_float("-inf")),
        quantile(call("if", call("isNull", value.copy()), exp.null(), finite)),
    )


def _compare_floats(sign: type[exp.Binary], left: exp.Expr, right: exp.Expr) -> exp.Expr:
    one, other = (call("isNaN", call("toFloat64", side.copy())) for side in (left, right))
    by_kind = sign(this=one.copy(), expression=other.copy())
    return call("if", call("or", one, other), by_kind, sign(this=left.copy(), expression=right.copy()))


def _build_special_float(name: str) -> exp.Expr:
    return call("toFloat64", name)
