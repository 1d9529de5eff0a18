"""The lock that one node or command holds while it changes the tables."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from logging import getLogger

from sqlalchemy import Connection, event, text

from app_framework.sql.errors import MigrationError

_logger = getLogger(__name__)

_KEY = 27426700680982892  # version 0.2 takes the same one, for its session
_GUARD_KEY = _KEY + 1
_MYSQL_LOCK = "(SHA2(CONCAT('app_framework ', DATABASE()), 224)"  # it is that of the whole server
_POSTGRESQL_LOCK = f"""
SELECT CASE WHEN pg_try_advisory_xact_lock({_KEY}) THEN NOT EXISTS (
    SELECT FROM pg_locks JOIN pg_database ON pg_database.oid = database AND datname = current_database()
    WHERE locktype = 'advisory' AND (classid::bigint << 32 | objid::bigint) = {_GUARD_KEY}
) END"""  # noqa: S608
LOCKS = {
    "postgresql": (_POSTGRESQL_LOCK, None),
    "mysql": (f"SELECT GET_LOCK{_MYSQL_LOCK}, 0)", f"SELECT RELEASE_LOCK{_MYSQL_LOCK})"),
}
"""The statements that take and release the lock.

That of PostgreSQL ends with its transaction. A pooler such as PgBouncer would keep the lock of a session for ever.
"""
LOCK_AGAIN_S = 0.2
"""The delay between two attempts. Waiting inside of a statement would block `CREATE INDEX CONCURRENTLY`."""


@contextmanager
def lock_tables(connection: Connection, is_cancelled: threading.Event) -> Iterator[None]:
    """Begin a transaction with the lock, and commit it unless the block fails. SQLite locks its file by itself.

    Raises:
        MigrationError: when the wait for the lock is cancelled.
    """
    take, release = LOCKS.get(connection.dialect.name.replace("mariadb", "mysql"), ("SELECT 1", None))
    waits = False
    while not connection.scalar(text(take)):
        connection.rollback()
        if not waits:
            _logger.info("waiting for another node or command to finish migrating")
        waits = True
        if is_cancelled.wait(LOCK_AGAIN_S):
            raise MigrationError("another node or command is migrating the database. Try again when it has finished")
    try:
        with ExitStack() as guard:
            with _guard_early_commits(connection, guard):
                yield
            connection.commit()
    finally:
        connection.rollback()
        if release:
            connection.execute(text(release))
            connection.commit()


@contextmanager
def _guard_early_commits(connection: Connection, guard: ExitStack) -> Iterator[None]:
    """Let a second connection keep others out if a migration commits on its way, as `autocommit_block` does."""
    is_guarded = connection.dialect.name != "postgresql"

    def before_commit(_: Connection) -> None:
        nonlocal is_guarded
        if is_guarded:
            return
        is_guarded = True
        pool = connection.engine.pool.recreate()  # the application's pool may have only one connection
        guard.callback(pool.dispose)
        cursor = guard.enter_context(closing(pool.connect())).cursor()
        cursor.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")  # a concurrent index waits for snapshots
        cursor.execute(f"SELECT pg_advisory_xact_lock({_GUARD_KEY})")
        cursor.execute("SET LOCAL idle_in_transaction_session_timeout = 0")

    def before_statement(_: Connection, _cursor: object, statement: str, *_others: object) -> None:
        if re.match(r"\s*(COMMIT|END)\b", statement, re.IGNORECASE):
            before_commit(connection)

    event.listen(connection.engine, "commit", before_commit)
    event.listen(connection.engine, "before_cursor_execute", before_statement)
    try:
        yield
    finally:
        is_guarded = True
