"""Releases of the members: their versions, and the features that they lack.

Every node sends its own release as a header of its heartbeats, because the first release refuses heartbeats with
unknown fields. Nodes of version 0.1 send no such header. Their answer to a greeting tells its two releases apart.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache

from app_framework._internal.features import OF_STARTERS, Feature
from app_framework.cluster.membership.discovery import Greeting
from app_framework.cluster.membership.heartbeat import Heartbeat

HEADER = "Release"
BEFORE = "before 0.2"
"""The version of nodes that do not send one."""
OTHERS_MAX = 20
"""The number of other nodes in a header, those with the fewest features first. One is enough to keep an old meaning."""
BEFORE_FEATURES = frozenset({Feature.DOCUMENTS, Feature.LOOK_BACK})
"""The features of the second release of version 0.1. The first one has none."""


@dataclass(frozen=True, slots=True)
class Release:
    """The release of another node."""

    version: str = BEFORE
    features: frozenset[str] = BEFORE_FEATURES
    process: str = ""  # the id of the process that has it; empty until that is known


class MemberReleases:
    """The last known releases of the other members. Reading them is possible from every thread.

    Args:
        starters: the features that this node has because of its starters.
        greet: sends greetings to the nodes at some URLs, and returns their answers.
        changed: called when a release has changed.

    Attributes:
        own: the version of this node.
    """

    def __init__(
        self,
        starters: Collection[Feature],
        greet: Callable[[Collection[str]], Awaitable[Iterable[Greeting]]],
        changed: Callable[[], None],
    ) -> None:
        from app_framework import __version__

        self.own = __version__
        self._features = sorted((frozenset(Feature) - OF_STARTERS) | set(starters))
        self._greet = greet
        self._changed = changed
        self._greeting: set[str] = set()
        self._known: Mapping[str, Release] = {}
        self._headers: dict[str, str] = {}
        self._lacking: Mapping[Feature, tuple[str, ...]] = {}

    def headers(self) -> dict[str, str]:
        """Return the headers of a heartbeat. They also list other nodes, because a restarted node has not heard all."""
        if not self._headers:
            others = sorted(self._known.items(), key=lambda each: len(each[1].features))[:OTHERS_MAX]
            known = {node: [release.version, *release.features] for node, release in others}
            self._headers = {HEADER: json.dumps({"version": self.own, "features": self._features, "others": known})}
        return {**self._headers}

    def record(self, heartbeat: Heartbeat, headers: Mapping[str, str], is_other: Callable[[str], bool]) -> bool:
        """Record the release of a member from its heartbeat, and return whether it has to be greeted for that.

        Args:
            heartbeat: the heartbeat.
            headers: its headers.
            is_other: returns whether a name is that of another member.
        """
        node = heartbeat.id
        if HEADER not in headers:
            known = self._known.get(node, Release())
            if known.process == heartbeat.nonce:
                return False
            # Until it answers the greeting, it has what it had before. It may have restarted with the same release.
            self._learn({node: Release(features=known.features & BEFORE_FEATURES)})
            return bool(heartbeat.url) and node not in self._greeting
        own, others = _read_header(headers[HEADER], heartbeat.nonce)
        told = {other: release for other, release in others.items() if other not in self._known and is_other(other)}
        if told or self._known.get(node) != own:
            self._learn({**told, node: own})
        return False

    async def greet(self, heartbeat: Heartbeat) -> None:
        """Find out which release of version 0.1 a member has."""
        self._greeting.add(heartbeat.id)
        try:
            for greeting in await self._greet([heartbeat.url]):
                if greeting.process in ("", heartbeat.nonce):  # otherwise, the node has just restarted
                    features = BEFORE_FEATURES if greeting.process else frozenset[str]()
                    self._learn({heartbeat.id: Release(BEFORE, features, heartbeat.nonce)})
        finally:
            self._greeting.discard(heartbeat.id)

    def forget(self, node: str) -> None:
        """Forget a node that is no longer a member."""
        self._learn({}, {each: release for each, release in self._known.items() if each != node})

    def version(self, node: str) -> str | None:
        """Return the version of another member; None if nothing has been heard of it."""
        return self._known[node].version if node in self._known else None

    def lacking(self, feature: Feature) -> tuple[str, ...]:
        """Return the other members that are known to lack a feature."""
        return self._lacking.get(feature, ())

    def _learn(self, news: Mapping[str, Release], before: Mapping[str, Release] | None = None) -> None:
        """Replace what is known as a whole, because other threads read it."""
        known = {**(self._known if before is None else before), **news}
        if known != self._known:
            self._known, self._headers = known, {}
            self._lacking = {
                feature: tuple(node for node, release in known.items() if feature not in release.features)
                for feature in Feature
            }
            self._changed()


@lru_cache(64)
def _read_header(header: str, process: str) -> tuple[Release, Mapping[str, Release]]:
    """Return the release of a heartbeat's sender, and those of other nodes. The header hardly ever changes."""
    sent = json.loads(header)
    others = {node: Release(version, frozenset(features)) for node, (version, *features) in sent["others"].items()}
    return Release(sent["version"], frozenset(sent["features"]), process), others
