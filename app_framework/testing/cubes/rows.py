"""Conversion of rows in tests to tables. The type of a column is chosen so that it can store all values.

>>> column_types([{"city": "Graz", "sold": 3}, {"city": None, "sold": 2.5}])
{'city': 'varchar', 'sold': 'double'}
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from typing import Any, cast
from uuid import UUID

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.rows import ArrowStream
from app_framework._internal.text.row_json import include_index, list_rows

Rows = Iterable[object] | ArrowStream
"""Mappings, dataclasses or pydantic models, or a table of pyarrow, polars or pandas."""

DECIMAL_WIDTH = 18
INTEGERS = range(-(2**63), 2**63)


@dataclass(eq=False)
class MixedColumnError(ValueError):
    """Raised when no type can store all values of a column."""

    column: str  # the name of the column
    kinds: Sequence[str]  # the kinds of its values

    def __str__(self) -> str:
        found = " and ".join(self.kinds)
        text = f"column {self.column!r} has values of the types {found}, which no column can store together"
        return f"{text}. Set its type with `columns`"


def row_list(rows: Rows) -> list[Mapping[str, object]]:
    """Return rows as mappings, also for a table of another library.

    >>> row_list(({"x": n} for n in range(2)))
    [{'x': 0}, {'x': 1}]
    """
    rows = include_index(rows)
    for method, arguments in (("to_pylist", ()), ("to_dicts", ()), ("to_dict", ("records",))):
        if not isinstance(rows, Mapping) and (read := getattr(rows, method, None)) is not None:
            return cast("list[Mapping[str, object]]", read(*arguments))
    return [
        {name: value.value if isinstance(value, Enum) else value for name, value in row.items()}
        for row in list_rows(rows)
    ]


def column_types(
    rows: Sequence[Mapping[str, object]],
    given: Mapping[str, str] | None = None,
    known: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Return the types of all columns, derived from all rows.

    Args:
        rows: the rows. Columns may be missing, and None has no type.
        given: types that are used without a check.
        known: types that are used if they can store every value, also for columns without values.

    Raises:
        MixedColumnError: if no type can store all values of a column.
    """
    given = given or {}
    known = known or {}
    names = dict.fromkeys([*given, *(name for row in rows for name in row), *([] if rows else known)])
    return {
        name: given.get(name) or _choose_column_type(name, _collect_values(rows, name), known.get(name))
        for name in names
    }


def _collect_values(rows: Sequence[Mapping[str, object]], name: str) -> list[object]:
    return [value for row in rows if (value := row.get(name)) is not None]


def _choose_column_type(name: str, values: Sequence[object], known: str | None) -> str:
    needed = _infer_type(name, values)
    if needed is None:
        return known or "varchar"
    return known if known is not None and _can_hold(known, needed) else needed


def _infer_type(name: str, values: Iterable[object]) -> str | None:
    kinds = list(dict.fromkeys(map(_kind, values)))
    while len(kinds) > 1:
        together = _TOGETHER.get(frozenset(kinds[:2]))
        if together is None:
            raise MixedColumnError(name, kinds)
        kinds = list(dict.fromkeys([together, *kinds[2:]]))
    if not kinds:
        return None
    kind = kinds[0]
    if kind == "array":
        elements = [element for value in values for element in cast("list[object]", value) if element is not None]
        return f"{_infer_type(name, elements) or 'double'}[]"
    if kind == "decimal":
        return _infer_decimal_type(values)
    if kind == "bigint" and not all(cast("int", value) in INTEGERS for value in values):
        return "hugeint"
    return kind


_TOGETHER: Mapping[frozenset[str], str] = {
    frozenset({"bigint", "double"}): "double",
    frozenset({"bigint", "decimal"}): "decimal",
    frozenset({"decimal", "double"}): "double",
    frozenset({"date", "timestamp"}): "timestamp",
}


def _kind(value: object) -> str:
    """Return the type of one value. In Python, a bool is also an int and a datetime is also a date."""
    if isinstance(value, datetime):
        return "timestamp" if value.tzinfo is None else "timestamptz"
    if isinstance(value, list | tuple):
        return "array"
    for kind, name in _KINDS:
        if isinstance(value, kind):
            return name
    return type(value).__name__


_KINDS: tuple[tuple[type[Any], str], ...] = (
    (bool, "boolean"),
    (int, "bigint"),
    (float, "double"),
    (Decimal, "decimal"),
    (str, "varchar"),
    (date, "date"),
    (time, "time"),
    (UUID, "uuid"),
)


def _infer_decimal_type(values: Iterable[object]) -> str:
    digits = list(_count_digits(values))
    scale = max(scale for _, scale in digits)
    width = max(whole for whole, _ in digits) + scale
    return f"decimal({max(width, DECIMAL_WIDTH)},{scale})"


def _count_digits(values: Iterable[object]) -> Iterator[tuple[int, int]]:
    """Yield the number of digits before and after the point of each number."""
    for value in values:
        number = Decimal(cast("Decimal | int", value)).as_tuple()
        exponent = cast("int", number.exponent)
        scale = max(0, -exponent)
        yield max(0, len(number.digits) + exponent), scale


def _can_hold(known: str, needed: str) -> bool:
    """Return whether a type can store every value that needs another type."""
    a = DataType.parse(known)
    b = DataType.parse(needed)
    if a == b:
        return True
    if a.family == "decimal" and b.family == "decimal":
        return a.scale >= b.scale
    if a.family == "array" and b.family == "array":
        return _can_hold(a.element.sql, b.element.sql)
    return (a.family, b.family) in _WIDER


_WIDER = {
    ("float", "integer"),
    ("float", "decimal"),
    ("decimal", "integer"),
    ("timestamp", "date"),
}
