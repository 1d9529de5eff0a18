"""A table of fiscal weeks."""

from __future__ import annotations

from datetime import date, timedelta

FIRST = date(2023, 1, 29)
"""The first day of a retail year with 53 weeks, which is followed by years with 52."""
WEEKS = [
    (year, min(week // 13, 3) + 1, min(week // 13, 3) * 3 + sum(week - min(week // 13, 3) * 13 >= n for n in (0, 4, 9)))
    for year, count in ((2023, 53), (2024, 52), (2025, 52))
    for week in range(count)
]
TABLE = [
    dict(zip(("d", "y", "q", "p"), (FIRST + timedelta(n), *WEEKS[n // 7]), strict=True)) for n in range(7 * len(WEEKS))
]
