"""Transactions on MySQL and MariaDB, which end one by themselves and silently begin the next one."""

from __future__ import annotations

import inspect
import re
from contextlib import closing, suppress
from contextvars import Context
from functools import partial
from logging import getLogger
from typing import Any

from sqlalchemy import URL, Connection, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import DBAPIError
from sqlalchemy.pool import ConnectionPoolEntry
from sqlalchemy.util import greenlet_spawn

from app_framework._internal.concurrency.uninterrupted import in_thread
from app_framework.sql.checkpoints import ROLLED_BACK_BY, refuse_rolled_back
from app_framework.sql.dialects.mysql_statements import Effect, read_effect, read_keyword
from app_framework.sql.dialects.sqlite import READ_ONLY
from app_framework.sql.errors import TransactionError
from app_framework.sql.interruption import KILL, connect_aside
from app_framework.sql.savepoints import SESSIONS_KEY

_logger = getLogger("app_framework.sql.mysql")  # the name that users configure

SYSTEMS = ("mysql", "mariadb")
"""The names of the dialects."""

_ROLLS_BACK = (1020, 1206, 1213)
"""The numbers of errors that undo the whole transaction: outdated snapshot, too many locks and deadlock."""
LOCK_WAIT_TIMEOUT = 1205
_IN_TRANSACTION = 1
"""The flag in the status that the server sends after a successful statement."""
_NO_SUCH_CONNECTION = 1094
_NO_SUCH_SAVEPOINT = 1305
_WRITES = "app_framework.writes"
_HAS_TABLE_LOCKS = "app_framework.has_table_locks"
_ROLLBACK_TO = re.compile(r"ROLLBACK TO SAVEPOINT\b")


def guard_transactions(engine: Engine, section: str) -> None:
    """Let the transactions of an engine be all or nothing, and read-only on request."""

    @event.listens_for(engine, "checkout")
    def taken(_: object, entry: ConnectionPoolEntry, _proxy: object) -> None:
        entry.info[_WRITES] = _PendingWrites(section)  # a two-phase transaction has no event "begin"

    @event.listens_for(engine, "begin")
    def begun(connection: Connection) -> None:
        connection.info[ROLLED_BACK_BY], connection.info[_WRITES] = None, _PendingWrites(section)
        if connection.get_execution_options().get(READ_ONLY):
            connection.exec_driver_sql("START TRANSACTION READ ONLY")

    @event.listens_for(engine, "before_cursor_execute", retval=True)
    def sending(connection: Connection, _cursor: object, statement: str, values: Any, *_: object) -> tuple[str, Any]:
        writes: _PendingWrites = connection.info[_WRITES]
        writes.ask_server(connection)
        if (connection.info.get(ROLLED_BACK_BY) or writes.ended_by) and _ROLLBACK_TO.match(statement):
            return "DO 0", values  # the savepoint is gone, and an error about that would hide the cause
        refuse_rolled_back(connection, section)
        if vars(connection).get(SESSIONS_KEY):  # migrations, for example, cannot avoid such commits
            writes.admit(connection, statement)
        return statement, values

    @event.listens_for(engine, "after_cursor_execute")
    def sent(connection: Connection, cursor: Any, statement: str, *_: object) -> None:
        writes: _PendingWrites = connection.info[_WRITES]
        if writes.is_in_doubt and cursor.description is None:  # another statement would discard unread results
            writes.ask_server(connection)
            writes.refuse_ended()

    @event.listens_for(engine, "handle_error")
    def failed(context: ExceptionContext) -> None:
        connection = context.connection
        error = context.original_exception
        if connection is None or connection.invalidated or context.is_disconnect or not connection.in_transaction():
            return
        if connection.get_execution_options().get("isolation_level") == "AUTOCOMMIT":
            return
        if isinstance(context.sqlalchemy_exception, DBAPIError) and _has_ended(connection, error):
            connection.info[ROLLED_BACK_BY] = error

    @event.listens_for(engine, "commit")
    def committing(connection: Connection) -> None:
        if connection.invalidated:
            return
        writes: _PendingWrites = connection.info[_WRITES]
        writes.ask_server(connection)
        if connection.info.get(ROLLED_BACK_BY) or writes.ended_by:
            connection.connection.rollback()  # SQLAlchemy takes the transaction for ended
            refuse_rolled_back(connection, section)
            writes.refuse_ended()

    @event.listens_for(engine, "rollback")
    def rolling_back(connection: Connection) -> None:
        if not connection.invalidated:
            with suppress(connection.dialect.loaded_dbapi.Error):
                connection.info[_WRITES].ask_server(connection)  # for the log

    @event.listens_for(engine, "checkin")
    def returned(_: object, entry: ConnectionPoolEntry) -> None:
        if entry.info.pop(_HAS_TABLE_LOCKS, False):  # they outlast a rollback, but not the connection
            entry.invalidate()


def prepare_kills(engine: Engine) -> None:
    """Let a cut end the connections of an engine with KILL, because their drivers cannot cancel a statement."""

    @event.listens_for(engine, "connect")
    def connected(connection: Any, entry: ConnectionPoolEntry) -> None:
        with suppress(engine.dialect.loaded_dbapi.Error), closing(connection.cursor()) as cursor:
            number, *server = _identify(cursor)
            kill = partial(_kill, engine, int(number), server)
            is_async = engine.dialect.is_async
            entry.info[KILL] = partial(greenlet_spawn, kill) if is_async else partial(in_thread, kill, Context(), "cut")


def _identify(cursor: Any) -> list[Any]:
    cursor.execute("SELECT CONNECTION_ID(), @@hostname, @@port")
    return list(cursor.fetchall()[0])


def _kill(engine: Engine, number: int, server: list[Any]) -> None:
    with connect_aside(engine) as cursor:
        if _identify(cursor)[1:] != server:  # there, the number stands for an unrelated connection
            raise ConnectionError("the address of the database has led to another server")
        try:
            cursor.execute(f"KILL CONNECTION {number:d}")
        except engine.dialect.loaded_dbapi.Error as error:
            if read_error_number(error) != _NO_SUCH_CONNECTION:
                raise


class _PendingWrites:
    """Keeps the writes of a session from being committed before their transaction ends.

    After a write, only statements that are known not to commit are sent. For all unusual ones, the server reports
    whether the transaction is still the same: it forgets its savepoints when one ends.

    Attributes:
        ended_by: the first word of the statement that has ended the transaction after a write.
        is_in_doubt: whether the server has yet to be asked about the last statement.
    """

    def __init__(self, section: str) -> None:
        self.ended_by = self._keyword = ""
        self.is_in_doubt = self._has_written = self._has_savepoint = False
        self._section = section

    def admit(self, connection: Connection, statement: str) -> None:
        """Prepare for a statement, or refuse it."""
        self.refuse_ended()
        if (effect := read_effect(statement)) <= Effect.WRITES:
            self._has_written |= effect is Effect.WRITES
            return
        self._keyword = read_keyword(statement)
        if (self._has_written or connection.get_execution_options().get(READ_ONLY)) and _is_open(connection):
            if effect is not Effect.HIDDEN:
                raise TransactionError(
                    f"{self._keyword} would commit a part of the transaction in `{self._section}`, or end it in "
                    "another way, on MySQL and MariaDB. Run it in a migration, or in a transaction of its own"
                )
            _send(connection, "SAVEPOINT af_same_transaction")
            self._has_savepoint = True
        if self._keyword in ("LOCK", "UNLOCK"):
            connection.info[_HAS_TABLE_LOCKS] = self._keyword == "LOCK"
        self.is_in_doubt = effect is not Effect.CONTROLS or ";" in statement.rstrip("; \n")

    def ask_server(self, connection: Connection) -> None:
        """Find out what the last statement has done to the transaction."""
        if not self.is_in_doubt or connection.info.get(ROLLED_BACK_BY):
            return
        had_savepoint, self._has_savepoint, self.is_in_doubt = self._has_savepoint, False, False
        if not had_savepoint:
            self._has_written = _is_open(connection)
            return
        try:
            _send(connection, "RELEASE SAVEPOINT af_same_transaction")
        except connection.dialect.loaded_dbapi.Error as error:
            self.ended_by = self._keyword
            if read_error_number(error) != _NO_SUCH_SAVEPOINT:
                raise
            _logger.error("%s", self._describe_end())

    def refuse_ended(self) -> None:
        """Fail if a statement has ended the transaction."""
        if self.ended_by:
            raise TransactionError(self._describe_end())

    def _describe_end(self) -> str:
        return (
            f"{self.ended_by} has ended the transaction in `{self._section}`, so its earlier writes may be stored "
            "without the later ones. Run it in a transaction of its own"
        )


def _is_open(connection: Connection) -> bool:
    """Ask the server whether a transaction is open. Drivers read its status only from responses without rows."""
    _send(connection, "DO 0")
    return bool(getattr(connection.connection.driver_connection, "server_status", _IN_TRANSACTION) & _IN_TRANSACTION)


def _send(connection: Connection, statement: str) -> None:
    with closing(connection.connection.cursor()) as cursor:
        cursor.execute(statement)


def _has_ended(connection: Connection, error: BaseException) -> bool:
    """Return whether a failed statement has ended its transaction. Most errors undo only the statement."""
    number = read_error_number(error)
    driver = connection.connection.driver_connection
    if number in _ROLLS_BACK:
        return True
    was_open = getattr(driver, "server_status", 0) & _IN_TRANSACTION
    try:
        with closing(connection.connection.cursor()) as cursor:
            if number == LOCK_WAIT_TIMEOUT:
                cursor.execute("SELECT @@innodb_rollback_on_timeout")
                if cursor.fetchall()[0][0]:
                    return True
        # A procedure, for example, may have rolled back before its error.
        return bool(was_open and vars(connection).get(SESSIONS_KEY)) and not _is_open(connection)
    except connection.dialect.loaded_dbapi.Error:
        return True


def read_error_number(error: BaseException) -> object:
    """Return the number that the server has sent with an error of a driver."""
    return getattr(error, "errno", None) or next(iter(error.args), None)


def convert_for_pymysql(url: URL) -> URL:
    """Return an address of asyncmy or aiomysql for PyMySQL, from which both are derived. Others stay as they are."""
    if url.get_driver_name() not in ("asyncmy", "aiomysql"):
        return url
    url = url.set(drivername=f"{url.get_backend_name()}+pymysql")
    known = inspect.signature(url.get_dialect().import_dbapi().connect).parameters
    return url.difference_update_query([name for name in url.query if name not in known and "ssl" not in name])
