"""Clocks as components, so that tests can control the time."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import Protocol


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
