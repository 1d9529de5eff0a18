"""The values of Arrow columns as results in JSON and CSV have them. Nodes and clients convert them alike.

Import this module late, because it loads pyarrow.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

END_OF_DAY = "24:00:00"
_TIME = pa.time64("us")
_EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001 - the engine counts from it with and without a zone
_DAY_US = 86_400_000_000
_CYCLE_DAYS = 146_097
"""The days of 400 years, after which the calendar repeats."""
_INFINITE_DAY = 2**31 - 1
_INFINITE_US = 2**63 - 1
"""The numbers by which DuckDB represents an infinite date and time."""
_FIRST_DAY = (date.min - _EPOCH.date()).days
_LAST_DAY = (date.max - _EPOCH.date()).days
_FIRST_US = _FIRST_DAY * _DAY_US
_LAST_US = (_LAST_DAY + 1) * _DAY_US - 1


def make_finite(values: pa.Array) -> pa.Array:
    """Return a column without NaN and infinity: such numbers become null, and such times the ends of the calendar."""
    kind = values.type
    if pa.types.is_floating(kind):
        is_finite = pc.is_finite(values)
        return values if pc.all(is_finite, min_count=0).as_py() else pc.if_else(is_finite, values, None)
    if pa.types.is_list(kind) and pa.types.is_floating(kind.value_type):
        elements = values.flatten()
        if (finite := make_finite(elements)) is elements:
            return values
        offsets = pc.subtract(values.offsets, values.offsets[0])
        return pa.ListArray.from_arrays(offsets, finite, kind, mask=values.is_null())
    if pa.types.is_date(kind):
        return _replace_infinity(values, pa.int32(), _INFINITE_DAY, _FIRST_DAY, _LAST_DAY)
    if pa.types.is_timestamp(kind):
        return _replace_infinity(values, pa.int64(), _INFINITE_US, _FIRST_US, _LAST_US)
    return values


def _replace_infinity(times: pa.Array, storage: pa.DataType, infinite: int, first: int, last: int) -> pa.Array:
    numbers = times.view(storage)
    ends = pc.min_max(numbers).as_py().values()
    for old, new in ((-infinite, first), (infinite, last)):
        if old in ends:
            numbers = pc.if_else(pc.equal(numbers, old), pa.scalar(new, storage), numbers)
    return numbers.view(times.type)


def validate_table(table: pa.Table) -> None:
    """Check the offsets and texts of a table. The engine has the time 24:00:00, which Arrow alone would refuse.

    Raises:
        pa.ArrowInvalid: the table is damaged.
    """
    table.validate()
    for column in table.columns:
        if column.type != _TIME:
            column.validate(full=True)
            continue
        numbers = pa.chunked_array([chunk.view(pa.int64()) for chunk in column.chunks], pa.int64())
        numbers.validate(full=True)
        if pc.any(_find_outside(numbers, 0, _DAY_US)).as_py():
            raise pa.ArrowInvalid("a time is not within a day")


def has_end_of_day(column: pa.Array | pa.ChunkedArray) -> bool:
    """Return whether a column has the time 24:00:00, which pyarrow reads as 00:00 and polars as null."""
    return bool(column.type == _TIME and pc.max(column.cast(pa.int64())).as_py() == _DAY_US)


def list_values(column: pa.Array | pa.ChunkedArray) -> list[Any]:
    """Return a column as Python values. The time 24:00:00 is a text, as in the rows of the engine."""
    values: list[Any] = column.to_pylist()
    if not has_end_of_day(column):
        return values
    numbers = column.cast(pa.int64()).to_pylist()
    return [END_OF_DAY if number == _DAY_US else value for value, number in zip(values, numbers, strict=True)]


def write_times(times: pa.Array, find_zone: Callable[[str], tzinfo]) -> pa.Array:
    """Return dates or times as texts in ISO 8601. Those beyond Python's calendar are written as DuckDB writes them.

    Args:
        times: a column of dates, times of day, or timestamps in microseconds.
        find_zone: returns the rules of a time zone other than UTC.
    """
    times = make_finite(times)
    if pa.types.is_date(times.type):
        return _write_within(times, pa.int32(), _FIRST_DAY, _LAST_DAY, _write_far_day)
    if pa.types.is_time(times.type):
        texts = _write_within(times, pa.int64(), 0, _DAY_US - 1, lambda _: END_OF_DAY)
        return pc.replace_substring(texts, ".000000", "")
    if times.type.tz not in (None, "UTC"):
        distinct = times.view(pa.int64()).dictionary_encode()
        write = partial(_write_in_zone, find_zone(times.type.tz))
        return pa.array(map(write, distinct.dictionary.to_pylist()), pa.string()).take(distinct.indices)
    numbers = times.view(pa.int64())
    is_far = _find_outside(numbers, _FIRST_US, _LAST_US)
    texts = pc.if_else(is_far, None, numbers).view(pa.timestamp("us")).cast(pa.string())
    texts = pc.replace_substring(pc.binary_replace_slice(texts, 10, 11, "T"), ".000000", "")
    if times.type.tz:
        texts = pc.binary_join_element_wise(texts, "Z", "")
    return rewrite_texts(texts, is_far, numbers, _write_far_time)


def rewrite_texts(texts: pa.Array, is_wrong: pa.Array, values: pa.Array, write: Callable[[Any], str]) -> pa.Array:
    """Return the texts of a column, after Python has written the few values that Arrow writes differently."""
    if not is_wrong.true_count:
        return texts
    written = pa.array(map(write, values.filter(is_wrong).to_pylist()), pa.string())
    return pc.replace_with_mask(texts, is_wrong.fill_null(False), written)


def _write_within(
    times: pa.Array, storage: pa.DataType, first: int, last: int, write_far: Callable[[int], str]
) -> pa.Array:
    """Return the texts of times. Arrow writes those between two numbers, and a function all others."""
    numbers = times.view(storage)
    is_far = _find_outside(numbers, first, last)
    return rewrite_texts(pc.if_else(is_far, None, times).cast(pa.string()), is_far, numbers, write_far)


def _find_outside(numbers: pa.Array, first: int, last: int) -> pa.Array:
    return pc.or_(pc.less(numbers, first), pc.greater(numbers, last))


def _write_in_zone(zone: tzinfo, time_us: int) -> str:
    if not _FIRST_US <= time_us <= _LAST_US:
        return _write_far_time(time_us)
    moment = _EPOCH.replace(tzinfo=UTC) + timedelta(microseconds=time_us)
    with suppress(OverflowError):  # the first and last hours of the calendar may exist only in UTC
        moment = moment.astimezone(zone)
    return moment.isoformat().replace("+00:00", "Z")


def _write_far_day(days: int) -> str:
    cycles, rest = divmod(days, _CYCLE_DAYS)
    day = _EPOCH + timedelta(days=rest)
    year = day.year + 400 * cycles
    return f"{year:04}-{day:%m-%d}" if year > 0 else f"{1 - year:04}-{day:%m-%d} (BC)"


def _write_far_time(time_us: int) -> str:
    days, rest_us = divmod(time_us, _DAY_US)
    clock = f"{_EPOCH + timedelta(microseconds=rest_us):%H:%M:%S.%f}".rstrip("0").removesuffix(".")
    return f"{_write_far_day(days)} {clock}"
