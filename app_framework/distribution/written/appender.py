"""Checks writes against the newest rows, and appends them. Small inserts that are waiting share an entry."""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from typing import TYPE_CHECKING, cast

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.database.commits.request import CheckedRows, check_few_rows
from app_framework.database.commits.staging import BATCH, ROW, find_unique_references, try_insert
from app_framework.database.errors import InvalidRowsError, TooManyCommitsError
from app_framework.database.model.changes import Delete, IncomingRow, Insert
from app_framework.database.model.quoting import names
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.writing.table_service import is_plain_json, read_change
from app_framework.distribution.written.checks import describe_excess
from app_framework.distribution.written.payloads import measure_rows, pack_delete, pack_rows, unpack_change
from app_framework.distribution.written.peers import CATCH_UP, Peers, TableStatus
from app_framework.distribution.written.row_log import Outcome
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.errors import MessengerError, RemoteError

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.writing.table_write import TableWrite
    from app_framework.distribution.written.folder import LogCompactor
    from app_framework.distribution.written.follower import LogFollower
    from app_framework.distribution.written.records import Columns, Head, Payload

WAITING_MAX = 1_024
GROUP_MAX = 256
CATCH_UP_S = 600.0
"""The time limit of the call that lets another node catch up. The appending node usually stops waiting far earlier."""
SMALL_BYTES = 16 << 10
"""The largest body that is checked in the event loop, and can share an entry."""


@dataclass(frozen=True, slots=True)
class Appended:
    """The result of a write."""

    rows: int
    versions: Mapping[str, int]  # of the nodes that have applied it


@dataclass(frozen=True, slots=True)
class _Request:
    write: TableWrite
    digest: str
    checked: CheckedRows | None  # its rows, if they are few and valid whatever the table has
    result: asyncio.Future[Appended]


@dataclass(frozen=True, slots=True)
class _Checked:
    """Writes that fit the newest rows, as one entry."""

    payload: Payload
    counts: Sequence[int]  # the number of rows of each
    deletes_by: Columns | None = None


class Appender:
    """Appends the writes to one table in their order.

    Args:
        follower: keeps the rows of this node equal to the log.
        compactor: shortens the log.
        peers: the running nodes.
        limits: the largest size of the table, and the time for which a write waits for other nodes.
    """

    def __init__(
        self, follower: LogFollower, compactor: LogCompactor, peers: Peers, limits: DistributionLimits
    ) -> None:
        self._follower = follower
        self._stored = follower.stored
        self._log = follower.log
        self._compactor = compactor
        self._peers = peers
        self._bytes_max = limits.written_bytes_max
        self._wait_s = limits.suspect_s
        self._waiting: deque[_Request] = deque()
        self._arrived = asyncio.Event()

    async def append(self, write: TableWrite) -> Appended:
        """Carry out a write, unless one with the same `request_id` counts already.

        Raises:
            ServiceUnavailableError: the write may count, and should be retried.
            UserError: it is refused.
        """
        if not self._follower.state.is_caught_up or self._follower.obstacle:
            raise ServiceUnavailableError(f"it has no current copy of table {write.table!r}")
        if len(self._waiting) >= WAITING_MAX:
            raise TooManyCommitsError(WAITING_MAX)
        digest = sha256(f"{write.format} {write.encoding} ".encode() + write.body).hexdigest()[:16]
        request = _Request(write, digest, self._check_alone(write), asyncio.get_running_loop().create_future())
        self._waiting.append(request)
        self._arrived.set()
        return await request.result

    async def run(self) -> None:
        """Append the waiting writes, until cancelled."""
        group: list[_Request] = []
        try:
            while True:
                self._arrived.clear()
                while group := self._take_group():
                    await self._append_and_resolve(group)
                await self._arrived.wait()
        finally:
            _fail([*group, *self._waiting], ServiceUnavailableError("it is stopping"))

    def _check_alone(self, write: TableWrite) -> CheckedRows | None:
        stored = self._stored
        database = self._stored.database
        if len(write.body) > SMALL_BYTES or not is_plain_json(write, stored.schema):
            return None
        if find_unique_references(stored.schema, database.references):
            return None
        with read_change(database, write) as change:
            (checked,) = check_few_rows(database.tables, [change])
        return checked if isinstance(checked, CheckedRows) else None

    def _take_group(self) -> list[_Request]:
        """Take the first write, and those behind it that can share its entry."""
        group: dict[str, _Request] = {}
        can_share = not self._stored.has_constraints
        while self._waiting and len(group) < GROUP_MAX:
            request = self._waiting[0]
            if group and not (can_share and request.checked and request.write.request_id not in group):
                break
            if not self._waiting.popleft().result.done():  # otherwise, its sender has given up
                group[request.write.request_id] = request
                can_share = can_share and request.checked is not None
        return [*group.values()]

    async def _append_and_resolve(self, group: Sequence[_Request]) -> None:
        try:
            outcomes = await self._append_once(group)
            if not (versions := await self._update_copies()):
                raise ServiceUnavailableError("it has stored the write, but no node has applied it yet")
        except Exception as error:
            if len(group) > 1 and isinstance(error, InvalidRowsError | WriteRefusedError):
                for request in group:  # each gets its own outcome
                    await self._append_and_resolve([request])
            else:
                _fail(group, error)
            return
        for request in group:
            outcome = outcomes[request.write.request_id]
            if outcome.digest != request.digest:
                _fail([request], WriteRefusedError("Another write has had this Idempotency-Key.", "CONFLICT"))
            elif not request.result.done():
                request.result.set_result(Appended(outcome.rows, versions))

    async def _update_copies(self) -> Mapping[str, int]:
        """Let the running nodes apply the newest entries, and return the versions of those that do so in time."""
        versions = {}

        async def catch_up(node: str) -> None:
            with suppress(MessengerError, RemoteError, DataCubeFailedError):
                pieces = await self._peers.call(node, CATCH_UP, self._stored.name.encode(), CATCH_UP_S)
                versions[node] = int(b"".join(pieces))

        tasks = BackgroundTasks(f"the copies of {self._stored.name}")
        others = [tasks.start(catch_up(node), node) for node in self._list_others()]
        try:
            with suppress(ServiceUnavailableError):
                versions[self._peers.node] = await self._follower.catch_up()
            if others:
                await asyncio.wait(others, timeout=self._wait_s)
        finally:
            await tasks.stop()
        return dict(sorted(versions.items()))

    def _list_others(self) -> dict[str, TableStatus]:
        statuses = self._peers.list_statuses(self._stored.name)
        return {node: status for node, status in statuses.items() if node != self._peers.node}

    async def _append_once(self, group: Sequence[_Request]) -> Mapping[str, Outcome]:
        """Append the writes that do not count yet, and return the outcomes of all. Begin again if the head moves."""
        while True:
            head, outcomes = await self._log.read_head([request.write.request_id for request in group])
            if not (new := [request for request in group if request.write.request_id not in outcomes]):
                return outcomes
            if all(request.result.done() for request in new):
                raise ServiceUnavailableError("nobody waits for the write any more")
            if head is None:
                await self._begin_log()
            elif self._stored.position is None or self._stored.position.id != head.id:
                await self._follower.catch_up()
            elif (appended := await self._append_at(head, new)) is not None:
                return {**outcomes, **appended}

    async def _begin_log(self) -> None:
        await self._follower.catch_up()  # it fails if this node remembers a log
        if any(status.state == "loading" or status.obstacle for status in self._list_others().values()):
            raise ServiceUnavailableError("it waits for another node, which may have rows from before the log")
        await self._follower.begin_log()

    async def _append_at(self, head: Head, requests: Sequence[_Request]) -> Mapping[str, Outcome] | None:
        checked = await self._stored.read(lambda cursor, rows: self._check(cursor, rows, head, requests))
        payload = checked.payload if any(checked.counts) else None
        if payload is not None and self._stored.has_constraints:
            change = await asyncio.to_thread(unpack_change, self._stored.schema, payload.data, checked.deletes_by)
            await self._stored.check_constraints(change)
        counted = zip(requests, checked.counts, strict=True)
        outcomes = {request.write.request_id: Outcome(request.digest, count) for request, count in counted}
        if (new := await self._log.append(head, payload, checked.deletes_by, outcomes)) is None:
            return None
        self._compactor.note_append(new)
        return outcomes

    def _check(self, cursor: Cursor, rows: str, head: Head, requests: Sequence[_Request]) -> _Checked:
        if len(requests) > 1:
            parts = [request.checked for request in requests if request.checked]
            merged = Insert(self._stored.name, _merge_rows(parts))
            return _Checked(self._check_insert(cursor, rows, head, merged)[0], [len(part.rows) for part in parts])
        write = requests[0].write
        with read_change(self._stored.database, write) as change:
            if isinstance(change, Delete):
                payload, count = pack_delete(cursor, self._stored.schema, rows, change, json.loads(write.body))
                return _Checked(payload, [count], payload.columns)
            payload, count = self._check_insert(cursor, rows, head, change)
            return _Checked(payload, [count])

    def _check_insert(self, cursor: Cursor, rows: str, head: Head, insert: Insert) -> tuple[Payload, int]:
        table = self._stored.schema
        with try_insert(cursor, table, self._stored.database.references, rows, insert) as count:
            payload = pack_rows(cursor, table, BATCH, f"ORDER BY {ROW}")
            # The log is at least as large as the table, so the table is measured only near its limit.
            if count and head.base.size + head.size + payload.size > self._bytes_max:
                staying = f"(FROM {rows} AS t ANTI JOIN {BATCH} USING ({names(table.key)}))" if table.key else rows
                if (size := measure_rows(cursor, table, staying) + payload.size) > self._bytes_max:
                    text = f"Table {table.name!r} would have {describe_excess(size, self._bytes_max)}."
                    raise WriteRefusedError(text, "TOO_LARGE")
            return payload, count


def _merge_rows(inserts: Sequence[CheckedRows]) -> list[IncomingRow]:
    """Return the rows of several inserts. A later row replaces the one with the same key."""
    rows: dict[object, IncomingRow] = {}
    for request in inserts:
        rows.update(zip(request.rows, cast("list[IncomingRow]", request.insert.rows), strict=True))
    return [*rows.values()]


def _fail(requests: Sequence[_Request], error: Exception) -> None:
    for request in requests:
        if not request.result.done():
            request.result.set_exception(error)
