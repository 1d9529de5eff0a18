"""Clocks as components, so that tests can control the time."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import Protocol

STEP_S = 1.0
"""The smallest change against the monotonic clock which means that somebody has set the wall clock."""
TRUSTED_AFTER_S = 3_600.0
"""The time for which a wall clock must stay ahead after a jump, before anything is deleted because of it."""


class Clock(Protocol):
    """A source of the current time."""

    def now(self) -> datetime:
        """Return the wall-clock time, always with a time zone."""

    def monotonic_s(self) -> float:
        """Return seconds on a scale that never goes back. Only differences are meaningful."""


class SystemClock:
    """The clock of the machine."""

    def now(self) -> datetime:
        """Return the wall-clock time in UTC."""
        return datetime.now(UTC)

    def monotonic_s(self) -> float:
        """Return seconds on the machine's monotonic scale."""
        return time.monotonic()

    def __repr__(self) -> str:
        return "<SystemClock>"


class RetentionClock:
    """The time by which old data is deleted. It follows a clock back at once, but a jump ahead only after an hour."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._origin_s = clock.now().timestamp() - clock.monotonic_s()
        self._jumped_s: float | None = None

    def now_s(self) -> float:
        """Return the time in seconds since 1970."""
        wall_s = self._clock.now().timestamp()
        monotonic_s = self._clock.monotonic_s()
        if wall_s - monotonic_s >= self._origin_s + STEP_S:
            if self._jumped_s is None:
                self._jumped_s = monotonic_s
            if monotonic_s < self._jumped_s + TRUSTED_AFTER_S:
                return self._origin_s + monotonic_s
        self._origin_s = wall_s - monotonic_s
        self._jumped_s = None
        return wall_s
