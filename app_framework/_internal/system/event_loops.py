"""The choice of an event loop: that of asyncio or, except on Windows, uvloop.

On Windows, asyncio has two kinds, and neither can do everything. The usual one cannot *watch sockets* that it does not
own, such as those of psycopg or of the reloader. The other one has no subprocesses, and a limited number of sockets.
"""

from __future__ import annotations

import asyncio
import errno
import selectors
import sys
import warnings
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NoReturn

SOCKETS_MAX = 512
_WHEN = "on Windows with PostgreSQL, cluster.secret or --reload"

has_borrowed_sockets = False
"""Whether the listening sockets of this process belong to another one."""


def create_runner(watches_sockets: Callable[[], bool], *, uses_uvloop: bool = False) -> asyncio.Runner:
    """Return a runner whose loop can watch sockets if that is needed. The function is only called on Windows."""
    if uses_uvloop:
        return asyncio.Runner(loop_factory=import_uvloop())
    if sys.platform == "win32" and (has_borrowed_sockets or watches_sockets()):
        return asyncio.Runner(loop_factory=lambda: _WatchingLoop(_BoundedSelector()))
    return asyncio.Runner()


def run_in_new_loop[T](
    work: Coroutine[Any, Any, T], watches_sockets: Callable[[], bool], *, uses_uvloop: bool = False
) -> T:
    """Run a coroutine as `asyncio.run` does, in the loop of `create_runner`."""
    if sys.platform != "win32" and not uses_uvloop:
        return asyncio.run(work)
    with create_runner(watches_sockets, uses_uvloop=uses_uvloop) as runner:
        return runner.run(work)


def import_uvloop() -> Callable[[], asyncio.AbstractEventLoop]:
    """Return the function that creates a loop of uvloop.

    Raises:
        ValueError: with the reason why there is none, and what to do.
    """
    if sys.platform == "win32":
        raise ValueError("uvloop does not run on Windows. Write asyncio, or set uvloop only in a profile for servers")
    else:
        try:
            from uvloop import Loop
        except ImportError as error:
            is_missing = isinstance(error, ModuleNotFoundError) and error.name == "uvloop"
            reason = "is not installed" if is_missing else f"cannot be imported ({error})"
            raise ValueError(f"the package uvloop {reason}. Run `pip install uvloop`, or write asyncio") from None
        return partial(_prepare_uvloop, Loop)


def is_uvloop(loop: asyncio.AbstractEventLoop) -> bool:
    """Return whether a loop is one of uvloop, without importing that."""
    return isinstance(loop, getattr(sys.modules.get("uvloop"), "Loop", ()))


def check_open(writer: asyncio.StreamWriter) -> None:
    """Raise the error that asyncio has for a write to a lost connection. uvloop would raise a `RuntimeError`."""
    if writer.is_closing():
        raise ConnectionResetError("Connection lost")


def has_imported_psycopg() -> bool:
    """Return whether code without a configuration at hand may talk to PostgreSQL."""
    return "psycopg" in sys.modules


def _prepare_uvloop(create: Callable[[], asyncio.AbstractEventLoop]) -> asyncio.AbstractEventLoop:
    """Return a loop that can always be closed. uvloop hangs if its warning of an open connection is an error."""
    loop = create()
    close_with_warnings = loop.close

    def close() -> None:
        with warnings.catch_warnings(action="ignore", category=ResourceWarning):
            close_with_warnings()

    vars(loop)["close"] = close
    return loop


class _WatchingLoop(asyncio.SelectorEventLoop):
    async def _refuse_subprocess(self, *_: Any, **__: Any) -> NoReturn:
        hint = "Use: await asyncio.to_thread(subprocess.run, ...)"
        raise NotImplementedError(f"asyncio cannot start a subprocess {_WHEN}. {hint}")

    subprocess_exec = subprocess_shell = _refuse_subprocess


class _BoundedSelector(selectors.SelectSelector):
    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        """Refuse the socket with which the whole loop would fail."""
        if len(self.get_map()) >= SOCKETS_MAX:
            raise OSError(errno.EMFILE, f"at most {SOCKETS_MAX} sockets can be open {_WHEN}. Use WSL for more")
        return super().register(fileobj, events, data)
