"""Transactions on MySQL and MariaDB, which end one by themselves and silently begin the next one."""

from __future__ import annotations

import inspect
import re
from contextlib import closing
from typing import Any

from sqlalchemy import URL, Connection, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import DBAPIError

from app_framework.sql.checkpoints import ROLLED_BACK_BY, refuse_rolled_back
from app_framework.sql.errors import TransactionError
from app_framework.sql.savepoints import _USERS, _WRITES, COMMENTS
from app_framework.sql.sqlite import READ_ONLY

SYSTEMS = ("mysql", "mariadb")
"""The names of the dialects."""

_ROLLS_BACK = (1020, 1206, 1213)
"""The numbers of errors that undo the whole transaction: outdated snapshot, too many locks and deadlock."""
LOCK_WAIT_TIMEOUT = 1205
_IN_TRANSACTION = 1
"""The flag in the status that the server sends after a successful statement."""
_HAS_WRITTEN = "app_framework.has_written"
_ROLLBACK_TO = re.compile(r"ROLLBACK TO SAVEPOINT\b")
_COMMITS = re.compile(
    rf"{COMMENTS}((?:create|drop)(?!\s+(?:or\s+replace\s+)?(?:temporary|prepare)\b)|alter|rename|truncate|grant|revoke"
    r"|lock|flush|optimize|repair|check|analyze(?=\s+(?:local\s+|no_write_to_binlog\s+)?table)"
    r"|begin(?!\s+not\b)|start\s+transaction)\b",
    re.IGNORECASE,
)
"""Statements before which the server commits."""


def guard_transactions(engine: Engine, section: str) -> None:
    """Let the transactions of an engine be all or nothing, and read-only on request."""

    @event.listens_for(engine, "begin")
    def begun(connection: Connection) -> None:
        connection.info[ROLLED_BACK_BY], connection.info[_HAS_WRITTEN] = None, False
        if connection.get_execution_options().get(READ_ONLY):
            connection.exec_driver_sql("START TRANSACTION READ ONLY")

    @event.listens_for(engine, "before_cursor_execute", retval=True)
    def sending(connection: Connection, _cursor: object, statement: str, values: Any, *_: object) -> tuple[str, Any]:
        if connection.info.get(ROLLED_BACK_BY) and _ROLLBACK_TO.match(statement):
            return "DO 0", values  # the savepoint is gone, and an error about that would hide the cause
        refuse_rolled_back(connection, section)
        if vars(connection).get(_USERS):  # migrations, for example, cannot avoid such commits
            _refuse_implicit_commit(connection, statement, section)
        return statement, values

    @event.listens_for(engine, "handle_error")
    def failed(context: ExceptionContext) -> None:
        connection, error = context.connection, context.original_exception
        if connection is None or connection.invalidated or context.is_disconnect or not connection.in_transaction():
            return
        if connection.get_execution_options().get("isolation_level") == "AUTOCOMMIT":
            return
        if isinstance(context.sqlalchemy_exception, DBAPIError) and _has_ended(connection, error):
            connection.info[ROLLED_BACK_BY] = error

    @event.listens_for(engine, "commit")
    def committing(connection: Connection) -> None:
        if not connection.invalidated and connection.info.get(ROLLED_BACK_BY):
            connection.connection.rollback()  # SQLAlchemy takes the transaction for ended
            refuse_rolled_back(connection, section)


def _refuse_implicit_commit(connection: Connection, statement: str, section: str) -> None:
    if not (found := _COMMITS.match(statement)):
        connection.info[_HAS_WRITTEN] |= _WRITES.match(statement) is not None
    elif connection.info[_HAS_WRITTEN] or connection.get_execution_options().get(READ_ONLY):
        raise TransactionError(
            f"{found[1].upper()} would commit a part of the transaction in `{section}`, as MySQL and MariaDB do before "
            "such statements. Run it in a migration, or in a transaction of its own"
        )


def _has_ended(connection: Connection, error: BaseException) -> bool:
    """Return whether a failed statement has ended its transaction. Most errors undo only the statement."""
    number, driver = read_error_number(error), connection.connection.driver_connection
    if number in _ROLLS_BACK:
        return True
    was_open = getattr(driver, "server_status", 0) & _IN_TRANSACTION
    try:
        with closing(connection.connection.cursor()) as cursor:
            if number == LOCK_WAIT_TIMEOUT:
                cursor.execute("SELECT @@innodb_rollback_on_timeout")
                if cursor.fetchall()[0][0]:
                    return True
            if not was_open or not vars(connection).get(_USERS):
                return False
            cursor.execute("DO 0")  # an error has no status. A procedure, for example, may have rolled back before it
    except connection.dialect.loaded_dbapi.Error:
        return True
    return not getattr(driver, "server_status", 0) & _IN_TRANSACTION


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
