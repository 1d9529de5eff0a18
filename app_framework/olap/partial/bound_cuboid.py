"""The cuboids of a partial query, bound to the model of a data cube."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from app_framework.olap.model.aggregation import PartialState
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Condition, JoinTree, Level, Path, levels_of
from app_framework.olap.model.tree import NodeNames
from app_framework.olap.optimizer.scan import Scan

Context = tuple[Condition, ...]


@dataclass(frozen=True, slots=True)
class BoundCell:
    """A measure under additional conditions, with its partial state."""

    measure: AggregateMeasure
    context: int
    state: PartialState


@dataclass(frozen=True, slots=True)
class BoundCuboid:
    """A cuboid with levels, measures and members instead of names and JSON values."""

    levels: tuple[Level, ...]
    where: Context
    contexts: tuple[Context, ...]
    cells: tuple[BoundCell, ...]
    members: bool = False
    time_zone: str = ""
    order: tuple[tuple[str, bool], ...] = ()
    limit: int | None = None
    node_names: Mapping[str, NodeNames] = field(default_factory=dict, hash=False)

    @property
    def joins(self) -> frozenset[Path]:
        """The paths of the tables that the cuboid reads."""
        paths = {path for level in self.levels for path in level.joins | level.order.joins}
        paths |= {path for cell in self.cells for path in cell.measure.joins}
        conditions = (condition for context in (self.where, *self.contexts) for condition in context)
        return frozenset(
            paths | {path for condition in conditions for level in levels_of(condition) for path in level.joins}
        )

    def find_scan(self, tree: JoinTree) -> Scan:
        """Return what the cuboid needs from the rows of some tables."""
        measures = tuple(cell.measure for cell in self.cells)
        contexts = tuple(condition for context in self.contexts for condition in context)
        return Scan(
            tree, self.levels, self.where, measures, contexts, needs_rows=self.members, time_zone=self.time_zone
        )
