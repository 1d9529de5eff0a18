"""Lets background work decide when its code gets a connection, and see those that it may have to cut."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Protocol

from sqlalchemy.pool import PoolProxiedConnection


class ConnectionGuard(Protocol):
    """Sees each connection that the running code takes from a pool."""

    def admit(self, *, is_async: bool) -> None:
        """Return when the code may take a connection, or raise an error."""

    def watch(self, connection: PoolProxiedConnection) -> None:
        """Note a blocking connection that the code has taken."""


GUARD: ContextVar[ConnectionGuard | None] = ContextVar("connection guard", default=None)
