"""The names and values of the columns of cells, on which all stages agree."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Iterable

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import COUNTS
from app_framework.olap.model.calculation import Filtered
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, FormulaMeasure, Measure
from app_framework.olap.model.dimension import Condition
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, CuboidView


class CellColumns:
    """The columns of the cells of one plan."""

    def __init__(self, plan: CalculationPlan) -> None:
        self._plan = plan
        self._contexts = {context: i for i, context in enumerate(plan.contexts)}

    def name_column(self, context: tuple[Condition, ...], name: str) -> str:
        """Return the column of an aggregate under some further conditions."""
        return f"#{self._contexts[context]} {name}" if context else name

    def list_counts(self, cuboid: Cuboid) -> list[str]:
        """Return the columns of the counts of a cuboid, which are 0 in cells without rows."""
        needs = self._plan.needs(cuboid)
        counts = (key for key, measure in needs.aggregates.items() if measure.kind in COUNTS)
        return [self.name_column(*key) for key in counts if key in needs.answered]

    def blank_zero(self, view: CuboidView, measure: Measure, sql: str, table: str = "") -> str:
        """Write a value that is null instead of 0 where foreign levels leave its measure nothing to read."""
        may_count = measure.type.numeric and not isinstance(measure, FormulaMeasure)
        if not may_count or not (groupings := self._plan.list_excluded(view, measure.name)):
            return sql
        return f"nullif({sql}, CASE WHEN {table}{quote(GROUPING)} IN ({write_numbers(groupings)}) THEN 0 END)"

    def find_filtered_column(self, view: CuboidView, measure: FormulaMeasure | CalculatedMeasure) -> str:
        """Return the column of the cells for a filter over an aggregate, or "" for other measures."""
        if not isinstance(measure, CalculatedMeasure) or not isinstance(measure.calculation, Filtered):
            return ""
        of = self._plan.measure(measure.calculation.of)
        inner = view.of(measure.calculation).context
        return self.name_column(inner, of.name) if isinstance(of, AggregateMeasure) else ""

    def list_groupings(self, view: CuboidView) -> list[int]:
        """Return the groupings of the cells of a view, in order."""
        return sorted(self._plan.needs(view.cuboid).groupings)

    def select_groupings(self, cuboid: Cuboid, cells: str) -> str:
        """Write those cells of another table that have the groupings of a cuboid."""
        return (
            f"(SELECT * FROM {cells} WHERE {quote(GROUPING)} IN ({write_numbers(self._plan.needs(cuboid).groupings)}))"
        )


def name_part(place: int, column: str) -> str:
    """Return the column with one part of the partial state of another column."""
    return f"#part {place} {column}"


def write_numbers(groupings: Iterable[int]) -> str:
    """Write some groupings as the items of a list."""
    return ", ".join(map(str, sorted(groupings)))
