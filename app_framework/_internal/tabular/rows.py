"""Types of rows that enter or leave the database. They require neither duckdb nor pyarrow."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

Row = tuple[object, ...]


def whole(value: object) -> int:
    """Return a value of a row that is always a whole number."""
    assert isinstance(value, int)
    return value


class ArrowStream(Protocol):
    """Columns of a library with Arrow's C interface, such as tables of pyarrow and polars, or record batch readers."""

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Return the stream as a capsule."""


class ArrowTable(ArrowStream, Protocol):
    """The part of `pyarrow.Table` that modules without pyarrow need."""

    @property
    def num_rows(self) -> int:
        """The number of rows."""


class ArrowBatch(Protocol):
    """The part of `pyarrow.RecordBatch` that modules without pyarrow need."""

    @property
    def num_rows(self) -> int:
        """The number of rows."""

    @property
    def num_columns(self) -> int:
        """The number of columns."""

    def column(self, i: int) -> Sequence[object]:
        """Return a column. Its values can be converted to text."""
