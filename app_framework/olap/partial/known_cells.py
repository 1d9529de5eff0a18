"""Cuboids without measures, listed from members or cells that are known anyway, so that no rows are read for them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, cast

import pyarrow as pa

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import received
from app_framework.olap.model.dimension import Level, Path, chooses_members, levels_of, place_of
from app_framework.olap.planner.bridges.first_marks import is_first_mark
from app_framework.olap.planner.cells import ConditionWriter, RowSource, sort_key

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.olap.partial.bound_cuboid import BoundCuboid
    from app_framework.olap.partial.paths import Paths

_PATHS = "##known paths"


def list_published(cursor: Cursor, cuboid: BoundCuboid, published: Mapping[str, Paths]) -> pa.Table | None:
    """Return a cuboid that shows and filters one hierarchy from its published paths, None if it needs the rows."""
    filtered = [level for condition in cuboid.where for level in levels_of(condition)]
    hierarchies = {".".join(place_of(level)) for level in (*cuboid.levels, *filtered)}
    if cuboid.time_zone or cuboid.node_names or not _has_only_members(cuboid) or len(hierarchies) != 1:
        return None
    if any(map(is_first_mark, cuboid.levels)) or not all(map(chooses_members, cuboid.where)):
        return None  # only the rows say which members belong to the same fact
    if (paths := published.get(hierarchies.pop())) is None or not len(paths):
        return None
    table = paths.table
    if cuboid.where:
        where = ConditionWriter(_PublishedRows())
        sql = f"FROM {quote(_PATHS)} WHERE {' AND '.join(map(where.write, cuboid.where))}"
        with cursor.registered(_PATHS, table):
            table = cast("pa.Table", cursor.arrow(sql, where.parameters))
    return select_members(table, cuboid)


def find_covering(cuboids: Mapping[int, BoundCuboid]) -> dict[int, int]:
    """Return for some cuboids the number of an equal one, or of a finer one. That one is read from the rows."""
    covering: dict[int, int] = {}
    read: list[int] = []
    for number in sorted(cuboids, key=lambda number: (not cuboids[number].cells, -len(cuboids[number].levels))):
        found = next((other for other in reversed(read) if _covers(cuboids[other], cuboids[number])), None)
        if found is None:
            read.append(number)
        else:
            covering[number] = found
    return covering


def select_members(finer: pa.Table, cuboid: BoundCuboid) -> pa.Table:
    """Return the members of a cuboid, given a table with those of the same rows and further columns."""
    names = [level.full_name for level in cuboid.levels]
    names += [sort_key(level.full_name) for level in cuboid.levels if level.order.key]
    # Arrow would read the dots in a name as a path to a nested field.
    numbered = finer.select(names).rename_columns([f"c{i}" for i in range(len(names))])
    try:
        numbered = numbered.group_by(numbered.column_names, use_threads=False).aggregate([])
    except pa.ArrowNotImplementedError:
        return finer.select(names)  # the merge groups the members again
    return numbered.rename_columns(names)


def _covers(finer: BoundCuboid, cuboid: BoundCuboid) -> bool:
    if finer == cuboid:
        return True
    has_same_rows = {*cuboid.where} == {*finer.where} and not finer.members and finer.limit is None
    has_same_rows = has_same_rows and cuboid.node_names == finer.node_names
    return has_same_rows and _has_only_members(cuboid) and {*cuboid.levels} <= {*finer.levels}


def _has_only_members(cuboid: BoundCuboid) -> bool:
    """Return whether a cuboid has only the members of its rows: no measure, and none that a referenced table adds."""
    has_rowless_members = cuboid.members and cuboid.joins != {()}
    return bool(cuboid.levels) and not (cuboid.cells or has_rowless_members or cuboid.limit is not None)


class _PublishedRows(RowSource):
    """The paths of a hierarchy as a row source."""

    def level(self, level: Level) -> str:
        """Return the column of a level."""
        return received(level.type, quote(level.full_name))

    def source(self, joins: Iterable[Path]) -> str:
        """Return the SQL after FROM."""
        return quote(_PATHS)
