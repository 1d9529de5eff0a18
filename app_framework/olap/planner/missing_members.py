"""Members that have no rows in a cell, although a measure reads rows of theirs from another time.

A customer who left has no rows this month, but had some in the month before. For ``per: [customer]``, the finer cells
of a month therefore also contain those of customers for whom the measure looks back at rows.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Mapping, Sequence

from app_framework.database.model.quoting import literal, quote
from app_framework.olap.planner.cells import EMPTY, columns_of
from app_framework.olap.planner.cuboids import GROUPING, Cuboid

REACHED_MAX = 10_000_000
TOO_MANY_REACHED = (
    f"it looks back in more than {REACHED_MAX:,} cells of `per`, a window or a rank; filter them, or name fewer levels"
)


def with_moved(cuboid: Cuboid, cells: str, moved: str, counts: Sequence[str]) -> str:
    """Write the cells that only another table has, such as that of an earlier period.

    Args:
        cuboid: the cuboid of the cells.
        cells: the table with the cells that have rows.
        moved: the table with those of the earlier period.
        counts: the columns of counts, which are 0 without rows.
    """
    values = {column: f"m.{column}" for key in cuboid.keys for column in columns_of(key)}
    return _write_missing_cells(
        cuboid, {quote(GROUPING): f"m.{quote(GROUPING)}", **values}, f"{moved} AS m", cells, counts
    )


def with_all(
    coarse: Cuboid,
    cuboid: Cuboid,
    members: Cuboid,
    pairs: Sequence[tuple[int, int, int]],
    tables: Sequence[str],
    counts: Sequence[str],
) -> str:
    """Write the cells of all members that ever had rows, for each coarse cell.

    Args:
        coarse: the cuboid of the coarse cells.
        cuboid: the cuboid of the finer cells.
        members: the cuboid of the members, without times.
        pairs: the groupings of the coarse cells, each with those of the finer cells and of the members.
        tables: the tables with the finer cells, the coarse cells and the members.
        counts: the columns of counts, which are 0 without rows.
    """
    cells, rough, known = tables
    parts = []
    for grouping, to, of_members in pairs:
        shared = [quote(key.name) for _, key in coarse.shown(grouping) if key in members.keys]
        same = [f"c.{quote(GROUPING)} = {grouping}", f"m.{quote(GROUPING)} = {of_members}"]
        same += [f"m.{name} IS NOT DISTINCT FROM c.{name}" for name in shared]
        counted = f"SELECT {', '.join([quote(GROUPING), *shared])}, count(*)::DOUBLE AS n"
        sizes = f"({counted} FROM {rough} GROUP BY ALL) AS c JOIN ({counted} FROM {known} GROUP BY ALL) AS m"
        size = f"SELECT sum(c.n * m.n) FROM {sizes} ON {' AND '.join(same)}"
        few = f"CASE WHEN ({size}) > {REACHED_MAX} THEN error({literal(TOO_MANY_REACHED)}) ELSE true END"
        values = {quote(GROUPING): str(to)}
        values |= {
            column: f"{'m' if key in members.keys else 'c'}.{column}"
            for key in cuboid.keys
            for column in columns_of(key)
        }
        source = f"{rough} AS c JOIN {known} AS m ON {' AND '.join(same)}"
        parts.append(f"{_write_missing_cells(cuboid, values, source, cells, counts)} AND {few}")
    return "\nUNION BY NAME\n".join(parts)


def write_periods(periods: Cuboid, sources: Sequence[tuple[str, int, int]]) -> str:
    """Write the periods of some cells, given their tables, each with a grouping and the number that it gets."""
    columns = "".join(f"{column}, " for key in periods.keys for column in columns_of(key))
    return "\nUNION\n".join(
        f"SELECT DISTINCT {columns}{to} AS {quote(GROUPING)} FROM {table} AS c WHERE c.{quote(GROUPING)} = {grouping}"
        for table, grouping, to in sources
    )


def _write_missing_cells(
    cuboid: Cuboid, values: Mapping[str, str], source: str, cells: str, counts: Sequence[str]
) -> str:
    names = [quote(GROUPING), *(quote(key.name) for key in cuboid.keys)]
    same = [f"f.{name} IS NOT DISTINCT FROM {values[name]}" for name in names]
    columns = [f"{value} AS {name}" for name, value in values.items()]
    columns += [f"true AS {quote(EMPTY)}", *(f"0 AS {quote(name)}" for name in counts)]
    return (
        f"SELECT DISTINCT {', '.join(columns)} FROM {source}"
        f"\nWHERE NOT EXISTS (SELECT 1 FROM {cells} AS f WHERE {' AND '.join(same)})"
    )
