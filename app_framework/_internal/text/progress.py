"""A line on a terminal that shows that a long task goes on, with a bar if its share is known.

It disappears when the task ends.

>>> with progress("Reading data.csv"):       # prints nothing where standard error is not a terminal
...     pass
"""

from __future__ import annotations

import contextlib
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator

FIRST_S = 1.0
"""Shorter tasks show nothing."""

INTERVAL_S = 0.5
BAR_CHARS = 20

_CLEARED = "\r\x1b[K"
_lines: list[str] = []
"""The line on the terminal, if there is one."""
_tasks: list[ProgressBar] = []
"""The tasks that show their progress, or will soon."""
_writing = threading.RLock()


class ProgressBar:
    """The share of a task that is done. No bar is shown until the first stage begins."""

    def __init__(self) -> None:
        self._stage: tuple[float, float, Callable[[], float]] | None = None
        self._share = 0.0

    def begin_stage(self, start: float, end: float, done: Callable[[], float] = lambda: 0.0) -> None:
        """Begin a part of the task.

        Args:
            start: the share of the task that is done before it.
            end: the share that is done after it.
            done: returns the share of the part that is done. Another thread calls it.
        """
        self._stage = start, end, done

    def bar(self) -> str:
        """Return the bar, which never goes back, or an empty string if the share is not known."""
        if self._stage is None:
            return ""
        start, end, done = self._stage
        self._share = max(self._share, start + (end - start) * min(1.0, max(0.0, done())))
        filled = int(self._share * BAR_CHARS)
        return f"[{'#' * filled}{'-' * (BAR_CHARS - filled)}] {int(self._share * 100):3}% "


def is_shown() -> bool:
    """Return whether somebody can see the progress."""
    return sys.stderr.isatty()


@contextlib.contextmanager
def progress(text: str) -> Iterator[ProgressBar]:
    """Show a text and the seconds since the beginning on standard error, if it is a terminal."""
    task = ProgressBar()
    if not is_shown():
        yield task
        return
    done = threading.Event()
    begin = time.monotonic()
    text = "".join(char if char.isprintable() else "?" for char in text)

    def show() -> None:
        wait_s = FIRST_S
        while not done.wait(wait_s):
            wait_s = INTERVAL_S
            line = f"{task.bar()}{text}, {time.monotonic() - begin:.0f} s"
            with _writing:
                _lines[:] = [line[: shutil.get_terminal_size().columns - 1]]
                _write(_lines[0])

    thread = threading.Thread(target=show, name="progress", daemon=True)
    thread.start()
    _tasks.append(task)
    try:
        yield task
    finally:
        done.set()
        thread.join()
        with _writing:
            _clear()
        _tasks.remove(task)


@contextlib.contextmanager
def hide_progress() -> Iterator[None]:
    """Remove the line, and keep it away while something else is written to the terminal."""
    if not _tasks:  # servers log without the lock, which a forked worker could inherit in its locked state
        yield
        return
    with _writing:
        _clear()
        yield


def _clear() -> None:
    if _lines:
        _lines.clear()
        _write("")


def _write(text: str) -> None:
    with contextlib.suppress(OSError, ValueError):  # the terminal was closed
        sys.stderr.write(_CLEARED + text)
        sys.stderr.flush()
