"""The protocol of all feeds, and their statistics."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Protocol


@dataclass(slots=True)
class FeedState:
    """The statistics of a feed since its start. Only the feed changes them.

    Attributes:
        commits: the number of versions that it created.
        rows: the number of committed rows.
        rejected: the number of rejected rows.
        refused: the number of files or messages that were refused as a whole.
        dropped: the number of lost messages: too many were waiting, or they could not be committed.
        waiting: the number of known files or messages that are not committed yet.
        waiting_since_s: the time at which the oldest of them began to wait, on the monotonic clock.
        skipped: the files that are ignored because their names do not indicate the format.
        problem: the current problem; None if there is none.
        last_refusal: the reason for the last refusal.
        left_out: the optional fields of durable events for which the table has no column.
    """

    commits: int = 0
    rows: int = 0
    rejected: int = 0
    refused: int = 0
    dropped: int = 0
    waiting: int = 0
    waiting_since_s: float | None = None
    skipped: frozenset[str] = frozenset()
    problem: str | None = None
    last_refusal: str | None = None
    left_out: frozenset[str] = frozenset()

    @property
    def lag_s(self) -> float:
        """The time for which the oldest file or message has been waiting."""
        return 0.0 if self.waiting_since_s is None else max(0.0, time.monotonic() - self.waiting_since_s)


class Feed(Protocol):
    """A component that commits arriving files or messages to a table."""

    @property
    def name(self) -> str:
        """The name of the feed."""

    @property
    def table(self) -> str:
        """The name of the table that receives the rows."""

    @property
    def state(self) -> FeedState:
        """The statistics of the feed."""

    async def start(self) -> None:
        """Start the feed, and return when it can receive files or messages."""

    async def stop(self) -> None:
        """Accept nothing more, and return after the current commit."""
