"""Filters on lists of nearby integers, as a range and a bit mask. It is pure.

The engine joins the rows with a list of more than a few values, which takes longer than aggregating them.
"""

from __future__ import annotations

from collections.abc import Sequence

from app_framework.olap.model.dimension import Level

COMPARED_MAX = 5
"""The longest list with whose values the engine compares each row."""
BITS = 64


def write_integer_list(level: Level, sql: str, members: Sequence[object]) -> str:
    """Return the test whether the SQL of a level is among some members, or "" if there is no better one than IN.

    Like IN, the test is null for null.
    """
    numbers = {member for member in members if isinstance(member, int)}
    if level.type.family != "integer" or len(numbers) < 2:
        return ""
    low = min(numbers)
    high = max(numbers)
    if max(-low, high) >= 2**62:
        return ""
    within = f"{sql} BETWEEN {low} AND {high}"
    if high - low + 1 == len(numbers):
        return f"({within})"
    if len(numbers) <= COMPARED_MAX or high - low >= BITS:
        return ""
    mask = sum(1 << number % BITS for number in numbers)
    return f"({within} AND (CAST({mask} AS UBIGINT) >> CAST(({sql}) & {BITS - 1} AS UBIGINT)) & 1 = 1)"
