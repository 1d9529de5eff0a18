r"""Columns in the binary format of PostgreSQL.

Values are converted by column: numpy writes numbers in the byte order of the network, Arrow joins the rest.

>>> binary_values(pa.array([1, 2], pa.int16())).tobytes()
b'\x00\x01\x00\x02'
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from app_framework.sql_endpoint import types
from app_framework.sql_endpoint.errors import INVALID_VALUE, SqlError
from app_framework.sql_endpoint.protocol.text_format import (
    decimal_digits,
    interval_parts,
    is_negative,
    lists_of,
    microseconds,
    text_values,
)
from app_framework.sql_endpoint.types import PostgresType, is_array, postgres_type

Values: TypeAlias = "np.ndarray[Any, Any] | pa.Array"
"""The values of a column: a numpy array if all have the same length, otherwise an Arrow array of bytes."""

EPOCH_DAYS = 10_957
"""The days from 1970-01-01 to 2000-01-01, at which dates and timestamps of PostgreSQL begin."""
EPOCH_US = EPOCH_DAYS * 86_400_000_000
LENGTH = np.dtype(">i4")
NULL = -1
"""The length that stands for a missing value."""

_DIGITS = 4
"""The number of decimal digits in one digit of a `numeric`, which counts to the base 10000."""
_NEGATIVE = 0x4000


def binary_values(column: pa.Array) -> Values:
    """Return the values of a column in binary format. Missing ones have any value in numpy arrays."""
    if not len(column):  # the elements of empty lists
        return pa.array([], pa.binary())
    if pa.types.is_dictionary(column.type):
        column = column.dictionary_decode()
    if is_array(column.type):
        return _encode_arrays(column)
    kind = postgres_type(column.type)
    convert = _CONVERSIONS.get(kind)
    if convert is None:
        return text_values(column).view(pa.binary())
    return convert(column)


def with_lengths(column: pa.Array, values: Values) -> tuple[Values, ...]:
    """Return values behind their lengths, in parts that are joined in this order."""
    if isinstance(values, np.ndarray):
        if not column.null_count:
            return np.full(len(values), values.dtype.itemsize, LENGTH), values
        values = pc.if_else(column.is_valid(), as_bytes(values), None)
    if not values.null_count:
        return sizes(values).astype(LENGTH), values
    filled = pc.fill_null(values, b"")
    return np.where(values.is_valid().to_numpy(zero_copy_only=False), sizes(filled), NULL).astype(LENGTH), filled


def sizes(values: pa.Array) -> np.ndarray[Any, Any]:
    """Return the length of each value of an array of bytes without missing values."""
    found: np.ndarray[Any, Any] = np.diff(np.frombuffer(values.buffers()[1], "i4", len(values) + 1, values.offset * 4))
    return found


def as_bytes(values: np.ndarray[Any, Any]) -> pa.Array:
    """Return values of the same length as an Arrow array of bytes."""
    ends = pa.py_buffer(np.arange(len(values) + 1, dtype="i4") * np.int32(values.dtype.itemsize))
    data = pa.py_buffer(np.ascontiguousarray(values))
    return pa.BinaryArray.from_buffers(pa.binary(), len(values), [None, ends, data])


def _numbers(kind: pa.DataType, order: str) -> Callable[[pa.Array], Values]:
    def convert(column: pa.Array) -> Values:
        return _filled(column.cast(kind)).astype(order)

    return convert


def _filled(column: pa.Array) -> np.ndarray[Any, Any]:
    """Return the values of a column of numbers, with zeros for missing ones."""
    found: np.ndarray[Any, Any] = (pc.fill_null(column, 0) if column.null_count else column).to_numpy()
    return found


def _encode_booleans(column: pa.Array) -> Values:
    return _filled(column.cast(pa.uint8()))


def _encode_dates(column: pa.Array) -> Values:
    days = _filled(column.cast(pa.date32()).cast(pa.int32()))
    return _count_from_2000(days, EPOCH_DAYS).astype(">i4")


def _encode_timestamps(column: pa.Array) -> Values:
    return _count_from_2000(_filled(microseconds(column).cast(pa.int64())), EPOCH_US).astype(">i8")


def _count_from_2000(values: np.ndarray[Any, Any], epoch: int) -> np.ndarray[Any, Any]:
    """Count from 2000 instead of 1970. The ends of the range are infinity, in DuckDB as in PostgreSQL."""
    bounds = np.iinfo(values.dtype)
    shifted: np.ndarray[Any, Any] = values - values.dtype.type(epoch)
    if len(values) and values.max() == bounds.max:
        shifted[values == bounds.max] = bounds.max
    if len(values) and values.min() <= bounds.min + epoch:
        if ((values > -bounds.max) & (values < bounds.min + epoch)).any():
            raise SqlError("A date is too far in the past for the binary format.", INVALID_VALUE)
        shifted[values <= -bounds.max] = bounds.min
    return shifted


def _times(column: pa.Array) -> Values:
    return _filled(column.cast(pa.time64("us"), safe=column.type != pa.time64("ns")).cast(pa.int64())).astype(">i8")


_SENT_INTERVAL = np.dtype([("us", ">i8"), ("days", ">i4"), ("months", ">i4")])


def _encode_intervals(column: pa.Array) -> Values:
    parts = interval_parts(column)
    sent = np.empty(len(column), _SENT_INTERVAL)
    for name in ("us", "days", "months"):
        sent[name] = parts[name]
    return sent


def _encode_bytes(column: pa.Array) -> Values:
    return column.cast(pa.binary())


def _encode_uuids(column: pa.Array) -> Values:
    return column.storage.cast(pa.binary())


def _encode_numerics(column: pa.Array) -> Values:
    """Return decimals in digits to the base 10000, without zeros at either end."""
    if not pa.types.is_decimal(column.type):  # the largest integers
        column = column.cast(pa.decimal128(20, 0))
    digits = _compute_small_digits(column)
    if digits is None:
        digits = _compute_all_digits(column)
    behind = -(-column.type.scale // _DIGITS)  # those behind the point
    is_used = digits != 0
    is_significant = np.maximum.accumulate(is_used, 1) & np.maximum.accumulate(is_used[:, ::-1], 1)[:, ::-1]
    counts = is_significant.sum(1)
    rows, width = digits.shape
    sent = np.empty((rows, _NUMERIC_HEAD + width), ">i2")
    sent[:, 0] = counts
    sent[:, 1] = np.where(
        counts, width - behind - 1 - is_significant.argmax(1), 0
    )  # the power of 10000 of the first digit
    sent[:, 2] = pc.fill_null(is_negative(column), False).to_numpy(False) * _NEGATIVE
    sent[:, 3] = column.type.scale
    sent[:, _NUMERIC_HEAD:] = digits
    ends = np.concatenate([[0], np.cumsum(counts + _NUMERIC_HEAD)]).astype("i4") * 2
    significant = sent[np.hstack([np.ones((rows, _NUMERIC_HEAD), bool), is_significant])]
    values = pa.BinaryArray.from_buffers(pa.binary(), rows, [None, pa.py_buffer(ends), pa.py_buffer(significant)])
    return pc.if_else(column.is_valid(), values, None)


def _compute_small_digits(column: pa.Array) -> np.ndarray[Any, Any] | None:
    """Return the digits of decimals that fit into 64 bits, None if one does not. It is several times as fast."""
    if not pa.types.is_decimal128(column.type):
        return None
    halves = np.frombuffer(column.buffers()[1], "<i8").reshape(-1, 2)[column.offset :][: len(column)]
    low = halves[:, 0]
    high = halves[:, 1]
    factor = 10 ** (-column.type.scale % _DIGITS)  # so that a digit ends at the point
    most = np.iinfo("i8").max // factor
    if (high != low >> 63).any() or (low > most).any() or (low < -most).any():
        return None
    rest = np.abs(low) * factor
    digits = np.empty((len(column), 5), "i2")
    for place in reversed(range(5)):
        rest, digits[:, place] = np.divmod(rest, 10_000)
    return digits


def _compute_all_digits(column: pa.Array) -> np.ndarray[Any, Any]:
    """Return the digits of any decimals, from their texts."""
    scale = column.type.scale
    rows = len(column)
    before = -(-max(1, column.type.precision - scale) // _DIGITS)
    behind = -(-scale // _DIGITS)
    width = before * _DIGITS + scale
    texts = pc.ascii_lpad(pc.fill_null(decimal_digits(column), "0"), width, "0")
    aligned = np.zeros((rows, (before + behind) * _DIGITS), "i2")
    aligned[:, :width] = np.frombuffer(texts.buffers()[2], "u1", rows * width).reshape(rows, width) - ord("0")
    places = (aligned[:, place::_DIGITS] * np.int16(10 ** (_DIGITS - 1 - place)) for place in range(_DIGITS))
    return sum(places, np.zeros((), "i2"))


_NUMERIC_HEAD = 4
"""The numbers before the digits: count, weight, sign and scale."""


def _encode_arrays(column: pa.Array) -> Values:
    """Return lists as arrays with one dimension. An empty one has none."""
    column = column.cast(pa.list_(column.type.value_type))
    elements = column.flatten()
    parts = [
        as_bytes(part) if isinstance(part, np.ndarray) else part
        for part in with_lengths(elements, binary_values(elements))
    ]
    joined = pc.binary_join_element_wise(*parts, b"")
    counts = pc.fill_null(pc.list_value_length(column), 0).to_numpy()
    head = np.empty(len(column), _ARRAY_HEAD)
    head["dimensions"] = counts > 0
    head["has_null"] = bool(elements.null_count)
    head["type"] = postgres_type(column.type).oid
    size = np.empty(len(column), _DIMENSION)
    size["length"] = counts
    size["first"] = 1
    sizes = pc.if_else(pa.array(counts > 0), as_bytes(size), b"")
    return pc.binary_join_element_wise(as_bytes(head), sizes, pc.binary_join(lists_of(column, joined), b""), b"")


_ARRAY_HEAD = np.dtype([("dimensions", ">i4"), ("has_null", ">i4"), ("type", ">i4")])
_DIMENSION = np.dtype([("length", ">i4"), ("first", ">i4")])

_CONVERSIONS: Mapping[PostgresType, Callable[[pa.Array], Values]] = MappingProxyType(
    {
        types.BOOL: _encode_booleans,
        types.INT2: _numbers(pa.int16(), ">i2"),
        types.INT4: _numbers(pa.int32(), ">i4"),
        types.INT8: _numbers(pa.int64(), ">i8"),
        types.OID: _numbers(pa.uint32(), ">u4"),
        types.FLOAT4: _numbers(pa.float32(), ">f4"),
        types.FLOAT8: _numbers(pa.float64(), ">f8"),
        types.NUMERIC: _encode_numerics,
        types.DATE: _encode_dates,
        types.TIME: _times,
        types.TIMESTAMP: _encode_timestamps,
        types.TIMESTAMPTZ: _encode_timestamps,
        types.INTERVAL: _encode_intervals,
        types.BYTEA: _encode_bytes,
        types.UUID: _encode_uuids,
    }
)
"""Other types are sent as texts in both formats."""
