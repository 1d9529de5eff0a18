"""Finds how a level divides the day, by computing its expression for each minute of a week."""

# ruff: noqa: S608 - expressions are checked

from __future__ import annotations

from math import gcd
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.errors import EngineError
from app_framework.olap.model.calendar import CALENDAR, SECOND_US, TimeGrain

if TYPE_CHECKING:
    from app_framework._internal.tabular.datatype import DataType
    from app_framework.database import Database
    from app_framework.olap.model.dimension import Level

_DAY_US = 86_400 * SECOND_US
_ZONE_STEP_US = 900 * SECOND_US
"""The offsets of all time zones are multiples of a quarter of an hour."""

# The single days show members that come back in each week, month or year.
_MOMENTS = """SELECT TIMESTAMP '2024-01-01' + to_days(day) + to_minutes(minute) + to_microseconds(rest) AS moment
FROM unnest([0, 1, 2, 3, 4, 5, 6, 7, 31, 366]) AS days(day), range(0, 1440, {}) AS minutes(minute),
unnest([0, 59999999]) AS rests(rest)"""


def probe_grain(database: Database, level: Level, kind: DataType) -> TimeGrain:
    """Return the grain of a level that changes within a day. `kind` is the type of the column that it reads."""
    # A query defines its levels again each time. They move with the levels that they read, so they need no step.
    moments = _MOMENTS.format(360 if level.computed else 1)
    times = f'(SELECT moment, CAST(moment AS {kind.sql}) AS "#day" FROM ({moments})) AS {CALENDAR}'
    start = "epoch_us(CAST(member AS TIMESTAMP))" if level.type.family in ("timestamp", "zoned") else "NULL::BIGINT"
    try:
        (found,) = database.query(
            f"WITH sample AS (SELECT epoch_us(moment) AS us, {level.of_day} AS member,"
            f" us - {start} AS age FROM {times})"
            f" SELECT (SELECT max(span) < {_DAY_US}"
            " FROM (SELECT max(us) - min(us) AS span FROM sample GROUP BY member)),"
            " (SELECT list(us) FROM (FROM sample QUALIFY member IS DISTINCT FROM lag(member) OVER (ORDER BY us))),"
            f" NOT EXISTS (FROM sample QUALIFY member < lag(member) OVER (PARTITION BY us // {_DAY_US} ORDER BY us)),"
            " (SELECT max(step) FROM sample, (SELECT greatest(max(age), 0) + 1 AS step FROM sample)"
            " HAVING bool_and(age IS NOT DISTINCT FROM us % step))"
        )
    except EngineError as error:
        if error.kind == "interrupted":
            raise
        return TimeGrain()
    determines_date, changes, is_sorted, step = cast("tuple[bool, list[int] | None, bool, int | None]", found)
    if level.computed:
        return TimeGrain(determines_date=determines_date)
    # Buckets of times with a zone begin at midnight in UTC, so a long one may have two dates in the zone of a query.
    is_in_utc = level.type.family == "zoned" and "time_bucket" in level.of_day
    if step and not (_ZONE_STEP_US if is_in_utc else _DAY_US) % step:
        return TimeGrain(step, determines_date=True, is_sorted=True, is_truncated=True)
    return TimeGrain(1 if is_in_utc else gcd(_DAY_US, *(changes or ())), determines_date, is_sorted)
