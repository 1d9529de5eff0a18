"""Aggregates of levels, such as `max(day)`, computed from members and the number of their rows."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from app_framework._internal.tabular.quoting import names, quote
from app_framework.sql_endpoint.translation.cube_reads import CubeRead, LevelRead

ROWS = "rows of the cube"
"""The column with the number of rows behind each member of an aggregated level."""

ARGUMENT = "argument"
"""The column with the members of an aggregated level."""

OF_MEMBERS = ("min", "max", "bool_and", "bool_or", "bit_and", "bit_or", "any_value")
"""The aggregates for which it does not matter how often a value occurs."""
_WEIGHTED = ("count", "sum", "avg")
OF_ROWS = (
    *("stddev", "stddev_samp", "stddev_pop", "variance", "var_samp", "var_pop", "quantile_cont", "quantile_disc"),
)
"""The aggregates for which each member is repeated as often as it has rows."""
OF_LEVELS = (*OF_MEMBERS, *_WEIGHTED, *OF_ROWS)


def write_aggregates(read: CubeRead, main: str, members: Sequence[str]) -> str:
    """Return the SQL of the groups with their measures and the aggregates of levels.

    Args:
        read: what is read of the cube.
        main: the table with all groups, and their measures.
        members: for each aggregated level, the table with its members in each group.
    """
    groups = names(read.groups)
    joined = f"{quote(main)} AS groups"
    for number, (level, table) in enumerate(zip(read.levels, members, strict=True)):
        by = f" GROUP BY {groups}" if groups else ""
        columns = f"{groups}, {_write_aggregate(level)}" if groups else _write_aggregate(level)
        same = [f"groups.{quote(name)} IS NOT DISTINCT FROM own{number}.{quote(name)}" for name in read.groups]
        repeated = f", range({quote(ROWS)})" if level.function in OF_ROWS and not level.distinct else ""
        own = f"(SELECT {columns} FROM {quote(table)}{repeated}{by}) AS own{number}"  # noqa: S608 - names are quoted
        joined += f" LEFT JOIN {own} ON {' AND '.join(same) or 'true'}"
    shown: Iterable[str] = [
        *(f"groups.{quote(name)}" for name in read.groups),
        *(quote(measure.column) for measure in read.measures),
        # a group without such rows has none of them, not an unknown number
        *(f"coalesce({column}, 0) AS {column}" if of == "count" else column for column, of in _columns(read)),
    ]
    return f"SELECT {', '.join(shown)} FROM {joined}"  # noqa: S608 - names are quoted


def _columns(read: CubeRead) -> list[tuple[str, str]]:
    return [(quote(level.column), level.function) for level in read.levels]


def _write_aggregate(level: LevelRead) -> str:
    """Return the SQL of an aggregate over the members of a level, each with its number of rows."""
    value = quote(ARGUMENT)
    rows = quote(ROWS)
    sql = f"{level.function}({value}{'' if level.fraction is None else f', {level.fraction!r}'})"
    if level.function in _WEIGHTED and not level.distinct:
        count = f"sum({rows}) FILTER (WHERE {value} IS NOT NULL)"
        total = f"sum({value} * {rows})"
        sql = {"count": f"CAST({count} AS BIGINT)", "sum": total, "avg": f"{total} / CAST({count} AS DOUBLE)"}[
            level.function
        ]
    return f"{sql} AS {quote(level.column)}"
