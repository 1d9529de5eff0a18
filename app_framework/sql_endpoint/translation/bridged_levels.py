"""Finds the uses in a statement of levels of which a row of a cube has several members, or none.

Both functions take a translated `SELECT` over a cube, and the queries of the statement that read no cube.
"""

from __future__ import annotations

from collections.abc import Sequence

from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, name_of, nodes
from app_framework.sql_endpoint.translation.cube_reads import CubeRead
from app_framework.sql_endpoint.translation.merging import table_of
from app_framework.sql_endpoint.typing.calls import AGGREGATE

_ADDING = frozenset({"sum", "avg"})


def list_null_levels(select: Node, read: CubeRead, others: Sequence[Node]) -> list[str]:
    """Return the levels without one member in each row that a `SELECT` of rows only shows, beside other columns.

    A preview of all columns should work, so these are null there. Any other use of them is refused by the cube.
    """
    unshown = [name for name in read.columns if name in read.cube.unshown]
    if read.is_grouped or len(unshown) == len(read.columns) or not all(map(_passes_rows_on, others)):
        return []
    items = select["select_list"]
    terms = [order["expression"] for modifier in select["modifiers"] for order in modifier.get("orders", ())]
    terms += [term for modifier in select["modifiers"] for term in modifier.get("distinct_on_targets", ())]
    places = {tree.integer_of(term) for term in terms}
    computed = [item for place, item in enumerate(items, 1) if place in places or not table_of(tree.uncast(item))]
    parts = [computed, select["qualify"], select["modifiers"]]
    used = {node["column_names"][-1] for node in nodes(parts) if table_of(node)}
    return [name for name in unshown if name not in used]


def list_added_levels(select: Node, read: CubeRead, others: Sequence[Node]) -> list[str]:
    """Return the levels through a bridge by which a cube is grouped, if a window or an outer query adds values up."""
    grouped = (node["column_names"][-1] for node in nodes([*read.groups.values()]) if "column_names" in node)
    bridged = [name for name in dict.fromkeys(grouped) if read.cube.has_many(name)]
    if not bridged or not read.measures:
        return []
    windows = (node for node in nodes(select["select_list"]) if node.get("class") == "WINDOW")
    outer = (node for query in others for node in nodes(query.get("select_list")))
    calls = (*windows, *(node for node in outer if node.get(AGGREGATE) or node.get("class") == "WINDOW"))
    return bridged if any(name_of(call)[-1] in _ADDING for call in calls) else []


def _passes_rows_on(query: Node) -> bool:
    """Return whether a query only shows columns of its one source, or counts its rows."""
    if query["type"] != "SELECT_NODE" or query["from_table"]["type"] == "JOIN":
        return False
    items = [tree.uncast(item) for item in query["select_list"]]
    shown = (item for item in items if not table_of(item))
    clauses = [query[part] for part in ("where_clause", "group_expressions", "having", "qualify")]
    is_limited_only = all(modifier["type"] == "LIMIT_MODIFIER" for modifier in query["modifiers"])
    return is_limited_only and not any("column_names" in node for node in nodes([*shown, *clauses]))
