"""The choice of an event loop. Only Windows has two kinds, and neither can do everything.

The usual one cannot *watch sockets* that it does not own, such as those of psycopg or of the reloader. The other one
has no subprocesses, and a limited number of sockets.
"""

from __future__ import annotations

import asyncio
import errno
import selectors
import sys
from collections.abc import Callable, Coroutine
from typing import Any, NoReturn, TypeVar

T = TypeVar("T")

SOCKETS_MAX = 512
_WHEN = "on Windows with PostgreSQL, cluster.ssl or --reload"

has_borrowed_sockets = False
"""Whether the listening sockets of this process belong to another one."""


def create_runner(watches_sockets: Callable[[], bool]) -> asyncio.Runner:
    """Return a runner whose loop can watch sockets if that is needed. The function is only called on Windows."""
    if sys.platform == "win32" and (has_borrowed_sockets or watches_sockets()):
        return asyncio.Runner(loop_factory=lambda: _WatchingLoop(_BoundedSelector()))
    return asyncio.Runner()


def run_in_new_loop(work: Coroutine[Any, Any, T], watches_sockets: Callable[[], bool]) -> T:
    """Run a coroutine as `asyncio.run` does, in the loop of `create_runner`."""
    if sys.platform == "win32":
        with create_runner(watches_sockets) as runner:
            return runner.run(work)
    else:
        return asyncio.run(work)


def has_imported_psycopg() -> bool:
    """Return whether code without a configuration at hand may talk to PostgreSQL."""
    return "psycopg" in sys.modules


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
