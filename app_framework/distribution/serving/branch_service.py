"""The service of a node that creates and deletes branches for query cubes."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING

from app_framework.client.cube_writes import BranchChange
from app_framework.database.errors import NoSuchBranchError
from app_framework.database.feeding.refresh import refresh_tables
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.protocol.table_write import Caller
from app_framework.olap.scenarios.local_branches import describe_change

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.distribution.serving.write_guard import WriteGuard
    from app_framework.messaging import Call, Messenger

BRANCH = "branch"
"""The endpoint of the nodes."""


@dataclass(frozen=True, slots=True)
class BranchRequest:
    """One step of a change on one node."""

    change: BranchChange
    caller: Caller | None  # None for the application's own work
    is_trial: bool  # whether it only finds out if the change would be refused
    # The tables of which all nodes need one state. A trial lets them read their sources.
    frozen: tuple[str, ...] = ()
    base: int | None = None  # a version with that state


@dataclass(frozen=True, slots=True)
class BranchReply:
    """The result of a step."""

    applies: bool  # False if the branch is concealed, or there is none to delete
    version: int = 0
    changed: int = 0  # of a trial: the last version that changed a frozen table


@dataclass(frozen=True, slots=True)
class BranchService:
    """Tries and makes changes of branches."""

    database: Database
    messenger: Messenger
    guard: WriteGuard
    concealed: Collection[str] = ()

    async def handle(self, call: Call) -> bytes:
        """Carry out one step."""
        reply = await self._apply(read_json(BranchRequest, call.data, "a change of a branch"), call.remaining_s)
        return await REPLIES.pack(self.messenger, iter([write_json(asdict(reply))]))

    async def _apply(self, request: BranchRequest, timeout_s: float) -> BranchReply:
        change = request.change
        branches = self.database.branches
        self.guard.check(request.caller, describe_change(change))
        if change.name in self.concealed or (change.action == "delete" and change.name not in branches):
            return BranchReply(applies=False)
        if change.action == "create":
            self.database.writer.check_new_branch(change.name, branches)
        database = self.database
        frozen = [name for name, table in database.tables.items() if name in request.frozen and not table.is_elsewhere]
        if request.is_trial:
            await refresh_tables(database, frozen, timeout_s / 2)
        newest = database.version
        changed = max((database.changes(name).last for name in frozen), default=0)
        if request.is_trial:
            return BranchReply(applies=True, version=newest, changed=changed)
        if change.action == "delete":
            return BranchReply(applies=True, version=await self._delete(change.name))
        base = request.base
        if base is not None and changed <= base:
            base = newest  # which is retained for longer
        created = await database.create_node_branch(change.name, base, follow=change.follow).wait()
        return BranchReply(applies=True, version=created.version)

    async def _delete(self, name: str) -> int:
        is_logged = name in self.database.writer.logged_branches
        try:
            return (await self.database.delete_branch(name).wait()).version
        except NoSuchBranchError:
            if not is_logged:
                raise
            return self.database.version  # the request to another node has deleted it for all
