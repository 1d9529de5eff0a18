"""Waits of request handlers without `async`, which must not use up the threads that other requests need."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def spare_thread() -> Iterator[None]:
    """Allow one more thread for handlers while this one waits for another request.

    That request needs a thread to go on, for example to validate its response. Otherwise, waiting requests would take
    all threads and wait until their time limit. Outside of the threads of handlers, nothing changes.
    """
    is_added = _add_threads(1)
    try:
        yield
    finally:
        if is_added:
            _add_threads(-1)


def _add_threads(number: int) -> bool:
    if "anyio" not in sys.modules:  # an application without the web server
        return False
    from anyio import from_thread, to_thread

    def add() -> None:
        to_thread.current_default_thread_limiter().total_tokens += number

    with suppress(RuntimeError):  # another kind of thread, or the event loop has ended
        from_thread.run_sync(add)
        return True
    return False
