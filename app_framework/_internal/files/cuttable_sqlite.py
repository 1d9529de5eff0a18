"""An SQLite connection that another thread can take away from the thread that is using it.

Of Python's driver, only `interrupt` is safe beside a running statement. Other calls may wait for SQLite's mutex while
they hold the GIL. If the owner of the mutex then calls a Python function, the whole process freezes.
"""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import wraps
from typing import Any, override
from weakref import WeakSet

INTERRUPT_S = 0.01
"""The time after which an interrupt is repeated. SQLite forgets one that comes just before the statement."""


class CuttableConnection(sqlite3.Connection):
    """A connection whose statements run under a lock, so that `cut` can wait for their end without the GIL."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._lock = threading.RLock()
        self._closing = threading.Lock()  # an interrupt during `close` would use freed memory
        self._cursors: WeakSet[sqlite3.Cursor] = WeakSet()
        self._is_cut = False

    def cut(self) -> None:
        """End the running statement, roll back, and let all further statements fail."""
        self._is_cut = True
        with suppress(sqlite3.Error):  # its thread has rolled it back or closed it meanwhile
            self._interrupt_safely()
            while not self._lock.acquire(timeout=INTERRUPT_S):
                self._interrupt_safely()
            try:
                self.discard_work()
                sqlite3.Cursor(self).execute("PRAGMA query_only = ON")  # for cursors of the application's own classes
            finally:
                self._lock.release()

    def discard_work(self) -> None:
        """Close the cursors and roll back. While a cursor has unread rows, an interrupt also fails the rollback."""
        with self._lock:
            for cursor in tuple(self._cursors):
                cursor.close()
            self.rollback()

    @override
    def cursor(self, factory: Any = None) -> Any:
        with self._lock:
            cursor = super().cursor(factory or CuttableCursor)
            if isinstance(cursor, CuttableCursor):  # others do not take the lock, so closing them would not be safe
                self._cursors.add(cursor)
        return cursor

    @override
    def execute(self, sql: str, parameters: Any = (), /) -> Any:
        return self.cursor().execute(sql, parameters)

    @override
    def executemany(self, sql: str, rows: Iterable[Any], /) -> Any:
        return self.cursor().executemany(sql, rows)

    @override
    def executescript(self, script: str, /) -> Any:
        return self.cursor().executescript(script)

    @override
    def commit(self) -> None:
        with self._lock:
            self.refuse_if_cut()
            super().commit()

    @override
    def close(self) -> None:
        with self._lock, self._closing:
            if self._is_cut:  # an open cursor would keep the connection alive, with its lock
                with suppress(sqlite3.Error):
                    self.discard_work()
            super().close()

    def _interrupt_safely(self) -> None:
        with self._closing:
            self.interrupt()

    def refuse_if_cut(self) -> None:
        if self._is_cut:
            raise sqlite3.OperationalError("the connection was taken away, because its work took too long")


def _add_lock(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def call(cursor: CuttableCursor, *args: Any, **options: Any) -> Any:
        connection = cursor.connection
        with connection._lock:  # noqa: SLF001
            connection.refuse_if_cut()
            return method(cursor, *args, **options)

    return call


class CuttableCursor(sqlite3.Cursor):
    """A cursor of such a connection. Fetching rows runs the statement too."""

    connection: CuttableConnection

    execute = _add_lock(sqlite3.Cursor.execute)
    executemany = _add_lock(sqlite3.Cursor.executemany)
    executescript = _add_lock(sqlite3.Cursor.executescript)
    fetchone = _add_lock(sqlite3.Cursor.fetchone)
    fetchmany = _add_lock(sqlite3.Cursor.fetchmany)
    fetchall = _add_lock(sqlite3.Cursor.fetchall)
    __next__ = _add_lock(sqlite3.Cursor.__next__)

    @override
    def close(self) -> None:
        with self.connection._lock:  # noqa: SLF001
            super().close()
