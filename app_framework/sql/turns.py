"""The turn of a transaction or block. Savepoints can only be nested, so its blocks run one after the other.

The open block may itself wait for a task whose block waits to begin. The waiting block therefore raises a
`TransactionError` when the transaction has been idle for `sql.pool-timeout`, or for 10 s before it has used a database.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Callable

from app_framework.sql.waiting import spare_thread

_lock = threading.Lock()


class Turn:
    """A lock for tasks and threads together, which they get in the order of their arrival."""

    __slots__ = ("_is_closed", "_is_taken", "_waiting")

    def __init__(self) -> None:
        self._is_taken = self._is_closed = False
        self._waiting: list[concurrent.futures.Future[bool]] = []

    async def take(self, limit_wait: Callable[[], float], *, is_first: bool = False) -> bool:
        """Wait for the turn. False if it was closed. Without an event loop, this blocks instead of suspending.

        Args:
            limit_wait: returns the seconds to wait until it is called again, or raises an error.
            is_first: whether to go before those that are waiting.
        """
        with _lock:
            if self._is_closed or not self._is_taken:
                self._is_taken = True
                return not self._is_closed
            given: concurrent.futures.Future[bool] = concurrent.futures.Future()
            self._waiting.insert(0 if is_first else len(self._waiting), given)
        try:
            await _wait(given, limit_wait)
        except BaseException:
            with _lock:
                was_given = given not in self._waiting
                if not was_given:
                    self._waiting.remove(given)
            if was_given:
                self.release()
            raise
        return given.result()

    def release(self) -> None:
        """Pass the turn on."""
        with _lock:
            self._is_taken = bool(self._waiting)
            if self._waiting:
                self._waiting.pop(0).set_result(True)

    def close(self) -> None:
        """Reject all waiters, now and later."""
        with _lock:
            self._is_closed = True
            while self._waiting:
                self._waiting.pop(0).set_result(False)


async def _wait(given: concurrent.futures.Future[bool], limit_wait: Callable[[], float]) -> None:
    on_loop = asyncio.wrap_future(given) if asyncio._get_running_loop() is not None else None
    while not given.done():
        if on_loop is not None:
            await asyncio.wait([on_loop], timeout=limit_wait())
        else:
            with spare_thread():
                concurrent.futures.wait([given], timeout=limit_wait())
