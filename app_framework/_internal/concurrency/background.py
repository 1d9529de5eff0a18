"""Tasks that run in the background of a component, and end with it at the latest."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import Context
from typing import Any

from app_framework._internal.concurrency.tenants import working_for

_logger = logging.getLogger("app_framework.background")


class BackgroundTasks:
    """The background tasks of one component. An error that ends a task is logged.

    Args:
        owner: the component, for the names of its tasks: ``data cube 'a/sales'``.
        expected: errors that are not logged.
    """

    def __init__(self, owner: str, *, expected: tuple[type[Exception], ...] = ()) -> None:
        self._owner = owner
        self._expected = expected
        self._running: set[asyncio.Task[Any]] = set()

    def start[T](self, work: Coroutine[Any, Any, T], name: str, context: Context | None = None) -> asyncio.Task[T]:
        """Run a coroutine until it ends or `stop` is called."""
        with working_for(None):  # others may need the work that a viewer's request happens to start
            task = asyncio.get_running_loop().create_task(work, name=f"{name} of {self._owner}", context=context)
        self.adopt(task)
        return task

    def adopt(self, task: asyncio.Task[Any]) -> None:
        """Treat a task that others have started like the own ones."""
        self._running.add(task)
        task.add_done_callback(self._ended)

    def cancel(self) -> None:
        """Cancel all tasks without waiting for their end."""
        for task in self._running:
            task.cancel()

    async def stop(self) -> None:
        """Cancel all tasks, and wait until they have ended."""
        self.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)

    async def wait(self, timeout_s: float) -> None:
        """Wait for a limited time until the tasks have ended that exist now in the running event loop."""
        if running := self._list_of_running_loop():
            await asyncio.wait(running, timeout=max(timeout_s, 0))  # a new task begins even without time

    def cancel_in_loop(self) -> None:
        """Cancel the tasks of the running event loop without waiting for their end."""
        for task in self._list_of_running_loop():
            task.get_loop().call_soon(task.cancel)  # a new task begins first, so that it notices its cancellation

    async def stop_within(self, timeout_s: float) -> None:
        """Cancel the tasks of the running event loop, and wait for a limited time until they have ended."""
        self.cancel_in_loop()
        await self.wait(timeout_s)

    def _list_of_running_loop(self) -> list[asyncio.Task[Any]]:
        loop = asyncio.get_running_loop()
        return [task for task in tuple(self._running) if task.get_loop() is loop]

    def __len__(self) -> int:
        return len(self._running)

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._running.discard(task)
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, self._expected):
            _logger.error("%s ended", task.get_name(), exc_info=error)


async def begin_again(work: Callable[[], Coroutine[Any, Any, None]], name: str, delay_s: float) -> None:
    """Run work until it ends. After a failure, log it and begin again, because others need the work."""
    while True:
        try:
            return await work()
        except Exception:
            _logger.exception("%s failed and is restarting", name)
            await asyncio.sleep(delay_s)


async def wait_briefly(event: asyncio.Event, seconds: float) -> None:
    """Wait until an event is set, or until some time is over."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


def is_cancelling() -> bool:
    """Return whether the current task was cancelled, and not only something that it waits for."""
    current = asyncio.current_task()
    return current is None or current.cancelling() > 0


def loop_time_s() -> float:
    """Return the time of the event loop, which tests can control."""
    return asyncio.get_running_loop().time()
