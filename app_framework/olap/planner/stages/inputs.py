"""What the tables of a statement are computed from: its rows, and the work of engines and of Python."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol, Self

from app_framework.olap.model.cube_model import CalculatedMeasure
from app_framework.olap.model.dimension import Condition, JoinTree, Level
from app_framework.olap.planner.cells import RowSource
from app_framework.olap.planner.cuboids import Cuboid


@dataclass(frozen=True, slots=True)
class StatementRows:
    """The rows that the cuboids of a statement are aggregated from."""

    tree: JoinTree  # the tables that they refer to
    facts: Callable[[Cuboid], RowSource]
    source: Callable[[Cuboid], tuple[str, list[str]]]  # writes their SQL, and the conditions on them
    conditions: Callable[[Cuboid], Sequence[Condition]]
    aggregate: AggregateRows | None  # if they are elsewhere


class AggregateRows(Protocol):
    """Aggregates rows that are not in tables of this database."""

    def __call__(self, sql: str, values: Sequence[object]) -> str:
        """Return a query that reads the result of another one from a table."""

    def with_members(self, level: Level, sql: str, values: Sequence[object]) -> Self:
        """Return the same for queries that join the members of a level from a measure, which a query computes."""


class RunFunctions(Protocol):
    """Runs what Python computes. Each method gets a query with its bound values, and keeps the results in a table."""

    def __call__(self, text: str, parameters: Sequence[object], measures: Sequence[CalculatedMeasure]) -> str:
        """Return a table with the cells of a query and the measures of Python functions."""

    def cells(self, text: str, parameters: Sequence[object]) -> str:
        """Return a table with the cells of a query, which several statements read."""

    def union_sizes(self, text: str, parameters: Sequence[object]) -> str:
        """Return a table with the number of values in each window, from the cells with a bitmap each."""


def aggregated(cells: str, parameters: list[object], first: int, aggregate: AggregateRows | None) -> str:
    """Return the query for cells, or the one that reads them if the rows are elsewhere.

    Args:
        cells: the query.
        parameters: the bound values of the statement.
        first: the position of the first value of the query.
        aggregate: aggregates the rows elsewhere.
    """
    if aggregate is None:
        return cells
    own = parameters[first:]
    del parameters[first:]
    return aggregate(cells, own)
