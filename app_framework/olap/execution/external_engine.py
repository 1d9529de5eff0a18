"""The interface to engines that have the rows of cubes.

An engine aggregates its rows to cells. The database of this node has the same tables without rows. It computes
everything else from the cells: formulas, shares, ranks, conditions on measures, order and limit.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.stream import RowStream
    from app_framework.database.model.model_constraint import ModelConstraint
    from app_framework.database.model.schema import TableSchema
    from app_framework.olap.calendars.membership import CalendarRoles
    from app_framework.olap.execution.drillthrough import CellRowInput
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.planner.stages.inputs import AggregateRows


class OutsideRows(ABC):
    """The rows of one cube.

    Attributes:
        engine: the name of the engine.
        reads_bridges: whether it computes hierarchies with `through`.
    """

    engine: str
    reads_bridges: bool = False

    @property
    @abstractmethod
    def version(self) -> int:
        """A number that changes when results are outdated."""

    @abstractmethod
    def sharing_snapshot(self, cursor: Cursor, model: CubeModel) -> AbstractContextManager[object]:
        """Return a block in which all statements for a cursor see the same rows, if the engine has snapshots.

        If the model is that of a restricted user, errors of the block say nothing about the engine's address or role.
        """

    @abstractmethod
    def aggregating(self, cursor: Cursor, timeout_s: float, model: CubeModel) -> AbstractContextManager[AggregateRows]:
        """Return a function that aggregates rows for one result.

        Args:
            cursor: receives the cells, until the context ends.
            timeout_s: the time for all queries together.
            model: the model of the cube, with the levels that the query defines.
        """

    @abstractmethod
    def survey_calendars(self, cursor: Cursor, model: CubeModel, roles: CalendarRoles) -> CalendarRoles:
        """Return the roles of the levels for the present rows, given those that the start has found without rows."""

    @abstractmethod
    def reading(self, stream: RowStream, model: CubeModel, cell: QueryPlan) -> CellRowInput:
        """Return what reads the rows of a cell. It is closed with the stream."""

    @abstractmethod
    def copying_tree(
        self, cursor: Cursor, model: CubeModel, table: str, columns: Sequence[str], timeout_s: float
    ) -> AbstractContextManager[str]:
        """Return a block with a query that gives a cursor some columns of the table of a tree."""


class OutsideTables(ABC):
    """Knows which tables are in engines.

    Attributes:
        promises: refuse rows for them in the database of this node, where no cube would find them.
    """

    promises: frozenset[ModelConstraint]

    @abstractmethod
    def rows_of(self, model: CubeModel, schemas: Mapping[str, TableSchema]) -> OutsideRows | None:
        """Return the rows of a cube, None if they are on this node. `schemas` has all tables of the node.

        Raises:
            ModelError: only some of its tables are in an engine, or the engine cannot compute a level or measure.
        """
