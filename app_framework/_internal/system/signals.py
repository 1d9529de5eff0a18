"""The signals that this process receives."""

from __future__ import annotations

import asyncio
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from types import FrameType

if sys.platform == "win32":
    STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGBREAK)
else:
    STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)

_WAKE_EVERY_S = 0.2


@contextmanager
def handle_stop_signals(stop: Callable[[int], object]) -> Iterator[None]:
    """Call a function in the running event loop for each signal that asks this process to stop."""
    loop = asyncio.get_running_loop()

    def stop_soon(number: int, _: object) -> None:
        loop.call_soon_threadsafe(stop, number)

    with ExitStack() as handlers:
        try:
            for number in STOP_SIGNALS:
                loop.add_signal_handler(number, stop, number)
                handlers.callback(loop.remove_signal_handler, number)
        except NotImplementedError:  # the event loops of Windows
            for number in STOP_SIGNALS:
                handlers.callback(signal.signal, number, signal.signal(number, stop_soon))
            handlers.callback(loop.create_task(_keep_awake(), name="signals").cancel)
        yield


async def _keep_awake() -> None:
    """Let Python run its handlers. On Windows, a signal does not end the wait for sockets."""
    while True:  # noqa: ASYNC110
        await asyncio.sleep(_WAKE_EVERY_S)


@contextmanager
def interrupt_after(delay_s: float, interrupt: Callable[[FrameType | None], object]) -> Iterator[None]:
    """Call a function amid the code of the block after a delay, and then each second until it raises an error.

    Nothing happens on Windows, outside the main thread, or while other code uses the timer.
    """
    with ExitStack() as stack:
        if sys.platform != "win32" and _has_timer() and not signal.getitimer(signal.ITIMER_REAL)[0]:

            def handle(_: int, frame: FrameType | None) -> None:
                interrupt(frame)
                signal.setitimer(signal.ITIMER_REAL, 1.0)

            stack.callback(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, handle))
            stack.callback(signal.setitimer, signal.ITIMER_REAL, 0)
            signal.setitimer(signal.ITIMER_REAL, delay_s)
        yield


def cancel_interruption() -> None:
    """Let the rest of the current block of `interrupt_after` take any time."""
    if sys.platform != "win32" and _has_timer():
        signal.setitimer(signal.ITIMER_REAL, 0)


@contextmanager
def handle_interruptions(interrupt: Callable[[], object]) -> Iterator[None]:
    """Call a function amid the code of the main thread, also a blocking call, at each `interrupt_main_thread`."""
    with ExitStack() as stack:
        if sys.platform != "win32":  # this signal is ignored by default, so a late one does no harm
            stack.callback(signal.signal, signal.SIGURG, signal.signal(signal.SIGURG, lambda *_: interrupt()))
        yield


def interrupt_main_thread() -> None:
    """Let the main thread call the function of `handle_interruptions`. Nothing happens on Windows."""
    if sys.platform != "win32" and (main := threading.main_thread().ident) is not None:
        signal.pthread_kill(main, signal.SIGURG)


def _has_timer() -> bool:
    return hasattr(signal, "setitimer") and threading.current_thread() is threading.main_thread()
