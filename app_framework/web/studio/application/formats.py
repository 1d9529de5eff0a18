"""Durations, moments and values as the pages write them."""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime

from app_framework.boot.config.masking import MASK

_UNITS = (("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1))


def format_duration(seconds: float | str) -> str:
    """Return a duration in its two largest units.

    >>> [format_duration(each) for each in (0.00123, 0.25, 2.5, 90, 86_400)]
    ['1.2 ms', '250 ms', '2.5 s', '1 min 30 s', '1 d']
    """
    if isinstance(seconds, str):  # some of its digits spell a secret, and are masked
        return seconds
    if seconds < 1:
        return f"{seconds * 1000:.{1 if seconds < 0.01 else 0}f} ms"
    if seconds < 10:
        return f"{round(seconds, 2):g} s"
    rest = round(seconds)
    parts = []
    for unit, size in [pair for pair in _UNITS if pair[1] <= rest][:2]:
        count, rest = divmod(rest, size)
        if count:
            parts.append(f"{count} {unit}")
    return " ".join(parts)


def format_distance(moment: str) -> str:
    """Return the time until or since a moment: ``in 5 min``, ``3 s ago``."""
    if MASK in moment:
        return moment
    seconds = round((datetime.fromisoformat(moment) - datetime.now(UTC)).total_seconds())
    if not seconds:
        return "now"
    return f"in {format_duration(seconds)}" if seconds > 0 else f"{format_duration(-seconds)} ago"


def split_at_components(message: str) -> list[str]:
    """Split the message of a condition so that every second piece is the name of a component.

    >>> split_at_components("found 'till' defined at main.py:4")
    ['found ', 'till', '']
    """
    return re.split(r"'([^']+)' defined at \S+:\d+", message)


def format_value(value: object) -> str:
    """Return a text as it is, and any other value as JSON."""
    return value if isinstance(value, str) and value else json.dumps(value, ensure_ascii=False)
