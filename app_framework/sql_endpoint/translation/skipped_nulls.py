"""Finds the measures whose null a statement would pass over: in an aggregate, a condition or a top list.

An amount whose rate is missing is null. That is fine where it is shown, but a sum over a subquery would just be too
small. The cube refuses such a cell if it knows that the measure is not only shown.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from app_framework._internal.worklist import Worklist
from app_framework.sql_endpoint.syntax.syntax_tree import Node, children, integer_of, nodes
from app_framework.sql_endpoint.translation.cube_reads import CubeRead
from app_framework.sql_endpoint.translation.merging import query_behind, table_of
from app_framework.sql_endpoint.typing.calls import AGGREGATE

_Column = tuple[str, ...]  # the alias of a table, and the name of the column
_CONDITIONS = ("where_clause", "having", "qualify", "condition")
_NULL_TESTS = ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL")


def note_skipped_measures(root: Node, selects: Sequence[tuple[Node, CubeRead]], named: Mapping[str, Node]) -> None:
    """Set `skipped` in the reads of a translated statement, each of which is given with its `SELECT`."""
    if not any(read.cube.is_derived(one.measure) for _, read in selects for one in read.measures):
        return
    parts = [*nodes([root, *(_list_cube_parts(read) for _, read in selects)])]
    values = _find_column_values(parts, named)
    left = Worklist(_list_passed_columns(value for part in parts for value in _list_skipping(part)))
    skipped = set[_Column]()
    for column in left:
        skipped.add(column)
        left.add(_list_passed_columns(values.get(column, ())))
    for select, read in selects:
        derived = (one.column for one in read.measures if read.cube.is_derived(one.measure))
        read.skipped = [name for name in derived if (select["from_table"]["alias"], name) in skipped]


def _list_cube_parts(read: CubeRead) -> list[Node | None]:
    """Return the expressions that have moved from the statement into a read. They may have subqueries."""
    conditions = [*read.conditions, *(one.where for one in read.measures), *(one.where for one in read.levels)]
    return [*({"condition": one} for one in conditions), *read.groups.values(), *(one.argument for one in read.levels)]


def _find_column_values(parts: Sequence[Node], named: Mapping[str, Node]) -> Mapping[_Column, Sequence[Node]]:
    """Return the expressions behind each column of a subquery or a query of `WITH`."""
    values = defaultdict[_Column, list[Node]](list)
    for source in parts:
        if source.get("column_name_alias") and (query := query_behind(source, named)):
            for items in _list_select_lists(query):
                for name, item in zip(source["column_name_alias"], items, strict=False):
                    values[source["alias"], name].append(item)
    return values


def _list_select_lists(query: Node) -> Iterator[Sequence[Node]]:
    if query["type"] == "SELECT_NODE":
        yield query["select_list"]
    else:
        for part in query.get("children") or (query["left"], query["right"]):
            yield from _list_select_lists(part)


def _list_skipping(node: Node) -> Iterator[Node]:
    """Yield the expressions by which a node combines, chooses or groups rows."""
    if node.get(AGGREGATE) or node.get("class") == "WINDOW":
        yield node
    yield from (node[key] for key in _CONDITIONS if node.get(key))
    yield from node.get("group_expressions", ())
    modifiers = node.get("modifiers", ())
    if any(modifier["type"] == "LIMIT_MODIFIER" or modifier.get("distinct_on_targets") for modifier in modifiers):
        for term in (order["expression"] for modifier in modifiers for order in modifier.get("orders", ())):
            place = integer_of(term)
            yield from [term] if place is None else (items[place - 1] for items in _list_select_lists(node))


def _list_passed_columns(expressions: Iterable[Node]) -> Iterator[_Column]:
    """Yield the columns of some expressions, except where `coalesce` or `IS NULL` says what their null means."""
    for node in expressions:
        if table_of(node):
            yield tuple(node["column_names"])
        elif node.get("type") == "OPERATOR_COALESCE":
            yield from _list_passed_columns(node["children"][-1:])
        elif "cte_map" in node:
            yield from _list_passed_columns(item for items in _list_select_lists(node) for item in items)
        elif node.get("type") not in _NULL_TESTS:
            yield from _list_passed_columns(children(node))
