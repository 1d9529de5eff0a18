"""Takes connections away from work that is out of time, and lets every commit pass the deadline of its request."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Coroutine, Iterator
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar, copy_context
from functools import partial
from logging import getLogger
from typing import Any

from sqlalchemy import Connection, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.pool import ConnectionPoolEntry, PoolProxiedConnection

from app_framework._internal.concurrency.deadline import Deadline
from app_framework._internal.concurrency.uninterrupted import in_thread
from app_framework._internal.files.cuttable_sqlite import CuttableConnection
from app_framework.sql.errors import DEADLINE_PASSED, TransactionError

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

IS_FINAL_COMMIT = ContextVar("inside the commit that decides the response", default=False)


def guard_commits(engine: Engine) -> None:
    """Let the connections of an engine follow their deadlines. Call this before adding other listeners of errors."""
    dialect: Any = engine.dialect
    dialect.do_commit = partial(_commit, dialect.do_commit, dialect.do_rollback)  # no event surrounds a commit
    dialect.do_rollback = partial(_roll_back, dialect.do_rollback)
    event.listen(engine, "handle_error", _explain_cut)
    event.listen(engine, "checkin", _clean_up_connection)
    event.listen(engine, "close", _forget)
    event.listen(engine, "detach", _forget)


def watch_connection(connection: PoolProxiedConnection, deadline: Deadline) -> None:
    """Cut a connection when a deadline expires.

    Raises:
        TransactionError: when it has expired during the wait for the connection.
    """
    key = object()
    connection.info[_DEADLINE] = deadline, key
    if not deadline.watch_connection(key, partial(cut_connection, connection, DEADLINE_PASSED)):
        connection.close()
        raise TransactionError(DEADLINE_PASSED)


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
    if hasattr(driver, "terminate"):  # asyncpg, whose `close` cancels the running statement
        return _end_with(partial(driver.close, timeout=CANCEL_S))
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
        raise TransactionError(info[CUT_BECAUSE])
    if _DEADLINE not in info:
        commit(connection)
        return
    deadline, key = info[_DEADLINE]
    if IS_FINAL_COMMIT.get():
        deadline.lift()
    with deadline.admit_commit(key) as is_admitted:
        if is_admitted:
            commit(connection)
            return
    _roll_back(roll_back, connection)  # SQLAlchemy takes the transaction for ended
    raise TransactionError(DEADLINE_PASSED)


def _roll_back(roll_back: Callable[[Any], None], connection: Any) -> None:
    if CUT_BECAUSE not in read_info(connection):  # otherwise, it is closed when it returns
        roll_back(connection)


def read_info(connection: Connection | PoolProxiedConnection) -> dict[str, Any]:
    """Return the `info` of a connection."""
    try:
        return connection.info
    except (NotImplementedError, AttributeError):  # SQLAlchemy's first look at a database comes before the pool
        return {}


def _explain_cut(context: ExceptionContext) -> None:
    connection = context.connection
    if connection is None or connection.invalidated or connection.closed:
        return
    if CUT_BECAUSE in connection.info and isinstance(context.original_exception, Exception):
        context.is_disconnect = True
        context.invalidate_pool_on_disconnect = False  # the server is fine
        raise TransactionError(connection.info[CUT_BECAUSE])  # raising skips the listeners for lost servers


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
