"""Typed columns of a keyed table: which fields a value has, and what fits into each.

Values are checked, and never changed: a number that does not fit exactly is refused.

>>> TableColumns({"name": "varchar", "price": "decimal(6,2)"}).explain_mismatch({"name": "Tea", "price": 2.505})
'price is 2.505, and not a decimal(6,2)'
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import date, datetime
from decimal import Decimal

COLUMNS_MAX = 1_000
SHOWN_CHARS = 100
_DECIMAL = re.compile(r"decimal\((\d{1,2}), ?(\d{1,2})\)\Z")
_INTEGERS = {"tinyint": 8, "smallint": 16, "integer": 32, "bigint": 64}

Check = Callable[[object], bool]
"""Returns whether a value that is not null fits into a column."""


class TableColumns:
    """The columns of a table.

    Args:
        types: the type of each column.

    Raises:
        ValueError: a type is unknown, or there are too many columns.
    """

    def __init__(self, types: Mapping[str, str]) -> None:
        if len(types) > COLUMNS_MAX:
            raise ValueError(f"a table has at most {COLUMNS_MAX:,} columns")
        self.types = types
        self._checks = {name: _check_of(name, kind.lower()) for name, kind in types.items()}

    def explain_mismatch(self, value: object) -> str:
        """Return what is wrong with a value; empty if it fits. A missing field is null."""
        if not isinstance(value, Mapping):
            return f"the value is an object with the columns {', '.join(self.types)}"
        for name, field_value in value.items():
            if name not in self._checks:
                return f"there is no column {name!r}; there are {', '.join(self.types)}"
            if field_value is not None and not self._checks[name](field_value):
                return f"{name} is {str(field_value)[:SHOWN_CHARS]}, and not a {self.types[name]}"
        return ""


def _check_of(name: str, kind: str) -> Check:
    if kind in _INTEGERS:
        limit = 2 ** (_INTEGERS[kind] - 1)
        return lambda value: isinstance(value, int) and not isinstance(value, bool) and -limit <= value < limit
    if found := _DECIMAL.match(kind):
        digits = int(found[1])
        scale = int(found[2])
        if 0 <= scale <= digits <= 38:
            return lambda value: _is_representable(value, digits, scale)
    if kind not in _CHECKS:
        known = ", ".join([*_INTEGERS, "decimal(12,2)", *_CHECKS])
        raise ValueError(f"column {name} has the type {kind!r}; there are {known}")
    return _CHECKS[kind]


def _is_representable(value: object, digits: int, scale: int) -> bool:
    """Return whether a decimal column has exactly this number."""
    if isinstance(value, bool) or not isinstance(value, int | float | Decimal):
        return False
    number = Decimal(repr(value)) if isinstance(value, float) else Decimal(value)
    _, figures, exponent = number.as_tuple()
    if not isinstance(exponent, int):
        return False
    written = "".join(map(str, figures))
    needed = written.rstrip("0")  # `Decimal.normalize` would round a number with more than 28 digits
    exponent += len(written) - len(needed)
    return not needed or (-exponent <= scale and len(needed) + exponent <= digits - scale)


def _is_time(value: object, kind: type[date]) -> bool:
    try:
        kind.fromisoformat(value)  # type: ignore[arg-type]
    except TypeError, ValueError:
        return False
    return True


_CHECKS: Mapping[str, Check] = {
    "boolean": lambda value: isinstance(value, bool),
    "double": lambda value: isinstance(value, int | float | Decimal) and not isinstance(value, bool),
    "varchar": lambda value: isinstance(value, str),
    "date": lambda value: _is_time(value, date) and len(str(value)) == len("2013-01-01"),
    "timestamp": lambda value: _is_time(value, datetime),
    "json": lambda value: True,
}
