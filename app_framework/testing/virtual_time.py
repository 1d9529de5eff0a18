"""An event loop with a virtual clock, which advances to the next timer at once when no work is left.

The clock only knows the work of this event loop. A program without threads and sockets has the same result in every
run.

>>> async def wait_an_hour() -> float:
...     await asyncio.sleep(3600)
...     return asyncio.get_running_loop().time()
>>> run_virtually(wait_an_hour)
3600.0
"""

from __future__ import annotations

import asyncio
import contextvars
import math
import selectors
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

EPOCH = datetime(2026, 1, 1, tzinfo=UTC)
"""The time of a `LoopClock` when its loop starts."""
STALLED_AFTER_S = 5.0
"""Real seconds that a loop without timers waits for other threads, before it raises `StalledError`."""

OWNER: contextvars.ContextVar[str] = contextvars.ContextVar("owner", default="")
"""The owner of the current work. Tasks inherit it, so that all tasks of a node can be cancelled together."""

FORGET_EVERY = 256
"""The number of tasks of an owner after which finished ones are removed from the list."""


@dataclass(eq=False)
class StalledError(Exception):
    """Raised when nothing is due and no timer is set, so that the program would wait forever."""

    waiting: tuple[str, ...]  # the names of the waiting tasks

    def __str__(self) -> str:
        return f"deadlock; these tasks are waiting: {', '.join(self.waiting) or 'none'}"


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop with a virtual clock, which does not advance while there is work to do."""

    _has_virtual_time = True  # read by `load_in_thread`

    def __init__(self) -> None:
        self.now_s = 0.0
        self.real_jobs = 0
        super().__init__(self._new_selector())
        self._clock_resolution = 1e-6  # small enough for timers, large enough for floats after a century

    def time(self) -> float:
        """Return the virtual seconds since the loop began."""
        return self.now_s

    @contextmanager
    def real_work(self) -> Iterator[None]:
        """Stop the clock while another thread or process works, and wait for it, for example for a query or a file."""
        self.real_jobs += 1
        try:
            yield
        finally:
            self.real_jobs -= 1

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        """Run a function in a thread. The clock does not advance until it returns."""
        future: asyncio.Future[T] = super().run_in_executor(executor, func, *args)
        self.real_jobs += 1
        future.add_done_callback(self._returned)
        return future

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:  # noqa: ASYNC109
        """Wait for the threads of the executor. The clock would jump past a time limit at once, so there is none."""
        with self.real_work():
            await super().shutdown_default_executor()

    def __repr__(self) -> str:
        return f"<VirtualLoop at {self.now_s:g} s>"

    def _returned(self, _: object) -> None:
        self.real_jobs -= 1

    def _new_selector(self) -> selectors.BaseSelector:
        return _JumpingSelector(self)

    def jump(self, seconds: float) -> None:
        """Advance the clock, at least by the smallest step."""
        self.now_s = max(self.now_s + seconds, math.nextafter(self.now_s, math.inf))

    def stalled(self) -> StalledError:
        """Return the error for a loop whose tasks all wait for nothing that will come."""
        return StalledError(tuple(sorted(task.get_name() for task in asyncio.all_tasks(self))))


class _JumpingSelector(selectors.SelectSelector):
    """A selector that advances the virtual clock to the next timer instead of sleeping."""

    def __init__(self, loop: VirtualLoop) -> None:
        super().__init__()
        self._loop = loop

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(0)
        if ready or timeout == 0:
            return ready
        if self._loop.real_jobs:
            return super().select(STALLED_AFTER_S)
        if timeout is not None:
            self._loop.jump(timeout)
            return ready
        ready = super().select(STALLED_AFTER_S)
        if not ready:
            raise self._loop.stalled()
        return ready


class SimulationLoop(VirtualLoop):
    """A virtual event loop without threads and sockets, which a test can run step by step.

    It runs the work of other threads at once, and knows the owner of each task.

    >>> loop = SimulationLoop()
    >>> task = loop.create_task(asyncio.sleep(60, "done"))
    >>> loop.run_ready()
    >>> task.done(), loop.time()
    (False, 0.0)
    >>> loop.run_until_complete(task), loop.time()
    ('done', 60.0)
    >>> loop.close()
    """

    def __init__(self) -> None:
        self.pausing = False
        self._tasks_of: dict[str, list[asyncio.Task[Any]]] = {}
        super().__init__()
        self.set_task_factory(self._new_task)

    def run_ready(self) -> None:
        """Run everything that can run now. The clock does not advance."""
        self.pausing = True
        try:
            self.run_forever()
        finally:
            self.pausing = False

    def run_once(self) -> None:
        """Run each callback that is due now once, but none that they add."""
        self.call_soon(self.stop)
        self.run_forever()

    def tasks_of(self, owner: str) -> tuple[asyncio.Task[Any], ...]:
        """Return the running tasks of an owner."""
        return tuple(task for task in self._tasks_of.get(owner, ()) if not task.done())

    def forget(self, owner: str) -> None:
        """Remove all information about an owner."""
        self._tasks_of.pop(owner, None)

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        """Run a function at once."""
        future: asyncio.Future[T] = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future

    def close(self) -> None:
        """Cancel all tasks, then close the loop."""
        if not self.is_closed():
            tasks = asyncio.all_tasks(self)
            for task in tasks:
                task.cancel()
            if tasks:
                self.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
            self.run_until_complete(self.shutdown_asyncgens())
        super().close()

    def _new_task[T](
        self,
        loop: asyncio.AbstractEventLoop,
        coroutine: Coroutine[Any, Any, T],
        context: contextvars.Context | None = None,
        **options: Any,
    ) -> asyncio.Task[T]:
        task: asyncio.Task[T] = self._make_task(coroutine, context, options)
        owner = OWNER.get() if context is None else context.get(OWNER, "")
        if owner:
            owner_tasks = self._tasks_of.setdefault(owner, [])
            if len(owner_tasks) >= FORGET_EVERY:
                owner_tasks[:] = [other for other in owner_tasks if not other.done()]
            owner_tasks.append(task)
        return task

    def _make_task[T](
        self, coroutine: Coroutine[Any, Any, T], context: Any, options: Mapping[str, Any]
    ) -> asyncio.Task[T]:
        return asyncio.Task(coroutine, loop=self, context=context, **options)

    def _new_selector(self) -> selectors.BaseSelector:
        return _TimerSelector(self)

    # Event loops have a pair of sockets so that other threads can wake them. There are no other threads here.

    def _make_self_pipe(self) -> None: ...

    def _close_self_pipe(self) -> None: ...

    def _write_to_self(self) -> None: ...


class _TimerSelector(selectors.BaseSelector):
    """A selector that only waits for the next timer."""

    def __init__(self, loop: SimulationLoop) -> None:
        self._loop = loop

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is not None and timeout <= 0:
            return []
        if self._loop.pausing:
            self._loop.stop()
        elif timeout is None:
            raise self._loop.stalled()
        else:
            self._loop.jump(timeout)
        return []

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        raise NotImplementedError("a loop of one thread has no sockets")

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        raise KeyError(fileobj)

    def get_map(self) -> Mapping[Any, selectors.SelectorKey]:
        return {}


class LoopClock:
    """A `Clock` with the time of an event loop, so that components use the same time as the loop's timers.

    Args:
        loop: the event loop, by default the running one.
        epoch: the result of `now` when the loop starts.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None, *, epoch: datetime = EPOCH) -> None:
        self._loop = loop or asyncio.get_running_loop()
        self._epoch = epoch

    def now(self) -> datetime:
        """Return the epoch plus the seconds since the start of the loop."""
        return self._epoch + timedelta(seconds=self._loop.time())

    def monotonic_s(self) -> float:
        """Return the seconds since the start of the loop."""
        return self._loop.time()

    def __repr__(self) -> str:
        return f"<LoopClock {self.now().isoformat()}>"


def run_virtually[**P, T](function: Callable[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Run a coroutine function in a fresh `VirtualLoop` until it returns, as `asyncio.run` does.

    Raises:
        StalledError: if nothing can happen any more.
    """
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(function(*args, **kwargs))


async def until(condition: Callable[[], object | Awaitable[object]], *, timeout_s: float = 30.0) -> None:
    """Wait until a condition holds, in virtual or in real time.

    Args:
        condition: returns a true value, or an awaitable of one.
        timeout_s: the time limit on the loop's clock.

    Raises:
        TimeoutError: if the condition does not hold in time.
    """
    async with asyncio.timeout(timeout_s):
        while True:
            holds = condition()
            if isinstance(holds, Awaitable):
                holds = await holds
            if holds:
                return
            await asyncio.sleep(0.01)
