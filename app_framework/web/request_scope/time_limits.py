"""The time limit for the start of a response, without a timer for each of the many requests that end at once."""

from __future__ import annotations

import asyncio
import math
import sys
import threading
from collections.abc import Callable, Coroutine
from contextvars import Context, copy_context
from typing import Any, override

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.concurrency.deadline import RECEIVED_TIMEOUT, Cleanup, Deadline

TIMER_AFTER_S = 0.1
"""The longest time for which a request runs without a timer of its own."""
CHECK_AGAIN_S = 0.05
"""The interval at which a deadline that waits for a commit is checked."""
CUT_S = 1.0
"""The longest time for which the response to a timeout waits for the databases to end the statements."""
UNWIND_S = 0.25
"""The longest time for which it then waits for the code of the request."""
RECORD_S = 5.0
"""The time in which a route that has received the timeout can record the failure, before it is cancelled anyway."""


class RequestDeadline(Deadline):
    """Stops a request: it cuts its connections, cancels its tasks, and responds even if these go on.

    Attributes:
        cancellation: cancels the task that serves the request.
        route_task: the task of its route. Behind middleware, this is another one.
        route_thread: the thread in which a dependency or the handler is running now.
        has_cancelled: whether the tasks were cancelled.
    """

    __slots__ = (
        "_at_end",
        "_closed",
        "_informed",
        "_respond",
        "_stopping",
        "_task",
        "_timer",
        "_variables",
        "cancellation",
        "has_cancelled",
        "route_task",
        "route_thread",
    )

    def __init__(self) -> None:
        super().__init__()
        self.cancellation: Cancellation | None = None
        self.route_task: asyncio.Task[Any] | None = None
        self.route_thread: threading.Thread | None = None
        self.has_cancelled = False
        self._respond: Callable[[], Coroutine[Any, Any, None]] | None = None
        self._variables: Context | None = None
        self._task: asyncio.Task[Any] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._stopping: asyncio.Task[None] | None = None
        self._closed: asyncio.Future[None] | None = None
        self._informed: asyncio.Task[Any] | None = None  # the task of the route, once it has received the timeout
        # The calls for the end of each thread, and under None those for the end of the request. Few requests have any.
        self._at_end: dict[threading.Thread | None, list[Callable[[], object]]] | None = None

    def begin(self, timeout_s: float, respond: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start the time. `respond` sends the response to a timeout, with the present context variables."""
        self.clock = asyncio.get_running_loop().time
        self.due_s = self.clock() + timeout_s
        self._respond = respond
        self._task = asyncio.current_task()
        self._variables = copy_context()

    def set_timer(self, at_least_s: float = 0.0) -> None:
        """Check the deadline when it is due."""
        if self._stopping is not None:
            return
        if self._timer is not None:
            self._timer.cancel()
        if self.cancellation is not None and not self.is_lifted and self.due_s < math.inf:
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
            self.cancellation.request()
            if self.has_expired and self._task is not None:  # directly behind the cancellation, which is scheduled too
                asyncio.get_running_loop().call_soon(self._inform, self._task, context=Context())

    def fail_route(self) -> None:
        """Note that the route has ended with an error. If it has received the timeout, its middleware gets it now."""
        self.route_task = None
        if self._informed is not None and self._informed is not self._task:
            self.cancel_tasks()

    @override
    def note_receipt(self) -> None:
        super().note_receipt()
        if self.is_on_own_loop() and asyncio.current_task() is (self.route_task or self._task):
            self._informed = asyncio.current_task()

    @override
    def is_route(self, runner: object) -> bool:
        return runner is self.route_task or runner is self.route_thread or runner is self._task

    @override
    def is_on_own_loop(self) -> bool:
        task = self._task
        return task is not None and task.get_loop() is asyncio._get_running_loop()

    @override
    def call_at_thread_end(self, call: Callable[[], object]) -> None:
        self._call_at_end(threading.current_thread(), call)

    def call_at_close(self, call: Callable[[], object]) -> None:
        """Make a call on the event loop when the code of the request has ended."""
        if self._task is not None:
            self._call_at_end(None, call)

    def run_in_route[T](self, function: Callable[..., T], arguments: tuple[Any, ...], options: dict[str, Any]) -> T:
        """Call a dependency or the handler in the current thread."""
        thread = self.route_thread = threading.current_thread()
        try:
            return function(*arguments, **options)
        finally:
            self.route_thread = None
            self._make_calls(thread)

    def close(self) -> None:
        """Note that the code of the request has ended. Call this before leaving `cancellation`."""
        if not self.lift() and self._stopping is None:  # a commit that came too late has let it expire
            self._stop(*self.expire() or ([], []))
        if self._timer is not None:
            self._timer.cancel()
        if self._closed is not None:
            self._closed.set_result(None)
            self._informed = None
        self.cancellation = self.route_task = self._task = self._timer = self._respond = self._variables = None
        if self._at_end is not None:
            self._make_calls(None)

    async def wait_for_response(self) -> None:
        """Wait until the response to the timeout is sent."""
        if self._stopping is not None:
            await self._stopping

    def _call_at_end(self, thread: threading.Thread | None, call: Callable[[], object]) -> None:
        with self._lock:
            if self._at_end is None:
                self._at_end = {}
            self._at_end.setdefault(thread, []).append(call)

    def _make_calls(self, thread: threading.Thread | None) -> None:
        if self._at_end is not None:
            for call in self._at_end.pop(thread, ()):
                call()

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
        self._variables.run(RECEIVED_TIMEOUT.set, self)  # exception handlers run there
        guard_own_engines()  # a handler may have imported SQLAlchemy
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
        self._interrupt()
        closing = [_cleanups.start(close(), "rollback") for close in closers]
        await asyncio.wait([closed, *closing], timeout=UNWIND_S)
        await respond()

    def _interrupt(self) -> None:
        """Give the timeout to the route exactly once. Another cancellation would end its record of the failure.

        Middleware is cancelled later, because anyio passes that on at each `await`, and not at all to a thread.
        """
        task = self.route_task or self._task
        if task is None:
            return
        if task is self._task and task is not self._informed:
            self.cancel_tasks()
            return
        if task is not self._informed:
            self._informed = task
            task.cancel()
            self._inform(task)
        self._timer = asyncio.get_running_loop().call_later(RECORD_S, self._cancel_all, context=Context())

    def _cancel_all(self) -> None:
        self.cancel_tasks()
        if self.route_task is not None and self.route_task is not self._task:
            self.route_task.cancel()

    def _inform(self, task: asyncio.Task[Any]) -> None:
        """Let a cancelled task record the failure, also in the tasks and threads that it starts from now on."""
        if not task.done():
            task.get_context().run(RECEIVED_TIMEOUT.set, self)


class Cancellation:
    """A block that can be cancelled, and then raises `TimeoutError`. `asyncio.timeout` takes three times as long."""

    __slots__ = ("_cancellations_before", "_has_cancelled", "_pending", "_task")

    def __enter__(self) -> Cancellation:
        task = asyncio.current_task()
        assert task is not None
        self._task = task
        self._cancellations_before = task.cancelling()
        self._pending: asyncio.Handle | None = None
        self._has_cancelled = False
        return self

    def request(self) -> None:
        """Cancel the block in the next step of the event loop, unless it has ended by then. Call this only once."""
        self._pending = self._task.get_loop().call_soon(self._cancel)

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if self._pending is None:
            return
        self._pending.cancel()
        is_only_cause = self._has_cancelled and self._task.uncancel() <= self._cancellations_before
        if is_only_cause and isinstance(error, asyncio.CancelledError):
            raise TimeoutError from error

    def _cancel(self) -> None:
        self._has_cancelled = True
        self._task.cancel()


_cleanups = BackgroundTasks("a request after its deadline")


def guard_own_engines() -> None:
    """Let the application's own engines follow the deadlines, if it uses SQLAlchemy 2."""
    version = getattr(sys.modules.get("sqlalchemy"), "__version__", None)
    if version is not None and not version.startswith("1."):
        from app_framework.sql import own_engines

        own_engines.guard_own_engines()


class TimeLimits:
    """Sets the timers of the requests that are still pending after a moment. One timer waits for that moment.

    Args:
        timeout_s: the time from the arrival of a request until its response must have begun; 0 for no limit.
    """

    def __init__(self, timeout_s: float) -> None:
        guard_own_engines()
        self._timeout_s = timeout_s or math.inf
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
