"""Estimates of the numbers of rows and members of a cube. They decide whether a rewrite pays, never an answer."""

# ruff: noqa: S608 - the expressions come from the model

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import prod
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework.database.model.quoting import quote
from app_framework.olap.model.dimension import JoinTree, Level, place_of

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor

LARGE_FROM = 100_000
"""The number of rows from which reading them takes longer than running a few more statements."""
COUNTS_KEPT = 1_000

Levels = frozenset[Level]


class MemberCounts:
    """Counts the rows and members of one cube in the newest version. Members are counted again when the rows double.

    Args:
        tree: the tables of the cube, with all their rows.
        database: has the rows.
    """

    def __init__(self, tree: JoinTree, database: Database) -> None:
        self._tree = tree
        self._database = database
        self._rows = (-1, 0)  # the last change of the base table, and its number of rows
        self._members = RecentValues[Levels, tuple[int, int]](COUNTS_KEPT)  # each with the number of rows at that time

    @property
    def is_known_small(self) -> bool:
        """Whether the present rows were counted, and are too few for rewrites with several statements."""
        changed, rows = self._rows
        return rows < LARGE_FROM and changed == self._database.changes(self._tree.base.name).last

    def is_large(self, cursor: Cursor) -> bool:
        """Return whether there are enough rows for rewrites with several statements."""
        return self._count_rows(cursor) >= LARGE_FROM

    def estimate(self, cursor: Cursor, wanted: Iterable[Levels]) -> Callable[[Levels], int]:
        """Return a function that estimates the number of groups for the wanted levels, and for unions of them."""
        rows = self._count_rows(cursor)
        paths = {path for levels in wanted for path in _by_hierarchy(levels)}
        paths |= {frozenset([level]) for path in paths for level in path}
        known = {path: kept[0] for path in paths if (kept := self._members.get(path)) and rows <= 2 * kept[1]}
        if missing := [*paths - known.keys()]:
            counts = [f"approx_count_distinct(hash({', '.join(level.sql for level in path)}))" for path in missing]
            joins = self._tree.needed(join for path in missing for level in path for join in level.joins)
            (found,) = cursor.rows(f"SELECT {', '.join(counts)} FROM {self._tree.from_clause(joins)}")
            for path, count in zip(missing, found, strict=True):
                known[path], _ = self._members.keep(path, (int(str(count)), rows))

        def count_groups(levels: Levels) -> int:
            return prod(
                known.get(path) or prod(known[frozenset([level])] for level in path) for path in _by_hierarchy(levels)
            )

        return count_groups

    def forget(self) -> None:
        """Count the members again when they are needed, because an estimate was far too low."""
        self._members.clear()

    def _count_rows(self, cursor: Cursor) -> int:
        name = self._tree.base.name
        if (changed := self._database.changes(name).last) != self._rows[0]:
            self._rows = changed, cursor.count(f"SELECT count(*) FROM {quote(name)}")
        return self._rows[1]


def _by_hierarchy(levels: Levels) -> set[Levels]:
    """Split levels by their hierarchies. A day has one month, so together they have no more members than the day."""
    return {frozenset(other for other in levels if place_of(other) == place_of(level)) for level in levels}
