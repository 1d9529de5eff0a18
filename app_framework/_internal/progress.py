"""A line on a terminal that shows that a long task goes on. It disappears when the task ends.

>>> with progress("Reading data.csv"):       # prints nothing where standard error is not a terminal
...     pass
"""

from __future__ import annotations

import contextlib
import shutil
import sys
import threading
import time
from collections.abc import Iterator

FIRST_S = 1.0
"""Shorter tasks show nothing."""

INTERVAL_S = 0.5

_CLEARED = "\r\x1b[K"
_lines: list[str] = []
"""The line on the terminal, if there is one."""


@contextlib.contextmanager
def progress(text: str) -> Iterator[None]:
    """Show a text and the seconds since the beginning on standard error, if it is a terminal."""
    if not sys.stderr.isatty():
        yield
        return
    done, begin = threading.Event(), time.monotonic()
    text = "".join(each if each.isprintable() else "?" for each in text)

    def show() -> None:
        wait_s = FIRST_S
        while not done.wait(wait_s):
            wait_s = INTERVAL_S
            line = f"{text}, {time.monotonic() - begin:.0f} s"
            _lines[:] = [line[: shutil.get_terminal_size().columns - 1]]
            _write(_lines[0])

    thread = threading.Thread(target=show, name="progress", daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
        clear()


def clear() -> None:
    """Remove the line before something else is written to the terminal."""
    if _lines:
        _lines.clear()
        _write("")


def _write(text: str) -> None:
    with contextlib.suppress(OSError, ValueError):  # the terminal was closed
        sys.stderr.write(_CLEARED + text)
        sys.stderr.flush()
