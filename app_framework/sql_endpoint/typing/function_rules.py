"""The rules of `postgres/signatures.txt`: functions whose form in DuckDB depends on a constant argument."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from app_framework.sql_endpoint.errors import INVALID_VALUE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.casts import Casts, call_catalogue
from app_framework.sql_endpoint.typing.number_formats import write_number
from app_framework.sql_endpoint.typing.sql_types import FLOAT8, INT4, SCALE_MAX, TEXT, SqlType, numeric
from app_framework.sql_endpoint.typing.time_formats import time_format, write_time
from app_framework.sql_endpoint.typing.time_zones import read_zone
from app_framework.sql_endpoint.typing.values import TypedValue


@dataclass(frozen=True, slots=True)
class RuleCall:
    """A call whose arguments have the types of its signature."""

    name: str
    arguments: Sequence[TypedValue]
    result: SqlType
    casts: Casts

    def write(self, template: str, *more: Node) -> TypedValue:
        """Return the result from a template over the arguments and some more values."""
        nodes = [each.node for each in self.arguments]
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


def _find_bucket(call: RuleCall) -> TypedValue:
    share = "($1 - $2) * $4 // ($3 - $2)"
    nodes = [call.casts.convert(each, FLOAT8).node for each in call.arguments]
    place = call.casts.from_double(call.casts.templates.fill(share, *nodes)).node
    bucket = "CAST(CASE WHEN $1 < 0 THEN 0 WHEN $1 >= $2 THEN $2 + 1 ELSE floor($1) + 1 END AS INTEGER)"
    return TypedValue(call.casts.templates.fill(bucket, place, call.casts.templates.budget.copy(nodes[3])), INT4)


def _output(call: RuleCall, value: TypedValue) -> Node:
    """Return a value as `concat` writes it, which has one letter for a boolean."""
    text = call.casts.to_text(value).node
    return tree.call("left", arguments=[text, tree.number(1)]) if value.type.family == "bool" else text


def _concatenate(call: RuleCall) -> TypedValue:
    return TypedValue(tree.call(call.name, arguments=[_output(call, each) for each in call.arguments]), TEXT)


def _format_text(call: RuleCall) -> TypedValue:
    values, parts = iter(call.arguments[1:]), list[Node]()
    for part in re.split(r"(%.?)", call.constant(0, "format")):
        if part in ("%s", "%I", "%L") and (value := next(values, None)) is not None:
            text = _output(call, value)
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
    first, length = (each.text for each in call.arguments[1:])
    if first is not None and length is not None and int(first) > 0 and int(length) >= 0:
        return call.write("substring($1, $2, $3)")
    return call.write(
        "substring($1, greatest($2, 1), CASE WHEN $2 + $3 < 1 THEN 0 WHEN $2 < 1 THEN $2 + $3 - 1"
        " WHEN $2 >= 1 THEN $3 END)"
    )


def _match_like(call: RuleCall) -> TypedValue:
    """In PostgreSQL, a backslash before a wildcard means the character itself."""
    pattern, word = call.arguments[1].text, "ILIKE" if "*" in call.name else "LIKE"
    escape = "" if pattern is not None and "\\" not in pattern else " ESCAPE '\\'"
    return call.write(f"{'NOT ' if '!' in call.name else ''}($1 {word} $2{escape})")


def _match_similar(call: RuleCall) -> TypedValue:
    def translate(part: re.Match[str]) -> str:
        if part[0].startswith("\\"):
            return re.escape(part[0][1:])
        return {"%": ".*", "_": ".", ".": r"\.", "^": r"\^", "$": r"\$"}.get(part[0], part[0])

    pattern = re.sub(r"\\.|\[[^\]]*\]|[%_.^$]", translate, call.constant(1, "pattern"))
    return call.write("CASE WHEN $2 IS NOT NULL THEN regexp_full_match($1, $3, 's') END", tree.text(pattern))


def _pattern(value: TypedValue) -> Node:
    r"""Return a regular expression in DuckDB's syntax, where the edge of a word is `\b` and not `\y`."""
    if value.text is None:
        return value.node
    edges = {r"\y": r"\b", r"\Y": r"\B", r"\b": r"\x08", r"\Z": r"\z", r"\w": r"[\pL\pN_]", r"\W": r"[^\pL\pN_]"}
    return tree.text(re.sub(r"\[[^\]]*\]|\\.", lambda part: edges.get(part[0], part[0]), value.text))


def _match_pattern(call: RuleCall) -> TypedValue:
    options = tree.text("si" if "*" in call.name else "s")
    negation = "NOT " if "!" in call.name else ""
    return call.write(f"{negation}regexp_matches($1, $3, $4)", _pattern(call.arguments[1]), options)


def _find_first_match(call: RuleCall) -> TypedValue:
    """Return the first group of a pattern, or the whole match if it has none."""
    has_group = "(" in re.sub(r"\\.|\[[^\]]*\]|\(\?", "", call.constant(1, "pattern"))
    template = "CASE WHEN regexp_matches($1, $3, 's') THEN regexp_extract($1, $3, $4, 's') END"
    return call.write(template, _pattern(call.arguments[1]), tree.number(int(has_group)))


def _replace_matches(call: RuleCall) -> TypedValue:
    value, pattern, new, *options = call.arguments
    written = new.node if new.text is None else tree.text(re.sub(r"\\.", lambda e: e[0].replace("&", "0"), new.text))
    flags = tree.text("s" + "".join(each.text or "" for each in options))
    return TypedValue(tree.call("regexp_replace", arguments=[value.node, _pattern(pattern), written, flags]), TEXT)


def _build_json_object(call: RuleCall) -> TypedValue:
    nodes = [call.casts.read(each, TEXT).node for each in call.arguments]
    return TypedValue(tree.call("json_object", arguments=nodes), call.result)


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


def _truncate_in_zone(call: RuleCall) -> TypedValue:
    field, moment, zone = call.arguments
    local = _shift_to_zone(replace(call, arguments=[zone, moment], result=SqlType("timestamp")))
    start = TypedValue(tree.call("date_trunc", arguments=[field.node, local.node]), local.type)
    same_zone = replace(zone, node=call.casts.templates.budget.copy(zone.node))
    return _shift_to_zone(replace(call, arguments=[same_zone, start]))


def _read_time(call: RuleCall) -> TypedValue:
    pattern, value = call.constant(1, "format", "YYYY"), call.arguments[0]
    codes = time_format(pattern)
    if value.text is None:
        time = tree.call("strptime", arguments=[value.node, tree.text(codes)])
        return TypedValue(tree.cast(time, call.result.node()), call.result)
    try:
        read = datetime.strptime(value.text, codes.replace("%g", "%f").replace("%-", "%"))  # noqa: DTZ007
    except ValueError:
        if call.arguments[1].text is None:
            return TypedValue(tree.cast(tree.null(), call.result.node()), call.result)
        raise SqlError(f"{value.text!r} does not have the format {pattern!r}.", INVALID_VALUE) from None
    written = read.date().isoformat() if call.result.name == "date" else read.isoformat(" ")
    return TypedValue(tree.cast(tree.text(written), call.result.node()), call.result)


def _write_time(call: RuleCall) -> TypedValue:
    pattern = call.constant(1, "format", "YYYY")
    return TypedValue(write_time(call.arguments[0].node, pattern, call.casts.templates), TEXT)


def _write_number(call: RuleCall) -> TypedValue:
    return TypedValue(write_number(call.arguments[0].node, call.constant(1, "format", "9"), call.casts.templates), TEXT)


RULES: Mapping[str, Callable[[RuleCall], TypedValue]] = {
    "@bucket": _find_bucket,
    "@concat": _concatenate,
    "@digits": _round_to_digits,
    "@first_match": _find_first_match,
    "@format": _format_text,
    "@json_object": _build_json_object,
    "@like": _match_like,
    "@matches": _match_pattern,
    "@read_time": _read_time,
    "@replace_matches": _replace_matches,
    "@similar": _match_similar,
    "@start_in_zone": _truncate_in_zone,
    "@substring": _cut_text,
    "@write_number": _write_number,
    "@write_time": _write_time,
    "@zone": _shift_to_zone,
}
