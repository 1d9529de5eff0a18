"""The service of a node that creates and deletes branches for query cubes."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING

from app_framework.client.cube_writes import BranchChange
from app_framework.distribution.protocol.data_cube_requests import ANSWERS
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.writing.table_write import Caller
from app_framework.olap.scenarios.local_branches import apply_change

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.distribution.writing.guard import WriteGuard
    from app_framework.messaging import Call, Messenger

BRANCH = "branch"
"""The endpoint of the nodes."""


@dataclass(frozen=True, slots=True)
class BranchRequest:
    """One step of a change on one node."""

    change: BranchChange
    caller: Caller | None  # None for a component, which may change everything
    is_trial: bool  # whether it only finds out if the change would be refused


@dataclass(frozen=True, slots=True)
class BranchReply:
    """The result of a step."""

    applies: bool  # False if the branch is concealed, or there is none to delete
    version: int = 0


@dataclass(frozen=True, slots=True)
class BranchService:
    """Tries and makes changes of branches."""

    database: Database
    messenger: Messenger
    guard: WriteGuard
    concealed: Collection[str] = ()

    async def answer(self, call: Call) -> bytes:
        """Carry out one step."""
        reply = await self._apply(read_json(BranchRequest, call.data, "a change of a branch"))
        return await ANSWERS.pack(self.messenger, iter([write_json(asdict(reply))]))

    async def _apply(self, request: BranchRequest) -> BranchReply:
        change, branches = request.change, self.database.branches
        if request.caller is not None:
            method, path = change.route
            self.guard.check(request.caller.principal, path, change.name, method)
        if change.name in self.concealed or (change.action == "delete" and change.name not in branches):
            return BranchReply(applies=False)
        if change.action == "create":
            self.database._writer.check_new_branch(change.name, branches)
        return BranchReply(applies=True, version=0 if request.is_trial else await apply_change(self.database, change))
