"""Rebuilds the rows of a cube from its groups, for joins, correlated subqueries and aggregates that cubes do not have.

The cube is grouped by all levels that a `SELECT` reads, and each group is repeated as often as it has rows. The first
copy has the measures of the group, the others null. Sums, minimums and maximums over these rows are therefore those
over the real ones. Other measures, such as distinct counts, cannot be put together from groups.
"""

from __future__ import annotations

from collections.abc import Mapping

from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.column_names import MARKERS
from app_framework.sql_endpoint.syntax.syntax_tree import CHECKED, Node, arguments_of, name_of, nodes, uncast
from app_framework.sql_endpoint.translation.added_groups import check_added_groups
from app_framework.sql_endpoint.translation.aggregates import SAME_KINDS
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.cube_query_builder import is_beyond_cubes
from app_framework.sql_endpoint.translation.cube_reads import CubeRead, MeasureRead
from app_framework.sql_endpoint.translation.filters import parts_of
from app_framework.sql_endpoint.translation.level_aggregates import OF_MEMBERS, ROWS
from app_framework.sql_endpoint.translation.merging import (
    OWN_PARTS,
    aggregates,
    own_nodes,
    table_of,
    tables_in,
    with_columns,
)
from app_framework.sql_endpoint.typing.calls import AGGREGATE, TRUNCATES, list_operands
from app_framework.sql_endpoint.typing.expressions import RANDOM
from app_framework.sql_endpoint.typing.sources import CUBE
from app_framework.sql_endpoint.typing.sql_types import type_of_arrow

_REGROUPED = {kind: function for function in ("sum", "min", "max") for kind in SAME_KINDS[function]}
"""The aggregations that can be put together from groups, each with the function that does so."""


def rebuild_rows(select: Node, cubes: Mapping[str, CubeNames], reads: list[CubeRead]) -> bool:
    """Replace the cubes in the `FROM` of a `SELECT` by their rows, and add what is read of them to `reads`.

    Returns:
        False, without any change, if the `SELECT` needs more of a measure than these rows have.
    """
    sources = [(source, not nulling) for source, nulling in tables_in(select["from_table"]) if CUBE in source]
    measures = {
        (source["alias"], name): kind for source, _ in sources for name, kind in cubes[source[CUBE]].kinds.items()
    }
    use = _MeasureUse(measures, is_joined=CUBE not in select["from_table"])
    if not all(cubes[source[CUBE]].has_one_base for source, _ in sources) or not use.is_regroupable(select):
        return False
    for call in [node for node in own_nodes([select[part] for part in OWN_PARTS]) if node.get(AGGREGATE)]:
        if name_of(call)[-1] in MARKERS:
            _write_out_marker(call, cubes[select["from_table"][CUBE]])
    for source, is_preserved in sources:
        alias = source["alias"]
        cube = cubes[source[CUBE]]
        read = CubeRead(f"result {len(reads) + 1}", cube, _take_conditions(select, alias) if is_preserved else ())
        names = dict.fromkeys(node["column_names"][-1] for node in nodes(select) if table_of(node) == alias)
        check_added_groups(select, alias, cube, [name for name in names if name in cube.levels])
        read.groups = {f"group {n}": tree.column(name) for n, name in enumerate(names, 1) if name in cube.levels}
        read.measures = [MeasureRead(ROWS, "")]
        if aggregates(select):
            read.measures += [MeasureRead(f"value {n}", name) for n, name in enumerate(names, 1) if name in cube.kinds]
        else:
            read.null_measures = [name for name in names if name in cube.kinds]
        rows = _select_rows(read, [*names], are_repeated=_counts_rows(select, alias, cube))
        source.clear()
        source.update(tree.subquery(rows, alias))
        reads.append(read)
    return True


def _write_out_marker(call: Node, cube: CubeNames) -> None:
    """Replace `MEASURE(m)` by the aggregate that puts the measure together from groups."""
    (column,) = arguments_of(call)
    name = column["column_names"][-1]
    total = {**tree.call(_REGROUPED[cube.kinds[name]], arguments=[column]), "filter": call["filter"], AGGREGATE: True}
    if cube.kinds[name] == "count":
        total = tree.operator("OPERATOR_COALESCE", total, tree.number(0))
    written = tree.replaced(call, tree.cast(total, type_of_arrow(cube.schema.field(name).type).node()))
    call.clear()
    call.update(written)


def _take_conditions(select: Node, alias: str) -> tuple[Node, ...]:
    """Remove the conditions that read only one cube from `WHERE`, and return them. They leave fewer groups."""
    own = list[Node]()
    others = list[Node]()
    for condition in parts_of(select["where_clause"]):
        parts = [*nodes(condition)]
        is_plain = not any(part.get("class") == "SUBQUERY" or is_beyond_cubes(part) for part in parts)
        (own if is_plain and {table_of(part) for part in parts} - {""} == {alias} else others).append(condition)
    select["where_clause"] = tree.all_of(others) if others else None
    return tuple(with_columns(own, alias, lambda column: tree.column(column["column_names"][-1])))


def _counts_rows(select: Node, alias: str, cube: CubeNames) -> bool:
    """Return whether the result depends on the number of rows in a group of a cube."""

    def counts(call: Node) -> bool:
        if call.get("distinct") or name_of(call)[-1] in OF_MEMBERS:
            return False
        summed = uncast(arguments_of(call)[0]) if name_of(call) == ("sum",) else {}
        return table_of(summed) != alias or summed["column_names"][-1] not in cube.kinds

    if not aggregates(select) or _is_random(select):
        return True
    calls = [node for node in nodes([select[part] for part in OWN_PARTS]) if node.get(AGGREGATE)]
    return any(map(counts, calls))


def _is_random(select: Node) -> bool:
    return any(node.get("function_name") in RANDOM for node in nodes(select))


def _select_rows(read: CubeRead, names: list[str], *, are_repeated: bool) -> Node:
    """Return the query of some columns of a cube's rows, over the result of a read."""
    groups = f"groups of {read.table}"
    copies = f"copies of {read.table}"
    count = tree.column(groups, ROWS)
    source = {**tree.table(read.table, groups), CHECKED: True}
    values = {group["column_names"][-1]: tree.column(groups, name) for name, group in read.groups.items()}
    for measure in read.measures[1:]:
        value = tree.column(groups, measure.column)
        is_first = tree.compare("COMPARE_EQUAL", tree.column(copies, "copy"), tree.number(1))
        values[measure.measure] = tree.case([(is_first, value)]) if are_repeated else value
    for name, kind, _ in read.cube.stored.columns:  # a measure of single rows is shown as null
        values.setdefault(name, tree.cast(tree.null(), kind.node()))
    if are_repeated:
        series = tree.call("generate_series", arguments=[tree.number(1), dict(count)])
        source = tree.cross_join(source, tree.table_function(series, copies, ["copy"]))
    return {
        **tree.select(tree.null()),
        "select_list": [{**values[name], "alias": name} for name in names] or [dict(count)],
        "from_table": source,
        "where_clause": tree.compare("COMPARE_GREATERTHAN", count, tree.number(0)),  # a total exists without rows
    }


class _MeasureUse:
    """Checks what a `SELECT` does with measures.

    Args:
        kinds: the aggregation of each measure, by the alias of its cube and its name.
        is_joined: whether rows can be repeated. `SUM` then counts them again, but `MEASURE` must not.
    """

    def __init__(self, kinds: Mapping[tuple[str, str], str], *, is_joined: bool) -> None:
        self._kinds = kinds
        self._is_joined = is_joined

    def is_regroupable(self, select: Node) -> bool:
        """Return whether every measure is only shown as null, or is aggregated once more by its own aggregation."""
        parts = [select["from_table"], *(select[part] for part in OWN_PARTS)]
        if not aggregates(select):
            return self._count(parts) == sum(bool(self._kind(uncast(item))) for item in select["select_list"])
        calls = [node for node in own_nodes(parts) if node.get(AGGREGATE) and self._count(node)]
        if calls and _is_random(select):  # it would choose among the copies
            return False
        own = sum(self._count(arguments_of(call)) for call in calls)
        return own == self._count(parts) and all(map(self._is_own_aggregate, calls))

    def _is_own_aggregate(self, call: Node) -> bool:
        function = name_of(call)[-1]
        if function in MARKERS:
            return not self._is_joined and self._kind(arguments_of(call)[0]) in _REGROUPED
        if function not in ("sum", "min", "max") or (function == "sum" and call["distinct"]):
            return False
        return self._is_linear(arguments_of(call)[0], function)

    def _is_linear(self, node: Node, function: str) -> bool:
        """Return whether the aggregate of an expression stays the same if a group has its measure in one row."""
        node = uncast(node)
        if not self._count(node):
            return True
        if node["class"] == "COLUMN_REF":
            return self._kind(node) in SAME_KINDS[function]
        if node["class"] == "CASE":
            results = [node["else_expr"], *(check["then_expr"] for check in node["case_checks"])]
            return self._count(results) == self._count(node) and all(self._is_linear(e, function) for e in results)
        operands = list_operands(node)
        if function != "sum" or len(operands) != 2:
            return False
        if node["type"] == "OPERATOR_COALESCE":
            return tree.float_of(operands[1]) == 0 and self._is_linear(operands[0], function)
        sign = name_of(node)[-1] if node["class"] == "FUNCTION" and TRUNCATES not in node else ""
        value, factor = operands if sign == "//" or self._count(operands[0]) else operands[::-1]
        return sign in ("*", "//") and not self._count(factor) and self._is_linear(value, function)

    def _kind(self, node: Node) -> str:
        return self._kinds.get((table_of(node), node["column_names"][-1]), "") if table_of(node) else ""

    def _count(self, part: object) -> int:
        """Return how often a part of a tree reads a measure."""
        return sum(bool(self._kind(node)) for node in nodes(part))
