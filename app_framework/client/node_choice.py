"""The choice of the node for a request, as a pure function of earlier responses and of the time.

This module decides which node gets a request first, which one is next, and what is safe to send again.

A node that fails moves behind the others. It is probed after a second, then after two, four and so on, and returns to
its place when it responds. Requests of users never wait for a probe.

>>> nodes = NodeChoice(("http://a", "http://b"), members=2)
>>> nodes.failed("http://a", now_s=10.0).order()
('http://b', 'http://a')
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Literal
from zlib import crc32

from app_framework._internal.backoff import backoff_delay

ReadBalance = Literal["preferred", "round-robin", "fastest"]

PROBE_AFTER_S, PROBE_AFTER_MAX_S = 1.0, 30.0
"""The time after which a failed node is probed: the first time, and the longest."""
MEASURE_EVERY_S = 60.0
"""The time after which the speed of each node is measured again."""

MAYBE_WRITTEN = "MAYBE_WRITTEN"
_NOT_DONE = frozenset({"UNAVAILABLE", "SERVICE_UNAVAILABLE", "WRONG_NODE", "NOT_LEADER", "UNSTABLE", "NO_QUORUM"})
"""Codes that mean that a node has not executed the request, and that another one may do it.

A node without a majority may be cut off from one. TIMEOUT is missing, because the request may have been executed.
"""


def is_for_another_node(status: int, code: object) -> bool:
    """Return whether another node may serve a request to which a node gave this status and code.

    >>> is_for_another_node(503, "NOT_LEADER"), is_for_another_node(504, "TIMEOUT"), is_for_another_node(404, None)
    (True, False, False)
    """
    return status in (421, 502, 503, 504) and (code in (None, MAYBE_WRITTEN) or code in _NOT_DONE)


def may_be_done(status: int, code: object) -> bool:
    """Return whether a node that gave such a response may have executed the request, or let another one do it.

    Only an idempotent request may be sent to another node then. The page of a proxy has no code, and does not say.
    """
    return status != 421 and code in (None, MAYBE_WRITTEN)


@dataclass(frozen=True, slots=True)
class Failure:
    """The failures of a node since its last response."""

    count: int  # their number
    probe_at_s: float  # the time of the next probe


@dataclass(frozen=True, slots=True)
class Speed:
    """The speed of a node."""

    seconds: float  # the time of a short request
    measured_at_s: float  # when it was measured


@dataclass(frozen=True, slots=True)
class NodeChoice:
    """The nodes of a cluster or of a database, with everything that decides about their order."""

    urls: tuple[str, ...] = ()  # their URLs, the preferred one first
    members: int = 0  # the number of those that are complete. Only these share reads.
    balance: ReadBalance = "preferred"  # how reads are distributed
    # The number of members after the preferred one that are probed once. A node loads its routes with the first
    # request, which would take most of the time that a failover may take.
    standbys: int = 0
    failures: Mapping[str, Failure] = field(default_factory=dict)  # the nodes that do not respond
    speeds: Mapping[str, Speed] = field(default_factory=dict)  # the measured speeds
    reads: int = 0  # the number of reads so far

    def order(self, *, is_read: bool = False, key: str = "", first: str = "") -> tuple[str, ...]:
        """Return the nodes in the order in which a request tries them.

        Args:
            is_read: whether the request changes nothing, so that it may go to any complete node.
            key: a text that chooses the first node; empty for none.
            first: the URL of the node that should come first; empty for none.
        """
        members = list(self.urls[: self.members])
        others = self.urls[self.members :]
        if key and members:
            turn = crc32(key.encode()) % len(members)
            members = members[turn:] + members[:turn]
        elif is_read and self.balance == "round-robin":
            working = [url for url in members if url not in self.failures] or members
            first = working[self.reads % len(working)] if working else ""
            members.sort(key=lambda url: url != first)
        elif is_read and self.balance == "fastest":
            members.sort(key=lambda url: self.speeds[url].seconds if url in self.speeds else float("inf"))
        return tuple(sorted((*members, *others), key=lambda url: (url in self.failures, url != first)))

    def counted_read(self) -> NodeChoice:
        """Return the state after a read has begun."""
        return replace(self, reads=self.reads + 1)

    def failed(self, url: str, *, now_s: float) -> NodeChoice:
        """Return the state after a node has not responded to a request."""
        if url in self.failures:
            return self
        return replace(self, failures={**self.failures, url: Failure(1, now_s + PROBE_AFTER_S)})

    def probe_failed(self, url: str, *, now_s: float) -> NodeChoice:
        """Return the state after a node has not responded to a probe. The next probe comes later."""
        count = self.failures[url].count + 1 if url in self.failures else 1
        wait_s = backoff_delay(PROBE_AFTER_S, PROBE_AFTER_MAX_S, retries=count - 1)
        return replace(self, failures={**self.failures, url: Failure(count, now_s + wait_s)})

    def record_response(self, url: str) -> NodeChoice:
        """Return the state after a node has responded."""
        if url not in self.failures:
            return self
        return replace(
            self, failures={failed_url: known for failed_url, known in self.failures.items() if failed_url != url}
        )

    def measured(self, url: str, seconds: float, *, now_s: float) -> NodeChoice:
        """Return the state after a node has responded to a probe, with the time that this took."""
        return replace(self.record_response(url), speeds={**self.speeds, url: Speed(seconds, now_s)})

    def due(self, *, now_s: float) -> tuple[str, ...]:
        """Return the nodes that should be probed now."""
        due = [url for url, failure in self.failures.items() if failure.probe_at_s <= now_s]
        members = self.urls[: self.members]
        every_s = MEASURE_EVERY_S
        if self.balance != "fastest":
            members = members[1 : 1 + self.standbys]
            every_s = float("inf")
        old = (url for url in members if url not in self.speeds or self.speeds[url].measured_at_s + every_s <= now_s)
        return (*due, *(url for url in old if url not in self.failures))

    def probing(self, url: str, *, now_s: float) -> NodeChoice:
        """Return the state after a probe was sent, so that no second one is sent meanwhile."""
        if (failure := self.failures.get(url)) is not None:
            again_s = now_s + PROBE_AFTER_MAX_S
            return replace(self, failures={**self.failures, url: replace(failure, probe_at_s=again_s)})
        speed = Speed(self.speeds[url].seconds if url in self.speeds else float("inf"), now_s)
        return replace(self, speeds={**self.speeds, url: speed})

    def with_nodes(self, urls: tuple[str, ...], members: int) -> NodeChoice:
        """Return the state for other nodes of the database. What is known of the remaining ones stays."""
        return replace(
            self,
            urls=urls,
            members=members,
            failures={url: failure for url, failure in self.failures.items() if url in urls},
            speeds={url: speed for url, speed in self.speeds.items() if url in urls},
        )
