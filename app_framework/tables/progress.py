"""The state in memory on both sides of a pull. `partition` has the rules that change it."""

from __future__ import annotations

import secrets
from dataclasses import dataclass, field

LONG_AGO_S = -10.0
"""A time before the start of the clock, for events that have not happened. Pulls carry it, so it must be finite."""


@dataclass(slots=True)
class FollowerProgress:
    """An owner's knowledge of one follower. It begins anew with each epoch."""

    contact_s: float = LONG_AGO_S  # the time of its last pull or offer
    sent_s: float = LONG_AGO_S  # the time at which the owner sent it the last page
    confirmed_s: float = LONG_AGO_S  # the time at which the owner sent the newest page that it has confirmed
    stored: int | None = None  # the number up to which it has everything; None if unknown
    needs_tombstones_after: int | None = None  # the number after which it may lack removals; None if unknown
    may_quiesce: bool = False  # whether its last pull said that it can stop pulling
    is_quiescent: bool = False  # whether the owner has let it stop. Its last pull stays parked.


@dataclass(slots=True)
class PullState:
    """A follower's state between its pull and the owner's response."""

    requested_s: float  # the time of the last pull
    received_s: float  # the time of the last page. The owner's lease ends at most one lease later.
    timeout_s: float  # the time after which the pull is sent again
    request: int = field(default_factory=lambda: secrets.randbits(40))  # the number of the last pull
    retries: int = 0  # the number of earlier pulls that requested the same. A late page for one of them counts.
    echo_s: float = LONG_AGO_S  # the owner's time in the last page
    rollback_to: int | None = None  # the number after which the next page replaces this replica's changes
    rollback_keys: tuple[str, ...] = ()  # the keys of those changes

    def clear_rollback(self) -> None:
        """Record that no changes wait for a rollback."""
        self.rollback_to = None
        self.rollback_keys = ()
