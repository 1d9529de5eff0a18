"""Hierarchies among the levels of a table, such as region, state, postal code."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework.inference.profile import ColumnProfile, Reader, TableProfile, sample
from app_framework.inference.roles import ColumnRole, Use

ROWS_PER_MEMBER_MIN = 5
"""The fewest rows per member that prove anything. With one row each, every column would be above every other."""
LEVELS_MAX = 60
"""The most levels that are compared with each other."""

Hierarchy = tuple[ColumnRole, ...]


def find_hierarchies(reader: Reader, table: TableProfile, levels: Sequence[ColumnRole]) -> list[Hierarchy]:
    """Return every level in one hierarchy, coarse to fine. Hierarchies are in the order of their first columns.

    One level is above another if each member below has exactly one above, and if it has at most half as many members.
    """
    above = _find_levels_above(reader, table, levels[:LEVELS_MAX])
    found: list[Hierarchy] = []
    used: set[str] = set()
    for finest in sorted(levels, key=lambda level: -level.column.distinct):
        if finest.column.name in used:
            continue
        hierarchy = [finest]
        while free := [level for level in above.get(hierarchy[0].column.name, ()) if level.column.name not in used]:
            hierarchy.insert(0, max(free, key=lambda level: level.column.distinct))
        used |= {level.column.name for level in hierarchy}
        found.append(tuple(hierarchy))
    order = list(table.columns)
    return sorted(found, key=lambda hierarchy: min(order.index(level.column.name) for level in hierarchy))


def _find_levels_above(
    reader: Reader, table: TableProfile, levels: Sequence[ColumnRole]
) -> Mapping[str, list[ColumnRole]]:
    """Return the levels above each level. A sample rejects most pairs, and all rows confirm the others."""
    groups = [level for level in levels if level.role is Use.LEVEL and level.column.distinct > 1]
    above: dict[str, list[ColumnRole]] = {}
    for fine in levels:
        column = fine.column
        coarse = [group for group in groups if 2 * group.column.distinct <= column.distinct]
        if column.distinct * ROWS_PER_MEMBER_MIN > table.rows:
            continue
        some = sample(table.name, table.rows)
        for source in dict.fromkeys((some, quote(table.name))):
            if coarse:
                determined = _find_determined_columns(reader, source, column, (group.column for group in coarse))
                coarse = [group for group in coarse if group.column.name in determined]
        above[column.name] = coarse
    return above


def _find_determined_columns(
    reader: Reader, source: str, fine: ColumnProfile, coarse: Iterable[ColumnProfile]
) -> set[str]:
    """Return the columns that have a single value, or none, for each value of `fine`."""
    names = [column.name for column in coarse]
    single = ", ".join(
        f"min({name}) IS NOT DISTINCT FROM max({name}) AND count({name}) IN (0, count(*)) AS {name}"
        for name in map(quote, names)
    )
    groups = f"SELECT {single} FROM {source} WHERE {quote(fine.name)} IS NOT NULL GROUP BY {quote(fine.name)}"
    found = reader.rows(f"SELECT {', '.join(f'bool_and({quote(name)})' for name in names)} FROM ({groups})")[0]
    return {name for name, is_single in zip(names, found, strict=True) if is_single}
