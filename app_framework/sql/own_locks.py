"""Ends a statement of `Session` that waits for the `AsyncSession` of the same transaction, or the other way round.

PostgreSQL sees no deadlock there, because the connection with the lock is only idle. SQLite's dialect knows who has
its one lock, and psycopg is the only other driver with both kinds of session.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextvars import Context
from functools import partial
from itertools import permutations
from logging import getLogger
from typing import Any

from sqlalchemy import Engine

from app_framework._internal.backoff import backoff
from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.concurrency.uninterrupted import in_thread
from app_framework.sql.errors import describe_own_lock
from app_framework.sql.interruption import connect_aside, cut_connection
from app_framework.sql.savepoints import DATABASE, FollowedSession

_logger = getLogger(__name__)

OWN_LOCK_WAIT_S = 0.5
"""The time for which one session may wait for the other, whose task may be about to commit."""
_CHECKS_S_MAX = 4.0
_ACTIVE = 1
"""libpq's status of a connection whose statement is running."""
_WAITS_FOR = """
    WITH RECURSIVE blocking (pid) AS (
        SELECT unnest(pg_blocking_pids(%s)) UNION SELECT unnest(pg_blocking_pids(pid)) FROM blocking
    )
    SELECT EXISTS (SELECT FROM blocking WHERE pid = %s)
"""

_checks = BackgroundTasks("a transaction with both kinds of session")


class OwnLockWatch:
    """Checks the sessions of a transaction from time to time, until it has ended.

    Args:
        loop: the event loop of its `AsyncSession`.
        list_sessions: returns its open sessions.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, list_sessions: Callable[[], Sequence[FollowedSession]]) -> None:
        self._loop = loop
        self._list_sessions = list_sessions
        self._waiting: FollowedSession | None = None  # the session whose statement was running at the last look
        self._delays_s = backoff(OWN_LOCK_WAIT_S / 2, _CHECKS_S_MAX)
        loop.call_soon_threadsafe(self._look, context=Context())

    def _look(self) -> None:
        sessions = self._list_sessions()
        pairs = [pair for pair in permutations(sessions, 2) if _may_wait_for(*pair)]
        if pairs and pairs[0][0] is self._waiting:
            _checks.start(self._check(*pairs[0]), "check of locks")
        elif sessions:
            self._waiting = pairs[0][0] if pairs else None
            self._delays_s = backoff(OWN_LOCK_WAIT_S / 2, _CHECKS_S_MAX)
            self._loop.call_later(OWN_LOCK_WAIT_S / 2, self._look)

    async def _check(self, waiting: FollowedSession, holding: FollowedSession) -> None:
        connection = waiting.pooled
        engine = (holding if waiting.is_async else waiting).bind
        try:
            pids = _read_info(waiting).backend_pid, _read_info(holding).backend_pid
            is_blocked = await in_thread(partial(_ask_server, engine, pids), Context(), "check of locks")
        except Exception as error:  # the statement has ended meanwhile, or the server has no free connection
            _logger.debug("the locks of a transaction could not be read: %s", error)
            is_blocked = False
        if is_blocked and connection is not None and waiting.pooled is connection and _may_wait_for(waiting, holding):
            await cut_connection(connection, describe_own_lock(waiting.info[DATABASE]))
        self._loop.call_later(next(self._delays_s), self._look)


def _may_wait_for(waiting: FollowedSession, holding: FollowedSession) -> bool:
    if waiting.info[DATABASE] != holding.info[DATABASE]:
        return False
    statuses = [getattr(_read_info(session), "transaction_status", None) for session in (waiting, holding)]
    return statuses[0] == _ACTIVE and statuses[1] not in (None, _ACTIVE)


def _read_info(session: FollowedSession) -> Any:
    connection = session.pooled
    return getattr(connection.driver_connection, "info", None) if connection is not None else None


def _ask_server(engine: Any, pids: tuple[int, int]) -> bool:
    assert isinstance(engine, Engine)
    with connect_aside(engine) as cursor:
        cursor.execute(_WAITS_FOR, pids)
        return bool(cursor.fetchone()[0])
