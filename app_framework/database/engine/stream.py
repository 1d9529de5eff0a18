"""Rows that are read from the database in batches, so that large results need little memory."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.daemon_threads import DaemonTimer
from app_framework._internal.tabular.errors import DatabaseError, EngineError
from app_framework._internal.tabular.quoting import literal
from app_framework._internal.tabular.rows import ArrowBatch, ArrowStream, Row
from app_framework._internal.text.time_zones import write_duckdb_zone
from app_framework.database.engine.result_size import FETCHED_AT_ONCE, ROWS_AT_ONCE, join_batches, join_rows
from app_framework.database.errors import QueryTimeoutError
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

TakeTurn = Callable[[Callable[[], object]], AbstractContextManager[None]]
"""Waits for a turn to compute rows. Its argument raises an error when they are no longer wanted."""


class RowStream:
    """Statements that see one snapshot. The rows of the last statement are read while the engine computes them.

    A stream ends when all rows were read, when it is closed, or after its time. The time also ends streams with slow
    readers, because an open result holds memory and a snapshot of the database.

    Args:
        cursor: a cursor that belongs to the stream, and is closed with it.
        timeout_s: the time after which the stream is closed; infinity for no limit.
    """

    def __init__(self, cursor: Cursor, timeout_s: float) -> None:
        self.timeout_s = timeout_s
        self.active_s = time.monotonic()  # when its reader last took rows
        self._cursor: Cursor | None = cursor
        self._batches: Generator[object] | None = None
        self._closed: list[Callable[[], None]] = []
        self._overdue = False
        self._take_turn: TakeTurn | None = None  # set if the rows are for viewers
        self._lock = threading.Lock()
        cursor.execute("BEGIN TRANSACTION")
        self._timer: DaemonTimer | None = None
        if math.isfinite(timeout_s):
            self._timer = DaemonTimer(timeout_s, self._expire, "stream timeout")
            self._timer.start()

    @property
    def is_open(self) -> bool:
        """Return whether there may be more rows."""
        return self._cursor is not None

    def query(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]:
        """Return all rows of a statement with a small result."""
        with self._lock:
            return self._open_cursor().rows(sql, parameters)

    @contextmanager
    def registered(self, name: str, rows: ArrowStream, read: Callable[[Cursor], str]) -> Iterator[str]:
        """Let statements read Arrow rows as the table `name`, and yield the query that `read` returns for them."""
        with self._lock:
            cursor = self._open_cursor()
            query = read(cursor)
        with cursor.registered(name, rows):
            yield query

    @contextmanager
    def borrow_cursor(self) -> Iterator[Cursor]:
        """Yield its cursor, which stays open inside the block."""
        with self._lock:
            yield self._open_cursor()

    def read_for_tenant(self, take_turn: TakeTurn) -> None:
        """Compute each batch in a turn of a tenant, although no thread of the pool does it.

        Batches are also bounded in bytes.
        """
        self._take_turn = take_turn

    def use_time_zone(self, name: str) -> None:
        """Use a time zone instead of UTC for calendars of times with a zone. An empty name changes nothing."""
        if name:
            self.query(f"SET TimeZone = {literal(write_duckdb_zone(name))}")

    def use_group_arrays(self, bits: int) -> None:
        """Keep groups in an array if their keys have at most so many bits. 0 changes nothing."""
        with self._lock:
            self._open_cursor().use_group_arrays(bits)

    def rows(self, sql: str, parameters: Sequence[object] = ()) -> Iterator[list[Row]]:
        """Yield the rows of the last statement in batches, then close."""
        if self._take_turn is None:
            return self._read(lambda cursor: cursor.stream(sql, parameters))
        return self._read(lambda cursor: join_rows(cursor.stream(sql, parameters, ROWS_AT_ONCE), FETCHED_AT_ONCE))

    def arrow(self, sql: str, parameters: Sequence[object], batch_rows: int) -> Iterator[ArrowBatch]:
        """Yield the rows of the last statement in batches of Arrow, then close."""
        if self._take_turn is None:
            return self._read(lambda cursor: cursor.stream_arrow(sql, parameters, batch_rows))
        return self._read(
            lambda cursor: join_batches(cursor.stream_arrow(sql, parameters, ROWS_AT_ONCE), batch_rows, None)
        )

    def read_whole(
        self, sql: str, parameters: Sequence[object], batch_rows: int, bytes_max: int
    ) -> Iterator[ArrowBatch]:
        """Yield batches like `arrow`, but read all before the first, so that too many bytes can still be refused.

        The stream stays open until the last batch is taken, so the limit of streams also bounds their memory.
        """

        def read(cursor: Cursor) -> Generator[ArrowBatch]:
            with closing(cursor.stream_arrow(sql, parameters, ROWS_AT_ONCE)) as small:
                batches = [*join_batches(small, batch_rows, bytes_max)]
            self._take_turn = None  # nothing is left to compute
            yield from batches

        return self._read(read)

    def when_closed(self, told: Callable[[], None]) -> None:
        """Call `told` when the stream is closed."""
        with self._lock:
            if self._cursor is not None:
                self._closed.append(told)
                return
        told()

    def close(self) -> None:
        """Stop the running statement and release the snapshot. Any thread may call this, also repeatedly."""
        cursor = self._cursor
        if cursor is not None:
            cursor.interrupt()
            with self._lock:
                self._end()

    def _read[T](self, begin: Callable[[Cursor], Generator[T]]) -> Iterator[T]:
        try:
            with self._lock:
                batches = self._batches = begin(self._open_cursor())
            while (batch := self._next(batches)) is not None:
                yield batch
        except EngineError as error:
            if error.kind == "interrupted":
                raise self._reason() from error
            raise
        finally:
            self.close()

    def _next[T](self, batches: Iterator[T]) -> T | None:
        self.active_s = time.monotonic()
        with self._take_turn(self._open_cursor) if self._take_turn else nullcontext(), self._lock:
            self._open_cursor()
            return next(batches, None)

    def _open_cursor(self) -> Cursor:
        if self._cursor is None:
            raise self._reason()
        return self._cursor

    def _reason(self) -> Exception:
        """Return the error for a stream that ended early. The engine and the stream measure the same time limit."""
        if self._overdue or self._cursor is not None:
            return QueryTimeoutError(self.timeout_s)
        return ServiceUnavailableError("The rows were closed before they were read.")

    def _expire(self) -> None:
        self._overdue = True
        self.close()

    def _end(self) -> None:
        cursor, self._cursor = self._cursor, None
        if cursor is None:
            return
        if self._timer is not None:
            self._timer.cancel()
        if self._batches is not None:
            self._batches.close()  # an open result would keep the database open
        with suppress(DatabaseError):
            cursor.close()
        for callback in self._closed:
            callback()
