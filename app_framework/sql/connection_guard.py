"""Lets background work decide when its code gets a connection, and take connections away from a thread that hangs."""

from __future__ import annotations

import socket
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Protocol

from sqlalchemy.pool import PoolProxiedConnection

from app_framework._internal.files.cuttable_sqlite import CuttableConnection


class ConnectionGuard(Protocol):
    """Sees each connection that the running code takes from a pool."""

    def admit(self, *, is_async: bool) -> None:
        """Return when the code may take a connection, or raise an error."""

    def watch(self, connection: PoolProxiedConnection) -> None:
        """Note a blocking connection that the code has taken."""


GUARD: ContextVar[ConnectionGuard | None] = ContextVar("connection guard", default=None)


def cut_connection(connection: PoolProxiedConnection) -> None:
    """End the running statement and the transaction of another thread, and let all further statements fail.

    Closing the connection instead would free memory that the driver is using in that thread.
    """
    if not connection.is_valid:  # it is back in the pool
        return
    driver: Any = connection.driver_connection
    connection.invalidate(soft=True)
    if isinstance(driver, CuttableConnection):
        driver.cut()
        return
    # The server may be away, and not every driver has these methods.
    with suppress(Exception), socket.socket(fileno=socket.dup(driver.fileno())) as channel:
        try:
            getattr(driver, "cancel_safe", driver.cancel)()
        finally:
            channel.shutdown(socket.SHUT_RDWR)
