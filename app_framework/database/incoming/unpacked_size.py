"""The size of Arrow and Parquet rows after unpacking. A few bytes of a request can stand for gigabytes.

The sizes of compressed parts and the numbers of repeated values are read before anything is unpacked.
"""

from __future__ import annotations

import io
import struct
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import cycle
from typing import IO, TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    import pyarrow as pa
    import pyarrow.parquet as pq

BATCH_ROWS_MAX = 65_536
WIDTHS = {"BOOLEAN": 1, "INT32": 4, "INT64": 8, "INT96": 12, "FLOAT": 4, "DOUBLE": 8}
"""The size of a value in bytes, by Parquet's name of its type. For other types, the stated size is used."""

RECORD_BATCH = 3
DICTIONARY_BATCH = 2
NOT_COMPRESSED = -1


@dataclass(frozen=True, slots=True)
class UnpackedLimit:
    """The largest size of the rows of one request or message after unpacking."""

    bytes_max: int = 256_000_000  # the largest size
    set_by: str = ""  # the setting that determines it, empty if there is none


class UnpackedSize:
    """Adds up the sizes of values as if each of them was written out.

    Args:
        limit: the largest sum; None for any size.
    """

    def __init__(self, limit: UnpackedLimit | None) -> None:
        self._limit = limit
        self._bytes = 0

    def add(self, size: int) -> None:
        """Add a number of bytes.

        Raises:
            ValueError: the sum is too large.
        """
        self._bytes += size
        if self._limit is not None and self._bytes > self._limit.bytes_max:
            hint = f" ({self._limit.set_by})" if self._limit.set_by else ""
            raise ValueError(f"its rows are larger than {self._limit.bytes_max} bytes when they are unpacked{hint}")

    def add_batch(self, batch: pa.RecordBatch) -> None:
        """Add the values of a batch. Repeated values are counted without writing them out."""
        for column in batch.columns:
            self._add_array(column)

    def _add_array(self, array: pa.Array) -> None:
        import pyarrow as pa
        import pyarrow.compute as pc

        kind = array.type
        if pa.types.is_dictionary(kind) and _is_text(kind.value_type):
            self.add(pc.sum(_measure_texts(array.dictionary).take(array.indices)).as_py() or 0)
        elif pa.types.is_dictionary(kind):
            self._add_in_pieces(array)
        elif pa.types.is_string_view(kind) or pa.types.is_binary_view(kind):
            self.add(pc.sum(_measure_texts(array)).as_py() or 0)
        elif pa.types.is_run_end_encoded(kind):
            self.add(len(array) * array.values.nbytes)
        elif _is_list(kind):
            self.add(pc.sum(pc.list_value_length(array)).as_py() or 0)
            self._add_array(array.flatten())
        else:
            self.add(max(len(array), array.nbytes))

    def _add_in_pieces(self, array: pa.DictionaryArray) -> None:
        """Add the values of a dictionary array, such as lists. They are written out, but never more than the limit."""
        bytes_max = (self._limit or UnpackedLimit()).bytes_max
        rows = max(1, bytes_max // max(1, array.dictionary.nbytes))
        for start in range(0, len(array), rows):
            self._add_array(array.dictionary.take(array.indices.slice(start, rows)))


def check_messages(file: IO[bytes], limit: UnpackedLimit) -> None:
    """Check the sizes stated by the compressed batches of an Arrow stream, without unpacking them.

    A broken stream is not reported here, because its reader reports the place.

    Raises:
        ValueError: their sum is too large.
    """
    import pyarrow as pa

    size = UnpackedSize(limit)
    with suppress(pa.ArrowException, OSError, struct.error):
        for message in pa.ipc.MessageReader.open_stream(file):
            for buffer_size in _read_buffer_sizes(bytes(message.metadata), message.body):
                size.add(buffer_size)


def check_footer(metadata: pq.FileMetaData, size: int) -> None:
    """Check the descriptions of all column chunks in a file of `size` bytes, without unpacking anything.

    PyArrow ends the whole process when `RowGroupMetaData.column` meets a damaged description. Its reader raises an
    error instead, and with `pre_buffer` it looks at all descriptions before its first read. So call this first.

    Raises:
        OSError: one of them is damaged.
    """
    import pyarrow.parquet as pq

    file = _WithoutContent(size)
    # The reader keeps the error, whose traceback has this frame. In a variable, it would never be freed.
    with suppress(_FirstReadError):
        next(pq.ParquetFile(file, metadata=metadata, pre_buffer=True).iter_batches(1, use_threads=False), None)


def check_chunks(parquet: pq.ParquetFile, limit: UnpackedLimit) -> None:
    """Check the sizes stated by a Parquet file, without reading a row.

    Raises:
        ValueError: their sum is too large.
    """
    size = UnpackedSize(limit)
    for chunk in _chunks(parquet):
        size.add(max(chunk.total_uncompressed_size, chunk.num_values * WIDTHS.get(chunk.physical_type, 0)))


def repeated_texts(parquet: pq.ParquetFile) -> list[str]:
    """Return the columns whose texts are written once and referred to by number. They are also read in this form."""
    chunks = zip(cycle(parquet.schema), _chunks(parquet))  # the reader ignores the name and type that a chunk states
    texts = [(column.path, chunk) for column, chunk in chunks if column.physical_type == "BYTE_ARRAY"]
    found = {path for path, chunk in texts if _has(chunk, "DICTIONARY")}
    return sorted(found - {path for path, chunk in texts if _has(chunk, "DELTA")})


def batch_rows(parquet: pq.ParquetFile, limit: UnpackedLimit) -> int:
    """Return the number of rows to read at a time. Each text may repeat almost all of the previous one."""
    longest = max((chunk.total_uncompressed_size for chunk in _chunks(parquet) if _has(chunk, "DELTA_BYTE")), default=0)
    return min(BATCH_ROWS_MAX, max(1, limit.bytes_max // longest)) if longest else BATCH_ROWS_MAX


def _chunks(parquet: pq.ParquetFile) -> Iterator[pq.ColumnChunkMetaData]:
    metadata = parquet.metadata
    for group in map(metadata.row_group, range(metadata.num_row_groups)):
        yield from map(group.column, range(metadata.num_columns))


def _has(chunk: pq.ColumnChunkMetaData, encoding: str) -> bool:
    return any(encoding in used for used in chunk.encodings)


def _is_text(kind: pa.DataType) -> bool:
    import pyarrow as pa

    tests = pa.types.is_string, pa.types.is_large_string, pa.types.is_binary, pa.types.is_large_binary
    return any(test(kind) for test in (*tests, pa.types.is_string_view, pa.types.is_binary_view))


def _is_list(kind: pa.DataType) -> bool:
    import pyarrow as pa

    tests = pa.types.is_list, pa.types.is_large_list, pa.types.is_fixed_size_list, pa.types.is_list_view
    return any(test(kind) for test in (*tests, pa.types.is_large_list_view))


def _measure_texts(texts: pa.Array) -> pa.Array:
    """Return the bytes of each text."""
    import pyarrow as pa
    import pyarrow.compute as pc

    if not (pa.types.is_string_view(texts.type) or pa.types.is_binary_view(texts.type)):
        return pc.binary_length(texts).cast(pa.int64())
    # Arrow has no function for this. In this layout, each text takes 16 bytes that begin with its length.
    views = texts.buffers()[1]
    words = memoryview(views).cast("i") if views is not None else []
    begin = 4 * texts.offset
    end = 4 * (texts.offset + len(texts))
    lengths = pa.array(words[begin:end:4], pa.int64())
    return pc.if_else(texts.is_valid(), lengths, 0)


def _read_buffer_sizes(metadata: bytes, body: pa.Buffer | None) -> Iterator[int]:
    """Yield the unpacked size of each buffer of a message, whose description is a FlatBuffers table."""
    if body is None or not body.size:
        return
    message = _UnpackedTable(metadata, struct.unpack_from("<I", metadata)[0])
    kind = message.number(1)
    header = message.table(2)
    if kind == DICTIONARY_BATCH and header is not None:
        header = header.table(1)
    if kind not in (RECORD_BATCH, DICTIONARY_BATCH) or header is None:
        return
    compressed = header.table(3) is not None
    for offset, length in header.pairs(2):
        stated = struct.unpack_from("<q", body, offset)[0] if compressed and length else NOT_COMPRESSED
        yield length if stated == NOT_COMPRESSED else stated


class _FirstReadError(Exception):
    """Stops the reader, because the size of the rows is not checked yet."""


class _WithoutContent(io.RawIOBase):
    """A file that only has a size."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._position = 0

    def readable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._position = offset + (0, self._position, self._size)[whence]
        return self._position

    def read(self, size: int = -1) -> NoReturn:
        raise _FirstReadError


class _UnpackedTable:
    """A table in the format FlatBuffers, whose fields have numbers."""

    def __init__(self, data: bytes, at: int) -> None:
        self._data = data
        self._at = at
        self._fields = at - struct.unpack_from("<i", data, at)[0]

    def _place(self, field: int) -> int | None:
        end = struct.unpack_from("<H", self._data, self._fields)[0]
        if 4 + 2 * field >= end:
            return None
        offset = struct.unpack_from("<H", self._data, self._fields + 4 + 2 * field)[0]
        return self._at + offset if offset else None

    def number(self, field: int) -> int:
        """Return the value of a field with one byte."""
        at = self._place(field)
        return int(struct.unpack_from("<B", self._data, at)[0]) if at is not None else 0

    def table(self, field: int) -> _UnpackedTable | None:
        """Return a nested table."""
        at = self._place(field)
        return _UnpackedTable(self._data, at + struct.unpack_from("<I", self._data, at)[0]) if at is not None else None

    def pairs(self, field: int) -> Iterator[tuple[int, int]]:
        """Yield the pairs in a list of pairs of 64-bit integers."""
        at = self._place(field)
        if at is None:
            return
        at += struct.unpack_from("<I", self._data, at)[0]
        for number in range(struct.unpack_from("<I", self._data, at)[0]):
            yield struct.unpack_from("<qq", self._data, at + 4 + 16 * number)
