"""The work that takes a connection, and whether it holds up the work that has taken another one.

Python does not show which task or thread waits for which. So this is a guess, from who has started whom.
"""

from __future__ import annotations

import asyncio
import threading
import weakref
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from sqlalchemy.pool import PoolProxiedConnection

from app_framework._internal.concurrency.deadline import CURRENT_DEADLINE, Deadline
from app_framework.boot.deferred_calls import IS_AFTER_COMMIT

ANCESTORS_MAX = 8
"""The most tasks and threads that are remembered of those that have started each other."""
BORROWER = "app_framework.borrower"
"""The key in the `record_info` of a connection with the work that has taken it."""


@dataclass(eq=False, slots=True, frozen=True)
class _Runner:
    """A task, or one call in a thread. The next call in the same thread of a pool has another context."""

    host: weakref.ref[object]  # the task or thread
    identity: object
    ancestors: tuple[object, ...]  # the identities of those that took a connection, and then started this one


_RUNNER: ContextVar[_Runner | None] = ContextVar("task or thread that takes connections", default=None)
_HOLDS_UP_OTHERS = ContextVar("holding a lock that holders of connections may wait for", default=False)
_callers: weakref.WeakKeyDictionary[asyncio.Task[Any], asyncio.Task[Any]] = weakref.WeakKeyDictionary()


@dataclass(eq=False, slots=True)
class Borrower:
    """The work that requests one connection."""

    identity: object  # stands for its task, or its call in a thread
    ancestors: tuple[object, ...] = ()  # the same for those that took a connection, and then started it
    request: Deadline | None = None  # stands for its request
    is_in_route: bool = False  # whether it is a dependency or the handler of that request, which run one at a time
    holds_up_others: bool = False  # whether it has a lock for which holders of connections may be waiting
    is_after_commit: bool = False  # whether it is a call with `@after_commit`, whose failure no client learns of

    @classmethod
    def of_running_code(cls) -> Borrower:
        """Describe the caller."""
        task = _find_task()
        host = task or threading.current_thread()
        runner = _RUNNER.get()
        if runner is None or runner.host() is not host:
            ancestors = () if runner is None else (runner.identity, *runner.ancestors)[:ANCESTORS_MAX]
            runner = _Runner(weakref.ref(host), object() if task is None else weakref.ref(task), ancestors)
            _RUNNER.set(runner)
        request = CURRENT_DEADLINE.get()
        is_in_route = request is not None and request.is_route(host)
        return cls(
            runner.identity, runner.ancestors, request, is_in_route, _HOLDS_UP_OTHERS.get(), IS_AFTER_COMMIT.get()
        )

    def may_block(self, holder: Borrower) -> bool:
        """Return whether a holder is likely to keep its connection for as long as this borrower waits."""
        return holder.identity == self.identity or holder.identity in self.ancestors or self._shares_route(holder)

    def _shares_route(self, holder: Borrower) -> bool:
        return holder.is_in_route and holder.request is self.request


def hand_to_route(connection: PoolProxiedConnection) -> None:
    """Note that a connection is that of a request's own transaction, whichever task or thread has taken it."""
    borrower: Borrower | None = (connection.record_info or {}).get(BORROWER)
    if borrower is not None and borrower.request is not None:
        borrower.is_in_route = True


def start_for_caller[T](work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
    """Start a task that the caller waits for. Its connections count as those of the caller."""
    task = asyncio.create_task(work, name=name)
    if (caller := _find_task()) is not None:
        _callers[task] = caller
        task.add_done_callback(_callers.pop)
    return task


@contextmanager
def hold_up_others() -> Iterator[None]:
    """Let the running code use the reserve of a pool, because holders of connections may be waiting for it."""
    with _HOLDS_UP_OTHERS.set(True):
        yield


def _find_task() -> asyncio.Task[Any] | None:
    task = asyncio.current_task() if asyncio._get_running_loop() is not None else None
    return None if task is None else _callers.get(task, task)
