"""The connection pools of the framework's engines: SQLAlchemy's, behind the deadline and the `Admission`."""

from __future__ import annotations

import asyncio
import concurrent.futures
import logging
import time
from contextlib import nullcontext
from functools import partial
from typing import Any, override

from sqlalchemy.pool import AsyncAdaptedQueuePool, ConnectionPoolEntry, PoolProxiedConnection, QueuePool
from sqlalchemy.util import await_only

from app_framework._internal.concurrency.deadline import Deadline, find_deadline, refuse_after_deadline
from app_framework.sql.admission import Admission, Ticket
from app_framework.sql.borrowers import BORROWER, Borrower
from app_framework.sql.connection_guard import GUARD
from app_framework.sql.dialects.asyncpg_cancellation import connect_shielded
from app_framework.sql.errors import NoFreeConnectionError, UnreachableDatabaseError
from app_framework.sql.interruption import connect_within_deadline
from app_framework.sql.waiting import spare_thread

_logger = logging.getLogger(__name__)

CHECKS_PER_TIMEOUT = 20
"""The number of times that a waiting borrower checks its deadline, and looks for holders that are waiting too."""
CHECK_S_MIN = 0.01
CHECK_S_MAX = 1.0
_TICKET = "app_framework.ticket"


class ReservePool(QueuePool):
    """A pool whose overflow is reserved for second transactions, and whose errors name the property that limits it."""

    __module__ = QueuePool.__module__  # the name of its logger, which is as quiet as SQLAlchemy's others

    def __init__(self, creator: Any, *, max_overflow: int, **options: Any) -> None:
        super().__init__(creator, max_overflow=max_overflow, **options)
        self._admission = Admission(self.size(), max_overflow)
        self._is_async = isinstance(self, AsyncAdaptedQueuePool)
        self._driver = getattr(options.get("dialect"), "driver", None)
        self._has_reported_refusal = False
        self._section = self.logging_name or "sql"
        self._is_closed = False

    def close(self) -> None:
        """Close the idle connections, and each other one when it returns. Threads may outlive a cancelled task."""
        self._is_closed = True
        self.dispose()

    @override
    def connect(self) -> PoolProxiedConnection:
        guard = GUARD.get()
        if guard is not None:
            guard.admit(is_async=self._is_async)
        connection = connect_within_deadline(self._connect_in_turn, can_cut=True)
        if guard is not None and not self._is_async:
            guard.watch(connection)
        return connection

    def _connect_in_turn(self) -> PoolProxiedConnection:
        deadline = find_deadline()
        timeout_s = self.timeout() if deadline is None else min(self.timeout(), deadline.remaining_s)
        until_s = time.monotonic() + self.timeout()
        ticket = self._admission.request(Borrower.of_running_code(), timeout_s)
        while True:
            if ticket.decision is not None and not ticket.decision.done():
                self._wait_for(ticket, deadline, until_s, timeout_s / CHECKS_PER_TIMEOUT)
            try:
                if self._driver == "asyncpg":
                    return connect_shielded(partial(self._check_out, ticket))
                return self._check_out(ticket)
            except Exception as error:
                until_s = max(until_s, ticket.renewed_s + self.timeout())
                if ticket.is_beyond_size and time.monotonic() < until_s:
                    self._report_refusal(error)
                elif isinstance(error, OSError):  # asyncpg raises those of the network
                    raise report_unreachable(self._section, error) from error
                else:
                    raise
            ticket = self._admission.request_again(ticket)

    def _wait_for(self, ticket: Ticket, deadline: Deadline | None, until_s: float, check_s: float) -> None:
        try:
            with nullcontext() if self._is_async else spare_thread():
                self._poll(ticket, deadline, until_s, min(max(check_s, CHECK_S_MIN), CHECK_S_MAX))
        except BaseException:
            self._admission.release(ticket)
            raise
        finally:
            if deadline is not None and not deadline.has_expired:
                deadline.obstacle = ""

    def _poll(self, ticket: Ticket, deadline: Deadline | None, until_s: float, check_s: float) -> None:
        decision = ticket.decision
        assert decision is not None
        on_loop = asyncio.wrap_future(decision) if self._is_async else None
        blocked = 0  # the most so far, because the first timeout ends a deadlock for those that time out next
        while not decision.done():
            blocked = max(blocked, self._admission.count_blocked())
            shortage = partial(NoFreeConnectionError, self._section, self.size(), _blocked=blocked)
            wait_s = min(max(until_s, ticket.renewed_s + self.timeout()) - time.monotonic(), check_s)
            if wait_s <= 0:
                raise shortage()
            if deadline is not None:
                deadline.obstacle = str(shortage())
            if on_loop is not None:
                await_only(asyncio.wait([on_loop], timeout=wait_s))
            else:
                concurrent.futures.wait([decision], timeout=wait_s)
            refuse_after_deadline()

    def _check_out(self, ticket: Ticket) -> PoolProxiedConnection:
        try:
            connection = super().connect()
        except BaseException:
            self._admission.withdraw(ticket)
            raise
        assert connection.record_info is not None
        connection.record_info[_TICKET] = ticket
        connection.record_info[BORROWER] = ticket.borrower
        return connection

    def _report_refusal(self, reason: Exception) -> None:
        _logger.log(
            logging.DEBUG if self._has_reported_refusal else logging.WARNING,
            "the database of `%s` has refused a connection beyond `pool-size`, so the work waits for an ordinary one. "
            "Allow more connections there, or lower `%s.pool-reserve`: %s",
            self._section,
            self._section,
            reason,
        )
        self._has_reported_refusal = True

    @override
    def _do_return_conn(self, record: ConnectionPoolEntry) -> None:
        # Every way back leads here, unlike to the event `checkin`. The next borrower finds the connection in the queue.
        info = record.record_info or {}
        info.pop(BORROWER, None)
        ticket = info.pop(_TICKET, None)
        try:
            if self.overflow() > 0 and not self._admission.has_waiting:
                self._close_surplus(record)
            else:
                super()._do_return_conn(record)
            if self._is_closed:
                self.dispose()
        finally:
            if ticket is not None:
                self._admission.release(ticket)

    def _close_surplus(self, record: ConnectionPoolEntry) -> None:
        """Close a connection beyond `pool-size`. SQLAlchemy would keep it until nearly all others are idle."""
        try:
            record.close()
        finally:
            self._dec_overflow()


class AsyncReservePool(ReservePool, AsyncAdaptedQueuePool):
    """The same for connections with `async`."""

    __module__ = QueuePool.__module__


def report_unreachable(section: str, reason: BaseException) -> UnreachableDatabaseError:
    """Log why a database cannot be reached, and return the error, which does not show that to clients."""
    _logger.warning("the database of `%s` cannot be reached: %s", section, reason)
    return UnreachableDatabaseError(section, reason)
