"""The event loop of simulated processes. It can freeze one of them, and its order never depends on memory addresses."""

from __future__ import annotations

import asyncio
import contextvars
import itertools
import selectors
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from heapq import heappop, heappush
from time import monotonic as real_time_s
from typing import Any, override

from app_framework.errors import FrameworkError
from app_framework.testing.virtual_time import OWNER, STALLED_AFTER_S, SimulationLoop

RESPONSE_S = 0.02
"""Real seconds in which a real thread or socket that has just responded probably does so again."""
AWAITED_S = 5.0
"""Real seconds that they get while the test waits for a request or a start."""
POLL_S = 0.001


class ProcessLoop(SimulationLoop):
    """A simulation loop whose owners are processes, which can be killed between any two of their steps.

    Real threads and sockets work, too. While a response of theirs is expected, the clock is no faster than real time.

    Attributes:
        on_step: called with each task that has run a step, and its context variables.
        on_outside: called with the name of each real thread or file descriptor that takes part.
        run_in_thread: replaces `run_in_executor`, which otherwise runs its function at once.
        has_outside: whether there are real threads or sockets.
        awaited_since_s: the real times since which the test waits for requests or starts, which may need them.
    """

    _ready: deque[Any]
    _stopping: bool
    _closed: bool
    _selector: _LateSelector

    def __init__(self) -> None:
        self.on_step: Callable[[asyncio.Task[Any], contextvars.Context], None] | None = None
        self.on_outside: Callable[[str], None] = lambda name: None
        self.run_in_thread: Callable[..., asyncio.Future[Any]] | None = None
        self.has_outside = False
        self.awaited_since_s: list[float] = []
        self._wait_until_s = 0.0
        self.threads = {threading.get_ident()}
        """The ids of the threads that only run when it is their turn."""
        self._timers: list[tuple[float, int, Any]] = []
        self._numbers = itertools.count()
        self._frozen: dict[str, list[Any]] = {}
        self._failure: BaseException | None = None
        self._called = threading.Lock()
        """Released by real threads that have added a callback."""
        super().__init__()
        self.set_debug(False)
        self.get_debug = bool  # type: ignore[method-assign]  # every future asks, and this is false without a Python call

    def freeze(self, owner: str) -> None:
        """Run no callback of an owner any more, not even a `finally`."""
        self._frozen.setdefault(owner, [])

    def thaw(self) -> None:
        """Let all owners run again, so that they can release what they have."""
        frozen, self._frozen = self._frozen, {}
        self._ready.extend(handle for handles in frozen.values() for handle in handles)

    def refuse_async_test(self, work: object = None) -> None:
        """Raise an error that says how to write the test if another event loop runs, and close unused work then."""
        if asyncio._get_running_loop() not in (None, self):
            if isinstance(work, Coroutine):
                work.close()
            raise FrameworkError(
                "simulated nodes have their own event loop, so they cannot run in an `async def` test or fixture. "
                "Write it with `def`, and await coroutines with `node.run(…)`"
            )

    @override
    def run_until_complete[T](self, future: Awaitable[T]) -> T:
        self.refuse_async_test(future)
        return super().run_until_complete(future)

    @override
    def run_forever(self) -> None:
        self.refuse_async_test()
        super().run_forever()

    def abort(self, error: BaseException) -> None:
        """Raise an error where the test waits, and not in the code that runs now."""
        self._failure = self._failure or error

    def block_until(self, time_s: float) -> None:
        """Advance the clock without running anything, as a blocking call does."""
        self.now_s = max(self.now_s, time_s)

    def wait_for_real(self, future: asyncio.Future[Any]) -> None:
        """Keep the clock from jumping until the work of another thread or process is done."""
        self.real_jobs += 1
        future.add_done_callback(self._returned)

    def expect_outside(self, seconds: float) -> None:
        """Give real threads and sockets some real time to respond."""
        self.has_outside = True
        self._wait_until_s = max(self._wait_until_s, real_time_s() + seconds)

    @override
    def call_soon(self, callback: Any, *args: Any, context: Any = None) -> asyncio.Handle:  # type: ignore[override]
        if self._closed:
            raise RuntimeError("Event loop is closed")
        self._ready.append(call := _PlainHandle(self, 0.0, callback, args, context))
        return call

    @override
    def call_later(self, delay: float, callback: Any, *args: Any, context: Any = None) -> asyncio.TimerHandle:  # type: ignore[override]
        return self._add_timer(_PlainHandle(self, self.now_s + delay, callback, args, context))

    @override
    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> asyncio.TimerHandle:  # type: ignore[override]
        return self._add_timer(_PlainHandle(self, when, callback, args, context))

    def _add_timer(self, call: _PlainHandle) -> _PlainHandle:
        if self._closed:
            raise RuntimeError("Event loop is closed")
        heappush(self._timers, (call._when, next(self._numbers), call))
        return call

    @override
    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        if self.run_in_thread is None:
            return super().run_in_executor(executor, func, *args)
        return self.run_in_thread(executor, func, *args)

    @override
    def close(self) -> None:
        super().close()
        self._timers.clear()  # libraries may keep the loop, which must not keep the applications
        self._tasks_of.clear()

    def _run_once(self) -> None:
        """Run the callbacks that are due, like the method of asyncio."""
        ready = self._ready
        timers = self._timers
        frozen = self._frozen
        if self._selector.is_used:
            self._poll(0)
        if not ready and not self._stopping:
            self._wait()
        while timers and timers[0][0] <= self.now_s:
            ready.append(heappop(timers)[2])
        for _ in range(len(ready)):
            handle = ready.popleft()
            if handle._cancelled:
                continue
            if frozen and (deferred := frozen.get(handle._context.get(OWNER))) is not None:
                deferred.append(handle)
            elif self.on_step is None:
                handle._run()
            else:
                task = getattr(handle._callback, "__self__", None)
                handle._run()
                if type(task) is _NumberedTask and self.on_step is not None:
                    self.on_step(task, handle._context)
        if self._failure is not None:
            failure, self._failure = self._failure, None
            raise failure

    def _wait(self) -> None:
        """Advance the clock to the next timer."""
        timers = self._timers
        while timers and timers[0][2]._cancelled:
            heappop(timers)
        if timers and timers[0][0] <= self.now_s:
            return
        if self.pausing:
            self.stop()
        elif not timers:
            if not self.has_outside or not self._wait_really(STALLED_AFTER_S):
                raise self.stalled()
        elif self.real_jobs:
            self._wait_really(STALLED_AFTER_S)
        elif self.has_outside and (timeout_s := self._remaining_wait_s()) > 0:
            if not self._wait_really(seconds := min(timeout_s, timers[0][0] - self.now_s)):
                self.now_s = min(self.now_s + seconds + self._clock_resolution, timers[0][0])
        else:
            self.now_s = timers[0][0]

    def _remaining_wait_s(self) -> float:
        """Return the real time for which a response from outside is still expected."""
        return max([self._wait_until_s, *(since_s + AWAITED_S for since_s in self.awaited_since_s)]) - real_time_s()

    def _wait_really(self, seconds: float) -> bool:
        """Wait in real time, and return whether a real thread or socket has added a callback."""
        end_s = real_time_s() + seconds
        while not self._ready and (left_s := end_s - real_time_s()) > 0:
            if self._selector.is_used:
                self._poll(min(left_s, POLL_S))
            else:
                self._called.acquire(timeout=left_s)
        return bool(self._ready)

    def _poll(self, seconds: float) -> None:
        if events := self._selector.select(seconds):
            self.expect_outside(RESPONSE_S)
            self._process_events(events)  # type: ignore[attr-defined]
            for key, _ in events:
                if any(handle and handle._context.get(OWNER) in self._frozen for handle in key.data):
                    with suppress(KeyError):  # nobody reads this socket, so it would stay ready and stop the clock
                        self._selector.unregister(key.fd)

    @override
    def _write_to_self(self) -> None:
        if threading.get_ident() not in self.threads:
            self.on_outside(f"thread {threading.current_thread().name!r}")
            self.expect_outside(RESPONSE_S)
            with suppress(RuntimeError):  # another thread has released it
                self._called.release()

    @override
    def _new_selector(self) -> selectors.BaseSelector:
        return _LateSelector(self)

    @override
    def _make_task[T](
        self, coroutine: Coroutine[Any, Any, T], context: Any, options: Mapping[str, Any]
    ) -> asyncio.Task[T]:
        if context is not None and OWNER not in context and OWNER.get():
            context.run(OWNER.set, OWNER.get())  # a task that starts with no variables still dies with its process
        task: _NumberedTask = _NumberedTask.__new__(_NumberedTask)
        task.number = next(self._numbers)
        asyncio.Task.__init__(task, coroutine, loop=self, context=context, **options)
        return task


class _PlainHandle(asyncio.TimerHandle):
    """A callback without the debugging aids of asyncio, which take much of the time of an idle cluster."""

    __slots__ = ()
    _when: float

    def __init__(self, loop: ProcessLoop, when: float, callback: Any, args: Any, context: Any) -> None:
        self._loop = loop
        self._when = when
        self._callback = callback
        self._args = args
        self._context = contextvars.copy_context() if context is None else context
        self._cancelled = self._scheduled = False
        self._repr = self._source_traceback = None

    @override
    def cancel(self) -> None:
        self._cancelled = True
        self._callback = None
        self._args = ()


class _NumberedTask(asyncio.Task[Any]):
    """A task whose place in a set does not depend on its address in memory."""

    number: int

    def __hash__(self) -> int:
        return self.number


class _LateSelector(selectors.DefaultSelector):
    """A selector that is only asked while an application has real sockets."""

    def __init__(self, loop: ProcessLoop) -> None:
        super().__init__()
        self.is_used = False
        self._loop = loop

    @override
    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        self._loop.on_outside("")
        self._loop.expect_outside(RESPONSE_S)
        self.is_used = True
        return super().register(fileobj, events, data)

    @override
    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        key = super().unregister(fileobj)
        self.is_used = bool(self.get_map())
        return key


def variables_of(owner: str) -> contextvars.Context:
    """Return context variables in which only the owner is set."""
    variables = contextvars.Context()
    variables.run(OWNER.set, owner)
    return variables
