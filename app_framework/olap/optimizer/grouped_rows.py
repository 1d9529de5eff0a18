"""Rows that a statement groups in a first step, before it joins tables or computes totals. It is pure.

Six million sales have 150,000 customers. Adding them up by the key of the customer, and looking up the name once for
each key, is several times as fast as looking it up for each sale. The groups have the name of the base table and its
key columns, so the joins and the levels of the joined tables are written as they are over rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import StatePart
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Condition, JoinTree, Level, Path, levels_of
from app_framework.olap.planner.cells import ConditionWriter, RowSource, indented, select_cells
from app_framework.olap.planner.merged_rows import MergedRows, find_group_state


@dataclass(frozen=True, slots=True)
class FirstGrouping:
    """The first grouping of a cuboid's rows."""

    columns: tuple[str, ...]  # the columns of the base table that refer to the tables that are joined afterwards
    levels: tuple[Level, ...]  # the other levels that the cells need
    measures: tuple[AggregateMeasure, ...]  # the measures of which the groups have the parts
    joined_after: frozenset[Path]  # the tables that are joined with the groups
    tested_after: tuple[Condition, ...]  # the conditions on these tables that are tested on the groups
    parts: tuple[StatePart, ...] = ()  # further parts of the groups


class GroupedRows(MergedRows):
    """The groups of the first step, joined with the remaining tables.

    Args:
        rows: the rows that are grouped.
        tree: their tables.
        grouping: the content of the groups.
    """

    def __init__(self, rows: RowSource, tree: JoinTree, grouping: FirstGrouping) -> None:
        self._rows = rows
        self._tree = tree
        self._grouping = grouping
        self._alias = quote(tree.joins[()].alias)
        self._levels = {level: i for i, level in enumerate(grouping.levels)}
        states = map(find_group_state, grouping.measures)
        sent = [part for state in states if state is not None for part in state.sent]
        parts = dict.fromkeys(part.sql for part in (*sent, *grouping.parts))
        self._parts = {sql: quote(f"#part {i}") for i, sql in enumerate(parts)}

    def level(self, level: Level) -> str:
        """Return the SQL of a level's member over a group."""
        if level not in self._levels:
            return level.sql
        member = f"{self._alias}.{_name_member(self._levels[level])}"
        return f"CAST({member} AS VARCHAR)" if self._rows.code(level) else member

    def code(self, level: Level) -> str:
        """Return the column with the codes of a level, "" if it has none."""
        return f"{self._alias}.{_name_member(self._levels[level])}" if self._rows.code(level) else ""

    def sort_key(self, level: Level, member: str) -> str:
        """Return the SQL of a level's sort key over a group, which is null where `member` is null."""
        if level in self._levels:
            return f"{self._alias}.{_name_sort_key(self._levels[level])}"
        return super().sort_key(level, member)

    def keeps(self, part: StatePart) -> bool:
        """Return whether the groups have a part."""
        return part.sql in self._parts

    def part(self, part: StatePart, condition: str = "") -> str:
        """Return the SQL of a part, merged over the groups that also pass a condition."""
        columns = {sql: f"{self._alias}.{self._parts[sql]}" for sql in (part.sql, part.beside) if sql}
        return part.merged(columns, condition)

    def source(self, joins: Iterable[Path]) -> str:
        """Return the SQL after FROM for the groups of all rows."""
        return self.select_rows(joins, (), ConditionWriter(self))[0]

    def select_rows(
        self, joins: Iterable[Path], conditions: Sequence[Condition], where: ConditionWriter
    ) -> tuple[str, list[str]]:
        """Return the SQL after FROM, which applies most conditions before it groups, and that of the others."""
        grouping = self._grouping
        before = [condition for condition in conditions if condition not in grouping.tested_after]
        groups = f"(\n{indented(self._write_groups(before, where.over(self._rows)))}\n) AS {self._alias}"
        source = self._tree.from_clause(self._tree.needed(grouping.joined_after), groups)
        return source, [where.write(condition) for condition in conditions if condition in grouping.tested_after]

    def _write_groups(self, conditions: Sequence[Condition], where: ConditionWriter) -> str:
        grouping = self._grouping
        rows = self._rows
        columns = [f"{self._alias}.{quote(name)}" for name in grouping.columns]
        columns += [
            f"{rows.code(level) or rows.level(level)} AS {_name_member(i)}" for level, i in self._levels.items()
        ]
        group_by = ", ".join(str(position) for position in range(1, len(columns) + 1))
        columns += [
            f"min({rows.sort_key(level, rows.level(level))}) AS {_name_sort_key(i)}"
            for level, i in self._levels.items()
            if level.order.key
        ]
        columns += [f"{sql} AS {name}" for sql, name in self._parts.items()]
        paths = {path for level in grouping.levels for path in level.joins | level.order.joins}
        paths |= {path for condition in conditions for level in levels_of(condition) for path in level.joins}
        paths |= {path for measure in grouping.measures for path in measure.joins}
        return select_cells(columns, *rows.select_rows(paths, conditions, where), group_by)


def _name_member(position: int) -> str:
    return quote(f"#member {position}")


def _name_sort_key(position: int) -> str:
    return quote(f"#sort key {position}")
