"""Placeholder dates, which stand for "unknown" or "no end" in many tables. They never show how far the data reach."""

from __future__ import annotations

from datetime import date, timedelta

FIRST_DAY, LAST_DAY = date(1800, 1, 1), date(2200, 12, 31)
"""All dates outside these are placeholders."""
_ZEROS = date(1899, 12, 30), date(1900, 1, 1)
"""So are the days from the first to the second, which are the zeros of spreadsheets and of SQL Server."""


def is_placeholder(day: date) -> bool:
    """Return whether a date is a placeholder.

    >>> [is_placeholder(date(year, 1, 1)) for year in (1, 1900, 1970, 9999)]
    [True, True, False, True]
    """
    plain = date(day.year, day.month, day.day)
    return not FIRST_DAY <= plain <= LAST_DAY or _ZEROS[0] <= plain <= _ZEROS[1]


def write_is_placeholder(time: str) -> str:
    """Write the same condition, given the SQL of a date or time."""
    day = f"CAST({time} AS DATE)"
    return f"({day} NOT BETWEEN '{FIRST_DAY}' AND '{LAST_DAY}' OR {day} BETWEEN '{_ZEROS[0]}' AND '{_ZEROS[1]}')"


def write_is_endless(time: str) -> str:
    """Write the condition for a placeholder that comes after all real days."""
    return f"{time} >= DATE '{LAST_DAY + timedelta(1)}'"


def write_is_ordinary(time: str) -> str:
    """Write the condition, for QUALIFY, that a time is no placeholder, or an early one in data that are so old."""
    is_real = f"NOT {write_is_placeholder(time)}"
    is_old = f"coalesce(year(min({time}) FILTER ({is_real}) OVER ()) <= {_ZEROS[1].year + 1}, true)"
    return f"({is_real} OR ({is_old} AND NOT {write_is_endless(time)}))"
