"""The threads in which statements are read and run, so that neither the event loop nor its own pool waits for them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import nullcontext
from contextvars import copy_context

THREADS_MAX = 32
LONG_CHARS = 20_000
"""The length from which statements are read one after the other. The syntax tree is 200 times as large as the text."""

_INTERRUPT_AGAIN_S = 0.05


class StatementThreads:
    """Runs the blocking parts of the statements of all clients. Threads are started when they are needed."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="sql-statement")
        self._long = asyncio.Lock()

    def turn(self, chars: int) -> asyncio.Lock | nullcontext[None]:
        """Return the context in which a statement of this length has its syntax tree. Long ones take turns."""
        return self._long if chars > LONG_CHARS else nullcontext()

    async def run[T](self, work: Callable[[], T], interrupt: Callable[[], None] = lambda: None) -> T:
        """Return the result of blocking work. Cancelling the task interrupts the work and waits for its end."""
        first = threading.Lock()  # taken by the thread that begins the work, or by the cancellation that prevents it
        context = copy_context()

        def begin() -> T:
            if not first.acquire(blocking=False):
                raise CancelledError
            return context.run(work)

        # Through the loop, because the virtual clock of a test waits only for the threads that its loop knows.
        running = asyncio.get_running_loop().run_in_executor(self._pool, begin)
        try:
            return await asyncio.shield(running)
        except asyncio.CancelledError:
            if first.acquire(blocking=False):
                running.cancel()
            else:
                while not running.done():  # the work may have several statements
                    interrupt()
                    await asyncio.wait([running], timeout=_INTERRUPT_AGAIN_S)
                running.exception()
            raise

    def close(self) -> None:
        """Let the threads end."""
        self._pool.shutdown(wait=False, cancel_futures=True)
