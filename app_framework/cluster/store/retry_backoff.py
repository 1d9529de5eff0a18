"""Time limit and delays of a call that is tried several times."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable

from app_framework._internal.backoff import backoff
from app_framework.cluster.errors import NoAnswerError, NoQuorumError, NotSentError

ATTEMPT_S = 1.0
NOT_SENT_WAIT_S = 0.5
"""Time for which a call waits for a receiver. A leader that stops hands over in 40 ms, an election takes seconds."""
FIRST_BACKOFF_S = 0.002
LONGEST_BACKOFF_S = 0.2


class RetryBackoff:
    """The time limit of a call, and the growing delays between its attempts.

    Args:
        timeout_s: the time for all attempts together.
        timeout_reason: the reason for a refusal if no response came. The last failure is added to it.
    """

    def __init__(self, timeout_s: float, timeout_reason: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._timeout_s = timeout_s
        self._timeout_reason = timeout_reason
        self._began_s = self._loop.time()
        self._delays = backoff(FIRST_BACKOFF_S, LONGEST_BACKOFF_S)

    @property
    def attempt_s(self) -> float:
        """The time limit of the next attempt."""
        return min(ATTEMPT_S, max(0.001, self._began_s + self._timeout_s - self._loop.time()))

    async def retry[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Retry a call that may be done twice until it succeeds, is refused, or the time is over."""
        while True:
            try:
                return await call()
            except NoAnswerError as error:
                await self.wait(NoQuorumError(f"{self._timeout_reason}: {error}"))
            except NotSentError as error:
                await self.wait(error, NOT_SENT_WAIT_S)

    async def wait(self, failure: Exception, limit_s: float | None = None) -> None:
        """Wait before the next attempt, longer each time.

        Args:
            failure: the error to raise when the time is over.
            limit_s: a shorter limit, for failures that do not justify waiting for the whole time.
        """
        wait_s = next(self._delays) * (0.5 + secrets.randbelow(1000) / 1000)
        limit_s = self._timeout_s if limit_s is None else min(limit_s, self._timeout_s)
        if self._loop.time() + wait_s > self._began_s + limit_s:
            raise failure
        await asyncio.sleep(wait_s)
