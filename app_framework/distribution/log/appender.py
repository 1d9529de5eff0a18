"""Appends requests in their order. Small inserts that are waiting share an entry.

The queue waits only for the store and for this node's database. Replies wait for the other nodes, outside of the queue.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, cast

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.database.commits.merging import FEW_CHANGES
from app_framework.database.commits.request import CheckedRows, check_few_rows
from app_framework.database.commits.request_keys import KeyReusedError, RequestKey
from app_framework.database.errors import (
    InvalidRowsError,
    MemoryLimitError,
    NoSuchBranchError,
    ResultTooLargeError,
    TooManyCommitsError,
)
from app_framework.database.incoming.row_formats import RowFormatError
from app_framework.database.model.changes import Delete, Insert
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.log import row_log
from app_framework.distribution.log.payloads import pack_insert
from app_framework.distribution.log.progress import Waits, tag_request
from app_framework.distribution.log.records import Head, Payload
from app_framework.distribution.log.requests import LogReply, LogRequest
from app_framework.distribution.log.resolver import PackedRows, ReadChange, Resolution, Resolver, merge_inserts
from app_framework.distribution.log.row_log import Addition, Outcome
from app_framework.distribution.serving.table_service import is_plain_json, read_change
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.long_queries import LONG_BYTES, run_off_loop

if TYPE_CHECKING:
    from app_framework.database.commits.replay import Replay
    from app_framework.database.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.distribution.log.compactor import LogCompactor
    from app_framework.distribution.log.follower import LogFollower
    from app_framework.distribution.protocol.table_write import TableWrite

WAITING_MAX = 1_024
GROUP_MAX = 256
SMALL_BYTES = 16 << 10
"""The largest body that is checked in the event loop, and can share an entry."""
LARGE_BYTES = 1 << 20
"""Larger bodies are read one at a time, so that they leave threads for queries."""
LOOKUP_S = 1.0
"""The longest time for which the refusal of invalid rows waits for the log."""
_SAME_RECEIPT = Outcome("the receipt", ())


@dataclass(frozen=True, slots=True)
class _Waiting:
    request: LogRequest
    key: RequestKey
    changes: Sequence[ReadChange]
    result: asyncio.Future[LogReply]


class _LateRefusalError(Exception):
    """Carries a refusal of rows that one node finds only in the commit, after it has checked the key and the branch."""

    def __init__(self, refusal: InvalidRowsError | RowFormatError) -> None:
        super().__init__(refusal)
        self.refusal = refusal


@contextmanager
def _open_change(database: Database, write: TableWrite) -> Iterator[Insert | Delete]:
    """Provide the change of a write, and mark the refusals that come after its body has been opened."""
    is_open = False
    try:
        with read_change(database, write) as change:
            is_open = True
            yield change
    except (InvalidRowsError, RowFormatError) as error:
        if is_open:
            raise _LateRefusalError(error) from None
        raise


@dataclass(eq=False, repr=False)
class Appender:
    """Appends the requests that reach this node.

    Attributes:
        requests: those without a reply, by their tags.
    """

    follower: LogFollower  # keeps the rows of this node equal to the log
    resolver: Resolver  # turns requests into steps
    compactor: LogCompactor  # shortens the log
    catch_up: Callable[[], Awaitable[None]]  # lets this node apply the newest entries
    # Lets all running nodes apply them, and returns the versions of those that have some requests.
    update_copies: Callable[[Sequence[LogRequest]], Awaitable[Mapping[str, int]]]

    def __post_init__(self) -> None:
        self._copy = self.follower.copy
        self._log = self.follower.log
        self.requests = Waits()
        self._replies = BackgroundTasks("the appender")
        self._waiting: deque[_Waiting] = deque()
        self._arrived = asyncio.Event()
        self._reading_large = asyncio.Lock()

    async def append(self, request: LogRequest) -> LogReply:
        """Carry out a request, unless one with the same id counts already.

        Raises:
            ServiceUnavailableError: the request may count, and should be retried.
            UserError: it is refused.
        """
        self._check_able(request)
        if len(self._waiting) >= WAITING_MAX:
            raise TooManyCommitsError(WAITING_MAX)
        is_long = any(len(write.body) > LONG_BYTES for write in request.writes)
        with self.requests.waiting(tag_request(request.id)):
            key = await run_off_loop(request.identify, if_long=is_long)
            try:
                changes = await self._read_writes(request)
            except _LateRefusalError as late:
                await self._check_key_and_branch(request, key)
                raise late.refusal from None
            waiting = _Waiting(request, key, changes, asyncio.get_running_loop().create_future())
            self._waiting.append(waiting)
            self._arrived.set()
            return await waiting.result

    async def run(self) -> None:
        """Append the waiting requests, until cancelled."""
        group: list[_Waiting] = []
        try:
            while True:
                self._arrived.clear()
                while group := self._take_group():
                    await self._append_and_resolve(group)
                await self._arrived.wait()
        finally:
            _fail([*group, *self._waiting], ServiceUnavailableError("it is stopping"))
            await self._replies.stop()

    def _check_able(self, request: LogRequest) -> None:
        follower = self.follower
        if not follower.is_near_head or follower.stall:
            raise ServiceUnavailableError(follower.stall or "it has no current copy of the log")
        for table in request.tables:
            if table.casefold() in follower.obstacles or table not in self._copy.database.tables:
                raise ServiceUnavailableError(f"it has no current copy of table {table!r}")
            if table.casefold() not in self._copy.tables:
                raise ServiceUnavailableError(f"it has no copy of table {table!r}")

    async def _check_key_and_branch(self, request: LogRequest, key: RequestKey) -> None:
        """Raise the refusals that one node finds before it reads the rows, if the log can be read now."""
        try:
            async with asyncio.timeout(LOOKUP_S):
                head, stored = await self._log.read_head([key.name])
        except ServiceUnavailableError, TimeoutError:
            return
        if (earlier := stored.get(key.name)) and earlier.digest != key.digest:
            raise KeyReusedError
        if request.branch not in (MASTER, *(head.branches if head else ())):
            raise NoSuchBranchError(request.branch)

    async def _read_writes(self, request: LogRequest) -> list[ReadChange]:
        """Read and check each write by itself. Other requests do not wait for that, however large it is."""
        read_here = [write for write in request.writes if self._needs_no_engine(write, request)]
        is_long = len(read_here) > FEW_CHANGES or sum(len(write.body) for write in read_here) > SMALL_BYTES
        checked = await run_off_loop(
            lambda: [self._check_write(write, request) for write in request.writes], if_long=is_long
        )
        pairs = zip(checked, request.writes, strict=True)
        return [change or await self._pack_write(write, request) for change, write in pairs]

    def _needs_no_engine(self, write: TableWrite, request: LogRequest) -> bool:
        if write.format is None:
            return True
        table = self._copy.database.tables[write.table]
        return len(write.body) <= SMALL_BYTES and request.action == "commit" and is_plain_json(write, table)

    def _check_write(self, write: TableWrite, request: LogRequest) -> CheckedRows | Delete | None:
        """Return a delete, or a few valid rows. None if the engine has to read the rows."""
        if not self._needs_no_engine(write, request):
            return None
        database = self._copy.database
        with _open_change(database, write) as change:
            (checked,) = check_few_rows(database.tables, [change])
        return None if isinstance(checked, Insert) else checked

    async def _pack_write(self, write: TableWrite, request: LogRequest) -> PackedRows:
        database = self._copy.database
        table = database.tables[write.table]

        def pack(cursor: Cursor) -> Payload:
            with _open_change(database, write) as insert:
                return pack_insert(cursor, table, cast("Insert", insert))

        async with self._reading_large if len(write.body) > LARGE_BYTES else nullcontext():
            try:
                payload = await self._copy.readings.run(pack, database.limits.commit_timeout_s)
            except ResultTooLargeError as error:
                raise MemoryLimitError(None, "commit") from error
        head = self.follower.head
        if head is None or request.action != "commit" or len(payload.data) <= row_log.PIECE_BYTES:
            return PackedRows(write.table, payload)
        return PackedRows(write.table, payload, await self._log.store_blob(head.number, payload.data))

    def _take_group(self) -> list[_Waiting]:
        """Take the first request, and those behind it that can share its entry."""
        group: list[_Waiting] = []
        names: set[str] = set()
        branch = None  # None unless others can join
        while self._waiting and len(group) < GROUP_MAX:
            waiting = self._waiting[0]
            own = waiting.request.branch if self._can_share(waiting) else None
            if group and (own is None or own != branch or waiting.key.name in names):
                break
            if not self._waiting.popleft().result.done():  # otherwise, its sender has given up
                group.append(waiting)
                names.add(waiting.key.name)
                branch = own
        return group

    def _can_share(self, waiting: _Waiting) -> bool:
        request = waiting.request
        if not request.is_plain or not isinstance(change := waiting.changes[0], CheckedRows):
            return False
        return not self.resolver.needs_check(change.table, request.branch)

    async def _append_and_resolve(self, group: Sequence[_Waiting]) -> None:
        try:
            outcomes = await self._append_once(group)
        except Exception as error:
            if len(group) > 1 and isinstance(error, InvalidRowsError | WriteRefusedError | MemoryLimitError):
                for waiting in group:  # each gets its own outcome
                    await self._append_and_resolve([waiting])
            else:
                _fail(group, error)
            return
        for skips_copies in (True, False):
            if alike := [waiting for waiting in group if waiting.request.skips_copies == skips_copies]:
                reply = self._replies.start(self._reply(alike, outcomes), "a reply")
                reply.add_done_callback(partial(_fail_unanswered, alike))
        with suppress(ServiceUnavailableError):
            await self.catch_up()  # the replies share this reading, and the next request needs it

    async def _reply(self, group: Sequence[_Waiting], outcomes: Mapping[str, Outcome]) -> None:
        versions: Mapping[str, int] = {}
        with suppress(ServiceUnavailableError):
            versions = await self.update_copies([waiting.request for waiting in group])
        if not versions:
            return  # `_fail_unanswered` responds, as it does when the node stops
        for waiting in (waiting for waiting in group if not waiting.result.done()):
            outcome = outcomes[waiting.key.name]
            if outcome is _SAME_RECEIPT:
                waiting.result.set_result(LogReply((0,) * len(waiting.changes), versions, is_repeated=True))
            elif outcome.digest != waiting.key.digest:
                waiting.result.set_exception(KeyReusedError())
            else:
                waiting.result.set_result(LogReply(outcome.rows, versions))

    async def _append_once(self, group: Sequence[_Waiting]) -> Mapping[str, Outcome]:
        """Append the requests that do not count yet, and return the outcomes of all. Begin again if the head moves."""
        while True:
            head, outcomes = await self._log.read_head([waiting.key.name for waiting in group])
            if not (new := [waiting for waiting in group if waiting.key.name not in outcomes]):
                return outcomes
            if all(waiting.result.done() for waiting in new):
                raise ServiceUnavailableError("nobody waits for the write any more")
            if head and (receipt := new[0].request.receipt) and await self._log.has_receipt(receipt, head):
                return {new[0].key.name: _SAME_RECEIPT}
            if await self._prepare(head, new) and (appended := await self._append_at(head or Head.begin(), new)):
                return {**outcomes, **appended}

    async def _prepare(self, head: Head | None, group: Sequence[_Waiting]) -> bool:
        """Return whether this node is at a head that has the tables of some requests. Otherwise, work towards that."""
        position = self._copy.state.position
        tables = {table.casefold() for waiting in group for table in waiting.request.tables}
        absent = sorted(tables - (head.tables.keys() if head else set()))
        is_at_head = head and position and position.id == head.id and tables <= position.tables.keys()
        if is_at_head:
            return True
        await self.catch_up()
        for waiting in group:
            self._check_able(waiting.request)
        for table in absent:
            await self.follower.begin_table(table)
        if head is not None or absent or self.follower.head is not None:
            return False
        if self.follower.obstacles:
            raise ServiceUnavailableError("it cannot begin a log now. Its health has the cause")
        self.follower.check_beginning()
        return True

    async def _append_at(self, head: Head, group: Sequence[_Waiting]) -> Mapping[str, Outcome] | None:
        request = group[0].request
        changes = group[0].changes
        shared = [cast("CheckedRows", waiting.changes[0]) for waiting in group] if len(group) > 1 else []
        if shared:
            changes = merge_inserts(shared)
        tables = {change.table.casefold() for change in changes}
        state = self._copy.state

        def resolve(replay: Replay) -> Resolution | None:
            return self.resolver.resolve(replay, head, request, changes) if self._copy.state is state else None

        position = state.position
        if (head.text and not (position and position.id == head.id)) or not (
            resolution := await self._copy.try_changes(tables, resolve)
        ):
            return None
        counts: list[tuple[int, ...]] = [(len(checked.rows),) for checked in shared]
        counts = counts or [tuple(resolution.counts)]
        outcomes = {
            waiting.key.name: Outcome(waiting.key.digest, own) for waiting, own in zip(group, counts, strict=True)
        }
        # As on one node, a commit that changes nothing leaves only a receipt that is a position.
        receipt = request.receipt if request.receipt and (resolution.drafts or request.receipt.replaces) else None
        if (
            new := await self._log.append(
                head, Addition(resolution.drafts, outcomes, receipt, resolution.measured, tables, request.branch)
            )
        ) is None:
            return None
        self.compactor.note_append(new)
        return outcomes


def _fail_unanswered(group: Sequence[_Waiting], _reply: asyncio.Task[None]) -> None:
    _fail(group, ServiceUnavailableError("it has stored the write, but no node has applied it yet"))


def _fail(group: Sequence[_Waiting], error: Exception) -> None:
    for waiting in group:
        if not waiting.result.done():
            waiting.result.set_exception(error)
