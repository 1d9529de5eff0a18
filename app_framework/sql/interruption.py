"""Takes connections away from work that is out of time, and lets every commit pass the deadline of its request.

A statement is cancelled by a cancel request on PostgreSQL, an interrupt on SQLite, and `KILL` over an additional
connection on MySQL. A commit that has begun is awaited; unless it is the final one, the request then has half a second.
"""

from __future__ import annotations

import asyncio
import socket
import threading
import weakref
from collections.abc import Callable, Coroutine, Iterator
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar, copy_context
from functools import cache, partial
from logging import getLogger
from typing import Any

from sqlalchemy import Connection, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.pool import ConnectionPoolEntry, Pool, PoolProxiedConnection

from app_framework._internal.concurrency.deadline import (
    CURRENT_DEADLINE,
    DEADLINE_PASSED,
    Deadline,
    find_deadline,
    report_timeout,
)
from app_framework._internal.concurrency.uninterrupted import in_thread
from app_framework._internal.files.cuttable_sqlite import CuttableConnection
from app_framework.sql.dialects.asyncpg_cancellation import cancel_and_terminate
from app_framework.sql.errors import TransactionError

_logger = getLogger(__name__)

CANCEL_S = 5.0
"""The time that a server has to accept the cancellation of a statement."""
CUT_BECAUSE = "app_framework.cut_because"
"""The key in `Connection.info` with the message of the error that all further statements get."""
KILL = "app_framework.kill"
"""The key with a coroutine function that ends the connection on the server, for drivers that cannot cancel."""
_NOTICE_S = 0.01
"""The time for psycopg to see the end of its statement. If its task were cancelled first, it would log a warning."""
_DEADLINE = "app_framework.deadline"
_IS_GUARDED = "_af_follows_deadlines"

_guarding = threading.Lock()

IS_FINAL_COMMIT = ContextVar("inside the commit that decides the response", default=False)


def guard_commits(engine: Engine) -> None:
    """Let the commits of an engine follow their deadlines. Further calls do nothing."""
    dialect: Any = engine.dialect
    if _IS_GUARDED in vars(dialect):
        return
    with _guarding:
        if _IS_GUARDED not in vars(dialect):
            _listen_to_all_engines()
            dialect.do_commit = partial(_commit, dialect.do_commit, dialect.do_rollback)  # no event surrounds a commit
            dialect.do_rollback = partial(_roll_back, dialect.do_rollback)
            setattr(dialect, _IS_GUARDED, True)


@cache
def _listen_to_all_engines() -> None:
    """Add listeners to the classes, where they come first. An engine that other threads are using cannot get any."""
    event.listen(Engine, "handle_error", _explain_cut)
    event.listen(Pool, "checkin", _clean_up_connection)
    event.listen(Pool, "close", _forget)
    event.listen(Pool, "detach", _forget)


def connect_within_deadline(connect: Callable[[], PoolProxiedConnection], *, can_cut: bool) -> PoolProxiedConnection:
    """Take a connection whose transaction ends with the deadline of the running code, if that has one.

    Args:
        connect: takes the connection from its pool.
        can_cut: whether it is cut at the expiry. Otherwise, its next statement or commit is refused.

    Raises:
        DeadlinePassedError: when the deadline has expired, also during the wait for the connection.
    """
    deadline = find_deadline()
    if deadline is None:
        connection = connect()
        _return_with_late_thread(connection)
        return connection
    if deadline.has_expired:
        raise report_timeout()
    connection = connect()
    key = object()
    connection.info[_DEADLINE] = deadline, key
    cut = partial(cut_connection, connection, DEADLINE_PASSED) if can_cut else partial(_end_with, None)
    if not deadline.watch_connection(key, cut):
        connection.close()
        raise report_timeout()
    return connection


def refuse_late_statement(connection: Connection, statement: str) -> None:
    """Check that a statement may be sent.

    Raises:
        TransactionError: when the connection is cut, or its deadline or that of the running code has expired.
    """
    info = read_info(connection)
    if CUT_BECAUSE in info:
        raise _report_cut(info[CUT_BECAUSE])
    deadline, _ = _find_deadline_of(info)
    if deadline is not None and deadline.has_expired and not statement.startswith("ROLLBACK"):
        raise report_timeout()


def cut_connection(connection: PoolProxiedConnection, reason: str) -> Coroutine[Any, Any, None]:
    """Refuse all further statements of a connection at once, and return a coroutine that ends its transaction.

    Closing the connection instead would free memory that the driver may be using in another thread.
    """
    driver: Any = connection.driver_connection if connection.is_valid else None
    if driver is None:  # it is back in the pool
        return _end_with(None)
    connection.info[CUT_BECAUSE] = reason
    kill = connection.info.get(KILL)
    connection.invalidate(soft=True)
    if kill is not None:
        return _end_with(kill)
    if isinstance(sqlite := getattr(driver, "_connection", driver), CuttableConnection):  # aiosqlite wraps one
        return _end_with(partial(in_thread, sqlite.cut, copy_context(), "cut"))
    if hasattr(driver, "terminate"):  # asyncpg
        return _end_with(partial(cancel_and_terminate, driver, CANCEL_S))
    try:
        channel = socket.socket(fileno=socket.dup(driver.fileno()))  # now, before its number can be reused
    except Exception:  # it is closed, or the driver does not show its socket
        return _end_with(None)
    return _end_with(partial(_cancel_and_disconnect, driver, channel))


@contextmanager
def connect_aside(engine: Engine) -> Iterator[Any]:
    """Yield a cursor outside of the pool, whose last connection the caller may be holding."""
    pool = engine.pool.recreate()
    try:
        with closing(pool.connect()) as connection, closing(connection.cursor()) as cursor:
            yield cursor
    finally:
        pool.dispose()


def _return_with_late_thread(connection: PoolProxiedConnection) -> None:
    """Return a connection that a handler takes after its timeout. The dependency that closes its session has ended."""
    deadline = CURRENT_DEADLINE.get()
    if deadline is not None and deadline.has_expired and asyncio._get_running_loop() is None:
        deadline.call_at_thread_end(partial(_discard, weakref.ref(connection)))


def _discard(reference: Callable[[], PoolProxiedConnection | None]) -> None:
    connection = reference()
    if connection is not None and connection.is_valid:
        connection.invalidate()


async def _end_with(end: Callable[[], Coroutine[Any, Any, None]] | None) -> None:
    try:
        if end is not None:
            await end()
    except Exception as error:  # such as a server that is unavailable
        _logger.warning("a statement could not be cancelled, so its locks may last until it ends: %s", error)


async def _cancel_and_disconnect(driver: Any, channel: socket.socket) -> None:
    """Cancel the statement of psycopg. A server that waits for a lock would not notice the end of the connection."""
    with channel:
        try:
            if hasattr(driver, "__aenter__"):
                await driver.cancel_safe(timeout=CANCEL_S)
            else:
                await in_thread(partial(_cancel_blocking, driver), copy_context(), "cut")
        finally:
            with suppress(OSError):
                channel.shutdown(socket.SHUT_RDWR)
    await asyncio.sleep(_NOTICE_S)


def _cancel_blocking(driver: Any) -> None:
    if hasattr(driver, "cancel_safe"):
        driver.cancel_safe(timeout=CANCEL_S)
    elif not driver.closed:
        driver.cancel()


def _commit(commit: Callable[[Any], None], roll_back: Callable[[Any], None], connection: Any) -> None:
    """Send COMMIT, unless the deadline has come first. Every commit of sessions, makers and engines passes here."""
    info = read_info(connection)
    if CUT_BECAUSE in info:
        raise _report_cut(info[CUT_BECAUSE])
    deadline, key = _find_deadline_of(info)
    if deadline is None:
        commit(connection)
        return
    if IS_FINAL_COMMIT.get():
        deadline.lift()
    with deadline.admit_commit(key) as is_admitted:
        if is_admitted:
            commit(connection)
            return
    _roll_back(roll_back, connection)  # SQLAlchemy takes the transaction for ended
    raise report_timeout()


def _roll_back(roll_back: Callable[[Any], None], connection: Any) -> None:
    info = read_info(connection)
    if CUT_BECAUSE in info:  # it is closed when it returns
        return
    roll_back(connection)
    if _DEADLINE in info and info[_DEADLINE][0].has_expired:  # nothing is left of the work before the timeout
        deadline, key = info.pop(_DEADLINE)
        deadline.forget(key)


def _find_deadline_of(info: dict[str, Any]) -> tuple[Deadline | None, object]:
    """Return the deadline of a connection, and its key. One that is older than the request follows the running code."""
    watched: tuple[Deadline, object] | None = info.get(_DEADLINE)
    if watched is not None and not watched[0].is_lifted:
        return watched
    return find_deadline(), None


def _report_cut(reason: str) -> TransactionError:
    return report_timeout() if reason == DEADLINE_PASSED else TransactionError(reason)


def read_info(connection: Connection | PoolProxiedConnection) -> dict[str, Any]:
    """Return the `info` of a connection."""
    try:
        return connection.info
    except NotImplementedError, AttributeError:  # SQLAlchemy's first look at a database comes before the pool
        return {}


def _explain_cut(context: ExceptionContext) -> None:
    connection = context.connection
    if connection is None or connection.invalidated or connection.closed:
        return
    if CUT_BECAUSE in connection.info and isinstance(context.original_exception, Exception):
        context.is_disconnect = True
        context.invalidate_pool_on_disconnect = False  # the server is fine
        raise _report_cut(connection.info[CUT_BECAUSE])  # raising skips the listeners for lost servers


def _clean_up_connection(connection: object, entry: ConnectionPoolEntry) -> None:
    _forget(connection, entry)
    if entry.info.pop(CUT_BECAUSE, None) is None:
        return
    try:
        entry.invalidate()
    except asyncio.CancelledError:  # an error of this listener would cost the pool a connection for ever
        task = asyncio.current_task()
        assert task is not None
        task.uncancel()
        task.cancel()  # it arrives at the next `await`


def _forget(_connection: object, entry: ConnectionPoolEntry) -> None:
    if (watched := entry.info.pop(_DEADLINE, None)) is not None:
        deadline, key = watched
        deadline.forget(key)
