"""The written tables of a cluster, as one node sees them. It runs their feeds, and responds to other nodes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.client.cube_writes import CubeCommit
from app_framework.database.errors import InvalidRowsError, ModelError
from app_framework.database.loading.stored_parts import hash_document
from app_framework.database.model.schema import is_elsewhere, is_logged, whole_copy_of
from app_framework.distribution.errors import WriteRefusedError, WriteUnavailableError
from app_framework.distribution.protocol.data_cube_client import QueryCubeContext
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.distribution.writing.table_service import receive_write
from app_framework.distribution.writing.table_write import TableWrite, WriteReply, write_message
from app_framework.distribution.written.appender import WAITING_MAX, Appender
from app_framework.distribution.written.checks import check_stored_table
from app_framework.distribution.written.folder import LogCompactor
from app_framework.distribution.written.follower import LogFollower
from app_framework.distribution.written.peers import APPEND, CATCH_UP, SERVICE, Peers, TableStatus
from app_framework.distribution.written.row_log import RowLog
from app_framework.distribution.written.sender import WriteSender
from app_framework.distribution.written.stored_table import StoredTable
from app_framework.errors import ServiceUnavailableError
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
        self.tables = {name: StoredTable(name, database) for name, table in database.tables.items() if is_logged(table)}
        self._node = node
        self._store = store
        self._messenger = messenger
        self._guard = guard
        self._limits = limits
        self._digests = {name: hash_document(table.columns)[:8] for name, table in self.tables.items()}
        self._followers: Mapping[str, LogFollower] = {}
        self._appenders: dict[str, Appender] = {}
        self._peers: Peers | None = None  # None while it is closed
        self._running = AsyncExitStack()
        for table in self.tables.values():
            table.load_position()
        if problems := [
            p for table in self.tables.values() for p in check_stored_table(table, limits.written_bytes_max)
        ]:
            raise ModelError(problems)

    async def open(self, cluster: str, decisions: ConsensusStore) -> None:
        """Begin to follow the logs, and to accept writes."""
        subjects = SubjectNames(f"{cluster}/{SERVICE}")
        messenger = self._messenger
        context = QueryCubeContext(SERVICE, self._node, subjects, messenger, decisions, self._limits, AGGREGATIONS)
        running = self._running
        tasks = BackgroundTasks("written tables")
        self._followers = {name: LogFollower(table, RowLog(name, self._store)) for name, table in self.tables.items()}
        peers = Peers(context, self._read_statuses, self._alert)
        for follower in self._followers.values():
            await follower.start()
            running.push_async_callback(follower.stop)
        for endpoint, handler in ((APPEND, self._handle_append), (CATCH_UP, self._handle_catch_up)):
            subject = subjects.of_data(self._node, SERVICE, endpoint)
            service = await messenger.serve(subject, handler, concurrency_max=WAITING_MAX)
            running.push_async_callback(service.unsubscribe)
            running.push_async_callback(service.stop)
        running.push_async_callback(peers.leave)
        running.push_async_callback((await messenger.subscribe(subjects.announcements, peers.receive)).unsubscribe)
        running.push_async_callback(tasks.stop)
        for name, follower in self._followers.items():
            if not is_elsewhere(follower.stored.schema):
                compactor = LogCompactor(follower)
                self._appenders[name] = Appender(follower, compactor, peers, self._limits)
                tasks.start(self._appenders[name].run(), f"appending to {name}")
                tasks.start(compactor.run(), f"folding {name}")
        tasks.start(peers.run(), "heartbeat")
        self._peers = peers

    async def close(self) -> None:
        """Stop. The senders of running writes retry them on another node."""
        self._appenders = {}
        self._peers = None
        await self._running.aclose()

    async def write(self, write: TableWrite) -> CubeCommit:
        """Carry out a write to master once; see `WriteSender.send`."""
        copy = whole_copy_of(self.tables[write.table].schema)
        if self._peers is None or copy is None:
            raise WriteUnavailableError(self._node, "it has not joined its cluster yet")
        return await WriteSender(self._peers, self._append).send(write, copy.nodes[0])

    def list_obstacles(self) -> Iterator[tuple[str, str, str]]:
        """Yield the node, the table and the reason for each copy that cannot follow its log without an operator."""
        for table in self.tables:
            if self._peers:
                for node, status in self._peers.list_statuses(table).items():
                    if status.obstacle:
                        yield node, table, status.obstacle

    def list_warnings(self) -> dict[str, str]:
        """Return a sentence for each table whose log lacks a copy, so that the next failure could lose writes."""
        counts = {name: self._store.count_copies(name) for name in self.tables}
        return {
            name: f"The log of table {name!r} has {complete} of {wanted} copies."
            for name, (complete, wanted) in counts.items()
            if complete < wanted
        }

    async def _handle_append(self, call: Call) -> bytes:
        write = await receive_write(call, self._messenger, self._guard, self._limits)
        return await REPLIES.pack(self._messenger, write_message(await self._append(write)))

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

    async def _handle_catch_up(self, call: Call) -> bytes:
        follower = self._followers.get(table := call.data.decode())
        if follower is None or table not in self._appenders or not follower.is_near_head:
            raise ServiceUnavailableError(f"it has no current copy of table {table!r}")
        return await REPLIES.pack(self._messenger, [b"%d" % await follower.catch_up()])

    def _read_statuses(self) -> dict[str, TableStatus]:
        tables = {}
        for name, follower in self._followers.items():
            if is_elsewhere(follower.stored.schema):
                state = "unlisted"
            elif follower.state.is_caught_up:
                state = "behind" if follower.state.error else "current"
            else:
                state = "loading"
            position = follower.stored.position
            progress = f"{position.id if position else ''} {self._store.describe_copy(name)}"
            tables[name] = TableStatus(state, self._digests[name], progress, follower.obstacle)
        return tables

    def _alert(self, table: str) -> None:
        if follower := self._followers.get(table):
            follower.alert()
