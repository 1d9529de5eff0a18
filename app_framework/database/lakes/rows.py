"""The rows of a snapshot as a stream that the engine reads."""

from __future__ import annotations

from collections.abc import Iterator, Set
from contextlib import contextmanager
from typing import TYPE_CHECKING
from uuid import uuid4

from app_framework._internal.tabular.errors import DatabaseError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import InvalidRowsError
from app_framework.database.lakes.snapshot import LakeSnapshot, library_errors
from app_framework.files.errors import FileRefusedError

if TYPE_CHECKING:
    import pyarrow as pa

    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.source import Source


@contextmanager
def streaming(cursor: Cursor, source: Source, snapshot: LakeSnapshot, files: Set[str] | None = None) -> Iterator[str]:
    """Yield the query with which a cursor reads the rows of a snapshot, or those of some of its files.

    Raises:
        DatabaseError: a statement has failed, because the library could not read on.
    """
    with library_errors(source):
        rows = _Stream(source, snapshot, files)
        name = f"##lake {uuid4().hex}"
    try:
        with cursor.registered(name, rows):
            yield f"SELECT * FROM {quote(name)}"  # noqa: S608 - quoted
    except (DatabaseError, InvalidRowsError) as error:
        if rows.refusal is None:
            raise
        raise DatabaseError(source.format, str(rows.refusal)) from error  # the engine would quote a traceback


class _Stream:
    """An Arrow stream that begins anew for each statement."""

    def __init__(self, source: Source, snapshot: LakeSnapshot, files: Set[str] | None) -> None:
        self._source = source
        self._snapshot = snapshot
        self._schema = snapshot.schema
        self._files = files
        self.refusal: FileRefusedError | None = None

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        import pyarrow as pa

        return pa.RecordBatchReader.from_batches(self._schema, self._read()).__arrow_c_stream__()

    def _read(self) -> Iterator[pa.RecordBatch]:
        schema = self._schema
        try:
            with library_errors(self._source):
                for batch in self._snapshot.read_batches(self._files):
                    yield batch if batch.schema == schema else batch.cast(schema)
        except FileRefusedError as error:
            self.refusal = error
            raise
