"""Rows and filters of Python programs in the forms that tables read."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import fields, is_dataclass
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID


def write_values(value: object) -> str:
    """Return JSON in which decimals are numbers with all their digits, and dates are texts.

    Raises:
        TypeError: no column can have such a value.

    >>> write_values([{"price": Decimal("2.50"), "day": date(2025, 1, 31)}])
    '[{"price":2.50,"day":"2025-01-31"}]'
    """
    if isinstance(value, Mapping):
        return "{" + ",".join(f"{json.dumps(str(key))}:{write_values(item)}" for key, item in value.items()) + "}"
    if isinstance(value, Enum):
        return write_values(value.value)
    if isinstance(value, Decimal):
        return str(value)
    if isinstance(value, date | time):
        return f'"{value.isoformat()}"'
    if isinstance(value, Iterable) and not isinstance(value, str | bytes):
        return f"[{','.join(map(write_values, value))}]"
    if hasattr(value, "item"):  # a number of NumPy
        return write_values(value.item())
    return json.dumps(str(value) if isinstance(value, UUID) else value)


def list_rows(rows: Any) -> list[Any]:
    """Return pydantic models, dataclasses and named tuples as mappings. One row needs no list around it.

    Other values stay, so that the table refuses them with the number of their row.
    """
    single = to_mapping(rows)
    return [single] if isinstance(single, Mapping | str | bytes) else [to_mapping(row) for row in rows]


def to_mapping(row: Any) -> Any:
    """Return the fields of a pydantic model, a dataclass or a named tuple. Any other value is returned as it is."""
    if isinstance(row, Mapping | type):
        return row
    if is_dataclass(row):
        return {field.name: getattr(row, field.name) for field in fields(row)}
    if isinstance(row, tuple) and hasattr(row, "_fields"):
        return dict(zip(row._fields, row, strict=True))
    return row.model_dump() if hasattr(row, "model_dump") else row


def include_index(frame: Any, needed: Collection[str] = ()) -> Any:
    """Return a pandas data frame with the named levels of its index as columns. Other tables have no index.

    A frame that has all `needed` columns without its index stays as it is.
    """
    if not hasattr(type(frame), "reset_index"):
        return frame
    if frame.ndim == 1:  # a series, such as the sums of one column by group
        frame = frame.to_frame()
    if needed and all(name in frame.columns for name in needed):
        return frame
    named = [name for name in frame.index.names if name is not None and name not in frame.columns]
    return (frame.reset_index(named) if named else frame).reset_index(drop=True)
