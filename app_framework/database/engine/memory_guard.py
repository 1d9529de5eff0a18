"""Keeps memory free for a checkpoint. If one runs out of it, DuckDB gives up the database, with all rows in memory."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from app_framework.database.engine.query_pool import QueryPool

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine

READERS_SHARE_MAX = 0.5
"""The share of the memory limit above which readers make room."""
FILLED_BYTES_PER_S = 4e9
"""The speed at which readers are assumed to take memory. It decides how often the memory is measured."""
MEASURE_S_MIN = 0.002
WATCH_S_MAX = 86_400.0
_READERS_MEMORY = (
    "SELECT CAST(sum(memory_usage_bytes) AS BIGINT) FROM duckdb_memory()"
    " WHERE tag NOT IN ('IN_MEMORY_TABLE', 'BASE_TABLE', 'OVERFLOW_STRINGS', 'TRANSACTION')"
)


class MemoryGuard:
    """Stops the readers that take too much memory during a checkpoint. They run again after it.

    Args:
        engine: the engine of the database.
        readers: the pools whose jobs can be retried. Without any, nothing is watched.
    """

    def __init__(self, engine: Engine, readers: Sequence[QueryPool]) -> None:
        self._engine = engine
        self._readers = readers
        self._watcher = QueryPool(engine, threads=1, queue_size=1, name="memory guard")

    def has_room(self, cursor: Cursor) -> bool:
        """Return whether a checkpoint can begin without stopping readers."""
        return self._measure_room(cursor) > 0

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Watch the memory during a block. A file needs no guard, because it can be opened again."""
        if not (self._readers and self._engine.is_new):
            yield
            return
        ended = threading.Event()
        watch = self._watcher.submit(partial(self._watch, ended=ended), WATCH_S_MAX)
        try:
            yield
        finally:
            ended.set()
            watch.future.exception()  # waits, so that the next block finds the thread free

    def close(self) -> None:
        """End the thread."""
        self._watcher.close()

    def _watch(self, cursor: Cursor, ended: threading.Event) -> None:
        while not ended.is_set():
            room_bytes = self._measure_room(cursor)
            if room_bytes <= 0:
                for pool in self._readers:
                    pool.suspend_running(until=ended)
            ended.wait(max(MEASURE_S_MIN, room_bytes / FILLED_BYTES_PER_S))

    def _measure_room(self, cursor: Cursor) -> float:
        return READERS_SHARE_MAX * self._engine.own_memory_limit - cursor.count(_READERS_MEMORY)
