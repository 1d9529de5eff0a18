"""The threads in which request handlers without `async` run."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from anyio import CapacityLimiter
from anyio.to_thread import current_default_thread_limiter

from app_framework.web.errors import NoThreadError


def limit_threads(threads_max: int, queue_max: int, may_refuse: Callable[[], bool]) -> CapacityLimiter:
    """Limit the threads that FastAPI uses on this event loop, and the requests that wait for one.

    Args:
        threads_max: the most threads.
        queue_max: the most requests that wait. A further one fails with `NoThreadError`.
        may_refuse: returns whether the current work is a request that can still be refused. A response that has begun
            waits for a thread as long as it takes.

    Returns:
        the limiter, which knows how many threads are in use.
    """
    limiter: Any = current_default_thread_limiter()
    kind: Any = type(limiter) if not hasattr(limiter, "queue_max") else type(limiter).__base__

    class BoundedLimiter(kind):  # type: ignore[misc]
        __slots__ = ()

        @property
        def queue_max(self) -> int:
            return queue_max

        async def acquire_on_behalf_of(self, borrower: object) -> None:
            is_full = self.available_tokens <= 0 and self.statistics().tasks_waiting >= queue_max
            if is_full and may_refuse():
                raise NoThreadError(threads_max, queue_max)
            await super().acquire_on_behalf_of(borrower)

    limiter.total_tokens = threads_max
    # anyio has one limiter for each event loop, and no way to replace it.
    limiter.__class__ = BoundedLimiter
    found: CapacityLimiter = limiter
    return found
