"""Lets migrations wait for locks only briefly, because all other statements on a table queue up behind them.

On PostgreSQL, a blocked run is rolled back, which frees its other locks, and begins again later. Once it has committed
something, as each step on MySQL does, only the blocked statement is retried.
"""

from __future__ import annotations

import asyncio
import math
import re
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from logging import getLogger
from typing import Any

from sqlalchemy import Connection, event
from sqlalchemy.util import await_only

from app_framework.sql.dialects import mysql
from app_framework.sql.dialects.postgresql import is_in_transaction
from app_framework.sql.errors import MigrationError
from app_framework.sql.savepoints import COMMENTS

_logger = getLogger(__name__)

LOCK_TIMEOUT_MS = 500
"""It is below `deadlock_timeout`, so in a deadlock, the migration usually gives way before the application does."""
VACUUM_TIMEOUT_MS = 1_500
"""Autovacuum gives way only to a statement that has waited for `deadlock_timeout`."""
BACKOFF_S_MIN = 1.0
BACKOFF_S_MAX = 5.0
LOG_AGAIN_S = 30.0
BLOCKERS_SHOWN_MAX = 5

_BLOCKED = ("55P03", "40P01")
_NEEDS_AUTOCOMMIT = "25001"
_CHANGES_TABLES = re.compile(
    rf"{COMMENTS}(alter|create|drop|rename|truncate|optimize)\b(?!.*\bconcurrently\b)", re.IGNORECASE | re.DOTALL
)
_CONTROLS = re.compile(rf"{COMMENTS}(savepoint|release|rollback|begin|start|set)\b[^;]*;?\s*$", re.IGNORECASE)
_COMMITS = re.compile(rf"(^|;){COMMENTS}commit\b|^{COMMENTS}end\b", re.IGNORECASE)
_HANDLES_ERRORS = re.compile(r"\bnowait\b|\bwhen\s+others\b", re.IGNORECASE)
_OWN_TIMEOUT = re.compile(r"\bset\s+(local\s+|session\s+)?lock_(wait_)?timeout\b", re.IGNORECASE)
# The statements of other sessions can have secret values, so they are not read.
_POSTGRESQL_HOLDERS = f"""
SELECT relname, concat(coalesce('process ' || pid, 'a prepared transaction'), ' (', concat_ws(', ',
    'table ' || relname, nullif(backend_type, 'client backend'), 'user ' || usename, nullif(application_name, ''),
    host(client_addr), state, 'began ' || round(extract(epoch FROM clock_timestamp() - xact_start)) || ' s ago'), ')')
FROM pg_locks JOIN pg_class ON pg_class.oid = relation LEFT JOIN pg_stat_activity USING (pid)
WHERE granted AND pid IS DISTINCT FROM pg_backend_pid() AND relation >= 16384 AND relkind NOT IN ('i', 'I', 't')
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND coalesce(xact_start < clock_timestamp() - interval '{LOCK_TIMEOUT_MS} ms', true)
ORDER BY xact_start LIMIT 1000"""  # noqa: S608
_MYSQL_HOLDERS = """
SELECT '', CONCAT('connection ', id, ' (user ', user, ', ', host, ', began at ', trx_started, ')')
FROM information_schema.innodb_trx JOIN information_schema.processlist ON id = trx_mysql_thread_id
WHERE id <> CONNECTION_ID() ORDER BY db <=> DATABASE() DESC, trx_started LIMIT 1000"""
_WAITS = "_app_framework_lock_waits"


class BlockedMigrationError(MigrationError):
    """Raised when a migration does not get a lock."""


class LockWaits:
    """The waits of one command, over all its runs.

    Attributes:
        restart_in_s: the backoff before the next run, if this one was blocked and rolled back.
        is_cancelled: ends the waiting.
    """

    def __init__(self, section: str, limit_s: float) -> None:
        self.is_cancelled = threading.Event()
        self._section = section
        self._limit_s = limit_s
        self._waited_s = 0.0
        self._logged_s = -math.inf
        self._timeout_ms = LOCK_TIMEOUT_MS
        self.begin_run()

    def begin_run(self) -> None:
        """Forget the previous run."""
        self.restart_in_s: float | None = None
        self._failure: BlockedMigrationError | None = None
        self._transaction: object = None
        self._has_committed = self._has_timeout = self._has_own_timeout = False
        self._began_s = time.monotonic()

    def watch(self, connection: Connection) -> None:
        """Limit the waits of the connection on which the migrations run."""
        if connection.dialect.name in ("postgresql", *mysql.SYSTEMS):
            vars(connection)[_WAITS] = self
            if not vars(connection.dialect).get(_WAITS):
                vars(connection.dialect)[_WAITS] = True
                for name in ("do_execute", "do_executemany", "do_execute_no_params"):
                    event.listen(connection.dialect, name, partial(_intercept, name))

    def raise_failure(self) -> None:
        """Fail again if the run was blocked, because a migration may have caught the error."""
        if self._failure is not None:
            raise self._failure

    def execute(self, connection: Connection, statement: str, send: Callable[[], None]) -> None:
        """Send a statement of a migration."""
        self.raise_failure()
        if (transaction := connection.get_transaction()) is not self._transaction:
            self._has_committed |= self._transaction is not None
            self._transaction = transaction
            self._has_timeout = False
        self._has_own_timeout |= bool(_OWN_TIMEOUT.search(statement))
        attempt = self._try_on_postgresql if connection.dialect.name == "postgresql" else self._try_on_mysql
        began_s = time.monotonic()
        while not attempt(connection, statement, send):
            self._back_off(connection, statement, began_s if self._has_committed else self._began_s)
            began_s = time.monotonic()

    def _try_on_postgresql(self, connection: Connection, statement: str, send: Callable[[], None]) -> bool:
        # A setting of the session would reach other clients of a pooler.
        set_timeout = f"SET LOCAL lock_timeout = {self._timeout_ms}"
        commits = _COMMITS.search(statement) is not None
        self._has_committed |= commits or bool(connection.connection.autocommit)
        if commits or self._has_own_timeout or _HANDLES_ERRORS.search(statement):
            if self._has_timeout:
                _run(connection, "SET LOCAL lock_timeout = DEFAULT")
            self._has_timeout = False
            send()
            return True
        if not self._has_timeout and not connection.connection.autocommit:
            _run(connection, set_timeout)
            self._has_timeout = True
        before = list[str]()
        after = list[str]()
        undo = list[str]()
        if self._has_committed and is_in_transaction(connection) and not _CONTROLS.match(statement):
            before = ["SAVEPOINT af_lock_wait", set_timeout]
            after = ["RELEASE af_lock_wait"]
            undo = ["ROLLBACK TO af_lock_wait", *after]
        elif self._has_committed and _CHANGES_TABLES.match(statement):
            before = ["BEGIN", set_timeout]
            after = ["COMMIT"]
            undo = ["ROLLBACK"]
        elif self._has_committed:  # a concurrent index blocks nobody, and a timeout would leave it invalid
            send()
            return True
        _run(connection, *before)
        try:
            send()
        except connection.dialect.loaded_dbapi.Error as error:
            state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
            if state in _BLOCKED and not undo:
                connection.connection.rollback()
            elif state in _BLOCKED or "BEGIN" in before:
                _run(connection, *undo)
            if state in _BLOCKED:
                return False
            if state != _NEEDS_AUTOCOMMIT or "BEGIN" not in before:
                raise
            send()
        else:
            _run(connection, *after)
        return True

    def _try_on_mysql(self, connection: Connection, statement: str, send: Callable[[], None]) -> bool:
        self._has_committed = True
        if self._has_own_timeout or _HANDLES_ERRORS.search(statement) or not _CHANGES_TABLES.match(statement):
            send()
            return True
        _run(connection, "SET @af_lock_wait = @@lock_wait_timeout, SESSION lock_wait_timeout = 1")
        try:
            send()
        except connection.dialect.loaded_dbapi.Error as error:
            if mysql.read_error_number(error) != mysql.LOCK_WAIT_TIMEOUT:
                raise
            return False
        finally:
            _run(connection, "SET SESSION lock_wait_timeout = @af_lock_wait")
        return True

    def _back_off(self, connection: Connection, statement: str, began_s: float) -> None:
        """Wait before the statement is retried, or end the run."""
        took_s = time.monotonic() - began_s
        blockers = _describe_blockers(connection, statement)
        self._timeout_ms = VACUUM_TIMEOUT_MS if "autovacuum" in blockers else LOCK_TIMEOUT_MS
        problem = f"the migration's `{' '.join(statement.split())[:120]}` is blocked by {blockers}"
        limit = f"{self._section}.migration-lock-wait"
        failure = BlockedMigrationError(
            f"{problem}. Run `af migrate` when that transaction has ended, or raise {limit} ({self._limit_s:g} s)"
        )
        if self._waited_s >= self._limit_s or self.is_cancelled.is_set():
            self._failure = failure
            raise failure
        if time.monotonic() - self._logged_s >= LOG_AGAIN_S:
            self._logged_s = time.monotonic()
            _logger.warning("%s. Trying again for up to %.0f s (%s)", problem, self._limit_s - self._waited_s, limit)
        # The application gets more time with its tables than the attempt has taken from it.
        backoff_s = min(
            max(BACKOFF_S_MIN, min(self._waited_s, BACKOFF_S_MAX), 2 * took_s), self._limit_s - self._waited_s
        )
        self._waited_s += took_s + backoff_s
        if not self._has_committed:
            self._failure = failure
            self.restart_in_s = backoff_s
            raise failure
        if connection.dialect.is_async:
            await_only(asyncio.sleep(backoff_s))
        else:
            self.is_cancelled.wait(backoff_s)


def _intercept(method: str, cursor: object, statement: str, *others: Any) -> bool:
    """Send a statement in place of SQLAlchemy, if its connection is watched. The last argument is its context."""
    connection = getattr(others[-1], "root_connection", None)
    if connection is None or (waits := vars(connection).get(_WAITS)) is None:
        return False
    waits.execute(connection, statement, partial(getattr(connection.dialect, method), cursor, statement, *others))
    return True


def _describe_blockers(connection: Connection, statement: str) -> str:
    """Name the oldest transactions that use a table of a statement, or else any table."""
    if connection.dialect.name == "postgresql":
        holders = _run(connection, "SELECT pg_stat_clear_snapshot()", _POSTGRESQL_HOLDERS)
    else:
        try:
            holders = _run(connection, _MYSQL_HOLDERS)
        except connection.dialect.loaded_dbapi.Error:  # it needs the privilege PROCESS
            holders = []
    named = [holder for holder in holders if holder[0] and re.search(rf"(?i)\b{re.escape(holder[0])}\b", statement)]
    shown = ", ".join(list(dict.fromkeys(text for _, text in named or holders))[:BLOCKERS_SHOWN_MAX])
    return shown if named else f"another transaction{shown and f', probably {shown}'}"


def _run(connection: Connection, *statements: str) -> Sequence[Any]:
    """Send statements without the events of SQLAlchemy, and return the rows of the last."""
    with closing(connection.connection.cursor()) as cursor:
        for statement in statements:
            cursor.execute(statement)
        return cursor.fetchall() if statements and cursor.description else []
