"""An event loop in a thread, through which ordinary functions use what is written for coroutines."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator, Iterable
from typing import Any

from app_framework.client.documents.errors import SessionError

Run = Callable[[Coroutine[Any, Any, Any]], Any]
"""Runs a coroutine for an ordinary function, and returns its result."""

CLOSE_POLL_S = 0.01


class BackgroundLoop:
    """Runs coroutines in an event loop of its own thread. The thread starts with the first one."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pid = 0
        self._lock = threading.Lock()

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop. A forked process has no threads of its parent, so it gets a new one."""
        with self._lock:
            if self._loop is None or self._pid != os.getpid():
                self._loop, self._pid = asyncio.new_event_loop(), os.getpid()
                threading.Thread(target=self._loop.run_forever, name="app-framework-client", daemon=True).start()
            return self._loop

    def owns(self, loop: asyncio.AbstractEventLoop) -> bool:
        """Return whether an event loop is its own. This starts no thread."""
        return loop is self._loop

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine, and return its result."""
        return run_in(self.loop, work)


def run_in[T](loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in the event loop of another thread, and return its result.

    The caller may have an event loop of its own, as the cells of a notebook do.

    Raises:
        SessionError: the caller runs in the same event loop, and would wait for itself.
    """
    try:
        is_same = asyncio.get_running_loop() is loop
    except RuntimeError:
        is_same = False
    if is_same:
        work.close()
        raise SessionError("this runs in a coroutine; write `async with`, `async for` and `await` there")
    task: asyncio.Task[T] | None = None
    is_interrupted = False

    async def interruptible() -> T:
        nonlocal task
        task = asyncio.current_task()
        if is_interrupted:
            work.close()
            raise asyncio.CancelledError
        return await work

    def interrupt() -> None:
        if task is not None:
            task.cancel()

    try:
        return asyncio.run_coroutine_threadsafe(interruptible(), loop).result()
    except BaseException:  # also Ctrl+C, which reaches only the caller's thread, perhaps before it has the future
        is_interrupted = True
        if task is None or not task.done():
            loop.call_soon_threadsafe(interrupt)
        raise


def iterate[T](run: Run, opened: Callable[[], AsyncIterator[T]]) -> Generator[T]:
    """Yield the values of an asynchronous generator in an ordinary function.

    Args:
        run: runs a coroutine.
        opened: returns the generator. It is called in the event loop.
    """

    async def open_() -> Any:
        return opened()

    async def following() -> T | None:
        return await anext(values, None)

    values = run(open_())
    try:
        while (value := run(following())) is not None:
            yield value
    finally:
        run(_close(values))


async def _close(generator: Any) -> None:
    """Close an asynchronous generator, also one that Ctrl+C has interrupted and that is still cleaning up."""
    while generator.ag_running:  # noqa: ASYNC110 (a generator does not report that it has ended)
        await asyncio.sleep(CLOSE_POLL_S)
    await generator.aclose()


async def in_thread[T](values: Iterable[T]) -> AsyncGenerator[T]:
    """Yield the values of an ordinary iterable, which may take long, and keep the event loop free."""
    remaining = iter(values)
    while (value := await asyncio.to_thread(next, remaining, None)) is not None:
        yield value


BACKGROUND = BackgroundLoop()
"""The event loop of all clients of a process."""
