"""The names in a statement: directs them to the catalogue, and refuses every other table and function."""

from __future__ import annotations

from collections.abc import Collection
from typing import cast

from app_framework.errors import did_you_mean, near_matches
from app_framework.sql_endpoint.errors import UNKNOWN_FUNCTION, UNKNOWN_TABLE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.relations import SCHEMAS, relations
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, locate, name_of
from app_framework.sql_endpoint.typing.functions import PERMITTED, PERMITTED_AS_TABLES

_EXPRESSIONS = frozenset(
    (
        *("BETWEEN", "CASE", "CAST", "COLUMN_REF", "COMPARISON", "CONJUNCTION", "CONSTANT", "FUNCTION", "OPERATOR"),
        *("PARAMETER", "POSITIONAL_REFERENCE", "STAR", "SUBQUERY", "TYPE", "WINDOW"),
    )
)
_QUERIES = frozenset(("SELECT_NODE", "SET_OPERATION_NODE", "RECURSIVE_CTE_NODE", "CTE_NODE"))
_SOURCES = frozenset(("BASE_TABLE", "EMPTY", "EXPRESSION_LIST", "JOIN", "SUBQUERY", "TABLE_FUNCTION"))
_MODIFIERS = frozenset(
    ("DISTINCT_MODIFIER", "LIMIT_MODIFIER", "ORDER_MODIFIER", "ORDER_DEFAULT", "ASCENDING", "DESCENDING")
)


class NameBinding:
    """Checks the names of one statement.

    Args:
        functions: the names of the catalogue's own functions.
        cubes: the names of the cubes that the user may read, for messages.
        known: the names of tables that were registered for the statement.
    """

    def __init__(self, functions: Collection[str], cubes: Collection[str], known: Collection[str]) -> None:
        self._functions = functions
        self._cubes = cubes
        self._known = frozenset(known)

    def bind(self, node: Node, visible: frozenset[str] = frozenset()) -> None:
        """Check a node and all below it, and change their names in place.

        Args:
            node: the node.
            visible: the names of `WITH` that are known there, in lower case.

        Raises:
            SqlError: a table, a function or a kind of expression is not known or not permitted.
        """
        if "cte_map" in node:
            visible = self._bind_with(node, visible)
        if "class" in node:
            self._bind_expression(node)
        elif "type" in node:
            self._bind_source(node, visible)
        below = tree.children(node["function"] if node.get("type") == "TABLE_FUNCTION" else node)
        # A missing table is a better reason than functions that only cubes have.
        for child in sorted(below, key=lambda each: each is not node.get("from_table")):
            if child is not node.get("cte_map"):
                self.bind(child, visible)

    def _bind_with(self, query: Node, visible: frozenset[str]) -> frozenset[str]:
        """Return the visible names with those of the query's `WITH`. Each is visible only after its own query."""
        for each in query["cte_map"]["map"]:
            name = each["key"].lower()
            is_recursive = each["value"]["query_node"]["type"] == "RECURSIVE_CTE_NODE"
            self.bind(each["value"], visible | {name} if is_recursive else visible)
            visible |= {name}
        return visible

    def _bind_expression(self, node: Node) -> None:
        if node["class"] not in _EXPRESSIONS:
            raise SqlError("This kind of expression is not supported.", UNSUPPORTED, position=locate(node))
        if node["class"] in ("FUNCTION", "WINDOW"):
            self._bind_function(node, PERMITTED)
        elif node["class"] == "CAST" and node["type_expr"].get("postgres") == "text":
            text = tree.replaced(node, tree.call(SCHEMAS["pg_catalog"], "text", arguments=[node["child"]]))
            node.clear()
            node.update(text)
        elif node["class"] == "COLUMN_REF":
            names = node["column_names"]
            if len(names) > 2 and names[-3].lower() in (*SCHEMAS, "public"):
                node["column_names"] = names[-2:]

    def _bind_function(self, node: Node, permitted: Collection[str]) -> None:
        *schema, name = name_of(node)
        if name in self._functions and schema in ([], ["information_schema"]):
            node["schema"], node["qualified_name"] = SCHEMAS["pg_catalog"], {"path": [SCHEMAS["pg_catalog"], name]}
        elif schema or name not in permitted:
            raise SqlError(
                f"There is no function {'.'.join((*schema, name))!r}.",
                UNKNOWN_FUNCTION,
                did_you_mean(near_matches(name, [*permitted, *self._functions])),
                locate(node),
            )

    def _bind_source(self, node: Node, visible: frozenset[str]) -> None:
        kind = node["type"]
        if node.get("sample"):
            raise SqlError("Samples are not supported.", UNSUPPORTED, position=locate(node))
        if kind not in _QUERIES | _SOURCES | _MODIFIERS:
            raise SqlError("This kind of table is not supported.", UNSUPPORTED, position=locate(node))
        if kind == "BASE_TABLE":
            self._bind_table(node, visible)
        elif kind == "TABLE_FUNCTION":
            self._bind_function(node["function"], PERMITTED_AS_TABLES)

    def _bind_table(self, node: Node, visible: frozenset[str]) -> None:
        *schema, name = name_of(node)
        if not schema and (name in visible or node["qualified_name"]["path"][0] in self._known):
            return
        found = relations().get((schema[-1] if schema else "pg_catalog", name))
        if found is None:
            raise self._unknown_table(node)
        node["alias"] = node["alias"] or name
        node["qualified_name"] = {"path": [SCHEMAS[found.schema], found.name]}

    def _unknown_table(self, node: Node) -> SqlError:
        written = cast(list[str], node["qualified_name"]["path"])
        return SqlError(
            f"There is no table {'.'.join(written)!r}.",
            UNKNOWN_TABLE,
            did_you_mean(near_matches(written[-1], self._cubes)),
            locate(node),
        )
