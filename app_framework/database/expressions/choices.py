"""Choices between values, such as `coalesce`, in the syntax tree of an expression.

The engine gives the values one type, and may round decimals for it: see `datatype.exact_types`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from app_framework.database.bounds.tokens import BoundExceededError
from app_framework.database.expressions.functions import PARAMETERS

TreePosition = tuple[Any, str | int]
"""The place of a value in a syntax tree: the mapping or list that has it, and its key there."""

FIRST_VALUE = {"if": 1, "least": 0, "greatest": 0, "list_value": 0, "list_contains": 0}
"""The functions that choose between values or compare them with one type, with the position of the first value."""

TYPED_PARTS_MAX = 15_000
"""The most nodes in the values of all choices. A nested value counts once for each choice around it."""


def check_choices(tree: Any) -> None:
    """Refuse a tree for which the engine would take long to find the type of each value of each choice."""
    parts = 0
    for values in choices(tree):
        parts += sum(_count_nodes(holder[key]) for holder, key in values)
        if parts > TYPED_PARTS_MAX:
            raise BoundExceededError(
                f"The values of CASE, if, coalesce and similar choices have more than {TYPED_PARTS_MAX:,} parts, where "
                "a nested value counts for each choice around it. Nest them less deeply."
            )


def choices(part: Any) -> Iterator[list[TreePosition]]:
    """Yield the places of the values of each choice in a syntax tree, if they may be decimals of different scale.

    Choices within others come first.
    """
    if isinstance(part, list):
        for child in part:
            yield from choices(child)
    elif isinstance(part, dict):
        for child in part.values():
            yield from choices(child)
        values = [(holder, key) for holder, key in _locate_values(part) if not _is_whole(holder[key])]
        if len(values) > 1 and not any(_has_parameter(holder[key]) for holder, key in values):
            yield values


def _locate_values(node: dict[str, Any]) -> Iterator[TreePosition]:
    if node.get("class") == "CASE":
        yield from ((check, "then_expr") for check in node["case_checks"])
        yield node, "else_expr"
    elif node.get("type") in ("OPERATOR_COALESCE", "COMPARE_IN"):
        yield from ((node["children"], i) for i in range(len(node["children"])))
    elif node.get("class") == "FUNCTION":
        first = FIRST_VALUE.get(node["qualified_name"]["path"][-1].lower())
        yield from ((argument, "expression") for argument in node["arguments"][first:] if first is not None)


def _count_nodes(node: dict[str, Any]) -> int:
    count = 0
    left = list[Any]([node])
    while left:
        part = left.pop()
        if isinstance(part, dict):
            count += "class" in part
            part = part.values()
        left += [child for child in part if isinstance(child, dict | list)]
    return count


def _has_parameter(part: Any) -> bool:
    """Return whether a part of a tree reads a parameter of the lambda functions in our templates."""
    if isinstance(part, dict) and part.get("class") == "COLUMN_REF":
        return bool(part["column_names"][0] in PARAMETERS)
    inner: Iterable[object]
    if isinstance(part, dict):
        inner = part.values()
    elif isinstance(part, list):
        inner = part
    else:
        inner = ()
    return any(map(_has_parameter, inner))


def _is_whole(node: dict[str, Any]) -> bool:
    """Return whether a node is a constant without digits after a point."""
    return bool(node["class"] == "CONSTANT" and node["literal"]["kind"] != "NUMERIC")
