"""Days in filters of timestamps. A day without a time means all of that day, so it becomes a range of times.

A range includes the start of its first day and excludes that of the day after its last one, so it is also right for
days of 23 or 25 hours. These starts get the zone of the query when they are parsed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from typing import TYPE_CHECKING

from app_framework.database.engine.zone_rules import load_zone
from app_framework.olap.query import Between, FilterShapeError, In, NotIn

if TYPE_CHECKING:
    from app_framework._internal.tabular.datatype import DataType

RANGES_MAX = 250
"""The largest number of separate ranges that the days of one filter become. Each row is tested against all."""
TIMESTAMPS = ("timestamp", "zoned")
_DAY = timedelta(1)

Alternatives = tuple[tuple[In | NotIn | Between, ...], ...]
"""Filters on one value, which must pass all those of any alternative."""


class DayStart(datetime):
    """The point in time at which a day begins in some zone. It remembers the day, for queries in other zones."""

    day_named: date

    @classmethod
    def of(cls, day: date, zone: str) -> DayStart:
        """Return the start of a day in a zone, by default UTC."""
        start = datetime.combine(day, time(), UTC)
        with suppress(OverflowError):  # east of Greenwich, the first day of the calendar begins before it
            start = datetime.combine(day, time(), load_zone(zone or "UTC")).astimezone(UTC)
        found = cls.combine(start.date(), start.timetz())
        found.day_named = day
        return found


def read_bare_day(value: object, kind: DataType) -> date | None:
    """Return the day of a value without a time that is compared with timestamps, None for any other value."""
    if kind.family not in TIMESTAMPS or isinstance(value, datetime):
        return None
    if isinstance(value, str) and len(value) <= len("2025-03-31"):
        with suppress(ValueError):
            return date.fromisoformat(value)
    return value if isinstance(value, date) else None


def find_bare_day(values: Iterable[object], kind: DataType) -> date | None:
    """Return the first day without a time among some values."""
    if kind.family not in TIMESTAMPS:
        return None
    return next(filter(None, (read_bare_day(value, kind) for value in values)), None)


def find_ambiguous_day(filter_: object, kind: DataType) -> date | None:
    """Return a day for which a filter keeps other rows than for its midnight. `from` and `below` have none."""
    if isinstance(filter_, Between):
        return find_bare_day((filter_.low if filter_.above else None, None if filter_.below else filter_.high), kind)
    return find_bare_day(filter_.members, kind) if isinstance(filter_, In | NotIn) else None


def spell_out_days(filter_: In | NotIn | Between, kind: DataType) -> Alternatives:
    """Return filters that keep the same rows as one with whole days, if each day in them is read as its midnight.

    Raises:
        FilterShapeError: the days make too many ranges.
    """
    if isinstance(filter_, Between):
        return ((spell_out_range(filter_, kind),),)
    days = [read_bare_day(member, kind) for member in filter_.members]
    others = tuple(member for member, day in zip(filter_.members, days, strict=True) if day is None)
    runs = _list_runs(sorted({*filter(None, days)}))
    if len(runs) > RANGES_MAX:
        raise FilterShapeError(
            f"a filter of timestamps lists at most {RANGES_MAX} separate days or runs of days; filter a level of dates."
        )
    if isinstance(filter_, In):
        ranges = [(spell_out_range(Between(first, last), kind),) for first, last in runs]
        return (*ranges, (In(others),)) if others else tuple(ranges)
    lows = [None, *(last for _, last in runs)]
    highs = [*(first for first, _ in runs), None]
    gaps = [
        spell_out_range(Between(low, high, above=low is not None, below=high is not None), kind)
        for low, high in zip(lows, highs, strict=True)
    ]
    kept: Alternatives = tuple((gap, NotIn(others)) if others else (gap,) for gap in gaps)
    return kept if None in others else (*kept, (In((None,)),))


def spell_out_range(bounds: Between, kind: DataType) -> Between:
    """Return a range that includes or excludes the whole days at its ends.

    >>> from app_framework._internal.tabular.datatype import DataType
    >>> spell_out_range(Between("2025-03-01", "2025-03-31"), DataType.parse("timestamp")).to_json()
    {'from': '2025-03-01', 'below': '2025-04-01'}
    """
    low, above = bounds.low, bounds.above
    high, below = bounds.high, bounds.below
    if above and (day := read_bare_day(low, kind)):
        low = _write_end(day, kind)
        above = day == date.max
    if not below and (day := read_bare_day(high, kind)):
        high = _write_end(day, kind)
        below = day != date.max
    return Between(low, high, above=above, below=below)


def explain_ambiguous_day(day: date, filter_: object, subject: str) -> str:
    """Return the refusal of a day that `subject` cannot take as a whole, with the spelling of each meaning."""
    following = day if day == date.max else day + _DAY
    if not isinstance(filter_, Between):
        whole = f'{{"from": "{day}", "below": "{following}"}} for the whole day'
        if isinstance(filter_, NotIn):
            whole = f'{{"below": "{day}"}} and, separately, {{"from": "{following}"}} for all but the whole day'
        midnight = f'"{day}T00:00:00" for its midnight alone'
    elif filter_.above and str(filter_.low).replace("-", "") == f"{day:%Y%m%d}":
        whole = f'"from": "{following}" to leave out the whole day'
        midnight = f'"above": "{day}T00:00:00" to leave out only its midnight'
    else:
        whole = f'"below": "{following}" to include the whole day'
        midnight = f'"to": "{day}T00:00:00" to end at its midnight'
    return f"{day} may mean a whole day or its midnight, and {subject} does not guess. Write {whole}, or {midnight}."


def _list_runs(days: Sequence[date]) -> list[tuple[date, date]]:
    """Return the first and the last day of each run of consecutive days."""
    runs: list[tuple[date, date]] = []
    for day in days:
        if runs and day - runs[-1][1] == _DAY:
            runs[-1] = (runs[-1][0], day)
        else:
            runs.append((day, day))
    return runs


def _write_end(day: date, kind: DataType) -> str:
    """Return the next day. The last day of the calendar has none, and ends with the last time there is."""
    if day == date.max:
        return datetime.max.replace(tzinfo=UTC if kind.family == "zoned" else None).isoformat()
    return (day + _DAY).isoformat()
