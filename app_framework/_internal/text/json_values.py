"""Values of a node as a client reads them from JSON, and results as the results of an application's routes."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Any


def exact_number(text: str) -> float | Decimal:
    """Return a JSON number as a float, or as a decimal if a float would lose digits.

    >>> exact_number("0.5"), exact_number("12345678901234567.89")
    (0.5, Decimal('12345678901234567.89'))
    """
    number = float(text)
    exact = Decimal(text)
    return number if math.isfinite(number) and Decimal(repr(number)) == exact else exact


def to_json_value(value: Any, read_decimal: Callable[[str], object] = exact_number) -> Any:
    """Return a value as it is after a node has written it as JSON, and a client has read it.

    >>> to_json_value({"a": (date(2026, 1, 31), math.nan, Decimal("1.50"), Decimal(2))})
    {'a': ['2026-01-31', None, 1.5, 2]}
    """
    if value is None or isinstance(value, str | int):
        return value
    if isinstance(value, float):
        return value if math.isfinite(value) else None
    if isinstance(value, date | time):
        return value.isoformat().replace("+00:00", "Z")
    if isinstance(value, Decimal):
        return int(value) if value.as_tuple().exponent == 0 else read_decimal(str(value))
    if isinstance(value, Mapping):
        return {str(name): to_json_value(item, read_decimal) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [to_json_value(item, read_decimal) for item in value]
    if isinstance(value, timedelta):
        return value.total_seconds()
    return value.hex() if isinstance(value, bytes) else str(value)


class DocumentAnswer:
    """Base of results that a route sends as their document, not as their attributes."""

    def _to_document(self) -> Mapping[str, object]:
        raise NotImplementedError


def encode_answer(answer: DocumentAnswer) -> Any:
    """Return the document of a result. A decimal that a float would round is text."""

    def read_decimal(text: str) -> float | str:
        return number if isinstance(number := exact_number(text), float) else text

    return to_json_value(answer._to_document(), read_decimal)  # noqa: SLF001
