"""The way of a write through a cube to the writer that sends it to other nodes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, override

from app_framework.distribution.protocol.table_write import Caller, TableWrite
from app_framework.olap.interfaces import WriteForwarder

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
    from app_framework.security.changes import Author


@dataclass(frozen=True)
class Forwarder(WriteForwarder):
    """Turns the writes of components and requests into those that nodes send."""

    send_write: Callable[[TableWrite, str | None], Awaitable[CubeCommit]]
    """Carries out a write, optionally on one node. `QueryCube.insert` describes that and the errors."""
    send_branch_change: Callable[[BranchChange, Caller | None], Awaitable[dict[str, int]]]
    """Creates or deletes a branch, and returns its version by node."""

    @override
    async def forward_write(self, write: CubeWrite, body: bytes, author: Author | None, key_owner: str) -> CubeCommit:
        sent = TableWrite(write.table, write.branch, write.format, body, request_id=write.key, key_owner=key_owner)
        return await self.send_write(replace(sent, caller=_describe_author(author)), write.node)

    @override
    async def forward_branch_change(self, change: BranchChange, author: Author | None) -> dict[str, int]:
        return await self.send_branch_change(change, _describe_author(author))


def _describe_author(author: Author | None) -> Caller | None:
    return Caller.of(author.principal, is_direct=author.is_direct) if author else None
