"""Time zones of queries: names such as `Europe/Vienna`, and fixed offsets of ISO 8601 such as `-03:30`."""

from __future__ import annotations

import re

_OFFSET = re.compile(r"[+-](0[0-9]|1[0-4]):(00|15|30|45)")


def is_offset(zone: str) -> bool:
    """Return whether a zone is an offset. Like those of all clocks, it has whole quarters of an hour."""
    return _OFFSET.fullmatch(zone) is not None


def write_duckdb_zone(zone: str) -> str:
    """Return DuckDB's name of a zone. After `UTC`, it would drop the minutes of an offset."""
    return f"GMT{zone}" if is_offset(zone) else zone


def read_duckdb_zone(name: str) -> str:
    """Return the zone that DuckDB has a name for.

    >>> read_duckdb_zone("GMT-03:30"), read_duckdb_zone("GMT0")
    ('-03:30', 'GMT0')
    """
    return offset if is_offset(offset := name.removeprefix("GMT")) else name
