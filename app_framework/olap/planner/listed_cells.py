"""Cells without aggregates, listed from finer cells of the same rows, which saves a scan. It is pure."""

from __future__ import annotations

from collections.abc import Iterable

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cells import sort_key
from app_framework.olap.planner.cuboids import GROUPING, Cuboid


def find_finer(plan: CalculationPlan, cuboid: Cuboid) -> Cuboid | None:
    """Return a cuboid that the statement computes anyway, and whose cells have all members of another one."""
    if plan.cuboids[cuboid].aggregates or not cuboid.keys or not _has_all_rows(cuboid):
        return None
    levels = {key.level for key in cuboid.keys}
    # Each cuboid is listed only from later ones, so that no two wait for each other.
    ordered = sorted(
        plan.cuboids, key=lambda candidate: (bool(plan.cuboids[candidate].aggregates), len(candidate.keys))
    )
    computed = {view.cuboid for view in plan.views}
    for other in ordered[ordered.index(cuboid) + 1 :]:
        is_finer = other in computed and _has_all_rows(other) and levels <= {key.level for key in other.keys}
        if is_finer and _name_rows(plan, other) == _name_rows(plan, cuboid):
            # Cells that are listed from single days wait for these and for a calendar, which is made from cells apart.
            moved = _find_moved_source(plan, other)
            if moved is None or (
                cuboid.depth <= moved.depth and plan.needs(plan.time.find_merged_rows(moved)).aggregates
            ):
                return other
    return None


def _find_moved_source(plan: CalculationPlan, cuboid: Cuboid) -> Cuboid | None:
    """Return the moved cuboid from whose single days the cells of a cuboid are listed, also by way of finer ones."""
    if (moved := plan.find_shared_day_cells(cuboid)) is not None:
        return moved
    finer = find_finer(plan, cuboid)
    return None if finer is None else _find_moved_source(plan, finer)


def _name_rows(plan: CalculationPlan, cuboid: Cuboid) -> object:
    """Return a value that is equal for cuboids of the same rows."""
    return {*cuboid.held(plan.filters)}, {*cuboid.holding}, cuboid.everything


def _has_all_rows(cuboid: Cuboid) -> bool:
    """Return whether the cells of a cuboid are those of all rows that pass its conditions."""
    has_only_ends = cuboid.ends is not None and cuboid.ends[1].alone
    return not (cuboid.members or cuboid.applications or cuboid.first_in or has_only_ends)


def write_listed(cuboid: Cuboid, groupings: Iterable[int], finer: Cuboid, cells: str) -> str:
    """Write the cells of a cuboid, given the table with those of a finer one. There is always a grand total."""
    names = {key.level: key.name for key in finer.keys}
    parts = []
    for grouping in groupings:
        keys = [key for _, key in cuboid.shown(grouping)]
        columns = [f"f.{quote(names[key.level])} AS {quote(key.name)}" for key in keys]
        ordered = (key for key in keys if key.level.order.key)
        # With the same levels, each cell is there once already, and there may be millions.
        first, group_by = ("", "") if {key.level for key in keys} == names.keys() else ("min", " GROUP BY ALL")
        columns += [f"{first}(f.{quote(sort_key(names[key.level]))}) AS {quote(sort_key(key.name))}" for key in ordered]
        source = f" FROM {cells} AS f WHERE f.{quote(GROUPING)} = 0{group_by}" if keys else ""
        parts.append(f"SELECT {', '.join([*columns, f'{grouping} AS {quote(GROUPING)}'])}{source}")
    return "\nUNION ALL BY NAME\n".join(parts)
