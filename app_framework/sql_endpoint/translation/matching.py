"""Turns joins and subqueries that only choose rows of a cube into conditions that need no row of the cube.

For the five largest cities, tools write `cube JOIN (SELECT city AS c … GROUP BY city … LIMIT 5) x ON city = c`, and
people write `WHERE EXISTS (SELECT … WHERE c = city)`. Both become `(city) IN (SELECT c …)`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, key_of, nodes
from app_framework.sql_endpoint.translation.constants import COMPARISONS
from app_framework.sql_endpoint.translation.filters import parts_of
from app_framework.sql_endpoint.translation.merging import OWN_PARTS, own_nodes, query_behind, reads_table, table_of
from app_framework.sql_endpoint.typing.queries import ROW_BY_ROW
from app_framework.sql_endpoint.typing.sources import CUBE

Match = tuple[Node, str, Node]
"""An expression over the cube, a kind of equality, and an expression over the other table."""


def replace_choosing_join(select: Node, named: Mapping[str, Node]) -> None:
    """Write a condition for the join of a cube with some of its groups, if that is the same.

    Args:
        select: the `SELECT`, which is changed in place.
        named: the entries of `WITH`.
    """
    join = select["from_table"]
    if join["type"] != "JOIN" or join["join_type"] != "INNER" or not join["condition"]:
        return
    cube, chosen = sorted((join["left"], join["right"]), key=lambda side: CUBE not in side)
    query = query_behind(chosen, named)
    if CUBE not in cube or query is None or reads_table([select[part] for part in OWN_PARTS], chosen["alias"]):
        return
    matches = _read_matches(parts_of(join["condition"]), cube["alias"])
    if matches and _is_unique(query, chosen["column_name_alias"], [tree.uncast(key) for _, _, key in matches]):
        condition = _is_among(matches, {**tree.select(tree.null()), "from_table": chosen})
        select["where_clause"] = tree.all_of([*parts_of(select["where_clause"]), condition])
        select["from_table"] = cube


def replace_exists(select: Node) -> None:
    """Make the subqueries of `EXISTS` in the `WHERE` of a cube independent of its rows, where they only test keys."""
    alias = select["from_table"]["alias"]
    for node in [part for part in own_nodes(select["where_clause"]) if part.get("subquery_type") == "EXISTS"]:
        query = node["subquery"]["node"]
        if not query.get(ROW_BY_ROW) or reads_table([query["from_table"], query["cte_map"]], alias):
            continue
        conditions = parts_of(query["where_clause"])
        matches = _read_matches([condition for condition in conditions if reads_table(condition, alias)], alias)
        if matches:
            own = tree.all_of([condition for condition in conditions if not reads_table(condition, alias)])
            among = _is_among(matches, {**query, "where_clause": own})
            node.clear()
            node.update(tree.compare("COMPARE_NOT_DISTINCT_FROM", among, tree.boolean(True)))


def _read_matches(conditions: Sequence[Node], cube: str) -> list[Match] | None:
    """Return conditions as equalities between a cube and other tables, None if one is something else."""
    found = []
    for condition in conditions:
        if condition["type"] not in ("COMPARE_EQUAL", "COMPARE_NOT_DISTINCT_FROM"):
            return None
        own, other = sorted((condition["left"], condition["right"]), key=lambda side: not reads_table(side, cube))
        if reads_table(other, cube) or {table_of(node) for node in nodes(own)} - {""} != {cube}:
            return None
        found.append((own, condition["type"], other))
    return found


def _is_unique(query: Node, names: Sequence[str], keys: Sequence[Node]) -> bool:
    """Return whether a query has at most one row for each combination of some of its columns."""
    if query["type"] != "SELECT_NODE" or any(key["class"] != "COLUMN_REF" for key in keys):
        return False
    items = dict(zip(names, query["select_list"], strict=True))
    compared = {key_of(items.get(key["column_names"][-1])) for key in keys}
    if any(
        modifier["type"] == "DISTINCT_MODIFIER" and not modifier["distinct_on_targets"]
        for modifier in query["modifiers"]
    ):
        return compared >= set(map(key_of, items.values()))
    has_sets = any(node.get("function_name") == "unnest" for node in own_nodes(query["select_list"]))
    return len(query["group_sets"]) == 1 and not has_sets and compared >= set(map(key_of, query["group_expressions"]))


def _is_among(matches: Sequence[Match], query: Node) -> Node:
    keys = [{**key, "alias": f"key {number}"} for number, (_, _, key) in enumerate(matches, 1)]
    distinct = {**query, "select_list": keys, "modifiers": [{"type": "DISTINCT_MODIFIER", "distinct_on_targets": []}]}
    return {
        "class": "SUBQUERY", "type": "SUBQUERY", "alias": "", "subquery_type": "ANY", "subquery": {"node": distinct},
        "child": tree.call("row", arguments=[own for own, _, _ in matches]), "comparison_type": "COMPARE_EQUAL",
        COMPARISONS: [kind for _, kind, _ in matches],
    }  # fmt: skip
