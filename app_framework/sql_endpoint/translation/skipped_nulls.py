"""Finds the measures whose null a statement would pass over: in an aggregate, a condition or a top list.

An amount whose rate is missing is null. That is fine where it is shown, but a sum over a subquery would just be too
small. The cube refuses such a cell if it knows that the measure is not only shown.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from app_framework._internal.worklist import Worklist
from app_framework.sql_endpoint.syntax.syntax_tree import Node, children, integer_of, is_null, name_of, nodes
from app_framework.sql_endpoint.translation.cube_reads import CubeRead
from app_framework.sql_endpoint.translation.merging import query_behind, table_of
from app_framework.sql_endpoint.typing.calls import AGGREGATE, list_operands

_Column = tuple[str, ...]  # the alias of a table, and the name of the column unless the whole row is read
_Use = tuple[_Column, bool]  # a column, and whether it is multiplied or divided with another one
_CONDITIONS = ("where_clause", "having", "qualify", "condition")
_MAKING_ROWS = ("EXPRESSION_LIST", "TABLE_FUNCTION")
_NULL_TESTS = ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL")
_SCALING = ("*", "/", "//")


def note_skipped_measures(root: Node, selects: Sequence[tuple[Node, CubeRead]], named: Mapping[str, Node]) -> None:
    """Add to `skipped` and `factors` in the reads of a translated statement. Each read is given with its `SELECT`."""
    if not any(read.cube.is_derived(one.measure) for _, read in selects for one in read.measures):
        return
    parts = [*nodes([root, *(_list_cube_parts(read) for _, read in selects)])]
    values = _find_column_values(parts, named)
    left = Worklist(_list_uses(value for part in parts for value in _list_skipping(part, named)))
    uses = set[_Use]()
    for column, is_factor in left:
        uses.add((column, is_factor))
        left.add(_list_uses(values.get(column, ()), is_factor=is_factor))
    skipped = {column for column, _ in uses}
    for select, read in selects:
        columns = [(select["from_table"]["alias"], one.column) for one in read.measures]
        read.skipped |= {column[-1] for column in columns if column in skipped}
        read.factors |= {column[-1] for column in columns if (column, True) in uses}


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
                    values[source["alias"],].append(item)
    return values


def _list_select_lists(query: Node) -> Iterator[Sequence[Node]]:
    if query["type"] == "SELECT_NODE":
        yield query["select_list"]
    else:
        for part in query.get("children") or (query["left"], query["right"]):
            yield from _list_select_lists(part)


def _list_skipping(node: Node, named: Mapping[str, Node]) -> Iterator[Node]:
    """Yield the expressions by which a node combines, chooses, groups or makes rows."""
    if node.get(AGGREGATE) or node.get("class") == "WINDOW" or node.get("type") in _MAKING_ROWS:
        yield node
    if node.get("setop_type") in ("EXCEPT", "INTERSECT"):
        yield node
    yield from (node[key] for key in _CONDITIONS if node.get(key))
    yield from node.get("group_expressions", ())
    if any(one["type"] == "LIMIT_MODIFIER" or one.get("distinct_on_targets") for one in node.get("modifiers", ())):
        yield from _list_sort_keys(node, named)


def _list_sort_keys(query: Node, named: Mapping[str, Node]) -> Iterator[Node]:
    """Yield the expressions that sort a query. Tools put their `LIMIT` around a sorted statement."""
    terms = [order["expression"] for modifier in query["modifiers"] for order in modifier.get("orders", ())]
    for term in terms:
        place = integer_of(term)
        yield from [term] if place is None else (items[place - 1] for items in _list_select_lists(query))
    if not terms and "from_table" in query and (inner := query_behind(query["from_table"], named)):
        yield from _list_sort_keys(inner, named)


def _list_uses(expressions: Iterable[Node], *, is_factor: bool = False) -> Iterator[_Use]:
    """Yield the columns of some expressions, except where `coalesce` or `IS NULL` says what their null means."""
    for node in expressions:
        if table_of(node):
            yield tuple(node["column_names"]), is_factor
        elif node.get("type") == "OPERATOR_COALESCE":
            values = [child for child in node["children"] if not is_null(child)]
            yield from _list_uses(values[-1:], is_factor=is_factor)
        elif "cte_map" in node:
            yield from _list_uses((item for items in _list_select_lists(node) for item in items), is_factor=is_factor)
        elif node.get("type") not in _NULL_TESTS:
            yield from _list_uses(children(node), is_factor=is_factor or _scales_column(node))


def _scales_column(node: Node) -> bool:
    """Return whether a node multiplies or divides two columns."""
    is_scaling = node.get("class") == "FUNCTION" and name_of(node)[-1] in _SCALING
    return is_scaling and all(any(map(table_of, nodes(operand))) for operand in list_operands(node))
