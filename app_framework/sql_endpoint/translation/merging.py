"""Merges plain subqueries over a cube into the `SELECT` around them.

Tools write `SELECT a, sum(m) FROM (SELECT a, m FROM cube) x GROUP BY a`. Answered from the inside, the outer `sum`
would add up the rows of a result. So a subquery that neither groups nor limits is no step of its own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, nodes
from app_framework.sql_endpoint.typing.calls import AGGREGATE
from app_framework.sql_endpoint.typing.queries import ROW_BY_ROW
from app_framework.sql_endpoint.typing.sources import CUBE, MEASURES
from app_framework.sql_endpoint.typing.values import CopyBudget

OWN_PARTS = ("select_list", "where_clause", "group_expressions", "having", "qualify", "modifiers")
"""The parts of a `SELECT` in which its columns have names."""


def queries_of(node: Node) -> Iterator[Node]:
    """Yield the queries in a tree, each after those that it can read."""
    if "cte_map" in node:
        yield from queries_of(node["cte_map"])
    for child in [*tree.children(node)]:
        if child is not node.get("cte_map"):
            yield from queries_of(child)
    if "cte_map" in node:
        yield node


def named_queries(statement: Node) -> dict[str, Node]:
    """Return the entries of every `WITH` by their names, each after those that it can read."""
    entries = {id(entry["value"]["query_node"]): entry for q in queries_of(statement) for entry in q["cte_map"]["map"]}
    return {entries[id(query)]["key"]: entries[id(query)] for query in queries_of(statement) if id(query) in entries}


def query_behind(source: Node, named: Mapping[str, Node]) -> Node | None:
    """Return the query of a subquery in `FROM`, or that of a name of `WITH`."""
    found: Node | None = None
    if source["type"] == "SUBQUERY":
        found = source["subquery"]["node"]
    elif source["type"] == "BASE_TABLE" and CUBE not in source and source["table_name"] in named:
        found = named[source["table_name"]]["value"]["query_node"]
    return found


def names_read(part: object, named: Mapping[str, Node]) -> set[str]:
    """Return the queries of `WITH` that a part of a tree reads, also through others."""
    found: set[str] = set()
    left = [part]
    while left:
        item = left.pop()
        if isinstance(item, list):
            left += item
        elif isinstance(item, dict):
            name = item["table_name"] if item.get("type") == "BASE_TABLE" else ""
            if name in named and name not in found:
                found.add(name)
                left.append(named[name]["value"])
            left += (value for key, value in item.items() if key != "cte_map")
    return found


def own_nodes(part: object) -> Iterator[Node]:
    """Yield every node of an expression, without those of its subqueries."""
    if isinstance(part, dict):
        yield part
        yield from own_nodes([value for key, value in part.items() if key != "subquery"])
    elif isinstance(part, list | tuple):
        for item in part:
            if isinstance(item, dict | list | tuple):
                yield from own_nodes(item)


def aggregates(select: Node) -> bool:
    """Return whether a `SELECT` groups its rows or has an aggregate."""
    is_written = select["group_sets"] or select["having"] or select["aggregate_handling"] != "STANDARD_HANDLING"
    return bool(is_written) or any(node.get(AGGREGATE) for node in own_nodes([select[part] for part in OWN_PARTS]))


def table_of(node: Node) -> str:
    """Return the alias of the table that a column belongs to, "" for other nodes."""
    return str(node["column_names"][0]) if node.get("class") == "COLUMN_REF" else ""


def reads_table(part: object, alias: str) -> bool:
    """Return whether a part of a tree has a column of a table."""
    return any(table_of(node) == alias for node in nodes(part))


def with_columns(part: Any, alias: str, value: Callable[[Node], Node]) -> Any:
    """Return a part of a tree with other expressions in the place of a table's columns."""
    if isinstance(part, list):
        return [with_columns(item, alias, value) for item in part]
    if not isinstance(part, dict):
        return part
    if table_of(part) == alias:
        return tree.replaced(part, value(part))
    return {key: with_columns(item, alias, value) for key, item in part.items()}


def merge_subquery(select: Node, named: Mapping[str, Node], budget: CopyBudget) -> None:
    """Merge the subquery in `FROM` into a `SELECT`, if it returns the rows of a cube one by one.

    Args:
        select: the `SELECT`, which is changed in place.
        named: the entries of `WITH`.
        budget: limits the copies of the subquery's expressions.
    """
    source = select["from_table"]
    inner = query_behind(source, named)
    if inner is None or not inner.get(ROW_BY_ROW) or CUBE not in inner["from_table"]:
        return
    alias = source["alias"]
    if any(node.get("column_names") == [alias] for node in nodes([select[part] for part in OWN_PARTS])):
        return  # a whole row is read

    def moved(part: Any) -> Any:
        own = inner["from_table"]["alias"]
        return with_columns(budget.copy(part), own, lambda column: tree.column(alias, column["column_names"][-1]))

    items = dict(zip(source["column_name_alias"], inner["select_list"], strict=True))
    for part in OWN_PARTS:
        select[part] = with_columns(select[part], alias, lambda column: moved(items[column["column_names"][-1]]))
    conditions = [condition for condition in (moved(inner["where_clause"]), select["where_clause"]) if condition]
    select["where_clause"] = tree.all_of(conditions) if conditions else None
    select["from_table"] = {**inner["from_table"], "alias": alias}
    select["cte_map"]["map"] += budget.copy(inner["cte_map"]["map"])
    keeps_order = all(modifier["type"] == "LIMIT_MODIFIER" for modifier in select["modifiers"]) and not aggregates(
        select
    )
    if inner["modifiers"] and keeps_order:  # editors put a LIMIT around a sorted statement
        orders = [
            {**order, "expression": _resolve_sort_expression(order, inner)} for order in inner["modifiers"][0]["orders"]
        ]
        select["modifiers"].insert(0, moved({**inner["modifiers"][0], "orders": orders}))


def merge_for_measures(select: Node, named: Mapping[str, Node], budget: CopyBudget) -> None:
    """Merge the subqueries whose measures a `SELECT` aggregates, also if they are joined or have joins themselves.

    Raises:
        SqlError: an outer join makes that impossible.
    """
    while True:
        calls = [node for node in nodes([select[part] for part in OWN_PARTS]) if node.get(AGGREGATE)]
        read = [node["column_names"] for node in nodes(calls) if table_of(node)]
        for source, nulling in tables_in(select["from_table"]):
            if any([source["alias"], name] in read for name in source.get(MEASURES, ())):
                _merge_table(select, source, nulling, budget.copy(query_behind(source, named)), budget)
                break
        else:
            return


def tables_in(source: Node, nulling: Sequence[Node] = ()) -> Iterator[tuple[Node, Sequence[Node]]]:
    """Yield the tables of a `FROM`, each with the outer joins that can put nulls in the place of its rows."""
    if source["type"] != "JOIN":
        yield source, nulling
        return
    for side in ("left", "right"):
        is_preserved = source["join_type"] in ("INNER", side.upper())
        yield from tables_in(source[side], nulling if is_preserved else [*nulling, source])


def _merge_table(select: Node, source: Node, nulling: Sequence[Node], inner: Node, budget: CopyBudget) -> None:
    """Put the `FROM` of a copy of a subquery in the place of that subquery."""
    alias = source["alias"]
    renamed = {table["alias"]: f"{table['alias']} in {alias}" for table, _ in tables_in(inner["from_table"])}
    for node in nodes(inner):
        if table_of(node) in renamed:
            node["column_names"] = [renamed[table_of(node)], *node["column_names"][1:]]
        elif "class" not in node and node.get("alias") in renamed:
            node["alias"] = renamed[node["alias"]]
    items = dict(zip(source["column_name_alias"], inner["select_list"], strict=True))
    columns = [node for node in nodes(select) if table_of(node) == alias]
    used = [items.get(column["column_names"][-1]) for column in columns]
    is_filtered_late = bool(nulling) and inner["where_clause"] and nulling[-1]["join_type"] not in ("LEFT", "RIGHT")
    # A computed column would have a value in the rows that an outer join adds.
    if is_filtered_late or any(item is None or (nulling and not table_of(tree.uncast(item))) for item in used):
        text = "The measures of this subquery cannot be aggregated after it is joined."
        raise SqlError(text, UNSUPPORTED, "Aggregate them in the subquery, with GROUP BY.")
    for column, item in zip(columns, used, strict=True):
        written = tree.replaced(column, budget.copy(item))
        column.clear()
        column.update(written)
    if inner["where_clause"]:
        holder, key = (nulling[-1], "condition") if nulling else (select, "where_clause")
        holder[key] = tree.all_of([condition for condition in (inner["where_clause"], holder[key]) if condition])
    select["cte_map"]["map"] += inner["cte_map"]["map"]
    source.clear()
    source.update(inner["from_table"])


def _resolve_sort_expression(order: Node, select: Node) -> Node:
    position = tree.integer_of(order["expression"])
    found: Node = order["expression"] if position is None else select["select_list"][position - 1]
    return {**found, "alias": ""}
