"""The log as the database, its routes and the cubes of this node use it."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from concurrent.futures import CancelledError, Future
from contextlib import AsyncExitStack, suppress
from contextvars import Context, copy_context
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, override

from app_framework._internal.concurrency.background import loop_time_s
from app_framework._internal.concurrency.deadline import Deadline, find_deadline
from app_framework.client.cube_writes import BranchChange, CubeCommit
from app_framework.database.commits.commit_log import CommitLog, Sender, WrittenBody
from app_framework.database.commits.request import CheckedRows, check_few_rows
from app_framework.database.commits.small_inserts import check_small_inserts
from app_framework.database.engine.query_pool import PendingResult
from app_framework.database.errors import BranchConflictError, InvalidRowsError, NoSuchBranchError, TooManyCommitsError
from app_framework.database.incoming.row_formats import RowFormatError
from app_framework.database.model.changes import Change, Commit, Delete
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.reviews import Review, refuse_version
from app_framework.database.versions.version import Branch
from app_framework.distribution.errors import WriteRefusedError, WriteUnavailableError
from app_framework.distribution.log.payloads import fit_rows, pack_insert
from app_framework.distribution.log.records import create_id
from app_framework.distribution.log.requests import LogReply, LogRequest
from app_framework.distribution.log.resolver import describe_unlogged, list_unlogged
from app_framework.distribution.log.row_log import may_have_receipts
from app_framework.distribution.log.sender import OUTCOME_TIMEOUT_S, RETRY_S
from app_framework.distribution.log.table_feed import FAILURES_TOLERATED
from app_framework.distribution.protocol.table_write import Caller, TableWrite
from app_framework.distribution.serving.table_service import read_change
from app_framework.errors import ServiceUnavailableError, UserError, near_matches

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.receipt import Receipt
    from app_framework.distribution.log.cluster_log import ClusterLog, Membership

CHANGES_MAX = 1_000
"""The most changes in one commit. An entry lists its steps in one value of the store."""
WAIT_S = 1.0
RESPONSE_S = 0.5
"""A write is given up so long before the deadline of its request, whose 504 would not say that it may count."""


class BlockingCallError(UserError):
    """Raised when a call would block the event loop that has to carry it out."""

    def __str__(self) -> str:
        return (
            "This call needs the log of the cluster, and would block the event loop of the node. Await the result"
            " instead, as in `await database.submit_commit(changes).wait()`, or call it in a thread."
        )


@dataclass(frozen=True, slots=True)
class _Turn:
    """The right of one call to send its request, before the calls that were made after it."""

    end: Callable[[], Awaitable[None]]
    find_timeout_s: Callable[[], float]  # returns the time until the deadline of its HTTP request


class _LogResult[T](PendingResult[T]):
    """The result of work in the event loop of the node. `instead` serves a caller that blocks this loop."""

    def __init__(
        self,
        joined: Membership,
        work: Callable[[], Awaitable[T]],
        context: Context,
        instead: Callable[[], PendingResult[T]] | None,
    ) -> None:
        super().__init__(math.inf)  # the sender bounds the time
        self._loop = joined.loop
        self._instead = instead
        self._has_begun = False

        async def run() -> T:
            if self._stopped:
                raise asyncio.CancelledError
            self._has_begun = True
            return await work()

        async def start() -> T:
            return await joined.tasks.start(run(), "a request", context)

        self.future = asyncio.run_coroutine_threadsafe(start(), joined.loop)

    @override
    def result(self) -> T:
        if asyncio._get_running_loop() is self._loop and not self.future.done():
            if not self._has_begun:
                self.cancel()
                if self._instead is not None:
                    return self._instead().result()
            raise BlockingCallError
        try:
            return self.future.result()
        except CancelledError:
            raise ServiceUnavailableError("The node stopped before the outcome was known.") from None

    @override
    async def wait(self) -> T:
        return await asyncio.wrap_future(self.future)


class DatabaseAccess(CommitLog):
    """Decides what goes to the log, and turns it into requests.

    Args:
        log: the log.
        can_freeze: whether a node could rebuild a frozen branch, because no table has a past that only it knows.
    """

    def __init__(self, log: ClusterLog, *, can_freeze: bool) -> None:
        self.log = log
        self._can_freeze = can_freeze
        self._database = log.copy.database
        self._turn = asyncio.Lock()  # the commits of components keep their order, as in the writer's queue
        self._waiting: set[Future[Any]] = set()
        self._context = copy_context()  # one without the deadline of a call
        self._refresh_records: Callable[[], Awaitable[None]] = partial(asyncio.sleep, 0)

    def refresh_records_with(self, refresh: Callable[[], Awaitable[None]]) -> None:
        """Call a function before each approval that brings the records of the running nodes up to date."""
        self._refresh_records = refresh

    @property
    @override
    def is_current(self) -> bool:
        return self.log.membership is not None and self.log.membership.follower.is_current

    @property
    @override
    def late_branches(self) -> Collection[str]:
        return self.log.membership.follower.late_branches if self.log.membership else ()

    @override
    def takes(self, tables: Collection[str], branch: str) -> bool:
        logged = self.log.tables.keys() & tables
        if not logged or not (branch == MASTER or self.may_be_logged(branch)):
            return False
        if others := {*tables} - logged:
            raise WriteRefusedError(
                f"One commit cannot change both table {min(logged)!r}, which is replicated through a log, and table"
                f" {min(others)!r}, which is not. Commit them separately, or give both `copies: all` and no source.",
                "CONFLICT",
            )
        return True

    @override
    def may_be_logged(self, branch: str) -> bool:
        if branch in self._database.writer.logged_branches:
            return True
        joined = self.log.membership
        if branch == MASTER or branch in self._database.branches or joined is None:
            return False
        ids = [record.branches[branch].id for record in self.log.read_records().values() if branch in record.branches]
        return any(ids) or (not ids and joined.follower.head is not None)

    def will_log(self, *, follow: bool) -> bool:
        """Return whether a new branch will be logged."""
        return follow or self._can_freeze

    async def write(self, write: TableWrite) -> CubeCommit:
        """Carry out an insert or a delete once."""
        id_ = write.name_key().id if write.request_id else create_id()
        reply = await self._send(LogRequest("commit", id_, write.branch, (write,), write.caller))
        return CubeCommit(write.table, reply.rows[0], reply.versions)

    async def change_branch(self, change: BranchChange, caller: Caller | None) -> dict[str, int] | None:
        """Create or delete a branch, and return its version by node; None if it is not one for the log."""
        is_new = change.action == "create"
        if not is_new and change.name == MASTER:  # as a branch without the log, it would need all nodes for its refusal
            raise NoSuchBranchError(MASTER)
        if not (self.will_log(follow=change.follow) if is_new else self.may_be_logged(change.name)):
            return None
        request = LogRequest(change.action, create_id(), change.name, caller=caller, follow=change.follow)
        return dict((await self._send(request)).versions)

    @override
    async def send_body(self, body: WrittenBody, sender: Sender) -> tuple[int, Mapping[str, int]]:
        write = TableWrite(body.table, body.branch, body.format, body.content, body.encoding, body.unpacked_max)
        commit = await self.write(replace(write, request_id=body.key).with_sender(sender.principal))
        return commit.rows, commit.versions

    @override
    def submit_commit(
        self, changes: Sequence[Change], branch: str, receipt: Receipt | None, *, new_version: bool, timeout_s: float
    ) -> PendingResult[Commit]:
        if len(changes) > CHANGES_MAX:
            text = (
                f"A commit to replicated tables has at most {CHANGES_MAX:,} changes. Put many rows into one `Insert`."
            )
            raise WriteRefusedError(text, "TOO_LARGE")
        for change in changes:
            if isinstance(change, Delete) and change.condition.where is None:
                raise WriteRefusedError(
                    f"Table {change.table!r} is replicated, and nodes do not exchange SQL. Write the delete with"
                    " `app_framework.olap.delete_where` instead of a `Condition`."
                )

        async def commit(turn: _Turn) -> Commit:
            try:
                writes = await self._database.submit_job(partial(self._read_changes, changes, branch), timeout_s).wait()
            except InvalidRowsError:
                head = self.log.joined.follower.head
                if head is not None and branch not in (MASTER, *head.branches):  # one node finds this first
                    raise self._explain_unknown(branch) from None
                raise
            request = LogRequest("commit", create_id(), branch, writes, receipt=receipt, new_version=new_version)
            reply = await self._send_in_turn(request, turn, timeout_s)
            return Commit(self._choose_version(reply), reply.rows, repeated=reply.is_repeated)

        return self._submit(commit)

    @override
    def create_branch(
        self, name: str, sender: Sender | None, here: Callable[[], PendingResult[Branch]], *, follow: bool
    ) -> PendingResult[Branch]:
        if self.log.membership is None or not self.will_log(follow=follow):
            return here()

        async def create(turn: _Turn) -> Branch:
            request = LogRequest("create", create_id(), name, caller=_find_caller(sender), follow=follow)
            return self._describe_branch(name, await self._send_in_turn(request, turn), follow=follow)

        return self._submit(create, here)

    @override
    def delete_branch(
        self, name: str, sender: Sender | None, here: Callable[[], PendingResult[Branch]]
    ) -> PendingResult[Branch]:
        if self.log.membership is None or not self.may_be_logged(name):
            return here()

        async def delete(turn: _Turn) -> Branch:
            known = self._database.branches.get(name)
            reply = await self._send_in_turn(LogRequest("delete", create_id(), name, caller=_find_caller(sender)), turn)
            return known or self._describe_branch(name, reply)

        return self._submit(delete, None if name in self._database.branches else here)

    @override
    def fast_forward(
        self, name: str, review: Review, sender: Sender | None, here: Callable[[], PendingResult[Branch]]
    ) -> PendingResult[Branch]:
        if self.log.membership is None or not self.may_be_logged(name):
            return here()

        async def forward(turn: _Turn) -> Branch:
            if self.log.tables.keys() != self._database.tables.keys():
                await self._refresh_records()  # they show recent writes to tables without a log
            await self._catch_up()
            branch, changed, written = await self.log.copy.read_branch(name)
            head = self.log.joined.follower.head
            state = head.branches.get(name) if head else None
            if sender is not None:  # the appender checks again, but may have other rules
                logged = state.tables if state else ()
                sender.check_tables({*written, *(table for table in self.log.tables if table.casefold() in logged)})
            if state and not state.tables and self.log.tables.keys().isdisjoint(written) and written:
                return await here().wait()
            if review.version is not None and (not self.log.copy.tables or self.log.joined.follower.obstacles):
                raise refuse_version(branch, "this node lacks its rows, so it has reported no `version`")
            review.check(branch, self._database.is_own_version)
            if head and (unlogged := list_unlogged(self.log.copy, head, written)):  # the appender may not know yet
                raise BranchConflictError(name, describe_unlogged(min(unlogged)))
            closed = tuple(sender.closed_tables) if sender else ()
            request = LogRequest("fast-forward", create_id(), name, caller=_find_caller(sender), closed_tables=closed)
            reply = await self._send_in_turn(replace(request, expected=changed if review.is_required else ""), turn)
            return self._describe_branch(name, reply, follow=branch.follows)

        return self._submit(forward)

    @override
    async def refresh_branches(self) -> None:
        if self.is_current and not self.log.copy.tables:
            with suppress(ServiceUnavailableError, TimeoutError):
                async with asyncio.timeout(WAIT_S):
                    await self.log.catch_up()

    @override
    def read_receipts(
        self, source: str, here: Callable[[], PendingResult[list[Receipt]]]
    ) -> PendingResult[list[Receipt]]:
        joined = self.log.membership
        known = (joined and joined.follower.head) or self.log.copy.state.position
        instead = None if known and may_have_receipts(known.sources, source) else here
        if joined is None and instead:
            return instead()

        async def read() -> list[Receipt]:
            own = await here().wait()
            try:
                logged = await self.log.joined.follower.log.list_receipts(source)
            except ServiceUnavailableError:
                if instead is None:
                    raise
                return own
            copied = {*logged}
            return [*(receipt for receipt in own if receipt not in copied), *logged]

        return _LogResult(self._find_running(), read, self._context.copy(), instead)

    @override
    async def settle_origin(self, id_: str, known: str) -> str | None:
        return await self.log.joined.follower.log.settle_origin(id_, known)

    @override
    async def is_preferred(self, table: str) -> bool:
        while not (self.is_current and self.log.joined.peers.is_complete):  # noqa: ASYNC110 - once after the start
            await asyncio.sleep(WAIT_S)
        return self.log.joined.peers.list_appending([table])[:1] == [self.log.node]

    def _submit[T](
        self, work: Callable[[_Turn], Awaitable[T]], instead: Callable[[], PendingResult[T]] | None = None
    ) -> PendingResult[T]:
        if len(self._waiting) > (capacity := self._database.limits.commit_queue_size):
            raise TooManyCommitsError(capacity + 1)
        find_timeout_s = partial(_find_timeout_s, find_deadline())

        async def work_in_turn() -> T:
            async with AsyncExitStack() as turn:
                await turn.enter_async_context(self._turn)
                return await work(_Turn(turn.aclose, find_timeout_s))

        pending = _LogResult(self._find_running(), work_in_turn, self._context.copy(), instead)
        self._waiting.add(pending.future)
        pending.future.add_done_callback(self._waiting.discard)
        return pending

    async def _catch_up(self) -> None:
        """Apply the newest entries. Retry until the timeout of a write, because the store may be failing over."""
        end_s = loop_time_s() + OUTCOME_TIMEOUT_S
        while loop_time_s() < end_s:
            with suppress(ServiceUnavailableError):
                return await self.log.catch_up()
            await asyncio.sleep(RETRY_S)
        raise WriteUnavailableError(self.log.node, "it cannot read the log now")

    def _find_running(self) -> Membership:
        joined = self.log.joined
        if not joined.loop.is_running():
            raise ServiceUnavailableError("The event loop of the node does not run now.")
        return joined

    async def _send(self, request: LogRequest) -> LogReply:
        return await self._await_own_copy(request, await self._append(request, _find_timeout_s(find_deadline())))

    async def _send_in_turn(self, request: LogRequest, turn: _Turn, timeout_s: float = math.inf) -> LogReply:
        """Send a request, and let the next one begin before the other nodes have applied it."""
        reply = await self._append(replace(request, skips_copies=True), min(timeout_s, turn.find_timeout_s()))
        await turn.end()
        with suppress(ServiceUnavailableError):  # the node is stopping, but the request counts
            versions = await self.log.await_copies(request.branch, request.tables, reply.versions)
            reply = replace(reply, versions=dict(sorted({**reply.versions, **versions}.items())))
        return await self._await_own_copy(request, reply)

    async def _append(self, request: LogRequest, timeout_s: float) -> LogReply:
        try:
            return await self.log.joined.sender.send(request, timeout_s)
        except NoSuchBranchError:
            raise self._explain_unknown(request.branch) from None

    def _explain_unknown(self, branch: str) -> NoSuchBranchError:
        return NoSuchBranchError(branch, near_matches(branch, [MASTER, *self._database.branches.keys() - {branch}]))

    async def _await_own_copy(self, request: LogRequest, reply: LogReply) -> LogReply:
        """Wait until this node has a write, or counts as behind. The caller reads here next."""
        for _ in range(FAILURES_TOLERATED + 1):
            if self.log.node in reply.versions or not self.log.counts_as_current:
                break
            with suppress(ServiceUnavailableError):
                version = await self.log.reach_version(request.branch, request.tables)
                return replace(reply, versions={**reply.versions, self.log.node: version})
        return reply

    def _read_changes(self, changes: Sequence[Change], branch: str, cursor: Cursor) -> tuple[TableWrite, ...]:
        """Read the rows of inserts, which may be possible only once."""
        writes = []
        for change in check_small_inserts(self._database.tables, changes):
            table = self.log.tables[change.table]
            if isinstance(change, Delete):
                writes.append(TableWrite.of_filters(table.name, change.condition.where or {}, branch))
            elif isinstance(change, CheckedRows) and (write := self._write_few_rows(change, branch)):
                writes.append(write)
            else:
                insert = change.insert if isinstance(change, CheckedRows) else change
                body = fit_rows(table, pack_insert(cursor, table, insert).data)
                writes.append(TableWrite(table.name, branch, "arrow", body))
        return tuple(writes)

    def _write_few_rows(self, checked: CheckedRows, branch: str) -> TableWrite | None:
        """Return a small insert as JSON, which the appender reads without a statement. None if values would change."""
        tables = self._database.tables
        columns = tables[checked.table].columns
        values = [*checked.rows.values()]
        # As in `fit_rows`, a column without a value is left out, because the appender may not have it yet.
        rows = [{name: value for name, value in zip(columns, row, strict=True) if value is not None} for row in values]
        write = TableWrite.of_rows(checked.table, rows, branch)
        with suppress(RowFormatError), read_change(self._database, write) as sent:
            (received,) = check_few_rows(tables, [sent])
            # Texts are compared, because -0.0 equals 0.0.
            if isinstance(received, CheckedRows) and repr([*received.rows.values()]) == repr(values):
                return write
        return None

    def _choose_version(self, reply: LogReply) -> int:
        """Return the version of this node, or that of another one if this node does not have the change."""
        return reply.versions.get(self.log.node) or next(iter(reply.versions.values()))

    def _describe_branch(self, name: str, reply: LogReply, *, follow: bool = False) -> Branch:
        version = self._choose_version(reply)
        known = self._database.branches.get(name)
        return self._database.report(known) if known else Branch(name, version, version, version if follow else 0)


def _find_timeout_s(deadline: Deadline | None) -> float:
    if deadline is None or deadline.is_lifted:
        return math.inf
    return max(deadline.remaining_s - RESPONSE_S, deadline.remaining_s / 2)


def _find_caller(sender: Sender | None) -> Caller | None:
    return Caller.of(sender.principal, is_direct=sender.is_direct) if sender else None
