"""Work that is never interrupted, such as a commit: a caller that is cancelled waits for its end first."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable
from contextvars import Context


class CancelledAfterSuccessError(asyncio.CancelledError):
    """Raised by `uninterrupted` when the caller was cancelled while it waited, and the work has succeeded."""


async def uninterrupted[T](work: asyncio.Future[T]) -> T:
    """Return the result of a task or future. If the caller is cancelled, wait for the end first, as for a commit.

    Raises:
        CancelledAfterSuccessError: when the caller was cancelled meanwhile. Code that it leaves has to raise a plain
            `CancelledError` instead, which `asyncio.timeout` requires.
    """
    is_cancelled = False
    while not work.done():
        try:
            await asyncio.wait([work])
        except asyncio.CancelledError:
            is_cancelled = True
    result = work.result()
    if is_cancelled:
        raise CancelledAfterSuccessError
    return result


async def in_thread[T](call: Callable[[], T], context: Context, name: str) -> T:
    """Run a blocking call in a thread and return its result, `uninterrupted`.

    Each call has a thread of its own. In a pool, calls that wait for a free connection could occupy all threads, and
    the calls that release connections could not run. Context variables that the call sets are also set in the caller.
    """
    loop = asyncio.get_running_loop()
    done: asyncio.Future[None] = loop.create_future()
    outcome: list[T] = []
    failure: list[BaseException] = []

    def run() -> None:
        try:
            outcome.append(context.run(call))
        except BaseException as error:  # every error becomes the result of the future
            failure.append(error)
        # The next call enters the context again, so this thread must have left it before it reports.
        with contextlib.suppress(RuntimeError):  # the event loop is closed, so no caller waits any more
            loop.call_soon_threadsafe(done.set_result, None)

    before = dict(context)
    # Not a daemon, so the exit does not interrupt it either, as with the thread of a synchronous handler.
    threading.Thread(target=run, name=f"request {name}", daemon=False).start()
    is_cancelled = False
    try:
        await uninterrupted(done)
    except CancelledAfterSuccessError:
        is_cancelled = True
    for variable, value in context.items():
        if variable not in before or before[variable] is not value:
            variable.set(value)
    if failure:
        raise failure[0]
    if is_cancelled:
        raise CancelledAfterSuccessError
    return outcome[0]
