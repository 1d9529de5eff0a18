"""Finds what a statement reads of cubes, and puts the results in the place of the cubes.

A `SELECT` over a cube has two parts. Its groups, measures and conditions become one read of the cube. What is computed
of them stays in the statement, over a table with one row for each group.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping
from typing import Any

from app_framework.sql_endpoint.errors import SYNTAX_ERROR, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax.column_names import MARKERS
from app_framework.sql_endpoint.syntax.syntax_tree import (
    Node,
    arguments_of,
    column,
    locate,
    name_of,
    nodes,
    number,
    place_of,
)
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.cube_reads import CubeRead, LevelRead, MeasureRead
from app_framework.sql_endpoint.translation.filters import parts_of
from app_framework.sql_endpoint.translation.first_rows import first_rows
from app_framework.sql_endpoint.translation.group_choice import replace_group_choice
from app_framework.sql_endpoint.translation.merging import Merger, expanded, is_output, output_names

OF_LEVELS = ("count", "sum", "avg", "min", "max")
"""The aggregates of expressions over levels."""

SAME_KINDS: Mapping[str, Collection[str]] = {
    "sum": ("sum", "sum_product", "count"),
    "count": ("count",),
    "count distinct": ("count_distinct",),
    "avg": ("avg",),
    "min": ("min",),
    "max": ("max",),
}
"""The aggregations of measures for which an aggregate function of SQL is another name."""

NOT_GROUPED = "42803"
_NAMELESS = ("alias", "query_location", "query_location_length")


class SelectTranslator:
    """Translates one statement.

    Args:
        cubes: the names of the cubes that the user may read, by the names of their tables in lower case.
        aggregates: the names of all aggregate functions.
        is_lenient: whether the functions of `SAME_KINDS` return any measure as it is.
    """

    def __init__(self, cubes: Mapping[str, CubeNames], aggregates: Collection[str], *, is_lenient: bool) -> None:
        self.reads: list[CubeRead] = []
        self._cubes = cubes
        self._aggregates = aggregates
        self._is_lenient = is_lenient
        self._merger = Merger(self._cube_of, self.is_aggregate)

    def translate(self, node: object, common: Mapping[str, Node] | None = None) -> None:
        """Replace the cubes in a part of the statement, and add what is read of them to `reads`, inner queries first.

        Args:
            node: the part, which is changed in place.
            common: the queries of `WITH` that are visible there, by their names in lower case.
        """
        common = common or {}
        if isinstance(node, list):
            for each in node:
                self.translate(each, common)
        if not isinstance(node, dict):
            return
        if "cte_map" in node:
            common = {**common, **{each["key"].lower(): each["value"]["query_node"] for each in node["cte_map"]["map"]}}
        if node.get("type") != "SELECT_NODE":
            for each in node.values():
                self.translate(each, common)
            return
        source = node["from_table"]
        if source["type"] == "JOIN" and (joined_cube := self._cube_of(source["left"], common)) is not None:
            replace_group_choice(node, joined_cube)
        self._merger.merge(node, common)
        self._leave_out_merged(node)
        cube = self._cube_of(node["from_table"], common)
        for each in node.values():
            self.translate(each, common)
        if cube is not None:
            _Select(self, node, cube).translate()
        elif joined := self._joined(node["from_table"], common):
            text = f"Cube {joined['table_name']!r} is grouped before it is joined."
            hint = "Instead of its name, write a subquery with MEASURE(…) and GROUP BY."
            raise SqlError(text, UNSUPPORTED, hint, locate(joined))

    def is_aggregate(self, node: Node) -> bool:
        """Return whether an expression is the call of an aggregate function."""
        return node.get("class") == "FUNCTION" and name_of(node)[-1] in (*MARKERS, *self._aggregates)

    def is_measure(self, function: str, kind: str) -> bool:
        """Return whether an aggregate function returns a measure of some aggregation as it is."""
        return function in MARKERS or (function in SAME_KINDS and (self._is_lenient or kind in SAME_KINDS[function]))

    def _leave_out_merged(self, select: Node) -> None:
        """Remove queries of `WITH` that nothing names any more. They would be read for nothing."""
        listed = select["cte_map"]["map"]
        for each in reversed([*listed]):
            rest = [other for other in listed if other is not each]
            parts = {key: value for key, value in select.items() if key != "cte_map"}
            used = (name_of(table) for table in nodes([parts, rest]) if table.get("type") == "BASE_TABLE")
            if (each["key"].lower(),) not in used:
                listed.remove(each)

    def _cube_of(self, source: Node, common: Mapping[str, Node] | None = None) -> CubeNames | None:
        if source["type"] != "BASE_TABLE":
            return None
        *schema, name = name_of(source)
        if schema not in ([], ["public"]) or (not schema and name in (common or {})):
            return None
        return self._cubes.get(name.casefold())

    def _joined(self, source: Node, common: Mapping[str, Node]) -> Node | None:
        """Return the first cube in a join."""
        if source["type"] != "JOIN":
            return source if self._cube_of(source, common) else None
        return self._joined(source["left"], common) or self._joined(source["right"], common)


class _Select:
    """Translates one `SELECT` over a cube."""

    def __init__(self, statement: SelectTranslator, node: Node, cube: CubeNames) -> None:
        self._statement = statement
        self._node = node
        self._cube = cube
        self._table = node["from_table"]["alias"] or cube.table.name
        self._outputs = output_names(node)
        self._groups: dict[str, str] = {}  # the columns of the groups by the keys of their expressions
        self._is_grouped = False
        where = node["where_clause"]
        conditions = tuple(self._columns(each) for each in parts_of(where))
        self._read = CubeRead(f"result {len(statement.reads) + 1}", cube, conditions)

    def translate(self) -> None:
        node, read = self._node, self._read
        if node["sample"]:
            raise SqlError("A sample of a cube is not possible.", UNSUPPORTED, position=locate(node["from_table"]))
        for condition in read.conditions:
            self._refuse_measures(condition, "WHERE", "Use HAVING MEASURE(…) to filter groups by a measure.")
        node["select_list"] = [
            {**self._columns(item), "alias": item["alias"] or item["column_names"][-1]}
            if item["class"] == "COLUMN_REF"
            else self._columns(item)
            for item in expanded(node["select_list"], self._cube)
        ]
        self._outputs = output_names(node)
        self._read_groups()
        read.is_grouped = self._is_grouped or any(map(self._statement.is_aggregate, self._own_nodes()))
        computed = self._over_group if read.is_grouped else self._over_row
        for part in ("select_list", "qualify", "having", "modifiers"):
            node[part] = self._outer(node[part], computed)
        node["where_clause"], node["having"] = node["having"], None
        node["group_expressions"], node["group_sets"] = [], []
        node["aggregate_handling"] = "STANDARD_HANDLING"
        if not (read.groups or read.measures or read.levels or read.columns):  # the number of rows counts
            self._measure("", None)
            read.columns.append(next(iter(self._cube.levels)))
        read.first = first_rows(node, read)
        source = node["from_table"]
        path = {"schema_name": "", "table_name": read.table, "qualified_name": {"path": [read.table]}}
        node["from_table"] = {**source, **path, "alias": self._table, "column_name_alias": []}
        self._statement.reads.append(read)

    # Names

    def _columns(self, node: Any) -> Any:
        """Return an expression whose names are columns of the cube, written as the cube writes them."""
        if isinstance(node, list):
            return [self._columns(each) for each in node]
        if not isinstance(node, dict) or node.get("class") == "SUBQUERY":
            return node
        if node.get("class") != "COLUMN_REF":
            return {key: self._columns(value) for key, value in node.items()}
        *path, name = node["column_names"]
        found = self._cube.column(name) if not path or path[-1].casefold() == self._table.casefold() else None
        if found is None:
            raise self._cube.unknown(".".join(node["column_names"]), locate(node))
        return {**node, "column_names": [found.name]}

    def _outer(self, node: Any, computed: Callable[[Node], Node]) -> Any:
        """Return a part of the `SELECT` over the result. `ORDER BY` may name columns of the select list."""
        if isinstance(node, list):
            return [self._outer(each, computed) for each in node]
        if not isinstance(node, dict):
            return node
        if "class" in node:
            return computed(self._columns(node))
        if "null_order" in node and is_output(node, self._outputs):
            return node
        return {key: self._outer(value, computed) for key, value in node.items()}

    def _own_nodes(self) -> list[Node]:
        """Return the nodes of the expressions that can aggregate."""
        parts = (self._node["select_list"], self._node["having"], self._node["qualify"], self._node["modifiers"])
        return [*_without_subqueries(parts)]

    def _refuse_measures(self, node: Node, where: str, hint: str) -> None:
        for each in _without_subqueries(node):
            name = each["column_names"][-1] if each.get("class") == "COLUMN_REF" else ""
            if name in self._cube.kinds:
                raise SqlError(f"{name!r} is a measure, which {where} cannot read.", UNSUPPORTED, hint, locate(each))

    # Groups

    def _read_groups(self) -> None:
        """Read the expressions after `GROUP BY`. `SELECT DISTINCT` groups by its columns."""
        node = self._node
        written = node["group_expressions"]
        if len(node["group_sets"]) > 1:
            text = "Several groupings at once (ROLLUP, CUBE, GROUPING SETS) are not possible."
            raise SqlError(text, UNSUPPORTED, "Combine statements with UNION ALL.", locate(written[0]))
        items = node["select_list"]
        if node["aggregate_handling"] == "FORCE_AGGREGATES":  # GROUP BY ALL
            written = [each for each in items if not any(map(self._statement.is_aggregate, _without_subqueries(each)))]
        is_distinct = any(each["type"] == "DISTINCT_MODIFIER" for each in node["modifiers"])
        if not written and is_distinct and not any(map(self._statement.is_aggregate, self._own_nodes())):
            written = items
        self._is_grouped = bool(written)
        for each in written:
            expression = self._grouped_by(each)
            self._refuse_measures(expression, "GROUP BY", "Write MEASURE(…) in the select list.")
            if any(map(self._statement.is_aggregate, _without_subqueries(expression))):
                raise SqlError("GROUP BY cannot contain aggregates.", NOT_GROUPED, position=locate(each))
            key = _key(expression)
            if key not in self._groups and any(part.get("class") == "COLUMN_REF" for part in nodes(expression)):
                self._groups[key] = f"group {len(self._groups) + 1}"
                self._read.groups[self._groups[key]] = expression

    def _grouped_by(self, node: Node) -> Node:
        """Return the expression that `GROUP BY` means by a position, a column, or a name in the select list."""
        items: list[Node] = self._node["select_list"]
        literal = node.get("literal") or {}
        if literal.get("kind") == "INTEGER":
            position = int(literal["text"])
            if not 1 <= position <= len(items):
                text = f"GROUP BY position {position} is not in the select list."
                raise SqlError(text, SYNTAX_ERROR, position=locate(node))
            return items[position - 1]
        names = node.get("column_names", ())
        if len(names) == 1 and self._cube.column(names[0]) is None:
            named = [item for item in items if item["alias"].casefold() == names[0].casefold()]
            if named:
                return named[0]
        found: Node = self._columns(node)
        return found

    # Expressions

    def _over_group(self, node: Node) -> Node:
        """Return an expression over the row of a group."""
        group = self._groups.get(_key(node))
        if group is not None:
            return _kept(node, column(self._table, group))
        if self._statement.is_aggregate(node):
            return _kept(node, self._aggregate(node))
        if node.get("class") == "COLUMN_REF":
            name = node["column_names"][-1]
            hint = f"Write MEASURE({name})." if name in self._cube.kinds else "Add it to GROUP BY."
            text = f"Column {name!r} is neither aggregated nor in GROUP BY."
            raise SqlError(text, NOT_GROUPED, hint, locate(node))
        return self._inside(node, self._over_group)

    def _over_row(self, node: Node) -> Node:
        """Return an expression over a row of the cube."""
        if node.get("class") == "COLUMN_REF":
            name = node["column_names"][-1]
            if name not in self._read.columns:
                self._read.columns.append(name)
            return _kept(node, column(self._table, name))
        return self._inside(node, self._over_row)

    def _inside(self, node: Node, computed: Callable[[Node], Node]) -> Node:
        """Return an expression whose parts are computed by `computed`."""
        if node.get("class") == "SUBQUERY":
            return node

        def each(value: Any) -> Any:
            if isinstance(value, list):
                return [each(one) for one in value]
            if not isinstance(value, dict):
                return value
            return computed(value) if "class" in value else {key: each(one) for key, one in value.items()}

        return {key: each(value) for key, value in node.items()}

    def _aggregate(self, node: Node) -> Node:
        """Return the column with the value of an aggregate function."""
        function, arguments, where = name_of(node)[-1], arguments_of(node), node.get("filter")
        if where is not None:
            self._refuse_measures(where, "FILTER", "Filter by levels.")
        if (node.get("order_bys") or {}).get("orders"):
            raise SqlError(f"{function} over a cube has no ORDER BY.", UNSUPPORTED, position=locate(node))
        if function == "count_star" or (function == "count" and not arguments):
            return self._measure("", where)
        if len(arguments) != 1:
            raise SqlError(f"{function} over a cube has one argument.", UNSUPPORTED, position=locate(node))
        argument = arguments[0]
        while argument["class"] == "CAST":  # tools cast numbers before they add them up
            if not _is_measure(argument["child"], self._cube):
                break
            argument = argument["child"]
        if _is_measure(argument, self._cube):
            return self._measure(self._measure_of(node, argument), where)
        if (chosen := self._chosen(node, argument, where)) is not None:
            return chosen
        if function == "max" and (flag := self._null_flag(argument, where)) is not None:
            return flag
        if function in MARKERS:
            raise SqlError(f"{function.upper()}(…) needs a measure.", UNSUPPORTED, position=locate(argument))
        self._refuse_measures(argument, function.upper(), "Write MEASURE(…) and compute with its value.")
        if function not in OF_LEVELS:
            text = f"{function} over the rows of a cube is not possible."
            raise SqlError(text, UNSUPPORTED, f"Possible are {', '.join(OF_LEVELS)}, and measures.", locate(node))
        distinct = bool(node["distinct"]) and function in ("count", "sum", "avg")
        if not any(part.get("class") == "COLUMN_REF" for part in nodes(argument)):
            if function == "count" and not distinct and argument["class"] == "CONSTANT":
                return self._measure("", where)
            raise SqlError(f"{function} needs a column.", UNSUPPORTED, position=locate(node))
        added = LevelRead(f"value {self._count()}", function, argument, distinct, where)
        key = _key([function, argument, distinct, where])
        known = next((each for each in self._read.levels if _of_level(each) == key), None)
        if known is None:
            self._read.levels.append(added)
        return column(self._table, (known or added).column)

    def _chosen(self, call: Node, argument: Node, where: Node | None) -> Node | None:
        """Return the column for `sum(CASE WHEN condition THEN measure END)`: the measure, filtered by the condition."""
        if argument["class"] != "CASE" or len(argument["case_checks"]) != 1 or where is not None:
            return None
        check, otherwise = argument["case_checks"][0], argument["else_expr"]
        if not _is_measure(check["then_expr"], self._cube):
            return None
        self._refuse_measures(check["when_expr"], "WHEN", "Compare levels.")
        name = self._measure_of(call, check["then_expr"])
        found = self._measure(name, check["when_expr"])
        literal = (otherwise or {}).get("literal") or {}
        if otherwise is None or literal.get("kind") == "NULL":
            return found
        if name_of(call)[-1] == "sum" and literal.get("text") == "0":
            return {"class": "OPERATOR", "type": "OPERATOR_COALESCE", "alias": "", "children": [found, number(0)]}
        raise SqlError("Leave out ELSE beside a measure.", UNSUPPORTED, position=locate(otherwise))

    def _null_flag(self, argument: Node, where: Node | None) -> Node | None:
        """Return `CASE WHEN measure IS NULL THEN 1 ELSE 0 END` of a group.

        Power BI adds the maximum of it to each distinct count, because it counts null as a value.
        """
        if argument["class"] != "CASE" or len(argument["case_checks"]) != 1:
            return None
        check = argument["case_checks"][0]
        tested = check["when_expr"].get("children", [])
        is_test = check["when_expr"]["type"] == "OPERATOR_IS_NULL" and _is_measure(tested[0], self._cube)
        if not is_test or any(each["class"] != "CONSTANT" for each in (check["then_expr"], argument["else_expr"])):
            return None
        value = self._measure(tested[0]["column_names"][-1], where)
        when = {**check["when_expr"], "children": [value]}
        return {**argument, "case_checks": [{**check, "when_expr": when}]}

    def _measure_of(self, call: Node, argument: Node) -> str:
        """Return the measure that an aggregate function reads, if the function is that measure's aggregation."""
        name: str = argument["column_names"][-1]
        kind = self._cube.kinds[name]
        function = name_of(call)[-1]
        if self._statement.is_measure(f"{function} distinct" if call["distinct"] else function, kind):
            return name
        written = f"{function.upper()}({'DISTINCT ' if call['distinct'] else ''}{name})"
        raise SqlError(
            f"{written} would not be the measure {name!r}, which is computed by {kind!r}.",
            UNSUPPORTED,
            f"Write MEASURE({name}), or connect with options=-c measures=lenient if your tool cannot.",
            locate(call),
        )

    def _measure(self, name: str, where: Node | None) -> Node:
        for each in self._read.measures:
            if each.measure == name and _key(each.where) == _key(where):
                return column(self._table, each.column)
        self._read.measures.append(MeasureRead(f"value {self._count()}", name, where))
        return column(self._table, self._read.measures[-1].column)

    def _count(self) -> int:
        return len(self._read.measures) + len(self._read.levels) + 1


def _is_measure(node: Node, cube: CubeNames) -> bool:
    return node["class"] == "COLUMN_REF" and node["column_names"][-1] in cube.kinds


def _of_level(read: LevelRead) -> str:
    return _key([read.function, read.argument, read.distinct, read.where])


def _key(node: object) -> str:
    """Return a text that equal expressions have in common, wherever they stand."""
    return json.dumps(_plain(node), sort_keys=True)


def _plain(node: object) -> object:
    if isinstance(node, list):
        return [_plain(each) for each in node]
    if isinstance(node, dict):
        return {key: _plain(value) for key, value in node.items() if key not in _NAMELESS}
    return node


def _without_subqueries(tree: object) -> list[Node]:
    """Return every node of an expression, without those of subqueries."""
    if isinstance(tree, dict):
        if tree.get("class") == "SUBQUERY":
            return [tree]
        return [tree, *(node for value in tree.values() for node in _without_subqueries(value))]
    return [node for each in tree for node in _without_subqueries(each)] if isinstance(tree, list | tuple) else []


def _kept(old: Node, new: Node) -> Node:
    """Return an expression that keeps the name and the place of the one that it replaces."""
    return {**new, "alias": old.get("alias", ""), "query_location": place_of(old) or 0}
