"""PostgreSQL's SQL for what DuckDB computes.

All texts have the collation of the database, under which only equal bytes are equal. Whatever depends on their order
names the collation `C`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from hashlib import sha256
from typing import Any
from uuid import UUID

from sqlglot import exp
from sqlglot.optimizer.scope import Scope, traverse_scope

from app_framework.engines.conversions import ENCODED, TEXTS, TIMES
from app_framework.engines.errors import InexactError, UntranslatableError
from app_framework.engines.intervals import SHIFT
from app_framework.engines.number_types import FLOATS, INTEGERS, NUMBERS, WHOLE, has_type, read_scale
from app_framework.engines.patterns import write_pattern
from app_framework.engines.postgresql import times
from app_framework.engines.postgresql.fragments import CALENDAR, FORM, MARK, STORED, NumberForm, refuse, render, write
from app_framework.engines.postgresql.indexes import keep_indexes
from app_framework.engines.translation import (
    KEY,
    EngineTable,
    Rule,
    Translator,
    as_it_is,
    call,
    discrete_quantile,
    filtered,
    named,
    of_several,
    shown_in_utc,
)

NAME_BYTES_MAX = 63
GROUPING_MAX = 30
"""The number of arguments of one call of GROUPING, which takes fewer than 32."""
PARTS = {
    exp.Year: "year", exp.Quarter: "quarter", exp.Month: "month", exp.Day: "day", exp.DayOfMonth: "day",
    exp.Hour: "hour", exp.Minute: "minute", exp.DayOfYear: "doy", exp.Week: "week", exp.WeekOfYear: "week",
    exp.DayOfWeekIso: "isodow",
}  # fmt: skip
TYPE_NAMES = {
    "TINYINT": "int2", "SMALLINT": "int2", "INT": "int4", "BIGINT": "int8", "INT128": "numeric(39, 0)",
    "FLOAT": "float4", "DOUBLE": "float8", "BOOLEAN": "bool", "DATE": "date", "TIMESTAMP": "timestamp",
    "TIMESTAMPNTZ": "timestamp", "TIMESTAMPTZ": "timestamptz", "UUID": "uuid", **dict.fromkeys(TEXTS, "text"),
}  # fmt: skip
_EXACT = INTEGERS | {"DECIMAL"}
_KINDS = {
    bool: "BOOLEAN", int: "BIGINT", float: "DOUBLE", Decimal: "DECIMAL", date: "DATE", datetime: "TIMESTAMP",
    UUID: "UUID",
}  # fmt: skip
_PASSED_ON = "passed_on"
_JOINED_AS = "joined_as"
_HAS_FILTER = "has_filter"
_IS_FINITE = "is_finite"


# Queries


def _prepare(tree: exp.Expr, tables: Mapping[str, EngineTable]) -> None:
    """Find the columns that reach a query as they are stored."""
    for node in tree.walk():
        if has_type(node, {ENCODED}) and not isinstance(node, exp.Column):  # whose rule converts it
            node.type = exp.DataType.build("TEXT")
    for scope in traverse_scope(tree):  # inner ones first
        for column in scope.columns:
            column.meta[FORM] = column.meta.get(FORM) or _find_form(column, scope, tables)
            if isinstance(column.parent, exp.NullSafeEQ) and _is_in_join(column) and _is_sent(column, scope, tables):
                column.parent.meta[_JOINED_AS] = column.type
        select = scope.expression
        if scope.is_derived_table and not select.args.get("group") and not select.args.get("distinct"):
            for shown in select.expressions:
                shown.unalias().meta[_PASSED_ON] = True


def _is_in_join(node: exp.Expr) -> bool:
    return isinstance(node.find_ancestor(exp.Join, exp.Select), exp.Join)


def _is_sent(column: exp.Column, scope: Scope, tables: Mapping[str, EngineTable]) -> bool:
    source = scope.sources.get(column.table)
    return isinstance(source, exp.Table) and source.name in tables and bool(tables[source.name].query)


def _find_form(column: exp.Column, scope: Scope, tables: Mapping[str, EngineTable]) -> object:
    source = scope.sources.get(column.table)
    if isinstance(source, exp.Table):
        return tables[source.name].forms.get(column.name) if source.name in tables else None
    if isinstance(source, Scope):
        for shown in source.expression.expressions:
            if shown.alias_or_name == column.name and shown.unalias().meta.get(_PASSED_ON):
                return shown.unalias().meta.get(FORM)
    return None


def _identifier(node: exp.Identifier) -> exp.Expr:
    """Return a name. PostgreSQL would cut a long one, and write one without quotes in small letters."""
    _refuse_zero(node.name)
    if isinstance(node.parent, exp.Table):  # which is replaced by its name in the engine
        return node
    name = node.name.encode()
    return exp.to_identifier(sha256(name).hexdigest()[:32] if len(name) > NAME_BYTES_MAX else node.name, quoted=True)


def _join(node: exp.Join) -> exp.Expr:
    if node.method:
        raise UntranslatableError("latest(…)")
    if condition := node.args.get("on"):
        node.set("on", keep_indexes(condition))
    return node


def _same(node: exp.NullSafeEQ) -> exp.Expr:
    """Return whether two values are equal or both null. A join needs arrays for that, or compares all pairs of rows."""
    if _JOINED_AS not in node.meta:
        return node
    kind = write_type(node.meta[_JOINED_AS])
    return write(f"ARRAY[CAST({{0}} AS {kind})] = ARRAY[CAST({{1}} AS {kind})]", node.this, node.expression)


def _grouping(node: exp.Grouping) -> exp.Expr:
    found = None
    for start in range(0, len(node.expressions), GROUPING_MAX):
        some = node.expressions[start : start + GROUPING_MAX]
        bits = call("GROUPING", *some)
        found = bits if found is None else write(f"CAST({{0}} AS int8) * {2 ** len(some)} + {{1}}", found, bits)
    return found or node


def _sorted(node: exp.Ordered) -> exp.Expr:
    node.set("this", _in_byte_order(node.this))
    return node


def _distinct(node: exp.Distinct) -> exp.Expr:
    """Return DISTINCT. In an aggregate it sorts, which is fastest by bytes."""
    node.set("expressions", [*map(_in_byte_order, node.expressions)])
    return node


# Values


def _column(node: exp.Column) -> exp.Expr:
    """Return a column with the values that DuckDB would have."""
    if node.meta.get(_PASSED_ON):  # the outer query converts it, and can still use its indexes
        return node
    if has_type(node, {ENCODED}):
        found = write('CAST({0} AS text) COLLATE "default"', node)
        found.type = exp.DataType.build("TEXT")
    elif isinstance(form := node.meta.get(FORM), NumberForm):
        if isinstance(node.parent, exp.EQ) and _is_in_join(node):  # which is exact, and can use an index
            return node
        found = _convert_number(node, form)
    elif has_type(node, {"DECIMAL"}) and _may_hide_nan(node):
        refusal = refuse(f"column {node.name!r} has NaN, which is not a decimal", node, "numeric")
        found = write("CASE WHEN {0} = 'NaN' THEN {1} ELSE {0} END", node, refusal)
    else:
        return node
    found.meta[STORED] = node.copy()
    return found


def _convert_number(column: exp.Column, form: NumberForm) -> exp.Expr:
    """Return a `numeric` in its declared type. A plain cast would round a value that does not fit."""
    kind = write_type(exp.DataType.build(form.type.sql, dialect="duckdb"))
    reason = f"column {column.name!r} has a value that does not fit {form.type.name}, its type in `columns`"
    template = f"CASE WHEN {form.write_fits()} THEN CAST({{0}} AS {kind}) WHEN {{0}} IS NOT NULL THEN {{1}} END"
    return write(template, column, refuse(reason, column, kind))


def _may_hide_nan(node: exp.Column) -> bool:
    """Return whether a NaN could change a result without being in it, where the node would notice it."""
    user = node.parent
    if isinstance(user, exp.EQ) and _is_in_join(node):
        return False
    if not isinstance(user, exp.Sum):
        return True
    shown = user.parent.parent if isinstance(user.parent, exp.Filter) else user.parent
    return not (isinstance(shown, exp.Alias) and shown.parent is node.root())


def _constant(node: exp.Literal) -> exp.Expr:
    """Return a constant. `3e0` would be a decimal."""
    _refuse_zero(node.name)
    return _mark_finite(write("CAST({0} AS float8)", node)) if has_type(node, {"DOUBLE"}) else node


def _refuse_zero(text: str) -> None:
    if MARK in text:
        raise UntranslatableError("the character zero")


def _placeholder(node: exp.Placeholder) -> exp.Expr:
    """Return a bound value. One without a type takes that of its place, like a text in quotes."""
    kind = node.text("kind")
    name = f"{MARK}{node.name}{MARK}"
    if not kind:
        return exp.Var(this=name)
    found = exp.Var(this=f"CAST({name} AS {TYPE_NAMES.get(kind, 'numeric')})")
    found.type = exp.DataType.build(kind)
    return found


def _kind(value: object) -> str:
    """Return DuckDB's type for a bound value, "" for texts and lists."""
    if type(value) is int and not -(2**63) <= value < 2**63:
        return "DECIMAL"
    if isinstance(value, datetime):
        return "TIMESTAMPTZ" if value.tzinfo else "TIMESTAMP"
    return _KINDS.get(type(value), "")


def write_array(texts: Sequence[str | None]) -> str:
    r"""Return the text of an array.

    >>> print(write_array(['a"b', None, "NULL"]))
    {"a\"b",NULL,"NULL"}
    """
    quoted = ("NULL" if text is None else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"' for text in texts)
    return f"{{{','.join(quoted)}}}"


def _read_list(node: exp.Expr) -> exp.Expr:
    """Return the long list of a cube rule, which is written as JSON."""
    texts, form = node.iter_expressions()
    if not texts.is_string or form.name != '["VARCHAR"]' or not isinstance(node.parent, exp.Cast):
        raise UntranslatableError("from_json")
    array = write_array(json.loads(texts.name))
    _refuse_zero(array)
    return exp.Literal.string(array)


# Conversions


def write_type(kind: exp.DataType) -> str:
    """Return PostgreSQL's name of a type. `varchar(3)` would cut a text, so it is `text`."""
    name = kind.this.name
    if name == "ARRAY":
        return f"{write_type(kind.expressions[0])}[]"
    if name == "DECIMAL":
        return f"numeric({', '.join(part.name for part in kind.expressions)})"
    if name not in TYPE_NAMES:
        raise InexactError(f"a cast to {kind.sql('duckdb').lower()}")
    return TYPE_NAMES[name]


def _cast(node: exp.Cast) -> exp.Expr:
    kind = node.to.this.name
    value = node.this
    if kind in TEXTS:
        return _cast_to_text(value)
    if has_type(value, {"BOOLEAN"}) and kind in NUMBERS:
        value = write("CAST({0} AS int4)", value)
    elif has_type(value, FLOATS) and kind == "DECIMAL":
        value = _round_double(value, read_scale(node.to))
    elif has_type(value, FLOATS) and kind == "INT128":
        raise InexactError("a cast of a double to hugeint")
    found = write(f"CAST({{0}} AS {write_type(node.to)})", value)
    if kind == "TINYINT":  # which PostgreSQL lacks. This fails beyond its range
        found = write("CAST(CAST({0} * 256 AS int2) / 256 AS int2)", found)
    if kind == "DATE" and isinstance(value, exp.Column) and has_type(value, {*TIMES, "DATE"}):
        found.meta[CALENDAR] = ("start of day", value)
    elif kind == "DATE" and value.meta.get(CALENDAR, ("",))[0].startswith("start of"):
        found.meta[CALENDAR] = value.meta[CALENDAR]
    return _mark_finite(found) if has_type(value, _EXACT) else found


def _cast_to_text(value: exp.Expr) -> exp.Expr:
    if has_type(value, {"DATE"}):
        return write("replace(CAST({0} AS text), ' BC', ' (BC)')", value)
    if not has_type(value, {*TEXTS, *INTEGERS, "BOOLEAN", "UUID", "NULL"}) and not isinstance(value, exp.Null):
        raise InexactError("a cast to text")
    return write("CAST({0} AS text)", value)


def _round_double(value: exp.Expr, scale: int) -> exp.Expr:
    """Return a double as a decimal. DuckDB rounds its product with a power of ten, PostgreSQL its first 15 digits."""
    scaled = write(f"{{0}} * CAST(1e{scale} AS float8)", value)
    return write(f"CAST(trunc({{0}}) + trunc(({{0}} - trunc({{0}})) * 2) AS int8) * 1e-{scale}", scaled)


def _mark_finite(value: exp.Expr) -> exp.Expr:
    value.meta[_IS_FINITE] = True
    return value


# Comparisons and calculations


def _in_byte_order(value: exp.Expr) -> exp.Expr:
    return write('{0} COLLATE "C"', value) if _is_text(value) else value


def _is_text(value: exp.Expr) -> bool:
    """Return whether a value that is sorted is a text."""
    if value.type is None or has_type(value, {"UNKNOWN"}):
        raise UntranslatableError("the order of values of an unknown type")
    return has_type(value, TEXTS)


def _compare(node: exp.Expr) -> exp.Expr:
    """Return a comparison of order. A text in quotes is only a text if the other values are."""
    sides = [*node.iter_expressions()]
    if all(map(_may_be_text, sides)):
        for side in sides:
            side.replace(write('{0} COLLATE "C"', side))
    return node


def _may_be_text(value: exp.Expr) -> bool:
    return value.type is None or has_type(value, {*TEXTS, "UNKNOWN", "NULL"})


def _choose_extreme(node: exp.Greatest | exp.Least) -> exp.Expr:
    values = [*node.iter_expressions()]
    if not all(has_type(value, {*NUMBERS, *TIMES, "DATE", "NULL"}) for value in values):
        raise UntranslatableError(f"{node.key} of texts")
    return call(node.key, *values)


def _included(node: exp.In) -> exp.Expr:
    """Return whether a list has a value. An array can be looked up in an index, unlike its unnested elements."""
    query = node.args.get("query")
    if query is None:
        return node
    select = query.unnest()
    values = select.expressions[0].unalias()
    if select.args.get("from_") or not isinstance(values, exp.Anonymous) or values.name != "unnest":
        return node
    return exp.Paren(this=exp.EQ(this=node.this, expression=call("ANY", values.expressions[0])))


def _calculated(node: exp.Binary) -> exp.Expr:
    left, right = node.this, node.expression
    if all(has_type(side, {*NUMBERS, "NULL"}) for side in (left, right)):
        return node
    if isinstance(node, exp.Sub) and has_type(left, {"DATE"}) and has_type(right, {"DATE"}):
        return write("CAST({0} - {1} AS int8)", left, right)
    if not isinstance(node, exp.Mul) and has_type(left, {"DATE"}) and has_type(right, WHOLE):
        return type(node)(this=left, expression=write("CAST({0} AS int4)", right))
    raise UntranslatableError("a calculation with other values than numbers")


def _quotient(node: exp.Div) -> exp.Expr:
    if not all(has_type(side, {*NUMBERS, "NULL"}) for side in (node.this, node.expression)):
        raise UntranslatableError("a calculation with other values than numbers")
    kind = "float4" if has_type(node, {"FLOAT"}) else "float8"
    return write(
        f"CAST({{0}} AS {kind}) / nullif(CAST({{1}} AS {kind}), CAST(0 AS {kind}))", node.this, node.expression
    )


def _remainder(node: exp.Mod) -> exp.Expr:
    if not all(has_type(side, WHOLE) for side in (node.this, node.expression)):
        raise UntranslatableError("%")
    return write("{0} % nullif({1}, 0)", node.this, node.expression)


def _round(node: exp.Round) -> exp.Expr:
    """Return a rounded decimal. Of a double, PostgreSQL rounds halves to even numbers."""
    places = node.args.get("decimals") or exp.Literal.number(0)
    if not has_type(node.this, {"DECIMAL"}) or not places.is_int:
        raise InexactError("round of other values than decimals")
    return call("round", node.this, places)


def _round_down_or_up(node: exp.Floor | exp.Ceil) -> exp.Expr:
    if not has_type(node.this, NUMBERS) or node.args.get("decimals"):
        raise UntranslatableError(node.key)
    return write(f"CAST({node.key}({{0}}) AS float4)" if has_type(node, {"FLOAT"}) else f"{node.key}({{0}})", node.this)


# Texts


def _upper(node: exp.Upper) -> exp.Expr:
    """Return capital letters. ICU makes several letters of some, and DuckDB never does."""
    upper = write("""upper(translate({0}, 'ß', 'ẞ') COLLATE "und-x-icu") COLLATE "default" """, node.this)
    refusal = refuse("`upper` of a ligature is not computed like in DuckDB", node.this, "text")
    return write("CASE WHEN length({0}) <> length({1}) THEN {2} ELSE {0} END", upper, node.this, refusal)


def _lower(node: exp.Lower) -> exp.Expr:
    template = """lower(translate({0}, 'Σİ', 'σi') COLLATE "und-x-icu") COLLATE "default" """  # noqa: RUF001 - Greek
    return write(template, node.this)


def _of_texts(template: str) -> Rule:
    """Return the rule for a function whose arguments are all texts."""

    def rule(node: exp.Expr) -> exp.Expr:
        values = [*node.iter_expressions()]
        if not all(map(_may_be_text, values)):
            raise UntranslatableError("||" if isinstance(node, exp.DPipe) else f"{node.key} of other values than texts")
        return write(template, *values)

    return rule


def _like(node: exp.Like) -> exp.Expr:
    if not all(map(_may_be_text, (node.this, node.expression))):
        raise UntranslatableError("like of other values than texts")
    pattern = write_pattern(node, lambda text: call("replace", text, "\\", "\\\\"))
    return write("{0} NOT LIKE {1}" if node.args.get("negate") else "{0} LIKE {1}", node.this, pattern)


def _end(node: exp.Left | exp.Right) -> exp.Expr:
    return write(f"{node.key}({{0}}, CAST({{1}} AS int4))", node.this, node.expression)


# Aggregations


def _extreme(name: str, value: exp.Expr) -> exp.Expr:
    """Return `min` or `max`, which PostgreSQL lacks for booleans and UUIDs."""
    if has_type(value, {"BOOLEAN"}):
        return call("bool_and" if name == "min" else "bool_or", value)
    if has_type(value, {"UUID"}):
        return of_several(lambda it: write(f'CAST({name}(CAST({{0}} AS text) COLLATE "C") AS uuid)', it), value)
    if _is_text(value):
        return of_several(lambda it: write(f'{name}({{0}} COLLATE "C") COLLATE "default"', it), value)
    return call(name, value)


def _sum(node: exp.Sum) -> exp.Expr:
    """Return a sum. That of `real` would have 32 bits."""
    return call("sum", write("CAST({0} AS float8)", node.this) if has_type(node.this, {"FLOAT"}) else node.this)


def _average(node: exp.Avg) -> exp.Expr:
    """Return an average. PostgreSQL's own has only 16 digits, or adds up squares, which overflow."""
    value = write("CAST({0} AS float8)", node.this) if has_type(node.this, {"FLOAT"}) else node.this
    return of_several(lambda it: write("CAST(sum({0}) AS float8) / count({0})", it), value)


def _discrete_quantile(node: exp.PercentileDisc) -> exp.Expr:
    """Return a discrete quantile. `percentile_disc` takes a double, and 7 % of 100 values are then more than 7."""
    collation = ' COLLATE "C"' if _is_text(node.this) else ""
    values = f"(array_agg({{0}} ORDER BY {{0}}{collation}) FILTER (WHERE {{0}} IS NOT NULL))"

    def pick(value: exp.Expr, fraction: str) -> exp.Expr:
        return write(f"{values}[CAST(greatest(ceil({Decimal(fraction):f} * count({{0}})), 1) AS int4)]", value)

    return discrete_quantile(pick)(node)


def _quantile(node: exp.Median | exp.PercentileCont) -> exp.Expr:
    """Return an interpolated quantile. Next to an infinite value, PostgreSQL's may be NaN."""
    fraction = write("CAST({0} AS float8)", exp.convert(0.5) if isinstance(node, exp.Median) else node.expression)
    plain = "percentile_cont({1}) WITHIN GROUP (ORDER BY CAST({0} AS float8))"
    if node.this.meta.get(_IS_FINITE):
        return of_several(lambda value: write(plain, value, fraction), node.this)
    place = "(count({0}) - 1) * {1}"
    template = f"""CASE WHEN {plain} <> 'NaN' OR count({{0}}) = 0 THEN {plain}
        WHEN ceil({place}) >= count(*) FILTER (WHERE {{0}} < 'NaN') THEN 'NaN'
        WHEN floor({place}) >= count(*) FILTER (WHERE {{0}} = '-Infinity') THEN 'Infinity'
        WHEN ceil({place}) < count(*) FILTER (WHERE {{0}} < 'Infinity') THEN '-Infinity' ELSE 'NaN' END"""
    return of_several(lambda value: write(template, value, fraction), node.this)


def _at_extreme(node: exp.ArgMin | exp.ArgMax) -> exp.Expr:
    """Return the value at the smallest or largest key, of which its FILTER has to leave out nulls."""
    if not isinstance(node.parent, exp.Filter):
        raise UntranslatableError(node.key)
    is_row = isinstance(node.expression, exp.Anonymous) and node.expression.name.lower() == "row"
    keys = node.expression.expressions if is_row else [node.expression]
    direction = " DESC" if isinstance(node, exp.ArgMax) else ""
    order = exp.Var(this=", ".join(render(_in_byte_order(key)) + direction for key in keys))
    found = write("(array_agg({0} ORDER BY {1}) FILTER (WHERE {2}))[1]", node.this, order, node.parent.expression.this)
    found.meta[_HAS_FILTER] = True
    return found


def _where(node: exp.Where) -> exp.Expr:
    if isinstance(node.parent, exp.Select):
        node.set("this", keep_indexes(node.this))
    return node


RULES: Mapping[type[exp.Expr], Any] = {
    **{kind: times.build_part_rule(name) for kind, name in PARTS.items()},
    **dict.fromkeys((exp.TimestampTrunc, exp.DateTrunc), times.start_of_period),
    **dict.fromkeys((exp.Count, exp.Abs, exp.Exists, exp.Order, exp.Having), as_it_is),
    **dict.fromkeys((exp.LogicalOr, exp.RowNumber, exp.Window), as_it_is),  # for bridge tables
    **dict.fromkeys((exp.Add, exp.Sub, exp.Mul), _calculated),
    **dict.fromkeys((exp.GT, exp.GTE, exp.LT, exp.LTE, exp.Between), _compare),
    **dict.fromkeys((exp.Greatest, exp.Least), _choose_extreme),
    **dict.fromkeys((exp.Floor, exp.Ceil), _round_down_or_up),
    **dict.fromkeys((exp.Left, exp.Right), _end),
    **dict.fromkeys((exp.Min, exp.Max), lambda node: _extreme(node.key, node.this)),
    **dict.fromkeys((exp.Median, exp.PercentileCont), _quantile),
    **dict.fromkeys((exp.ArgMin, exp.ArgMax), _at_extreme),
    **dict.fromkeys((exp.Stddev, exp.StddevSamp), named("stddev_samp")),
    exp.StddevPop: named("stddev_pop"),
    exp.Variance: named("var_samp"),
    exp.VariancePop: named("var_pop"),
    exp.Sum: _sum,
    exp.Avg: _average,
    exp.AnyValue: lambda node: _extreme("min", node.this),
    exp.IgnoreNulls: lambda node: node.this,
    exp.ApproxDistinct: lambda node: exp.Count(this=exp.Distinct(expressions=[_in_byte_order(node.this)])),
    exp.PercentileDisc: _discrete_quantile,
    exp.ArrayAgg: lambda node: call("array_agg", node.this),
    exp.Filter: lambda node: node.this if node.this.meta.get(_HAS_FILTER) else filtered(node),
    exp.Distinct: _distinct,
    exp.Grouping: _grouping,
    exp.Ordered: _sorted,
    exp.Join: _join,
    exp.NullSafeEQ: _same,
    exp.Where: _where,
    exp.Literal: _constant,
    exp.Column: _column,
    exp.Identifier: _identifier,
    exp.Placeholder: _placeholder,
    exp.Cast: _cast,
    exp.In: _included,
    exp.Div: _quotient,
    exp.Mod: _remainder,
    exp.Round: _round,
    exp.IsNan: lambda node: write("CAST({0} AS float8) = 'NaN'", node.this),
    exp.Upper: _upper,
    exp.Lower: _lower,
    exp.DPipe: _of_texts("{0} || {1}"),
    exp.Length: _of_texts("length({0})"),
    exp.StartsWith: _of_texts("starts_with({0}, {1})"),
    exp.EndsWith: _of_texts("right({0}, length({1})) = {1}"),
    exp.Contains: _of_texts("strpos({0}, {1}) > 0"),
    exp.Like: _like,
    exp.DateDiff: times.subtract_times,
    exp.DateFromParts: times.make_date,
    exp.Monthname: lambda node: write("to_char({0}, 'FMMonth')", times.as_local(node.this)),
    exp.Dayname: lambda node: write("to_char({0}, 'FMDay')", times.as_local(node.this)),
    exp.Explode: named("unnest"),
}
FUNCTIONS: Mapping[str, Any] = {
    KEY: lambda node: write("CAST({0} AS text)", call("ROW", *node.expressions)),
    "timezone": shown_in_utc(lambda moment: write("timezone('UTC', {0})", moment)),
    "isoyear": times.build_part_rule("isoyear"),
    SHIFT: times.shift,
    "from_json": _read_list,
    "row": as_it_is,
}
TRANSLATOR = Translator("postgres", RULES, _kind, FUNCTIONS, prepare=_prepare)
