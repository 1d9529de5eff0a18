"""The types of a statement's parameters that the client leaves open: those of the values beside them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import cast

import duckdb
import pyarrow as pa

from app_framework.sql_endpoint.limits.values import bounded_sql
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, children, name_of


def parameter_types(
    connection: duckdb.DuckDBPyConnection, statement: Node, given: Sequence[pa.DataType | None]
) -> list[pa.DataType]:
    """Return the types of `$1`, `$2` and so on. They are strings where nothing tells more.

    Args:
        connection: a connection that has the tables of the statement.
        statement: the tree after its names were bound.
        given: the types that the client names, None for those that it leaves open.
    """
    known = dict(enumerate(given, 1))
    types: dict[int, tuple[Node, pa.DataType | None]] = {}  # the parameters of a long IN list share one value
    for number, query, value in _uses(statement["statements"][0]["node"], None):
        if known.setdefault(number, None) is None and query and value:
            if id(value) not in types:
                types[id(value)] = value, _type_of(connection, query, value)
            known[number] = types[id(value)][1]
    return [known.get(number) or pa.string() for number in range(1, max(known, default=0) + 1)]


def _uses(node: Node, query: Node | None) -> Iterator[tuple[int, Node | None, Node | None]]:
    """Yield each parameter below a node with the query in which it stands, and a value of the same type."""
    if node.get("type") == "SELECT_NODE":
        outer = query["cte_map"]["map"] if query else []
        query = {**node, "cte_map": {"map": [*outer, *node["cte_map"]["map"]]}}
    same = _values_of_one_type(node)
    value = next((each for each in same if each["class"] != "PARAMETER"), None)
    for each in same:
        if each["class"] == "PARAMETER":
            yield int(each["identifier"]), query, value
    for child in children(node):
        yield from _uses(child, query)
    if node.get("class") == "PARAMETER":
        yield int(node["identifier"]), query, None


def _values_of_one_type(node: Node) -> list[Node]:
    """Return values below a node that have the same type."""
    match node.get("class"), node.get("type"):
        case "COMPARISON", _:
            return [node["left"], node["right"]]
        case "BETWEEN", _:
            return [node["input"], node["lower"], node["upper"]]
        case "OPERATOR", "COMPARE_IN" | "OPERATOR_COALESCE":
            return cast(list[Node], node["children"])
        case "CAST", _:
            return [node["child"], {**node, "child": tree.NULL}]
        case "FUNCTION", _ if node["is_operator"]:
            return arguments_of(node)
        case "SUBQUERY", _ if node["subquery_type"] == "ANY":
            array = tree.call("list_value", arguments=[node["child"]])
            return [array, *(each for item in _listed(node) for each in arguments_of(item))]
        case None, "LIMIT_MODIFIER":
            return [tree.cast(tree.NULL, "BIGINT"), *(each for each in (node["limit"], node["offset"]) if each)]
        case _:
            return []


def _listed(node: Node) -> list[Node]:
    """Return the call of unnest in `ANY(array)`."""
    items = node["subquery"]["node"].get("select_list", ())
    return [each for each in items if each["class"] == "FUNCTION" and name_of(each) == ("unnest",)]


def _type_of(connection: duckdb.DuckDBPyConnection, query: Node, value: Node) -> pa.DataType | None:
    """Return the type that a value has in a query, None if it depends on the queries around."""
    alone = tree.select({**value, "alias": "value"})
    alone.update(_without_parameters({key: query[key] for key in ("cte_map", "from_table")}))
    statement = {"error": False, "statements": [{"node": alone, "named_param_map": []}]}
    try:
        return connection.sql(f"{bounded_sql(connection, statement)} LIMIT 0").to_arrow_table().schema.types[0]
    except duckdb.Error:
        return None


def _without_parameters(node: Node) -> Node:
    if node.get("class") == "PARAMETER":
        return tree.NULL
    return {key: _copied(value) for key, value in node.items()}


def _copied(value: object) -> object:
    if isinstance(value, dict):
        return _without_parameters(value)
    return [_copied(each) for each in value] if isinstance(value, list) else value
