"""The current asyncio tasks and threads of the process, each with its stack.

Stacks contain only files, lines and functions. Local variables are left out, because they may be secret.
"""

from __future__ import annotations

import asyncio
import sys
import threading
import traceback
from collections.abc import Iterable
from types import FrameType

TASKS_MAX = 1000
"""The maximum number of tasks that are shown. Further ones are only counted."""

FRAMES_MAX = 50
"""The maximum number of frames per stack, counted from the innermost."""


def describe_tasks() -> dict[str, object]:
    """Return the tasks of the running event loop that have not ended."""
    tasks = sorted(asyncio.all_tasks(), key=lambda task: task.get_name())
    found: dict[str, object] = {"tasks": [_task(task) for task in tasks[:TASKS_MAX]]}
    if len(tasks) > TASKS_MAX:
        found["tasksNotShown"] = len(tasks) - TASKS_MAX
    return found


def describe_threads() -> dict[str, object]:
    """Return the threads of the process."""
    frames = sys._current_frames()
    threads = sorted(threading.enumerate(), key=lambda thread: thread.name)
    return {"threads": [_thread(thread, frames.get(thread.ident or 0)) for thread in threads]}


def _task(task: asyncio.Task[object]) -> dict[str, object]:
    coroutine = task.get_coro()
    return {
        "name": task.get_name(),
        "coroutine": getattr(coroutine, "__qualname__", type(coroutine).__name__),
        "state": "running" if task is asyncio.current_task() else "waiting",
        "cancelling": task.cancelling() > 0,
        "stack": _stack(_list_awaited_frames(coroutine)),
    }


def _thread(thread: threading.Thread, frame: FrameType | None) -> dict[str, object]:
    frames = [] if frame is None else [found for found, _ in traceback.walk_stack(frame)]
    return {
        "threadName": thread.name,
        "threadId": thread.ident,
        "daemon": thread.daemon,
        "stack": _stack(reversed(frames)),
    }


def _list_awaited_frames(coroutine: object) -> list[FrameType]:
    """Return the frames from the task's coroutine down to the code that it waits for."""
    frames: list[FrameType] = []
    while coroutine is not None and len(frames) < 10 * FRAMES_MAX:
        frame = getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None)
        if isinstance(frame, FrameType):
            frames.append(frame)
        coroutine = getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)
    return frames


def _stack(frames: Iterable[FrameType]) -> list[dict[str, object]]:
    """Return frames in the form of JSON, the innermost last."""
    innermost = list(frames)[-FRAMES_MAX:]
    return [
        {"file": frame.f_code.co_filename, "line": frame.f_lineno, "function": frame.f_code.co_qualname}
        for frame in innermost
    ]
