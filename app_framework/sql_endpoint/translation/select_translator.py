"""Finds what a typed statement reads of cubes, and puts the results in the place of the cubes.

A `SELECT` over a cube has two parts. Its groups, measures and conditions become one read of the cube. What is computed
of them stays in the statement, over a table with one row for each group.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from app_framework.sql_endpoint.errors import TOO_LARGE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, key_of, locate, name_of, nodes
from app_framework.sql_endpoint.translation.aggregates import AggregateWriter
from app_framework.sql_endpoint.translation.bridged_levels import list_added_levels, list_null_levels
from app_framework.sql_endpoint.translation.constants import reads_columns
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.cube_query_builder import is_beyond_cubes
from app_framework.sql_endpoint.translation.cube_reads import GROUPING_SET, CubeRead, RowsNeededError
from app_framework.sql_endpoint.translation.filters import parts_of
from app_framework.sql_endpoint.translation.first_rows import first_rows
from app_framework.sql_endpoint.translation.matching import replace_choosing_join, replace_exists
from app_framework.sql_endpoint.translation.merging import (
    aggregates,
    merge_for_measures,
    merge_subquery,
    named_queries,
    names_read,
    own_nodes,
    queries_of,
    table_of,
    with_columns,
)
from app_framework.sql_endpoint.translation.rebuilt_rows import rebuild_rows
from app_framework.sql_endpoint.translation.skipped_nulls import note_skipped_measures
from app_framework.sql_endpoint.typing.calls import AGGREGATE
from app_framework.sql_endpoint.typing.expressions import RANDOM
from app_framework.sql_endpoint.typing.queries import HAS_INTERVALS, TypedStatement
from app_framework.sql_endpoint.typing.sources import CUBE
from app_framework.sql_endpoint.typing.values import CopyBudget

NOT_GROUPED = "42803"
GROUPING_SETS_MAX = 64
"""The most grouping sets over a cube. Each is a query of its own."""

_PER_ROW = (*RANDOM, "unnest", "generate_subscripts", "regexp_split_to_table")
"""The functions whose value does not follow from their arguments, or that have several."""


def translate(statement: TypedStatement, cubes: Mapping[str, CubeNames], *, is_lenient: bool) -> list[CubeRead]:
    """Replace the cubes in a statement, in place, and return what is read of them, inner queries first.

    Args:
        statement: the statement.
        cubes: the cubes that the user may read, by the names of their tables in lower case.
        is_lenient: whether `sum` returns any measure as it is.
    """
    root = statement.tree
    if not any(CUBE in node for node in nodes(root)):
        return []
    named = named_queries(root)
    for select in _list_selects(root):
        merge_subquery(select, named, statement.budget)
        merge_for_measures(select, named, statement.budget)
        replace_choosing_join(select, named)
        if CUBE in select["from_table"]:
            replace_exists(select)
    if named:  # merged queries of WITH would be read for nothing
        named = named_queries(root)
        used = names_read(root, named)
        for query in queries_of(root):
            query["cte_map"]["map"] = [entry for entry in query["cte_map"]["map"] if entry["key"] in used]
    reads: list[CubeRead] = []
    translated_selects: list[tuple[Node, CubeRead]] = []
    for select in _list_selects(root):
        source = select["from_table"]
        if CUBE in source and select.get(HAS_INTERVALS) and rebuild_rows(select, cubes, reads):
            continue
        try:
            if CUBE in source:
                read = CubeRead(f"result {len(reads) + 1}", cubes[source[CUBE]], ())
                translated = dict(select)
                _CubeSelect(translated, read, named, statement.budget, is_lenient=is_lenient).translate()
                select.update(translated)
                reads.append(read)
                translated_selects.append((select, read))
            elif joined := next((node for node in own_nodes(source) if CUBE in node), None):
                raise _joined(joined)
        except RowsNeededError:
            if not rebuild_rows(select, cubes, reads):
                raise
    of_cubes = {id(select) for select, _ in translated_selects}
    others = [query for query in queries_of(root) if id(query) not in of_cubes]
    for select, read in translated_selects:
        if len(reads) == 1:  # the rows of one cube could filter another
            read.null_levels = list_null_levels(select, read, others)
        read.added_levels = list_added_levels(select, read, others)
    note_skipped_measures(root, translated_selects, named)
    return reads


def _list_selects(root: Node) -> list[Node]:
    return [query for query in queries_of(root) if query["type"] == "SELECT_NODE"]


class _CubeSelect:
    """Translates one `SELECT` over a cube. The queries in it are translated already."""

    def __init__(
        self, node: Node, read: CubeRead, named: Mapping[str, Node], budget: CopyBudget, *, is_lenient: bool
    ) -> None:
        self._node = node
        self._read = read
        self._named = named
        self._budget = budget
        self._table: str = node["from_table"]["alias"]
        self._aggregates = AggregateWriter(read, self._table, budget, is_lenient=is_lenient)
        self._groups: dict[str, Node] = {}  # the values of the groups by the keys of their expressions
        self._classes: set[str] = set()  # the classes of these expressions
        self._sets: list[set[str]] = []  # the keys in each grouping set
        self._is_query = aggregates(node) or self._is_distinct()  # otherwise it is a drillthrough

    def translate(self) -> None:
        node = self._node
        read = self._read
        read.is_grouped = aggregates(node)
        read.conditions = tuple(self._for_cube(condition) for condition in parts_of(node["where_clause"]))
        conditions = self._read_groups()
        for part in ("select_list", "qualify", "having", "modifiers"):
            node[part] = self._over_groups(node[part]) if read.is_grouped else self._over_rows(node[part])
        conditions += parts_of(node["having"])
        node.update(where_clause=tree.all_of(conditions) if conditions else None, having=None)
        node.update(group_expressions=[], group_sets=[], aggregate_handling="STANDARD_HANDLING")
        if read.is_grouped and not read.measures and (read.sets or not (read.groups or read.levels)):
            self._aggregates.count_rows(None)  # a result needs a column
        if not read.is_grouped and not read.columns:
            read.columns.append(read.cube.first_level)
        read.first = first_rows(node, read)
        node["from_table"] = tree.table(read.table, self._table)

    def _for_cube(self, expression: Node) -> Node:
        """Return an expression that is computed for the rows of the cube, apart from the rest of the statement."""
        found: Node = {**with_columns(expression, self._table, dict), "alias": ""}
        # The row before IN (SELECT …) becomes comparisons of its values.
        compared = {id(node.get("child")) for node in own_nodes(found) if node.get("class") == "SUBQUERY"}
        for node in [*own_nodes(found)]:
            if node.get("class") == "FUNCTION" and name_of(node)[-1] in _PER_ROW:
                text = f"{name_of(node)[-1]} cannot be computed for the rows of a cube."
                raise SqlError(text, UNSUPPORTED, "Use it in a query around the groups.", locate(node))
            if self._is_query and id(node) not in compared and is_beyond_cubes(node) and reads_columns(node):
                text = "A cube cannot compute arrays, records or this function for its rows."
                raise RowsNeededError(text, UNSUPPORTED, "Use it in a query around the groups.", locate(node))
            if node.get("class") == "SUBQUERY":
                self._detach(node)
            elif table_of(node) == self._table:
                node["column_names"] = node["column_names"][1:]
            elif table_of(node):
                raise _build_correlation_error(node)
        return found

    def _detach(self, node: Node) -> None:
        """Give a subquery the queries of `WITH` that it reads, so that it runs by itself."""
        query = node["subquery"]["node"]
        inside = {entry["key"] for q in queries_of(query) for entry in q["cte_map"]["map"]}
        needed = names_read(query, self._named) - inside
        query["cte_map"]["map"][:0] = [
            self._budget.copy(entry) for name, entry in self._named.items() if name in needed
        ]
        tables = {part["alias"] for part in nodes(query) if "alias" in part and "class" not in part}
        if outer := next((part for part in nodes(query) if table_of(part) and table_of(part) not in tables), None):
            raise _build_correlation_error(outer)

    # Groups

    def _read_groups(self) -> list[Node]:
        """Read the expressions after `GROUP BY`, and return the conditions that the rows of the result must pass."""
        node = self._node
        read = self._read
        written = node["group_expressions"]
        sets = node["group_sets"] or [[]]
        if node["aggregate_handling"] == "FORCE_AGGREGATES" or (not read.is_grouped and self._is_distinct()):
            written = [e for e in node["select_list"] if not any(part.get(AGGREGATE) for part in own_nodes(e))]
            sets = [range(len(written))]
            read.is_grouped = True
        if len(sets) > GROUPING_SETS_MAX:
            raise SqlError(f"A query of a cube has at most {GROUPING_SETS_MAX} grouping sets.", TOO_LARGE)
        keys = [key_of(expression) for expression in written]
        self._sets = [{keys[place] for place in places} for places in sets]
        columns: dict[str, str] = {}
        for key, expression in dict(zip(keys, written, strict=True)).items():
            if any(part.get(AGGREGATE) or part.get("class") == "WINDOW" for part in own_nodes(expression)):
                raise SqlError("GROUP BY cannot contain aggregates.", NOT_GROUPED, position=locate(expression))
            own = self._for_cube(expression)
            if reads_columns(own):
                columns[key] = f"group {len(columns) + 1}"
                read.groups[columns[key]] = own
                self._groups[key] = tree.column(self._table, columns[key])
            elif len(sets) > 1:
                self._groups[key] = tree.case(
                    [(self._is_in([key in grouping_set for grouping_set in self._sets]), own)]
                )
            self._classes.add(expression["class"])
        if len(sets) > 1:
            read.sets = [
                tuple(name for key, name in columns.items() if key in grouping_set) for grouping_set in self._sets
            ]
        # A cube has a total even without rows, but a group of constants exists only with rows.
        is_real = [not grouping_set or not grouping_set.isdisjoint(columns) for grouping_set in self._sets]
        if all(is_real):
            return []
        has_rows = tree.compare("COMPARE_GREATERTHAN", self._aggregates.count_rows(None), tree.number(0))
        return [tree.any_of([has_rows, self._is_in(is_real)])]

    def _is_distinct(self) -> bool:
        """Return whether it is a `SELECT DISTINCT` that can group by its columns."""
        node = self._node
        if not any(
            modifier["type"] == "DISTINCT_MODIFIER" and not modifier["distinct_on_targets"]
            for modifier in node["modifiers"]
        ):
            return False
        return not any(
            part.get("class") in ("WINDOW", "SUBQUERY") or part.get("function_name") in _PER_ROW
            for part in own_nodes(node["select_list"])
        )

    def _is_in(self, chosen: Sequence[bool]) -> Node:
        """Return the condition that a row of the result belongs to one of some grouping sets."""
        if len(set(chosen)) == 1:
            return tree.boolean(chosen[0])
        numbers = (tree.number(number) for number, is_chosen in enumerate(chosen) if is_chosen)
        return tree.operator("COMPARE_IN", tree.column(self._table, GROUPING_SET), *numbers)

    def _grouping(self, node: Node) -> Node:
        """Return `GROUPING(…)`: one bit for each argument, which is set in the grouping sets that do not have it."""
        keys = [key_of(tree.uncast(child)) for child in node["children"]]
        sets = [{key_of(tree.uncast(e)) for e in self._node["group_expressions"] if key_of(e) in s} for s in self._sets]
        if not set(keys) <= set().union(*sets):
            raise SqlError("The arguments of GROUPING must be in GROUP BY.", NOT_GROUPED, position=locate(node))
        bits = [
            sum(1 << place for place, key in enumerate(reversed(keys)) if key not in grouping_set)
            for grouping_set in sets
        ]
        return tree.case([(self._is_in([mask == value for mask in bits]), tree.number(value)) for value in {*bits}])

    # Expressions

    def _over_groups(self, part: Any, *, is_own: bool = True) -> Any:
        """Return a part of the `SELECT` over the rows of groups. Aggregates in its subqueries are not its own."""
        if isinstance(part, list):
            return [self._over_groups(item, is_own=is_own) for item in part]
        if not isinstance(part, dict):
            return part
        if part.get("class") in self._classes and (group := self._groups.get(key_of(part))) is not None:
            return tree.replaced(part, self._budget.copy(group))
        if is_own and part.get(AGGREGATE):
            return tree.replaced(part, self._aggregates.write(self._for_cube(part)))
        if is_own and part.get("type") == "GROUPING_FUNCTION":
            return tree.replaced(part, self._grouping(part))
        if table_of(part) == self._table:
            name = part["column_names"][-1]
            hint = f"Write MEASURE({name})." if name in self._read.cube.kinds else "Add it to GROUP BY."
            raise SqlError(f"Column {name!r} is neither aggregated nor in GROUP BY.", NOT_GROUPED, hint, locate(part))
        return {key: self._over_groups(item, is_own=is_own and key != "subquery") for key, item in part.items()}

    def _over_rows(self, part: Any) -> Any:
        """Return a part of the `SELECT` over single rows, and note the columns that it reads."""
        for node in nodes(part):
            if table_of(node) == self._table and node["column_names"][-1] not in self._read.columns:
                self._read.columns.append(node["column_names"][-1])
        return part


def _joined(cube: Node) -> RowsNeededError:
    text = f"Cube {cube['table_name']!r} is grouped before it is joined, except for SUM of a sum and the like."
    hint = "Instead of its name, write a subquery with MEASURE(…) and GROUP BY."
    return RowsNeededError(text, UNSUPPORTED, hint, locate(cube))


def _build_correlation_error(column: Node) -> RowsNeededError:
    text = f"A subquery cannot use {column['column_names'][-1]!r} of the query around it to filter or group a cube."
    return RowsNeededError(text, UNSUPPORTED, "Use IN, or join subqueries that have GROUP BY.", locate(column))
