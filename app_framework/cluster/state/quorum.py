"""Majority of the voting servers, as far as one node receives heartbeats of their nodes.

>>> quorum = Quorum({"a": 1, "b": 1, "c": 1}, silent=frozenset({"a", "b"}))
>>> quorum.holds, quorum.to_start()
(False, (1, ('a', 'b')))
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Quorum:
    """Votes by node, and the silent nodes."""

    votes: Mapping[str, int]  # the number of voting servers of each node; empty if it is not known
    silent: frozenset[str]  # the nodes without a recent heartbeat
    # Those of them that run with a new data folder. They are not the members that they were, and cannot vote.
    emptied: frozenset[str] = frozenset()
    running: frozenset[str] = frozenset()  # those of them that run, while their messenger cannot be reached

    @property
    def missing(self) -> int:
        """The number of votes that are missing for a majority."""
        if not self.votes:
            return 0
        present = sum(votes for node, votes in self.votes.items() if node not in self.silent)
        return max(0, majority_of(sum(self.votes.values())) - present)

    @property
    def holds(self) -> bool:
        """True if there is a majority, or the votes are not known."""
        return self.missing == 0

    @property
    def is_lost(self) -> bool:
        """True if no majority can return, because too many nodes have lost their data folders.

        >>> Quorum({"a": 1}, silent=frozenset({"a"}), emptied=frozenset({"a"})).is_lost
        True
        """
        left = sum(votes for node, votes in self.votes.items() if node not in self.emptied)
        return bool(self.votes) and left < majority_of(sum(self.votes.values()))

    @property
    def tolerates(self) -> int:
        """The number of nodes that may still fail, in the worst order."""
        present = [votes for node, votes in self.votes.items() if node not in self.silent]
        return tolerated_failures(present, sum(self.votes.values()))

    def to_start(self) -> tuple[int, tuple[str, ...]]:
        """Return how many nodes to start for a majority, and the silent nodes to choose from.

        >>> Quorum({"a": 2, "b": 1}, silent=frozenset({"a"})).to_start()
        (1, ('a',))
        >>> Quorum({"a": 1, "b": 1, "c": 1, "d": 1, "e": 1}, silent=frozenset("abcd")).to_start()
        (2, ('a', 'b', 'c', 'd'))
        """
        away = sorted((self.silent - self.emptied) & self.votes.keys(), key=lambda node: (-self.votes[node], node))
        chosen: list[str] = []
        while not self.is_lost and sum(self.votes[node] for node in chosen) < self.missing:
            chosen.append(away[len(chosen)])
        if not chosen:
            return 0, ()
        as_good = [node for node in away if self.votes[node] >= self.votes[chosen[-1]]]
        worst = sum(self.votes[node] for node in as_good[-len(chosen) :])
        return len(chosen), tuple(as_good if worst >= self.missing else chosen)


UNKNOWN = Quorum({}, frozenset())
"""Quorum while the votes are not known. No node is silent in it."""


def majority_of(servers: int) -> int:
    """Return the number of servers that form a majority."""
    return servers // 2 + 1


def tolerated_failures(machines: Iterable[int], servers: int) -> int:
    """Return how many machines a group of servers can lose, in the worst order.

    Args:
        machines: the number of servers on each running machine.
        servers: the size of the group, including servers that are down.
    """
    up = sorted(machines, reverse=True)
    return next((dead for dead in range(len(up)) if sum(up[dead + 1 :]) < majority_of(servers)), 0)
