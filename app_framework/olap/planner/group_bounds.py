"""The SQL that leaves out rows which cannot be among the first cells of their group, before they become cells.

It serves a `top` that is sorted by a level, such as the last two orders of each customer. A first pass keeps the first
values of that level for each group. If there are enough different ones, the last that is needed bounds the group.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Sequence

from app_framework.olap.planner.cells import RowSource, indented, select_cells
from app_framework.olap.planner.plan import TopPerGroup

_BOUNDS, _VALUES, _LAST = '"#bounds"', '"#values"', '"#last"'


def count_sampled_values(top: TopPerGroup) -> int:
    """Return how many values of each group the first pass keeps. Some may be equal."""
    return 2 * top.count - 1


def write_bounds(top: TopPerGroup, facts: RowSource, source: str, conditions: Sequence[str]) -> str:
    """Write the WITH clause for the bound of each group. It is null if all rows of the group are needed."""
    assert top.bounded_by is not None
    level, descending = top.bounded_by
    members = [facts.level(key.level) for key in top.keys]
    columns = [f"{sql} AS {_name_member(place)}" for place, sql in enumerate(members)]
    columns.append(f"{'max' if descending else 'min'}({facts.level(level)}, {count_sampled_values(top)}) AS {_VALUES}")
    groups = select_cells(columns, source, conditions, "ALL")
    different = f"list_filter({_VALUES}, lambda value, place: place = 1 OR value <> {_VALUES}[place - 1])"
    bounds = f"SELECT * EXCLUDE ({_VALUES}), {different}[{top.count}] AS {_LAST} FROM (\n{indented(groups)}\n)"
    return f"WITH {_BOUNDS} AS (\n{indented(bounds)}\n)"


def join_bounds(top: TopPerGroup, facts: RowSource, source: str, conditions: Sequence[str]) -> tuple[str, list[str]]:
    """Return the source and the conditions of the rows that are within the bounds of their groups."""
    assert top.bounded_by is not None
    level, descending = top.bounded_by
    same = " AND ".join(
        f"({facts.level(key.level)}) IS NOT DISTINCT FROM {_name_member(place)}" for place, key in enumerate(top.keys)
    )
    is_within = f"({_LAST} IS NULL OR ({facts.level(level)}) {'>=' if descending else '<='} {_LAST})"
    return f"{source}\nJOIN {_BOUNDS} ON {same}", [*conditions, is_within]


def _name_member(place: int) -> str:
    return f'"#group {place}"'
