"""Imports on first use that leave the event loop free.

A library takes seconds to import on a busy machine, or before it is compiled. Meanwhile, a node must keep responding.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from importlib import import_module
from typing import Any

ARROW = ("pyarrow", "pyarrow.acero")
"""Arrow imports the second with its first grouping, and with it pandas, if that is installed."""
HTTP_CLIENT = ("httpx", "httpcore", "anyio._backends._asyncio")
"""httpx imports the others with its first client and its first connection."""

_imported: set[str] = set()  # `sys.modules` also has those that another thread has only begun
_running: dict[object, Future[Any]] = {}  # by function and arguments


async def import_in_thread(*names: str) -> None:
    """Load modules, so that their `import` statements take no time. Those statements report any failure."""
    for name in names:
        if name not in _imported:
            with suppress(Exception):
                await load_in_thread(import_module, name)
            _imported.add(name)


def is_imported(name: str) -> bool:
    """Return whether `import_in_thread` is done with a module."""
    return name in _imported


async def load_in_thread[T](load: Callable[..., T], *arguments: str) -> T:
    """Return the result of a function that imports many modules. Callers that come meanwhile share its run."""
    if getattr(asyncio.get_running_loop(), "_has_virtual_time", False):
        return load(*arguments)  # a seed must run the same way, whatever is imported already
    key = (load, arguments)
    future: Future[T] | None = _running.get(key)
    if future is None:
        executor = ThreadPoolExecutor(1, "late-import")  # the application may occupy all threads of the default one
        future = executor.submit(copy_context().run, partial(load, *arguments))
        executor.shutdown(wait=False)
        _running[key] = future
        future.add_done_callback(lambda _: _running.pop(key, None))
    return await asyncio.shield(asyncio.wrap_future(future))
