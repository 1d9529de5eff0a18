"""Turns `SystemExit` in a job into an ordinary error. asyncio would end the event loop, and with it the whole node."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

_IS_IN_JOB = ContextVar("is in a job", default=False)


class JobExitError(Exception):
    """Raised instead of an exception that is not an `Exception`, such as that of `sys.exit`."""


async def contain_exit[T](job: Coroutine[Any, Any, T]) -> T:
    """Await a job. Neither the job nor a task that it starts can exit the process.

    Raises:
        JobExitError: when it tries to. Exit code 0 is a failure too, because it has rolled back open transactions.
    """
    loop = asyncio.get_running_loop()
    was_in_job = _IS_IN_JOB.get()
    if not isinstance(factory := loop.get_task_factory(), _TaskFactory):
        loop.set_task_factory(_TaskFactory(factory))
    _IS_IN_JOB.set(True)
    try:
        return await _convert_exit(job)
    finally:
        _IS_IN_JOB.set(was_in_job)  # not a reset, because a coroutine may be closed in another context


async def _convert_exit[T](work: Coroutine[Any, Any, T]) -> T:
    try:
        return await work
    except Exception, asyncio.CancelledError, GeneratorExit, KeyboardInterrupt:
        raise
    except BaseException as error:
        raise JobExitError(f"the job raised {error!r} instead of returning") from error


@dataclass(frozen=True, slots=True)
class _TaskFactory:
    """Guards the tasks of a job, such as those of `asyncio.gather`. Their exit would never reach the job."""

    previous: Any  # the factory that the loop had before, if any

    def __call__(self, loop: asyncio.AbstractEventLoop, work: Any, /, **options: Any) -> asyncio.Task[Any]:
        guarded = _convert_exit(work) if _IS_IN_JOB.get() and asyncio.iscoroutine(work) else work
        task: asyncio.Task[Any] = (
            self.previous(loop, guarded, **options) if self.previous else asyncio.Task(guarded, loop=loop, **options)
        )
        if guarded is not work:
            task.add_done_callback(lambda _: work.close())  # it may be cancelled before it is awaited
        return task
