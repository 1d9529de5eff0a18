"""Ends the run of an application in time, even if tasks or threads still run. Only the program ends the process."""

from __future__ import annotations

import asyncio
import concurrent.futures.thread
import os
import sys
import threading
import time
import traceback
from collections.abc import Coroutine
from contextlib import ExitStack
from logging import getLogger
from types import FrameType
from typing import Any

from app_framework._internal.system import ownership
from app_framework._internal.system.program_exit import LOOK_AGAIN_S, PROGRAM_EXIT, exit_now, flush_output, list_busy
from app_framework._internal.system.signals import handle_interruptions, interrupt_main_thread

_logger = getLogger("app_framework.application")

LAST_WORD_S = 0.5
"""The time to write the last line of the log."""
INTERRUPTION_S = 1.0
"""The time in which a stop that is given up has to let go of the main thread."""
_INTERNAL = (threading.__file__, concurrent.futures.thread.__file__)


class _StopGivenUp(SystemExit):
    """Interrupts code that blocks the event loop. The loop passes on no other kind of exception."""


class ProcessEnd:
    """Lets `Application.run` return, and the program exit, although Python cannot stop threads.

    Threads that exist when this object is created do not belong to the application and are ignored.

    Attributes:
        is_given_up: whether the stop has exceeded its limit, so that components may still be open.
    """

    def __init__(self) -> None:
        self.is_given_up = False
        self._others = frozenset(threading.enumerate())
        self._has_leftovers = False
        self._limit: threading.Thread | None = None
        self._is_over = threading.Event()
        self._handlers = ExitStack()

    def run(self, runner: asyncio.Runner, work: Coroutine[Any, Any, None]) -> None:
        """Run the application until it has stopped, or its stop is given up."""
        try:
            runner.run(work)
        except RuntimeError, _StopGivenUp:  # the first says that the loop was stopped
            if not self.is_given_up:
                raise
        finally:
            self._is_over.set()
            if self._limit is not None:
                self._limit.join()
            self._handlers.close()

    def limit(self, seconds: float, code: int) -> None:
        """Give up the stop after this time, even if a component blocks it, or many take long one after the other.

        Args:
            seconds: the time that the whole stop may take.
            code: the exit code of the application.
        """
        if not _is_main_thread() or self._limit is not None or self._is_over.is_set():
            return
        loop = asyncio.get_running_loop()

        def interrupt() -> None:
            if self.is_given_up and loop.is_running():
                raise _StopGivenUp

        self._handlers.enter_context(handle_interruptions(interrupt))
        self._limit = threading.Thread(target=self._give_up, args=(seconds, code, loop), daemon=True)
        self._limit.start()

    async def wait(self, grace_s: float) -> None:
        """Cancel the remaining tasks, wait for them and for threads, and name those that take too long."""
        until_s = time.monotonic() + grace_s
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        if tasks:
            _, tasks = await asyncio.wait(tasks, timeout=grace_s)
        threads = list_busy(self._list_threads())
        for _ in range(round((until_s - time.monotonic()) / LOOK_AGAIN_S)):
            if not threads:
                break
            await asyncio.sleep(LOOK_AGAIN_S)
            threads = list_busy(self._list_threads())
        leftovers = [f"task {task.get_name()!r}" for task in tasks if not task.done()]
        leftovers += [f"thread {thread.name!r}{_describe_place(frame)}" for thread, frame in threads.items()]
        self._has_leftovers = bool(leftovers)
        for leftover in leftovers:
            _logger.warning(
                "%s was still running %g s after shutdown (app.lifecycle.exit-timeout); it is terminated "
                "with the process",
                leftover,
                grace_s,
            )

    def close(self, runner: asyncio.Runner, code: int | None) -> None:
        """Close the event loop. If tasks or threads are left, neither this nor the exit of the program waits for them.

        Outside the main thread it waits, because the process belongs to other code.

        Args:
            runner: has the event loop.
            code: the exit code of the application; None if an exception such as `SystemExit` reaches the caller.
        """
        if not (self._has_leftovers or self.is_given_up) or not _is_main_thread():
            runner.close()
            return
        if ownership.is_own_process and code is not None:
            exit_now(code)
        loop = runner.get_loop()
        threads = self._list_threads()
        PROGRAM_EXIT.abandon(threads if self.is_given_up else list_busy(threads), asyncio.all_tasks(loop))
        asyncio.set_event_loop(None)
        loop.close()

    def _give_up(self, seconds: float, code: int, loop: asyncio.AbstractEventLoop) -> None:
        if self._is_over.wait(seconds):
            return
        main = threading.main_thread().ident
        assert main is not None, "it runs"
        place = _describe_place(sys._current_frames()[main])

        def report() -> None:
            _logger.error("the stop took longer than %g s, and is given up%s", seconds, place)
            flush_output()

        reporting = threading.Thread(target=report, daemon=True)  # it hangs if the stop hangs in the log
        reporting.start()
        reporting.join(LAST_WORD_S)
        if ownership.is_own_process:
            os._exit(code)
        self.is_given_up = True
        loop.call_soon_threadsafe(loop.stop)
        for _ in range(round(INTERRUPTION_S / LOOK_AGAIN_S)):
            if self._is_over.wait(LOOK_AGAIN_S):
                return
            interrupt_main_thread()
        os._exit(code or 1)  # the caller never gets to say how it has fared, so this must not look like a success

    def _list_threads(self) -> list[threading.Thread]:
        return [thread for thread in threading.enumerate() if thread not in self._others]


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _describe_place(frame: FrameType) -> str:
    """Return the innermost line that is not code of the threading machinery."""
    for caller, line in traceback.walk_stack(frame):
        if caller.f_code.co_filename not in _INTERNAL:
            return f" ({caller.f_code.co_filename}:{line}, {caller.f_code.co_name})"
    return ""
