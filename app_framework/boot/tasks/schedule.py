"""Schedules: the times at which a task is due."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Protocol, override
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from app_framework._internal.clock import Clock
from app_framework._internal.text.durations import parse_duration

_LATE = timedelta(seconds=5)
"""The delay from which a due time was not waited for, but passed by a jump of the clock."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, slots=True)
class Schedule:
    """The times at which a task is due.

    >>> Schedule(cron="0 6 * * *", zone="Europe/Vienna").after(datetime(2024, 6, 1, tzinfo=UTC)).isoformat()
    '2024-06-01T04:00:00+00:00'
    """

    every: timedelta | None = None  # the time from one run to the next; None if `cron` is used
    cron: str = ""  # five fields as in a crontab: minute, hour, day, month, weekday
    zone: str = "UTC"  # the time zone of `cron`, including its daylight saving time

    @classmethod
    def of(cls, every: str | float | timedelta | None, cron: str, zone: str) -> Schedule:
        """Return the schedule for the arguments of `@scheduled`.

        Raises:
            ValueError: when the arguments are not a valid schedule.
        """
        if (every is None) == (not cron):
            raise ValueError("a scheduled method has either `every` or `cron`")
        if every is not None:
            interval = read_duration("every", every)
            if interval <= timedelta(0):
                raise ValueError(f"`every` must be greater than zero, not {every!r}")
            return cls(interval)
        try:
            ZoneInfo(zone)
        except ZoneInfoNotFoundError, ValueError, OSError:  # the name of a folder, such as Europe, is an OSError
            raise ValueError(f"there is no time zone {zone!r}; write one like Europe/Vienna") from None
        schedule = cls(cron=cron, zone=zone)
        schedule.after(datetime.now(UTC))
        return schedule

    def after(self, moment: datetime) -> datetime:
        """Return the first due time after a moment. All nodes of a cluster compute the same one.

        Raises:
            ValueError: when `cron` cannot be read, or is never due.
        """
        if self.every is not None:
            return _EPOCH + ((moment - _EPOCH) // self.every + 1) * self.every
        from cronsim import CronSim, CronSimError

        zone = ZoneInfo(self.zone)
        local = moment.astimezone(zone)
        # Where the clock is set back, "every hour" goes on. All other local times are due once, so they are searched
        # without the zone.
        try:
            times = CronSim(self.cron, local.replace(tzinfo=None))
            if is_hourly := len(times.hours) == 24:  # also written as */1 or 0-23, which CronSim reads differently
                fields = self.cron.split()
                fields[-4] = "*"
                times = CronSim(" ".join(fields), local)
            for due in times:
                instant = due.astimezone(UTC) if is_hourly else _find_first_instant(due, zone)
                if instant > moment:
                    return instant
        except CronSimError as error:
            raise ValueError(f"{self.cron!r} is not a valid cron expression: {error}") from None
        raise ValueError(f"{self.cron!r} is never due")

    def __str__(self) -> str:
        return f"every {self.every}" if self.every is not None else f"{self.cron} {self.zone}"


class DueTimes(Protocol):
    """The due times of a task, one after the other, on a clock that may be set at any moment."""

    due: datetime

    def left_s(self) -> float:
        """Return the seconds until `due`, after moving that if the clock was set."""

    def advance(self) -> None:
        """Go on to the next due time after a run. Those that have passed meanwhile are left out."""


class CalendarTimes(DueTimes):
    """The times of `Schedule.after`. If the clock is set back, they go on from its new time."""

    def __init__(self, schedule: Schedule, clock: Clock) -> None:
        self._schedule = schedule
        self._clock = clock
        self._seen = clock.now()
        self._seen_s = clock.monotonic_s()
        self._latest = self._seen
        self._done: datetime | None = None
        self.due = schedule.after(self._seen)

    @override
    def left_s(self) -> float:
        now = self._clock.now()
        now_s = self._clock.monotonic_s()
        since = now - timedelta(seconds=now_s - self._seen_s)  # the last look, on the clock as it is now
        if now < self._seen:
            due = self._schedule.after(since)
            self.due = self._schedule.after(due) if due == self._done else due
        elif since > self._seen + _LATE and self.due <= self._latest <= now:
            self.due = self._schedule.after(self._latest)  # the clock was behind for a while, so no run was missed
        self._seen = now
        self._seen_s = now_s
        self._latest = max(self._latest, now)
        return (self.due - now).total_seconds()

    @override
    def advance(self) -> None:
        # A run that a jump has caused does not replace the one at the right time.
        self._done = self.due if self._seen < self.due + _LATE else None
        self.due = self._schedule.after(max(self.due, self._clock.now()))


class IntervalTimes(DueTimes):
    """Times at a fixed distance from the start. If the clock is set back, the time until the next one is kept."""

    def __init__(self, every: timedelta, initial_delay: timedelta, clock: Clock) -> None:
        self._every = every
        self._clock = clock
        self._seen = clock.now()
        self._seen_s = clock.monotonic_s()
        self.due = self._seen + initial_delay

    @override
    def left_s(self) -> float:
        now = self._clock.now()
        now_s = self._clock.monotonic_s()
        if now < self._seen:
            self.due -= self._seen - now + timedelta(seconds=now_s - self._seen_s)
        self._seen = now
        self._seen_s = now_s
        return (self.due - now).total_seconds()

    @override
    def advance(self) -> None:
        missed = max(0, timedelta(seconds=-self.left_s()) // self._every)
        self.due += (missed + 1) * self._every


def read_duration(name: str, value: str | float | timedelta) -> timedelta:
    """Return the duration in an argument.

    Raises:
        ValueError: when it is not a duration.
    """
    try:
        return parse_duration(value)
    except ValueError as error:
        raise ValueError(f"`{name}` is {value!r}, which {error}") from None


def _find_first_instant(local: datetime, zone: ZoneInfo) -> datetime:
    """Return the instant at which a clock first shows a time, or has skipped it."""
    while (instant := local.replace(tzinfo=zone).astimezone(UTC)).astimezone(zone).replace(tzinfo=None) != local:
        local += timedelta(minutes=1)
    return instant
