"""Rows and filters of Python programs as the JSON that the routes of tables read."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from datetime import date, time
from decimal import Decimal
from uuid import UUID


def write_values(value: object) -> str:
    """Return JSON in which decimals are numbers with all their digits, and dates are texts.

    Raises:
        TypeError: no column can have such a value.

    >>> write_values([{"price": Decimal("2.50"), "day": date(2025, 1, 31)}])
    '[{"price":2.50,"day":"2025-01-31"}]'
    """
    if isinstance(value, Mapping):
        return "{" + ",".join(f"{json.dumps(str(key))}:{write_values(each)}" for key, each in value.items()) + "}"
    if isinstance(value, Decimal):
        return str(value)
    if isinstance(value, date | time):
        return f'"{value.isoformat()}"'
    if isinstance(value, Iterable) and not isinstance(value, str | bytes):
        return f"[{','.join(map(write_values, value))}]"
    if hasattr(value, "item"):  # a number of NumPy
        return write_values(value.item())
    return json.dumps(str(value) if isinstance(value, UUID) else value)
