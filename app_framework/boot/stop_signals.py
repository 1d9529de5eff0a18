"""Handles SIGTERM and SIGINT before an application starts, while it starts, and while it runs."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from app_framework._internal.system.signals import handle_stop_signals

if TYPE_CHECKING:
    from app_framework.boot.context import ApplicationContext


class StopSignals:
    """The signals that end one application.

    Attributes:
        number: the last signal that arrived; SIGINT if there was none.
    """

    def __init__(self, context: ApplicationContext) -> None:
        self.number: int = signal.SIGINT
        self._context = context
        self._received = 0

    @contextlib.contextmanager
    def ending_at_once(self) -> Iterator[None]:
        """Let SIGINT end the process as SIGTERM does, while no component has to be closed yet.

        A KeyboardInterrupt could be raised anywhere, and a library might suppress it or turn it into another error. The
        application would then start although a stop was requested.
        """
        python_raises = signal.getsignal(signal.SIGINT) is signal.default_int_handler
        if not python_raises or threading.current_thread() is not threading.main_thread():
            yield
            return
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        try:
            yield
        finally:
            signal.signal(signal.SIGINT, signal.default_int_handler)

    @contextlib.contextmanager
    def stopping_in_order(self) -> Iterator[None]:
        """Stop the application at the first signal, even while it starts. End the process at once at the second.

        Outside the main thread, Python receives no signals, so other code has to stop the application.
        """
        if threading.current_thread() is not threading.main_thread():
            yield
            return
        starter = asyncio.current_task()
        assert starter is not None
        with handle_stop_signals(lambda number: self._stop(number, starter)):
            yield

    def _stop(self, number: int, starter: asyncio.Task[object]) -> None:
        self.number = number
        self._received += 1
        if self._received > 1:
            os._exit(128 + number)
        if self._context.is_starting:
            starter.cancel()  # the components created so far are closed in reverse order
        self._context.request_stop()
