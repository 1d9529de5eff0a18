"""The nodes with keyed tables: which ones respond, what each of them has, and the time that they share."""

from __future__ import annotations

import asyncio
import json
import logging
import sqlite3
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress

from app_framework.cluster.state.links import NO_FAULTS, Links
from app_framework.messaging.beacon import Beacon
from app_framework.messaging.bus import Message
from app_framework.messaging.messenger import Messenger
from app_framework.storage.soundness import DamagedFileError
from app_framework.storage.subjects import ROOT
from app_framework.tables.clock import TableClock
from app_framework.tables.history import ReplicaId
from app_framework.tables.partition import SILENCE_S

_logger = logging.getLogger(__name__)

BEACONS = f"{ROOT}.tables.beacons"
BEACON_S = 0.5
IDLE_BEACON_S = 1.0
"""The time between two announcements while all tables are quiescent, so that an idle cluster does less."""
SIZES_EVERY_S = 10.0
STARTING_S = 15.0
"""The time after its start for which a node waits for nodes that it has not heard of, before it replaces their copies.
After a power failure, all start at about the same time, and the disk of the first one may be an earlier copy."""
STEADY_S = 30.0
"""The time for which a node gets no partitions back if it has fallen silent twice within it, without a restart."""

Sizes = Mapping[str, Sequence[int]]
"""The entries and bytes of each table."""


class TableNodes:
    """Announces this node to the others, and notes their announcements.

    Args:
        name: the name of this node.
        clock: the time of the tables.
        messenger: communicates with other nodes; None on a node that is alone.
        members: returns the nodes that may have entries; None without a cluster.
        lacking: returns the nodes that cannot have entries, because they lack the starter.
        leads: returns whether this node leads the cluster.
        is_starting: returns whether the application of this node is starting. Until then, others own its partitions.
        links: returns the faults of the network between the nodes.
    """

    def __init__(
        self,
        name: str,
        clock: TableClock,
        messenger: Messenger | None,
        members: Callable[[], Sequence[str]] | None,
        lacking: Callable[[], Collection[str]],
        leads: Callable[[], bool],
        is_starting: Callable[[], bool] = lambda: False,
        links: Callable[[], Links] = lambda: NO_FAULTS,
    ) -> None:
        self.name = name
        self.clock = clock
        self.messenger = messenger
        self.is_in_cluster = members is not None
        self.members = members or (lambda: [name])
        self.leads = leads
        self.links = links
        self._returned_s: dict[str, float] = {}
        self._steady_s: dict[str, float] = {}
        self.sizes: dict[str, Sizes] = {}
        """For each node, the entries and bytes that it has of each table, copies included."""
        self.missing: tuple[str, ...] = ()
        """The nodes with entries that have not responded since this one started."""
        self.starting: set[str] = set()
        """The nodes whose application is starting."""
        self._are_all_announced = False
        self._missing_level = logging.INFO
        self._is_starting = is_starting
        self._lacking = lacking
        self.beacon = Beacon[ReplicaId](messenger, BEACON_S, SILENCE_S)
        """The announcements of files, and those of nodes with an empty id."""
        self._started_s = self._measured_s = self._announced_s = float("-inf")

    def open(self) -> None:
        """Begin the time in which other nodes may be starting, too."""
        self._started_s = asyncio.get_running_loop().time()
        self.clock.open()
        if not self._has_others():
            self.clock.settle()

    @property
    def starting_s(self) -> float:
        """The remaining time in which this node waits for nodes that it has not heard of."""
        return max(0.0, self._started_s + STARTING_S - asyncio.get_running_loop().time())

    def possible(self) -> list[str]:
        """Return the nodes of the cluster that can have entries."""
        lacking = self._lacking()
        return [node for node in self.members() if node not in lacking]

    def situation(self) -> object:
        """Return a value that stays equal as long as everything does on which the placement of partitions depends."""
        alive = {replica: not self.beacon.is_silent(replica) for replica in self.beacon.heard_s}
        steady = {node: self.is_steady(node) for node in self.possible()}
        return steady, alive, self.links(), self.starting_s > 0

    def excluded(self) -> frozenset[str]:
        """Return the nodes that should own nothing, so that all owners reach each other and this node."""
        return self.links().excluded(self.possible(), self.name)

    def is_steady(self, node: str) -> bool:
        """Return whether a node has started, and does not come and go."""
        return node not in self.starting and asyncio.get_running_loop().time() >= self._steady_s.get(node, 0.0)

    def silent(self) -> set[str]:
        """Return the nodes that have not been heard of for some time."""
        return {node for node in self.members() if node != self.name and not self.is_alive((node, ""))}

    def is_alive(self, replica: ReplicaId) -> bool:
        """Return whether a node has announced a file lately; with an empty id, whether it has announced itself."""
        return self.was_announced(replica) and not self.beacon.is_silent(replica)

    def announced_s(self, replica: ReplicaId) -> float:
        """Return the time of the last announcement of a file. Those over a link that works one way do not count."""
        links = self.links()
        return float("-inf") if (self.name, replica[0]) in links.broken else self.beacon.last_s(replica)

    def with_files(self) -> set[str]:
        """Return the nodes that have announced files lately."""
        return {replica[0] for replica in self.beacon.heard_s if replica[1] and self.is_alive(replica)}

    def may_be_alive(self, replica: ReplicaId) -> bool:
        """Return whether a replica is alive, or another node may not have opened it yet because all are starting."""
        return self.is_alive(replica) or (
            self.starting_s > 0 and replica[0] != self.name and not self.was_announced(replica)
        )

    def was_announced(self, replica: ReplicaId) -> bool:
        """Return whether a node has announced a file since this one started."""
        return replica in self.beacon.heard_s

    async def measure(self, measure: Callable[[], Sizes]) -> None:
        """Measure the tables of this node in a thread, if that was some time ago."""
        now_s = asyncio.get_running_loop().time()
        if now_s > self._measured_s + SIZES_EVERY_S:
            self._measured_s = now_s
            with suppress(sqlite3.Error, DamagedFileError):  # the next time may be better
                self.sizes[self.name] = await asyncio.to_thread(measure)

    async def announce(self, files: Collection[str], *, is_idle: bool) -> None:
        """Announce to the other nodes what this one has, and its time.

        Args:
            files: the ids of the files of this node.
            is_idle: whether all tables are quiescent, or there are none.
        """
        now_s = asyncio.get_running_loop().time()
        if not self._has_others() or now_s > self._started_s + SILENCE_S:
            self.clock.settle()
        is_starting = self._is_starting()
        self._note(self.name, files, is_starting=is_starting)
        if is_idle and now_s <= self._announced_s + IDLE_BEACON_S - BEACON_S / 2:
            return
        self._announced_s = now_s
        beacon: dict[str, object] = {"node": self.name, "files": list(files), "starting": is_starting}
        beacon["sizes"] = self.sizes.get(self.name, {})
        beacon["clock"] = self.clock.announcement(leads=self.leads())
        await self.beacon.send(BEACONS, json.dumps(beacon).encode())

    async def receive_beacon(self, message: Message) -> None:
        """Note the announcement of a node."""
        beacon = json.loads(message.data)
        self.sizes[beacon["node"]] = beacon["sizes"]
        if beacon["node"] != self.name:
            self.clock.receive_time(beacon["node"], beacon["clock"], leads=self.leads())
            self._note_return(beacon["node"], is_starting=beacon["starting"])
        self._note(beacon["node"], ("", *beacon["files"]), is_starting=beacon["starting"])

    def report_missing(self, active: Iterable[str]) -> None:
        """Say which nodes with active replicas are missing since the start, because they may have newer entries."""
        if self._are_all_announced:
            return
        if asyncio.get_running_loop().time() <= self._started_s + SILENCE_S:
            return
        missing = tuple(sorted(node for node in {*active} - {self.name} if not self.was_announced((node, ""))))
        self._are_all_announced = not missing and not self.starting_s
        # While this node starts, the others probably do, too.
        level = logging.WARNING if missing and not self._is_starting() else logging.INFO
        if (missing, level) != (self.missing, self._missing_level):
            self.missing, self._missing_level = missing, level
            _logger.log(level, "%s", self.waiting_reason or "keyed tables: this node no longer waits for others")

    @property
    def waiting_reason(self) -> str:
        """Why entries are unavailable after the start of this node; empty if no other node is missing."""
        if not self.missing:
            return ""
        return (
            f"keyed tables: this node waits for {', '.join(self.missing)}, which may have newer entries. "
            f"{STARTING_S + SILENCE_S:.0f} s after the start, partitions with another copy go on"
        )

    def _has_others(self) -> bool:
        """Return whether another node may know the time of the cluster."""
        return self.messenger is not None and any(node != self.name for node in self.members())

    def _note_return(self, node: str, *, is_starting: bool) -> None:
        if not is_starting and self.was_announced((node, "")) and not self.is_alive((node, "")):
            now_s = asyncio.get_running_loop().time()
            if now_s < self._returned_s.get(node, float("-inf")) + STEADY_S:
                self._steady_s[node] = now_s + STEADY_S
            self._returned_s[node] = now_s

    def _note(self, node: str, files: Collection[str], *, is_starting: bool) -> None:
        (self.starting.add if is_starting else self.starting.discard)(node)
        for replica in self.beacon.heard_s:
            if replica[0] == node and replica[1] not in files:
                self.beacon.end(replica)
        for file in files:
            self.beacon.hear((node, file))
