"""The time limit for the begin of an answer, without a timer for each of the many requests that end at once."""

from __future__ import annotations

import asyncio
from contextvars import Context
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.web.serving.request_context import RequestContext

TIMER_AFTER_S = 0.1
"""The longest time for which a request runs without a timer of its own."""


class TimeLimits:
    """Sets the timers of the requests that are still unanswered after a moment. One timer waits for that moment.

    Args:
        timeout_s: the time from the arrival of a request until its answer must have begun.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._loop: asyncio.AbstractEventLoop | None = None
        self._without_timer: dict[RequestContext, asyncio.Timeout] = {}
        self._is_waiting = False

    def begin(self, request: RequestContext, deadline: asyncio.Timeout) -> None:
        """Start the time of a request. Call `end` before leaving `deadline`."""
        loop = asyncio.get_running_loop()
        request.due_s = loop.time() + self._timeout_s
        self._loop = self._loop or loop
        if loop is not self._loop:  # Starlette's test client starts a loop for each request
            deadline.reschedule(request.due_s)
            return
        self._without_timer[request] = deadline
        if not self._is_waiting:
            self._is_waiting = True
            loop.call_later(min(self._timeout_s, TIMER_AFTER_S), self._set_timers, context=Context())

    def end(self, request: RequestContext) -> None:
        """Forget a request."""
        self._without_timer.pop(request, None)

    def _set_timers(self) -> None:
        waiting, self._without_timer, self._is_waiting = self._without_timer, {}, False
        for request, deadline in waiting.items():
            if not request.status and deadline.when() is None:  # else it was answered, extended or ended
                deadline.reschedule(request.due_s)
