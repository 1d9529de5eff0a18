"""Chooses the way of a write through a query cube."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.database.errors import WriteRefusedError
from app_framework.distribution.forwarding.branch_writer import BranchWriter, await_announcements
from app_framework.distribution.forwarding.cube_writer import CubeWriter
from app_framework.distribution.forwarding.shared_tables import SharedTables, SharedWriter

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange, CubeCommit
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.protocol.table_write import Caller, TableWrite


@dataclass(frozen=True, slots=True)
class QueryCubeWriter:
    """Writes through a query cube over declared data cubes, over divided rows, or over the cubes of its own node."""

    registry: DataCubeRegistry
    shared: SharedTables | None  # None without a placement, and over declared data cubes
    list_tables: Callable[[], Collection[str]]  # returns those that the cube has on this node

    async def write(self, write: TableWrite, node: str | None) -> CubeCommit:
        """Carry out a write. `QueryCube.insert` describes `node` and the errors."""
        registry = self.registry
        shared = self.shared
        if shared is None or registry.is_restricted:
            return await CubeWriter(registry).write(write, node)
        if not self._is_divided:
            return await SharedWriter(shared, self.list_tables()).write(write, node)
        async with shared.changing(write.branch, needs_all=False):  # the writer checks the nodes that it needs
            return await CubeWriter(registry).write(write, node)

    async def change_branch(self, change: BranchChange, caller: Caller | None) -> dict[str, int]:
        """Create or delete a branch, and return its version by node."""
        registry = self.registry
        shared = self.shared
        if shared is None or registry.is_restricted:
            return await BranchWriter(registry, change, caller).run()
        if not self._is_divided:
            return await SharedWriter(shared, self.list_tables()).change_branch(change, caller)
        if shared.access and (versions := await shared.access.change_branch(change, caller)):
            await await_announcements(registry, change, versions)
            return versions
        async with shared.changing(change.name, needs_all=False):
            return await BranchWriter(registry, change, caller, shared.list_frozen(self.list_tables())).run()

    async def accept(self, cube: str, node: str) -> None:
        """Accept the present rows of a node. `QueryCube.accept` describes the errors."""
        registry = self.registry
        if registry.is_restricted:
            raise WriteRefusedError(
                "Cube rules show you only a part of this cube, so you cannot decide this.", "FORBIDDEN"
            )
        running = [announced.id for id_, announced in registry.announced.items() if registry.is_heard(id_)]
        nodes = sorted({data_cube.node for data_cube in running})
        if node not in nodes:
            text = f"Node {node!r} has no running data cube of {cube!r}. These have: {', '.join(nodes) or 'none'}."
            raise WriteRefusedError(text, "CONFLICT")
        for data_cube in running:
            if data_cube.node == node:
                await registry.writes.accept(data_cube)

    @property
    def _is_divided(self) -> bool:
        return self.registry.view.topology.gate.placement is not None
