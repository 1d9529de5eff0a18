"""Values on their way to PostgreSQL and back."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import psycopg
import pyarrow as pa
import pyarrow.compute as pc
from psycopg import sql
from psycopg.types.string import TextLoader

from app_framework._internal.tabular.errors import EngineError
from app_framework.engines.errors import UntranslatableError
from app_framework.engines.number_types import DIGITS_MAX
from app_framework.engines.postgresql.fragments import MARGIN, MARK
from app_framework.engines.postgresql.rules import write_array
from app_framework.engines.translation import EngineQuery
from app_framework.olap.query import member_text

VALUES_MAX = 65_535
"""The protocol's limit for the bound values of a statement."""
BATCH_ROWS = 50_000
_TIMES = {"date": pa.date32(), "timestamp": pa.timestamp("us"), "timestamptz": pa.timestamp("us", "UTC")}
_AS_IN_ARROW = {
    "bool": pa.bool_(), "int2": pa.int16(), "int4": pa.int32(), "int8": pa.int64(), "float8": pa.float64(),
}  # fmt: skip
_AS_TEXTS = (*_TIMES, "numeric", "float4", "uuid")
"""Python has no infinite dates and no floats of 32 bits, and Arrow has no decimals of any size."""


def bind_values(query: EngineQuery, time_zone: str) -> tuple[str, Sequence[str | None] | None]:
    """Return a query with numbered placeholders, and their values as texts.

    Each place has a number of its own, because it decides the type. Values beyond the limit are quoted instead.

    Raises:
        UntranslatableError: a value has the character zero.
    """
    pieces = query.text.split(MARK)
    values = {**query.values, MARGIN: "0" if time_zone == "UTC" else "1 day"}
    written = {name: _write_value(values[name]) for name in set(pieces[1::2])}
    if any(text and MARK in text for text in written.values()):
        raise UntranslatableError("the character zero")
    texts = [written[name] for name in pieces[1::2]]
    pieces[1::2] = [
        f"${number}" if number <= VALUES_MAX else f"({sql.quote(text)})" for number, text in enumerate(texts, 1)
    ]
    return "".join(pieces), texts[:VALUES_MAX] or None


def _write_value(value: object) -> str | None:
    if isinstance(value, list | tuple):
        return write_array([*map(_write_value, value)])
    return value if value is None or isinstance(value, str) else member_text(value)


def read_as_texts(connection: psycopg.Connection[Any]) -> None:
    """Let a connection return texts for the types that `read_result` converts."""
    for name in _AS_TEXTS:
        connection.adapters.register_loader(name, TextLoader)


def read_result(result: psycopg.Cursor[Any], engine: str) -> pa.Table:
    """Return all rows. A column with values that Arrow lacks stays a text, which the node casts.

    Raises:
        EngineError: DuckDB lacks a value, too.
    """
    described = result.description or []
    types = [_find_type(result, column.type_code) for column in described]
    chunks: list[list[pa.Array]] = [[] for _ in described]
    while rows := result.fetchmany(BATCH_ROWS):
        for own, (_, kind), values in zip(chunks, types, zip(*rows, strict=True), strict=True):
            own.append(pa.array(values, kind))
    columns = [
        _convert(pa.chunked_array(own, kind), name, engine) for own, (name, kind) in zip(chunks, types, strict=True)
    ]
    return pa.table(columns, names=[column.name for column in described])


def _find_type(result: psycopg.Cursor[Any], oid: int) -> tuple[str, pa.DataType]:
    """Return the name of a type, and Arrow's type for the values that the driver returns."""
    known = result.adapters.types.get(oid)
    if known is None:
        return "", pa.string()
    kind = _AS_IN_ARROW.get(known.name, pa.string())
    return ("", pa.list_(kind)) if oid == known.array_oid else (known.name, kind)


def _convert(column: pa.ChunkedArray, kind: str, engine: str) -> pa.ChunkedArray:
    if kind == "float4":
        return column.cast(pa.float32())
    if kind == "numeric":
        if _has_match(column, "^NaN$"):
            raise EngineError(f"engine {engine!r}", "a column has NaN, which is not a decimal", "value")
        places = pc.utf8_length(pc.replace_substring_regex(column, r"^[^.]*\.?", ""))
        scale = pc.max(places).as_py() or 0
        whole = pc.max(pc.utf8_length(pc.replace_substring_regex(column, r"^-|\..*", ""))).as_py() or 0
        return column.cast(pa.decimal128(DIGITS_MAX, scale)) if whole + scale <= DIGITS_MAX else column
    if kind in _TIMES:
        if _has_match(column, " BC$"):
            raise EngineError(f"engine {engine!r}", "a date before Christ cannot be shown", "value")
        with suppress(pa.ArrowInvalid):
            return column.cast(_TIMES[kind])
    return column


def _has_match(column: pa.ChunkedArray, pattern: str) -> bool:
    return bool(pc.any(pc.match_substring_regex(column, pattern)).as_py())
