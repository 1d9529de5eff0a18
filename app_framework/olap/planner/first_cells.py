"""The first cell of each member in a running total, at which a joined row of `each` is added. It is pure."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Iterable, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.calculation import Cumulative
from app_framework.olap.model.time_levels import is_date
from app_framework.olap.planner.cells import RowSource, select_cells, sort_key, write_group_keys, write_member
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, Key
from app_framework.olap.planner.windows import by_grouping, list_walked_keys, write_running_order


def keep_first_cells(walk: Cumulative, of: str, cuboid: Cuboid, groupings: Sequence[int], cells: str) -> str:
    """Write the first cell with a value of a measure in each window of a running total."""
    place = by_grouping(groupings, lambda one: f"row_number() OVER ({write_running_order(walk, cuboid, one)})")
    return f"SELECT * FROM {cells}\nWHERE {quote(of)} IS NOT NULL\nQUALIFY {place} = 1"


def list_earliest_keys(cuboid: Cuboid) -> list[Key]:
    """Return the keys of which a scan may keep only the earliest members, the date last; none if it needs all cells.

    Grouping by customer and day takes several times as long as finding the first day of each customer.
    """
    walk = cuboid.first_in
    if walk is None or not is_date(walk.level) or any(key.level.has_many for key in cuboid.keys):
        return []
    path = cuboid.path(walk.level)
    walked = list_walked_keys(walk, cuboid)
    return [*(key for key in walked if key != path[-1]), path[-1]] if walked else []


def write_earliest(
    cuboid: Cuboid, earliest: Sequence[Key], value: str, facts: RowSource, source: str, conditions: Sequence[str]
) -> str:
    """Write one cell for each combination of the other keys, with the earliest members and the column `value`."""
    others = [key for key in cuboid.keys if key not in earliest]
    groups = write_group_keys(others, facts)
    columns = [
        f"{write_member(key.level, sql, facts)} AS {quote(key.name)}" for key, sql in zip(others, groups, strict=True)
    ]
    day = facts.level(earliest[-1].level)
    columns.append(f"min({day}) AS {quote(earliest[-1].name)}")
    columns += [
        f"arg_min_null({facts.level(key.level)}, coalesce({day}, 'infinity')) AS {quote(key.name)}"
        for key in earliest[:-1]
    ]
    # Rows without a date have a window of their own.
    return select_cells([*columns, value], source, conditions, ", ".join([*groups, f"({day}) IS NULL"]))


def roll_up_earliest(cuboid: Cuboid, groupings: Iterable[int], column: str, cells: str) -> str:
    """Write the groupings of a cuboid from the result of `write_earliest`. Nothing reads their sort keys."""
    unsorted = [f"NULL AS {quote(sort_key(key.name))}" for key in cuboid.keys if key.level.order.key]
    parts = []
    for grouping in groupings:
        columns = [quote(key.name) for _, key in cuboid.shown(grouping)]
        columns += [*unsorted, f"{grouping} AS {quote(GROUPING)}", f"max({column}) AS {column}"]
        parts.append(f"SELECT {', '.join(columns)} FROM {cells} GROUP BY ALL")
    return "\nUNION ALL BY NAME\n".join(parts)
