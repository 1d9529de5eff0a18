"""Refreshes of tables that follow a source, for queries with `fresh` and for the reloads of pages."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from app_framework.database.errors import StaleTableError

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.database.feeding.refresh_queue import RefreshQueue

# The error itself may quote rows that the user must not read.
_UNREADABLE = "its source cannot be read completely now. The health of the cluster has the cause"


async def refresh_tables(database: Database, tables: Iterable[str], timeout_s: float) -> None:
    """Wait until tables have everything that their sources have now. Any event loop may call this.

    Raises:
        StaleTableError: a source cannot be read, or not in time.
    """
    if queues := _list_queues(database, tables):
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(_await_all(queues, timeout_s), queues[0].loop))


def refresh_tables_sync(database: Database, tables: Iterable[str], timeout_s: float) -> None:
    """Do the same as `refresh_tables`, and block this thread until then."""
    if queues := _list_queues(database, tables):
        with suppress(RuntimeError):  # this thread has no loop
            if asyncio.get_running_loop() is queues[0].loop:
                raise StaleTableError(queues[0].table, "this call blocks the event loop. Await the query instead")
        asyncio.run_coroutine_threadsafe(_await_all(queues, timeout_s), queues[0].loop).result()


def has_read_sources(database: Database, tables: Iterable[str], since_s: float) -> bool:
    """Return whether tables have everything that their sources had at a monotonic time."""
    return all(queue.complete_s >= since_s for queue in _list_queues(database, tables))


async def catch_up_sources(database: Database, tables: Iterable[str], since_s: float, timeout_s: float) -> float:
    """Wait a moment until tables have that. Return 0 if they do, and otherwise the seconds after which they may."""
    queues = [queue for queue in _list_queues(database, tables) if queue.complete_s < since_s]
    if not queues:
        return 0.0

    async def catch_up_all() -> float:
        return max(await asyncio.gather(*(queue.catch_up(since_s, timeout_s) for queue in queues)))

    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(catch_up_all(), queues[0].loop))


def _list_queues(database: Database, tables: Iterable[str]) -> list[RefreshQueue]:
    return [queue for name in sorted(tables) if (queue := database.sources.get(name).refreshes)]


async def _await_all(queues: Iterable[RefreshQueue], timeout_s: float) -> None:
    results = {queue: queue.request() for queue in queues}
    try:
        async with asyncio.timeout(timeout_s):
            for queue, result in results.items():
                if not await result:
                    raise StaleTableError(queue.table, queue.obstacle or _UNREADABLE, retryable=not queue.obstacle)
    except TimeoutError:
        raise StaleTableError(queue.table, f"its source was not read within {timeout_s:.3g} s (`timeout`)") from None
    finally:
        for result in results.values():
            result.cancel()
