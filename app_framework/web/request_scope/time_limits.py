"""The time limit for the start of a response, without a timer for each of the many requests that end at once."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextvars import Context, copy_context
from typing import Any

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.concurrency.deadline import Cleanup, Deadline

TIMER_AFTER_S = 0.1
"""The longest time for which a request runs without a timer of its own."""
CHECK_AGAIN_S = 0.05
"""The interval at which a deadline that waits for a commit is checked."""
CUT_S = 1.0
"""The longest time for which the response to a timeout waits for the databases to end the statements."""
UNWIND_S = 0.25
"""The longest time for which it then waits for the code of the request."""


class RequestDeadline(Deadline):
    """Stops a request: it cuts its connections, cancels its tasks, and responds even if these go on.

    Attributes:
        cancellation: cancels the task that serves the request.
        route_task: the task of its route. Behind middleware, this is another one.
        has_cancelled: whether the tasks were cancelled.
    """

    __slots__ = (
        "_closed",
        "_respond",
        "_stopping",
        "_task",
        "_timer",
        "_variables",
        "cancellation",
        "has_cancelled",
        "route_task",
    )

    def __init__(self) -> None:
        super().__init__()
        self.cancellation: asyncio.Timeout | None = None
        self.route_task: asyncio.Task[Any] | None = None
        self.has_cancelled = False
        self._respond: Callable[[], Coroutine[Any, Any, None]] | None = None
        self._variables: Context | None = None
        self._task: asyncio.Task[Any] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._stopping: asyncio.Task[None] | None = None
        self._closed: asyncio.Future[None] | None = None

    def begin(self, timeout_s: float, respond: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start the time. `respond` sends the response to a timeout, with the present context variables."""
        self.clock = asyncio.get_running_loop().time
        self.due_s = self.clock() + timeout_s
        self._respond = respond
        self._task = asyncio.current_task()
        self._variables = copy_context()

    def set_timer(self, at_least_s: float = 0.0) -> None:
        """Check the deadline when it is due."""
        if self._timer is not None:
            self._timer.cancel()
        if self.cancellation is not None and not self.is_lifted and self._stopping is None:
            delay_s = max(self.remaining_s, at_least_s)
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._check, context=Context())

    def extend(self, seconds: float) -> None:
        """Give the request at least some more time from now on."""
        self.due_s = max(self.due_s, self.clock() + seconds)

    def expire_now(self) -> None:
        """Stop the request as if its time were over."""
        self.due_s = min(self.due_s, self.clock())
        self.set_timer()

    def cancel_tasks(self) -> None:
        """Cancel the request, unless it has ended."""
        if self.cancellation is not None and not self.has_cancelled:
            self.has_cancelled = True
            self.cancellation.reschedule(0)

    def close(self) -> None:
        """Note that the code of the request has ended. Call this before leaving `cancellation`."""
        if not self.lift() and self._stopping is None:  # a commit that came too late has let it expire
            self._stop(*self.expire() or ([], []))
        if self._timer is not None:
            self._timer.cancel()
        if self._closed is not None:
            self._closed.set_result(None)
        self.cancellation = self.route_task = self._task = self._timer = self._respond = self._variables = None

    async def wait_for_response(self) -> None:
        """Wait until the response to the timeout is sent."""
        if self._stopping is not None:
            await self._stopping

    def _check(self) -> None:
        expired = None if self.remaining_s else self.expire()
        if expired is not None:
            self._stop(*expired)
        else:  # it was extended, the timer was early, or a commit is running
            self.set_timer(0.001 if self.remaining_s else CHECK_AGAIN_S)

    def _stop(self, cuts: list[Coroutine[Any, Any, None]], closers: list[Cleanup]) -> None:
        assert self._respond is not None
        assert self._variables is not None
        loop = asyncio.get_running_loop()
        self._closed = loop.create_future()
        cutting = [_cleanups.start(cut, "cut of a connection", self._variables.copy()) for cut in cuts]
        work = self._finish(cutting, closers, self._closed, self._respond)
        self._stopping = loop.create_task(work, name="timeout of a request", context=self._variables)

    async def _finish(
        self,
        cutting: list[asyncio.Task[None]],
        closers: list[Cleanup],
        closed: asyncio.Future[None],
        respond: Callable[[], Coroutine[Any, Any, None]],
    ) -> None:
        if cutting:  # first, because a cancelled task may close its connection and leave its statement running
            await asyncio.wait(cutting, timeout=CUT_S)
        self.cancel_tasks()
        # Behind middleware, anyio would hold back the cancellation while the handler's thread is running.
        if self.route_task is not None and self.route_task is not self._task:
            self.route_task.cancel()
        closing = [_cleanups.start(close(), "rollback") for close in closers]
        await asyncio.wait([closed, *closing], timeout=UNWIND_S)
        await respond()


_cleanups = BackgroundTasks("a request after its deadline")


class TimeLimits:
    """Sets the timers of the requests that are still pending after a moment. One timer waits for that moment.

    Args:
        timeout_s: the time from the arrival of a request until its response must have begun.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._loop: asyncio.AbstractEventLoop | None = None
        self._without_timer: set[RequestDeadline] = set()
        self._is_waiting = False

    def begin(self, deadline: RequestDeadline, respond: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start the time of a request. Call `end` before leaving its `cancellation`."""
        loop = asyncio.get_running_loop()
        deadline.begin(self._timeout_s, respond)
        self._loop = self._loop or loop
        if loop is not self._loop:  # Starlette's test client starts a loop for each request
            deadline.set_timer()
            return
        self._without_timer.add(deadline)
        if not self._is_waiting:
            self._is_waiting = True
            loop.call_later(min(self._timeout_s, TIMER_AFTER_S), self._set_timers, context=Context())

    def end(self, deadline: RequestDeadline) -> None:
        """Forget a request whose code has ended."""
        self._without_timer.discard(deadline)
        deadline.close()

    def _set_timers(self) -> None:
        waiting, self._without_timer = self._without_timer, set()
        self._is_waiting = False
        for deadline in waiting:
            deadline.set_timer()
