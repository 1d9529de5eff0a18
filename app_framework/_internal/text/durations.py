"""Durations such as ``1m30s`` and ``PT5S``, as settings, queries and requests write them."""

from __future__ import annotations

import math
import re
from datetime import timedelta
from decimal import Decimal

_UNITS_S = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
_PART = r"(\d+(?:\.\d+)?)\s*(ms|s|m|h|d)\s*"
_SIMPLE = re.compile(rf"(?P<sign>-?)(?:{_PART})+\Z", re.IGNORECASE)
_ISO = re.compile(
    r"(?P<sign>-?)P(?=.)(?:(?P<d>\d+(?:\.\d+)?)D)?(?:T(?=.)(?:(?P<h>\d+(?:\.\d+)?)H)?"
    r"(?:(?P<m>\d+(?:\.\d+)?)M)?(?:(?P<s>\d+(?:\.\d+)?)S)?)?\Z",
    re.IGNORECASE,
)
_NUMBER = re.compile(r"-?\d+(\.\d+)?\Z")

DURATION_HINT = "a duration such as 500ms, 10s, 2m, 1h, 1d or PT5S"


def parse_duration(text: object) -> timedelta:
    """Return the duration for a text or a number of seconds.

    Raises:
        ValueError: if the text is not a duration.

    >>> parse_duration("1h30m"), parse_duration("500ms"), parse_duration(5)
    (datetime.timedelta(seconds=5400), datetime.timedelta(microseconds=500000), datetime.timedelta(seconds=5))
    """
    if isinstance(text, timedelta):
        return text
    seconds = find_seconds(text)
    if seconds is None or not math.isfinite(seconds):
        raise ValueError(f"is not {DURATION_HINT}")
    try:
        return timedelta(seconds=seconds)
    except OverflowError:
        raise ValueError("is too long") from None


def parse_seconds(text: object) -> float:
    """Return the seconds of a duration that must not be negative.

    Raises:
        ValueError: it is something else.
    """
    seconds = parse_duration(text).total_seconds()
    if seconds < 0:
        raise ValueError("is negative")
    return seconds


def find_seconds(text: object) -> float | None:
    """Return the seconds of a duration or a number, and None for anything else.

    >>> find_seconds("1m 30s"), find_seconds("PT5S"), find_seconds(0.5), find_seconds("soon")
    (90.0, 5.0, 0.5, None)
    """
    if isinstance(text, int | float | Decimal) and not isinstance(text, bool):
        try:
            return float(text)
        except OverflowError:
            return math.inf
    if not isinstance(text, str):
        return None
    text = text.strip()
    if _NUMBER.match(text):
        return float(text)
    if found := _SIMPLE.match(text):
        total = sum(float(n) * _UNITS_S[unit.lower()] for n, unit in re.findall(_PART, text, re.IGNORECASE))
    elif found := _ISO.match(text):
        total = sum(float(found[unit] or 0) * _UNITS_S[unit] for unit in "dhms")
    else:
        return None
    return -total if found["sign"] else total


def format_duration(value: timedelta) -> str:
    """Return the shortest exact text for a duration, which `parse_duration` can read.

    >>> [format_duration(timedelta(seconds=s)) for s in (0.5, 90, 120, 86400)]
    ['500ms', '90s', '2m', '1d']
    """
    microseconds = value // timedelta(microseconds=1)
    for unit, size in (("d", 86_400_000_000), ("h", 3_600_000_000), ("m", 60_000_000), ("s", 1_000_000)):
        if microseconds and microseconds % size == 0:
            return f"{microseconds // size}{unit}"
    if microseconds % 1000 == 0:
        return f"{microseconds // 1000}ms" if microseconds else "0s"
    return f"{microseconds / 1000:f}".rstrip("0") + "ms"
