"""The running nodes with written tables. Their heartbeats replace the polling of idle logs."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING
from uuid import uuid4

from app_framework.distribution.errors import InvalidContributionError
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, QueryCubeContext
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.messaging.beacon import Beacon

if TYPE_CHECKING:
    from app_framework.messaging.bus import Message

SERVICE = "logs"
APPEND = "append"
CATCH_UP = "catch-up"


@dataclass(frozen=True, slots=True)
class TableStatus:
    """The state of one written table on a node."""

    state: str  # `current`, `behind`, `loading` or `unlisted`
    columns: str  # a digest of the columns
    progress: str  # changes whenever the node learns of a change of the log
    obstacle: str = ""  # see `LogFollower`


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """The heartbeat of a node."""

    node: str
    incarnation: str
    tables: Mapping[str, TableStatus]  # empty when the node stops


class Peers:
    """Announces the tables of this node, knows those of the others, and sends them requests.

    Args:
        context: this node, with its messenger and its limits.
        read_own: returns the status of each table on this node.
        on_change: called with a table whose state has changed on some node.

    Attributes:
        statuses: those of all running nodes, also of this one. The mapping is replaced and never changed.
    """

    def __init__(
        self,
        context: QueryCubeContext,
        read_own: Callable[[], Mapping[str, TableStatus]],
        on_change: Callable[[str], None],
    ) -> None:
        self.node = context.node
        self.messenger = context.messenger
        self.statuses: Mapping[str, PeerStatus] = {}
        self._subject = context.subjects.announcements
        self._read_own = read_own
        self._on_change = on_change
        self._client = DataCubeClient(context, lambda _: None)
        self._beacon = Beacon[str](context.messenger, context.limits.heartbeat_s, context.limits.suspect_s)
        self._incarnation = uuid4().hex

    async def call(self, node: str, endpoint: str, data: bytes, timeout_s: float) -> list[bytes]:
        """Return the response of a node. It fails as soon as the node is silent, or has started again."""
        return await self._client.send(DataCubeId(node, SERVICE), endpoint, data, timeout_s)

    def read_columns(self, table: str) -> str:
        """Return the digest of a table's columns on this node; empty before its first heartbeat."""
        own = self.statuses.get(self.node)
        return own.tables[table].columns if own else ""

    def list_statuses(self, table: str) -> dict[str, TableStatus]:
        """Return the status of a table on the running nodes that store it."""
        found = ((node, status.tables.get(table)) for node, status in sorted(self.statuses.items()))
        return {node: status for node, status in found if status and status.state != "unlisted"}

    async def run(self) -> None:
        """Send heartbeats until cancelled."""
        await self._beacon.run(self._announce)

    async def leave(self) -> None:
        """Notify the other nodes that this one is stopping."""
        await self._beacon.send(self._subject, write_json(PeerStatus(self.node, self._incarnation, {})))

    async def receive(self, message: Message) -> None:
        """Take the heartbeat of another node."""
        with suppress(InvalidContributionError):
            status = read_json(PeerStatus, message.data, "the status of written tables")
            if status.node != self.node and self._note(status):
                await self._announce()  # a node that starts need not wait for the next heartbeat

    async def _announce(self) -> None:
        self._note(status := PeerStatus(self.node, self._incarnation, self._read_own()))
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
