"""Nodes of the trees in which DuckDB describes a statement, as `json_serialize_sql` returns them."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from app_framework.sql_endpoint.errors import TOO_LARGE, SqlError

Node = dict[str, Any]

NESTED_TOO_DEEPLY = "The expressions of the statement are nested too deeply."

CHECKED = "is_checked"
"""The key of a call or a table that this package has written or checked. No other one may reach DuckDB."""
KEEPS_VALUE = "keeps_value"
"""The key of a cast that changes only the type, so that comparisons, orders and sums stay the same without it."""

_NAMELESS = ("alias", "query_location", "query_location_length")
_NOWHERE = 2**64 - 1


def column(*names: str) -> Node:
    """Return a reference to a column."""
    return {"class": "COLUMN_REF", "type": "COLUMN_REF", "alias": "", "column_names": list(names)}


def text(value: str) -> Node:
    """Return a string."""
    return _build_constant("STRING", value)


def number(value: int | str) -> Node:
    """Return a number, from its digits if it has a fraction."""
    return _build_constant("INTEGER" if isinstance(value, int) else "NUMERIC", str(value))


def null() -> Node:
    """Return NULL."""
    return _build_constant("NULL_LITERAL", "")


def boolean(value: bool) -> Node:
    """Return true or false."""
    return _build_constant("BOOLEAN", "true" if value else "false")


def operator(kind: str, *operands: Node) -> Node:
    """Return an operator that is no function, `OPERATOR_NOT` for example."""
    return {"class": "OPERATOR", "type": kind, "alias": "", "children": list(operands)}


def compare(kind: str, left: Node, right: Node) -> Node:
    """Return a comparison, `COMPARE_EQUAL` for example."""
    return {"class": "COMPARISON", "type": kind, "alias": "", "left": left, "right": right}


def all_of(conditions: Sequence[Node]) -> Node:
    """Return the condition that all of some others hold."""
    return _build_conjunction("CONJUNCTION_AND", conditions or [boolean(True)])


def any_of(conditions: Sequence[Node]) -> Node:
    """Return the condition that one of some others holds."""
    return _build_conjunction("CONJUNCTION_OR", conditions or [boolean(False)])


def _build_conjunction(kind: str, conditions: Sequence[Node]) -> Node:
    if len(conditions) == 1:
        return conditions[0]
    return {"class": "CONJUNCTION", "type": kind, "alias": "", "children": list(conditions)}


def case(branches: Sequence[tuple[Node, Node]], otherwise: Node | None = None) -> Node:
    """Return a CASE from its conditions and their results."""
    checks = [{"when_expr": when, "then_expr": then} for when, then in branches]
    return {"class": "CASE", "type": "CASE_EXPR", "alias": "", "case_checks": checks, "else_expr": otherwise or null()}


def regardless(unused: Node, constant: Node) -> Node:
    """Return a constant that still mentions an expression, because an aggregate in it makes its query one of groups."""
    return case([(operator("OPERATOR_IS_NULL", unused), constant)], dict(constant))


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
        "arguments": [{"name": "", "expression": argument} for argument in arguments],
        "qualified_name": {"path": list(path)},
        CHECKED: True,
    }


def cast(child: Node, kind: str | Node, *, keeps_value: bool = False) -> Node:
    """Return a value in another type, `BIGINT` or `VARCHAR[]` for example."""
    written = type_node(kind) if isinstance(kind, str) else kind
    found = {"class": "CAST", "type": "OPERATOR_CAST", "alias": "", "child": child, "type_expr": written}
    return {**found, KEEPS_VALUE: True} if keeps_value else found


def uncast(node: Node) -> Node:
    """Return an expression without the casts around it that keep its value."""
    while node.get(KEEPS_VALUE):
        node = node["child"]
    return node


def select(item: Node) -> Node:
    """Return a query of one value."""
    return {
        "type": "SELECT_NODE",
        "modifiers": [],
        "cte_map": {"map": []},
        "select_list": [item],
        "from_table": {"type": "EMPTY", "alias": ""},
        "where_clause": None,
        "having": None,
        "qualify": None,
        "group_expressions": [],
        "group_sets": [],
        "aggregate_handling": "STANDARD_HANDLING",
    }


def star() -> Node:
    """Return `*`."""
    return {"class": "STAR", "type": "STAR", "alias": "", "relation_name": "", "exclude_list": [], "columns": False}


def table(name: str, alias: str = "") -> Node:
    """Return a table without a schema in `FROM`."""
    return {"type": "BASE_TABLE", "alias": alias, "table_name": name, "qualified_name": {"path": [name]}}


def subquery(query: Node, alias: str, columns: Sequence[str] = ()) -> Node:
    """Return a query in `FROM`."""
    return {"type": "SUBQUERY", "alias": alias, "subquery": {"node": query}, "column_name_alias": list(columns)}


def table_function(function: Node, alias: str, columns: Sequence[str]) -> Node:
    """Return a function in `FROM`."""
    named = {"alias": alias, "column_name_alias": list(columns)}
    return {"type": "TABLE_FUNCTION", "function": function, "with_ordinality": "WITHOUT_ORDINALITY", **named}


def cross_join(left: Node, right: Node) -> Node:
    """Return each row of a table with each row of another one, which may read it."""
    return {"type": "JOIN", "alias": "", "left": left, "right": right, "join_type": "INNER", "ref_type": "CROSS"}


def scalar(query: Node) -> Node:
    """Return a query of one value as an expression."""
    return {
        "class": "SUBQUERY",
        "type": "SUBQUERY",
        "alias": "",
        "subquery_type": "SCALAR",
        "subquery": {"node": query},
        "comparison_type": "INVALID",
    }


def statement(query: Node) -> Node:
    """Return the tree of a statement that is one query."""
    return {"error": False, "statements": [{"node": query, "named_param_map": []}]}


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
    return [argument["expression"] for argument in node.get("arguments") or ()]


def text_of(node: Node) -> str | None:
    """Return the value of a string, None for other expressions."""
    literal = node.get("literal") or {}
    return literal.get("text", "") if literal.get("kind") == "STRING" else None


def integer_of(node: Node) -> int | None:
    """Return the value of an integer that is written in the statement, None for other expressions."""
    literal = node.get("literal") or {}
    return int(literal["text"]) if literal.get("kind") == "INTEGER" else None


def float_of(node: Node) -> float | None:
    """Return the value of a number that is written in the statement, in any type. None for other expressions."""
    literal = uncast(node).get("literal") or {}
    return float(literal["text"]) if literal.get("kind") in ("INTEGER", "NUMERIC") else None


def is_null(node: Node) -> bool:
    """Return whether an expression is the constant NULL, in any type."""
    return bool((uncast(node).get("literal") or {}).get("kind") == "NULL_LITERAL")


def key_of(part: object) -> str:
    """Return a text that equal expressions have in common, wherever they stand."""
    return json.dumps(_plain(part), sort_keys=True)


def _plain(part: object) -> object:
    if isinstance(part, list):
        return [_plain(item) for item in part]
    if not isinstance(part, dict):
        return part
    return {key: _plain(value) for key, value in part.items() if value and key not in _NAMELESS}


def replaced(old: Node, new: Node) -> Node:
    """Return a node that keeps the place and the name of the one that it replaces."""
    preserved = {key: value for key, value in old.items() if key in _NAMELESS}
    return {**new, **preserved}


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
        for value in tree.values():
            yield from nodes(value)
    elif isinstance(tree, list):
        for item in tree:
            yield from nodes(item)


def children(node: Node) -> Iterator[Node]:
    """Yield the nodes directly below a node."""
    for value in node.values():
        if isinstance(value, dict):
            yield value
        elif isinstance(value, list):
            for element in value:
                if isinstance(element, dict):
                    yield element
                elif isinstance(element, list):  # a row of VALUES
                    yield from (item for item in element if isinstance(item, dict))


@contextmanager
def limited_nesting() -> Iterator[None]:
    """Refuse a statement in which expressions stand in each other more deeply than Python can follow."""
    try:
        yield
    except RecursionError:
        raise SqlError(NESTED_TOO_DEEPLY, TOO_LARGE) from None


def _build_constant(kind: str, value: str) -> Node:
    return {
        "class": "CONSTANT",
        "type": "VALUE_CONSTANT",
        "alias": "",
        "literal": {"kind": kind, "text": value},
    }
