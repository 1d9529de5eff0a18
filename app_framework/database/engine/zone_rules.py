"""DuckDB's rules of time zones, for Python.

DuckDB, the package tzdata and the system each have their own rules, and any of them may be the newest. Rows are grouped
by DuckDB's, so the filters of a query, its "today" and the times in its result have to use these too.
"""

from __future__ import annotations

import calendar
import io
import struct
from collections.abc import Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime, timedelta, tzinfo
from functools import cache
from itertools import pairwise
from typing import NamedTuple, cast, override
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError, available_timezones

from app_framework._internal.text.time_zones import is_offset

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_FIRST_S = calendar.timegm((1840, 1, 1, 0, 0, 0))
"""No zone has changed its offset before this time."""
_RECURRING_S = calendar.timegm((2101, 1, 1, 0, 0, 0))
"""From this time on, the same rule applies in every year."""
_LAST_S = calendar.timegm((2129, 1, 1, 0, 0, 0))
"""The end of 28 such years, in which each date falls on each weekday."""
_STEP_S = 6 * 86_400
"""The interval at which offsets are read. The shortest period with one offset has almost seven days."""
_TRANSITIONS = f"""
    WITH samples AS MATERIALIZED (
        SELECT time_s, timezone(to_timestamp(time_s)) AS offset_s FROM range({_FIRST_S}, {_LAST_S}, {_STEP_S}) t(time_s)
    ), changes AS MATERIALIZED (
        SELECT time_s, offset_s, lead(offset_s) OVER (ORDER BY time_s) AS next_s FROM samples QUALIFY next_s <> offset_s
    )
    SELECT 1 + list_reduce(
        {[2**bit for bit in reversed(range(_STEP_S.bit_length()))]}::BIGINT[],
        lambda known_s, jump_s: if(
            timezone(to_timestamp(least(known_s + jump_s, time_s + {_STEP_S}))) = offset_s, known_s + jump_s, known_s
        ),
        time_s
    ), offset_s, next_s FROM changes ORDER BY time_s
"""  # noqa: S608 - only constants
"""Selects the transitions of a cursor's zone. A binary search finds the second between two samples that differ."""
_DAY_SHIFTS = (0, 1, -1, 2, -2, 3, -3)
"""The possible distances of a change from the weekday in its rule, as in "the Friday before the last Sunday"."""


class _Transition(NamedTuple):
    """A change of a zone's offset."""

    at_s: int  # the seconds since 1970
    before_s: int  # the offset until then, east of Greenwich
    after_s: int


class _EngineZone(ZoneInfo):
    """A zone for which Python has other rules than DuckDB."""

    @override
    def __reduce__(self) -> tuple[object, ...]:  # ZoneInfo cannot copy a zone from a file
        return load_zone, (self.key,)


def is_time_zone(name: str) -> bool:
    """Return whether a query can use a time zone."""
    return name == "UTC" or is_offset(name) or name in list_zones()


@cache
def list_zones() -> frozenset[str]:
    """Return the names that both Python and DuckDB know. DuckDB also has abbreviations that clients cannot read."""
    from app_framework.database.engine.duckdb import MEMORY, Engine

    with closing(Engine(MEMORY, threads=1)) as engine, closing(engine.cursor()) as cursor:
        known = {name for (name,) in cursor.rows("SELECT name FROM pg_timezone_names()")}
    return frozenset(name for name in available_timezones() if name in known)


@cache
def load_zone(name: str) -> tzinfo:
    """Return a zone with DuckDB's rules. It is Python's own zone if that has the same rules."""
    if is_offset(name):
        return cast("tzinfo", datetime.fromisoformat(f"2000-01-01T00:00{name}").tzinfo)
    if name == "UTC":
        return ZoneInfo(name)
    with suppress(ZoneInfoNotFoundError):
        zone = ZoneInfo(name)
        if _has_rules(zone, *_read_rules(name)):
            return zone
    return _EngineZone.from_file(io.BytesIO(write_zone_file(name)), key=name)


@cache
def write_zone_file(name: str) -> bytes:
    """Return DuckDB's rules of a named zone as a file that `ZoneInfo` reads."""
    return _write_tzif(*_read_rules(name))


@cache
def _read_rules(name: str) -> tuple[int, Sequence[_Transition]]:
    """Return the first offset of a zone, and its changes."""
    from app_framework.database.engine.duckdb import MEMORY, Engine

    with closing(Engine(MEMORY, threads=1)) as engine, closing(engine.cursor()) as cursor, cursor.in_time_zone(name):
        first_offset_s = cursor.count(f"SELECT timezone(to_timestamp({_FIRST_S}))")
        transitions = [_Transition(*cast("tuple[int, int, int]", row)) for row in cursor.rows(_TRANSITIONS)]
    return first_offset_s, transitions


def _has_rules(zone: tzinfo, first_offset_s: int, transitions: Sequence[_Transition]) -> bool:
    """Return whether a zone has the same offset at both ends of each period, and at intervals in between."""
    step = timedelta(seconds=_STEP_S)
    starts = [
        _EPOCH + timedelta(seconds=at_s) for at_s in (_FIRST_S, *(change.at_s for change in transitions), _LAST_S)
    ]
    offsets = [
        timedelta(seconds=offset_s) for offset_s in (first_offset_s, *(change.after_s for change in transitions))
    ]
    for (start, end), offset in zip(pairwise(starts), offsets, strict=True):
        moment = end - timedelta(seconds=1)
        while moment > start:
            if moment.astimezone(zone).utcoffset() != offset:
                return False
            moment -= step
        if start.astimezone(zone).utcoffset() != offset:
            return False
    return True


def _write_tzif(first_offset_s: int, transitions: Sequence[_Transition]) -> bytes:
    """Return a zone as a file of RFC 8536. DuckDB has no abbreviations, so offsets are named by their numbers."""
    offsets_s = [*dict.fromkeys([first_offset_s, *(transition.after_s for transition in transitions)])]
    types = b""
    names = b""
    for offset_s in offsets_s:
        types += struct.pack(">lBB", offset_s, 0, len(names))
        names += _name_offset(offset_s).encode() + b"\0"
    header = struct.Struct(">4sc15x6L")
    return b"".join(
        [
            header.pack(b"TZif", b"3", 0, 0, 0, 0, 0, 0),  # the part for 32 bits, which is skipped
            header.pack(b"TZif", b"3", 0, 0, 0, len(transitions), len(offsets_s), len(names)),
            *(struct.pack(">q", transition.at_s) for transition in transitions),
            bytes(offsets_s.index(transition.after_s) for transition in transitions),
            types,
            names,
            f"\n{_write_recurring_rule(transitions)}\n".encode(),
        ]
    )


def _write_recurring_rule(transitions: Sequence[_Transition]) -> str:
    """Return the rule for the years after the last transition as in POSIX's TZ; empty if the offset stays."""
    recurring = [transition for transition in transitions if transition.at_s >= _RECURRING_S]
    starts = [transition for transition in recurring if transition.after_s > transition.before_s]
    ends = [transition for transition in recurring if transition.after_s < transition.before_s]
    if not recurring:
        return ""
    offsets = "".join(
        f"<{_name_offset(offset_s)}>{_write_duration(-offset_s)}" for offset_s in (ends[0].after_s, starts[0].after_s)
    )
    return f"{offsets},{_write_yearly_time(starts)},{_write_yearly_time(ends)}"


def _write_yearly_time(transitions: Sequence[_Transition]) -> str:
    """Return the rule that the same transition of many years follows, such as `M3.5.0/2:00:00`."""
    moments = [_EPOCH + timedelta(seconds=transition.at_s + transition.before_s) for transition in transitions]
    time_s = (transitions[0].at_s + transitions[0].before_s) % 86_400
    for shift in _DAY_SHIFTS:
        if rules := set.intersection(*(_list_day_rules(moment - timedelta(days=shift)) for moment in moments)):
            return f"{min(rules)}/{_write_duration(time_s + shift * 86_400)}"
    return f"J{moments[0].replace(year=2001).timetuple().tm_yday}/{_write_duration(time_s)}"  # a fixed date


def _list_day_rules(day: datetime) -> set[str]:
    """Return the rules that select a day by month, week and weekday. Week 5 is the last one."""
    weeks = {(day.day + 6) // 7}
    if (day + timedelta(days=7)).month != day.month:
        weeks.add(5)
    return {f"M{day.month}.{week}.{day.isoweekday() % 7}" for week in weeks}


def _name_offset(offset_s: int) -> str:
    hours, minutes = divmod(abs(offset_s) // 60, 60)
    return f"{'-' if offset_s < 0 else '+'}{hours:02}{minutes:02}".removesuffix("00")


def _write_duration(duration_s: int) -> str:
    minutes, seconds = divmod(abs(duration_s), 60)
    return f"{'-' if duration_s < 0 else ''}{minutes // 60}:{minutes % 60:02}:{seconds:02}"
