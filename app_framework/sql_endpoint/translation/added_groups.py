"""Refuses a `SELECT` that would add up groups of a cube which do not add up, such as those of an account's tags."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax.syntax_tree import Node, key_of, locate, name_of, nodes, uncast
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.filters import parts_of
from app_framework.sql_endpoint.translation.level_aggregates import OF_MEMBERS
from app_framework.sql_endpoint.translation.merging import OWN_PARTS, own_nodes, table_of, tables_in
from app_framework.sql_endpoint.typing.calls import AGGREGATE


def check_added_groups(select: Node, alias: str, cube: CubeNames, levels: Sequence[str]) -> None:
    """Check the aggregates of a `SELECT` over the groups of a cube by some levels.

    Raises:
        SqlError: one of them would count the same rows in several groups.
    """
    fixed = _list_fixed(select, alias)
    added = [level for level in levels if level not in fixed]
    for call in own_nodes([select[part] for part in OWN_PARTS]):
        if not call.get(AGGREGATE) or call.get("distinct") or name_of(call)[-1] in OF_MEMBERS:
            continue
        aggregated = [call.get("arguments"), call.get("order_bys")]
        columns = {node["column_names"][-1] for node in nodes(aggregated) if table_of(node) == alias}
        measures = columns & cube.kinds.keys()
        for level in added:
            # An aggregate of the members themselves, such as their list, is meant to have each of them.
            counts_again = cube.has_many(level) and (measures or level not in columns)
            if counts_again or not all(cube.adds_up(measure, level) for measure in measures):
                why = "a row may have several members of it" if cube.has_many(level) else "its groups do not add up"
                text = f"This statement would add up cube {cube.table.name!r} across {level!r}, but {why}."
                hint = f"Put {level} into every grouping set, or filter it in WHERE of a subquery with GROUP BY."
                raise SqlError(text, UNSUPPORTED, hint, locate(call))


def _list_fixed(select: Node, alias: str) -> set[str]:
    """Return the columns of a table that have one value in each group of a `SELECT`."""
    grouped = _list_grouped(select)
    keys = {key_of(uncast(expression)) for expression in grouped}
    tables = {source["alias"] for source, _ in tables_in(select["from_table"])}
    fixed = [uncast(expression) for expression in grouped]
    for condition in (*parts_of(select["where_clause"]), *_list_join_conditions(select["from_table"], alias)):
        if condition.get("type") in ("COMPARE_EQUAL", "COMPARE_NOT_DISTINCT_FROM"):
            sides = [uncast(condition["left"]), uncast(condition["right"])]
            for column, other in (sides, sides[::-1]):
                if key_of(other) in keys or not any(table_of(node) in tables for node in nodes(other)):
                    fixed.append(column)
    return {column["column_names"][-1] for column in fixed if table_of(column) == alias}


def _list_grouped(select: Node) -> list[Node]:
    """Return the expressions that are in every grouping set."""
    if select["aggregate_handling"] == "FORCE_AGGREGATES":
        return [item for item in select["select_list"] if not any(part.get(AGGREGATE) for part in own_nodes(item))]
    written = select["group_expressions"]
    sets = [{key_of(written[place]) for place in places} for places in select["group_sets"] or [[]]]
    return [expression for expression in written if all(key_of(expression) in keys for keys in sets)]


def _list_join_conditions(source: Node, alias: str) -> Iterator[Node]:
    """Yield the conditions after `ON` that every row of a table in the result has passed."""
    if source["type"] != "JOIN":
        return
    for side in ("left", "right"):
        if any(table["alias"] == alias for table, _ in tables_in(source[side])):
            if source["join_type"] not in (side.upper(), "FULL", "OUTER"):
                yield from parts_of(source.get("condition"))
            yield from _list_join_conditions(source[side], alias)
