"""The SQL with which a statement finds that an aggregate cannot give its result. The query then reads the rows."""

from __future__ import annotations

from app_framework.olap.errors import UNCORRECTABLE

CANCELLATION_MAX = 256
"""Removed doubles may be so many times as large as the remaining sum, which costs it 8 of its 53 bits."""
MAGNITUDE_MAX = 1e290
"""A bound that leaves out NaN, infinity, and values that may have made a sum overflow."""

FAIL = f"error('{UNCORRECTABLE}')"


def write_is_precise(lost: str, remaining: str) -> str:
    """Return the SQL that tests whether a sum keeps its digits when doubles of the magnitude `lost` are subtracted."""
    return f"coalesce({lost}, 0) <= least({CANCELLATION_MAX} * abs({remaining}), {MAGNITUDE_MAX})"
