"""Releases of the members: their versions, and the features that they lack. A header of each heartbeat has both."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import lru_cache

from app_framework._internal.features import OF_STARTERS, Feature

OLDEST_PEER = "0.11"
"""The previous release. A node shares its cluster with no older one; see `older_nodes`."""
HEADER = "Release"
WITHOUT_HEADER = "0.1"
"""The version of a node whose heartbeats do not name one."""
OTHERS_MAX = 20
"""The number of other nodes in a header, those with the fewest features first."""


@dataclass(frozen=True, slots=True)
class Release:
    """The release of another node."""

    version: str
    features: frozenset[str]


class MemberReleases:
    """The last known releases of the other members. Reading them is possible from every thread.

    Args:
        starters: the features that this node has because of its starters.
        changed: called when a release has changed.

    Attributes:
        own: the version of this node.
    """

    def __init__(self, starters: Collection[Feature], changed: Callable[[], None]) -> None:
        self.own = own_version()
        self._features = sorted({*(frozenset(Feature) - OF_STARTERS), *starters})
        self._changed = changed
        self._known: Mapping[str, Release] = {}
        self._headers: dict[str, str] = {}
        self._lacking: Mapping[Feature, tuple[str, ...]] = {}

    def headers(self) -> dict[str, str]:
        """Return the headers of a heartbeat. They also list other nodes, because a restarted node may not know all."""
        if not self._headers:
            others = sorted(self._known.items(), key=lambda item: len(item[1].features))[:OTHERS_MAX]
            known = {node: [release.version, *release.features] for node, release in others}
            self._headers = {HEADER: json.dumps({"version": self.own, "features": self._features, "others": known})}
        return {**self._headers}

    def record(self, node: str, headers: Mapping[str, str], is_other: Callable[[str], bool]) -> None:
        """Record the release of a member, and those that it reports for members whose release is unknown here.

        Args:
            node: the member.
            headers: the headers of its heartbeat.
            is_other: returns whether a name is that of another member.
        """
        own, others = _read_header(headers.get(HEADER))
        reported = {other: release for other, release in others.items() if other not in self._known and is_other(other)}
        if reported or self._known.get(node) != own:
            self._learn({**reported, node: own})

    def forget(self, node: str) -> None:
        """Forget a node that is no longer a member."""
        self._learn({}, {other_node: release for other_node, release in self._known.items() if other_node != node})

    def version(self, node: str) -> str | None:
        """Return the version of another member; None if it is unknown."""
        return self._known[node].version if node in self._known else None

    def lacking(self, feature: Feature) -> tuple[str, ...]:
        """Return the other members that are known to lack a feature."""
        return self._lacking.get(feature, ())

    def _learn(self, news: Mapping[str, Release], before: Mapping[str, Release] | None = None) -> None:
        """Replace what is known as a whole, because other threads read it."""
        known = {**(self._known if before is None else before), **news}
        if known != self._known:
            self._known = known
            self._headers = {}
            self._lacking = {
                feature: tuple(node for node, release in known.items() if feature not in release.features)
                for feature in Feature
            }
            self._changed()


def own_version() -> str:
    """Return the version of this node."""
    from app_framework import __version__

    return __version__


def read_version(headers: Mapping[str, str]) -> str:
    """Return the version of the node that has sent a heartbeat."""
    return _read_header(headers.get(HEADER))[0].version


@lru_cache(64)
def is_too_old(version: str) -> bool:
    """Return whether a version is older than the previous release.

    >>> [is_too_old(version) for version in ("0.10.12", "0.11.0rc1", "0.12.0", "1.0")]
    [True, False, False, False]
    """
    theirs, oldest = ([*map(int, re.findall(r"[0-9]{1,9}", text)[:2])] for text in (version, OLDEST_PEER))
    return theirs < oldest


@lru_cache(64)
def _read_header(header: str | None) -> tuple[Release, Mapping[str, Release]]:
    """Return the release of a heartbeat's sender, and those of other nodes. The header hardly ever changes."""
    if header is None:
        return Release(WITHOUT_HEADER, frozenset()), {}
    sent = json.loads(header)
    others = {node: Release(version, frozenset(features)) for node, (version, *features) in sent["others"].items()}
    return Release(sent["version"], frozenset(sent["features"])), others
