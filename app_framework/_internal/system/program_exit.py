"""Lets a program exit with its own code, although threads still run that Python would wait for.

Python waits for threads after the program's `SystemExit` is gone, and no hook receives the code. Simply not waiting is
unsafe too: the process aborts if Python has to end a thread that is inside C++ code, such as DuckDB. So the outermost
frame is traced to learn the code, and the process ends without Python's finalization.
"""

from __future__ import annotations

import atexit
import concurrent.futures.thread
import contextlib
import dis
import os
import queue
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable
from types import FrameType
from typing import Any, NoReturn

from app_framework._internal.concurrency.daemon_threads import ABANDONED, DaemonThread

LOOK_AGAIN_S = 0.02
EXIT_HANDLERS_S = 2.0
"""The time for the handlers of `atexit`. They may wait for something that an abandoned thread holds."""


class ProgramExit:
    """Takes the place of Python's wait for threads, once some are abandoned."""

    def __init__(self) -> None:
        self._wait_for_all: Callable[[], None] | None = None
        self._tasks: list[object] = []  # collecting them would run their code again
        self._raised: BaseException | None = None
        self._code: int | None = None

    def abandon(self, threads: Iterable[threading.Thread], tasks: Iterable[object]) -> None:
        """Let the exit of the program not wait for some threads and tasks. Call this in the main thread."""
        ABANDONED.update(threads)
        self._tasks += tasks
        if self._wait_for_all is None:
            self._wait_for_all = threading._shutdown  # type: ignore[attr-defined]  # noqa: SLF001
            threading._shutdown = self._shut_down  # type: ignore[attr-defined]  # noqa: SLF001
        is_interactive = hasattr(sys, "ps1") or sys.flags.inspect
        if sys.gettrace() is None and not is_interactive:  # debuggers and coverage keep their tracer
            *_, (outermost, _) = traceback.walk_stack(sys._getframe())
            outermost.f_trace = self._trace_outermost
            outermost.f_trace_lines = False
            sys.settrace(self._trace_call)

    @property
    def _is_needed(self) -> bool:
        return bool(self._tasks) or any(thread.is_alive() for thread in ABANDONED)

    def _trace_call(self, frame: FrameType, event: str, argument: object) -> None:
        if not self._is_needed:  # tracing slows down every call
            sys.settrace(None)

    def _trace_outermost(self, frame: FrameType, event: str, argument: Any) -> Any:
        if event == "exception":
            self._raised = argument[1]
        elif event == "return":
            sys.settrace(None)
            has_returned = dis.opname[frame.f_code.co_code[frame.f_lasti]].startswith("RETURN_")
            self._code = 0 if has_returned else _read_exit_code(self._raised)
        return self._trace_outermost

    def _shut_down(self) -> None:
        if not self._is_needed:
            assert self._wait_for_all is not None, "it has replaced that function"
            self._wait_for_all()
            return
        own = set(threading.enumerate()) - ABANDONED - {threading.current_thread()}
        while list_busy(thread for thread in own if not thread.daemon):
            time.sleep(LOOK_AGAIN_S)
        if self._code is None:  # Python has the code, and treats the threads like daemons
            return
        limit = threading.Timer(EXIT_HANDLERS_S, os._exit, (self._code,))
        limit.daemon = True
        limit.start()
        atexit._run_exitfuncs()
        exit_now(self._code)


PROGRAM_EXIT = ProgramExit()


def _read_exit_code(error: BaseException | None) -> int | None:
    """Return the code with which Python exits after an exception; None if that is not certain."""
    if isinstance(error, SystemExit):
        return error.code if isinstance(error.code, int) else int(error.code is not None)
    return 1 if isinstance(error, Exception) else None


def exit_now(code: int) -> NoReturn:
    """Write the buffered output, and end the process."""
    flush_output()
    os._exit(code)


def flush_output() -> None:
    """Write the buffers of standard output and standard error."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):  # the stream may be closed already
            stream.flush()


def list_busy(threads: Iterable[threading.Thread]) -> dict[threading.Thread, FrameType]:
    """Return those of some threads that the exit of Python would wait for, each with its innermost frame."""
    frames = sys._current_frames()
    return {
        thread: frames[thread.ident]
        for thread in threads
        if thread.is_alive() and _is_awaited(thread) and thread.ident in frames
        if not _is_idle(thread, frames[thread.ident])
    }


def _is_awaited(thread: threading.Thread) -> bool:
    return thread.is_working if isinstance(thread, DaemonThread) else not thread.daemon or _is_of_anyio(thread)


def _is_of_anyio(thread: threading.Thread) -> bool:
    """Return whether a thread is one of those that run request handlers. They are daemons, but may be inside DuckDB."""
    return type(thread).__module__.startswith("anyio.")


def _is_idle(thread: threading.Thread, frame: FrameType) -> bool:
    """Return whether a thread is a pool's worker waiting for work, which ends by itself when Python exits."""
    if frame.f_code.co_filename == concurrent.futures.thread.__file__ and frame.f_code.co_name == "_worker":
        return True
    if not _is_of_anyio(thread):
        return False
    called = [caller.f_code for caller, _ in traceback.walk_stack(frame)]
    runs = next((index for index, code in enumerate(called) if code is type(thread).run.__code__), 0)
    return runs > 0 and called[runs - 1].co_filename == queue.__file__
