"""Rows with the members of levels that a query computes: levels from measures, and those of `computed_levels`.

The members of a level from a measure are the values that the measure has for each member of other levels.

With ``orders_made: {per: [customer], of: orders}``, customers are grouped by their number of orders. A query computes
these values first, in a table with one row for each customer, over the rows that pass its other filters. The rows of a
cuboid are then joined with this table, whether they are single rows or groups of an aggregate.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import PartialState
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Condition, Level, Path, table_of
from app_framework.olap.planner.cells import RowSource


def key_of(position: int) -> str:
    """Return the column of a level by whose members the table is computed, as SQL."""
    return quote(f"#key {position + 1}")


class MeasuredRows(RowSource):
    """Rows with the members of levels that a query computes, and joined with those of levels from measures.

    Args:
        rows: the rows, or groups of them.
        levels: the joined levels, each with those that its table has as keys.
    """

    def __init__(self, rows: RowSource, levels: Mapping[Level, Sequence[Level]]) -> None:
        self.grouping = rows.grouping
        self._rows = rows
        self._levels = levels

    def level(self, level: Level) -> str:
        """Return the SQL of a level's member over a row."""
        if level.computed is not None:
            return self._rows.rewrite_member(level.computed.over(self.level))
        return level.sql if level in self._levels else self._rows.level(level)

    def write_compared(self, level: Level) -> str:
        """Return the SQL of a level's member for a comparison with constants."""
        if level.computed is not None:
            return level.computed.over(self.write_compared)
        return level.sql if level in self._levels else self._rows.write_compared(level)

    def rule_sql(self) -> str:
        """Return the SQL that tests whether the user may read a row."""
        return self._rows.rule_sql()

    def can_fail(self, level: Level) -> bool:
        """Return whether a level fails for some values."""
        return self._rows.can_fail(level)

    def sort_key(self, level: Level, member: str) -> str:
        """Return the SQL of a level's sort key over a row. Levels from measures have none."""
        return self._rows.sort_key(level, member)

    def measure(self, measure: AggregateMeasure) -> str:
        """Return the SQL of a measure over the rows of a cell."""
        return self._rows.measure(measure)

    def filtered(self, measure: AggregateMeasure, condition: str) -> tuple[str, int]:
        """Return the SQL of a measure over the rows that also pass a condition, and how often that is in the SQL."""
        return self._rows.filtered(measure, condition)

    def parts(self, measure: AggregateMeasure, condition: str) -> tuple[PartialState, list[str]]:
        """Return the partial state of a measure, and the SQL of its parts over the rows that also pass a condition."""
        return self._rows.parts(measure, condition)

    def parts_within(
        self, measure: AggregateMeasure, context: Sequence[Condition]
    ) -> tuple[PartialState, list[str]] | None:
        """Return the same under conditions if the source stores the parts separately, else None."""
        return self._rows.parts_within(measure, context)

    def within(self, measure: AggregateMeasure, context: Sequence[Condition]) -> str | None:
        """Return the SQL of a measure under conditions if the source stores it separately, else None."""
        return self._rows.within(measure, context)

    def element(self, measure: AggregateMeasure, element: str) -> str:
        """Return the SQL that aggregates the elements at one position of arrays."""
        return self._rows.element(measure, element)

    def source(self, joins: Iterable[Path]) -> str:
        """Return the SQL after FROM. Each row has one row in the table of a level, or none."""
        paths = {path for keys in self._levels.values() for key in keys for path in key.joins}
        lines = [self._rows.source({*joins, *paths})]
        for level, keys in self._levels.items():
            table = table_of(level.full_name)
            same = [f"{table}.{key_of(i)} IS NOT DISTINCT FROM {self._rows.level(key)}" for i, key in enumerate(keys)]
            lines.append(f"LEFT JOIN {table} ON {' AND '.join(same)}")
        return "\n".join(lines)

    def __str__(self) -> str:
        return str(self._rows)
