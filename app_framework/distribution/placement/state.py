"""The state of the placed tables of a node, for health checks and the status of the cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.distribution.copies.cube_copies import CubeCopies
    from app_framework.distribution.forwarding.shared_tables import SharedTables
    from app_framework.distribution.placement.cube import PlacedCube


@dataclass(frozen=True, slots=True)
class PlacementState:
    """The cubes over placed tables in the newest model of a node."""

    placed: Mapping[str, PlacedCube]  # those over divided tables
    copied: Mapping[str, CubeCopies]  # those over whole copies
    shared: SharedTables | None  # the written rows that all nodes must have; None without placement

    def describe(self) -> dict[str, object]:
        """Return the details for the health of the distribution."""
        details: dict[str, object] = {}
        cubes = {name: cube.copies.describe() for name, cube in self.placed.items()}
        cubes |= {name: copies.describe() for name, copies in self.copied.items()}
        if cubes:
            details["placement"] = cubes
        if self.shared and (branches := self.shared.comparison.list_incomplete_branches()):
            details["incompleteBranches"] = branches
        return details

    def list_lost_copies(self) -> list[str]:
        """Return a sentence for each placed table that has lost a copy, and for written rows that nodes lack."""
        by_table = {cube.copies.table: cube.copies.warning for cube in self.placed.values() if cube.copies.faults}
        by_table |= self.shared.log.list_warnings() if self.shared and self.shared.log else {}
        for copies in self.copied.values():
            by_table |= copies.list_warnings()
        written = self.shared.comparison.list_warnings() if self.shared else ()
        stuck = (f"Node {node!r} cannot follow table {table!r}: {why}." for node, table, why in self.list_obstacles())
        return [*by_table.values(), *written, *stuck]

    def list_obstacles(self) -> list[tuple[str, str, str]]:
        """Return the node, the table and the reason for each copy that cannot follow its log without an operator."""
        return [*self.shared.log.list_obstacles()] if self.shared and self.shared.log else []

    def list_unserved(self) -> list[str]:
        """Return a sentence for each logged table that neither this node nor another one can serve."""
        return self.shared.log.list_unserved() if self.shared and self.shared.log else []

    def list_differences(self) -> list[str]:
        """Return a sentence for each whole copy that may give other results."""
        return [*dict.fromkeys(text for copies in self.copied.values() for text in copies.list_differences())]
