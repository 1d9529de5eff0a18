"""Aggregates of levels, such as `max(day)`, computed from members and the number of their rows."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from app_framework.database.model.quoting import names, quote
from app_framework.sql_endpoint.translation.cube_reads import CubeRead, LevelRead

ROWS = "rows of the cube"
"""The column with the number of rows behind each member of an aggregated level."""

ARGUMENT = "argument"
"""The column with the members of an aggregated level."""


def write_aggregates(read: CubeRead, main: str, members: Sequence[str]) -> str:
    """Return the SQL of the groups with their measures and the aggregates of levels.

    Args:
        read: what is read of the cube.
        main: the table with all groups, and their measures.
        members: for each aggregated level, the table with its members in each group.
    """
    groups, joined = names(read.groups), f"{quote(main)} AS groups"
    for number, (each, table) in enumerate(zip(read.levels, members, strict=True)):
        by = f" GROUP BY {groups}" if groups else ""
        columns = f"{groups}, {_aggregate(each)}" if groups else _aggregate(each)
        same = [f"groups.{quote(name)} IS NOT DISTINCT FROM own{number}.{quote(name)}" for name in read.groups]
        own = f"(SELECT {columns} FROM {quote(table)}{by}) AS own{number}"  # noqa: S608 - names are quoted
        joined += f" LEFT JOIN {own} ON {' AND '.join(same) or 'true'}"
    shown: Iterable[str] = [
        *(f"groups.{quote(name)}" for name in read.groups),
        *(quote(each.column) for each in read.measures),
        # a group without such rows has none of them, not an unknown number
        *(f"coalesce({each}, 0) AS {each}" if of == "count" else each for each, of in _columns(read)),
    ]
    return f"SELECT {', '.join(shown)} FROM {joined}"  # noqa: S608 - names are quoted


def _columns(read: CubeRead) -> list[tuple[str, str]]:
    return [(quote(each.column), each.function) for each in read.levels]


def _aggregate(level: LevelRead) -> str:
    """Return the SQL of an aggregate over the members of a level, each with its number of rows."""
    value, rows = quote(ARGUMENT), quote(ROWS)
    sql = {
        "min": f"min({value})",
        "max": f"max({value})",
        "count": f"coalesce(CAST(sum({rows}) FILTER (WHERE {value} IS NOT NULL) AS BIGINT), 0)",
        "sum": f"sum({value} * {rows})",
        "avg": f"sum({value} * {rows}) / CAST(sum({rows}) FILTER (WHERE {value} IS NOT NULL) AS DOUBLE)",
    }
    if level.distinct:
        sql |= {"count": f"count({value})", "sum": f"sum({value})", "avg": f"avg({value})"}
    return f"{sql[level.function]} AS {quote(level.column)}"
