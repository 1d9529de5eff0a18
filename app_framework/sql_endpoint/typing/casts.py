"""Converts values to other types: where PostgreSQL does so by itself, and where a statement asks for it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.relations import SCHEMAS
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.array_text import array_elements
from app_framework.sql_endpoint.syntax.syntax_tree import Node, name_of
from app_framework.sql_endpoint.typing.literals import read_literal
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

UNKNOWN_TYPE, TYPE_MISMATCH = "42704", "42804"

_ROUNDED = "round($1, CAST(14 - floor(log10(abs($1) + 1e-20)) AS INTEGER))"
"""A double with 15 digits. The error of its arithmetic is behind them, and would decide roundings and comparisons."""
_EXACT = numeric(18)
"""The decimal in which an inexact numeric is rounded."""
_PRECISIONS = {"timestamp_s": ("second", "500 milliseconds"), "timestamp_ms": ("milliseconds", "500 microseconds")}
"""For `timestamp(0)` and `timestamp(3)` in DuckDB: the last part that is kept, and half of it."""


def call_catalogue(name: str, *arguments: Node) -> Node:
    """Return the call of a function of `postgres/functions.sql`."""
    return tree.call(SCHEMAS["pg_catalog"], name, arguments=arguments)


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
        return [self.convert(each, kind) for each in values]

    def find_common(self, values: Sequence[TypedValue], what: str) -> tuple[Sequence[TypedValue], SqlType]:
        """Return values with their strings read, and the type that holds all of them."""
        kind = common_type([each.type for each in values])
        if kind is None:  # some drivers send every parameter as a text
            values = [replace(e, type=UNKNOWN) if e.type == TEXT and _is_constant(e) else e for e in values]
            kind = common_type([each.type for each in values])
        if kind is None:
            names = " and ".join(dict.fromkeys(str(each.type) for each in values if each.type != UNKNOWN))
            raise SqlError(f"{what} cannot mix the types {names}.", TYPE_MISMATCH, "Add a cast.")
        values = [self.read(each, TEXT if kind == UNKNOWN else kind) for each in values]
        return values, common_type([each.type for each in values]) or kind

    def read(self, value: TypedValue, kind: SqlType) -> TypedValue:
        """Return a string, NULL or open parameter as a value of a type. Other values stay as they are."""
        if value.type != UNKNOWN or kind in (UNKNOWN, UNTYPED, RECORD):
            return value
        if value.parameter:
            self.parameters.setdefault(value.parameter, TEXT if kind.name in CATALOGUE_TYPES else kind)
        if kind.name in CATALOGUE_TYPES:
            return TypedValue(call_catalogue(kind.name, value.node), kind)
        if value.items is not None:
            return self.array([self.read(each, kind.element or kind) for each in value.items], kind.element)
        if value.text is None:
            kind = numeric(0) if kind.name == "numeric" else kind
            return TypedValue(tree.cast(value.node, kind.node(), keeps_value=True), kind, parameter=value.parameter)
        if kind.element is not None:
            return replace(self.read(replace(value, items=_items(value.text)), kind), text=None)
        return read_literal(value.text, kind)

    def array(self, items: Sequence[TypedValue], element: SqlType | None = None) -> TypedValue:
        """Return an array of values. `element` is the type of an empty one."""
        items = self.unify(items, "An array")
        node = tree.operator("ARRAY_CONSTRUCTOR", *(each.node for each in items))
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
        if given.family == kind.family and given.family not in ("numeric", "array") and kind.name != "int8":
            return replace(value, type=kind)
        node = tree.cast(value.node, kind.node(), keeps_value=given.family != "array" and kind.name != "float4")
        return TypedValue(node, kind, value.text, parameter=value.parameter)

    def to_double(self, value: TypedValue) -> Node:
        """Return a number as the operand of arithmetic with doubles."""
        return value.unrounded or self.convert(value, INEXACT).node

    def from_double(self, node: Node) -> TypedValue:
        """Return the result of arithmetic with doubles as a numeric."""
        return TypedValue(self.templates.fill(_ROUNDED, node), INEXACT, unrounded=node)

    def to_decimal(self, value: TypedValue, kind: SqlType = _EXACT) -> TypedValue:
        """Return an inexact numeric as the decimal that its digits show. Other values stay as they are."""
        if not value.type.is_inexact:
            return value
        return TypedValue(tree.cast(tree.cast(value.node, "VARCHAR"), kind.node()), kind)

    def to_text(self, value: TypedValue) -> TypedValue:
        """Return a value as PostgreSQL writes it."""
        kind, node = value.type, value.node
        if kind == UNKNOWN or kind.family == "text":
            return self.convert(value, TEXT)
        if kind.name in CATALOGUE_TYPES:
            return TypedValue(call_catalogue(f"{kind.name}_name", node), TEXT)
        if kind == UNTYPED:
            return TypedValue(call_catalogue("text", node), TEXT)
        if kind.is_inexact and not value.is_from_float:
            text = "The text of a quotient or an average would have other digits than in PostgreSQL."
            raise SqlError(text, UNSUPPORTED, "Round it first, for example with round(value, 2).")
        family = "float8" if kind.is_inexact else kind.family
        return TypedValue(self.templates.fill(text_template(family), node), TEXT)

    def cast(self, value: TypedValue, written: Node) -> TypedValue:
        """Return a value in the type that a statement names.

        Raises:
            SqlError: there is no such type.
        """
        name = name_of(written)[-1]
        if name in _PRECISIONS:  # DuckDB would cut
            moment = self._cast(value, SqlType("timestamp"))
            template = "date_trunc($1, $2 + CAST($3 AS INTERVAL))"
            part, half = map(tree.text, _PRECISIONS[name])
            return TypedValue(self.templates.fill(template, part, moment.node, half), moment.type)
        kind = _written_type(written)
        sizes = [] if kind.element else [_size(each) for each in written["children"]]
        if kind.name == "numeric" and sizes:
            return self._limit_digits(value, sizes[0], sizes[1] if len(sizes) > 1 else 0)
        found = self._cast(value, kind)
        if kind.family == "text" and sizes:
            return TypedValue(tree.call("left", arguments=[found.node, tree.number(sizes[0])]), kind)
        return found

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
        if given.is_inexact and kind.family in INTEGERS:
            value = self.to_decimal(value)
        if converts(given.family, kind.family) and kind.name != "oid":
            return self.convert(value, kind)
        keeps_value = given.family in INTEGERS and kind.family in INTEGERS
        return TypedValue(tree.cast(value.node, kind.node(), keeps_value=keeps_value), kind)

    def _cast_array(self, value: TypedValue, kind: SqlType, element: SqlType) -> TypedValue:
        if element.name == "regtype":
            return TypedValue(call_catalogue("regtype_names", value.node), TEXT.array)
        if value.items:
            return self.array([self._cast(each, element) for each in value.items])
        return TypedValue(tree.cast(value.node, kind.node()), kind)

    def _to_numeric(self, value: TypedValue) -> TypedValue:
        family = value.type.family
        if family == "numeric":
            return value
        if family in INTEGERS:
            return self.convert(value, numeric(0))
        node = tree.cast(value.node, "VARCHAR") if family == "float4" else value.node
        return replace(self.from_double(node if family == "float8" else tree.cast(node, "DOUBLE")), is_from_float=True)

    def _limit_digits(self, value: TypedValue, precision: int, scale: int) -> TypedValue:
        if not 0 <= scale <= min(precision, DIGITS_MAX):
            raise SqlError(f"numeric({precision}, {scale}) is not supported: the scale is 0 to 38.", UNSUPPORTED)
        kind = numeric(scale)
        value = self.read(value, kind)
        if value.type.family in FLOATS:
            value = self._to_numeric(value)
        node = tree.cast(value.node, "VARCHAR") if value.type.is_inexact else value.node
        digits = {**kind.node(), "children": [tree.number(min(precision, DIGITS_MAX)), tree.number(scale)]}
        keeps_value = value.type.family in NUMBERS and not value.type.is_inexact and (value.type.scale or 0) <= scale
        return TypedValue(tree.cast(node, digits, keeps_value=keeps_value), kind)


def _is_constant(value: TypedValue) -> bool:
    return value.text is not None or bool(value.parameter) or tree.is_null(value.node)


def _items(written: str) -> tuple[TypedValue, ...]:
    """Return the values of an array such as `{a,"b c",NULL}`."""
    try:
        texts = list(array_elements(written))
    except ValueError:
        raise SqlError(f"The array {written!r} is not supported.", UNSUPPORTED, "Write ARRAY[…].") from None
    return tuple(TypedValue(tree.null() if each is None else tree.text(each), UNKNOWN, each) for each in texts)


def _written_type(written: Node) -> SqlType:
    *schema, name = name_of(written)
    if name == "list":
        return _written_type(written["children"][0]).array
    kind = named_type(name)
    if not is_supported(kind) or schema not in ([], ["pg_catalog"], ["information_schema"]):
        raise SqlError(f"There is no type {'.'.join((*schema, name))!r}.", UNKNOWN_TYPE)
    return kind


def _size(node: Node) -> int:
    size = tree.integer_of(node)
    if size is None:
        raise SqlError("The size of a type must be a whole number.")
    return size
