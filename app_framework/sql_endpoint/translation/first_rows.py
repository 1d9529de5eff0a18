"""Finds out how many groups of a cube a statement with `LIMIT` needs.

Without it, the ten best of a million customers would need all of them.
"""

from __future__ import annotations

from app_framework.sql_endpoint.syntax.syntax_tree import Node, integer_of, nodes, uncast
from app_framework.sql_endpoint.translation.cube_reads import CubeRead, FirstRows


def first_rows(select: Node, read: CubeRead) -> FirstRows | None:
    """Return the rows of a result that are enough for a `SELECT` over it, None if all are needed."""
    kinds = [modifier["type"] for modifier in select["modifiers"]]
    if kinds not in (["LIMIT_MODIFIER"], ["ORDER_MODIFIER", "LIMIT_MODIFIER"]):
        return None
    if select["where_clause"] or select["qualify"] or read.sets or _has_window(select):
        return None
    count = _count(select["modifiers"][-1])
    orders = select["modifiers"][0]["orders"] if len(kinds) > 1 else []
    order = [_resolve_order(item, select["select_list"], read) for item in orders]
    if count is None or None in order:
        return None
    return FirstRows(count, tuple(key for key in order if key is not None))


def _has_window(select: Node) -> bool:
    return any(node.get("class") == "WINDOW" for node in nodes([select["select_list"], select["modifiers"]]))


def _count(limit: Node) -> int | None:
    """Return the number of rows up to the end of a `LIMIT`, if it is written as numbers."""
    literals = [bound.get("literal") or {} for bound in (limit["limit"], limit["offset"]) if bound]
    if not limit["limit"] or any(literal.get("kind") != "INTEGER" for literal in literals):
        return None
    return sum(int(literal["text"]) for literal in literals)


def _resolve_order(order: Node, items: list[Node], read: CubeRead) -> tuple[str, bool, bool] | None:
    """Return an entry of `ORDER BY` as a column of the result, None if it is something else.

    PostgreSQL puts null first in a descending order.
    """
    expression = order["expression"]
    descends = order["type"] == "DESCENDING"
    position = integer_of(expression)
    column = uncast(expression if position is None else items[position - 1]).get("column_names", [""])[-1]
    is_null_first = order["null_order"] in ("NULLS FIRST", "ORDER_DEFAULT" if descends else "")
    if column in {measure.column for measure in read.measures}:
        return column, descends, is_null_first
    is_plain = column in read.groups and read.groups[column]["class"] == "COLUMN_REF"
    if not is_plain or is_null_first or read.groups[column]["column_names"][-1] in read.cube.ordered:
        return None
    return column, descends, False
