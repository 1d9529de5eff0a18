"""State of one data cube at a query cube, as a pure function of events.

required ──announced──▸ discovering ──admitted──▸ active ───lost───▸ suspect
                             │                       ▲                  │
                             └──refused──▸ refused   └────announced─────┘

A data cube that was started again is another incarnation. Its contribution is fetched before it is queried. A suspect
data cube is not queried, and queries that need it are refused: a silent data cube is still required.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Literal

Phase = Literal["required", "discovering", "active", "suspect", "refused"]


@dataclass(frozen=True, slots=True)
class ContributionVersion:
    """Identification of a contribution. Two contributions with the same stamp are equal."""

    incarnation: str  # the id of the running cube, which changes with every start
    version: int  # the version of its data
    state: str = ""  # a digest of everything else in the contribution; empty if it does not matter


@dataclass(frozen=True, slots=True)
class Peer:
    """The state of one data cube at a query cube."""

    phase: Phase = "required"  # the phase; see the diagram above
    announced: ContributionVersion | None = None  # the newest contribution that it announced
    # the contribution that is used for queries; None if there is none of this incarnation
    known: ContributionVersion | None = None
    fetching: ContributionVersion | None = None  # the contribution that is being fetched
    refused: str | None = None  # the reason why its newest contribution was refused
    refused_stamp: ContributionVersion | None = None  # the refused contribution, which is not fetched again


@dataclass(frozen=True, slots=True)
class AnnouncementReceived:
    """The data cube sent an announcement."""

    stamp: ContributionVersion


@dataclass(frozen=True, slots=True)
class Discovered:
    """The contribution of the data cube was admitted. The fetched one may be newer than the announced one."""

    stamp: ContributionVersion


@dataclass(frozen=True, slots=True)
class Refused:
    """The contribution of the data cube was refused. The one that was admitted before stays in use."""

    stamp: ContributionVersion
    reason: str


@dataclass(frozen=True, slots=True)
class Retry:
    """Something has changed, so a refused contribution may be admitted now."""


@dataclass(frozen=True, slots=True)
class FetchFailed:
    """The contribution of the data cube could not be fetched. The next announcement causes another attempt."""


@dataclass(frozen=True, slots=True)
class Lost:
    """The data cube is silent, or a query did not reach it."""


Event = AnnouncementReceived | Discovered | Refused | Retry | FetchFailed | Lost


@dataclass(frozen=True, slots=True)
class Fetch:
    """Fetch its contribution, and cancel the fetch that is running."""

    stamp: ContributionVersion  # the announced contribution
    since: ContributionVersion | None  # the known contribution, so that only changes are sent; None for all of it


@dataclass(frozen=True, slots=True)
class FailQueries:
    """Expect no responses from it any more: queries that wait for one fail."""


Effect = Fetch | FailQueries


def step(peer: Peer, event: Event) -> tuple[Peer, tuple[Effect, ...]]:
    """Return the state of a data cube after an event, and the actions that follow."""
    if isinstance(event, AnnouncementReceived):
        stamp = event.stamp if _is_later(event.stamp, peer.announced) else peer.announced
        return _handle_announcement(replace(peer, announced=stamp), stamp or event.stamp)
    if isinstance(event, Discovered):
        return _handle_discovery(peer, event.stamp)
    if isinstance(event, Refused):
        phase: Phase = "refused" if peer.known is None else peer.phase
        return replace(peer, phase=phase, fetching=None, refused=event.reason, refused_stamp=event.stamp), ()
    if isinstance(event, Retry):
        return _fetch(replace(peer, refused_stamp=None)) if peer.refused_stamp is not None else (peer, ())
    if isinstance(event, FetchFailed):
        return replace(peer, fetching=None), ()
    return _lost(peer)


def _is_later(stamp: ContributionVersion, announced: ContributionVersion | None) -> bool:
    """Return whether an announcement is not older than the last one. Announcements may overtake each other."""
    return announced is None or stamp.incarnation != announced.incarnation or stamp.version >= announced.version


def _handle_announcement(peer: Peer, stamp: ContributionVersion) -> tuple[Peer, tuple[Effect, ...]]:
    effects: tuple[Effect, ...] = ()
    if peer.known is not None and peer.known.incarnation != stamp.incarnation:
        # The known contribution belongs to a process that has ended, which will not respond any more.
        effects = (FailQueries(),) if peer.phase == "active" else ()
        peer = replace(peer, phase="discovering", known=None)
    elif peer.phase == "suspect":
        peer = replace(peer, phase="active" if peer.known else "discovering")
    elif peer.phase == "required":
        peer = replace(peer, phase="discovering")
    if peer.fetching is not None and peer.fetching.incarnation != stamp.incarnation:
        peer = replace(peer, fetching=None)  # the previous process will not send it any more
    if peer.known == stamp:
        return replace(peer, refused=None, refused_stamp=None), effects
    fetching, more = _fetch(peer)
    return fetching, (*effects, *more)


def _fetch(peer: Peer) -> tuple[Peer, tuple[Effect, ...]]:
    stamp = peer.announced
    if stamp is None or peer.fetching is not None or stamp == peer.refused_stamp:
        return peer, ()
    return replace(peer, fetching=stamp), (Fetch(stamp, peer.known),)


def _handle_discovery(peer: Peer, stamp: ContributionVersion) -> tuple[Peer, tuple[Effect, ...]]:
    fetched = peer.fetching
    peer = replace(peer, fetching=None)
    if peer.announced is not None and peer.announced.incarnation != stamp.incarnation:
        return _fetch(peer)
    phase: Phase = "suspect" if peer.phase == "suspect" else "active"
    peer = replace(peer, phase=phase, known=stamp, refused=None, refused_stamp=None)
    # The contribution is at least as new as the announcement that caused the fetch, even if their stamps differ.
    announced = peer.announced
    has_changed = announced is not None and announced not in (stamp, fetched) and announced.version >= stamp.version
    return _fetch(peer) if has_changed else (peer, ())


def _lost(peer: Peer) -> tuple[Peer, tuple[Effect, ...]]:
    if peer.phase not in ("active", "discovering"):
        return peer, ()
    return replace(peer, phase="suspect"), (FailQueries(),)
