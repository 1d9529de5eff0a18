"""Merges plain subqueries over a cube into the `SELECT` around them.

Tools write `SELECT a, sum(m) FROM (SELECT a, m FROM cube) x GROUP BY a`. Answered from the inside, the outer `sum`
would add up the rows of an answer. So a subquery that neither groups nor limits is no step of its own.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from typing import Any

from app_framework.sql_endpoint.syntax.syntax_tree import Node, column, name_of, nodes, place_of
from app_framework.sql_endpoint.translation.cube_names import CubeNames

OWN_PARTS = ("select_list", "where_clause", "group_expressions", "having", "qualify", "modifiers")
"""The parts of a `SELECT` in which its columns have names."""


class Merger:
    """Merges the subqueries of one statement.

    Args:
        cubes: returns the names of the cube that a table is, None for other tables.
        is_aggregate: returns whether an expression is the call of an aggregate function.
    """

    def __init__(self, cubes: Callable[[Node], CubeNames | None], is_aggregate: Callable[[Node], bool]) -> None:
        self._cubes = cubes
        self._is_aggregate = is_aggregate

    def merge(self, select: Node, common: Mapping[str, Node]) -> None:
        """Merge the subquery in `FROM` into a `SELECT`, if it is plain and reads a cube.

        Args:
            select: the `SELECT`, which is changed in place.
            common: the queries of `WITH` that are visible there, by their names in lower case.
        """
        source = select["from_table"]
        if source["type"] == "BASE_TABLE" and len(name_of(source)) == 1 and name_of(source)[0] in common:
            named = common[name_of(source)[0]]
            if not self._is_plain(named):
                return
            source = {
                "type": "SUBQUERY", "alias": source["alias"] or source["table_name"], "sample": source["sample"],
                "column_name_alias": source["column_name_alias"], "subquery": {"node": deepcopy(named)},
            }  # fmt: skip
        if source["type"] != "SUBQUERY" or source["sample"]:
            return
        inner = source["subquery"]["node"]
        if inner["type"] != "SELECT_NODE":
            return
        self.merge(inner, common)
        cube = self._cubes(inner["from_table"])
        if cube is None or not self._is_plain(inner):
            return
        self._substitute(select, source, inner, cube)

    def _is_plain(self, select: Node) -> bool:
        """Return whether a query returns rows of its table one by one, without a limit."""
        if select["type"] != "SELECT_NODE" or select["cte_map"]["map"]:
            return False
        parts = [select["having"], select["qualify"], select["sample"], *select["group_expressions"]]
        is_sorted_only = all(each["type"] == "ORDER_MODIFIER" for each in select["modifiers"])
        parts += [each for each in nodes(select["select_list"]) if each.get("class") == "WINDOW"]
        parts += [each for each in nodes(select["select_list"]) if self._is_aggregate(each)]
        is_automatic = select["aggregate_handling"] != "STANDARD_HANDLING"
        return is_sorted_only and not any(parts) and not is_automatic

    def _substitute(self, select: Node, source: Node, inner: Node, cube: CubeNames) -> None:
        inner = {**inner, **{part: _without_tables(inner[part]) for part in ("select_list", "where_clause")}}
        items = expanded(inner["select_list"], cube)
        names = [each["alias"] or each["column_names"][-1] for each in items]
        names[: len(source["column_name_alias"])] = source["column_name_alias"]
        known = {name.casefold(): item for name, item in zip(names, items, strict=True)}
        select["select_list"] = _named(select["select_list"], names)
        for part in OWN_PARTS:
            select[part] = _replaced(select[part], source["alias"], known, output_names(select))
        conditions = [each for each in (inner["where_clause"], select["where_clause"]) if each]
        select["where_clause"] = conditions[0] if len(conditions) == 1 else all_of(conditions)
        select["from_table"] = {**inner["from_table"], "alias": source["alias"] or inner["from_table"]["alias"]}


def expanded(items: Sequence[Node], cube: CubeNames) -> list[Node]:
    """Return a select list with the columns of a cube instead of `*`."""
    found = []
    for item in items:
        if item["class"] != "STAR":
            found.append(item)
            continue
        left_out = {str(each).casefold() for each in item["exclude_list"]}
        place = place_of(item)
        found += [
            {**column(each.name), "query_location": place}
            for each in cube.table.columns
            if each.name.casefold() not in left_out
        ]
    return found


def _named(items: Sequence[Node], names: Sequence[str]) -> list[Node]:
    """Return a select list with the columns of a subquery instead of `*`, and with the names that the result has."""
    found = []
    for item in items:
        if item["class"] == "STAR":
            found += [{**column(name), "alias": name} for name in names]
        elif item["class"] == "COLUMN_REF" and not item["alias"]:
            found.append({**item, "alias": item["column_names"][-1]})
        else:
            found.append(item)
    return found


def output_names(select: Node) -> frozenset[str]:
    """Return the names that a `SELECT` gives to its columns, in lower case. `ORDER BY` means them first."""
    return frozenset(item["alias"].casefold() for item in select["select_list"] if item["alias"])


def is_output(order: Node, outputs: frozenset[str]) -> bool:
    """Return whether an entry of `ORDER BY` is the name of a column of the result."""
    names = order["expression"].get("column_names", ())
    return len(names) == 1 and names[0].casefold() in outputs


def _replaced(node: object, table: str, known: Mapping[str, Node], outputs: frozenset[str]) -> object:
    """Return a part of the outer query with the expressions of the subquery instead of its columns."""
    if isinstance(node, list):
        return [_replaced(each, table, known, outputs) for each in node]
    if not isinstance(node, dict) or ("null_order" in node and is_output(node, outputs)):
        return node
    if node.get("class") == "COLUMN_REF":
        *path, name = node["column_names"]
        found = known.get(name.casefold()) if not path or path[-1].casefold() == table.casefold() else None
        if found is None:
            return node
        return {**deepcopy(found), "alias": node["alias"], "query_location": place_of(node)}
    return {key: _replaced(value, table, known, outputs) for key, value in node.items()}


def all_of(conditions: Sequence[Node]) -> Node | None:
    """Return a condition that requires some others."""
    if not conditions:
        return None
    return {"class": "CONJUNCTION", "type": "CONJUNCTION_AND", "alias": "", "children": list(conditions)}


def _without_tables(node: object) -> Any:
    """Return a part of a subquery in which columns have no name of a table. Around it, the table has another one."""
    if isinstance(node, list):
        return [_without_tables(each) for each in node]
    if not isinstance(node, dict) or node.get("class") == "SUBQUERY":
        return node
    if node.get("class") == "COLUMN_REF":
        return {**node, "column_names": node["column_names"][-1:]}
    return {key: _without_tables(value) for key, value in node.items()}
