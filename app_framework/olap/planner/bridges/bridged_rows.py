"""Rows with the members of levels in a bridge table, such as the tags of an account. It is pure.

A row passes the filters on a bridge if one of its rows there passes all of them. It is joined once with each passing
combination of the members that are shown, and some of these are marked as first. Totals read only the marked ones, so
a row counts once in every total, whatever the aggregation is.
"""

# ruff: noqa: S608 - names and values are quoted

from __future__ import annotations

from collections.abc import Iterable, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.dimension import (
    Condition,
    Join,
    JoinTree,
    Level,
    Membership,
    Path,
    Predicate,
    find_bridged,
    levels_of,
)
from app_framework.olap.planner.bridges.first_marks import is_first_mark, is_marked_per
from app_framework.olap.planner.cells import BaseRows, ConditionWriter, RowSource
from app_framework.olap.planner.measure_levels import MeasuredRows
from app_framework.olap.planner.rule_sql import write_rule
from app_framework.olap.query import In, NotIn

_PASSES = quote("#passes")


class BridgedRows(MeasuredRows):
    """Rows that occur once for each of their members of some levels.

    Args:
        rows: the rows without bridge tables.
        tree: their tables.
        keys: the levels by which the rows are grouped, and the marks that totals need. For other levels in bridge
            tables, a row occurs once.
    """

    def __init__(self, rows: RowSource, tree: JoinTree, keys: Iterable[Level]) -> None:
        super().__init__(rows, {})
        self._tree = tree
        self._keys = [*dict.fromkeys(level for level in keys if level.has_many)]

    def level(self, level: Level) -> str:
        """Return the SQL of a level's member over a row."""
        if not level.has_many:
            return super().level(level)
        column = f"{quote(self._find_bridge(level).alias)}.{self._name_column(level)}"
        return f"coalesce({column}, true)" if is_first_mark(level) else column  # a row without members occurs once

    def select_rows(
        self, joins: Iterable[Path], conditions: Sequence[Condition], where: ConditionWriter
    ) -> tuple[str, list[str]]:
        """Return the SQL after FROM, and that of the conditions."""
        paths = {*joins}
        bridges = self._tree.list_bridges(paths)
        paths = {path for path in paths if not self._tree.list_bridges([path])} | {one.path[:-1] for one in bridges}
        plain = [condition for condition in conditions if not find_bridged([condition])]
        source, tests = self._rows.select_rows(paths, plain, where.over(self._rows))
        for bridge in bridges:
            own = [one for one in conditions if (level := find_bridged([one])) and self._find_bridge(level) == bridge]
            of_rows = [condition for condition in own if not isinstance(condition, Membership)]
            keys = [level for level in self._keys if self._find_bridge(level) == bridge]
            if keys or of_rows:
                source += f"\n{self._join_members(bridge, keys, of_rows)}"
            if of_rows and not any(map(_drops_unmatched, of_rows)):
                unmatched = " AND ".join(write_rule(condition, _NoMembers(self._tree)) for condition in of_rows)
                tests.append(f"coalesce({quote(bridge.alias)}.{_PASSES}, {unmatched})")
            for number, membership in enumerate(one for one in own if isinstance(one, Membership)):
                alias = f"#has {number} {bridge.alias}"
                source += f"\n{self._join_membership(bridge, membership, alias)}"
                tests.append(f"coalesce({quote(alias)}.{_PASSES}, {str(_passes_without_rows(membership)).lower()})")
        return source, tests

    def _find_bridge(self, level: Level) -> Join:
        return self._tree.list_bridges(level.joins)[0]

    def _name_column(self, level: Level) -> str:
        return quote(f"#{'first' if is_first_mark(level) else 'member'} {self._keys.index(level)}")

    def _join_members(self, bridge: Join, keys: Sequence[Level], conditions: Sequence[Condition]) -> str:
        """Write the join with one row for each key and combination of shown members, which says whether it passes."""
        shown = [level for level in keys if not is_first_mark(level)]
        # The values are literals, because the position of this join among the bound values is not known here.
        passes = " AND ".join(write_rule(condition, BaseRows(self._tree)) for condition in conditions) or "true"
        read = [*shown, *(level for condition in conditions for level in levels_of(condition))]
        rows = self._group_rows(bridge, shown, read, f"bool_or(({passes}) IS TRUE)")
        marks = []
        for mark in filter(is_first_mark, keys):
            members = [self._name_column(level) for level in shown if is_marked_per(mark, level)]
            partition = ", ".join([*map(quote, _list_key(bridge)), *members])
            first = f"row_number() OVER (PARTITION BY {partition} ORDER BY {_PASSES} DESC) = 1"
            marks.append(f"{first} AS {self._name_column(mark)}")
        rows = f"SELECT {', '.join(['*', *marks])} FROM ({rows})"
        if any(map(_drops_unmatched, conditions)):
            return f"JOIN ({rows} WHERE {_PASSES}) {self._write_match(bridge, bridge.alias)}"
        return f"LEFT JOIN ({rows}) {self._write_match(bridge, bridge.alias)}"

    def _join_membership(self, bridge: Join, membership: Membership, alias: str) -> str:
        """Write the join with one row for each key, which says whether its members together pass a filter."""
        level = membership.level

        def write_among(members: Iterable[object]) -> str:
            return write_rule(Predicate(level, In(tuple(members))), BaseRows(self._tree))

        required = {*membership.filter.all}
        tests = [f"NOT bool_or(({write_among(membership.filter.none)}) IS TRUE)"]
        if None in required:
            tests.append(f"bool_or({level.sql} IS NULL)")
        if count := len(required - {None}):
            tests.append(
                f"count(DISTINCT CASE WHEN {write_among(membership.filter.all)} THEN {level.sql} END) = {count}"
            )
        rows = self._group_rows(bridge, (), [level], f"({' AND '.join(tests)})")
        return f"LEFT JOIN ({rows}) {self._write_match(bridge, alias)}"

    def _group_rows(self, bridge: Join, shown: Sequence[Level], read: Iterable[Level], passes: str) -> str:
        """Write the query that groups the rows of a bridge by their key and some levels, and tests each group."""
        key = [f"{quote(bridge.alias)}.{quote(column)}" for column in _list_key(bridge)]
        members = [f"{level.sql} AS {self._name_column(level)}" for level in shown]
        joins = self._tree.needed(path for level in read for path in level.joins)
        source = self._tree.from_table(bridge.path, joins)
        groups = ", ".join(dict.fromkeys([*key, *(level.sql for level in shown)]))
        return f"SELECT {', '.join([*key, *members])}, {passes} AS {_PASSES} FROM {source} GROUP BY {groups}"

    def _write_match(self, bridge: Join, alias: str) -> str:
        assert bridge.reference is not None, "only the base table has no reference"
        parent = self._tree.joins[bridge.path[:-1]]
        return f"AS {quote(alias)} ON {bridge.reference.matches(parent.table, parent.alias, bridge.table, alias)}"


class _NoMembers(BaseRows):
    """A row that has no row in a bridge table, and thus the member null."""

    def level(self, level: Level) -> str:
        """Return null in the type of a level."""
        return f"CAST(NULL AS {level.type.sql})"


def _list_key(bridge: Join) -> Sequence[str]:
    """Return the columns of a bridge table by which facts find their rows."""
    assert bridge.reference is not None, "only the base table has no reference"
    return bridge.reference.target_columns


def _drops_unmatched(condition: Condition) -> bool:
    """Return whether a row without members certainly fails a condition, so that an inner join is right."""
    filter_ = condition.filter if isinstance(condition, Predicate) else None
    return isinstance(filter_, In | NotIn) and (None in filter_.members) != isinstance(filter_, In)


def _passes_without_rows(membership: Membership) -> bool:
    """Return whether a fact passes whose only member is null."""
    return {*membership.filter.all} <= {None} and None not in membership.filter.none
