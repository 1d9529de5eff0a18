"""Keeps one attempt within its timeout and the connection budget, also if it runs in a thread.

A thread cannot be cancelled, so its late success counts. After ten times the timeout, the attempt fails and its
connections are cut. Liveness fails when 32 threads are overdue. The wait for a connection does not count as its time.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from sqlalchemy.pool import PoolProxiedConnection
from sqlalchemy.util import await_only

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework._internal.concurrency.job_exits import contain_exit
from app_framework.outbox.limits import SharedLimits
from app_framework.sql.connection_guard import GUARD
from app_framework.sql.errors import TransactionError
from app_framework.sql.interruption import cut_connection

OVERDUE_FACTOR = 10
"""A thread cannot be cancelled, and a retry beside it would repeat its effects. So it gets this many timeouts."""
RENEW_S = 0.25


class Attempt:
    """The limits of one attempt. It is the `ConnectionGuard` of the listener's code.

    Args:
        name: the target.
        timeout_s: the time limit, without the wait for a place in the budget.
        limits: the limits of the process.
        keep_claim: called again and again during that wait.
        on_overdue: called when the time is over while the listener's thread is running.
    """

    def __init__(
        self,
        name: str,
        timeout_s: float,
        limits: SharedLimits,
        keep_claim: Callable[[], Awaitable[None]],
        on_overdue: Callable[[], None],
    ) -> None:
        self._name = name
        self._timeout_s = timeout_s
        self._limits = limits
        self._keep_claim = keep_claim
        self._on_overdue = on_overdue
        self._loop = asyncio.get_running_loop()
        self._variables = contextvars.copy_context()  # without the listener's transaction and this guard
        self._deadline = asyncio.timeout(None)
        self._place: asyncio.Future[None] | None = None
        self._waiting: asyncio.Task[None] | None = None
        self._thread_ended: asyncio.Future[None] | None = None
        self._connections: list[PoolProxiedConnection] = []
        self._is_admitted = self._is_overdue = self._is_abandoned = False

    @property
    def has_running_thread(self) -> bool:
        """True while the listener's thread runs, also after the attempt was cancelled."""
        return self._thread_ended is not None and not self._thread_ended.done()

    async def run(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Do the work of the attempt, in a task of its own.

        Raises:
            TimeoutError: when it takes too long.
        """
        GUARD.set(self)
        self._timer = self._loop.call_later(self._timeout_s, self._expire)
        try:
            async with self._deadline:
                await contain_exit(work())
        except Exception:
            if not self._deadline.expired():
                raise
            limit = f"{OVERDUE_FACTOR} times {self._timeout_s:g}" if self._is_overdue else f"{self._timeout_s:g}"
            raise TimeoutError(f"it took longer than {limit} s (`timeout`, or messaging.durable.timeout)") from None
        finally:
            self.skip_budget()  # for tasks that outlive the attempt
            self._timer.cancel()
            if self._waiting is not None:
                self._waiting.cancel()
            if self._place is not None:
                self._limits.connections.release(self._name, self._place)

    def skip_budget(self) -> None:
        """Let further statements run without a place, because the slow part is over."""
        self._is_admitted = True

    async def call_in_thread(self, call: Callable[[], Any]) -> Any:
        """Call a listener without `async`. If the attempt is cancelled, the thread goes on without any database."""
        outcome: concurrent.futures.Future[Any] = concurrent.futures.Future()
        ended = self._thread_ended = self._loop.create_future()

        def run() -> None:
            try:
                outcome.set_result(call())
            except BaseException as error:
                outcome.set_exception(error)
            with suppress(RuntimeError):  # the event loop is closed
                self._loop.call_soon_threadsafe(ended.set_result, None)

        DaemonThread(partial(contextvars.copy_context().run, run), f"listener {self._name}").start()
        try:
            await asyncio.shield(ended)
        except asyncio.CancelledError:
            self._is_abandoned = True
            await asyncio.gather(
                *(cut_connection(connection, self._describe_end()) for connection in self._connections)
            )
            raise
        return outcome.result()

    def admit(self, *, is_async: bool) -> None:
        """Wait for a place in the budget."""
        if not self._is_admitted:
            running = asyncio._get_running_loop()
            if running is not self._loop:
                asyncio.run_coroutine_threadsafe(self._join_budget(), self._loop).result()
            elif is_async:  # a blocking call on the event loop cannot wait for other tasks
                await_only(self._join_budget())
        if self._is_abandoned:
            raise TransactionError(self._describe_end())

    def watch(self, connection: PoolProxiedConnection) -> None:
        """Remember a connection, to cut it if the thread hangs."""
        self._connections = [*(watched for watched in self._connections if watched.is_valid), connection]

    def _describe_end(self) -> str:
        return f"this attempt of {self._name!r} was given up, so it cannot use a database"

    async def _join_budget(self) -> None:
        if self._place is None and not self._is_admitted:
            self._place = self._limits.connections.request(self._name)
            if not self._place.done():
                self._waiting = self._loop.create_task(self._wait_for(self._place), context=self._variables)
        if self._waiting is not None:
            await asyncio.wait([self._waiting])
        self._is_admitted = True

    async def _wait_for(self, place: asyncio.Future[None]) -> None:
        left_s = self._timer.when() - self._loop.time()
        self._timer.cancel()
        while not place.done():
            await asyncio.wait([place], timeout=RENEW_S)
            await self._keep_claim()
        self._timer = self._loop.call_later(max(left_s, RENEW_S), self._expire)

    def _expire(self) -> None:
        if self._thread_ended is not None and not self._is_overdue:
            self._is_overdue = True
            self._timer = self._loop.call_later((OVERDUE_FACTOR - 1) * self._timeout_s, self._expire)
            self._limits.hung.add(self._name, self._thread_ended)
            self._on_overdue()
        elif not self._deadline.expired():
            self._deadline.reschedule(self._loop.time())
