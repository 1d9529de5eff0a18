"""Event loop in a thread of its own, which runs on time even when the application's loop is busy."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress

JOIN_TIMEOUT_S = 5.0
TIDY_TIMEOUT_S = 3.0


class ThreadLoop:
    """A thread with an event loop, which runs from `start` to `stop`."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._running: tuple[asyncio.AbstractEventLoop, threading.Thread] | None = None

    def start(self) -> None:
        """Start the thread."""
        loop = asyncio.new_event_loop()
        thread = threading.Thread(target=_run, args=(loop,), name=self._name, daemon=True)
        self._running = loop, thread
        thread.start()

    async def call[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Run a coroutine in the thread and wait for it. Cancelling the wait cancels the coroutine."""

        async def there() -> T:
            return await work()

        assert self._running is not None, "the loop was not started"
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(there(), self._running[0]))

    def stop(self) -> None:
        """Stop the thread. Running tasks are cancelled and may clean up."""
        if self._running is not None and self._running[1].is_alive():
            loop, thread = self._running
            loop.call_soon_threadsafe(loop.stop)
            thread.join(JOIN_TIMEOUT_S)


def _run(loop: asyncio.AbstractEventLoop) -> None:
    asyncio.set_event_loop(loop)
    try:
        loop.run_forever()
    finally:
        left = asyncio.all_tasks(loop)
        for task in left:
            if not task.cancelling():  # cancelling it again would interrupt its clean-up
                task.cancel()
        loop.run_until_complete(_ended(left))
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()


async def _ended(tasks: Collection[asyncio.Task[object]]) -> None:
    if tasks:
        _, late = await asyncio.wait(tasks, timeout=TIDY_TIMEOUT_S)
        for task in late:
            task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


class CallerLoop:
    """Stands in for `ThreadLoop` and uses the caller's loop, for nodes in memory whose time may be virtual."""

    def start(self) -> None:
        """Do nothing."""

    async def call[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Run a coroutine in the caller's loop."""
        return await work()

    def stop(self) -> None:
        """Do nothing."""


class LoopEvent(asyncio.Event):
    """An event that tasks of the present event loop wait for, and that any thread may set."""

    def __init__(self) -> None:
        super().__init__()
        self._home = asyncio.get_running_loop(), threading.get_ident()

    def set(self) -> None:
        """Wake the waiting tasks."""
        loop, thread = self._home
        with suppress(RuntimeError):  # the loop is closed, so nothing waits there
            if threading.get_ident() == thread:
                super().set()
            else:
                loop.call_soon_threadsafe(super().set)
