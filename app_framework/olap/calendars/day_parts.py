"""Columns of calendar tables that date arithmetic can replace.

A cube rule leaves of an undeclared calendar table only the days with readable rows. The members of the other days are
known only where a column is a plain part of the date.
"""

from __future__ import annotations

from typing import NamedTuple

from app_framework.olap.model.calendar import DAY
from app_framework.olap.model.dimension import Level


class DayPart(NamedTuple):
    """A value that is computed from a day."""

    family: str  # of its type
    sql: str


_NUMBERS = ("year", "month", "quarter", "day", "week", "isoyear", "isodow", "dayofweek", "dayofyear", "yearweek")
_TEXTS = ("%B", "%b", "%A", "%a", "%Y", "%m", "%Y-%m", "%Y%m", "%b %Y", "%B %Y")

DAY_PARTS = {
    **{name: DayPart("integer", f"{name}({DAY})") for name in _NUMBERS},
    "year and month": DayPart("integer", f"100 * year({DAY}) + month({DAY})"),
    **{pattern: DayPart("text", f"strftime({DAY}, '{pattern}')") for pattern in _TEXTS},
    "Qq": DayPart("text", f"concat('Q', quarter({DAY}))"),
    "%Y-Qq": DayPart("text", f"concat(year({DAY}), '-Q', quarter({DAY}))"),
    **{
        f"first day of {unit}": DayPart("date", f"CAST(date_trunc('{unit}', {DAY}) AS DATE)")
        for unit in ("year", "quarter", "month", "week")
    },
}
"""The parts by the names that nodes send to each other. If a short table equals several, the first one counts."""


def needs_table(level: Level) -> bool:
    """Return whether only the rows of an undeclared calendar table have the members of a level."""
    traits = level.period
    is_computable = traits.day_part in DAY_PARTS and (not level.order.key or traits.order_part in DAY_PARTS)
    return level.role == "listed" and not traits.is_public and not is_computable
