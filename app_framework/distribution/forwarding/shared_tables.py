"""Sends the writes through a cube of this node to all nodes, and lets them compare their rows afterwards."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Literal
from uuid import uuid4

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.database.errors import NoSuchBranchError, UnknownTableError
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.errors import WriteRefusedError, WriteUnavailableError
from app_framework.distribution.forwarding.branch_writer import BranchSteps
from app_framework.distribution.forwarding.cube_writer import STEP_S, refuse_node, write_copies
from app_framework.distribution.forwarding.forwarder import Forwarder
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, DataCubeFailedError, QueryCubeContext
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.json_documents import Whole, read_json, write_json
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.distribution.protocol.table_write import WRITE
from app_framework.distribution.querying.scatter_gather import all_of
from app_framework.distribution.serving.branch_service import BRANCH, BranchService
from app_framework.distribution.serving.table_service import TableService
from app_framework.errors import near_matches
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.olap.model.aggregation import AGGREGATIONS

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange, CubeCommit
    from app_framework.distribution.comparison.copy_comparison import CopyComparison
    from app_framework.distribution.log.database_access import DatabaseAccess
    from app_framework.distribution.protocol.table_write import Caller, TableWrite
    from app_framework.distribution.serving.write_guard import WriteGuard
    from app_framework.messaging import Call, Messenger

_NAME = "#tables"
"""Stands for a cube in the subjects of a node."""
_COMPARE = "compare"


@dataclass(frozen=True, slots=True)
class _Step:
    """A call of a method of `CopyComparison` on one node."""

    method: Literal["hold", "publish", "release"]
    branch: str
    change: str
    revisions: Mapping[str, Whole] = field(default_factory=dict)


_PROBE = _Step("release", "", "")
"""A step without an effect."""


class SharedTables:
    """The connection between the tables of this node and those of the others."""

    def __init__(
        self,
        comparison: CopyComparison,
        messenger: Messenger,
        guard: WriteGuard,
        access: DatabaseAccess | None,
        local: Collection[str],
    ) -> None:
        self.comparison = comparison
        self.access = access  # this and the log are None unless a table without a source has `copies: all`
        self.log = access.log if access else None
        self.local = local  # the tables in which each node has its own rows
        self._messenger = messenger
        self._guard = guard
        self._client: DataCubeClient | None = None
        self._running = AsyncExitStack()
        self._incarnation = uuid4().int >> 66  # the reply to all steps but `publish`
        if access is not None:
            access.refresh_records_with(self._refresh_records)

    async def open(self, cluster: str) -> None:
        """Begin to accept writes and to compare rows."""
        own = self.comparison
        messenger = self._messenger
        subjects = SubjectNames(f"{cluster}/placement")
        tables = TableService(own.database, {*own.tables, *self.local}, messenger, self._guard, own.limits)
        branches = BranchService(own.database, messenger, self._guard)
        own.open(subjects)
        self._running.push_async_callback(own.close)
        for endpoint, handler in ((WRITE, tables.handle), (BRANCH, branches.handle), (_COMPARE, self._handle_step)):
            service = await messenger.serve(subjects.of_data(own.node, _NAME, endpoint), handler)
            self._running.push_async_callback(service.unsubscribe)
        context = QueryCubeContext(_NAME, own.node, subjects, messenger, own.store, own.limits, AGGREGATIONS)
        self._client = DataCubeClient(context, lambda _: None)
        if self.log is not None:
            self._running.push_async_callback(self.log.close)
            await self.log.open(cluster, own.store)

    async def close(self) -> None:
        """Stop."""
        self._client = None
        await self._running.aclose()

    @property
    def client(self) -> DataCubeClient:
        """Sends requests to the nodes."""
        if self._client is None:
            raise WriteUnavailableError(self.comparison.node, "it has not joined its cluster yet")
        return self._client

    def list_frozen(self, tables: Iterable[str]) -> tuple[str, ...]:
        """Return the tables of which a new branch needs one state: those of its cube, and all placed ones."""
        placed = (name for name, table in self.comparison.database.tables.items() if table.placement)
        return tuple(sorted({*tables, *placed}))

    @asynccontextmanager
    async def changing(self, branch: str, *, needs_all: bool = True) -> AsyncIterator[DataCubeClient]:
        """Surround a change on all nodes. It causes no warning while it is on its way, and is recorded at the end.

        It provides a client whose requests fail within seconds if their node dies.

        Raises:
            WriteUnavailableError: the change `needs_all` nodes, and one does not respond.
        """
        own = self.comparison
        step = _Step("hold", branch, uuid4().hex)
        nodes = {own.node, *own.records, *(own.listed if needs_all else ())}
        client = DataCubeClient(self.client.context, lambda _: None)
        watching = BackgroundTasks("a change on all nodes")
        held = await _call(client, nodes, step, own.limits.announcement_s)
        for node in sorted(held.keys() - {own.node}):
            watching.start(self._watch(client, node, held[node]), f"watching {node}")
        try:
            if needs_all:  # the first record of a node that has just become ready may be on its way
                await own.wait_for_records(dict.fromkeys(held.keys() - own.records.keys(), 1))
            if needs_all:
                for node in sorted(nodes - (held.keys() & own.records.keys())):
                    reason = "it does not respond" if node in own.records else "it has never started"
                    raise WriteUnavailableError(node, "it is still starting" if node in held else reason)
            yield client
        finally:
            await asyncio.shield(self._finish(client, held, step, watching))

    async def await_branch(self, branch: str) -> None:
        """Wait until the records of all nodes have a logged branch, so that none misses a write to its other tables.

        Raises:
            WriteUnavailableError: a node lacks it.
        """
        if self.comparison.list_unaware(branch):
            async with self.changing(branch):  # its end lets all nodes write their records
                pass
            for node in self.comparison.list_unaware(branch):
                raise WriteUnavailableError(node, f"it does not have branch {branch!r} yet")

    async def _refresh_records(self) -> None:
        """Let the nodes write their records and read those of the others, as far as they respond in time."""
        own = self.comparison
        nodes = {own.node, *own.records}
        revisions = await _call(self.client, nodes, _Step("publish", "", ""), own.limits.suspect_s)
        await _call(self.client, revisions, _Step("release", "", "", revisions), own.limits.suspect_s)

    async def _watch(self, client: DataCubeClient, node: str, incarnation: int) -> None:
        """Let the requests to a node fail as soon as it is silent, or has started again and so forgotten them."""
        limits = self.comparison.limits
        while True:
            await asyncio.sleep(limits.heartbeat_s)
            if await _call(client, [node], _PROBE, limits.announcement_s) != {node: incarnation}:
                break
        while True:
            client.fail_queries(str(DataCubeId(node, _NAME)))
            await asyncio.sleep(limits.heartbeat_s)

    async def _finish(
        self, client: DataCubeClient, nodes: Collection[str], step: _Step, watching: BackgroundTasks
    ) -> None:
        try:
            revisions = await _call(client, nodes, replace(step, method="publish"), STEP_S)
            step = replace(step, method="release", revisions=revisions)
            await _call(client, nodes, step, self.comparison.limits.announcement_s)
        finally:
            await watching.stop()

    async def _handle_step(self, call: Call) -> bytes:
        step = read_json(_Step, call.data, "a step of a comparison")
        reply = self._incarnation
        if step.method == "hold":
            self.comparison.hold(step.branch, step.change)
        elif step.method == "publish":
            reply = await asyncio.shield(self.comparison.publish())
        else:
            await self.comparison.release(step.branch, step.change, step.revisions)
        return await REPLIES.pack(self._messenger, [b"%d" % reply])


async def _call(client: DataCubeClient, nodes: Collection[str], step: _Step, timeout_s: float) -> dict[str, int]:
    """Return the replies of the nodes that respond."""
    replies = {}

    async def call(node: str) -> None:
        with suppress(MessengerError, RemoteError, DataCubeFailedError):
            pieces = await client.send(DataCubeId(node, _NAME), _COMPARE, write_json(step), timeout_s)
            replies[node] = read_json(int, b"".join(pieces), "the reply to a step of a comparison")

    await all_of(map(call, sorted(nodes)))
    return replies


@dataclass(frozen=True)
class SharedWriter:
    """Writes for a cube that each node computes from its own tables."""

    shared: SharedTables
    tables: Collection[str]  # those of the cube

    @property
    def forwarder(self) -> Forwarder:
        """The entry for the writes of components and requests."""
        return Forwarder(self.write, self.change_branch)

    async def write(self, write: TableWrite, node: str | None) -> CubeCommit:
        """Carry out a write. `QueryCube.insert` describes `node` and the errors."""
        own = self.shared.comparison
        if write.table not in self.tables:
            raise UnknownTableError(write.table, near_matches(write.table, sorted(self.tables)))
        if write.table in self.shared.local:
            if node not in (None, own.node):
                raise WriteRefusedError(f"Table {write.table!r} is local. Send the request to node {node!r} itself.")
            return await write_copies(self.shared.client, write, [DataCubeId(own.node, _NAME)])
        if write.table not in own.tables:
            text = f"Table {write.table!r} belongs to a data cube. Write through its query cube."
            raise WriteRefusedError(text, "CONFLICT")
        if (access := self.shared.access) and access.takes([write.table], write.branch):
            if node is not None:
                raise refuse_node(write.table)
            return await access.write(write)
        if write.branch == MASTER or own.database.tables[write.table].parts:
            own.database.writer.check_writable([write.table], write.branch)
        if node is not None:
            raise refuse_node(write.table)
        await self.shared.await_branch(write.branch)
        async with self.shared.changing(write.branch) as client:
            nodes = [name for name, record in own.records.items() if write.table in record.find_digests(write.branch)]
            if not nodes:
                raise NoSuchBranchError(write.branch, ())
            return await write_copies(client, write, [DataCubeId(name, _NAME) for name in sorted(nodes)])

    async def change_branch(self, change: BranchChange, caller: Caller | None) -> dict[str, int]:
        """Create or delete a branch, and return its version by node."""
        if self.shared.access and (versions := await self.shared.access.change_branch(change, caller)):
            return versions
        async with self.shared.changing(change.name) as client:
            steps = BranchSteps(client, change, caller, self.shared.list_frozen(self.tables))
            nodes = [DataCubeId(name, _NAME) for name in sorted(self.shared.comparison.records)]
            if not (nodes := await steps.try_change(nodes)):
                raise NoSuchBranchError(change.name, ())
            return await steps.commit(nodes)
