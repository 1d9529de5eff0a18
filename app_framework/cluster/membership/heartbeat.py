"""Heartbeats of nodes and their evaluation. They are kept in memory only, because a failure is not a decision."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, fields
from functools import lru_cache
from typing import override

from app_framework._internal.clock import Clock
from app_framework.cluster.identity import StoreKind
from app_framework.cluster.state.clocks import RemoteClock
from app_framework.cluster.state.supervisor import HeartbeatReport
from app_framework.cluster.state.timings import ClusterRules
from app_framework.cluster.state.view import NodeState
from app_framework.messaging.beacon import Beacon
from app_framework.messaging.bus import NO_HEADERS
from app_framework.messaging.messenger import Messenger

HEARTBEAT_BYTES_MAX = 4096
ERROR_HEADER = "Trouble"
"""The header with the storage error of the sender."""
HEARS = "Hears"
"""The header with the nodes whose heartbeats the sender receives."""
CLOCKS = "Clocks"
"""The header with the wall clock and the monotonic clock of the sender, in milliseconds."""


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """Message in which a node reports its state twice a second. Its last two fields are sent as headers."""

    id: str  # the name of the node
    uid: str  # the id of its folder
    nonce: str  # the id of its process
    state: NodeState  # its state in the election
    term: int  # the newest term that it knows
    url: str
    route: str  # the address of its messenger server
    revision: int  # the newest write of the store that it has received
    epoch: int  # the newest epoch that it knows
    place: StoreKind  # the place of the consensus store, as far as it knows
    founder: str  # the name of the node whose SQLite file that is
    founder_uid: str  # the uid of that node
    tolerates: int = 0  # the number of voters that may fail, from the leader; 0 from other nodes
    stopping: bool = False  # whether it is about to stop
    error: str = ""  # why it cannot store metadata, with its disk
    hears: tuple[str, ...] = ()  # the nodes whose heartbeats it receives

    def as_bytes(self) -> bytes:
        """Return the heartbeat as it is sent, without what `headers` has."""
        return _encode(self)

    def headers(self) -> dict[str, str]:
        """Return the headers of the message."""
        headers = {ERROR_HEADER: json.dumps(self.error)} if self.error else {}
        return headers | {HEARS: json.dumps(self.hears)}

    @classmethod
    def from_bytes(cls, data: bytes, headers: Mapping[str, str] = NO_HEADERS) -> Heartbeat | None:
        """Return the heartbeat in a message; None if it is something else. Fields of newer versions are ignored."""
        if len(data) > HEARTBEAT_BYTES_MAX:
            return None
        return _decode(data, headers.get(ERROR_HEADER, '""'), headers.get(HEARS, "[]"))


_FIELDS = tuple(field.name for field in fields(Heartbeat))
_CACHE_SIZE = 64
"""The number of heartbeats whose conversions are cached. Most are the same as the last one of their node."""


@lru_cache(_CACHE_SIZE)
def _encode(heartbeat: Heartbeat) -> bytes:
    sent = {name: getattr(heartbeat, name) for name in _FIELDS if name not in ("error", "hears")}
    return json.dumps(sent, separators=(",", ":")).encode()


@lru_cache(_CACHE_SIZE)
def _decode(data: bytes, error: str, hears: str) -> Heartbeat | None:
    try:
        known = {name: value for name, value in json.loads(data).items() if name in _FIELDS}
        senders = tuple(map(str, json.loads(hears)))
        return Heartbeat(**{**known, "error": json.loads(error), "hears": senders})
    except ValueError, TypeError, AttributeError:
        return None


class HeartbeatMonitor(Beacon[str]):
    """The heartbeats of the members.

    Attributes:
        last: the last heartbeat of each node.
    """

    def __init__(self, messenger: Messenger, clock: Clock, rules: ClusterRules) -> None:
        super().__init__(messenger, rules.pulse_s, rules.supervisor.inactive_s, clock.monotonic_s)
        self.last: dict[str, Heartbeat] = {}
        self._clock = clock
        self._clocks: dict[str, RemoteClock] = {}

    def clock_headers(self) -> dict[str, str]:
        """Return the headers from which other nodes measure the clock of this one."""
        return {CLOCKS: f"{self._clock.now().timestamp() * 1000:.0f} {self._clock.monotonic_s() * 1000:.0f}"}

    def record_clock(self, node: str, headers: Mapping[str, str]) -> None:
        """Measure the clock of a node from the headers of its heartbeat."""
        try:
            wall_s, monotonic_s = (int(millis) / 1000 for millis in headers[CLOCKS].split())
        except KeyError, ValueError, OverflowError:
            self._clocks.pop(node, None)
        else:
            self._clocks.setdefault(node, RemoteClock()).add_sample(wall_s, monotonic_s, self._clock.monotonic_s())

    def clock_ahead_s(self, node: str) -> float | None:
        """Return how far the clock of a node is ahead of this one; None if it has not reported its time."""
        remote = self._clocks.get(node)
        if remote is None or remote.origin_s is None:
            return None
        return remote.origin_s + self._clock.monotonic_s() - self._clock.now().timestamp()

    def record(self, heartbeat: Heartbeat) -> None:
        """Record a heartbeat."""
        self.last[heartbeat.id] = heartbeat
        self.hear(heartbeat.id)
        if heartbeat.stopping:
            self.end(heartbeat.id)

    @override
    def forget(self, sender: str) -> None:
        super().forget(sender)
        self.last.pop(sender, None)
        self._clocks.pop(sender, None)

    def heard(self) -> tuple[str, ...]:
        """Return the nodes whose heartbeats arrive."""
        return tuple(node for node in self.last if not self.is_silent(node))

    def reports(self) -> Mapping[str, HeartbeatReport]:
        """Return the reports that the supervisor needs."""
        return {
            node: HeartbeatReport(self.heard_s[node], heartbeat.url, heartbeat.route, heartbeat.stopping)
            for node, heartbeat in self.last.items()
        }
