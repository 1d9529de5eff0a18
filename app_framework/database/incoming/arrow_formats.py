"""Rows in Arrow and Parquet, checked while they are read. pyarrow is imported with the first of them."""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator
from typing import IO, TYPE_CHECKING, cast

from app_framework._internal.tabular.rows import ArrowStream
from app_framework.database.incoming.unpacked_size import (
    BATCH_ROWS_MAX,
    UnpackedLimit,
    UnpackedSize,
    batch_rows,
    check_chunks,
    check_footer,
    check_messages,
    repeated_texts,
)

if TYPE_CHECKING:
    import pyarrow as pa

FILE_MAGIC = b"ARROW1"
STREAM_IN_FILE = 8
"""The offset in an Arrow file at which its stream begins."""


def read_ipc(file: IO[bytes], limit: UnpackedLimit | None = None) -> ArrowStream:
    """Return the rows of an Arrow stream or of an Arrow file, read while they are used.

    Args:
        file: the stream or file.
        limit: the largest size that its rows may have.

    Raises:
        ValueError: the file has neither format, or its rows are too large.
    """
    import pyarrow as pa

    is_file = file.read(len(FILE_MAGIC)) == FILE_MAGIC
    try:
        if limit is not None:
            file.seek(STREAM_IN_FILE if is_file else 0)
            check_messages(file, limit)
        file.seek(0)
        if not is_file:
            stream = pa.ipc.open_stream(file)
            return _check_batches(stream.schema, stream, limit)
        reader = pa.ipc.open_file(file)
    except (pa.ArrowException, OSError) as error:
        raise ValueError(str(error)) from error
    return _check_batches(reader.schema, (reader.get_batch(place) for place in range(reader.num_record_batches)), limit)


def read_parquet(file: IO[bytes], limit: UnpackedLimit | None = None) -> ArrowStream:
    """Return the rows of a Parquet file, read while they are used.

    Args:
        file: the file.
        limit: the largest size that its rows may have.

    Raises:
        ValueError: the file is not Parquet, or its rows are too large.
    """
    import pyarrow as pa
    import pyarrow.parquet as pq

    try:
        parquet = pq.ParquetFile(file)
        if limit is None:
            return _check_batches(parquet.schema_arrow, parquet.iter_batches(BATCH_ROWS_MAX), None)
        check_footer(parquet.metadata, file.seek(0, io.SEEK_END))
        check_chunks(parquet, limit)
        rows = batch_rows(parquet, limit)
        parquet = pq.ParquetFile(file, read_dictionary=repeated_texts(parquet))
        return _check_batches(parquet.schema_arrow, parquet.iter_batches(rows), limit)
    except (pa.ArrowException, OSError) as error:
        raise ValueError(str(error)) from error


def _check_batches(schema: pa.Schema, batches: Iterable[pa.RecordBatch], limit: UnpackedLimit | None) -> ArrowStream:
    """Return batches after checking their offsets, texts and sizes, because clients sent them."""
    import pyarrow as pa

    _check_names(schema)
    size = UnpackedSize(limit)

    def valid() -> Iterator[pa.RecordBatch]:
        for batch in batches:
            if limit is not None:
                batch.validate()
                size.add_batch(batch)
            batch.validate(full=True)
            yield batch

    return cast("ArrowStream", pa.RecordBatchReader.from_batches(schema, valid()))


def _check_names(schema: pa.Schema) -> None:
    """Refuse names of columns and fields that are not UTF-8. Arrow passes them on, and DuckDB fails on them."""
    import pyarrow as pa

    fields = list(schema)
    while fields:
        field = fields.pop()
        try:
            _ = field.name
        except UnicodeDecodeError as error:
            raise ValueError(f"the name {error.object[:100]!r} is not UTF-8") from None
        kind = field.type
        while isinstance(kind, pa.DictionaryType | pa.BaseExtensionType):
            kind = kind.value_type if isinstance(kind, pa.DictionaryType) else kind.storage_type
        fields += map(kind.field, range(kind.num_fields))
