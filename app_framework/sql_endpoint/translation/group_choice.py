"""Turns a join that only chooses groups of a cube into a condition.

For the five largest cities, tools write `cube JOIN (SELECT city AS c … GROUP BY city … LIMIT 5) x ON city = c`.
"""

from __future__ import annotations

from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, nodes
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.merging import OWN_PARTS, all_of


def replace_group_choice(select: Node, cube: CubeNames) -> None:
    """Write `WHERE city IN (SELECT c FROM …)` for a join, if that is the same. Otherwise, nothing changes.

    Args:
        select: the `SELECT`, which is changed in place.
        cube: the cube on the left of the join in `FROM`.
    """
    join = select["from_table"]
    chosen, condition = join["right"], join["condition"]
    if join["join_type"] != "INNER" or chosen["type"] != "SUBQUERY" or not condition or chosen["column_name_alias"]:
        return
    query, alias = chosen["subquery"]["node"], chosen["alias"].casefold()
    if condition["type"] != "COMPARE_EQUAL" or query["type"] != "SELECT_NODE":
        return
    names = {(each["alias"] or each.get("column_names", [""])[-1]).casefold(): each for each in query["select_list"]}

    def is_chosen(node: Node) -> bool:
        *path, name = node.get("column_names") or ("",)
        return path[-1].casefold() == alias if path else name.casefold() in names and cube.column(name) is None

    key, level = sorted((condition["left"], condition["right"]), key=is_chosen, reverse=True)
    others = [each for part in OWN_PARTS for each in nodes(select[part])]
    if not is_chosen(key) or any(is_chosen(each) or each.get("class") == "STAR" for each in [*others, *nodes(level)]):
        return
    if not _is_only_group(query, names.get(key["column_names"][-1].casefold())):
        return
    keys = {**tree.select(tree.column(key["column_names"][-1])), "from_table": chosen}
    is_member = {
        "class": "SUBQUERY", "type": "SUBQUERY", "alias": "", "subquery_type": "ANY", "child": level,
        "comparison_type": "COMPARE_EQUAL", "subquery": {"node": keys, "named_param_map": []},
    }  # fmt: skip
    select["where_clause"] = all_of([each for each in (select["where_clause"], is_member) if each])
    select["from_table"] = join["left"]


def _is_only_group(query: Node, item: Node | None) -> bool:
    """Return whether a query has one row for each value of an item of its select list."""
    if item is None or len(query["group_expressions"]) != 1:
        return False
    (group,) = query["group_expressions"]
    if (group.get("literal") or {}).get("kind") == "INTEGER":
        return bool(group["literal"]["text"] == str(query["select_list"].index(item) + 1))
    return bool(
        group["class"] == item["class"] == "COLUMN_REF" and group["column_names"][-1] == item["column_names"][-1]
    )
