"""Converts values to other types: where PostgreSQL does so by itself, and where a statement asks for it."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.relations import SCHEMAS
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.array_text import array_elements
from app_framework.sql_endpoint.syntax.syntax_tree import Node, name_of
from app_framework.sql_endpoint.typing.literals import read_literal
from app_framework.sql_endpoint.typing.scales import scale_of, with_scales_of
from app_framework.sql_endpoint.typing.signatures import text_template
from app_framework.sql_endpoint.typing.sql_types import (
    CATALOGUE_TYPES,
    DIGITS_MAX,
    FLOATS,
    INEXACT,
    INTEGERS,
    NUMBERS,
    RECORD,
    TEXT,
    UNKNOWN,
    UNTYPED,
    SqlType,
    common_type,
    converts,
    is_supported,
    named_type,
    numeric,
)
from app_framework.sql_endpoint.typing.values import Templates, TypedValue

UNKNOWN_TYPE = "42704"
TYPE_MISMATCH = "42804"

_ROUNDED = "round($1, CAST(14 - floor(log10(abs($1) + 1e-20)) AS INTEGER))"
"""A double with 15 digits. The error of its arithmetic is behind them, and would decide roundings and comparisons."""
_EXACT_SCALE = 18
"""The scale of the decimal in which an inexact numeric is rounded."""
TOO_FEW_DIGITS = re.compile(rf"to DECIMAL\(3[123],{_EXACT_SCALE}\)")
"""DuckDB's message for a value that `to_decimal` does not hold."""
_FLOAT_DIGITS = (
    r"regexp_replace(CASE WHEN abs($1) < 1 THEN CAST(CAST(CAST($1 AS VARCHAR) AS DECIMAL(38, 37)) AS VARCHAR)"
    r" ELSE CAST(CAST(CAST($1 AS VARCHAR) AS DECIMAL(38, 15)) AS VARCHAR) END, '\.?0*$', '')"
)
"""The text of a float that has become a numeric: no exponent, and no zeros at its end."""
_OWN_DIGITS = "rtrim(left(CAST($1 AS VARCHAR) || '.', $2 - $3 - 1), '.')"
"""The text of a decimal of scale `$3`, with `$2` digits behind the point."""
_FIELD = r"""regexp_replace(regexp_replace($1, '["\\]', '\0\0', 'g'), '(?s)^(.*[\s,()"\\].*)?$', '"\0"')"""
"""The text of a value inside that of a row."""
_IN_UTC = "timezone('UTC', $1)"
_MISREAD = {
    **dict.fromkeys(INTEGERS, r"(?s)^.*[^\s\d+-].*$"),
    **dict.fromkeys(("time", "timestamp"), r"(?i)^.*\d\s*([ap]m|bc)\b.*$"),
    "timestamptz": r"(?i)^.*\d\s*([ap]m|bc|[cemw]et|[abcip]st)\b.*$",
}
"""The texts that DuckDB would misread: it rounds `1.5` to an integer, ignores `PM`, and takes `CET` for a place.

In quotes, it refuses them.
"""


def call_catalogue(name: str, *arguments: Node) -> Node:
    """Return the call of a function of `postgres/functions.sql`."""
    return tree.call(SCHEMAS["pg_catalog"], name, arguments=arguments)


def check_writable(kind: SqlType) -> None:
    """Refuse a type whose values would have another text than in PostgreSQL."""
    kind = kind.element or kind
    if kind == RECORD:
        raise SqlError("A whole row is not supported here.", UNSUPPORTED, "Name its columns, or cast it to text.")
    if kind.is_inexact or kind.scale_varies:
        text = "The text of a quotient, an average or another numeric without a fixed scale would have other digits."
        raise SqlError(text, UNSUPPORTED, "Round it first, for example with round(value, 2).")


class Casts:
    """Converts the values of one statement.

    Attributes:
        parameters: the types that open parameters were first converted to, by their numbers.
    """

    def __init__(self, templates: Templates) -> None:
        self.templates = templates
        self.parameters: dict[int, SqlType] = {}

    def unify(self, values: Sequence[TypedValue], what: str) -> list[TypedValue]:
        """Return values in their common type.

        Raises:
            SqlError: they have none.
        """
        values, kind = self.find_common(values, what)
        return [self.convert(value, kind) for value in values]

    def find_common(self, values: Sequence[TypedValue], what: str) -> tuple[Sequence[TypedValue], SqlType]:
        """Return values with their strings read, and the type that holds all of them."""
        kind = common_type([value.type for value in values])
        if kind is None:  # some drivers send every parameter as a text
            values = [replace(e, type=UNKNOWN) if e.type == TEXT and _is_constant(e) else e for e in values]
            kind = common_type([value.type for value in values])
        if kind is None:
            names = " and ".join(dict.fromkeys(str(value.type) for value in values if value.type != UNKNOWN))
            raise SqlError(f"{what} cannot mix the types {names}.", TYPE_MISMATCH, "Add a cast.")
        values = [self.read(value, TEXT if kind == UNKNOWN else kind) for value in values]
        return values, with_scales_of(common_type([value.type for value in values]) or kind, values)

    def read(self, value: TypedValue, kind: SqlType) -> TypedValue:
        """Return a string, NULL or open parameter as a value of a type. Other values stay as they are."""
        if value.type != UNKNOWN or kind in (UNKNOWN, UNTYPED, RECORD):
            return value
        if value.parameter:
            self.parameters.setdefault(value.parameter, TEXT if kind.name in CATALOGUE_TYPES else kind)
        if kind.name in CATALOGUE_TYPES:
            return TypedValue(call_catalogue(kind.name, value.node), kind)
        if value.items is not None:
            return self.array([self.read(item, kind.element or kind) for item in value.items], kind.element)
        if value.text is None:
            kind = numeric(0) if kind.name == "numeric" else kind
            return TypedValue(tree.cast(value.node, kind.node(), keeps_value=True), kind, parameter=value.parameter)
        if kind.element is not None:
            return replace(self.read(replace(value, items=_parse_array_items(value.text)), kind), text=None)
        return read_literal(value.text, kind)

    def array(self, items: Sequence[TypedValue], element: SqlType | None = None) -> TypedValue:
        """Return an array of values. `element` is the type of an empty one."""
        items = self.unify(items, "An array")
        node = tree.operator("ARRAY_CONSTRUCTOR", *(item.node for item in items))
        if items:
            return TypedValue(node, items[0].type.array, items=tuple(items))
        if element is None:
            return TypedValue(node, UNKNOWN, items=())
        return TypedValue(tree.cast(node, element.array.node()), element.array, items=())

    def convert(self, value: TypedValue, kind: SqlType) -> TypedValue:
        """Return a value in a type that holds all values of its own."""
        value = self.read(value, kind)
        given = value.type
        if given == kind or UNTYPED in (given, kind) or kind in (UNKNOWN, RECORD):
            return value
        if given.name == "bpchar" and kind.family == "text":  # its padding is not part of the text
            return TypedValue(tree.call("rtrim", arguments=[value.node, tree.text(" ")]), kind)
        row_scale = scale_of(value) if kind.scale_varies else None
        if given.scale is not None and given.scale == kind.scale:
            return replace(value, type=kind, row_scale=row_scale)
        if given.family == kind.family and given.family not in ("numeric", "array") and kind.name != "int8":
            return replace(value, type=kind)
        node = tree.cast(value.node, kind.node(), keeps_value=given.family != "array" and kind.name != "float4")
        return TypedValue(node, kind, value.text, row_scale=row_scale, parameter=value.parameter)

    def to_double(self, value: TypedValue) -> Node:
        """Return a number as the operand of arithmetic with doubles."""
        return value.unrounded or self.convert(value, INEXACT).node

    def from_double(self, node: Node) -> TypedValue:
        """Return the result of arithmetic with doubles as a numeric."""
        return TypedValue(self.templates.fill(_ROUNDED, node), INEXACT, unrounded=node)

    def to_decimal(self, value: TypedValue, places: int = 0) -> TypedValue:
        """Return an inexact numeric as the decimal that its digits show. Other values stay as they are.

        The decimal is too small for a value whose 15 digits do not reach its units, or its cents if it is rounded to
        some `places`. They would be shown as zeros.
        """
        if not value.type.is_inexact:
            return value
        precision = DIGITS_MAX if value.is_from_float else _EXACT_SCALE + 15 - max(0, min(places, 2))
        kind = {**numeric(_EXACT_SCALE).node(), "children": [tree.number(precision), tree.number(_EXACT_SCALE)]}
        return TypedValue(tree.cast(tree.cast(value.node, "VARCHAR"), kind), numeric(_EXACT_SCALE))

    def to_text(self, value: TypedValue) -> TypedValue:
        """Return a value as PostgreSQL writes it."""
        kind = value.type
        node = value.node
        if kind == UNKNOWN or kind.family == "text":
            return self.convert(value, TEXT)
        if kind.name in CATALOGUE_TYPES:
            return TypedValue(call_catalogue(f"{kind.name}_name", node), TEXT)
        if kind == UNTYPED:
            return TypedValue(call_catalogue("text", node), TEXT)
        if value.is_from_float:
            return TypedValue(self.templates.fill(_FLOAT_DIGITS, node), TEXT)
        if value.row_scale is not None:
            places = tree.number(kind.scale or 0)
            return TypedValue(self.templates.fill(_OWN_DIGITS, node, value.row_scale(), places), TEXT)
        if kind == RECORD and value.items:
            fields = [self.templates.fill(_FIELD, self.output(item)) for item in value.items]
            parts = [part for field in fields for part in (tree.text(","), field)]
            return TypedValue(tree.call("concat", arguments=[tree.text("("), *parts[1:], tree.text(")")]), TEXT)
        check_writable(kind)
        if kind.element is not None:
            name = "array_text" if kind.name.startswith("_") else "vector_text"
            return TypedValue(call_catalogue(name, node), TEXT)
        return TypedValue(self.templates.fill(text_template(kind.family), node), TEXT)

    def output(self, value: TypedValue) -> Node:
        """Return a value as `concat` and rows write it: a boolean has one letter, and `char(n)` keeps its padding."""
        text = value.node if value.type.name == "bpchar" else self.to_text(value).node
        return tree.call("left", arguments=[text, tree.number(1)]) if value.type.family == "bool" else text

    def cast(self, value: TypedValue, written: Node) -> TypedValue:
        """Return a value in the type that a statement names.

        Raises:
            SqlError: there is no such type.
        """
        kind = _resolve_written_type(written)
        sizes = [] if kind.element else [_size(child) for child in written["children"]]
        if kind.name == "numeric" and sizes:
            return self._limit_digits(value, sizes[0], sizes[1] if len(sizes) > 1 else 0)
        found = self._cast(value, kind)
        if kind.family in ("timestamp", "timestamptz") and sizes:
            return self.round_seconds(found, sizes[0])
        if kind.name == "bpchar" and sizes:
            return TypedValue(tree.call("rpad", arguments=[found.node, tree.number(sizes[0]), tree.text(" ")]), kind)
        if kind.family == "text" and sizes:
            return TypedValue(tree.call("left", arguments=[found.node, tree.number(sizes[0])]), kind)
        return found

    def round_seconds(self, moment: TypedValue, digits: int) -> TypedValue:
        """Return a timestamp with some digits of its seconds."""
        if digits >= 6:
            return moment
        step = 10 ** (6 - digits)
        template = "time_bucket(to_microseconds($2), $1 + to_microseconds($3))"
        if moment.type.name == "timestamptz":
            template = f"timezone('UTC', {template.replace('$1', _IN_UTC)})"
        rounded = self.templates.fill(template, moment.node, tree.number(step), tree.number(step // 2))
        return TypedValue(rounded, moment.type)

    def _cast(self, value: TypedValue, kind: SqlType) -> TypedValue:
        if value.type.family == "text" and value.text is not None:
            value = replace(value, type=UNKNOWN)
        given = value.type
        if given == UNKNOWN:
            return self.read(value, kind)
        if kind.family == "text":
            return replace(self.to_text(value), type=kind)
        if kind.name in CATALOGUE_TYPES:
            return TypedValue(call_catalogue(kind.name, value.node), kind)
        if kind.element is not None:
            return self._cast_array(value, kind, kind.element)
        if kind.name == "numeric":
            return self._to_numeric(value)
        if given.name == "timestamptz" and kind.name == "time":
            value = TypedValue(tree.cast(value.node, "TIMESTAMP"), SqlType("timestamp"))
        if given.is_inexact and kind.family in INTEGERS:
            value = self.to_decimal(value)
        if converts(given.family, kind.family) and kind.name != "oid":
            return self.convert(value, kind)
        if given.family == "text" and (misread := _MISREAD.get(kind.family)):
            value = TypedValue(
                self.templates.fill("""regexp_replace($1, $2, '"\\0"')""", value.node, tree.text(misread)), TEXT
            )
        keeps_value = given.family in INTEGERS and kind.family in INTEGERS
        return TypedValue(tree.cast(value.node, kind.node(), keeps_value=keeps_value), kind)

    def _cast_array(self, value: TypedValue, kind: SqlType, element: SqlType) -> TypedValue:
        if element.name == "regtype":
            return TypedValue(call_catalogue("regtype_names", value.node), TEXT.array)
        if value.items:
            return self.array([self._cast(item, element) for item in value.items])
        return TypedValue(tree.cast(value.node, kind.node()), kind)

    def _to_numeric(self, value: TypedValue) -> TypedValue:
        family = value.type.family
        if family == "numeric":
            return value
        if family in INTEGERS:
            return self.convert(value, numeric(0))
        node = value.node if family == "float8" else tree.cast(value.node, "DOUBLE")
        found = self.from_double(self.templates.fill(_ROUNDED.replace("14", "5"), node) if family == "float4" else node)
        return replace(found, is_from_float=family in FLOATS)

    def _limit_digits(self, value: TypedValue, precision: int, scale: int) -> TypedValue:
        if not 0 <= scale <= min(precision, DIGITS_MAX):
            raise SqlError(f"numeric({precision}, {scale}) is not supported: the scale is 0 to 38.", UNSUPPORTED)
        kind = numeric(scale)
        value = self.read(value, kind)
        if value.type.family in FLOATS:
            value = self._to_numeric(value)
        if value.type.is_inexact and not value.is_from_float and scale < _EXACT_SCALE:
            value = self.to_decimal(value, scale)
        node = tree.cast(value.node, "VARCHAR") if value.type.is_inexact else value.node
        digits = {**kind.node(), "children": [tree.number(min(precision, DIGITS_MAX)), tree.number(scale)]}
        keeps_value = value.type.family in NUMBERS and not value.type.is_inexact and (value.type.scale or 0) <= scale
        return TypedValue(tree.cast(node, digits, keeps_value=keeps_value), kind)


def _is_constant(value: TypedValue) -> bool:
    return value.text is not None or bool(value.parameter) or tree.is_null(value.node)


def _parse_array_items(written: str) -> tuple[TypedValue, ...]:
    """Return the values of an array such as `{a,"b c",NULL}`."""
    try:
        texts = list(array_elements(written))
    except ValueError:
        raise SqlError(f"The array {written!r} is not supported.", UNSUPPORTED, "Write ARRAY[…].") from None
    return tuple(TypedValue(tree.null() if text is None else tree.text(text), UNKNOWN, text) for text in texts)


def _resolve_written_type(written: Node) -> SqlType:
    *schema, name = name_of(written)
    if name == "list":
        return _resolve_written_type(written["children"][0]).array
    kind = named_type(name)
    if not is_supported(kind) or schema not in ([], ["pg_catalog"], ["information_schema"]):
        raise SqlError(f"There is no type {'.'.join((*schema, name))!r}.", UNKNOWN_TYPE)
    return kind


def _size(node: Node) -> int:
    size = tree.integer_of(node)
    if size is None:
        raise SqlError("The size of a type must be a whole number.")
    return size
