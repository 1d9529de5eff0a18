"""Writes the call of a function or operator from its row in the table of signatures."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from app_framework.errors import did_you_mean, near_matches
from app_framework.sql_endpoint.errors import UNKNOWN_FUNCTION, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import CHECKED, Node, arguments_of
from app_framework.sql_endpoint.typing.casts import Casts, call_catalogue, check_writable
from app_framework.sql_endpoint.typing.function_rules import HAS_DOMAIN, INTERVAL_PARTS, RULES, RuleCall
from app_framework.sql_endpoint.typing.scales import with_row_scale, with_scales_of
from app_framework.sql_endpoint.typing.signatures import ChosenSignature, choose_signature, signatures
from app_framework.sql_endpoint.typing.sql_types import (
    CATALOGUE_TYPES,
    INEXACT,
    INTEGERS,
    NUMBERS,
    SCALE_MAX,
    TEXT,
    UNKNOWN,
    UNTYPED,
    SqlType,
    common_type,
    named_type,
    numeric,
)
from app_framework.sql_endpoint.typing.values import TypedValue

AGGREGATE = "is_aggregate"
"""The key of a call that aggregates the rows of a group."""
TRUNCATES = "truncates"
"""The key of a division of integers."""
_IS_SCALED = "is_scaled"
"""The key of a division of decimals that have both been multiplied to whole numbers."""

_WITH_DOMAIN = ("sqrt", "exp", "ln", "log", "log10", "asin", "acos", "atanh")
_KEEP_PADDING = ("~~", "~~*", "!~~", "!~~*", "~", "~*", "!~", "!~*", "similar_to", "like_escape", "octet_length")
"""The functions that see the spaces at the end of a `char(n)`."""

_CATALOGUE_RESULTS = {
    **{name: name for name in CATALOGUE_TYPES},
    **dict.fromkeys(("current_user", "session_user", "current_role", "user", "current_schema"), "name"),
    **dict.fromkeys(("current_database", "current_catalog", "pg_get_userbyid", "pg_encoding_to_char"), "name"),
    **dict.fromkeys(("array_length", "array_lower", "array_upper"), "int4"),
    "current_schemas": "_name",
    "to_regclass": "regclass",
    "to_regtype": "regtype",
}
"""The results of functions of the catalogue for which DuckDB has another type."""

_UNITS = {
    **{f"{unit}s": unit for unit in ("second", "minute", "hour", "day", "week", "month", "quarter", "year", "decade")},
    **{unit: f"{unit}s" for unit in ("millisecond", "microsecond")},
}
"""Other spellings of the fields of a time."""


class Calls:
    """Writes the calls of one statement.

    Args:
        casts: converts the arguments.
        catalogue: the names of the catalogue's own functions.
    """

    def __init__(self, casts: Casts, catalogue: Collection[str]) -> None:
        self._casts = casts
        self._catalogue = catalogue

    def check_name(self, path: Sequence[str]) -> None:
        """Refuse a function that neither the table nor the catalogue has."""
        *schema, name = path
        is_known = name in signatures() or name in self._catalogue
        if not is_known or schema not in ([], ["pg_catalog"], ["information_schema"]):
            names = [known for known in (*signatures(), *self._catalogue) if known[0].isalpha()]
            what = "function" if name[:1].isalnum() or name[:1] == "_" else "operator"
            hint = did_you_mean(near_matches(name, names))
            raise SqlError(f"There is no {what} {'.'.join(path)!r}.", UNKNOWN_FUNCTION, hint)

    def write(self, name: str, arguments: Sequence[TypedValue], call: Node) -> TypedValue:
        """Return a call in DuckDB's dialect.

        Args:
            name: PostgreSQL's name of the function.
            arguments: its arguments.
            call: its node, whose FILTER, ORDER BY and window are typed already.

        Raises:
            SqlError: the function does not take these arguments.
        """
        if name not in signatures():
            return self._write_catalogue(name, arguments)
        chosen, arguments = self._choose(name, arguments)
        row = chosen.signature
        if name in _KEEP_PADDING and arguments[0].type.name == "bpchar":
            arguments = [replace(arguments[0], type=TEXT), *arguments[1:]]
        if name == "array_to_string":
            check_writable(arguments[0].type)
        if row.template == "@digits":
            arguments = [self._casts.to_decimal(arguments[0], int(tree.float_of(arguments[1].node) or 0)), arguments[1]]
        values = [
            self._convert(argument, wanted, chosen)
            for argument, wanted in zip(arguments, chosen.parameters, strict=True)
        ]
        values, result = self._align(values, chosen)
        if row.template in RULES:
            return RULES[row.template](RuleCall(name, values, result, self._casts))
        if row.template == "@parts":
            return TypedValue(self._sum_intervals(chosen, values[0].node, call), result)
        is_computed = result.is_inexact and row.result.startswith("numeric")
        if row.kind in ("scalar", "set"):
            node = self._write_scalar(chosen, values, result)
        else:
            node = _write_aggregate(
                chosen, [value.unrounded or value.node if is_computed else value.node for value in values], call
            )
        if (
            UNTYPED in (argument.type for argument in arguments)
            and result.family not in ("bool", "text")
            and _is_sign(name)
        ):
            return TypedValue(node, UNTYPED)
        if result.family in NUMBERS and not _is_sign(name) and row.result != "T":  # DuckDB has other types for many
            node = tree.cast(node, result.node(), keeps_value=row.kind == "aggregate")
        if is_computed:
            return self._casts.from_double(node)
        return (
            self._with_scale(name, TypedValue(node, result), values)
            if row.kind == "scalar"
            else TypedValue(node, result)
        )

    def _with_scale(self, name: str, result: TypedValue, values: Sequence[TypedValue]) -> TypedValue:
        """Return a result with its scale in each row, if that follows from the arguments."""
        copy = self._casts.templates.budget.copy

        def of_chosen(scales: list[Node]) -> Node:
            equal = [tree.compare("COMPARE_EQUAL", copy(result.node), copy(value.node)) for value in values]
            return tree.case([*zip(equal, scales, strict=True)])

        if name in ("greatest", "least"):
            return with_row_scale(result, values, of_chosen)
        if name in ("nullif", "abs", "*", "+", "-", "%", "mod"):
            parts = values[:1] if name == "nullif" else values
            return with_row_scale(
                result, parts, lambda scales: tree.call("+" if name == "*" else "greatest", arguments=scales)
            )
        return result

    def _sum_intervals(self, chosen: ChosenSignature, value: Node, call: Node) -> Node:
        """Return the sum or average of intervals from their parts. DuckDB has no sum, and an inexact average."""
        if call["distinct"]:
            raise SqlError(f"{chosen.signature.name} does not support DISTINCT for intervals.", UNSUPPORTED)
        fill = self._casts.templates.fill
        copy = self._casts.templates.budget.copy

        def aggregate(name: str, part: str) -> Node:
            own = replace(chosen, signature=replace(chosen.signature, template=name))
            return tree.cast(_write_aggregate(own, [fill(part, copy(value))], copy(call)), "BIGINT")

        parts = [tree.call(name, arguments=[aggregate("sum", part)]) for name, part in INTERVAL_PARTS.items()]
        total = fill("$1 + $2 + $3", *parts)
        if chosen.signature.name == "sum":
            return total
        return fill("$1 * (1 // CAST(nullif($2, 0) AS DOUBLE))", total, aggregate("count", "day($1)"))

    def _write_catalogue(self, name: str, arguments: Sequence[TypedValue]) -> TypedValue:
        node = call_catalogue(name, *(argument.node for argument in arguments))
        result = named_type(_CATALOGUE_RESULTS[name]) if name in _CATALOGUE_RESULTS else UNTYPED
        return TypedValue(tree.cast(node, result.node()) if result.name == "int4" else node, result)

    def _choose(self, name: str, arguments: Sequence[TypedValue]) -> tuple[ChosenSignature, Sequence[TypedValue]]:
        given = tuple(argument.type for argument in arguments)
        chosen = choose_signature(name, given)
        if chosen is None:  # some drivers send every parameter as a text
            arguments = [
                replace(e, type=UNKNOWN) if e.type == TEXT and (e.text or e.parameter) else e for e in arguments
            ]
            chosen = choose_signature(name, tuple(argument.type for argument in arguments))
        if chosen is None:
            shown = f" {name} ".join(map(str, given)) if _is_sign(name) else f"{name}({', '.join(map(str, given))})"
            what = "operator" if _is_sign(name) else "function"
            raise SqlError(f"There is no {what} {shown}.", UNKNOWN_FUNCTION, "You might need to add a cast.")
        place = next((n for n, parameter in enumerate(chosen.parameters) if parameter.startswith("'")), None)
        if place is None:
            return chosen, arguments
        written = arguments[place]
        if written.text is None and not written.parameter:
            raise SqlError(f"Argument {place + 1} of {name} must be a constant.", UNSUPPORTED)
        self._casts.read(written, TEXT)
        word = (written.text or chosen.parameters[place].strip("'").split("|")[0]).lower()
        word = _UNITS.get(word, word)
        chosen = choose_signature(name, tuple(argument.type for argument in arguments), word[:20])
        if chosen is None:
            raise SqlError(f"{name} does not support {word!r} for the type {given[-1]}.", UNSUPPORTED)
        return chosen, [
            TypedValue(tree.text(word), TEXT, word) if argument is written else argument for argument in arguments
        ]

    def _convert(self, value: TypedValue, wanted: str, chosen: ChosenSignature) -> TypedValue:
        casts = self._casts
        if wanted.startswith("'") or wanted == "any":
            return value
        if wanted == "string":
            return casts.to_text(value)
        if wanted in ("T", "T[]"):
            return casts.read(value, chosen.common if wanted == "T" else chosen.common.array)
        if wanted not in ("numeric", "exact"):
            return casts.convert(value, SqlType(wanted))
        value = casts.read(value, INEXACT)
        if value.type.family in INTEGERS:
            return casts.convert(value, numeric(0))
        return casts.to_decimal(value) if wanted == "exact" else value

    def _align(self, values: list[TypedValue], chosen: ChosenSignature) -> tuple[list[TypedValue], SqlType]:
        """Return the arguments with one type for T, and the type of the result."""
        result = chosen.signature.result
        if "T" in chosen.parameters or "T[]" in chosen.parameters:
            pairs = list(zip(values, chosen.parameters, strict=True))
            members = [e.type.element if p == "T[]" else e.type for e, p in pairs if p in ("T", "T[]")]
            common = common_type([member_type or chosen.common for member_type in members]) or chosen.common
            typed = [
                replace(e, type=e.type.element or common) if p == "T[]" else e for e, p in pairs if p in ("T", "T[]")
            ]
            common = with_scales_of(common, typed)
            values = [self._casts.convert(value, common) if wanted == "T" else value for value, wanted in pairs]
            if result in ("T", "T[]"):
                return values, common if result == "T" else common.array
        if not result.startswith("numeric"):
            return values, named_type(result[:-2]).array if result.endswith("[]") else SqlType(result)
        rule = result.removeprefix("numeric").strip("()")
        if rule.isdecimal():
            return values, numeric(int(rule))
        scales = [value.type.scale or 0 for value in values]
        scale = sum(scales) if rule == "+" else max(scales)
        is_inexact = rule == "~" or scale > SCALE_MAX or any(value.type in (INEXACT, UNTYPED) for value in values)
        varies = any(value.type.scale_varies for value in values)
        return values, INEXACT if is_inexact else replace(numeric(scale), scale_varies=varies)

    def _write_scalar(self, chosen: ChosenSignature, values: Sequence[TypedValue], result: SqlType) -> Node:
        row = chosen.signature
        nodes = [value.node for value in values]
        if row.result.startswith("numeric") and result.is_inexact:
            nodes = [self._casts.to_double(value) for value in values]
            scales = [value.type.scale for value in values if value.type.scale is not None]
            if row.name == "/" and len(scales) == 2 and any(scales):
                # Doubles hold whole numbers exactly, so equal quotients get the same last digit.
                whole = [self._casts.templates.fill(f"round($1 * 1e{max(scales)})", operand) for operand in nodes]
                return {**tree.call("//", arguments=whole), _IS_SCALED: True}
        elif row.name in ("%", "mod") and result.scale is not None:  # DuckDB would use doubles for different scales
            nodes = [tree.cast(operand, result.node(), keeps_value=True) for operand in nodes]
        elif row.result.startswith("numeric") and _is_sign(row.name) and not _is_wide(nodes[0]):
            # DuckDB computes with the 18 digits of small decimals, and fails beyond them.
            nodes[0] = tree.cast(nodes[0], values[0].type.node(), keeps_value=True)
        if row.template:
            node = self._casts.templates.fill(row.template, *nodes)
        else:
            node = tree.call("//" if row.name == "/" else row.name, arguments=nodes)
        if row.name in _WITH_DOMAIN:
            return {**node, HAS_DOMAIN: True}
        return {**node, TRUNCATES: True} if row.name == "/" and result.family in INTEGERS else node


def list_operands(node: Node) -> Sequence[Node]:
    """Return the operands of an operator or a call, those of a division without their common factor."""
    operands = node.get("children") or arguments_of(node)
    return [arguments_of(arguments_of(operand)[0])[0] for operand in operands] if _IS_SCALED in node else operands


def _write_aggregate(chosen: ChosenSignature, arguments: list[Node], call: Node) -> Node:
    row = chosen.signature
    name = row.template or row.name
    if row.kind == "ordered":
        call["order_bys"]["orders"][0]["expression"] = arguments.pop()
    if name == "count" and not arguments and call["class"] == "FUNCTION":
        name = "count_star"
    written = tree.call(name, arguments=arguments)
    own = {key: written[key] for key in ("function_name", "schema", "arguments", "qualified_name", CHECKED)}
    return {**call, **own, "alias": "", AGGREGATE: call["class"] == "FUNCTION"}


def _is_sign(name: str) -> bool:
    return not name[0].isalpha()


def _is_wide(node: Node) -> bool:
    """Return whether a decimal is the result of arithmetic, and therefore has 38 digits already."""
    return node["class"] == "FUNCTION" and bool(node["is_operator"])
