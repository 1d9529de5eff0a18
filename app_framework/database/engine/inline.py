"""Jobs that run immediately in the calling thread, for programs with one thread and a virtual clock.

No job is interrupted or times out, so every run of such a program has the same result.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING

from app_framework.database.engine.query_pool import PendingResult, QueryPool
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework._internal.concurrency.tenants import Tenant
    from app_framework.database.engine.duckdb import Cursor


class InlinePool(QueryPool):
    """Runs each job before `submit` returns, instead of in a thread."""

    def submit[T](
        self, job: Callable[[Cursor], T], timeout_s: float, *, own_cursor: bool = False, tenant: Tenant | None = None
    ) -> PendingResult[T]:
        """Run the job now.

        Args:
            job: a function of a cursor.
            timeout_s: ignored.
            own_cursor: whether the job keeps the cursor.
            tenant: ignored, because no job waits.
        """
        if self._closed:
            raise ServiceUnavailableError("The database is closed.")
        pending: PendingResult[T] = DoneResult(timeout_s)
        pending.future = Future()
        try:
            pending.future.set_result(self._done(job, own_cursor=own_cursor))
        except Exception as error:
            pending.future.set_exception(error)
        return pending

    def limit_s(self, timeout_s: float) -> float:
        """Return infinity, because there is no limit."""
        return math.inf

    def _done[T](self, job: Callable[[Cursor], T], *, own_cursor: bool) -> T:
        # A job may start another one while it uses its cursor, so each running job has a cursor of its own.
        idle = self._idle
        cursor = self._engine.cursor() if own_cursor or not idle else idle.pop()
        try:
            return job(cursor)
        except BaseException:
            if own_cursor:
                cursor.close()
            raise
        finally:
            if not own_cursor:
                if cursor.is_clean:
                    idle.append(cursor)
                else:
                    cursor.close()

    @property
    def _idle(self) -> list[Cursor]:
        if not hasattr(self._local, "idle"):
            self._local.idle = []
        idle: list[Cursor] = self._local.idle
        return idle


class DoneResult[T](PendingResult[T]):
    """The result of a completed job, which needs no time, lock or thread."""

    def __init__(self, timeout_s: float) -> None:
        self.timeout_s = timeout_s

    def stop(self) -> None:
        """Do nothing, because the job is complete."""

    def cancel(self) -> None:
        """Do nothing, because the job is complete."""

    def result(self) -> T:
        """Return the result."""
        return self.future.result()

    async def wait(self) -> T:
        """Return the result after other tasks of the event loop have run, as if a thread had done the job."""
        await asyncio.sleep(0)
        return self.future.result()
