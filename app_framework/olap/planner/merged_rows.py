"""Row sources whose rows are groups, so that measures are merged from partial states."""

from __future__ import annotations

from abc import abstractmethod

from app_framework.olap.model.aggregation import BitmapPart, PartialState, StatePart
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.planner.cells import RowSource


class MergedRows(RowSource):
    """Groups of rows with the parts of measures, as the row source of a query."""

    @abstractmethod
    def keeps(self, part: StatePart) -> bool:
        """Return whether the groups have a part."""

    @abstractmethod
    def part(self, part: StatePart, condition: str = "") -> str:
        """Return the SQL of a part, merged over the groups that also pass a condition."""

    def of_members(self, measure: AggregateMeasure) -> AggregateMeasure:
        """Return a measure without parts over the values by which the rows are grouped, by default the same columns."""
        return measure

    def measure(self, measure: AggregateMeasure) -> str:
        """Return the SQL of a measure over its merged parts."""
        return self.filtered(measure, "")[0]

    def filtered(self, measure: AggregateMeasure, condition: str) -> tuple[str, int]:
        """Return the SQL of a measure over the groups that also pass a condition, and how often that is in the SQL."""
        state = find_group_state(measure)
        if state is None or not all(map(self.keeps, state.sent)):
            of_members = self.of_members(measure)
            return of_members.filtered(condition) if condition else (of_members.sql, 0)
        merged = [self.part(part, condition) for part in state.sent]
        times = sum(state.answer.count(f"{{{i}}}") for i in range(len(merged)))
        return state.answer.format(*merged), times

    def parts(self, measure: AggregateMeasure, condition: str) -> tuple[PartialState, list[str]]:
        """Return the partial state of a measure, and the SQL of its parts over the groups that pass a condition."""
        state = find_group_state(measure)
        if state is None or not all(map(self.keeps, state.sent)):
            return self.of_members(measure).parts_of_rows(condition)
        return state, [self.part(part, condition) for part in state.sent]


def find_group_state(measure: AggregateMeasure) -> PartialState | None:
    """Return the partial state that groups within a statement may have: a stored one, or a bitmap."""
    return measure.state if count_bitmap_bytes(measure) else measure.stored_state


def count_bitmap_bytes(measure: AggregateMeasure) -> int:
    """Return the size of the bitmap that a measure has in each group, 0 if it has none."""
    state = measure.state
    return sum(part.size for part in state.parts if isinstance(part, BitmapPart)) if state else 0
