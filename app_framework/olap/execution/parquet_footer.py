"""Checks the footer of a Parquet file that a client has sent.

PyArrow ends the whole process when `RowGroupMetaData.column` meets a damaged description. Its reader raises an error
instead, and with `pre_buffer` it looks at all descriptions before its first read. So a reader goes first.
"""

from __future__ import annotations

import io
from contextlib import suppress
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    import pyarrow.parquet as pq


def check_footer(metadata: pq.FileMetaData, size: int) -> None:
    """Check the descriptions of all column chunks in a file of `size` bytes, without unpacking anything.

    Raises:
        OSError: one of them is damaged.
    """
    import pyarrow.parquet as pq

    with suppress(_FirstReadError):
        reader = pq.ParquetFile(_WithoutContent(size), metadata=metadata, pre_buffer=True)
        next(reader.iter_batches(1, use_threads=False), None)


class _FirstReadError(Exception):
    """Stops the reader, because the size of the rows is not checked yet."""


class _WithoutContent(io.RawIOBase):
    """A file that only has a size."""

    def __init__(self, size: int) -> None:
        self._size, self._position = size, 0

    def readable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._position = offset + (0, self._position, self._size)[whence]
        return self._position

    def read(self, size: int = -1) -> NoReturn:
        raise _FirstReadError
