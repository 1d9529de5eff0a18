"""Finds the user whose rights apply when a component reads a cube."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from app_framework._internal.current_user import NoUser, find_user

if TYPE_CHECKING:
    from app_framework.security.principal import Principal


class UnknownUserError(RuntimeError):
    """Raised when code reads cubes and may have lost the user of a request."""

    def __str__(self) -> str:
        return (
            "this code does not know its user, whose rights apply to cubes. Python does not pass the "
            "user on to a thread, or to what a thread hands on. Start it with `asyncio.to_thread(function)`, or with "
            "`pool.submit(contextvars.copy_context().run, function)`. Only work that serves no user takes "
            "`cubes.unrestricted()`, which reads all rows"
        )


def find_caller(loop: asyncio.AbstractEventLoop | None) -> Principal | NoUser | None:
    """Return the current user, or `NoUser.APPLICATION`.

    Raises:
        UnknownUserError: the user was lost.
    """
    user: Principal | NoUser | None = find_user(loop)
    if user is NoUser.UNKNOWN:
        raise UnknownUserError
    return user
