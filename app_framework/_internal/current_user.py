"""The user for whom the running code works. Child tasks keep it, also after the request has been answered."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum
from typing import Any


class NoUser(Enum):
    """The work that no request has begun."""

    APPLICATION = "application"  # the start, listeners, schedules and jobs
    UNKNOWN = "unknown"  # a thread that was started without the context variables of its creator


CURRENT_USER: ContextVar[Any] = ContextVar("current user", default=NoUser.UNKNOWN)
"""The `Principal` of the current request, None for a request without a login, or a `NoUser`."""


@contextmanager
def acting_as(user: object) -> Iterator[None]:
    """Set the current user for a block."""
    outer = CURRENT_USER.get()
    CURRENT_USER.set(user)
    try:
        yield
    finally:
        CURRENT_USER.set(outer)  # `reset` would fail when the garbage collector closes a coroutine
