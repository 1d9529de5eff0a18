"""Nodes of the trees in which DuckDB describes a statement, as `json_serialize_sql` returns them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from app_framework.sql_endpoint.errors import TOO_LARGE, SqlError

Node = dict[str, Any]

NESTED_TOO_DEEPLY = "The expressions of the statement are nested too deeply."

NULL: Node = {
    "class": "CONSTANT",
    "type": "VALUE_CONSTANT",
    "alias": "",
    "literal": {"kind": "NULL_LITERAL", "text": ""},
}

_NOWHERE = 2**64 - 1


def column(*names: str) -> Node:
    """Return a reference to a column."""
    return {"class": "COLUMN_REF", "type": "COLUMN_REF", "alias": "", "column_names": list(names)}


def text(value: str) -> Node:
    """Return a string."""
    return _constant("STRING", value)


def number(value: int | str) -> Node:
    """Return a number, from its digits if it has a fraction."""
    return _constant("INTEGER" if isinstance(value, int) else "NUMERIC", str(value))


def call(*path: str, arguments: Sequence[Node] = ()) -> Node:
    """Return the call of a function.

    Args:
        path: the name of the function, with its schema before it if it has one.
        arguments: the values.
    """
    return {
        "class": "FUNCTION",
        "type": "FUNCTION",
        "alias": "",
        "function_name": path[-1],
        "schema": "".join(path[:-1]),
        "is_operator": not path[-1].replace("_", "").isalnum(),
        "order_bys": {"type": "ORDER_MODIFIER", "orders": []},
        "arguments": [{"name": "", "expression": each} for each in arguments],
        "qualified_name": {"path": list(path)},
    }


def cast(child: Node, type_name: str) -> Node:
    """Return a value in another type, `BIGINT` or `VARCHAR[]` for example."""
    return {"class": "CAST", "type": "OPERATOR_CAST", "alias": "", "child": child, "type_expr": type_node(type_name)}


def select(item: Node) -> Node:
    """Return a query of one value."""
    return {
        "type": "SELECT_NODE",
        "modifiers": [],
        "cte_map": {"map": []},
        "select_list": [item],
        "from_table": {"type": "EMPTY", "alias": ""},
        "group_expressions": [],
        "group_sets": [],
        "aggregate_handling": "STANDARD_HANDLING",
    }


def type_node(name: str) -> Node:
    """Return a type."""
    if name.endswith("[]"):
        return {**type_node("list"), "children": [type_node(name.removesuffix("[]"))]}
    return {
        "class": "TYPE",
        "type": "TYPE",
        "alias": "",
        "schema": "",
        "type_name": name,
        "children": [],
        "qualified_name": {"path": [name]},
    }


def name_of(node: Node) -> tuple[str, ...]:
    """Return the name of a function, table or type in lower case, with the schema before it if it has one."""
    return tuple(part.lower() for part in node["qualified_name"]["path"])


def arguments_of(node: Node) -> list[Node]:
    """Return the arguments of a function."""
    return [each["expression"] for each in node.get("arguments") or ()]


def text_of(node: Node) -> str | None:
    """Return the value of a string, None for other expressions."""
    literal = node.get("literal") or {}
    return literal.get("text", "") if literal.get("kind") == "STRING" else None


def replaced(old: Node, new: Node) -> Node:
    """Return a node that keeps the place and the name of the one that it replaces."""
    kept = {key: value for key, value in old.items() if key in ("alias", "query_location", "query_location_length")}
    return {**new, **kept}


def place_of(node: Node) -> int | None:
    """Return the offset of the first byte of an expression in the statement, None for what DuckDB added."""
    place: int | None = node.get("query_location")
    return None if place == _NOWHERE else place


def locate(node: Node) -> int:
    """Return the position of an expression as errors name it: from 1, and 0 for none."""
    return 0 if (place := place_of(node)) is None else place + 1


def nodes(tree: object) -> Iterator[Node]:
    """Yield every node of a tree, each before the nodes below it."""
    if isinstance(tree, dict):
        yield tree
        for each in tree.values():
            yield from nodes(each)
    elif isinstance(tree, list):
        for each in tree:
            yield from nodes(each)


def children(node: Node) -> Iterator[Node]:
    """Yield the nodes directly below a node."""
    for value in node.values():
        if isinstance(value, dict):
            yield value
        elif isinstance(value, list):
            for each in value:
                if isinstance(each, dict):
                    yield each
                elif isinstance(each, list):  # a row of VALUES
                    yield from (item for item in each if isinstance(item, dict))


@contextmanager
def limited_nesting() -> Iterator[None]:
    """Refuse a statement in which expressions stand in each other more deeply than Python can follow."""
    try:
        yield
    except RecursionError:
        raise SqlError(NESTED_TOO_DEEPLY, TOO_LARGE) from None


def _constant(kind: str, value: str) -> Node:
    return {
        "class": "CONSTANT",
        "type": "VALUE_CONSTANT",
        "alias": "",
        "literal": {"kind": kind, "text": value},
    }
