"""The rewrite `zone-offsets`: outside of UTC, the parts of a time are computed from its microseconds and an offset.

A zone changes its offset about twice a year, so a few comparisons find it several times as fast as the calendar does.
The offsets are those of the engine. Rows outside of the days that they cover keep the original expression.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import lru_cache

from app_framework.database.engine.zone_rules import load_zone
from app_framework.olap.optimizer.date_ranges import YEARS, DateRanges, Days
from app_framework.olap.optimizer.utc_dates import ZonedCall, rewrite_zoned_calls

YEARS_COVERED = 5
"""Each year makes the statement longer, and the engine plans it also for a reader with few rows."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_DAY_S = 86_400
_MICROSECONDS = 1_000_000


@dataclass(frozen=True, slots=True)
class ZoneOffsets:
    """The offsets of a time zone during some days."""

    periods: tuple[tuple[int, int], ...]  # the second since 1970 at which each offset begins, and its seconds
    end_s: int

    def write(self, call: ZonedCall) -> str:
        """Return an expression with the value of a call."""
        if call.truncates:  # midnight has another offset than the time itself, or does not exist
            return call.sql
        (first_s, first_offset_s), *later = self.periods
        instant = f"epoch_us({call.column})"
        offset = str(first_offset_s * _MICROSECONDS)
        if later:
            cases = (
                f"WHEN {instant} >= {since_s * _MICROSECONDS} THEN {offset_s * _MICROSECONDS}"
                for since_s, offset_s in reversed(later)
            )
            offset = f"CASE {' '.join(cases)} ELSE {offset} END"
        is_covered = f"{instant} BETWEEN {first_s * _MICROSECONDS} AND {self.end_s * _MICROSECONDS - 1}"
        local = call.write_over(f"make_timestamp({instant} + {offset})")
        return f"CASE WHEN {is_covered} THEN {local} ELSE {call.sql} END"


def write_with_offsets(sql: str, offsets: Mapping[str, ZoneOffsets]) -> str:
    """Return an expression with the same value, which computes the parts of some columns from their offsets."""
    return rewrite_zoned_calls(sql, offsets.keys(), lambda call: offsets[call.column].write(call))


def choose_days(column: str, ranges: Sequence[DateRanges], today: date) -> Days:
    """Return the days that the offsets of a column should cover: the last years that its filters keep."""
    spans = [
        (found.ranges[0][0], found.ranges[-1][1]) for found in ranges if found.column.sql == column and found.ranges
    ]
    first = max((first for first, _ in spans), default=date.min)
    end = min((end for _, end in spans), default=date.max)
    next_year = date(today.year + 1, 1, 2)
    if first < next_year < end or end.year not in YEARS:  # few rows are in the future
        end = next_year
    return min(end, max(first, date(end.year - YEARS_COVERED, 1, 1))), end


@lru_cache(maxsize=1_000)
def find_offsets(zone: str, days: Days) -> ZoneOffsets:
    """Return the offsets of a zone from the beginning of one day in UTC to that of another."""
    rules = load_zone(zone)
    first_s, end_s = ((day - _EPOCH.date()).days * _DAY_S for day in days)
    periods = [(first_s, _read_offset_s(rules, first_s))]
    for day_s in range(first_s, end_s, _DAY_S):  # no zone changes its offset twice in a day
        before_s = day_s
        after_s = day_s + _DAY_S
        offset_s = _read_offset_s(rules, after_s)
        if offset_s == periods[-1][1]:
            continue
        while after_s - before_s > 1:
            middle_s = (before_s + after_s) // 2
            if _read_offset_s(rules, middle_s) == offset_s:
                after_s = middle_s
            else:
                before_s = middle_s
        periods.append((after_s, offset_s))
    return ZoneOffsets(tuple(periods), end_s)


def _read_offset_s(rules: tzinfo, time_s: int) -> int:
    offset = (_EPOCH + timedelta(seconds=time_s)).astimezone(rules).utcoffset()
    return round(offset.total_seconds()) if offset else 0
