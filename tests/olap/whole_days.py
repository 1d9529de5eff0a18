"""Orders around the day on which Vienna has 23 hours, filters with days, and their sums in plain Python."""

from __future__ import annotations

import operator
import random
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

DAYS = ["2025-03-28", "2025-03-29", "2025-03-30", "2025-03-31", "2025-04-01"]
_OFFSETS = [timedelta(hours=hours) for hours in (0, 12, 22, 23)] + [timedelta(days=1, microseconds=-1)]
TIMES = [datetime.fromisoformat(day).replace(tzinfo=UTC) + offset for day in DAYS for offset in _OFFSETS]
MEASURES = {
    "total": {"sum": "amount"},
    "of_day": {"filter": "total", "where": {"zoned": DAYS[2]}},
    "other_days": {"filter": "total", "where": {"zoned": {"not": [DAYS[2]]}}},
}
_BOUNDS = {"from": operator.ge, "above": operator.gt, "to": operator.le, "below": operator.lt}


def write_rows() -> str:
    """Return the orders as CSV. Each amount is another power of two, and one order has no time."""
    lines = [f"north,{at.replace(tzinfo=None)},{at},{2**place}" for place, at in enumerate(TIMES)]
    return "\n".join(["shop,local,zoned,amount", f"north,,,{2 ** len(TIMES)}", *lines, ""])


def draw_filter(chance: random.Random) -> object:
    """Return a filter with days, and perhaps with times and null."""
    values = [*DAYS, f"{DAYS[1]}T12:00:00", f"{DAYS[3]}T00:00:00"]
    members = chance.sample([*values, None], chance.randint(1, 4))
    low, high = sorted(chance.sample(values, 2))
    bounds = {chance.choice(["from", "above"]): low, chance.choice(["to", "below"]): high}
    return chance.choice([members, {"not": members}, bounds, dict([chance.choice([*bounds.items()])])])


def add_up(level: str, wanted: Any, zone: str = "UTC") -> int | None:
    """Return the sum of the orders that pass a filter."""
    shown = [at.astimezone(ZoneInfo(zone if level == "zoned" else "UTC")).isoformat() for at in TIMES]
    return sum(2**place for place, at in enumerate([*shown, None]) if _passes(at, wanted)) or None


def _passes(at: str | None, wanted: Any) -> bool:
    """Compare as many characters of a time as a value has."""
    if not isinstance(wanted, dict):
        members = wanted if isinstance(wanted, list) else [wanted]
        return None in members if at is None else any(at.startswith(member) for member in members if member)
    if "not" in wanted:
        return not _passes(at, wanted["not"])
    return at is not None and all(_BOUNDS[key](at[: len(bound)], bound) for key, bound in wanted.items())
