"""An engine in memory that opens with its first use. Many applications and most tests never use their empty one."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from app_framework._internal.system.machine import data_memory_bytes, processors
from app_framework._internal.tabular.errors import DatabaseError
from app_framework.database.engine.duckdb import MEMORY, Cursor, Engine

AMPLE_MEMORY_BYTES = 64_000_000
"""A memory limit with which an empty database certainly opens."""


def can_defer(threads: int | None, memory_limit: int | None) -> bool:
    """Return whether an engine certainly opens with some limits. Other limits have to fail at the start."""
    return (threads or 1) <= processors() and (memory_limit or data_memory_bytes()) >= AMPLE_MEMORY_BYTES


class DeferredEngine(Engine):
    """Connects to DuckDB when the first cursor is needed.

    Args:
        prepare: called with the engine once it is connected, before any other thread gets a cursor.
        threads: as for `Engine`.
        memory_limit: as for `Engine`.
        copies: as for `Engine`.
    """

    def __init__(
        self, prepare: Callable[[Engine], None], *, threads: int | None, memory_limit: int | None, copies: Path | None
    ) -> None:
        super().__init__(MEMORY, threads=threads, memory_limit=memory_limit, copies=copies and copies.absolute())
        self._prepare = prepare
        self._is_open = False
        self._is_closed = False

    def cursor(self) -> Cursor:
        """Return a new session. The first one connects."""
        self._open_now()
        return super().cursor()

    def beside(self, share: int) -> Engine:
        """Return an engine that takes a part of the memory of this one, which has to connect for that."""
        self._open_now()
        return super().beside(share)

    def close(self) -> None:
        """Close the database if it was used, and refuse a later first use."""
        with self._lock:
            self._is_closed = True
        if self._is_open:
            super().close()

    def _open(self) -> None:
        """Leave the connection to `_open_now`."""

    def _open_now(self) -> None:
        with self._lock:
            if self._is_open:
                return
            if self._is_closed:
                raise DatabaseError(self.path, "it is closed")
            super()._open()
            self._is_open = True  # `prepare` needs cursors
            try:
                self._prepare(self)
            except BaseException:
                self._is_open = False
                super().close()
                raise
