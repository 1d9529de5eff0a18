"""Ends the work of asyncpg without dropping the connection of a cancel request.

PgBouncer 1.18 crashes if a client closes that connection before it does. asyncpg sends the request from a task of its
own, which it cancels as soon as the main connection is closed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from sqlalchemy.pool import PoolProxiedConnection
from sqlalchemy.util import await_only, greenlet_spawn

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.concurrency.deadline import find_deadline

ABANDONED_CONNECT_S = 5.0
"""The time for which connecting goes on after its caller was cancelled."""

_returns = BackgroundTasks("a cancelled request")


async def cancel_and_terminate(driver: Any, timeout_s: float) -> None:
    """Cancel the statement of a connection, wait until the server has closed the cancel request, and disconnect."""
    if driver.is_closed():
        return
    is_sent = asyncio.get_running_loop().create_future()
    try:
        async with asyncio.timeout(timeout_s):
            await driver._cancel(is_sent)  # the public `close` calls this in the driver's task  # noqa: SLF001
        await is_sent
    finally:
        driver.terminate()


def connect_shielded(connect: Callable[[], PoolProxiedConnection]) -> PoolProxiedConnection:
    """Take a connection. If the deadline cancels the caller, that goes on, and the connection returns to its pool.

    A cancelled ping would send a cancel request too, and a cancelled handshake logs an exception that nobody retrieves.
    """
    if find_deadline() is None:
        return connect()
    connecting = asyncio.create_task(greenlet_spawn(connect), name="checkout of a connection")
    try:
        await_only(asyncio.wait([connecting]))
    except asyncio.CancelledError:
        _returns.start(_return_when_connected(connecting), "return of a connection")
        raise
    return connecting.result()


async def _return_when_connected(connecting: asyncio.Task[PoolProxiedConnection]) -> None:
    with suppress(Exception):  # the next request reports a server that is unavailable
        connection = await asyncio.wait_for(connecting, ABANDONED_CONNECT_S)
        await greenlet_spawn(connection.close)
