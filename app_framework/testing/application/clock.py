"""A clock for tests that stands still."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from app_framework._internal.text.durations import parse_duration
from app_framework.testing.virtual_time import EPOCH


class FrozenClock:
    """A `Clock` that moves only when the test advances it. Use it as in ``runner.override(Clock, FrozenClock())``.

    Args:
        at: the time that it shows, with a time zone. The default is 1 January 2026 at 00:00 UTC.

    >>> clock = FrozenClock()
    >>> clock.advance("36h")
    >>> clock
    <FrozenClock 2026-01-02T12:00:00+00:00>
    """

    def __init__(self, at: datetime = EPOCH) -> None:
        if not isinstance(at, datetime) or at.utcoffset() is None:
            raise ValueError(f"{at!r} is no datetime with a time zone, such as datetime(2026, 3, 1, tzinfo=UTC)")
        self._start = at.astimezone(UTC)
        self._passed = timedelta()

    def now(self) -> datetime:
        """Return its time in UTC."""
        return self._start + self._passed

    def monotonic_s(self) -> float:
        """Return the seconds by which it was advanced."""
        return self._passed.total_seconds()

    def advance(self, time: float | str | timedelta) -> None:
        """Move it forward by seconds, or by a time such as ``"2h"``. Tasks that sleep do not wake up earlier."""
        try:
            step = parse_duration(time)
        except ValueError as error:
            raise ValueError(f"{time!r} {error}") from None
        if step < timedelta():
            raise ValueError(f"{time!r} is negative, and time does not go back")
        self._passed += step

    def __repr__(self) -> str:
        return f"<FrozenClock {self.now().isoformat()}>"
