"""The time zones that `AT TIME ZONE` accepts: names, abbreviations and offsets."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from zoneinfo import available_timezones

from app_framework.sql_endpoint.errors import INVALID_VALUE, SqlError

_OFFSET = re.compile(r"(?:[a-z]{3,})?(?P<sign>[+-]?)(?P<hours>\d\d?)(?::(?P<minutes>\d\d))?")
_ABBREVIATIONS = {
    "z": 0, "wet": 0, "bst": 1, "cet": 1, "met": 1, "cest": 2, "eet": 2, "eest": 3, "msk": 3, "jst": 9, "kst": 9,
    "aest": 10, "aedt": 11, "edt": -4, "est": -5, "cdt": -5, "cst": -6, "mdt": -6, "mst": -7, "pdt": -7, "pst": -8,
}  # fmt: skip
"""Hours east of Greenwich. In PostgreSQL an abbreviation has no daylight saving time, even if a zone has its name."""


def read_zone(written: str) -> str | int:
    """Return the name of a time zone, or its fixed offset in seconds east of Greenwich.

    Offsets in a string count westward, as in POSIX.

    >>> read_zone("europe/vienna"), read_zone("UTC+5"), read_zone("CET")
    ('Europe/Vienna', -18000, 3600)

    Raises:
        SqlError: there is no such zone.
    """
    name = written.strip().lower()
    if name in _ABBREVIATIONS:
        return _ABBREVIATIONS[name] * 3600
    if match := _OFFSET.fullmatch(name):
        return (int(match["hours"]) * 3600 + int(match["minutes"] or 0) * 60) * (1 if match["sign"] == "-" else -1)
    if name not in _zones():
        raise SqlError(f"There is no time zone {written!r}.", INVALID_VALUE, "Write a name such as 'Europe/Vienna'.")
    return _zones()[name]


@cache
def _zones() -> Mapping[str, str]:
    return {name.lower(): name for name in ("UTC", *available_timezones()) if name not in ("localtime", "Factory")}
