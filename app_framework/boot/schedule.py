"""Schedules: the times at which a task is due."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from app_framework.boot.config.errors import ConfigProblem, ConfigurationError
from app_framework.boot.config.properties import parse_duration
from app_framework.boot.decorators import ScheduledMark
from app_framework.boot.definition import locate

if TYPE_CHECKING:
    from app_framework.boot.config.environment import Environment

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
        except (ZoneInfoNotFoundError, ValueError, OSError):  # the name of a folder, such as Europe, is an OSError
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
                instant = due.astimezone(UTC) if is_hourly else _first_instant(due, zone)
                if instant > moment:
                    return instant
        except CronSimError as error:
            raise ValueError(f"{self.cron!r} is not a valid cron expression: {error}") from None
        raise ValueError(f"{self.cron!r} is never due")

    def __str__(self) -> str:
        return f"every {self.every}" if self.every is not None else f"{self.cron} {self.zone}"


def read_duration(name: str, value: str | float | timedelta) -> timedelta:
    """Return the duration in an argument.

    Raises:
        ValueError: when it is not a duration.
    """
    try:
        return parse_duration(value)
    except ValueError as error:
        raise ValueError(f"`{name}` is {value!r}, which {error}") from None


def configured(mark: ScheduledMark, name: str, method: object, environment: Environment) -> ScheduledMark:
    """Return the mark of a method with the placeholders in its schedule replaced.

    Args:
        mark: the mark.
        name: the names of the component and the method.
        method: the method, for messages.
        environment: has the settings.

    Raises:
        ConfigurationError: when a setting is missing, or is not a schedule.
    """
    if not mark.written:
        return mark
    place = locate(method)
    texts = {key: value for key, value in mark.written.items() if isinstance(value, str) and "${" in value}
    found = {key: environment.resolve(value, (*f"{name}()".split("."), key), place) for key, value in texts.items()}
    try:
        return ScheduledMark.of({**mark.written, **found}, once_per_cluster=mark.once_per_cluster, retry=mark.retry)
    except ValueError as error:
        origin = next((environment.origin(key) for key in mark.keys if environment.contains(key)), None)
        message = f"the schedule of {name} ({place}) cannot be used: {error}"
        problem = ConfigProblem("bad-value", message, origin, action=f"Correct {' or '.join(mark.keys)}.")
        raise ConfigurationError([problem]) from None


def _first_instant(local: datetime, zone: ZoneInfo) -> datetime:
    """Return the instant at which a clock first shows a time, or has skipped it."""
    while (instant := local.replace(tzinfo=zone).astimezone(UTC)).astimezone(zone).replace(tzinfo=None) != local:
        local += timedelta(minutes=1)
    return instant
