"""Moves the connections of a database to the new primary after a switchover.

A former primary keeps serving reads, so no error tells a pool to leave it. Connections therefore check the role of
their server, and those to a read-only one are soon opened again, wherever the address leads by then.
"""

from __future__ import annotations

import math
import socket
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from logging import getLogger
from typing import Any

from sqlalchemy import URL, Dialect, Engine, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import DisconnectionError
from sqlalchemy.pool import ConnectionPoolEntry

from app_framework.sql.dialects import mysql
from app_framework.sql.dialects.postgresql_address import LOST_SERVER, SERVER_CHOICE, has_open_choice
from app_framework.sql.dialects.sqlite import READ_ONLY
from app_framework.sql.errors import ReadOnlyDatabaseError

_logger = getLogger("app_framework.sql.switchover")  # the name that users configure

CHECK_EVERY_S = 1.0
READ_ONLY_AGE_S_MAX = 30.0
"""The longest life of a connection to a read-only server. It grows to this, because a replica may be intended."""
CONNECTION_AGE_S_MAX = 600
"""The longest life of any connection, for an address that has moved while its former server is unchanged."""

_ROLE_QUERIES = {
    "postgresql": "SHOW transaction_read_only",
    **dict.fromkeys(mysql.SYSTEMS, "SELECT @@global.read_only, @@global.innodb_read_only"),
}
_READ_ONLY_TRANSACTION = "25006"
_MYSQL_FORBIDDEN_BY_OPTION = 1290
_MYSQL_READ_ONLY_MODE = 1836
_SOCKET_OPTIONS = {
    "TCP_KEEPIDLE": "keepalives_idle",
    "TCP_KEEPALIVE": "keepalives_idle",  # its name on macOS
    "TCP_KEEPINTVL": "keepalives_interval",
    "TCP_KEEPCNT": "keepalives_count",
    "TCP_USER_TIMEOUT": "tcp_user_timeout",
}
_LAST_CHECK = "app_framework.role"


@dataclass(frozen=True, slots=True)
class _Check:
    is_read_only: bool
    time_s: float


class ServerRole:
    """The role of the server behind an address, as the engines of one database have last seen it.

    Attributes:
        is_read_only: whether it accepts no writes.
    """

    def __init__(self, section: str, url: URL) -> None:
        self.is_read_only = False
        self._section = section
        self._url = url
        self._wants_standby = url.query.get(SERVER_CHOICE) in ("standby", "prefer-standby", "read-only")
        self._was_writable = self._has_refused = False
        self._changed_s = self._doubted_s = -math.inf  # checks before the latter are outdated

    @property
    def has_lost_primary(self) -> bool:
        """Whether writes are refused that were possible before."""
        return self._was_writable and self._has_refused

    def watch(self, engine: Engine) -> None:
        """Keep the connections of an engine on the primary."""
        if engine.dialect.name not in _ROLE_QUERIES:
            return
        if engine.dialect.driver == "psycopg":
            event.listen(engine, "checkout", _restore_access_mode)
        elif engine.dialect.driver == "asyncpg":
            event.listen(engine, "connect", _enable_keepalives)
        if has_open_choice(self._url):
            event.listen(engine, "do_connect", _connect_to_primary)
        if not self._wants_standby:
            event.listen(engine, "checkout", self._check_connection)
            event.listen(engine, "handle_error", self._recognize_refusal)

    def _check_connection(self, connection: Any, entry: ConnectionPoolEntry, _: object) -> None:
        last: _Check | None = entry.info.get(_LAST_CHECK)
        if last is not None and self._is_current(last):
            return
        is_read_only = (last is not None and last.is_read_only) or self._query_role(connection)
        if is_read_only and last is not None:
            raise DisconnectionError("the server is read-only")  # the pool opens another connection
        self._note_role(is_read_only=is_read_only)
        entry.info[_LAST_CHECK] = _Check(is_read_only, time.monotonic())

    def _is_current(self, check: _Check) -> bool:
        lasts_s = min((check.time_s - self._changed_s) / 4, READ_ONLY_AGE_S_MAX) if check.is_read_only else 0
        return check.time_s > self._doubted_s and time.monotonic() - check.time_s < max(lasts_s, CHECK_EVERY_S)

    def _query_role(self, connection: Any) -> bool:
        flags: Sequence[object] = ()
        # Other servers speak these protocols without having the setting. A lost connection fails with the rollback.
        with suppress(Exception), closing(connection.cursor()) as cursor:
            cursor.execute(_ROLE_QUERIES[self._url.get_backend_name()])
            (flags,) = cursor.fetchall()
        connection.rollback()
        return any(flag not in (0, "off", b"off", "OFF") for flag in flags)

    def _note_role(self, *, is_read_only: bool) -> None:
        if is_read_only != self.is_read_only:
            self.is_read_only = is_read_only
            self._changed_s = self._doubted_s = time.monotonic()
        if not is_read_only:
            if self._has_refused:
                _logger.info("the database of `%s` accepts writes again", self._section)
            self._was_writable = True
            self._has_refused = False

    def _recognize_refusal(self, context: ExceptionContext) -> ReadOnlyDatabaseError | None:
        connection = context.connection
        error = context.original_exception
        if connection is None or connection.invalidated or connection.get_execution_options().get(READ_ONLY):
            return None
        if connection.dialect.name in mysql.SYSTEMS:
            number = mysql.read_error_number(error)
            if number != _MYSQL_READ_ONLY_MODE and not (number == _MYSQL_FORBIDDEN_BY_OPTION and "-only" in str(error)):
                return None
        elif getattr(error, "sqlstate", None) != _READ_ONLY_TRANSACTION:
            return None
        elif not (self.is_read_only or _reports_read_only(connection.connection.driver_connection)):
            self._doubted_s = time.monotonic()
            return None  # the code itself may have made its transaction read-only
        self._note_role(is_read_only=True)
        if self._was_writable and not self._has_refused:
            text = "the database of `%s` has become read-only. Writes go on as soon as %s.url leads to a primary"
            _logger.warning(text, self._section, self._section)
        self._has_refused, self._doubted_s = True, time.monotonic()
        return ReadOnlyDatabaseError(self._section, error)


def _reports_read_only(driver: Any) -> bool:
    """Return whether the server was fenced since the last check. PostgreSQL 14 and later announce that."""
    name = "default_transaction_read_only"
    if hasattr(driver, "get_settings"):
        return getattr(driver.get_settings(), name, None) == "on"
    return bool(driver.info.parameter_status(name) == "on")


def _restore_access_mode(connection: Any, entry: ConnectionPoolEntry, _: object) -> None:
    """Undo SQLAlchemy's reset after a read-only transaction.

    It lets psycopg begin with READ WRITE, which fails on a standby, and passes the fence of a former primary.
    """
    driver: Any = entry.driver_connection
    if driver.read_only is False:
        connection.set_read_only(None)


def _enable_keepalives(_: object, entry: ConnectionPoolEntry) -> None:
    """Let asyncpg notice a server that is gone without a word, as libpq does. It has no setting for that."""
    driver: Any = entry.driver_connection
    with suppress(AttributeError, OSError):  # such as a Unix socket
        channel = driver._transport.get_extra_info("socket")  # noqa: SLF001
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, parameter in _SOCKET_OPTIONS.items():
            if hasattr(socket, option):
                channel.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), LOST_SERVER[parameter])


def _connect_to_primary(dialect: Dialect, _: object, arguments: list[Any], named: dict[str, Any]) -> Any:
    """Return a connection to the primary among several hosts. After None, SQLAlchemy takes any, which serves reads."""
    with suppress(Exception):
        return dialect.connect(*arguments, **{**named, SERVER_CHOICE: "read-write"})
    return None
