"""The types in which clients receive the columns of a result, where those of DuckDB do not show them."""

from __future__ import annotations

import math
from collections.abc import Sequence
from decimal import Context, Decimal

import pyarrow as pa
import pyarrow.compute as pc

from app_framework.sql_endpoint.errors import INVALID_VALUE, SqlError
from app_framework.sql_endpoint.typing.sql_types import DIGITS_MAX, SqlType

ColumnOids = Sequence[int | None]
"""The numbers of the types of a result's columns, None for those of which the Arrow type is enough."""

_SAME_IN_ARROW = (
    *("bool", "bytea", "date", "float4", "float8", "int2", "int4", "int8", "interval", "numeric", "record", "text"),
    *("time", "timestamp", "timestamptz", "unknown", "untyped", "uuid"),
)
_SCALE = 16
"""The scale of a quotient in PostgreSQL, unless it is very large or very small."""


def sent_type(kind: SqlType) -> str:
    """Return the name of a column's type, "" if its Arrow type determines it."""
    return "" if kind.name.removeprefix("_") in _SAME_IN_ARROW else kind.name


def with_oids(columns: pa.Schema, oids: ColumnOids) -> pa.Schema:
    """Return columns with the numbers of their types in the metadata, from where the server sends them."""
    named = zip(columns, oids, strict=True)
    return pa.schema([field if oid is None else field.with_metadata({"oid": str(oid)}) for field, oid in named])


def as_numerics(columns: pa.Schema, types: Sequence[SqlType]) -> pa.Schema:
    """Return columns in which numerics are decimals, also those that are computed as doubles."""
    decimal = pa.decimal128(DIGITS_MAX, _SCALE)
    return pa.schema([f.with_type(decimal) if kind.is_inexact else f for f, kind in zip(columns, types, strict=True)])


def with_numerics(rows: pa.Table, columns: pa.Schema) -> pa.Table:
    """Return rows in the described columns. A numeric keeps the scale that its values need."""
    found = [
        _convert_to_decimals(values) if pa.types.is_decimal(_get_element_type(field.type)) else values.cast(field.type)
        for values, field in zip(rows.columns, columns, strict=True)
    ]
    schema = pa.schema([field.with_type(values.type) for field, values in zip(columns, found, strict=True)])
    return pa.Table.from_arrays(found, schema=schema)


def _get_element_type(kind: pa.DataType) -> pa.DataType:
    return kind.value_type if pa.types.is_list(kind) else kind


def _convert_to_decimals(values: pa.ChunkedArray) -> pa.ChunkedArray:
    if pa.types.is_integer(values.type):
        return values.cast(pa.decimal128(DIGITS_MAX, 0))
    if not pa.types.is_floating(values.type):
        return values
    sizes = pc.abs(values)
    ends = pc.min_max(sizes.filter(pc.not_equal(sizes, 0))).as_py()
    if pc.all(pc.less(sizes, 10.0**DIGITS_MAX)).as_py() is False:
        raise SqlError(f"A numeric has more than {DIGITS_MAX} digits, or is not finite.", INVALID_VALUE, "Use float8.")
    least, most = (math.floor(math.log10(ends[end] or 1)) for end in ("min", "max"))
    kind = pa.decimal128(DIGITS_MAX, min(max(_SCALE, _SCALE - 2 - least), DIGITS_MAX - 1 - max(most, 0)))
    texts = values.cast(pa.string())
    try:
        return texts.cast(kind)
    except pa.ArrowInvalid:  # the smallest values have digits for which the largest leave no room
        step = Decimal(1).scaleb(-kind.scale)
        context = Context(DIGITS_MAX)
        return pa.chunked_array([[e and Decimal(e).quantize(step, context=context) for e in texts.to_pylist()]], kind)
