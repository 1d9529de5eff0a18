"""Expressions over amounts, which are decimals in the engine and doubles for users. See `model/amounts.py`.

Sums, differences, choices, products and `round` of amounts and exact numbers are computed as decimals, as long as no
value of their types can overflow. Elsewhere, such a result becomes a double first, and means what a double means.
The SQL never casts an amount to a decimal. It therefore stays right when a column is widened to doubles.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

from app_framework._internal.tabular.datatype import DataType
from app_framework.database.expressions.choices import TreePosition

NUMBER_KEY = "number"
"""The key of a node that is a column of exact numbers, with the result of `describe_number`. The engine ignores it."""

PLACES_MAX = 12
_UNITS_MAX = 10**37  # a decimal has 38 digits
_NARROW_UNITS_MAX = 10**18  # the engine computes with 64 bits unless an operand has more digits than these
_CHOICES = {"if": 1, "greatest": 0, "least": 0, "abs": 0}
"""The functions that return an argument, at most with another sign, with the position of the first such argument."""

Node = dict[str, Any]
Fill = Callable[..., Node]
"""Returns the syntax tree of some SQL, in which columns are replaced by the trees of keyword arguments."""


@dataclass(frozen=True, slots=True)
class _Number:
    """What is known about the values of a node with exact numbers."""

    bound: float  # no value is further from zero
    places: int
    has_amounts: bool = False

    @property
    def units(self) -> float:
        return float(self.bound * 10**self.places)


def describe_number(kind: DataType) -> list[object] | None:
    """Return the bound and the places of a type of exact numbers, and whether they are amounts; None for others."""
    if kind.amount:
        return [10**kind.amount.digits, kind.amount.places, True]
    if kind.family == "decimal":
        return [10 ** (kind.width - kind.scale), kind.scale, False]
    return [kind.integer_range[1] + 1, 0, False] if kind.family == "integer" else None


def has_amounts(tree: Node) -> bool:
    """Return whether a syntax tree reads amounts."""
    left = [tree]
    while left:
        node = left.pop()
        if NUMBER_KEY in node and node[NUMBER_KEY][2]:
            return True
        left += (holder[key] for holder, key in _locate_children(node))
    return False


def convert_amounts(tree: Node, fill: Fill) -> DataType | None:
    """Add the casts that amounts need to a syntax tree. Return the type of its result if that is an amount."""
    number = _convert(tree, fill)
    if number is None or not number.has_amounts:
        return None
    return DataType.of_amounts(math.ceil(math.log10(number.bound + 1)), number.places)


def _convert(node: Node, fill: Fill) -> _Number | None:
    children = [*_locate_children(node)]
    numbers = {id(holder[key]): _convert(holder[key], fill) for holder, key in children}
    positions = _locate_operands(node)
    operands = [number for holder, key in positions if (number := numbers[id(holder[key])])]
    result = _combine(node, operands) if operands and len(operands) == len(positions) else _read_leaf(node)
    if result is not None and (result.units >= _UNITS_MAX or result.places > PLACES_MAX):
        result = None
    exact = {id(holder[key]) for holder, key in positions} if result else set()
    for holder, key in children:
        number = numbers[id(holder[key])]
        if number is not None and number.has_amounts and id(holder[key]) not in exact:
            holder[key] = fill('CAST("value" AS DOUBLE)', value=holder[key])
    if result is not None and result.has_amounts and positions:
        _make_room(node, positions, operands, result, fill)
    return result


def _read_leaf(node: Node) -> _Number | None:
    if NUMBER_KEY in node:
        return _Number(*node[NUMBER_KEY])
    if node["class"] == "CAST":
        name = node["type_expr"]["qualified_name"]["path"][-1].upper()
        return _Number(2**63, 0) if name in ("BIGINT", "INTEGER", "INT") else None
    literal = node["literal"] if node["class"] == "CONSTANT" else {}
    if "NULL" in literal.get("kind", ""):
        return _Number(0, 0)
    if literal.get("kind") in ("INTEGER", "NUMERIC") and literal["text"].lstrip("-").replace(".", "").isdecimal():
        return _Number(float(abs(Decimal(literal["text"]))), len(literal["text"].partition(".")[2]))
    return None


def _combine(node: Node, operands: Sequence[_Number]) -> _Number:
    bounds = [operand.bound for operand in operands]
    places = [operand.places for operand in operands]
    choice = _Number(max(bounds), max(places), any(operand.has_amounts for operand in operands))
    if _read_function(node) == "*":
        # With a bound of zero, the other factor could have any size.
        return replace(choice, bound=math.prod(max(bound, 1) for bound in bounds), places=sum(places))
    if _read_function(node) == "round":
        return replace(choice, bound=choice.bound + 1, places=min(choice.places, _read_rounded_places(node) or 0))
    return replace(choice, bound=sum(bounds)) if _read_function(node) in ("+", "-") else choice


def _make_room(
    node: Node, positions: Sequence[TreePosition], operands: Sequence[_Number], result: _Number, fill: Fill
) -> None:
    """Give operands a type in which the engine neither overflows nor rounds."""
    is_choice = _read_function(node) not in ("+", "-", "*")
    is_narrow = result.units >= _NARROW_UNITS_MAX
    for (holder, key), operand in zip(positions, operands, strict=True):
        is_decimal = operand.places > 0 and holder[key]["class"] != "CONSTANT"
        if is_choice and is_decimal and operand.places < result.places:
            holder[key] = fill(f'"value" + CAST(0 AS DECIMAL(38,{result.places}))', value=holder[key])
        elif is_narrow and operand.has_amounts and not is_choice:
            holder[key] = fill(f'coalesce("value", CAST(NULL AS DECIMAL(38,{operand.places})))', value=holder[key])
            is_narrow = False


def _locate_operands(node: Node) -> list[TreePosition]:
    """Return the places of the values from which a node computes an exact result, if it does."""
    if node["class"] == "CASE":
        return [*((check, "then_expr") for check in node["case_checks"]), (node, "else_expr")]
    if node["type"] == "OPERATOR_COALESCE":
        return [(node["children"], i) for i in range(len(node["children"]))]
    function = _read_function(node)
    if function == "round" and _read_rounded_places(node) is not None:
        return [(node["arguments"][0], "expression")]
    first = 0 if function in ("+", "-", "*") else _CHOICES.get(function)
    return [] if first is None else [(argument, "expression") for argument in node["arguments"][first:]]


def _read_rounded_places(node: Node) -> int | None:
    """Return the places that a call of `round` keeps; None unless they are a constant from 0 on."""
    if len(node["arguments"]) != 2:
        return 0 if len(node["arguments"]) == 1 else None
    places = node["arguments"][1]["expression"]
    literal = places["literal"] if places["class"] == "CONSTANT" else {}
    return int(literal["text"]) if literal.get("kind") == "INTEGER" and literal["text"].isdecimal() else None


def _locate_children(part: Any) -> Iterator[TreePosition]:
    for key, child in part.items() if isinstance(part, dict) else enumerate(part):
        if isinstance(child, dict) and "class" in child:
            yield part, key
        elif isinstance(child, dict | list):
            yield from _locate_children(child)


def _read_function(node: Node) -> str:
    return str(node["qualified_name"]["path"][-1]).lower() if node["class"] == "FUNCTION" else ""
