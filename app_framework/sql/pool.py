"""The connection pools of the framework's engines: SQLAlchemy's, behind the deadline and the `Admission`."""

from __future__ import annotations

import asyncio
import concurrent.futures
import math
import time
from contextlib import nullcontext
from functools import partial
from logging import getLogger
from typing import Any

from sqlalchemy.pool import AsyncAdaptedQueuePool, ConnectionPoolEntry, PoolProxiedConnection, QueuePool
from sqlalchemy.util import await_only
from typing_extensions import override

from app_framework._internal.concurrency.deadline import find_deadline, refuse_after_deadline
from app_framework.sql.admission import Admission, Ticket
from app_framework.sql.borrowers import BORROWER, Borrower
from app_framework.sql.connection_guard import GUARD
from app_framework.sql.dialects.asyncpg_cancellation import connect_shielded
from app_framework.sql.errors import NoFreeConnectionError, PoolDeadlockError, UnreachableDatabaseError
from app_framework.sql.interruption import connect_within_deadline
from app_framework.sql.waiting import spare_thread

_logger = getLogger(__name__)

CHECKS_PER_TIMEOUT = 20
"""The interval at which a waiting borrower checks its deadline, and the rules of admission that depend on time."""
CHECK_S_MIN = 0.01
CHECK_S_MAX = 1.0
_TICKET = "app_framework.ticket"


class ReservePool(QueuePool):
    """A pool that reserves connections for second transactions, and whose errors name the property that limits it."""

    __module__ = QueuePool.__module__  # the name of its logger, which is as quiet as SQLAlchemy's others

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._admission = Admission(self.size(), self.timeout())
        self._section = self.logging_name or "sql"

    @override
    def connect(self) -> PoolProxiedConnection:
        guard = GUARD.get()
        if guard is not None:
            guard.admit(is_async=self._is_asyncio)
        connection = connect_within_deadline(self._connect_in_turn, can_cut=True)
        if guard is not None and not self._is_asyncio:
            guard.watch(connection)
        return connection

    def _connect_in_turn(self) -> PoolProxiedConnection:
        deadline = find_deadline()
        remaining_s = math.inf if deadline is None else deadline.remaining_s
        ticket = self._admission.request(Borrower.of_running_code(), remaining_s)
        try:
            if ticket.decision is not None:
                self._wait_for(ticket.decision, ticket.timeout_s / CHECKS_PER_TIMEOUT)
        except BaseException:
            self._admission.release(ticket)
            raise
        if getattr(self._dialect, "driver", None) == "asyncpg":
            return connect_shielded(partial(self._check_out, ticket))
        return self._check_out(ticket)

    def _check_out(self, ticket: Ticket) -> PoolProxiedConnection:
        try:
            connection = super().connect()
        except BaseException as error:
            self._admission.release(ticket)
            if isinstance(error, OSError):  # asyncpg raises those of the network
                raise report_unreachable(self._section, error) from error
            raise
        assert connection.record_info is not None
        connection.record_info[_TICKET] = ticket
        connection.record_info[BORROWER] = ticket.borrower
        return connection

    def _wait_for(self, decision: concurrent.futures.Future[bool], check_s: float) -> None:
        if not decision.done():
            with nullcontext() if self._is_asyncio else spare_thread():
                self._wait_until_timeout(decision, min(max(check_s, CHECK_S_MIN), CHECK_S_MAX))
        if not decision.result():
            raise PoolDeadlockError(self._section, self.size())

    def _wait_until_timeout(self, decision: concurrent.futures.Future[bool], check_s: float) -> None:
        until_s = time.monotonic() + self.timeout()
        on_loop = asyncio.wrap_future(decision) if self._is_asyncio else None
        while not decision.done():
            wait_s = min(until_s - time.monotonic(), check_s)
            if wait_s <= 0:
                raise NoFreeConnectionError(
                    self._section, self.size(), _has_reserve=self._admission.has_free_connection
                )
            if on_loop is not None:
                await_only(asyncio.wait([on_loop], timeout=wait_s))
            else:
                concurrent.futures.wait([decision], timeout=wait_s)
            refuse_after_deadline()
            if not decision.done():
                self._admission.decide()

    @override
    def _do_return_conn(self, record: ConnectionPoolEntry) -> None:
        # Every way back leads here, unlike to the event `checkin`. The next borrower finds the connection in the queue.
        info = record.record_info or {}
        info.pop(BORROWER, None)
        ticket = info.pop(_TICKET, None)
        try:
            super()._do_return_conn(record)
        finally:
            if ticket is not None:
                self._admission.release(ticket)


class AsyncReservePool(ReservePool, AsyncAdaptedQueuePool):
    """The same for connections with `async`."""

    __module__ = QueuePool.__module__


def report_unreachable(section: str, reason: BaseException) -> UnreachableDatabaseError:
    """Log why a database cannot be reached, and return the error, which does not show that to clients."""
    _logger.warning("the database of `%s` cannot be reached: %s", section, reason)
    return UnreachableDatabaseError(section, reason)
