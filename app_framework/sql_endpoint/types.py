"""The types of PostgreSQL in which values are sent, with their numbers in its catalogue."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache
from types import MappingProxyType

import pyarrow as pa

from app_framework._internal.text.time_zones import read_duckdb_zone


@dataclass(frozen=True, slots=True)
class PostgresType:
    """A type as clients know it."""

    oid: int
    name: str
    size: int  # the length of its binary form in bytes; -1 if it varies
    array_oid: int  # the type of its arrays


BOOL = PostgresType(16, "bool", 1, 1000)
BYTEA = PostgresType(17, "bytea", -1, 1001)
INT8 = PostgresType(20, "int8", 8, 1016)
INT2 = PostgresType(21, "int2", 2, 1005)
INT4 = PostgresType(23, "int4", 4, 1007)
TEXT = PostgresType(25, "text", -1, 1009)
OID = PostgresType(26, "oid", 4, 1028)
JSON = PostgresType(114, "json", -1, 199)
FLOAT4 = PostgresType(700, "float4", 4, 1021)
FLOAT8 = PostgresType(701, "float8", 8, 1022)
VARCHAR = PostgresType(1043, "varchar", -1, 1015)
DATE = PostgresType(1082, "date", 4, 1182)
TIME = PostgresType(1083, "time", 8, 1183)
TIMESTAMP = PostgresType(1114, "timestamp", 8, 1115)
TIMESTAMPTZ = PostgresType(1184, "timestamptz", 8, 1185)
INTERVAL = PostgresType(1186, "interval", 16, 1187)
NUMERIC = PostgresType(1700, "numeric", -1, 1231)
UUID = PostgresType(2950, "uuid", 16, 2951)

TYPES = (
    *(BOOL, BYTEA, INT8, INT2, INT4, TEXT, JSON, FLOAT4, FLOAT8, VARCHAR, DATE, TIME, TIMESTAMP, TIMESTAMPTZ),
    *(INTERVAL, NUMERIC, OID, UUID),
)
BY_OID = MappingProxyType({pg_type.oid: pg_type for pg_type in TYPES})

TYPES_REMEMBERED_MAX = 256

_PLAIN = (
    (pa.types.is_boolean, BOOL),
    (lambda kind: kind in (pa.int8(), pa.int16(), pa.uint8()), INT2),
    (lambda kind: kind in (pa.int32(), pa.uint16()), INT4),
    (pa.types.is_int64, INT8),
    (pa.types.is_uint32, OID),
    (lambda kind: kind == pa.uint64() or pa.types.is_decimal(kind), NUMERIC),
    (lambda kind: kind in (pa.float16(), pa.float32()), FLOAT4),
    (pa.types.is_float64, FLOAT8),
    (pa.types.is_date, DATE),
    (pa.types.is_time, TIME),
    (lambda kind: pa.types.is_timestamp(kind) and kind.tz is not None, TIMESTAMPTZ),
    (pa.types.is_timestamp, TIMESTAMP),
    (lambda kind: pa.types.is_duration(kind) or pa.types.is_interval(kind), INTERVAL),
    (lambda kind: pa.types.is_binary(kind) or pa.types.is_large_binary(kind), BYTEA),
    (lambda kind: pa.types.is_struct(kind) or pa.types.is_map(kind), JSON),
    (lambda kind: element_of(kind) is not None, JSON),  # lists in lists may have different lengths
    (lambda kind: kind == pa.uuid(), UUID),
)

_ARROW = MappingProxyType(
    {
        BOOL: pa.bool_(),
        BYTEA: pa.binary(),
        INT8: pa.int64(),
        OID: pa.uint32(),
        INT2: pa.int16(),
        INT4: pa.int32(),
        NUMERIC: pa.decimal128(38, 0),  # each value brings its own scale
        TEXT: pa.string(),
        JSON: pa.string(),
        FLOAT4: pa.float32(),
        FLOAT8: pa.float64(),
        VARCHAR: pa.string(),
        DATE: pa.date32(),
        TIME: pa.time64("us"),
        TIMESTAMP: pa.timestamp("us"),
        TIMESTAMPTZ: pa.timestamp("us", "UTC"),
        INTERVAL: pa.month_day_nano_interval(),
        UUID: pa.uuid(),
    }
)


def element_of(kind: pa.DataType) -> pa.DataType | None:
    """Return the type of the elements of a list, None for other types."""
    is_list = pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind)
    return kind.value_type if is_list else None


@lru_cache(TYPES_REMEMBERED_MAX)
def postgres_type(kind: pa.DataType) -> PostgresType:
    """Return the type in which clients receive values of an Arrow type; for lists, the type of their elements.

    >>> postgres_type(pa.int64()).name, postgres_type(pa.list_(pa.float64())).name
    ('int8', 'float8')
    """
    if pa.types.is_dictionary(kind):
        return postgres_type(kind.value_type)
    if is_array(kind):
        return postgres_type(kind.value_type)
    return next((found for is_kind, found in _PLAIN if is_kind(kind)), TEXT)


def oid_of(kind: pa.DataType) -> int:
    """Return the number of the type in which clients receive values of an Arrow type."""
    found = postgres_type(kind)
    return found.array_oid if is_array(kind) else found.oid


def column_oid(column: pa.Field) -> int:
    """Return the number of the type of a column. Its metadata can name another one with the same values.

    >>> column_oid(pa.field("relname", pa.string(), metadata={"oid": "19"}))
    19
    """
    named = (column.metadata or {}).get(b"oid")
    return oid_of(column.type) if named is None else int(named)


def is_array(kind: pa.DataType) -> bool:
    """Return whether clients receive values of an Arrow type as an array. Lists in lists are JSON."""
    element = element_of(kind)
    return element is not None and element_of(element) is None


def arrow_type(oid: int) -> pa.DataType | None:
    """Return the Arrow type of a parameter whose type the client names.

    None if the statement decides: the type is not known here.

    >>> arrow_type(20), arrow_type(1016), arrow_type(0)
    (DataType(int64), ListType(list<item: int64>), None)
    """
    element = next((pg_type for pg_type in TYPES if pg_type.array_oid == oid), None)
    if element is not None:
        kind = _ARROW.get(element)
        return None if kind is None else pa.list_(kind)
    return _ARROW.get(BY_OID[oid]) if oid in BY_OID else None


def rename_zone(kind: pa.DataType) -> pa.DataType:
    """Return a type that DuckDB has given to Arrow, with the name that Arrow has for its time zone."""
    if pa.types.is_list(kind):
        return pa.list_(kind.value_field.with_type(rename_zone(kind.value_type)))
    return pa.timestamp(kind.unit, read_duckdb_zone(kind.tz)) if pa.types.is_timestamp(kind) and kind.tz else kind
