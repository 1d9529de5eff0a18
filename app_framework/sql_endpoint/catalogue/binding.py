"""The last check before DuckDB gets a statement: it holds nothing that the typed pass has not seen."""

from __future__ import annotations

from collections.abc import Collection

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax.syntax_tree import CHECKED, Node, locate, nodes

_EXPRESSIONS = frozenset(
    (
        *("BETWEEN", "CASE", "CAST", "COLUMN_REF", "COMPARISON", "CONJUNCTION", "CONSTANT", "FUNCTION", "OPERATOR"),
        *("PARAMETER", "STAR", "SUBQUERY", "TYPE", "WINDOW"),
    )
)
_QUERIES = ("SELECT_NODE", "SET_OPERATION_NODE", "RECURSIVE_CTE_NODE")
_SOURCES = ("BASE_TABLE", "EMPTY", "EXPRESSION_LIST", "JOIN", "SUBQUERY", "TABLE_FUNCTION")
_MODIFIERS = ("DISTINCT_MODIFIER", "LIMIT_MODIFIER", "ORDER_MODIFIER", "ORDER_DEFAULT", "ASCENDING", "DESCENDING")
_OTHERS = frozenset((*_QUERIES, *_SOURCES, *_MODIFIERS, None))


def check_bound(statement: Node, known: Collection[str]) -> None:
    """Refuse a tree with a function or a table that this package has not put there.

    A later version of DuckDB's parser may return parts that the typed pass does not visit. They must not run.

    Args:
        statement: the tree.
        known: the names of tables that were registered for the statement.
    """
    for node in nodes(statement):
        kind = node.get("class")
        if kind in ("FUNCTION", "WINDOW"):
            is_permitted = CHECKED in node
        elif node.get("type") == "BASE_TABLE":
            is_permitted = CHECKED in node or ".".join(node["qualified_name"]["path"]) in known
        else:
            is_permitted = kind in _EXPRESSIONS if kind else node.get("type") in _OTHERS
        if not is_permitted:
            raise SqlError("This part of the statement is not supported.", UNSUPPORTED, position=locate(node))
