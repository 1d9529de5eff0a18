"""The base of everything that sends the writes through a cube to other nodes."""

from __future__ import annotations

from abc import abstractmethod
from typing import TYPE_CHECKING

from app_framework.distribution.writing.table_write import Caller, TableWrite
from app_framework.olap.base_cube import WriteForwarder

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
    from app_framework.security.principal import Principal


class Forwarder(WriteForwarder):
    """Turns the writes of components and requests into those that nodes send."""

    @abstractmethod
    async def _send_write(self, write: TableWrite, node: str | None) -> CubeCommit:
        """Carry out a write. `QueryCube.insert` describes `node` and the errors."""

    @abstractmethod
    async def _send_branch_change(self, change: BranchChange, caller: Caller | None) -> dict[str, int]:
        """Create or delete a branch, and return its version by node."""

    async def _forward_write(self, write: CubeWrite, body: bytes) -> CubeCommit:
        sent = TableWrite(write.table, write.branch, write.format, body, request_id=write.key)
        return await self._send_write(sent, write.node)

    async def _forward_branch_change(self, change: BranchChange) -> dict[str, int]:
        return await self._send_branch_change(change, None)

    async def _forward_branch_request(self, change: BranchChange, sender: Principal | None) -> dict[str, int]:
        return await self._send_branch_change(change, Caller.of(sender))
