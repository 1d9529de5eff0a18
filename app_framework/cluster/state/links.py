"""Broken links between nodes that run. Each node reports whom it hears, and the reports are compared.

>>> watch, reports = LinkWatch(), {"a": ["b", "c"], "b": ["a"], "c": ["a", "b"]}
>>> [watch.update("abc", reports, now_s)[0] for now_s in (0, 5)]
[(), (('c', 'b'),)]
>>> Links(*watch.update("abc", reports, 6)).excluded("abc", leader="a")
frozenset({'c'})
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

CONFIRMED_S = 4.5
"""The time for which reports must differ. They do for a while when a node starts or dies, or the network splits."""
DISTRUST_S = (20.0, 320.0)
"""The shortest and the longest time for which a repaired link is unreliable. It doubles when the link breaks again."""
FORGIVEN_S = 600.0
"""The time without a fault after which a link begins with the shortest time again."""
LINKS_SHOWN_MAX = 5

Link = tuple[str, str]
"""A sender and a receiver."""


@dataclass(frozen=True, slots=True)
class Links:
    """The faults of the network as one node sees them."""

    broken: tuple[Link, ...] = ()
    unreliable: tuple[Link, ...] = ()  # the links that are broken, or were lately
    majority: frozenset[str] = frozenset()  # the silent nodes, if this one has lost the majority with them
    leader: str = ""  # the last known leader
    urls: Mapping[str, str] = field(default_factory=dict)  # the URL of each member
    has_diverged: bool = False  # whether this node keeps away from the majority, which has another history

    def unreachable_from(self, node: str) -> set[str]:
        """Return the running nodes from which a node gets no responses."""
        return {end for link in self.broken if node in link for end in link} - {node}

    def excluded(self, nodes: Collection[str], leader: str) -> frozenset[str]:
        """Return few of some nodes, without which the others and the leader all reach each other reliably."""
        pairs = {frozenset(link) for link in self.unreliable if {*link} <= {*nodes, leader}}
        excluded = {end for pair in pairs if leader in pair for end in pair} - {leader}
        while faults := Counter(end for pair in pairs if excluded.isdisjoint(pair) for end in pair):
            excluded.add(max(faults, key=lambda node: (faults[node], node)))
        return frozenset(excluded)

    def describe(self, nodes: Iterable[str]) -> str:
        """Return some nodes with their URLs, as alternatives."""
        return " or ".join(f"{node} ({self.urls[node]})" if node in self.urls else node for node in sorted(nodes))


NO_FAULTS = Links()


class LinkWatch:
    """Finds broken links, and remembers them for a while."""

    def __init__(self) -> None:
        self._missing_since_s: dict[Link, float] = {}
        self._faults: dict[Link, tuple[float, float]] = {}
        """The last time at which each link failed, and for how long it is unreliable after that."""

    def update(
        self, members: Collection[str], reports: Mapping[str, Collection[str]], now_s: float
    ) -> tuple[tuple[Link, ...], tuple[Link, ...]]:
        """Return the broken and the unreliable links.

        Args:
            members: the nodes of the cluster.
            reports: for this node and those that it hears, the nodes that they hear.
            now_s: the present time.
        """
        member_reports = {node: senders for node, senders in reports.items() if node in members}
        running = {*reports}.union(*member_reports.values()).intersection(members)
        missing = [
            (sender, node) for node, senders in member_reports.items() for sender in running.difference(senders, [node])
        ]
        self._missing_since_s = {link: self._missing_since_s.get(link, now_s) for link in missing}
        if not missing and not self._faults:
            return (), ()
        broken = sorted(link for link in missing if now_s - self._missing_since_s[link] >= CONFIRMED_S)
        self._faults = {link: fault for link, fault in self._faults.items() if now_s - fault[0] < FORGIVEN_S}
        for link in missing:
            failed_s, distrust_s = self._faults.get(link, (float("-inf"), 0.0))
            if now_s - failed_s < distrust_s:
                self._faults[link] = now_s, distrust_s
            elif link in broken:
                self._faults[link] = now_s, min(2 * distrust_s or DISTRUST_S[0], DISTRUST_S[1])
        lately = (link for link, (failed_s, distrust_s) in self._faults.items() if now_s - failed_s < distrust_s)
        return tuple(broken), tuple(sorted(filter(running.issuperset, lately)))


def describe_links(broken: Collection[Link]) -> str:
    """Return sentences about broken links; empty without any.

    >>> describe_links([("b", "c"), ("c", "b")])
    'The link between b and c is broken. Check the firewalls and routes there.'
    """
    names = [
        f"between {sender} and {receiver}" if (receiver, sender) in broken else f"from {sender} to {receiver}"
        for sender, receiver in broken
        if sender < receiver or (receiver, sender) not in broken
    ]
    sentences = [f"The link {name} is broken." for name in names[:LINKS_SHOWN_MAX]]
    if len(names) > LINKS_SHOWN_MAX:
        sentences.append(f"{len(names)} links are broken in all.")
    return " ".join([*sentences, "Check the firewalls and routes there."]) if names else ""
