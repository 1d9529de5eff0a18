"""The user for whom the running code works. Child tasks keep it, also after the response has been sent.

Code without a value has lost its user. So whatever begins the application's own work has to say so.
"""

from __future__ import annotations

import asyncio
import functools
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum
from hashlib import sha256
from typing import Any


class NoUser(Enum):
    """The reason why code has no user."""

    APPLICATION = "application"  # its own work: the start, listeners of events, schedules and jobs
    UNKNOWN = "unknown"  # the context variables were lost on the way, perhaps those of a request


CURRENT_USER: ContextVar[Any] = ContextVar("current user", default=NoUser.UNKNOWN)
"""The `Principal` of the current request, None for a request without a login, or a `NoUser`."""


def find_user(loop: asyncio.AbstractEventLoop | None) -> Any:
    """Return the current user. Without one, the main thread runs a script, a command or a job of the application.

    Args:
        loop: the event loop of the node. Any thread can hand work to it, so it does not count as the main thread.
    """
    user = CURRENT_USER.get()
    if user is not NoUser.UNKNOWN or threading.current_thread() is not threading.main_thread():
        return user
    return user if loop is not None and asyncio._get_running_loop() is loop else NoUser.APPLICATION


def identify_user(user: Any) -> str:
    """Return a text that differs for any two users, also of the same name. Idempotency keys belong to it.

    Args:
        user: a value of `CURRENT_USER`. The application shares its keys with requests that have no login.
    """
    if user is None or isinstance(user, NoUser):
        return "nobody"
    return sha256(ascii(user.account or f"user {user.name}").encode()).hexdigest()[:32]


@contextmanager
def acting_as(user: object) -> Iterator[None]:
    """Set the current user for a block."""
    outer = CURRENT_USER.get()
    CURRENT_USER.set(user)
    try:
        yield
    finally:
        CURRENT_USER.set(outer)  # `reset` would fail when the garbage collector closes a coroutine


def as_application[**P, T](function: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Decorate a coroutine function that does the application's own work, whoever calls it."""

    @functools.wraps(function)
    async def call(*args: P.args, **kwargs: P.kwargs) -> T:
        with acting_as(NoUser.APPLICATION):
            return await function(*args, **kwargs)

    return call


def _keep_user_from_new_threads() -> None:
    """Let threads inherit every context variable except the user.

    The thread of a pool would work for its first user for ever, and nothing distinguishes a context that it has
    inherited from one that it was given for a call.
    """
    start = threading.Thread.start

    @functools.wraps(start)
    def start_without_user(thread: threading.Thread) -> None:
        with acting_as(NoUser.UNKNOWN):
            start(thread)

    threading.Thread.start = start_without_user  # type: ignore[method-assign, assignment]


if sys.flags.thread_inherit_context:  # an option of Python, which is on in free-threaded builds
    _keep_user_from_new_threads()
