"""Columns in the text format of PostgreSQL, converted by Arrow a column at a time.

>>> text_values(pa.array([1.5, float("inf"), None])).to_pylist()
['1.5', 'Infinity', None]
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from decimal import Decimal
from functools import cache
from itertools import pairwise
from types import MappingProxyType
from typing import Any

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from app_framework._internal.tabular.quoting import literal
from app_framework._internal.text.time_zones import write_duckdb_zone
from app_framework.sql_endpoint import types
from app_framework.sql_endpoint.types import PostgresType, is_array, postgres_type
from app_framework.sql_endpoint.typing.signatures import text_template

UTC = "UTC"

_DAY_US = 86_400_000_000
_FIRST_DAY, _LAST_DAY = -719_162, 2_932_896
"""The days of the years 1 to 9999, which Arrow writes as PostgreSQL does."""


def text_values(column: pa.Array, zone: str = UTC) -> pa.Array:
    """Return the values of a column as texts.

    Args:
        column: the values.
        zone: the time zone in which moments are written.
    """
    if not len(column):  # the elements of empty lists
        return pa.array([], pa.string())
    if pa.types.is_dictionary(column.type):
        column = column.dictionary_decode()
    if is_array(column.type):
        return _format_arrays(column, zone)
    kind = postgres_type(column.type)
    if kind is types.TIMESTAMPTZ:
        return _format_moments(column, zone)
    convert = _CONVERSIONS.get(kind)
    if convert is not None:
        return convert(column)
    return column if pa.types.is_string(column.type) else column.cast(pa.string())


def microseconds(column: pa.Array) -> pa.Array:
    """Return timestamps in microseconds, the resolution of PostgreSQL. Smaller parts are cut off."""
    return column.cast(pa.timestamp("us", column.type.tz), safe=column.type.unit != "ns")


def interval_parts(column: pa.Array) -> Mapping[str, np.ndarray[Any, Any]]:
    """Return the months, days and microseconds of intervals, with zeros for missing ones."""
    if pa.types.is_duration(column.type):
        us = pc.fill_null(column.cast(pa.duration("us"), safe=column.type.unit != "ns").cast(pa.int64()), 0).to_numpy()
        return {"months": np.zeros(len(us), "i4"), "days": np.zeros(len(us), "i4"), "us": us}
    parts = np.frombuffer(column.buffers()[1], _INTERVAL)[column.offset : column.offset + len(column)]
    parts = np.where(column.is_valid().to_numpy(zero_copy_only=False), parts, np.zeros((), _INTERVAL))
    return {"months": parts["months"], "days": parts["days"], "us": parts["ns"] // 1000}


_INTERVAL = np.dtype([("months", "i4"), ("days", "i4"), ("ns", "i8")])


def decimal_digits(column: pa.Array) -> pa.Array:
    """Return the digits of decimals without sign and point, at least one before the point."""
    kind = column.type
    whole = pa.decimal256(kind.precision, 0) if pa.types.is_decimal256(kind) else pa.decimal128(kind.precision, 0)
    return pc.ascii_lpad(pc.abs(column).view(whole).cast(pa.string()), kind.scale + 1, "0")


def is_negative(column: pa.Array) -> pa.Array:
    """Return whether decimals are less than zero."""
    return pc.less(column, pa.scalar(Decimal(0), column.type))


def _format_booleans(column: pa.Array) -> pa.Array:
    return pc.if_else(column, "t", "f")


def _format_floats(column: pa.Array) -> pa.Array:
    texts = column.cast(pa.string())
    if pc.all(pc.is_finite(column), min_count=0).as_py():
        return texts
    for word, ours in (("nan", "NaN"), ("inf", "Infinity"), ("-inf", "-Infinity")):
        texts = pc.if_else(pc.equal(texts, word), ours, texts)
    return texts


def _format_decimals(column: pa.Array) -> pa.Array:
    texts = column.cast(pa.string())
    if not pa.types.is_decimal(column.type) or not pc.any(pc.match_substring(texts, "E")).as_py():
        return texts
    # Arrow writes 0.0000001 as 1E-7.
    digits = decimal_digits(column)
    scale = column.type.scale
    sign = pc.if_else(is_negative(column), "-", "")
    parts = pc.utf8_slice_codeunits(digits, 0, -scale), pc.utf8_slice_codeunits(digits, -scale)
    return pc.binary_join_element_wise(sign, parts[0], ".", parts[1], "")


def _format_dates(column: pa.Array) -> pa.Array:
    column = column.cast(pa.date32())
    return _format_calendar_values(column, column.cast(pa.int32()), 1)


def _format_timestamps(column: pa.Array) -> pa.Array:
    column = microseconds(column)
    return _format_calendar_values(column, column.cast(pa.int64()), _DAY_US)


def _format_moments(column: pa.Array, zone: str) -> pa.Array:
    """Return moments in a time zone with its offset, such as `2024-07-01 12:00:00+02`."""
    moments = microseconds(column).cast(pa.int64())
    if zone == UTC:
        return _format_calendar_values(moments.cast(pa.timestamp("us")), moments, _DAY_US, "+00")
    # Years that Arrow cannot write have the offset of the nearest one that it can.
    known = pc.min_element_wise(moments, (_LAST_DAY - 1) * _DAY_US, skip_nulls=False)
    known = pc.max_element_wise(known, (_FIRST_DAY + 1) * _DAY_US, skip_nulls=False)
    # Arrow would use the system's rules of the zone, which may differ from those by which DuckDB has grouped the rows.
    to_local = f"timezone({literal(write_duckdb_zone(zone))}, make_timestamptz(v))"
    offsets = _evaluate_in_duckdb(known, f"epoch_us({to_local}) - v", pa.int64())
    local = pc.if_else(_is_finite(moments), pc.add(pc.if_else(_is_finite(moments), moments, 0), offsets), moments)
    found = offsets.dictionary_encode()
    names = pa.array([_format_offset(offset // 1_000_000) for offset in found.dictionary.to_pylist()], pa.string())
    return _format_calendar_values(local.cast(pa.timestamp("us")), local, _DAY_US, names.take(found.indices))


def _format_offset(seconds: int) -> str:
    """Return the offset of a time zone.

    >>> _format_offset(7200), _format_offset(-12600), _format_offset(3921)
    ('+02', '-03:30', '+01:05:21')
    """
    minutes, rest = divmod(abs(seconds), 60)
    parts = [minutes // 60, minutes % 60, rest]
    while len(parts) > 1 and not parts[-1]:
        parts.pop()
    return ("-" if seconds < 0 else "+") + ":".join(f"{part:02}" for part in parts)


def _is_finite(moments: pa.Array) -> pa.Array:
    """Return whether timestamps are finite. The ends of the range stand for infinity, as in DuckDB."""
    end = np.iinfo("i8").max
    return pc.and_(pc.less(moments, end), pc.greater(moments, -end))


def _format_calendar_values(column: pa.Array, numbers: pa.Array, day: int, offset: pa.Array | str = "") -> pa.Array:
    """Return dates or timestamps as texts, also those before the year 1 and after 9999.

    Args:
        column: the dates or timestamps.
        numbers: the same values as numbers since 1970.
        day: the number that is a day.
        offset: the offset of the time zone.
    """
    ends = pc.min_max(numbers).as_py()
    if ends["min"] is None or (_FIRST_DAY * day <= ends["min"] and ends["max"] < (_LAST_DAY + 1) * day):
        texts = _strip_zeros(column.cast(pa.string()))
        return pc.binary_join_element_wise(texts, offset, "") if isinstance(offset, pa.Array) or offset else texts
    # DuckDB writes 0044-03-15 (BC) 12:00:00.
    texts = pc.binary_join_element_wise(_evaluate_in_duckdb(column, "CAST(v AS VARCHAR)"), offset, "")
    texts = pc.replace_substring_regex(texts, r"^(.*) \(BC\)(.*)$", r"\1\2 BC")
    return pc.replace_substring_regex(texts, "^(-?infinity).*$", r"\1")


def _strip_zeros(texts: pa.Array) -> pa.Array:
    """Return times without zeros at the end of their fractions, as PostgreSQL writes them."""
    if not pc.any(pc.match_substring(texts, ".")).as_py():
        return texts
    return pc.ascii_rtrim(pc.ascii_rtrim(texts, "0"), ".")


def _times(column: pa.Array) -> pa.Array:
    return _strip_zeros(column.cast(pa.time64("us"), safe=column.type != pa.time64("ns")).cast(pa.string()))


def _format_intervals(column: pa.Array) -> pa.Array:
    """Return intervals such as `1 year 2 mons 3 days 04:05:06.5`."""
    return _evaluate_in_duckdb(column, text_template("interval").replace("$1", "CAST(v AS INTERVAL)"))


def _format_documents(column: pa.Array) -> pa.Array:
    return column if pa.types.is_string(column.type) else _evaluate_in_duckdb(column, "CAST(to_json(v) AS VARCHAR)")


def _format_bytes(column: pa.Array) -> pa.Array:
    r"""Return bytes in hexadecimal digits behind `\x`."""
    column = column.cast(pa.binary())
    offsets = np.frombuffer(column.buffers()[1], "i4")[column.offset :][: len(column) + 1]
    data = np.frombuffer(column.buffers()[2] or b"", "u1")[offsets[0] : offsets[-1]]
    digits = pa.py_buffer(_HEXADECIMAL[data])
    starts = pa.py_buffer((offsets - offsets[0]) * 2)
    texts = pa.StringArray.from_buffers(len(column), starts, digits)
    return pc.if_else(column.is_valid(), pc.binary_join_element_wise("\\x", texts, ""), None)


_HEXADECIMAL = np.array([f"{value:02x}".encode() for value in range(256)], "S2")


def _format_uuids(column: pa.Array) -> pa.Array:
    digits = pc.utf8_slice_codeunits(_format_bytes(column.storage), 2)
    ends = (0, 8, 12, 16, 20, 32)
    parts = [pc.utf8_slice_codeunits(digits, start, stop) for start, stop in pairwise(ends)]
    return pc.binary_join_element_wise(*parts, "-")


_QUOTED = r'^$|[{}",\\\s]|^(?i:null)$'
"""The elements of an array that are written in quotes."""


def _format_arrays(column: pa.Array, zone: str) -> pa.Array:
    """Return lists such as `{1,2,NULL,"a b"}`."""
    column = column.cast(pa.list_(column.type.value_type))
    elements = text_values(column.flatten(), zone)
    if postgres_type(column.type) not in _PLAIN:
        escaped = pc.replace_substring_regex(elements, r'(["\\])', r"\\\1")
        quoted = pc.binary_join_element_wise('"', escaped, '"', "")
        elements = pc.if_else(pc.match_substring_regex(elements, _QUOTED), quoted, elements)
    joined = pc.binary_join(lists_of(column, pc.fill_null(elements, "NULL")), ",")
    return pc.binary_join_element_wise("{", joined, "}", "")


def lists_of(column: pa.Array, elements: pa.Array) -> pa.Array:
    """Return lists as long as those of a column with other elements. `elements` has those of all lists in a row."""
    lengths = pc.fill_null(pc.list_value_length(column), 0).to_numpy()
    offsets = np.concatenate([[0], np.cumsum(lengths)]).astype("i4")
    lists = pa.ListArray.from_arrays(pa.array(offsets), elements)
    return pc.if_else(column.is_valid(), lists, None)


def _evaluate_in_duckdb(column: pa.Array, expression: str, kind: pa.DataType | None = None) -> pa.Array:
    """Return the result of an expression of DuckDB for the values `v`, by default as texts."""
    relation = database().cursor().from_arrow(pa.table({"v": column}))
    return relation.project(expression).to_arrow_table().column(0).combine_chunks().cast(kind or pa.string())


@cache
def database() -> duckdb.DuckDBPyConnection:
    """Return a database without data, whose cursors convert values."""
    return duckdb.connect(config={"enable_external_access": "false"})


_PLAIN = frozenset({types.BOOL, types.INT2, types.INT4, types.INT8, types.FLOAT4, types.FLOAT8, types.NUMERIC})
"""The types whose texts need no quotes in arrays."""

_CONVERSIONS: Mapping[PostgresType, Callable[[pa.Array], pa.Array]] = MappingProxyType(
    {
        types.BOOL: _format_booleans,
        types.FLOAT4: _format_floats,
        types.FLOAT8: _format_floats,
        types.NUMERIC: _format_decimals,
        types.DATE: _format_dates,
        types.TIME: _times,
        types.TIMESTAMP: _format_timestamps,
        types.INTERVAL: _format_intervals,
        types.BYTEA: _format_bytes,
        types.UUID: _format_uuids,
        types.JSON: _format_documents,
    }
)
