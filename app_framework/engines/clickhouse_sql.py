"""ClickHouse's SQL for what DuckDB computes."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any

from sqlglot import exp

from app_framework.engines import clickhouse_floats as floats
from app_framework.engines.conversions import TEXTS, TIMES
from app_framework.engines.errors import InexactError, UntranslatableError
from app_framework.engines.number_types import FLOATS, INTEGERS, NUMBERS, has_type, list_operands, read_scale
from app_framework.engines.patterns import write_pattern
from app_framework.engines.translation import (
    KEY,
    Rule,
    Translator,
    as_it_is,
    call,
    common_rules,
    discrete_quantile,
    filtered,
    is_day_enough,
    named,
    of_several,
    shown_in_utc,
)

EXACT = "DECIMAL(38, 0)"
"""The type in which whole numbers are calculated, because ClickHouse does not notice that an integer overflows."""
PARTS = {
    exp.Year: "toYear", exp.Quarter: "toQuarter", exp.Month: "toMonth", exp.Day: "toDayOfMonth",
    exp.DayOfMonth: "toDayOfMonth", exp.Hour: "toHour", exp.Minute: "toMinute", exp.DayOfYear: "toDayOfYear",
    exp.DayOfWeekIso: "toDayOfWeek", exp.Week: "toISOWeek", exp.WeekOfYear: "toISOWeek",
    exp.Left: "leftUTF8", exp.Right: "rightUTF8",
    exp.Length: "lengthUTF8", exp.StartsWith: "startsWith", exp.EndsWith: "endsWith",
}  # fmt: skip
PERIODS = {
    "YEAR": ["toStartOfYear"], "QUARTER": ["toStartOfQuarter"], "MONTH": ["toStartOfMonth"], "WEEK": ["toMonday"],
    "DAY": ["toStartOfDay"],
}  # fmt: skip
WRITTEN_ALIKE = {"UUID", "DATE", "BOOLEAN"}
"""Types whose values are the same texts as in DuckDB."""
COMPARISONS = (exp.EQ, exp.NEQ, exp.GT, exp.GTE, exp.LT, exp.LTE)
ZONE = "{zone: String}"
"""The placeholder for the time zone of a query. Over a distributed table, `timeZone()` is no constant before 26.9."""
_COMPARED = "compared"


def _zone() -> exp.Expr:
    return exp.Var(this=ZONE)


def _quantile(node: exp.Expr) -> exp.Expr:
    fraction = exp.convert(0.5) if isinstance(node, exp.Median) else node.expression

    def of_numbers(value: exp.Expr) -> exp.Expr:
        return exp.ParameterizedAgg(this="quantileExactInclusiveOrNull", expressions=[fraction.copy()], params=[value])

    if not floats.may_be_nan(node.this):
        return of_numbers(node.this)
    return of_several(lambda value: floats.interpolate(value, fraction, of_numbers), node.this)


def _nth_value(value: exp.Expr, fraction: str) -> exp.Expr:
    """Return a discrete quantile. The functions of ClickHouse round the position in other ways."""
    count = call("count", value.copy())
    position = call("toInt64", call("ceil", call("multiply", call("toDecimal128", fraction, 17), count.copy())))
    values = call("arraySort", call("groupArray", value.copy()))
    return call("if", call("equals", count, 0), exp.null(), call("arrayElement", values, call("greatest", position, 1)))


def _build_spread_rule(name: str, of_one: int | None) -> Rule:
    """Return the rule for a variance or deviation. `of_one` is the result for a single value."""

    def build(value: exp.Expr) -> exp.Expr:
        return call("if", call("equals", call("count", value.copy()), 1), of_one, call(f"{name}OrNull", value.copy()))

    return lambda node: of_several(build, node.this)


def _listed(node: exp.ArrayAgg) -> exp.Expr:
    """Return the values of a group as a list. ClickHouse leaves out nulls, so a filter has to do the same."""
    is_distinct = isinstance(node.this, exp.Distinct)
    tests = node.parent.expression.find_all(exp.Is) if isinstance(node.parent, exp.Filter) else ()
    columns = {*node.find_all(exp.Column)}
    if not any(isinstance(test.parent, exp.Not) and {*test.find_all(exp.Column)} == columns for test in tests):
        raise UntranslatableError("list")
    return call("groupUniqArray", *node.this.expressions) if is_distinct else call("groupArray", node.this)


def _select(node: exp.Select) -> exp.Expr:
    """Return a query. Without an aggregate function, version 26.9 leaves out the grouping set of the grand total."""
    group = node.args.get("group")
    if group is not None and group.find(exp.GroupingSets, exp.Rollup):
        node.set("having", exp.Having(this=call("greaterOrEquals", call("count"), 0)))
    if node.parent is None:
        node.set("expressions", [*map(_make_sendable, node.expressions)])
    return node


def _make_sendable(column: exp.Expr) -> exp.Expr:
    """Return a column of a result. Version 25.8 cannot write a UUID in Arrow, so the node casts its text."""
    if not has_type(column, {"UUID"}):
        return column
    text = call("toString", column.unalias())
    return exp.alias_(text, column.alias, quoted=True) if column.alias else text


def _among_paths(node: exp.Exists) -> exp.Expr:
    """Return whether the members of a row are one of many paths, which are bound as one list for each level."""
    source = node.this.args.get("from_")
    where = node.this.args.get("where")
    paths = source.this.unnest() if source is not None else None
    if not isinstance(paths, exp.Select) or paths.args.get("from_") or where is None:
        raise UntranslatableError("exists")
    compared = [part.meta[_COMPARED] for part in where.find_all(exp.Expr) if _COMPARED in part.meta]
    places = [path.find(exp.Column).name for path, _ in compared]
    members = [member for _, member in compared]
    lists = {expression.alias: expression.this for expression in paths.expressions}
    if sorted(places) != sorted(lists):
        raise UntranslatableError("exists")
    # Equal calls of `arrayJoin` give the same element, and different ones would give all combinations.
    joins = [function for function in paths.find_all(exp.Anonymous) if function.name == "arrayJoin"]
    place = call("arrayJoin", call("arrayEnumerate", joins[0].expressions[0].copy()))
    for join in joins:
        join.set("this", "arrayElement")
        join.append("expressions", place.copy())
    # Inside of an array, null equals null.
    row = call(
        "tuple",
        *[call("array", floats.canonical(member) if floats.may_be_nan(member) else member) for member in members],
    )
    known = exp.select(call("tuple", *[call("array", call("toNullable", lists[name])) for name in places]))
    return exp.In(this=row, query=known.subquery())


def _is_same(node: exp.NullSafeEQ | exp.NullSafeNEQ) -> exp.Expr:
    """Return whether two values are equal or both null. Older servers have the operator for joins only."""
    if isinstance(node.find_ancestor(exp.Join, exp.Select), exp.Join):
        return node
    sides = node.this, node.expression
    equal = floats.compare(exp.EQ(this=sides[0].copy(), expression=sides[1].copy()))
    same = call("ifNull", equal, call("and", *[call("isNull", side.copy()) for side in sides]))
    found = _never_null(node, same if isinstance(node, exp.NullSafeEQ) else call("not", same))
    if node.find_ancestor(exp.Exists):
        found.meta[_COMPARED] = sides[0].copy(), sides[1].copy()
    return found


def _number(rule: Rule) -> Rule:
    """Return a rule whose floating-point results have the same bits if they are equal, where this matters."""

    def translate(node: exp.Expr) -> exp.Expr:
        matters = floats.may_be_nan(node) and (_is_shown(node) or floats.is_compared_by_bits(node))
        is_final = not floats.is_operand(node)
        found = rule(node)
        if not (matters and is_final):
            return found
        if isinstance(found, exp.Alias):
            return exp.alias_(floats.canonical(found.this), found.alias, quoted=True)
        return floats.canonical(found)

    return translate


def _cast(node: exp.Cast) -> exp.Expr:
    kind = node.to.this.name
    if kind == "ARRAY":
        return node  # `_unnested` casts each value
    if isinstance(node.this, exp.Null):
        return exp.cast(node.this, node.to)
    if kind == "DATE":
        return call("toDate32", node.this)
    if kind == "TIMESTAMPTZ" and (bound := node.this.find(exp.Placeholder)) and "String" in bound.text("kind"):
        return _read_time(node.this)
    if kind == "TIMESTAMPTZ" and node.this.is_string:
        return _read_time(node.this)
    if kind in TIMES:
        is_level = node.this.find(exp.Column) and not node.find_ancestor(exp.AggFunc)
        if kind != "TIMESTAMPTZ" and has_type(node.this, {"TIMESTAMPTZ"}) and is_level and not is_day_enough(node):
            # Through its text, because two hours become one when the clocks go back.
            return _read_time(call("toString", node.this))
        return call("toDateTime64", node.this, 6, _zone())
    if kind == "DECIMAL" and _is_decimal(node.this):  # a cast truncates
        return exp.Cast(this=call("round", node.this, read_scale(node.to)), to=node.to)
    if kind == "DECIMAL" and has_type(node.this, FLOATS):
        return exp.Cast(this=_round_double(node.this, read_scale(node.to)), to=node.to)
    if kind in INTEGERS:
        if node.this.is_int and node.find_ancestor(exp.In):  # integers are not looked up among decimals
            return call("toInt128", node.this)
        if has_type(node.this, {"BOOLEAN"}):
            return call("toInt64", node.this)
        if has_type(node.this, FLOATS):  # both round halves to even numbers
            return _convert_whole(call("round", node.this))
        if _is_decimal(node.this):  # both round halves away from zero
            return exp.cast(call("round", node.this), EXACT)
        if not _is_whole(node.this):
            raise InexactError("a cast to a whole number")
        return exp.cast(node.this, EXACT)  # the node casts it to the narrower type, and notices an overflow
    if kind in ("TEXT", "VARCHAR") and not has_type(node.this, TEXTS):
        if not has_type(node.this, WRITTEN_ALIKE) and not _is_whole(node.this):
            raise InexactError("a cast to text")
        return call("toString", node.this)
    return node


def _round_double(value: exp.Expr, scale: int) -> exp.Expr:
    """Return a double as a decimal. DuckDB rounds its product with a power of ten, halves away from zero."""
    scaled = call("multiply", value, call("toFloat64", f"1e{scale}"))
    whole = call("trunc", scaled.copy())
    rounded = call("plus", whole, call("trunc", call("multiply", call("minus", scaled, whole.copy()), 2)))
    return call("multiply", _convert_whole(rounded), call("toDecimal128", f"{Decimal(1).scaleb(-scale):f}", scale))


def _convert_whole(value: exp.Expr) -> exp.Expr:
    """Return a double without a fraction as an integer, and an error for NaN and beyond 64 bits."""
    is_too_large = call("ifNull", call("not", call("less", call("abs", value.copy()), float(2**63))), 0)
    whole = call("accurateCastOrNull", value, "Int64")  # the other casts also fail for a NaN behind a null
    return call("plus", call("throwIf", is_too_large, "a number does not fit its type"), whole)


def _constant(node: exp.Literal) -> exp.Expr:
    """Return a constant. ClickHouse would read a decimal fraction as a double."""
    if not _is_decimal(node) or isinstance(node.parent, exp.PercentileCont | exp.PercentileDisc):
        return node
    assert node.type is not None, "it is a decimal"
    return call("toDecimal128", f"{Decimal(node.name):f}", read_scale(node.type))


def _begin_of_period(node: exp.TimestampTrunc | exp.DateTrunc) -> exp.Expr:
    """Return `date_trunc`. Before 1970, the functions for hours and minutes can round up."""
    unit = node.args["unit"].name.upper()
    if unit not in ("HOUR", "MINUTE"):
        return _COMMON[type(node)](node)
    whole = call("toStartOfSecond", call("toDateTime64", node.this, 6, _zone()))
    minutes = call("toMinute", whole.copy()) if unit == "HOUR" else 0
    return call("subtractMinutes", call("subtractSeconds", whole, call("toSecond", whole.copy())), minutes)


def _read_time(text: exp.Expr) -> exp.Expr:
    """Return the time of a text with an offset. Before 1970, version 25.8 would subtract the fraction of its second."""
    seconds = call("replaceRegexpOne", text.copy(), "[.][0-9]+", "")
    digits = call("concat", call("extract", text.copy(), "[.]([0-9]+)"), "000000")
    fraction = call("toInt64", call("substring", digits, 1, 6))
    return call("addMicroseconds", call("parseDateTime64BestEffort", seconds, 6, _zone()), fraction)


def _column(node: exp.Column) -> exp.Expr:
    """Return a column.

    ClickHouse has a calendar for each column, and DuckDB one for each query. In totals, members are null only if their
    column can be. The setting `group_by_use_nulls` would also do this, but mixes columns of two tables that have the
    same name. In conditions, a converted column would not be looked up by the primary key.
    """
    found: exp.Expr = node
    if has_type(node, {"TIMESTAMPTZ"}):
        found = call("toDateTime64", node.copy(), 6, _zone())
    if has_type(node, {"ENUM"}):
        found = call("toString", node.copy())
    if _is_shown(node):
        found = call("toNullable", found.copy())
    if has_type(node, {"ENUM"}):
        found.type = exp.DataType.build("TEXT")
    return exp.alias_(found, node.name, quoted=True) if isinstance(node.parent, exp.Select) else found


def _is_shown(node: exp.Expr) -> bool:
    """Return whether an expression is one of a level, not of a condition or measure."""
    place = node.find_ancestor(exp.Where, exp.Join, exp.AggFunc)
    return place is None or isinstance(place, exp.Grouping)


def _never_null(node: exp.Expr, translated: exp.Expr | None = None) -> exp.Expr:
    """Return an expression without missing values, or its translation. In totals, it has one."""
    found = node if translated is None else translated
    return call("toNullable", found.copy()) if _is_shown(node) else found


def _align_decimals(node: exp.Expr) -> exp.Expr:
    """Return a choice whose decimals have one type. ClickHouse refuses some with different scales."""
    values = [value for value in list_operands(node) if not isinstance(value, exp.Null)]
    if _is_decimal(node) and node.type is not None and all(has_type(value, NUMBERS) for value in values):
        for value in values:
            value.replace(exp.Cast(this=value.copy(), to=node.type.copy()))
    return node


def _calculated(node: exp.Binary) -> exp.Expr:
    """Return a sum, difference or product that is right, or an error if it does not fit.

    ClickHouse does not notice that a product of integers or large decimals overflows.
    """
    sides = (node.this, node.expression)
    if any(side.type is None or has_type(side, {"UNKNOWN"}) for side in sides):
        raise UntranslatableError("a calculation with values of an unknown type")
    if any(has_type(side, TIMES) for side in sides):
        raise UntranslatableError("a calculation with times")
    if isinstance(node, exp.Sub) and all(has_type(side, {"DATE"}) for side in sides):
        return call("dateDiff", "day", sides[1], sides[0])
    if all(has_type(side, INTEGERS) for side in sides):
        return call("toInt64", type(node)(this=exp.cast(sides[0], EXACT), expression=exp.cast(sides[1], EXACT)))
    if any(map(_is_large_decimal, sides)) and all(_is_whole(side) or _is_decimal(side) for side in sides):
        return type(node)(this=_widen_decimal(sides[0]), expression=sides[1])
    return _keep_float(node, node)


def _keep_float(node: exp.Expr, result: exp.Expr) -> exp.Expr:
    """Return the result of a calculation. Of two floats with 32 bits, ClickHouse makes a double."""
    return call("toFloat32", result.copy()) if has_type(node, {"FLOAT"}) else result


def _negative(node: exp.Neg) -> exp.Expr:
    if isinstance(node.this, exp.Literal) or not has_type(node.this, INTEGERS):
        return node
    return call("toInt64", exp.Neg(this=exp.cast(node.this, EXACT)))


def _widen_decimal(node: exp.Expr) -> exp.Expr:
    """Return a decimal in a type with room for 76 digits, and with the same scale."""
    return exp.Mul(this=node, expression=call("toDecimal256", 1, 0))


def _sum(node: exp.Sum) -> exp.Expr:
    if _is_large_decimal(node.this):
        return call("sumOrNull", _widen_decimal(node.this))
    return call("sumOrNull", exp.cast(node.this, EXACT) if _is_whole(node.this) else node.this)


def _average(node: exp.Avg) -> exp.Expr:
    """Return an average, whose sum ClickHouse keeps in the type of the values."""
    is_large = _is_whole(node.this) or _is_large_decimal(node.this)
    return call("avgOrNull", call("toFloat64", node.this) if is_large else node.this)


def _included(node: exp.In) -> exp.Expr:
    """Return whether a list has a value. ClickHouse ignores its nulls and cuts its fractions, so these stand alone."""

    def is_plain(item: exp.Expr) -> bool:
        return not item.find(exp.Null, exp.Nullif, exp.Column) and not (_is_decimal(item) and not item.find(exp.Cast))

    values = [*filter(is_plain, node.expressions)]
    if len(values) == len(node.expressions):
        return node
    others = [item for item in node.expressions if not is_plain(item)]
    tests = [floats.compare(node.this.eq(item)) for item in others]
    return exp.paren(exp.or_(*tests, *([exp.In(this=node.this, expressions=values)] if values else [])))


def _quotient(node: exp.Div) -> exp.Expr:
    divisor = call("nullIf", call("toFloat64", node.expression), 0)
    return _keep_float(node, exp.Div(this=call("toFloat64", node.this), expression=divisor))


def _remainder(node: exp.Mod) -> exp.Expr:
    if not (_is_whole(node.this) and _is_whole(node.expression)):
        raise UntranslatableError("%")
    return call("modulo", call("toInt64", node.this), call("nullIf", call("toInt64", node.expression), 0))


def _date(node: exp.DateFromParts) -> exp.Expr:
    """Return a date, and an error for days that do not exist. ClickHouse would return another day."""
    found = named("makeDate32")(node)
    parts = exp.or_(
        exp.NEQ(this=call("toDayOfMonth", found), expression=node.args["day"].copy()),
        exp.NEQ(this=call("toMonth", found.copy()), expression=node.args["month"].copy()),
    )
    return call("if", call("throwIf", call("ifNull", parts, 0), "there is no such day"), exp.null(), found.copy())


def _like(node: exp.Like) -> exp.Expr:
    pattern = write_pattern(node, lambda text: call("replaceAll", text, "\\", "\\\\"))
    return call("notLike" if node.args.get("negate") else "like", node.this, pattern)


def _unnested(node: exp.Explode) -> exp.Expr:
    """Return the values of a list. Each one is cast like a single value."""
    if not isinstance(node.this, exp.Cast):
        return call("arrayJoin", node.this)
    (kind,) = node.this.to.expressions
    value = call("arrayJoin", node.this.this)
    if kind.is_type("decimal"):  # bound as texts
        return exp.Cast(this=value, to=kind)
    value.type = kind
    return value if _is_whole(value) else _cast(exp.cast(value, kind))


def _key(node: exp.Anonymous) -> exp.Expr:
    """Return `KEY`. The text of a time would be the same in two hours when the clocks go back."""
    values = [call("toUnixTimestamp64Micro", item) if has_type(item, TIMES) else item for item in node.expressions]
    return call("toString", call("tuple", *(floats.canonical(v) if floats.may_be_nan(v) else v for v in values)))


def _is_whole(node: exp.Expr) -> bool:
    return node.type is not None and (node.type.this.name in INTEGERS or node.type.sql("duckdb") == "DECIMAL(38, 0)")


def _is_decimal(node: exp.Expr) -> bool:
    return has_type(node, {"DECIMAL"})


def _is_large_decimal(node: exp.Expr) -> bool:
    """Return whether a decimal may have more digits than an integer of 64 bits, whose overflows are noticed."""
    if not _is_decimal(node) or node.type is None:
        return False
    return not isinstance(node, exp.Column) or int(node.type.expressions[0].name) > 18


def _kind(value: object) -> str:
    """Return ClickHouse's type for a bound value."""
    if isinstance(value, list | tuple):
        kinds = {_kind(item) for item in value if item is not None} or {"String"}
        return f"Array(Nullable({max(kinds, key=len)}))"
    if isinstance(value, Decimal):
        scale = max(0, -int(value.as_tuple().exponent))
        return f"Decimal(38, {scale})"
    found = {bool: "Bool", int: "Int128", float: "Float64", datetime: "DateTime64(6)", date: "Date32", time: "String"}
    return found.get(type(value), "String")


_COMMON = common_rules("upperUTF8", "lowerUTF8", "translateUTF8", lambda value: call("anyOrNull", value), PERIODS)
RULES: Mapping[type[exp.Expr], Any] = {
    **_COMMON,
    **dict.fromkeys((exp.TimestampTrunc, exp.DateTrunc), _begin_of_period),
    **{kind: named(name) for kind, name in PARTS.items()},
    exp.Count: lambda node: call("count") if isinstance(node.this, exp.Star) else node,  # `*` takes no FILTER in 25.8
    exp.Grouping: as_it_is,
    **dict.fromkeys((exp.Min, exp.Max), floats.extreme),
    **dict.fromkeys(COMPARISONS, floats.compare),
    exp.Between: floats.between,
    exp.Nullif: floats.null_if,
    exp.ArgMin: floats.at_extreme("argMinOrNull"),
    exp.ArgMax: floats.at_extreme("argMaxOrNull"),
    exp.ArrayAgg: _listed,
    exp.Select: _select,
    exp.Exists: _among_paths,
    exp.ApproxDistinct: named("uniqCombined64"),
    exp.Median: _quantile,
    exp.PercentileCont: _quantile,
    exp.PercentileDisc: discrete_quantile(_nth_value),
    exp.StddevSamp: _build_spread_rule("stddevSampStable", None),
    exp.Stddev: _build_spread_rule("stddevSampStable", None),
    exp.Variance: _build_spread_rule("varSampStable", None),
    exp.StddevPop: _build_spread_rule("stddevPopStable", 0),
    exp.VariancePop: _build_spread_rule("varPopStable", 0),
    exp.Literal: _constant,
    exp.Cast: _number(_cast),
    exp.Column: _number(_column),
    exp.Filter: filtered,
    exp.Sum: _sum,
    exp.Avg: _average,
    exp.In: _included,
    **dict.fromkeys((exp.Add, exp.Sub, exp.Mul), _number(_calculated)),
    exp.Neg: _number(_negative),
    exp.Div: _number(_quotient),
    exp.Mod: _remainder,
    exp.Abs: _number(as_it_is),
    exp.Is: _never_null,
    exp.Coalesce: lambda node: _never_null(_align_decimals(node)),
    exp.Case: lambda node: _never_null(_align_decimals(floats.check_case(node))),
    **dict.fromkeys((exp.NullSafeEQ, exp.NullSafeNEQ), _is_same),
    exp.DateFromParts: _date,
    exp.Monthname: lambda node: call("dateName", "month", node.this),
    exp.Dayname: lambda node: call("dateName", "weekday", node.this),
    exp.Contains: lambda node: call("greater", call("position", node.this, node.expression), 0),
    exp.Like: _like,
    exp.Explode: _unnested,
}
FUNCTIONS: Mapping[str, Any] = {
    KEY: _key,
    "timezone": shown_in_utc(lambda moment: call("toString", call("toDateTime64", moment, 6, _zone()), "UTC")),
    "isoyear": lambda node: call("toISOYear", *node.expressions),
    "row": lambda node: call("tuple", *map(floats.sort_key, node.expressions)),
}
TRANSLATOR = Translator("clickhouse", RULES, _kind, FUNCTIONS)
