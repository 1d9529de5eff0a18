"""Time zones of queries: names such as `Europe/Vienna`, and fixed offsets of ISO 8601 such as `-03:30`."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache

_OFFSET = re.compile(r"[+-](0[0-9]|1[0-4]):(00|15|30|45)")


def is_offset(zone: str) -> bool:
    """Return whether a zone is an offset. Like those of all clocks, it has whole quarters of an hour."""
    return _OFFSET.fullmatch(zone) is not None


def find_current_name(zone: str) -> str:
    """Return the name to which a former name of a zone leads. Any other name stays.

    >>> find_current_name("Asia/Calcutta"), find_current_name("Asia/Kolkata")
    ('Asia/Kolkata', 'Asia/Kolkata')
    """
    return zone if zone == "UTC" else _read_links().get(zone, zone)


@cache
def _read_links() -> Mapping[str, str]:
    from importlib.resources import files  # not needed at the start

    lines = files("tzdata.zoneinfo").joinpath("tzdata.zi").read_text(encoding="utf-8").splitlines()
    links = (line.split() for line in lines if line.startswith("L "))
    return {name: target for _, target, name in links}


def write_duckdb_zone(zone: str) -> str:
    """Return DuckDB's name of a zone. After `UTC`, it would drop the minutes of an offset."""
    return f"GMT{zone}" if is_offset(zone) else zone


def read_duckdb_zone(name: str) -> str:
    """Return the zone that DuckDB has a name for.

    >>> read_duckdb_zone("GMT-03:30"), read_duckdb_zone("GMT0")
    ('-03:30', 'GMT0')
    """
    return offset if is_offset(offset := name.removeprefix("GMT")) else name
