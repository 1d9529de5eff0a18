"""Faults of the network between the nodes of a test."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection
from itertools import combinations
from typing import Protocol, TypedDict

from app_framework.messaging.memory import MemoryNetwork, router_of
from app_framework.messaging.memory_router import ANY_NODE


class NamedNode(Protocol):
    """An object with the name of a node."""

    @property
    def name(self) -> str:
        """The name of the node."""


class _Faults(TypedDict, total=False):
    delay_s: float | tuple[float, float]
    drop: float
    duplicate: float
    reorder: float


class NetworkFaults(ABC):
    """Holds, delays, drops, duplicates and reorders messages, and splits the network.

    Every fault concerns the messages between a node and another one, or all others by default.

    Attributes:
        network: the network.
    """

    def __init__(self, network: MemoryNetwork) -> None:
        self.network = network
        self._held: set[str] = set()
        self._rules: dict[tuple[str, str], _Faults] = {}

    def hold(self, node: NamedNode | str, other: NamedNode | str | None = None, *, one_way: bool = False) -> None:
        """Hold messages until `release`. Held messages are lost when the node is killed.

        Args:
            node: one end.
            other: the other end.
            one_way: whether to hold only the messages that `node` sends.
        """
        name = self._known(node)
        self._note_fault(f"hold {self._ends(node, other)}{', one way' if one_way else ''}")
        if other is None:
            self._held.add(name)
        for peer in self._others(name, other):
            self.network.hold(name, peer, one_way=one_way)

    def release(self, node: NamedNode | str, other: NamedNode | str | None = None) -> None:
        """Deliver the held messages in their order."""
        name = self._known(node)
        self._note_fault(f"release {self._ends(node, other)}")
        if other is None:
            self._held.discard(name)
        for peer in self._others(name, other):
            self.network.release(name, peer)

    def delay(
        self, node: NamedNode | str, seconds: float | tuple[float, float], other: NamedNode | str | None = None
    ) -> None:
        """Delay messages by a number of seconds, or by a random time from a range. 0 ends the delay."""
        self._rule(node, other, {"delay_s": seconds})

    def drop(self, node: NamedNode | str, share: float = 1.0, other: NamedNode | str | None = None) -> None:
        """Drop a share of the messages silently. 0 ends this."""
        self._rule(node, other, {"drop": share})

    def duplicate(self, node: NamedNode | str, share: float = 1.0, other: NamedNode | str | None = None) -> None:
        """Deliver a share of the messages twice. 0 ends this."""
        self._rule(node, other, {"duplicate": share})

    def reorder(self, node: NamedNode | str, share: float = 1.0, other: NamedNode | str | None = None) -> None:
        """Let later messages overtake a share of the messages. 0 ends this."""
        self._rule(node, other, {"reorder": share})

    def split(self, *groups: Collection[NamedNode | str], silent: bool = False) -> None:
        """Split the network, so that only nodes of the same group reach each other.

        All other nodes form one more group.

        Args:
            groups: the groups of nodes.
            silent: whether nodes do not notice the split, so that a query to another group waits until its time limit.
        """
        names = [[self._known(node) for node in group] for group in groups]
        rest = [node for node in self._names() if not any(node in group for group in names)]
        sides = " | ".join(", ".join(group) for group in (*names, rest) if group)
        self._note_fault(f"split {sides}{', silently' if silent else ''}")
        self.network.split(*names, silent=silent)

    def cut(self, node: NamedNode | str, other: NamedNode | str, *, one_way: bool = False) -> None:
        """Break the link between two nodes until `heal`, like a wrong firewall rule. Both still reach all others.

        Args:
            node: one end.
            other: the other end.
            one_way: whether only the messages that `node` sends are lost.
        """
        ends = self._known(node), self._known(other)
        if ends[0] == ends[1]:
            raise ValueError(f"`cut` needs two different nodes, not {ends[0]!r} twice")
        self._note_fault(f"cut {self._ends(node, other)}{', one way' if one_way else ''}")
        router_of(self.network).cuts |= {ends} if one_way else {ends, ends[::-1]}

    def heal(self) -> None:
        """End every fault, including `split`, and deliver held messages."""
        self._note_fault("heal")
        self.network.heal()
        router_of(self.network).cuts.clear()
        for a, b in combinations(self._names(), 2):
            self.network.release(a, b)
        self._held.clear()
        for a, b in self._rules:
            self.network.faults(a, b)
        self._rules.clear()

    @abstractmethod
    def _names(self) -> tuple[str, ...]:
        """Return the names of all nodes."""

    @abstractmethod
    def _known(self, node: NamedNode | str) -> str:
        """Return the name of a node, and raise an error if it does not exist."""

    @abstractmethod
    def _note_fault(self, text: str) -> None:
        """Record a fault for the report of a failed test."""

    def _ends(self, node: NamedNode | str, other: NamedNode | str | None) -> str:
        return self._known(node) if other is None else f"{self._known(node)} and {self._known(other)}"

    def _others(self, name: str, other: NamedNode | str | None) -> tuple[str, ...]:
        return tuple(node for node in self._names() if node != name) if other is None else (self._known(other),)

    def _rule(self, node: NamedNode | str, other: NamedNode | str | None, faults: _Faults) -> None:
        ends = (self._known(node), ANY_NODE if other is None else self._known(other))
        rule = self._rules.setdefault(ends, {})
        rule.update(faults)
        for kind, value in faults.items():
            self._note_fault(f"{kind.removesuffix('_s')} {self._ends(node, other)}: {value}")
        self.network.faults(*ends, **rule)

    def _join_faults(self, name: str) -> None:
        """Apply the existing faults between a node and all others to a new node, too."""
        for held in self._held - {name}:
            self.network.hold(held, name)
