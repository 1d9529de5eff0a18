"""The running nodes with written tables. Their heartbeats replace the polling of idle logs."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING
from uuid import uuid4

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.distribution.errors import InvalidContributionError
from app_framework.distribution.log.records import FORMAT
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, QueryCubeContext
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.messaging.beacon import Beacon

if TYPE_CHECKING:
    from app_framework.messaging.bus import Message

SERVICE = "logs"
APPEND = "commit"
CATCH_UP = "follow"


@dataclass(frozen=True, slots=True)
class TableStatus:
    """The state of one written table on a node."""

    state: str  # `current`, `behind`, `loading` or `unlisted`
    columns: str  # a digest of the columns
    progress: str  # changes whenever the node learns of a change of the log
    obstacle: str = ""  # see `LoggedTableFeed`


@dataclass(frozen=True, slots=True)
class Workload:
    """The work of a node's appender, for the senders of requests."""

    advancing: tuple[str, ...] = ()  # the tags of the requests that have waited long, if it makes progress
    is_occupied: bool = False  # whether other work keeps its database from the log


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """The heartbeat of a node."""

    node: str
    incarnation: str
    tables: Mapping[str, TableStatus]  # empty when the node stops
    format: int  # the newest format of the log that it knows
    workload: Workload = Workload()


class Peers:
    """Announces the tables of this node, knows those of the others, and sends them requests.

    Args:
        context: this node, with its messenger and its limits.
        listed: the nodes that store the tables.
        read_own: returns the status of each table on this node.
        read_workload: returns that of this node.
        on_change: called with a table whose state has changed on some node.

    Attributes:
        statuses: those of all running nodes, also of this one. The mapping is replaced and never changed.
    """

    def __init__(
        self,
        context: QueryCubeContext,
        listed: Sequence[str],
        read_own: Callable[[], Mapping[str, TableStatus]],
        read_workload: Callable[[], Workload],
        on_change: Callable[[str], None],
    ) -> None:
        self.node = context.node
        self.messenger = context.messenger
        self.listed = listed
        self.statuses: Mapping[str, PeerStatus] = {}
        self._subject = context.subjects.announcements
        self._read_own = read_own
        self._read_workload = read_workload
        self._on_change = on_change
        self._client = DataCubeClient(context, lambda _: None)
        self._beacon = Beacon[str](context.messenger, context.limits.heartbeat_s, context.limits.suspect_s)
        self._incarnation = uuid4().hex
        self._complete_s = loop_time_s() + context.limits.suspect_s

    @property
    def is_complete(self) -> bool:
        """Whether this node has heard all listed nodes, or has listened for so long that the others do not run."""
        return {*self.listed} <= {self.node, *self.statuses} or loop_time_s() > self._complete_s

    async def call(self, node: str, endpoint: str, data: bytes, timeout_s: float) -> list[bytes]:
        """Return the response of a node. It fails as soon as the node is silent, or has started again."""
        return await self._client.send(DataCubeId(node, SERVICE), endpoint, data, timeout_s)

    def list_following(self, tables: Collection[str]) -> list[str]:
        """Return the running nodes that follow the log and store some tables. All of them follow its branches."""
        nodes = [node for node, status in sorted(self.statuses.items()) if status.tables]
        return [node for node in nodes if all(node in self.list_statuses(table) for table in tables)]

    def has_better_judge(self, node: str, tables: Collection[str]) -> bool:
        """Return whether a node has other columns than this one, while a node with the same ones may soon append."""

        def has_own_columns(other: str) -> bool:
            found = [(statuses.get(other), self.statuses[self.node].tables.get(name)) for name, statuses in listed]
            return all(
                status and own and status.columns == own.columns and not status.obstacle for status, own in found
            )

        listed = [(name, self.list_statuses(name)) for name in tables]
        return (
            self.node in self.statuses
            and not has_own_columns(node)
            and any(map(has_own_columns, self.list_following(tables)))
        )

    def list_appending(self, tables: Collection[str]) -> list[str]:
        """Return the nodes for a request, the preferred one first. In a rolling change, that has the same columns."""
        own = self.statuses[self.node].tables if self.node in self.statuses else {}
        ranks = {}
        for node, status in self.statuses.items():
            found = {name: status.tables.get(name) for name in tables or status.tables}
            stored = {name: table for name, table in found.items() if table and table.state != "unlisted"}
            if stored and len(stored) == len(found):
                has_other_columns = any(
                    name in own and table.columns != own[name].columns for name, table in stored.items()
                )
                is_behind = any(table.state != "current" for table in stored.values())
                ranks[node] = is_behind, has_other_columns, status.workload.is_occupied, node
        return sorted(ranks, key=ranks.__getitem__)

    def find_workload(self, node: str) -> Workload:
        """Return the workload in the last heartbeat of a node."""
        status = self.statuses.get(node)
        return status.workload if status else Workload()

    def list_statuses(self, table: str) -> dict[str, TableStatus]:
        """Return the status of a table on the running nodes that store it."""
        found = ((node, status.tables.get(table)) for node, status in sorted(self.statuses.items()))
        return {node: status for node, status in found if status and status.state != "unlisted"}

    async def run(self) -> None:
        """Send heartbeats until cancelled."""
        await self._beacon.run(self._announce)

    async def leave(self) -> None:
        """Notify the other nodes that this one is stopping."""
        await self._beacon.send(self._subject, write_json(PeerStatus(self.node, self._incarnation, {}, FORMAT)))

    async def receive(self, message: Message) -> None:
        """Take the heartbeat of another node."""
        with suppress(InvalidContributionError):
            status = read_json(PeerStatus, message.data, "the status of written tables")
            if status.node != self.node and self._note(status):
                await self._announce()  # a node that starts need not wait for the next heartbeat

    async def _announce(self) -> None:
        status = PeerStatus(self.node, self._incarnation, self._read_own(), FORMAT, self._read_workload())
        self._note(status)
        for node in filter(self._beacon.is_silent, [*self._beacon.heard_s]):
            self._beacon.forget(node)
            self._replace(node, None)
            self._abandon(node)
        await self._beacon.send(self._subject, write_json(status))

    def _note(self, status: PeerStatus) -> bool:
        """Keep a status, and return whether its node has just started."""
        known = self.statuses.get(status.node)
        self._beacon.hear(status.node)
        self._replace(status.node, status)
        if known is not None and known.incarnation != status.incarnation:
            self._abandon(status.node)
        return known is None or known.incarnation != status.incarnation

    def _abandon(self, node: str) -> None:
        self._client.fail_queries(str(DataCubeId(node, SERVICE)))

    def _replace(self, node: str, status: PeerStatus | None) -> None:
        if (known := self.statuses.get(node)) == status:
            return
        others = {name: other for name, other in self.statuses.items() if name != node}
        self.statuses = {**others, node: status} if status else others
        old = known.tables if known else {}
        new = status.tables if status else {}
        for table in sorted({*old, *new}):
            if old.get(table) != new.get(table):
                self._on_change(table)
