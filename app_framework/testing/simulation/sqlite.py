"""The application's SQLite connections, which wait for locks in virtual time and lose them when their process dies.

A thread that waited inside SQLite would keep its turn, so the holder of the lock could never commit.
"""

from __future__ import annotations

import asyncio
import sqlite3
import sys
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Literal, Self, override
from weakref import WeakSet

from app_framework._internal.backoff import backoff
from app_framework._internal.files.cuttable_sqlite import CuttableConnection, CuttableCursor
from app_framework.testing.virtual_time import OWNER

if TYPE_CHECKING:
    from app_framework.testing.simulation.host import ProcessHost


BACKOFF_S = (0.001, 0.1)
"""The first and the longest backoff between two attempts to get a lock, as in SQLite."""


class SimulatedSqlite:
    """Replaces `sqlite3.connect` and the threads of aiosqlite. The framework's own files belong to one node each."""

    def __init__(self, machine: ProcessHost) -> None:
        self._machine = machine
        self._connections: WeakSet[_Connection] = WeakSet()
        self._really_connect: Callable[..., Any] = sqlite3.connect
        for module in (sqlite3, sqlite3.dbapi2):
            machine.replace(module, "connect", self._connect)
        with suppress(ImportError):
            from aiosqlite import core

            if hasattr(core, "_connection_worker_thread"):  # before 0.22, its threads stay real and are reported
                machine.replace(core, "SimpleQueue", partial(_Jobs, machine, core._STOP_RUNNING_SENTINEL))
                machine.idle_starters.add(core.__name__)

    def disconnect(self, owner: str) -> None:
        """Roll back the transactions of a process. The connections stay open, because nodes may share a pool."""
        for connection in [connection for connection in self._connections if connection.owner == owner]:
            with suppress(sqlite3.ProgrammingError):  # it is closed
                connection.discard_work()

    def _connect(self, *args: Any, **options: Any) -> Any:
        is_own = str(sys._getframe(1).f_globals.get("__name__")).startswith("app_framework.")
        # The fifth argument is `check_same_thread`.
        is_custom = options.get("factory", CuttableConnection) is not CuttableConnection or len(args) > 4
        if is_own or is_custom or not self._machine.is_simulated():
            return self._really_connect(*args, **options)
        connection = self._really_connect(*args, **{**options, "factory": _Connection, "check_same_thread": False})
        connection.machine = self._machine
        self._connections.add(connection)
        return connection


class _Connection(CuttableConnection):
    """A connection that does the work of SQLite's busy handler itself."""

    machine: ProcessHost

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.owner = ""  # the process that has used it last
        self.timeout_s = 0.0
        self.take_over_timeout()

    def take_over_timeout(self) -> None:
        plain = sqlite3.Cursor(self)
        self.timeout_s = plain.execute("PRAGMA busy_timeout").fetchall()[0][0] / 1_000
        plain.execute("PRAGMA busy_timeout = 0").close()

    def retry_while_busy[T](self, work: Callable[..., T], *args: Any) -> T:
        end_s = time.monotonic() + self.timeout_s
        delays = backoff(*BACKOFF_S)
        while not self.machine.halt_if_killed():
            self.owner = OWNER.get()
            try:
                return work(*args)
            except sqlite3.OperationalError as error:
                if getattr(error, "sqlite_errorcode", 0) != sqlite3.SQLITE_BUSY or time.monotonic() >= end_s:
                    raise
            time.sleep(next(delays))
        raise sqlite3.InterfaceError("the node was killed")

    @override
    def cursor(self, factory: Any = None) -> Any:
        return super().cursor(factory or _Cursor)

    @override
    def commit(self) -> None:
        self.retry_while_busy(super().commit)

    @override
    def __exit__(self, kind: object, *_: object) -> Literal[False]:
        try:
            if kind is None:
                self.commit()
        finally:
            self.rollback()
        return False


class _Cursor(CuttableCursor):
    """A cursor whose statements wait for locks. No other thread runs during a call, so only its first write waits."""

    connection: _Connection

    @override
    def execute(self, sql: str, parameters: Any = (), /) -> Self:
        self.connection.retry_while_busy(super().execute, sql, parameters)
        if "".join(sql[:40].lower().split()).startswith(("pragmabusy_timeout=", "pragmabusy_timeout(")):
            self.connection.take_over_timeout()
        return self

    @override
    def executemany(self, sql: str, rows: Iterable[Any], /) -> Self:
        self.connection.retry_while_busy(super().executemany, sql, list(rows))
        return self

    @override
    def executescript(self, script: str, /) -> Self:
        self.connection.retry_while_busy(super().executescript, script)
        return self


class _Jobs(SimpleQueue[Any]):
    """The queue of an aiosqlite connection. A simulated thread does the jobs of processes, its real one the rest."""

    def __init__(self, machine: ProcessHost, stop: object) -> None:
        self._machine = machine
        self._stop = stop  # the result of the last job
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="aiosqlite")

    @override
    def put_nowait(self, item: Any) -> None:
        future, work = item
        if future is not None and future.get_loop() is self._machine.loop and OWNER.get():
            self._machine.loop.run_in_executor(self._executor, work).add_done_callback(partial(self._resolve, future))
        else:
            self.put(item)

    def _resolve(self, future: asyncio.Future[Any], done: asyncio.Future[Any]) -> None:
        if (error := done.exception()) is None and done.result() is self._stop:
            self._executor.shutdown(wait=False)
            self.put((None, done.result))
        if future.done():
            return
        if error is None:
            future.set_result(done.result())
        else:
            future.set_exception(error)
