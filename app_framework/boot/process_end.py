"""Ends a process after its application has closed, even if tasks or threads still run. They are waited for briefly."""

from __future__ import annotations

import asyncio
import concurrent.futures.thread
import contextlib
import os
import queue
import sys
import threading
import time
import traceback
from logging import getLogger
from types import FrameType

from app_framework._internal.concurrency.daemon_threads import DaemonThread

_logger = getLogger("app_framework.application")

LOOK_AGAIN_S = 0.02
LAST_WORD_S = 0.5
"""The time to write the last line of the log."""
_INTERNAL = (threading.__file__, concurrent.futures.thread.__file__)


class ProcessEnd:
    """Ends a process with its application, although Python cannot stop threads.

    Threads that exist when this object is created do not belong to the application and are ignored.

    Attributes:
        left_behind: descriptions of the tasks and threads that did not end in time.
    """

    def __init__(self) -> None:
        self.left_behind: tuple[str, ...] = ()
        self._others = frozenset(threading.enumerate())
        self._limit: threading.Timer | None = None
        self._is_over = False

    def limit(self, seconds: float, code: int) -> None:
        """End the process after this time, even if a component blocks the stop, or many take long one after the other.

        Args:
            seconds: the time that the whole stop may take.
            code: the exit code.
        """
        if threading.current_thread() is threading.main_thread() and self._limit is None and not self._is_over:
            self._limit = threading.Timer(seconds, self._end, (seconds, code, threading.get_ident()))
            self._limit.daemon = True
            self._limit.start()

    async def wait(self, grace_s: float) -> None:
        """Cancel the remaining tasks, wait for them and for threads, and record those that take too long."""
        until_s = time.monotonic() + grace_s
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        if tasks:
            _, tasks = await asyncio.wait(tasks, timeout=grace_s)
        threads = self._busy()
        for _ in range(round((until_s - time.monotonic()) / LOOK_AGAIN_S)):
            if not threads:
                break
            await asyncio.sleep(LOOK_AGAIN_S)
            threads = self._busy()
        self.left_behind = (*(f"task {task.get_name()!r}" for task in tasks if not task.done()), *threads)
        for leftover in self.left_behind:
            _logger.warning(
                "%s was still running %g s after shutdown (app.lifecycle.exit-timeout); it is terminated "
                "with the process",
                leftover,
                grace_s,
            )

    def leave(self, code: int) -> None:
        """End the process at once if a task or thread is still running, because Python would wait for it.

        Outside the main thread this does nothing, because the process belongs to other code.
        """
        if threading.current_thread() is not threading.main_thread():
            return
        if self.left_behind:
            _flush()
            os._exit(code)

    def release(self) -> None:
        """Withdraw the limit for good, because the process goes on with other code."""
        self._is_over = True
        if self._limit is not None:
            self._limit.cancel()

    @staticmethod
    def _end(seconds: float, code: int, main: int) -> None:
        place = _place(sys._current_frames()[main])

        def report() -> None:
            _logger.error("the stop took longer than %g s, so the process is exiting now%s", seconds, place)
            _flush()

        reporting = threading.Thread(target=report, daemon=True)  # it hangs if the stop hangs in the log
        reporting.start()
        reporting.join(LAST_WORD_S)
        os._exit(code)

    def _busy(self) -> list[str]:
        frames = sys._current_frames()
        return [
            f"thread {thread.name!r}{_place(frames[thread.ident])}"
            for thread in threading.enumerate()
            if _is_awaited(thread) and thread not in self._others and thread.ident in frames
            if not _is_idle(thread, frames[thread.ident])
        ]

    def __repr__(self) -> str:
        return f"<ProcessEnd {len(self.left_behind)} left behind>"


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):  # the stream may be closed already
            stream.flush()


def _is_awaited(thread: threading.Thread) -> bool:
    """Return whether the exit of Python would wait for a thread."""
    return thread.is_working if isinstance(thread, DaemonThread) else not thread.daemon


def _is_idle(thread: threading.Thread, frame: FrameType) -> bool:
    """Return whether a thread is a pool's worker waiting for work, which ends by itself when Python exits."""
    if frame.f_code.co_filename == concurrent.futures.thread.__file__ and frame.f_code.co_name == "_worker":
        return True
    if not type(thread).__module__.startswith("anyio."):
        return False
    called = [caller.f_code for caller, _ in traceback.walk_stack(frame)]
    runs = next((index for index, code in enumerate(called) if code is type(thread).run.__code__), 0)
    return runs > 0 and called[runs - 1].co_filename == queue.__file__


def _place(frame: FrameType) -> str:
    """Return the innermost line that is not code of the threading machinery."""
    for caller, line in traceback.walk_stack(frame):
        if caller.f_code.co_filename not in _INTERNAL:
            return f" ({caller.f_code.co_filename}:{line}, {caller.f_code.co_name})"
    return ""
