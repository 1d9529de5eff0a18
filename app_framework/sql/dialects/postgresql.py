"""Transactions on PostgreSQL, which answers COMMIT with a silent ROLLBACK after any failed statement."""

from __future__ import annotations

from typing import Any

from sqlalchemy import Connection, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import DBAPIError

from app_framework.sql.errors import SAVEPOINT_ADVICE, AbortedTransactionError

IN_FAILED_TRANSACTION = "25P02"
"""The SQLSTATE of every statement after a failed one."""
LIBPQ_IN_ERROR = 3
"""libpq's status of such a connection."""
_FAILURE = "app_framework.failure"


def refuse_aborted_commits(engine: Engine, section: str) -> None:
    """Let the commit of an aborted transaction fail."""

    @event.listens_for(engine, "begin")
    def begun(connection: Connection) -> None:
        connection.info.pop(_FAILURE, None)

    @event.listens_for(engine, "handle_error")
    def failed(context: ExceptionContext) -> None:
        if not isinstance(context.sqlalchemy_exception, DBAPIError):
            return
        if _is_after_failure(context.original_exception):
            context.sqlalchemy_exception.add_detail(SAVEPOINT_ADVICE)
        elif context.connection is not None and not context.connection.invalidated:
            context.connection.info[_FAILURE] = context.original_exception

    @event.listens_for(engine, "commit")
    def committing(connection: Connection) -> None:
        try:
            refuse_aborted(connection, section, always_asks=True)
        except AbortedTransactionError:
            connection.connection.rollback()  # SQLAlchemy takes the transaction for ended
            raise


def refuse_aborted(connection: Connection, section: str, *, always_asks: bool = False) -> None:
    """Check that no failed statement has aborted the transaction of a connection.

    Args:
        connection: a connection to any database.
        section: the section of the database.
        always_asks: whether to ask the server even if SQLAlchemy has seen no error, as with a COPY that uses the
            driver directly. This only concerns drivers that do not report the status, such as asyncpg.

    Raises:
        AbortedTransactionError: if one has.
    """
    if connection.dialect.name != "postgresql" or connection.invalidated:
        return
    driver: Any = connection.connection.driver_connection
    status = getattr(getattr(driver, "info", None), "transaction_status", None)
    failure = connection.info.get(_FAILURE)
    if status == LIBPQ_IN_ERROR or (status is None and (always_asks or failure) and _refuses_statements(connection)):
        raise AbortedTransactionError(section) from failure


def is_in_transaction(connection: Connection) -> bool:
    """Return whether the server has an open transaction. SQLAlchemy does not notice a COMMIT in plain SQL."""
    driver: Any = connection.connection.driver_connection
    if hasattr(driver, "is_in_transaction"):
        return bool(driver.is_in_transaction())
    return bool(driver.info.transaction_status) if hasattr(driver, "info") else not driver.autocommit


def _refuses_statements(connection: Connection) -> bool:
    try:
        connection.exec_driver_sql("SELECT 1")
    except DBAPIError as error:
        if not _is_after_failure(error.orig):
            raise
        return True
    return False


def _is_after_failure(error: BaseException | None) -> bool:
    return IN_FAILED_TRANSACTION in (getattr(error, "sqlstate", None), getattr(error, "pgcode", None))
