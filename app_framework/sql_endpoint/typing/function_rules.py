"""The rules of `postgres/signatures.txt`: functions whose form in DuckDB depends on a constant argument."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce

from app_framework.sql_endpoint.errors import INVALID_VALUE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.casts import Casts, call_catalogue, check_writable
from app_framework.sql_endpoint.typing.number_formats import write_number
from app_framework.sql_endpoint.typing.patterns import count_groups, has_optional_groups, translate_pattern
from app_framework.sql_endpoint.typing.sql_types import FLOAT8, INT4, NUMBERS, SCALE_MAX, TEXT, SqlType, numeric
from app_framework.sql_endpoint.typing.time_formats import read_time, time_format, write_duration, write_time
from app_framework.sql_endpoint.typing.time_zones import read_zone
from app_framework.sql_endpoint.typing.values import TypedValue

HAS_DOMAIN = "has_domain"
"""The key of a call that has no finite result for some numbers."""
INTERVAL_PARTS = {
    "to_months": "date_part('year', $1) * 12 + date_part('month', $1)",
    "to_days": "date_part('day', $1)",
    "to_microseconds": "(date_part('hour', $1) * 60 + date_part('minute', $1)) * 60000000"
    " + date_part('microseconds', $1)",
}
"""The three numbers that an interval consists of, by the functions that make intervals of them again."""


@dataclass(frozen=True, slots=True)
class RuleCall:
    """A call whose arguments have the types of its signature."""

    name: str
    arguments: Sequence[TypedValue]
    result: SqlType
    casts: Casts

    def write(self, template: str, *more: Node) -> TypedValue:
        """Return the result from a template over the arguments and some more values."""
        nodes = [argument.node for argument in self.arguments]
        return TypedValue(self.casts.templates.fill(template, *nodes, *more), self.result)

    def constant(self, place: int, what: str, example: str = "") -> str:
        """Return the text of an argument that must be a constant. A parameter without a value is `example`."""
        value = self.arguments[place]
        if value.text is None and not value.parameter and not tree.is_null(value.node):
            raise SqlError(f"The {what} of {self.name} must be a constant.", UNSUPPORTED)
        return example if value.text is None else value.text


def _round_to_digits(call: RuleCall) -> TypedValue:
    value, digits = call.arguments
    if digits.text is None and not digits.parameter:  # the scale of a decimal cannot vary
        rounded = tree.call(call.name, arguments=[call.casts.to_double(value), digits.node])
        return call.casts.from_double(rounded)
    count = max(-SCALE_MAX, min(int(digits.text or 0), SCALE_MAX))
    kind = numeric(max(count, 0))
    wide = tree.cast(value.node, numeric(value.type.scale or 0).node(), keeps_value=True)
    return TypedValue(tree.cast(tree.call(call.name, arguments=[wide, tree.number(count)]), kind.node()), kind)


def _raise_to_power(call: RuleCall) -> TypedValue:
    base, exponent = (
        call.casts.to_double(argument) if call.result.is_inexact else argument.node for argument in call.arguments
    )
    if tree.float_of(exponent) in range(10):  # the usual squares need no checks
        found = tree.call("power", arguments=[base, exponent])
    else:
        template = (
            "power(CASE WHEN $1 < 0 AND $2 <> floor($2) THEN refuse('a root of a negative number') ELSE $1 END, $2)"
        )
        found = {**call.casts.templates.fill(template, base, exponent), HAS_DOMAIN: True}
    return call.casts.from_double(found) if call.result.is_inexact else TypedValue(found, call.result)


def _round_now(call: RuleCall) -> TypedValue:
    return call.casts.round_seconds(TypedValue(tree.call("now"), call.result), int(call.constant(0, "precision", "6")))


def _find_bucket(call: RuleCall) -> TypedValue:
    share = "($1 - $2) * $4 // ($3 - $2)"
    nodes = [call.casts.convert(argument, FLOAT8).node for argument in call.arguments]
    place = call.casts.from_double(call.casts.templates.fill(share, *nodes)).node
    bucket = (
        "CAST(CASE WHEN $2 < 1 THEN refuse('less than one bucket') WHEN $1 < 0 THEN 0 WHEN $1 >= $2 THEN $2 + 1"
        " ELSE floor($1) + 1 END AS INTEGER)"
    )
    return TypedValue(call.casts.templates.fill(bucket, place, call.casts.templates.budget.copy(nodes[3])), INT4)


def _concatenate(call: RuleCall) -> TypedValue:
    return TypedValue(
        tree.call(call.name, arguments=[call.casts.output(argument) for argument in call.arguments]), TEXT
    )


def _format_text(call: RuleCall) -> TypedValue:
    values = iter(call.arguments[1:])
    parts = list[Node]()
    for part in re.split(r"(%.?)", call.constant(0, "format")):
        if part in ("%s", "%I", "%L") and (value := next(values, None)) is not None:
            text = call.casts.output(value)
            if part == "%L":
                text = tree.operator("OPERATOR_COALESCE", call_catalogue("quote_literal", text), tree.text("NULL"))
            parts.append(call_catalogue("quote_ident", text) if part == "%I" else text)
        elif part.startswith("%") and part != "%%":
            raise SqlError("format supports only %s, %I and %L, with one argument for each.", UNSUPPORTED)
        else:
            parts.append(tree.text(part.replace("%%", "%")))
    return TypedValue(tree.call("concat", arguments=parts), TEXT)


def _cut_text(call: RuleCall) -> TypedValue:
    """Count from the first character if a part begins before it, where DuckDB counts from the end."""
    first, length = (argument.text for argument in call.arguments[1:])
    if first is not None and length is not None and int(first) > 0 and int(length) >= 0:
        return call.write("substring($1, $2, $3)")
    return call.write(
        "substring($1, greatest($2, 1), CASE WHEN $3 < 0 AND $1 IS NOT NULL THEN refuse('a negative length')"
        " WHEN $2 + $3 < 1 THEN 0 WHEN $2 < 1 THEN $2 + $3 - 1 WHEN $2 >= 1 THEN $3 END)"
    )


def _match_like(call: RuleCall) -> TypedValue:
    """In PostgreSQL, a backslash before a wildcard means the character itself."""
    pattern = call.arguments[1].text
    word = "ILIKE" if "*" in call.name else "LIKE"
    escape = "" if pattern is not None and "\\" not in pattern else " ESCAPE '\\'"
    return call.write(f"{'NOT ' if '!' in call.name else ''}($1 {word} $2{escape})")


def _match_similar(call: RuleCall) -> TypedValue:
    def translate(part: re.Match[str]) -> str:
        if part[0].startswith("\\"):
            return re.escape(part[0][1:])
        return {"%": ".*", "_": ".", ".": r"\.", "^": r"\^", "$": r"\$"}.get(part[0], part[0])

    pattern = re.sub(r"\\.|\[[^\]]*\]|[%_.^$]", translate, call.constant(1, "pattern"))
    return call.write("CASE WHEN $2 IS NOT NULL THEN regexp_full_match($1, $3, 's') END", tree.text(pattern))


def _translate_pattern_value(value: TypedValue, *, is_test: bool = False) -> Node:
    return value.node if value.text is None else tree.text(translate_pattern(value.text, is_test=is_test))


def _match_pattern(call: RuleCall) -> TypedValue:
    value, pattern, *flags = call.arguments
    options = tree.text("si" if "*" in call.name or any(flag.text == "i" for flag in flags) else "s")
    found = tree.call(
        "regexp_matches", arguments=[value.node, _translate_pattern_value(pattern, is_test=True), options]
    )
    return TypedValue(tree.operator("OPERATOR_NOT", found) if "!" in call.name else found, call.result)


def _find_first_match(call: RuleCall) -> TypedValue:
    """Return the first group of a pattern, or the whole match if it has none."""
    has_group = count_groups(call.constant(1, "pattern")) > 0 and call.name == "substring"
    template = "CASE WHEN regexp_matches($1, $3, 's') THEN regexp_extract($1, $3, $4, 's') END"
    return call.write(template, _translate_pattern_value(call.arguments[1]), tree.number(int(has_group)))


def _find_groups(call: RuleCall) -> TypedValue:
    """Return the groups of the first match. DuckDB has an empty text for a group that takes no part in it."""
    pattern = call.constant(1, "pattern")
    if has_optional_groups(pattern):
        raise SqlError(
            "regexp_match does not support optional groups.", UNSUPPORTED, "Use substring(text FROM pattern)."
        )
    copy = call.casts.templates.budget.copy
    value = call.arguments[0].node
    groups = [
        tree.call(
            "regexp_extract",
            arguments=[copy(value), _translate_pattern_value(call.arguments[1]), tree.number(n), tree.text("s")],
        )
        for n in range(1, count_groups(pattern) + 1) or [0]
    ]
    found = tree.operator("ARRAY_CONSTRUCTOR", *groups)
    return call.write(
        "CASE WHEN regexp_matches($1, $3, 's') THEN $4 END", _translate_pattern_value(call.arguments[1]), found
    )


def _count_matches(call: RuleCall) -> TypedValue:
    template = "CAST(length(regexp_replace($1, $3, 'x', 'sg')) - length(regexp_replace($1, $3, '', 'sg')) AS INTEGER)"
    return call.write(template, _translate_pattern_value(call.arguments[1]))


def _count_nulls(call: RuleCall) -> TypedValue:
    test = "OPERATOR_IS_NULL" if call.name == "num_nulls" else "OPERATOR_IS_NOT_NULL"
    ones = [tree.cast(tree.operator(test, argument.node), "INTEGER") for argument in call.arguments]
    return TypedValue(reduce(lambda one, other: tree.call("+", arguments=[one, other]), ones), INT4)


def _name_type(call: RuleCall) -> TypedValue:
    kind = call.arguments[0].type
    if kind.name in ("untyped", "unknown", "record"):
        raise SqlError("pg_typeof does not know the type of this value.", UNSUPPORTED, "Add a cast.")
    name = tree.regardless(call.arguments[0].node, tree.text(kind.name))
    return TypedValue(call_catalogue("regtype", name), call.result)


def _justify(call: RuleCall) -> TypedValue:
    """Carry 24 hours over into days, 30 days into months, or both, and give these parts one sign."""
    fill = call.casts.templates.fill
    copy = call.casts.templates.budget.copy
    months, days, time = (fill(part, copy(call.arguments[0].node)) for part in INTERVAL_PARTS.values())
    template = {
        "justify_hours": "to_months($1) + to_days(($2 * $4 + $3) // $4) + to_microseconds(($2 * $4 + $3) % $4)",
        "justify_days": "to_months(($1 * 30 + $2) // 30) + to_days(($1 * 30 + $2) % 30) + to_microseconds($3)",
        "justify_interval": "to_months((($1 * 30 + $2) * $4 + $3) // $4 // 30)"
        " + to_days((($1 * 30 + $2) * $4 + $3) // $4 % 30) + to_microseconds((($1 * 30 + $2) * $4 + $3) % $4)",
    }[call.name]
    return TypedValue(fill(template, months, days, time, tree.number(86_400_000_000)), call.result)


def _move(call: RuleCall) -> TypedValue:
    """Move a moment by months, then days, then time, and take the later of two equal local times.

    DuckDB goes backwards in the opposite order, and keeps the offset in the hour that comes twice.
    """
    moment, interval = sorted(call.arguments, key=lambda argument: argument.type.name == "interval")
    fill = call.casts.templates.fill
    copy = call.casts.templates.budget.copy
    sign = call.name

    def move_local_time(start: str, by: str) -> str:
        return f"CAST(CAST({start} AS TIMESTAMP) {sign} {by} AS TIMESTAMPTZ)"

    if not interval.parameter and (unit := re.fullmatch(r"-?[1-9]\d* (\w+?)s?", interval.text or "")):
        if unit[1] in ("second", "minute", "hour"):
            return TypedValue(fill(f"$1 {sign} $2", moment.node, interval.node), call.result)
        if unit[1] in ("day", "week", "month", "year"):
            return TypedValue(fill(move_local_time("$1", "$2"), moment.node, interval.node), call.result)
    parts = [fill(f"CAST({part} AS BIGINT)", copy(interval.node)) for part in INTERVAL_PARTS.values()]
    moved = move_local_time(move_local_time("$1", "to_months($2)"), "to_days($3)")
    template = f"CASE WHEN $2 = 0 AND $3 = 0 THEN $1 ELSE {moved} END {sign} to_microseconds($4)"
    return TypedValue(fill(template, moment.node, *parts), call.result)


def _replace_matches(call: RuleCall) -> TypedValue:
    value, pattern, new, *options = call.arguments
    written = new.node if new.text is None else tree.text(re.sub(r"\\.", lambda e: e[0].replace("&", "0"), new.text))
    flags = tree.text("s" + "".join(option.text or "" for option in options))
    return TypedValue(
        tree.call("regexp_replace", arguments=[value.node, _translate_pattern_value(pattern), written, flags]), TEXT
    )


def _build_json_object(call: RuleCall) -> TypedValue:
    """Write the text of the object, because DuckDB has other spaces and digits."""
    if len(call.arguments) % 2:
        raise SqlError("json_build_object needs a value for each key.", INVALID_VALUE)

    def write(value: TypedValue) -> Node:
        family = value.type.family
        if family in (*NUMBERS, "bool", "json"):
            return call.casts.to_text(value).node
        if family in ("timestamp", "timestamptz", "interval"):
            raise SqlError(f"json_build_object does not support the type {family}.", UNSUPPORTED, "Use to_char.")
        check_writable(value.type)
        template = "left(substring(CAST(json_object('', $1) AS VARCHAR), 5), -1)"
        return call.casts.templates.fill(template, call.casts.read(value, TEXT).node)

    parts = [tree.text("{")]
    for key, value in zip(call.arguments[::2], call.arguments[1::2], strict=True):
        shown = tree.operator("OPERATOR_COALESCE", write(value), tree.text("null"))
        parts += [write(call.casts.to_text(key)), tree.text(" : "), shown, tree.text(", ")]
    return TypedValue(tree.cast(tree.call("concat", arguments=[*parts[:-1], tree.text("}")]), "JSON"), call.result)


def _shift_to_zone(call: RuleCall) -> TypedValue:
    written = call.arguments[0].text
    if written is None:
        return call.write("timezone($1, $2)")
    zone = read_zone(written)
    if isinstance(zone, str):
        return call.write("timezone($3, $2)", tree.text(zone))
    offset = tree.cast(tree.text(f"{zone} seconds"), "INTERVAL")
    is_local = call.result.name == "timestamp"
    return call.write("timezone('UTC', $2) + $3" if is_local else "timezone('UTC', $2 - $3)", offset)


def _truncate_time(call: RuleCall) -> TypedValue:
    """Go back to the start of an hour or less, without changing the offset in the hour that comes twice."""
    field, moment, *zone = call.arguments
    fill = call.casts.templates.fill
    copied = replace(moment, node=call.casts.templates.budget.copy(moment.node))
    if zone:
        local = _shift_to_zone(replace(call, arguments=[zone[0], copied], result=SqlType("timestamp"))).node
    else:
        local = tree.cast(copied.node, "TIMESTAMP")
    template = "$2 - to_microseconds(epoch_us($3) - epoch_us(date_trunc($1, $3)))"
    return TypedValue(fill(template, field.node, moment.node, local), call.result)


def _truncate_in_zone(call: RuleCall) -> TypedValue:
    field, moment, zone = call.arguments
    local = _shift_to_zone(replace(call, arguments=[zone, moment], result=SqlType("timestamp")))
    start = TypedValue(tree.call("date_trunc", arguments=[field.node, local.node]), local.type)
    same_zone = replace(zone, node=call.casts.templates.budget.copy(zone.node))
    return _shift_to_zone(replace(call, arguments=[same_zone, start]))


def _read_time(call: RuleCall) -> TypedValue:
    pattern = call.constant(1, "format", "YYYY")
    value = call.arguments[0]
    codes = time_format(pattern)
    if not re.search("%[YyG]", codes):  # PostgreSQL takes the year 1 BC, DuckDB 1900
        template = "strptime('0000 ' || $1, $3)"
        return TypedValue(
            tree.cast(call.write(template, tree.text(f"%Y {codes}")).node, call.result.node()), call.result
        )
    if value.text is None or "%G" in codes:
        time = tree.call("strptime", arguments=[value.node, tree.text(codes)])
        if "%y" in codes:  # PostgreSQL's century ends a year later
            time = call.casts.templates.fill("$1 + to_years(CASE WHEN year($1) = 1969 THEN 100 ELSE 0 END)", time)
        return TypedValue(tree.cast(time, call.result.node()), call.result)
    try:
        read = read_time(value.text, codes)
    except ValueError:
        if call.arguments[1].text is None:
            return TypedValue(tree.cast(tree.null(), call.result.node()), call.result)
        raise SqlError(f"{value.text!r} does not have the format {pattern!r}.", INVALID_VALUE) from None
    written = read.date().isoformat() if call.result.name == "date" else read.isoformat(" ")
    return TypedValue(tree.cast(tree.text(written), call.result.node()), call.result)


def _write_time(call: RuleCall) -> TypedValue:
    pattern = call.constant(1, "format", "YYYY")
    return TypedValue(write_time(call.arguments[0].node, pattern, call.casts.templates), TEXT)


def _write_duration(call: RuleCall) -> TypedValue:
    pattern = call.constant(1, "format", "DD")
    return TypedValue(write_duration(call.arguments[0].node, pattern, call.casts.templates), TEXT)


def _write_number(call: RuleCall) -> TypedValue:
    value = call.arguments[0]
    pattern = call.constant(1, "format", "9")
    return TypedValue(write_number(value.node, pattern, call.casts.templates, is_float=value.type == FLOAT8), TEXT)


RULES: Mapping[str, Callable[[RuleCall], TypedValue]] = {
    "@bucket": _find_bucket,
    "@concat": _concatenate,
    "@count_matches": _count_matches,
    "@count_nulls": _count_nulls,
    "@digits": _round_to_digits,
    "@first_match": _find_first_match,
    "@format": _format_text,
    "@groups": _find_groups,
    "@json_object": _build_json_object,
    "@justify": _justify,
    "@move": _move,
    "@like": _match_like,
    "@matches": _match_pattern,
    "@power": _raise_to_power,
    "@read_time": _read_time,
    "@replace_matches": _replace_matches,
    "@rounded_now": _round_now,
    "@similar": _match_similar,
    "@start_in_zone": _truncate_in_zone,
    "@start_of_time": _truncate_time,
    "@substring": _cut_text,
    "@type_name": _name_type,
    "@write_duration": _write_duration,
    "@write_number": _write_number,
    "@write_time": _write_time,
    "@zone": _shift_to_zone,
}
