r"""Rows of a result as messages of the protocol, many at a time.

>>> bytes(next(row_messages(pa.table({"n": [7]}), [TEXT_FORMAT])))
b'D\x00\x00\x00\x0b\x00\x01\x00\x00\x00\x017'
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from app_framework.sql_endpoint.protocol.binary_format import (
    LENGTH,
    Values,
    as_bytes,
    binary_values,
    sizes,
    with_lengths,
)
from app_framework.sql_endpoint.protocol.text_format import UTC, text_values

TEXT_FORMAT = 0
BINARY_FORMAT = 1

BATCH_BYTES = 4 * 1024 * 1024
"""The approximate size of the rows that are converted together."""
BATCH_ROWS = 65_536


def row_messages(table: pa.Table, formats: Sequence[int], zone: str = UTC) -> Iterator[memoryview]:
    """Yield the messages with the rows of a table, many in each part.

    Args:
        table: the rows.
        formats: the format of each column, `TEXT_FORMAT` or `BINARY_FORMAT`.
        zone: the time zone in which texts show moments.
    """
    for batch in batches(table):
        yield messages(b"D", row_parts(batch, formats, zone))


def row_parts(batch: pa.RecordBatch, formats: Sequence[int], zone: str = UTC) -> list[Values]:
    """Return the rows of a batch in parts: the number of columns, then each value behind its length."""
    parts: list[Values] = [np.full(batch.num_rows, batch.num_columns, ">i2")]
    for column, form in zip(batch.columns, formats, strict=True):
        is_text = form == TEXT_FORMAT
        parts += with_lengths(column, text_values(column, zone).view(pa.binary()) if is_text else binary_values(column))
    return parts


def messages(kind: bytes, parts: Sequence[Values]) -> memoryview:
    """Return a message for each row: its kind, its length, and the parts one after the other."""
    rows = len(parts[0])
    lengths = np.full(rows, LENGTH.itemsize, "i8")
    for part in parts:
        lengths += part.dtype.itemsize if isinstance(part, np.ndarray) else sizes(part)
    joined = list(_joined([np.frombuffer(kind, "S1").repeat(rows), lengths.astype(LENGTH), *parts]))
    if len(joined) > 1:
        whole = pc.binary_join_element_wise(*(as_bytes(e) if isinstance(e, np.ndarray) else e for e in joined), b"")
    else:
        whole = as_bytes(joined[0])
    return memoryview(whole.buffers()[2])[: int(lengths.sum()) + rows]


def batches(table: pa.Table) -> Iterator[pa.RecordBatch]:
    """Yield the rows of a table in batches of moderate size."""
    rows = max(1, min(BATCH_ROWS, BATCH_BYTES * table.num_rows // max(1, table.nbytes)))
    yield from (batch for batch in table.to_batches(max_chunksize=rows) if batch.num_rows)


def _joined(parts: Sequence[Values]) -> Iterator[Values]:
    """Yield the parts with neighbours of fixed length as one part."""
    fixed: list[np.ndarray[Any, Any]] = []
    for part in parts:
        if isinstance(part, np.ndarray):
            fixed.append(part)
            continue
        if fixed:
            yield _pack_records(fixed)
            fixed = []
        yield part
    if fixed:
        yield _pack_records(fixed)


def _pack_records(columns: Sequence[np.ndarray[Any, Any]]) -> np.ndarray[Any, Any]:
    records = np.empty(len(columns[0]), [(f"f{number}", column.dtype) for number, column in enumerate(columns)])
    for number, column in enumerate(columns):
        records[f"f{number}"] = column
    return records
