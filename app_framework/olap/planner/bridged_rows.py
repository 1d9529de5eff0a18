"""Rows with the members of a level in a bridge table, such as the tags of an account. It is pure.

A row passes a filter if one of its members does. It is joined once with each passing member, and one of these is marked
as its first. Cells that roll up the level read only the first, so a row counts once in every total, whatever the
aggregation is.
"""

# ruff: noqa: S608 - names and values are quoted

from __future__ import annotations

from collections.abc import Iterable, Sequence

from app_framework.database.model.quoting import names, quote
from app_framework.olap.model.dimension import (
    Condition,
    Join,
    JoinTree,
    Level,
    Path,
    Predicate,
    find_bridged,
    levels_of,
)
from app_framework.olap.planner.cells import BaseRows, ConditionWriter, RowSource, is_first_mark
from app_framework.olap.planner.measure_levels import MeasuredRows
from app_framework.olap.planner.rule_sql import write_rule
from app_framework.olap.query import In, NotIn

_PASSES = quote("#passes")
_FIRST = quote("#first")


class BridgedRows(MeasuredRows):
    """Rows that occur once for each of their members of some levels.

    Args:
        rows: the rows without bridge tables.
        tree: their tables.
        keys: the levels by which the rows are grouped. For other levels in bridge tables, a row occurs once.
    """

    def __init__(self, rows: RowSource, tree: JoinTree, keys: Iterable[Level]) -> None:
        super().__init__(rows, {})
        self._tree = tree
        self._shown = [level for level in keys if level.has_many and not is_first_mark(level)]

    def level(self, level: Level) -> str:
        """Return the SQL of a level's member over a row."""
        if is_first_mark(level):  # a row without members occurs once
            return f"coalesce({quote(self._tree.joins[min(level.joins)].alias)}.{_FIRST}, true)"
        return super().level(level)

    def select_rows(
        self, joins: Iterable[Path], conditions: Sequence[Condition], where: ConditionWriter
    ) -> tuple[str, list[str]]:
        """Return the SQL after FROM, and that of the conditions."""
        paths = {*joins}
        bridges = [join for path, join in self._tree.joins.items() if join.is_bridge and path in paths]
        paths = {path for path in paths if not self._tree.joins[path].is_bridge} | {one.path[:-1] for one in bridges}
        plain = [condition for condition in conditions if not find_bridged([condition])]
        source, tests = self._rows.select_rows(paths, plain, where.over(self._rows))
        for bridge in bridges:
            own = [one for one in conditions if any(bridge.path in level.joins for level in levels_of(one))]
            source += f"\n{self._write_join(bridge, own)}"
            if own and not any(map(_drops_unmatched, own)):
                unmatched = " AND ".join(write_rule(condition, _NoMembers(self._tree)) for condition in own)
                tests.append(f"coalesce({quote(bridge.alias)}.{_PASSES}, {unmatched})")
        return source, tests

    def _write_join(self, bridge: Join, conditions: Sequence[Condition]) -> str:
        """Write the join that has one row for each key and shown member, which says whether it passes."""
        tree = self._tree
        assert bridge.reference is not None, "only the base table has no reference"
        alias = quote(bridge.alias)
        key = names(bridge.reference.target_columns)
        members = {name for level in self._shown if bridge.path in level.joins for name in _list_columns(level)}
        columns = names(dict.fromkeys([*bridge.reference.target_columns, *members]))
        # The values are literals, because the position of this join among the bound values is not known here.
        passes = " AND ".join(write_rule(condition, BaseRows(tree)) for condition in conditions) or "true"
        source = f"{tree.source(bridge.table.name)} AS {alias}"
        rows = f"SELECT {columns}, bool_or(({passes}) IS TRUE) AS {_PASSES} FROM {source} GROUP BY ALL"
        first = f"row_number() OVER (PARTITION BY {key} ORDER BY {_PASSES} DESC) = 1" if members else "true"
        rows = f"SELECT *, {first} AS {_FIRST} FROM ({rows})"
        parent = tree.joins[bridge.path[:-1]]
        same = bridge.reference.matches(parent.table, parent.alias, bridge.table, bridge.alias)
        if any(map(_drops_unmatched, conditions)):
            return f"JOIN ({rows} WHERE {_PASSES}) AS {alias} ON {same}"
        return f"LEFT JOIN ({rows}) AS {alias} ON {same}"


class _NoMembers(BaseRows):
    """A row that has no row in a bridge table, and thus the member null."""

    def level(self, level: Level) -> str:
        """Return null in the type of a level."""
        return f"CAST(NULL AS {level.type.sql})"


def _list_columns(level: Level) -> list[str]:
    return [name[1] for name in level.expression.names if isinstance(name, tuple)]


def _drops_unmatched(condition: Condition) -> bool:
    """Return whether a row without members certainly fails a condition, so that an inner join is right."""
    filter_ = condition.filter if isinstance(condition, Predicate) else None
    return isinstance(filter_, In | NotIn) and (None in filter_.members) != isinstance(filter_, In)
