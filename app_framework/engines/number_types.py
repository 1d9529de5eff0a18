"""DuckDB's types and conversions of numbers, written out so that an engine need not have the same rules.

sqlglot takes ``0.1`` for a double, as ClickHouse does. In DuckDB it is a decimal until it meets a double.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from decimal import ROUND_HALF_UP, Context, Decimal

from sqlglot import exp

from app_framework.engines.errors import InexactError

WHOLE = {"TINYINT", "SMALLINT", "INT", "BIGINT"}
INTEGERS = WHOLE | {"UTINYINT", "USMALLINT", "UINT", "UBIGINT", "INT128", "UINT128"}
FLOATS = {"FLOAT", "DOUBLE"}
NUMBERS = INTEGERS | FLOATS | {"DECIMAL"}
DIGITS_MAX = 38
_PLAIN_NUMBER = re.compile(r"-?\d+(\.\d*)?|-?\.\d+", re.ASCII)
_WHOLE_NUMBER = re.compile(r"-?\d{1,18}", re.ASCII)
_COMPARISONS = (
    exp.EQ, exp.NEQ, exp.GT, exp.GTE, exp.LT, exp.LTE, exp.NullSafeEQ, exp.NullSafeNEQ, exp.Between, exp.In,
)  # fmt: skip
_OF_COMMON_TYPE = (exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod, exp.Coalesce, exp.Case, exp.Greatest, exp.Least)
_OF_OWN_TYPE = (
    exp.Paren, exp.Neg, exp.Abs, exp.Nullif, exp.Round, exp.Floor, exp.Ceil, exp.Min, exp.Max, exp.Sum, exp.Filter,
)  # fmt: skip


def has_type(node: exp.Expr, names: Collection[str]) -> bool:
    """Return whether the type of an expression is known, and one of these."""
    return node.type is not None and node.type.this.name in names


def convert(node: exp.Expr, kind: str) -> exp.Expr:
    """Return the cast of a value to a type of DuckDB, also if it seems to have this type."""
    found = exp.Cast(this=node, to=exp.DataType.build(kind))
    found.type = found.to
    return found


def read_scale(kind: exp.DataType) -> int:
    """Return the number of decimal places of a type."""
    return int(kind.expressions[1].name) if len(kind.expressions) > 1 else 0


def write_out_numbers(tree: exp.Expr) -> None:
    """Correct the types of the numbers in a query, and add the casts that DuckDB implies.

    Raises:
        InexactError: DuckDB would round a text to the type of a number.
    """
    for node in reversed([*tree.dfs()]):
        if isinstance(node, exp.Literal):
            _type_fraction(node)
        elif isinstance(node, exp.Cast):
            _simplify_cast(node)
        elif isinstance(node, exp.Sub) and all(has_type(side, {"DATE"}) for side in node.iter_expressions()):
            node.type = exp.DataType.build("BIGINT")
        elif isinstance(node, _COMPARISONS):
            _unify([value for value in node.iter_expressions() if value.arg_key != "query"], node)
        elif isinstance(node, _OF_COMMON_TYPE):
            node.type = _unify(list_operands(node), node) or node.type
        elif isinstance(node, exp.Nullif) and any(has_type(side, FLOATS) for side in node.iter_expressions()):
            _compare_apart(node)
        elif isinstance(node, _OF_OWN_TYPE):
            _inherit_type(node)


def _type_fraction(node: exp.Literal) -> None:
    if node.is_string or node.is_int:
        return
    whole, _, places = node.name.partition(".")
    digits = len(whole) + len(places)
    is_decimal = _PLAIN_NUMBER.fullmatch(node.name) and digits <= DIGITS_MAX
    node.type = exp.DataType.build(f"DECIMAL({digits}, {len(places)})" if is_decimal else "DOUBLE")


def _simplify_cast(node: exp.Cast) -> None:
    value = node.this.unnest()
    if has_type(node, {"BOOLEAN"}) and has_type(value, INTEGERS):
        test = exp.Paren(this=exp.NEQ(this=node.this, expression=exp.Literal.number(0)))
        test.type = node.type
        node.set("this", test)
    elif not isinstance(value, exp.Literal):
        return
    elif has_type(node, INTEGERS) and value.is_string and _WHOLE_NUMBER.fullmatch(value.name):
        number = exp.Literal.number(int(value.name))
        number.type = exp.DataType.build("BIGINT")
        node.set("this", number)
    elif has_type(node, FLOATS) and has_type(value, {"DECIMAL"}):
        value.type = exp.DataType.build("DOUBLE")
    elif has_type(node, {"DECIMAL"}) and _PLAIN_NUMBER.fullmatch(value.name):  # ClickHouse would cut off digits
        step = Decimal(1).scaleb(-read_scale(node.to))
        rounded = Decimal(value.name).quantize(step, ROUND_HALF_UP, Context(prec=len(value.name) + DIGITS_MAX))
        text = exp.Literal.string(f"{rounded:f}")
        text.type = exp.DataType.build("TEXT")
        node.set("this", text)


def list_operands(node: exp.Expr) -> list[exp.Expr]:
    """Return the values that a calculation combines, or among which a CASE chooses."""
    if isinstance(node, exp.Case):
        return [*(branch.args["true"] for branch in node.args["ifs"]), *filter(None, [node.args.get("default")])]
    return [*node.iter_expressions()]


def _unify(values: Sequence[exp.Expr], user: exp.Expr) -> exp.DataType | None:
    """Convert numbers that meet. Return their type, None if they are whole or not all known to be numbers."""
    numbers = [value for value in values if has_type(value, NUMBERS)]
    if any(value.is_string for value in values) and any(has_type(value, {"DECIMAL"}) for value in numbers):
        raise InexactError("a text as a decimal")
    if any(has_type(value, {"FLOAT"}) for value in numbers) and not any(has_type(one, {"DOUBLE"}) for one in numbers):
        _convert_all([value for value in numbers if not has_type(value, {"FLOAT"})], "FLOAT")
        return exp.DataType.build("FLOAT")
    decimals = [value for value in numbers if has_type(value, {"DECIMAL"})]
    if isinstance(user, exp.Div) or any(has_type(value, {"DOUBLE"}) for value in numbers):
        _convert_all(numbers if isinstance(user, exp.Case | exp.Coalesce) else decimals, "DOUBLE")
        return exp.DataType.build("DOUBLE")
    if not decimals:
        return None
    scales = [read_scale(value.type) for value in decimals if value.type is not None]
    scale = min(sum(scales) if isinstance(user, exp.Mul) else max(scales), DIGITS_MAX)
    return exp.DataType.build(f"DECIMAL({DIGITS_MAX}, {scale})")


def _convert_all(values: Sequence[exp.Expr], kind: str) -> None:
    for value in values:
        if isinstance(value, exp.Literal) and not value.is_int:
            value.type = exp.DataType.build("DOUBLE")
        if not has_type(value, {kind}):
            converted = convert(exp.null(), kind)
            value.replace(converted)
            converted.set("this", value)


def _compare_apart(node: exp.Nullif) -> None:
    """Let `nullif` keep the type of its value. PostgreSQL would return the type in which it compares."""
    same = exp.EQ(this=node.this.copy(), expression=node.expression)
    _unify([same.this, same.expression], same)
    choice = exp.Case(ifs=[exp.If(this=same, true=exp.null())], default=node.this)
    choice.type = node.this.type
    node.replace(choice)


def _inherit_type(node: exp.Expr) -> None:
    if (isinstance(node, exp.Sum) and has_type(node.this, FLOATS)) or _rounds_integer(node):
        node.type = exp.DataType.build("DOUBLE")
    elif isinstance(node, exp.Sum) and has_type(node.this, INTEGERS):
        node.type = exp.DataType.build("BIGINT")
    elif has_type(node.this, NUMBERS):
        node.type = node.this.type


def _rounds_integer(node: exp.Expr) -> bool:
    return isinstance(node, exp.Floor | exp.Ceil) and has_type(node.this, INTEGERS)
