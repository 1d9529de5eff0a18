"""Daemon threads that may call DuckDB or the application's code, and that the exit of the process waits for.

Python ends a daemon thread by force when it exits. If the thread is inside C++ code, the process aborts with SIGABRT.
An ordinary thread would avoid this, but one that blocks would keep the process alive for ever.
"""

from __future__ import annotations

import atexit
import logging
import threading
import time
from collections.abc import Callable

_logger = logging.getLogger("app_framework.daemon_threads")

EXIT_WAIT_S = 10.0
"""The time that the exit waits for all threads together. `Application.run` has `app.lifecycle.exit-timeout` instead."""
ABANDONED: set[threading.Thread] = set()
"""The threads that have outlived such a time, so that the exit does not wait for them again."""


class DaemonThread(threading.Thread):
    """A daemon thread that gets a limited time to finish when the process exits.

    Args:
        work: the function that the thread runs.
        name: the name of the thread, for the log.
        stop: asks the work to end, without waiting for it. It is called when the process exits.
    """

    def __init__(self, work: Callable[[], object], name: str, stop: Callable[[], object] = lambda: None) -> None:
        super().__init__(target=work, name=name, daemon=True)
        self.stop = stop

    @property
    def is_working(self) -> bool:
        """Whether the work has begun and not ended."""
        return self.is_alive()


class DaemonTimer(DaemonThread):
    """A `DaemonThread` that works after a delay. The exit of the process cancels it if it still waits."""

    def __init__(self, seconds: float, work: Callable[[], object], name: str) -> None:
        cancelled = threading.Event()
        due = threading.Event()

        def wait_and_work() -> None:
            if not cancelled.wait(seconds):
                due.set()
                work()

        super().__init__(wait_and_work, name, cancelled.set)
        self._due = due

    @property
    def is_working(self) -> bool:
        """Whether the work has begun and not ended."""
        return self._due.is_set() and self.is_alive()

    def cancel(self) -> None:
        """Prevent the work, unless it has begun."""
        self.stop()


@atexit.register
def _wait_for_threads() -> None:
    until_s = time.monotonic() + EXIT_WAIT_S
    while threads := [
        thread
        for thread in threading.enumerate()
        if isinstance(thread, DaemonThread) and thread.is_alive() and thread not in ABANDONED
    ]:
        if time.monotonic() >= until_s:
            names = ", ".join(repr(thread.name) for thread in threads)
            _logger.warning("exiting although these threads are still running after %g s: %s", EXIT_WAIT_S, names)
            return
        for thread in threads:
            thread.stop()
        for thread in threads:  # they may start further ones, which the next round finds
            thread.join(max(0.0, until_s - time.monotonic()))
