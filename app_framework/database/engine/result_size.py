"""The size of results for viewers, which is checked while they are read.

`database.memory-limit` counts only the memory of DuckDB. The copies for Python, Arrow and the response come on top.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import chain
from json.encoder import encode_basestring
from typing import TYPE_CHECKING
from uuid import UUID

from app_framework._internal.concurrency.tenants import CURRENT_TENANT
from app_framework.database.errors import ResponseTooLargeError

if TYPE_CHECKING:
    import pyarrow as pa

    from app_framework._internal.tabular.rows import Row


FETCHED_AT_ONCE = 4_096
"""The number of rows that are converted to Python values at a time, which takes about five milliseconds."""
PYTHON_ROWS_MAX = 2_048
"""The number of rows above which Arrow is quicker than Python values, for readers that can use both."""
ROWS_AT_ONCE = 128
"""The number of rows that are taken from the engine between two checks. Each may have a hundred kilobytes."""
PIECE_BYTES = 8_000_000
"""The size at which a batch of rows ends early."""
VALUE_BYTES = 8
"""The size of a value that is neither a text nor an array."""
TRANSFER_BYTES_MIN = 64_000_000
"""The size that partial results may have under a lower limit, because a small response can need large ones."""


def find_response_limit() -> int | None:
    """Return the largest size of a result for the current user, None if that is not a viewer."""
    tenant = CURRENT_TENANT.get()
    return None if tenant is None else tenant.response_bytes_max


def find_transfer_limit() -> int | None:
    """Return the largest size of what a node or an engine sends for such a result."""
    limit = find_response_limit()
    return None if limit is None else max(limit, TRANSFER_BYTES_MIN)


def check_size(size: int, limit: int | None) -> None:
    """Refuse a result of some bytes if it exceeds a limit."""
    if limit is not None and size > limit:
        raise ResponseTooLargeError(limit)


def limit_pieces[Piece: (bytes, str)](pieces: Iterable[Piece], limit: int | None) -> Iterator[bytes]:
    """Yield the bytes of an encoded result, until they exceed a limit."""
    size = 0
    for piece in pieces:
        encoded = piece.encode() if isinstance(piece, str) else piece
        size += len(encoded)
        check_size(size, limit)
        yield encoded


def limit_rows(batches: Iterable[list[Row]], limit: int | None) -> Iterator[list[Row]]:
    """Yield batches of rows, until they exceed a limit."""
    size = 0
    for rows in batches:
        if limit is not None:
            size += measure_values(chain.from_iterable(rows))
            check_size(size, limit)
        yield rows


def measure_values(values: Iterable[object]) -> int:
    r"""Return the size of some values. Texts count as they are written in JSON, which may be six times their length.

    >>> measure_values(["ab", "ä\n", 1.5, None, [1, 2]])
    42
    """
    size = 0
    for value in values:
        if isinstance(value, str):
            text = encode_basestring(value)
            size += len(text) if text.isascii() else len(text.encode())
        elif isinstance(value, list | tuple):
            size += measure_values(value)
        elif isinstance(value, dict):
            size += measure_values(value.values())
        else:
            size += len(value) if isinstance(value, bytes) else VALUE_BYTES
    return size


def join_rows(batches: Iterable[list[Row]], rows_max: int) -> Generator[list[Row]]:
    """Join small batches, until they have some number of rows or `PIECE_BYTES`."""
    joined: list[Row] = []
    size = 0
    for rows in batches:
        joined += rows
        size += measure_values(chain.from_iterable(rows))
        if len(joined) >= rows_max or size >= PIECE_BYTES:
            yield joined
            joined = []
            size = 0
    if joined:
        yield joined


def join_batches(batches: Iterable[pa.RecordBatch], rows_max: int, limit: int | None) -> Generator[pa.RecordBatch]:
    """Join small batches of Arrow like `join_rows`, until all of them together exceed a limit."""
    joined: list[pa.RecordBatch] = []
    count = 0
    size = 0
    total = 0
    for batch in batches:
        joined.append(batch)
        count += batch.num_rows
        added = _measure_batch(batch)
        size += added
        total += added
        check_size(total, limit)
        if count >= rows_max or size >= PIECE_BYTES:
            yield _concatenate(joined)
            joined = []
            count = 0
            size = 0
    if joined:
        yield _concatenate(joined)


def read_table(reader: pa.RecordBatchReader, rows_each: int, limit: int) -> pa.Table:
    """Return all batches of a reader, unless they exceed a limit."""
    import pyarrow as pa

    return pa.Table.from_batches([*join_batches(reader, rows_each, limit)], reader.schema)


def prepend_rows(rows: Sequence[Row], table: pa.Table) -> pa.Table | None:
    """Return a table after its first rows, which were fetched as Python values; None if Arrow cannot read these."""
    import pyarrow as pa

    arrays = []
    for values, field in zip(zip(*rows, strict=True), table.schema, strict=True):
        plain = [value and str(value) for value in values] if UUID in map(type, values) else values
        try:
            arrays.append(pa.array(plain, field.type))
        except pa.ArrowException, OverflowError:  # a date beyond Python's calendar has become a text
            return None
    return pa.concat_tables([pa.table(arrays, schema=table.schema), table])


def _measure_batch(batch: pa.RecordBatch) -> int:
    """Return the size of a batch without the dictionaries of enums, which each batch repeats."""
    return sum(getattr(column, "indices", column).nbytes for column in batch.columns)


def _concatenate(batches: Sequence[pa.RecordBatch]) -> pa.RecordBatch:
    import pyarrow as pa

    return batches[0] if len(batches) == 1 else pa.Table.from_batches(batches).combine_chunks().to_batches()[0]
