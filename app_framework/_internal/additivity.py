"""Reads from the description of a cube whether the cells of a measure may be added along a level.

`olap.model.additivity` decides it. Whatever sees only descriptions, such as SQL and the client, asks here.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

Document = Mapping[str, Any]


def read_exceptions(measure: Document) -> frozenset[str] | None:
    """Return the full names of the levels along which a measure does not add up, None if it adds up along none."""
    published = measure.get("adds_up")
    if isinstance(published, Mapping):
        return frozenset(published["except"])
    return frozenset() if published else None


def adds_up(measure: Document, level: Document | None) -> bool:
    """Return whether the cells of a measure may be added along a level; None for one that only a query defines."""
    exceptions = read_exceptions(measure)
    if level is None:  # it may be computed from any level, so only a sum or a count of rows certainly adds up
        return exceptions == frozenset() or _is_sum_of_rows(measure)
    return exceptions is not None and not level.get("many") and level["full_name"] not in exceptions


def _is_sum_of_rows(measure: Document) -> bool:
    return measure.get("partial", {}).get("parts") in (["sum"], ["count"])
