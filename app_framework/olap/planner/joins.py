"""The joins with which one table of a statement reads other cells.

Planning a join costs the engine more than running it on a few thousand cells. So measures that read the same cell, such
as 30 measures of last year, share one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from app_framework._internal.tabular.quoting import quote

WriteJoin = Callable[[str, Sequence[str]], str]
"""Writes a join, given its alias and the columns that it aggregates."""


class SharedJoins:
    """Collects the joins of a table, and keeps one of those that differ only in their alias.

    Args:
        read: is called with each table that a join reads, once for each join.
    """

    def __init__(self, read: Callable[[str], object]) -> None:
        self._read = read
        self._joins: dict[str, _Join] = {}

    def add(self, write: Callable[[str], str], *tables: str) -> str:
        """Add a join with some tables unless it exists, and return its alias. `write` gets an alias."""
        return self._find(lambda alias, _: write(alias), tables).alias

    def add_aggregate(self, write: WriteJoin, table: str, aggregate: str) -> str:
        """Add an aggregate to the join that groups the cells of a table in some way, and return its value."""
        join = self._find(write, [table])
        column = join.columns.setdefault(aggregate, name_value(len(join.columns)))
        return f"{join.alias}.{column}"

    def write(self) -> list[str]:
        """Return the SQL of each join."""
        return [
            join.write(join.alias, [f"{sql} AS {name}" for sql, name in join.columns.items()])
            for join in self._joins.values()
        ]

    def _find(self, write: WriteJoin, tables: Sequence[str]) -> _Join:
        text = write("j", ())
        if text not in self._joins:
            self._joins[text] = _Join(f"j{len(self._joins) + 1}", write)
            for table in tables:
                self._read(table)
        return self._joins[text]


@dataclass(frozen=True, slots=True)
class _Join:
    alias: str
    write: WriteJoin
    columns: dict[str, str] = field(default_factory=dict)  # the names of its aggregates, by their SQL


def name_value(position: int) -> str:
    """Return the quoted name of a column that a joined table has for a measure."""
    return quote(f"#value {position + 1}")
