"""The conversion of a user's value to the type of a column, for inserts, keys, filters, deletions and rules alike.

`parse_value` says what a value means, and `explain_misfit` whether the type can hold it. An insert refuses a value that
does not fit, and a filter finds no row with it. Nothing is cut, rounded or guessed, except that a floating-point type
takes its nearest number.
"""

from __future__ import annotations

import json
import math
import re
import struct
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, date, datetime, time
from decimal import Decimal
from functools import lru_cache
from operator import methodcaller
from types import NoneType
from typing import Any, cast
from uuid import UUID

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.nanoseconds import FineTimestamp, add_nanoseconds, split_nanoseconds

Value = str | int | float | bool | Decimal | date | datetime | time | UUID
"""A single value, in the class that Python has for the family of its type."""
Bound = str | int | float | bool | list[object] | None
"""A value that can be bound to a statement. Types without an exact equivalent are bound as text."""

ValueReader = Callable[[object], Bound]
ColumnReader = Callable[[Sequence[object]], Sequence[Bound]]


class ValueRefusedError(ValueError):
    """Raised when a column cannot store a value."""


def parse_value(value: object, kind: DataType) -> Value:
    """Return what a value means for a type. The result may be too large or too fine for it, as a bound can be.

    Raises:
        ValueRefusedError: no type of this family has such a value.

    >>> parse_value(0.1, DataType.parse("float")), parse_value(0.1, DataType.parse("decimal(5,2)"))
    (0.10000000149011612, Decimal('0.1'))
    """
    parse = _MEANINGS.get(kind.family)
    if parse is None:
        raise _build_type_error(value, kind)
    return parse(value, kind)


def explain_misfit(value: object, kind: DataType) -> str:
    """Return why a type cannot hold a result of `parse_value`, "" if it can."""
    check = _MISFITS.get(kind.family)
    return check(value, kind) if check else ""


def value_reader(kind: DataType, *, texts: bool = False) -> ValueReader:
    """Return the function that converts values for a column of type `kind`, or raises `ValueRefusedError`.

    Args:
        kind: the type of the column.
        texts: whether the values are texts, as in CSV. Empty texts are then null.

    >>> value_reader(DataType.parse("decimal(5,2)"))(Decimal("1.5"))
    '1.50'
    """
    parse = _read_array if kind.family == "array" else _MEANINGS.get(kind.family)
    if parse is None:
        return _build_refusing_reader(kind)
    parse_text = _PARSERS.get(kind.family) if texts else None
    check = _MISFITS.get(kind.family)
    write = _choose_writer(kind)

    def read_value(value: object) -> Bound:
        if value is None or (texts and value == ""):
            return None
        if parse_text and isinstance(value, str):
            value = parse_text(value, kind)
        parsed: Any = parse(value, kind)
        if check and (reason := check(parsed, kind)):
            raise ValueRefusedError(f"{shown(value)} {reason}")
        bound: Bound = write(parsed) if write else parsed
        return bound

    return read_value


def column_reader(kind: DataType, *, texts: bool = False) -> ColumnReader:
    """Return a function that converts many values at once, faster than `value_reader`.

    It raises `ValueRefusedError` if a value is refused, but does not report which one.
    """
    read = value_reader(kind, texts=texts)
    unchanged = None if texts else _UNCHANGED.get(kind.family)

    def read_column(values: Sequence[object]) -> Sequence[Bound]:
        present = set(map(type, values)) - {NoneType}
        if unchanged is not None and len(present) == 1 and unchanged(kind, values, *present):
            return cast("Sequence[Bound]", values)
        if present <= {str} and len(distinct := set(values)) * 2 <= len(values):
            known = {value: read(value) for value in distinct}
            return [known[value] for value in values]
        return [read(value) for value in values]

    return read_column


def shown(value: object) -> str:
    """Return a value for a message. Long ones are cut."""
    if isinstance(value, int) and value.bit_length() > _BITS_SHOWN_MAX:
        return "a number of more than 300 digits"
    text = str(value) if isinstance(value, int | float | Decimal) and not isinstance(value, bool) else repr(value)
    return text if len(text) <= 60 else f"{text[:57]}..."


def _build_refusing_reader(kind: DataType) -> ValueReader:
    def refuse(value: object) -> Bound:
        if value is None:
            return None
        raise ValueRefusedError(f"columns of type {kind.name} can only be loaded from files")

    return refuse


def _build_type_error(value: object, kind: DataType) -> ValueRefusedError:
    return ValueRefusedError(f"{shown(value)} is not {'an' if kind.name[0] in 'aeio' else 'a'} {kind.name}")


def _choose_writer(kind: DataType) -> Callable[[Any], str] | None:
    """Return the function that writes the values of a type as texts, None if they are bound as they are."""
    if kind.family == "decimal":
        return lambda number: f"{number or abs(number):.{kind.scale}f}"
    if kind.family in ("date", "time", "timestamp", "zoned"):
        return methodcaller("isoformat")
    return str if kind.family == "uuid" or (kind.family == "integer" and kind.integer_range[1] >= 2**63) else None


def _parse_integer(value: object, kind: DataType) -> int:
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    if isinstance(value, Decimal) and (not value.is_finite() or value.adjusted() >= DIGITS_MAX):
        raise _build_type_error(value, kind)  # the digits of 1e999999999 would fill the memory
    if isinstance(value, float | Decimal) and math.isfinite(value) and value == int(value):
        return int(value)
    raise _build_type_error(value, kind)


def _check_integer(number: int, kind: DataType) -> str:
    low, high = kind.integer_range
    return "" if low <= number <= high else f"is out of range for {kind.name}"


def _parse_decimal(value: object, kind: DataType) -> Decimal:
    if isinstance(value, bool) or not isinstance(value, int | float | Decimal | str):
        raise _build_type_error(value, kind)
    if isinstance(value, str) and not _NUMBER.fullmatch(value):
        raise _build_type_error(value, kind)
    # The shortest text of a double is what its sender wrote.
    number = Decimal(repr(float(value)) if isinstance(value, float) else value)
    if not number.is_finite():
        raise _build_type_error(value, kind)
    if abs(number.adjusted()) < DIGITS_MAX:
        return number
    if number:  # no column comes near it, and it would be slow to compare
        raise ValueRefusedError(f"{shown(value)} {_check_decimal(number, kind)}")
    return Decimal(0)


def _check_decimal(number: Decimal, kind: DataType) -> str:
    if number and number.adjusted() >= kind.width - kind.scale:
        return f"is out of range for {kind.name}"
    # Arithmetic cannot tell whether digits would be lost, because it keeps only 28 of them.
    _, digits, exponent = number.as_tuple()
    is_finer = isinstance(exponent, int) and -exponent > kind.scale and any(digits[exponent + kind.scale :])
    return f"has more than {kind.scale} decimal places" if is_finer else ""


def _parse_float(value: object, kind: DataType) -> float | int:
    """Return the nearest number of the type. An integer that would lose digits as a double stays as it is."""
    if isinstance(value, bool) or not isinstance(value, int | float | Decimal):
        raise _build_type_error(value, kind)
    try:
        number = float(value)
    except OverflowError:
        number = math.inf
    except ValueError:  # a signalling NaN
        raise _build_type_error(value, kind) from None
    if math.isnan(number):
        return math.nan  # always the same object, because two NaN in a set are not equal
    if math.isinf(number) and number != value:
        raise ValueRefusedError(f"{shown(value)} is out of range for {kind.name}")
    # JavaScript writes a large double as its shortest digits, followed by zeros.
    if isinstance(value, int) and number != value and Decimal(repr(number)) != value:
        return value
    if kind.sql == "FLOAT" and abs(number) < _FLOAT_END:
        (number,) = _SINGLE.unpack(_SINGLE.pack(number))
    return number


def _check_float(number: float, kind: DataType) -> str:
    if kind.sql == "FLOAT" and _FLOAT_END <= abs(number) < math.inf:
        return f"is out of range for {kind.name}"
    return f"has more digits than {kind.name} keeps" if isinstance(number, int) and float(number) != number else ""


def _parse_text(value: object, kind: DataType) -> str:
    if not isinstance(value, str):
        raise _build_type_error(value, kind)
    try:
        value.encode()
    except UnicodeEncodeError:
        raise ValueRefusedError("the text contains an unpaired surrogate") from None
    return value


def _check_text(text: str, kind: DataType) -> str:
    members = kind.members
    return "is not a member of the column's ENUM" if members and text not in members else ""


def _parse_boolean(value: object, kind: DataType) -> bool:
    if isinstance(value, bool):
        return value
    raise _build_type_error(value, kind)


def _parse_date(value: object, kind: DataType) -> date:
    is_date = isinstance(value, date) and not isinstance(value, datetime)
    return cast("date", value) if is_date else _parse_with(date.fromisoformat, value, kind)


def _parse_time(value: object, kind: DataType) -> time:
    moment = value if isinstance(value, time) else _parse_with(time.fromisoformat, value, kind)
    if moment.tzinfo is not None or _find_nanoseconds(value, kind):
        raise _build_type_error(value, kind)
    return moment


def _parse_timestamp(value: object, kind: DataType) -> datetime:
    moment, nanoseconds = _parse_moment(value, kind)
    if moment.tzinfo is not None:
        raise ValueRefusedError(f"{shown(value)} has a zone, the column has none")
    return add_nanoseconds(moment, nanoseconds)


def _parse_zoned(value: object, kind: DataType) -> datetime:
    moment, nanoseconds = _parse_moment(value, kind)
    try:
        return add_nanoseconds(moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC), nanoseconds)
    except OverflowError:  # the first and last days of the calendar do not exist in some time zones
        raise _build_type_error(value, kind) from None


def _check_timestamp(moment: datetime, kind: DataType) -> str:
    if kind.sql == "TIMESTAMP_NS":
        return "" if NANOSECOND_RANGE[0] <= moment <= NANOSECOND_RANGE[1] else f"is out of range for {kind.sql}"
    is_finer = isinstance(moment, FineTimestamp) or moment.microsecond % _STEPS_US.get(kind.sql, 1)
    return f"is finer than the column's {kind.sql} keeps" if is_finer else ""


def _parse_moment(value: object, kind: DataType) -> tuple[datetime, int]:
    if isinstance(value, datetime):
        try:
            return split_nanoseconds(value)
        except ValueError:  # NaT of pandas
            raise _build_type_error(value, kind) from None
    if isinstance(value, date):
        return datetime.combine(value, time()), 0
    return _parse_with(datetime.fromisoformat, value, kind), _find_nanoseconds(value, kind)


def _find_nanoseconds(value: object, kind: DataType) -> int:
    """Return the nanoseconds in a text, whose digits Python ignores."""
    found = _BEYOND_MICROSECONDS.search(value) if isinstance(value, str) else None
    if found is None:
        return 0
    if found[1][3:].strip("0"):
        raise _build_type_error(value, kind)
    return int(found[1][:3].ljust(3, "0"))


def _parse_uuid(value: object, kind: DataType) -> UUID:
    return value if isinstance(value, UUID) else _parse_with(UUID, value, kind)


def _read_array(value: object, kind: DataType) -> object:
    if not isinstance(value, list | tuple):
        raise _build_type_error(value, kind)
    if kind.sql == "DOUBLE[]" and set(map(type, value)) == {float}:
        return list(value)
    read_element = _make_element_reader(kind)
    elements: list[object] = []
    for position, element in enumerate(value, 1):
        try:
            elements.append(read_element(element))
        except ValueRefusedError as problem:
            raise ValueRefusedError(f"element {position}: {problem}") from None
    return elements


@lru_cache
def _make_element_reader(kind: DataType) -> ValueReader:
    return value_reader(kind.element)


def _parse_with[T](read: Callable[[str], T], value: object, kind: DataType) -> T:
    if not isinstance(value, str):
        raise _build_type_error(value, kind)
    try:
        return read(value)
    except ValueError:
        raise _build_type_error(value, kind) from None


def _parse_integer_text(text: str, kind: DataType) -> object:
    if not _WHOLE.fullmatch(text):
        raise _build_type_error(text, kind)
    return int(text)


def _parse_float_text(text: str, kind: DataType) -> object:
    if text in _SPECIAL:
        return float(text)
    if not _NUMBER.fullmatch(text):
        raise _build_type_error(text, kind)
    return Decimal(text)


def _parse_boolean_text(text: str, kind: DataType) -> object:
    known = {"true": True, "false": False}.get(text.lower())
    if known is None:
        raise _build_type_error(text, kind)
    return known


def _parse_array_text(text: str, kind: DataType) -> object:
    try:
        return json.loads(text, parse_float=Decimal)
    except ValueError, RecursionError:
        raise _build_type_error(text, kind) from None


def _fits_integer(kind: DataType, values: Sequence[object], present: type) -> bool:
    low, high = kind.integer_range
    if present is not int or high >= 2**63:
        return False
    numbers = cast("list[int]", [value for value in values if value is not None])
    return low <= min(numbers) and max(numbers) <= high


def _is_text(kind: DataType, values: Sequence[object], present: type) -> bool:
    if present is not str or kind.members:
        return False
    try:
        "".join(cast("Iterable[str]", filter(None, values))).encode()
    except UnicodeEncodeError:
        return False
    return True


_UNCHANGED: dict[str, Callable[[DataType, Sequence[object], type], bool]] = {
    "integer": _fits_integer,
    "float": lambda kind, _, present: present is float and kind.sql == "DOUBLE",
    "text": _is_text,
    "boolean": lambda _, __, present: present is bool,
}
"""For each family, whether values can be bound without conversion if they all have the same type or are null."""

_BITS_SHOWN_MAX = 1_000
DIGITS_MAX = 60
NANOSECOND_RANGE = (
    datetime.fromisoformat("1677-09-22"),
    add_nanoseconds(datetime.fromisoformat("2262-04-11T23:47:16.854775"), 806),
)
_FLOAT_END = 3.4028235677973366e38  # the first number that is rounded to infinity
_SINGLE = struct.Struct("f")
_WHOLE = re.compile(r"[+-]?[0-9]{1,40}")
_NUMBER = re.compile(r"[+-]?(?=\.?[0-9])[0-9]{0,400}(?:\.[0-9]{0,400})?(?:[eE][+-]?[0-9]{1,4})?")
_BEYOND_MICROSECONDS = re.compile(r"[.,][0-9]{6}([0-9]+)")
_SPECIAL = ("NaN", "Infinity", "-Infinity")
_STEPS_US = {"TIMESTAMP_S": 1_000_000, "TIMESTAMP_MS": 1_000}
_PARSERS: dict[str, Callable[[str, DataType], object]] = {
    "integer": _parse_integer_text,
    "float": _parse_float_text,
    "boolean": _parse_boolean_text,
    "array": _parse_array_text,
}
_MEANINGS: dict[str, Callable[[object, DataType], Value]] = {
    "integer": _parse_integer,
    "decimal": _parse_decimal,
    "float": _parse_float,
    "text": _parse_text,
    "boolean": _parse_boolean,
    "date": _parse_date,
    "time": _parse_time,
    "timestamp": _parse_timestamp,
    "zoned": _parse_zoned,
    "uuid": _parse_uuid,
}
_MISFITS: dict[str, Callable[[Any, DataType], str]] = {
    "integer": _check_integer,
    "decimal": _check_decimal,
    "float": _check_float,
    "text": _check_text,
    "timestamp": _check_timestamp,
    "zoned": _check_timestamp,
}
