"""Finds the user whose rights apply when a component reads a cube."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING, ParamSpec, TypeVar

from app_framework._internal.current_user import CURRENT_USER, NoUser, acting_as

if TYPE_CHECKING:
    from app_framework.security.principal import Principal

P = ParamSpec("P")
T = TypeVar("T")


class UnknownUserError(RuntimeError):
    """Raised when a thread reads cubes and may have lost the user of a request."""

    def __str__(self) -> str:
        return (
            "this thread does not know its user, and security.component-queries is `as-user`. Start it with "
            "`asyncio.to_thread(function)`, or let it run `contextvars.copy_context().run` with the function. To read "
            "all rows, use `cubes.unrestricted()`"
        )


def find_caller(loop: asyncio.AbstractEventLoop | None) -> Principal | NoUser | None:
    """Return the current user. Only the main thread and the event loop of the node may be without any.

    Raises:
        UnknownUserError: another thread has none.
    """
    user: Principal | NoUser | None = CURRENT_USER.get()
    if user is not NoUser.UNKNOWN:
        return user
    if threading.current_thread() is threading.main_thread() or (loop and asyncio._get_running_loop() is loop):
        return NoUser.APPLICATION
    raise UnknownUserError


class UserExecutor(ThreadPoolExecutor):
    """The default executor of a node's event loop. That of asyncio would lose the user in `run_in_executor`."""

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Call a function in a thread, for the current user."""
        user = find_caller(asyncio._get_running_loop())

        def call() -> T:
            with acting_as(user):
                return fn(*args, **kwargs)

        return super().submit(call)
