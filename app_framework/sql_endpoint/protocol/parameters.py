"""The values that clients send for `$1`, `$2` and so on, in text or binary format.

>>> parameter_value(b"42", types.INT4.oid, is_binary=False)
42
>>> parameter_value(b'{1,NULL}', types.INT4.array_oid, is_binary=False)
[1, None]
"""

from __future__ import annotations

import re
import struct
import uuid
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from types import MappingProxyType

import duckdb
import pyarrow as pa

from app_framework.sql_endpoint import types
from app_framework.sql_endpoint.errors import INVALID_TEXT, SqlError
from app_framework.sql_endpoint.protocol.text_format import database
from app_framework.sql_endpoint.syntax.array_text import array_elements
from app_framework.sql_endpoint.types import PostgresType

_EPOCH = datetime(2000, 1, 1)  # noqa: DTZ001  # as timestamps without a time zone
_DAY_MICROSECONDS = 86_400_000_000
_ELEMENT_OF = MappingProxyType({pg_type.array_oid: pg_type for pg_type in types.TYPES})


def parameter_value(raw: bytes, oid: int, *, is_binary: bool) -> object:
    """Return the value of a parameter.

    Args:
        raw: the value as it was sent.
        oid: the number of its type. Types that are not known here are texts.
        is_binary: whether it is in binary format.

    Raises:
        SqlError: the value is none of its type, or one that Python does not have, such as a date before the year 1.
    """
    element = _ELEMENT_OF.get(oid)
    kind = element or types.BY_OID.get(oid, types.TEXT)
    try:
        if element is not None:
            return list(_decode_binary_elements(raw) if is_binary else _parse_text_elements(raw.decode(), element))
        return _BINARY.get(kind, bytes.decode)(raw) if is_binary else _TEXT.get(kind, str)(raw.decode())
    except ValueError, ArithmeticError, struct.error:
        name = f"{kind.name}[]" if element else kind.name
        shown = "a value in binary format" if is_binary else repr(raw[:SHOWN_MAX].decode(errors="replace"))
        hint = "Dates have the years 1 to 9999 here, and are finite." if kind in _DATED else ""
        raise SqlError(f"A parameter is not of the type {name}: {shown}.", INVALID_TEXT, hint) from None


SHOWN_MAX = 100
_DATED = frozenset({types.DATE, types.TIMESTAMP, types.TIMESTAMPTZ})


def _parse_boolean(text: str) -> bool:
    word = text.strip().lower()
    if word in {"t", "true", "y", "yes", "on", "1"}:
        return True
    if word in {"f", "false", "n", "no", "off", "0"}:
        return False
    raise ValueError(text)


def _build_integer_parser(size: int) -> Callable[[str], int]:
    def read(text: str) -> int:
        value = int(text)
        value.to_bytes(size, signed=True)
        return value

    return read


def _parse_bytes(text: str) -> bytes:
    r"""Return bytes in hexadecimal digits, or with escapes such as `\000`."""
    if text.startswith("\\x"):
        return bytes.fromhex(text[2:])
    return re.sub(rb"\\(\\|[0-3][0-7]{2})", lambda found: _escaped(found[1]), text.encode())


def _escaped(code: bytes) -> bytes:
    return code if code == b"\\" else bytes([int(code, 8)])


def _date(text: str) -> date:
    """Return a date. Some drivers add a time or a time zone, which PostgreSQL ignores."""
    return date.fromisoformat(re.sub(r"(?<=\d\d-\d\d)[ T+Z].*", "", text.strip()))


def _timestamp(text: str) -> datetime:
    return _parse_moment(text).replace(tzinfo=None)


def _parse_moment(text: str) -> datetime:
    """Return a moment. Without an offset, the statement reads it in the time zone of the connection."""
    # JDBC's `setDate` sends a date with an offset, which Python would refuse, or take for a time of day.
    return datetime.fromisoformat(re.sub(r"^(\d{4}-\d\d-\d\d) *(?=[+Z-])", r"\1 00:00", text.strip()))


def _interval(text: str) -> object:
    """Return an interval such as `2 days 03:00:00`. DuckDB reads it like PostgreSQL, but without plus signs."""
    try:
        row = (
            database().cursor().sql("SELECT CAST(? AS INTERVAL) AS v", params=[text.replace("+", "")]).to_arrow_table()
        )
    except duckdb.ConversionException as error:
        raise ValueError(text) from error
    months, days, ns = row["v"][0].as_py()
    return _build_duration(months, days, ns // 1000)


def _build_duration(months: int, days: int, us: int) -> object:
    """Keep the parts apart where a timedelta would not: 24 hours are not a day when the clocks change."""
    if months or not 0 <= us < _DAY_MICROSECONDS:
        return pa.MonthDayNano([months, days, us * 1000])
    return timedelta(days=days, microseconds=us)


def _parse_text_elements(text: str, kind: PostgresType) -> Iterator[object]:
    return (None if element is None else _TEXT.get(kind, str)(element) for element in array_elements(text))


def _decode_binary_elements(raw: bytes) -> Iterator[object]:
    """Yield the elements of an array with one dimension."""
    dimensions, _, oid = struct.unpack_from("!iiI", raw)
    if dimensions not in (0, 1):
        raise ValueError("lists in lists")
    position = _ARRAY_HEAD_BYTES
    while position < len(raw):
        (size,) = struct.unpack_from("!i", raw, position)
        position += 4
        if size < 0:
            yield None
            continue
        if position + size > len(raw):
            raise ValueError("too short")
        yield parameter_value(raw[position : position + size], oid, is_binary=True)
        position += size


_ARRAY_HEAD_BYTES = 20
"""Dimensions, flags, the type of the elements, their number, and the index of the first."""


def _build_unpacker(form: str) -> Callable[[bytes], object]:
    return lambda raw: struct.unpack(f"!{form}", raw)[0]


def _numeric(raw: bytes) -> Decimal:
    """Return a decimal from digits to the base 10000."""
    count, weight, sign, scale = struct.unpack_from("!HhHH", raw)
    if sign in _SPECIAL:
        return Decimal(_SPECIAL[sign])
    digits = struct.unpack_from(f"!{count}H", raw, 8)
    text = "".join(f"{digit:04}" for digit in digits) or "0"
    zeros = ((weight - count + 1) * 4 if count else 0) + scale  # the last group of digits is filled up
    text = text + "0" * zeros if zeros >= 0 else text[:zeros] or "0"
    return Decimal(f"{'-' if sign else ''}{text}E-{scale}")


_SPECIAL = {0xC000: "NaN", 0xD000: "Infinity", 0xF000: "-Infinity"}


def _decode_microseconds(raw: bytes) -> timedelta:
    return timedelta(microseconds=struct.unpack("!q", raw)[0])


def _decode_interval(raw: bytes) -> object:
    us, days, months = struct.unpack("!qii", raw)
    return _build_duration(months, days, us)


_TEXT: Mapping[PostgresType, Callable[[str], object]] = MappingProxyType(
    {
        types.BOOL: _parse_boolean,
        types.BYTEA: _parse_bytes,
        types.INT2: _build_integer_parser(2),
        types.INT4: _build_integer_parser(4),
        types.INT8: _build_integer_parser(8),
        types.OID: int,
        types.FLOAT4: float,
        types.FLOAT8: float,
        types.NUMERIC: Decimal,
        types.DATE: _date,
        types.TIME: time.fromisoformat,
        types.TIMESTAMP: _timestamp,
        types.TIMESTAMPTZ: _parse_moment,
        types.INTERVAL: _interval,
        types.UUID: uuid.UUID,
    }
)

_BINARY: Mapping[PostgresType, Callable[[bytes], object]] = MappingProxyType(
    {
        types.BOOL: _build_unpacker("?"),
        types.BYTEA: bytes,
        types.INT2: _build_unpacker("h"),
        types.INT4: _build_unpacker("i"),
        types.INT8: _build_unpacker("q"),
        types.OID: _build_unpacker("I"),
        types.FLOAT4: _build_unpacker("f"),
        types.FLOAT8: _build_unpacker("d"),
        types.NUMERIC: _numeric,
        types.DATE: lambda raw: _EPOCH.date() + timedelta(days=struct.unpack("!i", raw)[0]),
        types.TIME: lambda raw: (_EPOCH + _decode_microseconds(raw)).time(),
        types.TIMESTAMP: lambda raw: _EPOCH + _decode_microseconds(raw),
        types.TIMESTAMPTZ: lambda raw: _EPOCH.replace(tzinfo=UTC) + _decode_microseconds(raw),
        types.INTERVAL: _decode_interval,
        types.UUID: lambda raw: uuid.UUID(bytes=raw),
    }
)
