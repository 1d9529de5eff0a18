"""Transactions on SQLite, which has one writer at a time.

A transaction that has read cannot wait for the write lock: what it has read would be outdated, so SQLite refuses at
once. Sessions that may write therefore take the lock before their first statement. They queue for it in this process,
without a connection, so that the pool stays free for readers. Other processes are held off by SQLite's own lock.

Code that holds the lock may open a second connection, with `new=True` or the other kind of session, and would then wait
for itself. Such related transactions share one turn, and one that has only read gives up the lock for the other.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import math
import re
import sqlite3
import threading
import time
from collections import deque
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy import Connection, CursorResult, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.pool import ConnectionPoolEntry, PoolProxiedConnection, PoolResetState
from sqlalchemy.util import await_only

from app_framework._internal.concurrency.deadline import find_deadline, refuse_after_deadline
from app_framework._internal.system.durability import SQLITE_FULL_SYNC
from app_framework.sql.borrowers import hold_up_others
from app_framework.sql.checkpoints import ROLLED_BACK_BY, refuse_rolled_back
from app_framework.sql.connection_guard import GUARD
from app_framework.sql.errors import (
    BusyDatabaseError,
    EndedTransactionError,
    TransactionError,
    describe_own_lock,
)
from app_framework.sql.own_locks import OWN_LOCK_WAIT_S
from app_framework.sql.savepoints import COMMENTS, SESSIONS_KEY
from app_framework.sql.transactions import current_owners, may_write, note_commit, note_conflict
from app_framework.sql.waiting import spare_thread

READ_ONLY = "postgresql_readonly"
"""SQLAlchemy's option for connections that refuse changes. Ours for SQLite is the same."""
WRITES_FIRST = "app_framework_writes_first"
"""Our option for transactions that lock an SQLite file at their beginning, so that they never see an outdated state."""

_USE = "app_framework.sqlite"
_USUAL_WAIT_MS = "app_framework.busy_timeout"
_AFTER_DEADLINE_S = 0.2
"""The time by which a wait for the lock outlasts the deadline, so that the request fails with its timeout."""
_LOOK_AGAIN_S = 0.01
READS = re.compile(
    rf"{COMMENTS}(?:select|values|explain|with(?!(?s:.*)\b(?:insert|update|delete|replace)\b))\b", re.IGNORECASE
)
_SAVEPOINT = re.compile(rf"{COMMENTS}(?:savepoint|release|rollback\s+(?:transaction\s+)?to)\b", re.IGNORECASE)


@dataclass(eq=False, slots=True)
class _Use:
    """One use of a connection, until it returns to the pool."""

    owners: tuple[object, ...]  # the work that it is for, and then the work that waits for that
    locks_first: bool = False
    has_turn: bool = False
    driver: sqlite3.Connection | None = None  # None outside of a transaction
    is_locked: bool = False  # whether it has taken the write lock at its beginning
    has_written: bool = False
    is_injected: bool = False  # whether it has written for the injected `Session` or `AsyncSession`
    has_yielded: bool = False  # whether it has given the lock to a related transaction, and has to begin again
    savepoints: list[str] = field(default_factory=list)  # the statements to replay then
    was_open: bool = False  # whether the current statement began in a transaction; scripts may end it themselves


class SqliteFile:
    """Coordinates the transactions of all engines of one file.

    Args:
        section: the section of the configuration, for messages.
        timeout_s: how long a transaction waits while the same other one has the turn.
        sets_journal: whether connections switch the file to a write-ahead log, which changes its header.
    """

    def __init__(self, section: str, timeout_s: float, *, sets_journal: bool = True) -> None:
        self._sets_journal = sets_journal
        self._section = section
        self._timeout_s = timeout_s
        self._mutex = threading.RLock()  # the garbage collector may return a connection at any time
        self._uses: set[_Use] = set()
        self._waiting: deque[tuple[_Use, concurrent.futures.Future[None]]] = deque()
        self._passed_s = 0.0  # when the turn last went to the next transaction

    def manage(self, engine: Engine) -> None:
        """Let transactions of an engine begin and end when SQLAlchemy says so.

        Python's driver begins them late, and then a savepoint commits what is before it. SQLite keeps a transaction
        whose commit has failed, with its lock.
        """
        event.listen(engine, "connect", _prepare_connection)
        if self._sets_journal:
            event.listen(engine, "connect", _set_journal)
        event.listen(engine, "begin", self._begin)
        event.listen(engine, "before_cursor_execute", self._before_statement)
        event.listen(engine, "handle_error", self._explain)
        event.listen(engine, "commit", self._before_commit)
        event.listen(engine, "rollback", self._forget)
        event.listen(engine, "reset", _roll_back)
        event.listen(engine, "checkin", self._after_return)
        event.listen(engine, "close", self._after_return)  # a connection that is invalidated loses its `info`
        event.listen(engine, "detach", self._after_return)
        event.listen(engine, "soft_invalidate", self._before_cut)

    def queued(self, engine: Engine) -> Engine:
        """Return a view of an engine whose connections wait for their turn, unless the current work only reads."""

        def connect() -> PoolProxiedConnection:
            if (guard := GUARD.get()) is not None:  # work that has to wait must not hold the turn meanwhile
                guard.admit(is_async=engine.dialect.is_async)
            use = _Use(current_owners(), locks_first=may_write())
            refuse_after_deadline()
            try:
                if use.locks_first:
                    self._wait_for_turn(use, is_async=engine.dialect.is_async)
                # Work that waits for the turn may hold connections, so it must not keep this one from the pool.
                with hold_up_others() if use.has_turn else nullcontext():
                    connection = engine.raw_connection()
            except BaseException:
                self._leave(use)
                raise
            connection.info[_USE] = use
            return connection

        view = engine.execution_options()
        view.raw_connection = connect  # type: ignore[method-assign]  # no event comes before the pool
        return view

    def _wait_for_turn(self, use: _Use, *, is_async: bool) -> None:
        turn: concurrent.futures.Future[None] = concurrent.futures.Future()
        with self._mutex:
            related = self._related(use)
            is_free = not any(other.has_turn for other in tuple(self._uses))
            self._uses.add(use)
            if is_free or any(other.has_turn or other.has_written for other in related):
                use.has_turn = is_free or any(other.has_turn for other in related)
                return
            self._waiting.append((use, turn))
        since_s = time.monotonic()
        given = asyncio.wrap_future(turn) if is_async else None
        while not use.has_turn:
            refuse_after_deadline()
            left_s = max(since_s, self._passed_s) + self._timeout_s - time.monotonic()
            if left_s <= 0:
                raise BusyDatabaseError(self._section, sqlite3.OperationalError("database is locked"))
            if given is not None:
                await_only(asyncio.wait([given], timeout=left_s))
            else:
                with spare_thread():
                    concurrent.futures.wait([turn], timeout=left_s)

    def _leave(self, use: _Use) -> None:
        with self._mutex:
            self._uses.discard(use)
            if not use.has_turn:
                if use.locks_first:
                    self._waiting = deque(waiter for waiter in self._waiting if waiter[0] is not use)
            elif self._waiting and not any(other.has_turn for other in tuple(self._uses)):
                following, turn = self._waiting.popleft()
                following.has_turn, self._passed_s = True, time.monotonic()
                turn.set_result(None)

    def _related(self, use: _Use) -> list[_Use]:
        return [other for other in tuple(self._uses) if other is not use and other.owners[0] in use.owners]

    def _begin(self, connection: Connection) -> None:
        options = connection.get_execution_options()
        connection.info.pop(ROLLED_BACK_BY, None)
        use = connection.info.setdefault(_USE, _Use(current_owners()))
        _execute(connection, f"PRAGMA query_only = {bool(options.get(READ_ONLY)):d}")
        self._limit_lock_wait(connection)
        if options.get("isolation_level") == "AUTOCOMMIT":
            return
        use.locks_first = (use.locks_first or bool(options.get(WRITES_FIRST))) and not options.get(READ_ONLY)
        self._open(connection, use)

    def _limit_lock_wait(self, connection: Connection) -> None:
        """Wait for another process only until just after the deadline, because no interrupt ends that wait."""
        if (usual_ms := connection.info.pop(_USUAL_WAIT_MS, None)) is not None:
            _execute(connection, f"PRAGMA busy_timeout = {usual_ms:d}").close()
        deadline = find_deadline()
        if deadline is not None and deadline.remaining_s < math.ceil(self._timeout_s):
            usual_ms = _execute(connection, "PRAGMA busy_timeout").scalar_one()
            if (limit_ms := math.ceil(1_000 * (deadline.remaining_s + _AFTER_DEADLINE_S))) < usual_ms:
                connection.info[_USUAL_WAIT_MS] = usual_ms
                _execute(connection, f"PRAGMA busy_timeout = {limit_ms:d}").close()

    def _open(self, connection: Connection, use: _Use) -> None:
        # If a related transaction has written, waiting is futile. Reading still works.
        is_locked = use.locks_first and self._take_from_related(use)
        for statement in ("BEGIN IMMEDIATE" if is_locked else "BEGIN", *use.savepoints):
            _execute(connection, statement)
        with self._mutex:
            use.driver = _get_driver_connection(connection)
            use.is_locked = is_locked
            use.has_yielded = False
            self._uses.add(use)

    def _take_from_related(self, use: _Use) -> bool:
        """Let related transactions that have only read give up the write lock. False if one has written."""
        with self._mutex:
            related = self._related(use)
            if any(other.has_written for other in related):
                return False
            for other in related:
                if other.is_locked and other.driver is not None:
                    other.driver.rollback()
                    other.is_locked = False
                    other.has_yielded = True
            return True

    def _before_statement(
        self, connection: Connection, _cursor: object, statement: str, _values: object, context: Any, _many: bool
    ) -> None:
        use: _Use | None = connection.info.get(_USE)
        if use is None or use.driver is None or (context is not None and context.execution_options.get(_USE)):
            return
        refuse_rolled_back(connection, self._section)  # the statement would be committed by itself
        is_savepoint = _SAVEPOINT.match(statement) is not None
        is_first_write = not use.has_written and not is_savepoint and not READS.match(statement)
        if is_first_write:
            use.is_injected = bool(vars(connection).get(SESSIONS_KEY))
            self._wait_for_other_session(use, is_async=connection.dialect.is_async)
        while True:
            with self._mutex:
                if not use.has_yielded:
                    use.has_written |= is_first_write
                    use.was_open = use.driver.in_transaction
                    break
            self._open(connection, use)
        if is_first_write and not use.is_locked:
            self._take_from_related(use)
        elif is_savepoint and not use.has_written:
            use.savepoints.append(statement)

    def _wait_for_other_session(self, use: _Use, *, is_async: bool) -> None:
        """Refuse a write if the other kind of session in the same transaction has written, and does not commit."""
        until_s = time.monotonic() + OWN_LOCK_WAIT_S
        while use.is_injected and any(
            other.is_injected and other.has_written and other.owners[0] is use.owners[0] for other in self._related(use)
        ):
            if time.monotonic() >= until_s:
                raise TransactionError(describe_own_lock(self._section))
            if is_async:
                await_only(asyncio.sleep(_LOOK_AGAIN_S))
            else:
                time.sleep(_LOOK_AGAIN_S)

    def _explain(self, context: ExceptionContext) -> BusyDatabaseError | None:
        error = context.original_exception
        connection = context.connection
        if not isinstance(error, sqlite3.Error) or connection is None or connection.invalidated:
            return None
        use: _Use | None = connection.info.get(_USE)
        if (
            use is not None
            and use.driver is not None
            and use.was_open
            and not use.has_yielded
            and not use.driver.in_transaction
        ):
            connection.info[ROLLED_BACK_BY] = error  # such as a full disk, or `ON CONFLICT ROLLBACK`
        if getattr(error, "sqlite_errorcode", 0) & 0xFF != sqlite3.SQLITE_BUSY:
            return None
        busy = BusyDatabaseError(self._section, error)
        note_conflict(busy)
        return busy

    def _before_commit(self, connection: Connection) -> None:
        use: _Use | None = connection.info.get(_USE)
        aborted_by = connection.info.get(ROLLED_BACK_BY)
        if use is not None and use.has_written:
            note_commit()
        self._forget(connection)
        if aborted_by is not None:
            raise EndedTransactionError(self._section) from aborted_by

    def _forget(self, connection: Connection) -> None:
        use: _Use | None = None if connection.invalidated else connection.info.get(_USE)
        if use is not None:
            with self._mutex:
                use.driver = None
                use.savepoints = []
                use.is_locked = use.has_written = use.has_yielded = False

    def _before_cut(self, _connection: object, entry: ConnectionPoolEntry, _error: object) -> None:
        """Pass the turn on, because a thread that hangs may never return its connection."""
        if (use := entry.info.get(_USE)) is not None:
            self._leave(use)

    def _after_return(self, _connection: object, entry: ConnectionPoolEntry) -> None:
        if (use := entry.info.pop(_USE, None)) is not None:
            self._leave(use)


def _prepare_connection(connection: Any, _entry: object) -> None:
    connection.isolation_level = None
    connection.execute("PRAGMA foreign_keys = ON")
    connection.execute(SQLITE_FULL_SYNC)


def _set_journal(connection: Any, _entry: object) -> None:
    try:
        connection.execute("PRAGMA journal_mode = WAL")  # readers and a writer do not wait for each other
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode != sqlite3.SQLITE_BUSY:  # otherwise, another process is creating the file
            raise


def _roll_back(connection: Any, _entry: object, state: PoolResetState) -> None:
    if not state.terminate_only and getattr(connection, "driver_connection", connection).in_transaction:
        connection.rollback()


def _execute(connection: Connection, statement: str) -> CursorResult[Any]:
    return connection.exec_driver_sql(statement, execution_options={_USE: True})


def _get_driver_connection(connection: Connection) -> sqlite3.Connection:
    """Return the connection of Python's driver, which any thread can roll back. aiosqlite has no public name for it."""
    driver: Any = connection.connection.driver_connection
    found: sqlite3.Connection = getattr(driver, "_conn", driver)
    return found
