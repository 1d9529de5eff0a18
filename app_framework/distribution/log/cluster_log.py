"""The log of a cluster, as one node sees it. It runs the follower and the appender, and responds to other nodes."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import BackgroundTasks, wait_briefly
from app_framework.database.errors import ModelError
from app_framework.database.feeding.log_store import ALL_TABLES
from app_framework.database.feeding.table_feed import TableFeed
from app_framework.database.incoming.row_formats import RowFormatError, UnreadableBodyError
from app_framework.database.loading.stored_parts import hash_document
from app_framework.distribution.errors import WriteUnavailableError
from app_framework.distribution.log.appender import WAITING_MAX, Appender
from app_framework.distribution.log.checks import check_local_copy
from app_framework.distribution.log.compactor import LogCompactor
from app_framework.distribution.log.follower import LogFollower
from app_framework.distribution.log.local_copy import LocalCopy
from app_framework.distribution.log.peers import APPEND, CATCH_UP, SERVICE, Peers, TableStatus, Workload
from app_framework.distribution.log.progress import WatchedStore
from app_framework.distribution.log.requests import LogReply, LogRequest, Refusal
from app_framework.distribution.log.resolver import Resolver
from app_framework.distribution.log.restore import restore_rows
from app_framework.distribution.log.row_log import RowLog
from app_framework.distribution.log.sender import RequestSender
from app_framework.distribution.log.table_feed import IDLE_S, LoggedTableFeed
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError, QueryCubeContext
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.json_documents import write_json
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.distribution.serving.table_service import receive_pieces
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.olap.model.aggregation import AGGREGATIONS

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import ConsensusStore
    from app_framework.database import Database
    from app_framework.database.feeding.log_store import LogReader, LogStore
    from app_framework.distribution.comparison.records import NodeRecord
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.serving.write_guard import WriteGuard
    from app_framework.messaging import Call, Messenger

CATCH_UP_S = 600.0
"""The time limit of the call that lets another node catch up. The appending node usually stops waiting far earlier."""
RETRY_S = 1.0


@dataclass(frozen=True, slots=True)
class Membership:
    """The parts that exist while the node is in a cluster."""

    loop: asyncio.AbstractEventLoop
    peers: Peers
    follower: LogFollower
    feeds: Mapping[str, LoggedTableFeed]
    appender: Appender
    sender: RequestSender
    tasks: BackgroundTasks  # for the requests of components


class ClusterLog:
    """Follows the log of this node's written tables, and carries out requests to it.

    `set_readiness` gets the reason why this node should receive no traffic, or an empty text.

    Raises:
        ModelError: the rows of a table cannot enter the log.
    """

    def __init__(
        self,
        node: str,
        database: Database,
        store: LogStore,
        messenger: Messenger,
        guard: WriteGuard,
        limits: DistributionLimits,
        read_records: Callable[[], Mapping[str, NodeRecord]],
        set_readiness: Callable[[str], None],
    ) -> None:
        self.node = node
        self.copy = LocalCopy(database)
        self.tables = {table.name: table for table in self.copy.declared.values()}
        self.membership: Membership | None = None
        self.read_records = read_records
        self._set_readiness = set_readiness
        self._store = WatchedStore(store)
        self._messenger = messenger
        self._guard = guard
        self._limits = limits
        self._digests = {name: hash_document(self.copy.columns[name.casefold()])[:8] for name in self.tables}
        self._changed = asyncio.Event()
        self._running = AsyncExitStack()
        if problems := [*check_local_copy(self.copy, limits.written_bytes_max)]:
            raise ModelError(problems)
        store.restore_rows = self._restore_rows

    @property
    def joined(self) -> Membership:
        """The running parts.

        Raises:
            WriteUnavailableError: the node is in no cluster.
        """
        if self.membership is None:
            raise WriteUnavailableError(self.node, "it has not joined its cluster yet")
        return self.membership

    @property
    def counts_as_current(self) -> bool:
        """Whether this node serves some written table from its own rows, and without a warning."""
        if self.membership is None or not self.copy.tables:
            return False
        return any(feed.state.is_caught_up and not feed.state.error for feed in self.membership.feeds.values())

    async def open(self, cluster: str, consensus: ConsensusStore) -> None:
        """Begin to follow the log, and to accept requests."""
        subjects = SubjectNames(f"{cluster}/{SERVICE}")
        messenger = self._messenger
        context = QueryCubeContext(SERVICE, self.node, subjects, messenger, consensus, self._limits, AGGREGATIONS)
        placed = next(iter(self.tables.values())).whole_copy
        assert placed is not None
        peers = Peers(context, placed.nodes, self._read_statuses, self._read_workload, self._alert)
        follower = LogFollower(self.copy, RowLog(self._store), peers, self._update_readiness)
        compactor = LogCompactor(follower)
        resolver = Resolver(
            self.copy,
            self._guard,
            self._limits.written_bytes_max,
            self.read_records,
            lambda: follower.obstacles,
        )
        appender = Appender(follower, resolver, compactor, self.catch_up, self._update_copies)
        feeds = {name: LoggedTableFeed(name, follower) for name in self.tables}
        sender = RequestSender(peers, self._append, self.copy.database.limits.commit_timeout_s)
        requests = BackgroundTasks("requests to the log", expected=(Exception,))
        running = self._running
        running.push_async_callback(follower.stop)
        for feed in feeds.values():
            await feed.start()
            running.push_async_callback(feed.stop)
        self.membership = Membership(asyncio.get_running_loop(), peers, follower, feeds, appender, sender, requests)
        self._update_readiness()
        for endpoint, handler in ((APPEND, self._handle_append), (CATCH_UP, self._handle_catch_up)):
            subject = subjects.of_data(self.node, SERVICE, endpoint)
            service = await messenger.serve(subject, handler, concurrency_max=WAITING_MAX)
            running.push_async_callback(service.unsubscribe)
            running.push_async_callback(service.stop)
        running.push_async_callback(peers.leave)
        running.push_async_callback((await messenger.subscribe(subjects.announcements, peers.receive)).unsubscribe)
        running.push_async_callback(requests.stop)
        tasks = BackgroundTasks("written tables")
        running.push_async_callback(tasks.stop)
        if self.copy.tables:
            tasks.start(appender.run(), "appending")
            tasks.start(compactor.run(), "compacting")
        else:
            tasks.start(self._follow_branches(follower), "following the branches")
        tasks.start(peers.run(), "heartbeat")

    async def close(self) -> None:
        """Stop. The senders of running requests retry them on another node."""
        self.membership = None
        self._set_readiness("")
        await self._running.aclose()

    async def catch_up(self) -> None:
        """Apply the entries that the log has now.

        Raises:
            ServiceUnavailableError: this node stays behind.
        """
        joined = self.joined
        failure = None
        try:
            await joined.follower.follow()
        except Exception as error:
            failure = error
        if self.copy.tables:
            for feed in joined.feeds.values():
                feed.note_reading(failure)
        if failure is not None:  # it may quote rows
            raise ServiceUnavailableError("it cannot follow the log now. Its health has the cause") from failure

    def list_obstacles(self) -> Iterator[tuple[str, str, str]]:
        """Yield the node, the table and the reason for each copy that cannot follow the log without an operator."""
        if not self.membership:
            return
        for table in self.tables:
            for node, status in self.joined.peers.list_statuses(table).items():
                if status.obstacle:
                    yield node, table, status.obstacle
            if not self.copy.tables and (stall := self.joined.follower.stall):  # it follows only the branches
                yield self.node, table, stall

    def list_unserved(self) -> list[str]:
        """Return a sentence for each table that this node cannot serve, if no other node stands in for it."""
        if (joined := self.membership) is None:
            return []
        return [
            f"Table {table!r} cannot be read: {feed.obstacle}."
            for table, feed in joined.feeds.items()
            if feed.obstacle and feed.state.refusal is not None
            if all(status.obstacle for status in joined.peers.list_statuses(table).values())
        ]

    def list_warnings(self) -> dict[str, str]:
        """Return a sentence for each table whose log lacks a copy, so that the next failure could lose writes."""
        complete, wanted = self._store.count_copies(ALL_TABLES)
        if complete >= wanted:
            return {}
        return {name: f"The log of table {name!r} has {complete} of {wanted} copies." for name in self.tables}

    async def _restore_rows(self, backup: LogReader, wanted: str) -> Sequence[str]:
        joined = self.joined
        return await restore_rows(self.copy, joined.follower.log, joined.sender, backup, wanted)

    async def _follow_branches(self, follower: LogFollower) -> None:
        """Follow the log on a node without its tables, which has no feed that would."""
        while True:
            self._changed.clear()
            with suppress(*TableFeed.expected):
                await follower.follow()
            await asyncio.sleep(RETRY_S)
            if follower.is_current:
                await wait_briefly(self._changed, IDLE_S)

    async def _update_copies(self, requests: Sequence[LogRequest]) -> Mapping[str, int]:
        """Return the versions for the replies to requests that were appended."""
        branch = requests[0].branch
        tables = sorted({table for request in requests for table in request.tables})
        if requests[0].skips_copies:
            # The other nodes begin now, so that they are done when the sender waits for them.
            self.joined.tasks.start(self.await_copies(branch, tables, [self.node]), "the copies")
            with suppress(ServiceUnavailableError):
                return {self.node: await self.reach_version(branch, tables)}
        return await self.await_copies(branch, tables)

    async def await_copies(self, branch: str, tables: Sequence[str], skipped: Collection[str] = ()) -> dict[str, int]:
        """Let the running nodes apply the newest entries, and return the versions of those that do so in time."""
        peers = self.joined.peers
        wanted = json.dumps([branch, tables]).encode()
        versions = {}

        async def update(node: str) -> None:
            with suppress(MessengerError, RemoteError, DataCubeFailedError):
                versions[node] = int(b"".join(await peers.call(node, CATCH_UP, wanted, CATCH_UP_S)))

        tasks = BackgroundTasks("the copies of the log")
        nodes = [node for node in peers.list_following(tables) if node != self.node and node not in skipped]
        others = [tasks.start(update(node), node) for node in nodes]
        try:
            if self.node not in skipped:
                with suppress(ServiceUnavailableError):
                    versions[self.node] = await self.reach_version(branch, tables)
            if others:
                await asyncio.wait(others, timeout=self._limits.suspect_s)
        finally:
            await tasks.stop()
        return dict(sorted(versions.items()))

    async def reach_version(self, branch: str, tables: Sequence[str]) -> int:
        """Apply the newest entries, and return a version of a branch in which some tables have them."""
        follower = self.joined.follower
        if follower.is_near_head:
            await self.catch_up()
        followed = self.copy.tables.keys() - follower.obstacles.keys()
        if not follower.is_near_head or not followed.issuperset(map(str.casefold, tables)):
            raise ServiceUnavailableError("it has no current copy of these tables")
        database = self.copy.database
        found = database.branches.get(branch)
        return database.report(found).version if found else database.version

    async def _append(self, request: LogRequest) -> LogReply:
        if not self.copy.tables:
            raise ServiceUnavailableError("it has no copy of the written tables")
        try:
            return await self.joined.appender.append(request)
        except RowFormatError as error:
            raise UnreadableBodyError.of(error) from error
        except Exception as error:
            if isinstance(error, Refusal):
                return LogReply.of_refusal(error)
            raise

    async def _handle_append(self, call: Call) -> bytes:
        request = LogRequest.read(await receive_pieces(call, self._messenger, self._limits))
        for change in request.list_changes():
            self._guard.check(request.caller, change)
        return await REPLIES.pack(self._messenger, [write_json(await self._append(request))])

    async def _handle_catch_up(self, call: Call) -> bytes:
        return await REPLIES.pack(self._messenger, [b"%d" % await self.reach_version(*json.loads(call.data))])

    def _read_statuses(self) -> dict[str, TableStatus]:
        if (joined := self.membership) is None:
            return {}
        state = self.copy.state
        progress = f"{state.position.id if state.position else ''} {self._store.describe_copy(ALL_TABLES)}"
        tables = {}
        for name, feed in joined.feeds.items():
            if not self.copy.tables:
                condition = "unlisted"
            elif feed.state.is_caught_up:
                condition = "behind" if feed.state.error else "current"
            else:
                condition = "loading"
            tables[name] = TableStatus(condition, self._digests[name], progress, feed.obstacle)
        return tables

    def _read_workload(self) -> Workload:
        if (joined := self.membership) is None or not self._store.responds:
            return Workload()
        return Workload(tuple(joined.appender.requests.list_long()), self.copy.is_occupied)

    def _update_readiness(self) -> None:
        """Refuse traffic while the log has stalled, and a table has no earlier rows that results could have."""
        if (joined := self.membership) is None:
            return
        stall = joined.follower.stall
        unreadable = [table for table, feed in joined.feeds.items() if feed.state.refusal is not None]
        self._set_readiness(f"table {unreadable[0]!r} cannot be read: {stall}" if stall and unreadable else "")

    def _alert(self, table: str) -> None:
        self._changed.set()
        if self.membership and (feed := self.membership.feeds.get(table)):
            feed.alert()
