"""The written tables of a cluster, as one node sees them. It sends each write to the node that appends it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import TYPE_CHECKING
from uuid import uuid4

from app_framework._internal.concurrency.background import BackgroundTasks, loop_time_s
from app_framework.client.cube_writes import CubeCommit
from app_framework.database.errors import InvalidRowsError, ModelError
from app_framework.distribution.errors import UnclearWriteError, WriteRefusedError, WriteUnavailableError
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, DataCubeFailedError, QueryCubeContext
from app_framework.distribution.protocol.data_cube_requests import ANSWERS
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.distribution.writing.table_service import receive_write
from app_framework.distribution.writing.table_write import TableWrite, WriteReply, read_message, write_message
from app_framework.distribution.written.appender import WAITING_MAX, Appender
from app_framework.distribution.written.checks import check_stored_table
from app_framework.distribution.written.folder import LogFolder
from app_framework.distribution.written.follower import LogFollower
from app_framework.distribution.written.peers import Peers, PeerStatus, TableStatus
from app_framework.distribution.written.row_log import RowLog
from app_framework.distribution.written.stored_table import StoredTable
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.messaging.errors import MessengerError, NoRespondersError, RemoteError
from app_framework.olap.errors import QueryError
from app_framework.olap.execution.row_formats import RowFormatError
from app_framework.olap.model.aggregation import AGGREGATIONS

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import ConsensusStore
    from app_framework.database import Database
    from app_framework.database.feeding.log_store import LogStore
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.writing.guard import WriteGuard
    from app_framework.messaging import Call, Messenger

PATIENCE_S = 15.0
"""The time after which a write without an outcome is given up."""
ATTEMPT_S = 8.0
"""The time after which it is sent to the next node, although the first one is alive."""
BYTES_PER_S = 256 << 10
"""Both times grow by a second for each so many bytes of the body."""
RETRY_S = 0.2
_SERVICE, _APPEND, _CATCH_UP = "logs", "append", "catch-up"
_PASSING = ("OVERLOADED", "SERVICE_UNAVAILABLE", "UNAVAILABLE", "NO_QUORUM", "UNSTABLE", "TIMEOUT", "INTERNAL")
"""The codes of errors that say nothing about the write. It may count, and another node may accept it."""


class ClusterLogs:
    """Follows the logs of this node's written tables, and carries out writes to them.

    Raises:
        ModelError: the rows of a table cannot begin a log.
    """

    def __init__(
        self,
        node: str,
        database: Database,
        store: LogStore,
        messenger: Messenger,
        guard: WriteGuard,
        limits: DistributionLimits,
    ) -> None:
        self.tables = {name: StoredTable(name, database) for name, each in database.tables.items() if each._is_logged}
        self._node, self._database, self._store = node, database, store
        self._messenger, self._guard, self._limits = messenger, guard, limits
        self._digests = {name: _digest(sorted(each.columns.items())) for name, each in self.tables.items()}
        self._followers: Mapping[str, LogFollower] = {}
        self._appenders: dict[str, Appender] = {}
        self._connection: tuple[DataCubeClient, Peers] | None = None
        self._running = AsyncExitStack()
        for table in self.tables.values():
            table.load_position()
        if problems := [p for each in self.tables.values() for p in check_stored_table(each, limits.written_bytes_max)]:
            raise ModelError(problems)

    async def open(self, cluster: str, decisions: ConsensusStore) -> None:
        """Begin to follow the logs, and to accept writes."""
        subjects, running, tasks = SubjectNames(f"{cluster}/{_SERVICE}"), self._running, BackgroundTasks("logs")
        context = QueryCubeContext(
            _SERVICE, self._node, subjects, self._messenger, decisions, self._limits, AGGREGATIONS
        )
        client = DataCubeClient(context, lambda _: None)
        self._followers = {name: LogFollower(each, RowLog(name, self._store)) for name, each in self.tables.items()}
        peers = Peers(
            self._messenger,
            subjects.announcements,
            self._limits,
            partial(self._read_status, uuid4().hex),
            self._alert,
            lambda node: client.fail_queries(str(DataCubeId(node, _SERVICE))),
        )
        self._connection = client, peers
        for name, follower in self._followers.items():
            await follower.start()
            running.push_async_callback(follower.stop)
            if not follower.stored.schema._is_elsewhere:
                folder, bytes_max = LogFolder(follower), self._limits.written_bytes_max
                follower.on_reading = folder.note_reading
                spread, may_begin = partial(self._spread, name), partial(self._may_begin, name)
                self._appenders[name] = Appender(follower, folder, bytes_max, spread, may_begin)
                tasks.start(self._appenders[name].run(), f"appending to {name}")
                tasks.start(folder.run(), f"folding {name}")
        for endpoint, answer in ((_APPEND, self._answer_append), (_CATCH_UP, self._answer_catch_up)):
            subject = subjects.of_data(self._node, _SERVICE, endpoint)
            service = await self._messenger.serve(subject, answer, concurrency_max=WAITING_MAX)
            running.push_async_callback(service.unsubscribe)
            running.push_async_callback(service.stop)
        running.push_async_callback(peers.leave)
        running.push_async_callback(
            (await self._messenger.subscribe(subjects.announcements, peers.receive)).unsubscribe
        )
        tasks.start(peers.run(), "heartbeat")
        running.push_async_callback(tasks.stop)

    async def close(self) -> None:
        """Stop. The senders of running writes repeat them on another node."""
        self._appenders = {}
        await self._running.aclose()
        self._connection = None

    def list_obstacles(self) -> Iterator[tuple[str, str, str]]:
        """Yield the node, the table and the reason for each copy that cannot follow its log without an operator."""
        for table in self.tables if self._connection else ():
            for node, status in self._peers.list_statuses(table).items():
                if status.obstacle:
                    yield node, table, status.obstacle

    # -- sending -------------------------------------------------------------------------------------------------------

    async def write(self, write: TableWrite) -> CubeCommit:
        """Carry out a write to master once, on the first node that can append it.

        Raises:
            WriteUnavailableError: no node with the table runs.
            UnclearWriteError: the write may count.
            UserError: it is refused.
        """
        # The keys of different users must not meet.
        write = replace(write, request_id=_digest(write.caller and write.caller.name, write.request_id or uuid4().hex))
        extra_s = len(write.body) / BYTES_PER_S
        end_s, copy = loop_time_s() + PATIENCE_S + extra_s, self.tables[write.table].schema._copy
        assert copy is not None
        failure: ServiceUnavailableError = WriteUnavailableError(copy.nodes[0], "no node with the table answers")
        while loop_time_s() < end_s:
            for node in self._list_appending(write.table):
                try:
                    reply = await self._send(node, write, min(ATTEMPT_S + extra_s, end_s - loop_time_s()))
                except NoRespondersError:
                    continue
                except UnclearWriteError as error:
                    failure = error
                    if loop_time_s() < end_s:
                        continue
                    raise
                return _read_reply(write, reply)
            await asyncio.sleep(RETRY_S)
        raise failure

    def _list_appending(self, table: str) -> list[str]:
        """Return the nodes for a write, the preferred one first. In a rolling change, that has the same columns."""
        statuses = self._peers.list_statuses(table)

        def rank(node: str) -> tuple[bool, bool]:
            return statuses[node].state != "current", statuses[node].columns != self._digests[table]

        return sorted(statuses, key=rank)

    async def _send(self, node: str, write: TableWrite, timeout_s: float) -> WriteReply:
        try:
            async with asyncio.timeout(timeout_s):
                if node == self._node:
                    return await self._append(write)
                message = await ANSWERS.pack(self._messenger, write_message(write))
                pieces = await self._client.send(DataCubeId(node, _SERVICE), _APPEND, message, timeout_s)
            return read_message(WriteReply, pieces)
        except NoRespondersError:
            raise
        except RemoteError as error:
            if error.code in _PASSING:
                raise UnclearWriteError(node, error.detail) from error
            raise WriteRefusedError(error.detail, error.code) from error
        except (MessengerError, DataCubeFailedError, TimeoutError) as error:
            raise UnclearWriteError(node, "it does not answer") from error
        except (UserError, FrameworkError) as error:
            if getattr(error, "code", "INTERNAL") in _PASSING:
                raise UnclearWriteError(node, str(error)) from error
            raise

    # -- appending -----------------------------------------------------------------------------------------------------

    async def _answer_append(self, call: Call) -> bytes:
        write = await receive_write(call, self._messenger, self._guard, self._limits)
        return await ANSWERS.pack(self._messenger, write_message(await self._append(write)))

    async def _append(self, write: TableWrite) -> WriteReply:
        if (appender := self._appenders.get(write.table)) is None:
            raise ServiceUnavailableError(f"it has no copy of table {write.table!r}")
        try:
            appended = await appender.append(write)
        except InvalidRowsError as error:
            return WriteReply(invalid_rows=tuple(error.problems))
        except QueryError as error:
            return WriteReply(invalid_filters=error.problems)
        except RowFormatError as error:
            raise WriteRefusedError(f"The body {error.reason}.") from error
        return WriteReply(appended.rows, versions=appended.versions)

    def _may_begin(self, table: str) -> bool:
        others = (each for node, each in self._peers.list_statuses(table).items() if node != self._node)
        return all(each.state != "loading" and not each.obstacle for each in others)

    async def _spread(self, table: str) -> Mapping[str, int]:
        """Let the running nodes apply the newest entries, and return the versions of those that do so in time."""
        versions = {}

        async def catch_up(node: str) -> None:
            with suppress(MessengerError, RemoteError, DataCubeFailedError):
                to, timeout_s = DataCubeId(node, _SERVICE), self._limits.discovery_timeout_s
                versions[node] = int(b"".join(await self._client.send(to, _CATCH_UP, table.encode(), timeout_s)))

        tasks = BackgroundTasks(f"the copies of {table}")
        others = [tasks.start(catch_up(node), node) for node in self._peers.list_statuses(table) if node != self._node]
        try:
            with suppress(ServiceUnavailableError):
                versions[self._node] = await self._followers[table].catch_up()
            if others:
                await asyncio.wait(others, timeout=self._limits.suspect_s)
        finally:
            await tasks.stop()
        return dict(sorted(versions.items()))

    async def _answer_catch_up(self, call: Call) -> bytes:
        follower = self._followers.get(table := call.data.decode())
        if follower is None or table not in self._appenders or not follower.is_near_head:
            raise ServiceUnavailableError(f"it has no current copy of table {table!r}")
        return await ANSWERS.pack(self._messenger, [b"%d" % await follower.catch_up()])

    # -- heartbeats ----------------------------------------------------------------------------------------------------

    def _read_status(self, incarnation: str) -> PeerStatus:
        tables = {}
        for name, follower in self._followers.items():
            if follower.stored.schema._is_elsewhere:
                state = "unlisted"
            elif follower.state.is_caught_up:
                state = "behind" if follower.state.trouble else "current"
            else:
                state = "loading"
            position = follower.stored.position
            progress = f"{position.id if position else ''} {self._store.describe_copy(name)}"
            tables[name] = TableStatus(state, self._digests[name], progress, follower.obstacle)
        return PeerStatus(self._node, incarnation, tables)

    def _alert(self, table: str) -> None:
        if follower := self._followers.get(table):
            follower.alert()

    @property
    def _client(self) -> DataCubeClient:
        return self._require_connection()[0]

    @property
    def _peers(self) -> Peers:
        return self._require_connection()[1]

    def _require_connection(self) -> tuple[DataCubeClient, Peers]:
        if self._connection is None:
            raise WriteUnavailableError(self._node, "it has not joined its cluster yet")
        return self._connection


def _read_reply(write: TableWrite, reply: WriteReply) -> CubeCommit:
    if reply.invalid_filters:
        raise QueryError.of(reply.invalid_filters)
    if reply.invalid_rows:
        raise InvalidRowsError(write.table, reply.invalid_rows)
    return CubeCommit(write.table, reply.rows, reply.versions)


def _digest(*values: object) -> str:
    return sha256(repr(values).encode()).hexdigest()[:32]
