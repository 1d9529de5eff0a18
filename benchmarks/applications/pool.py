"""Loads that fill the connection pool, on our pool and on SQLAlchemy's plain first-come queue.

The loads of the connection pool are tasks that sleep in PostgreSQL, without HTTP. The plain queue is SQLAlchemy's pool
of the same size. Four clients send the quick requests of 0.1 s. The batch has 108 items of 0.5 s, and a pool of 10.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from statistics import median
from typing import Any

from sqlalchemy import URL, text
from sqlalchemy.ext.asyncio import AsyncEngine, create_async_engine

from app_framework.sql import NoFreeConnectionError, defaults
from app_framework.sql.database import DatabaseSettings, SqlDatabase, read_address
from app_framework.testing import postgres
from benchmarks.trials import Bound, Figure, Tell, merge_trials

SLOW_S = 3.0
QUICK_S = 0.1
QUICK_CLIENTS = 4
STREAM_S = 6.0
WORKERS = 9
ITEMS = 108
ITEM_S = 0.5
SECOND_S = 0.2
SAME = Bound(1.2, noisy=True)
SLEEP = text("SELECT pg_sleep(:seconds)")


def measure_pool(trials: int, tell: Tell) -> Sequence[Figure]:
    """Run all loads on a server on this machine. They mostly sleep there, so the processor matters little."""
    tried = []
    with postgres() as address:
        for trial in range(1, trials + 1):
            tell(f"pool: trial {trial} of {trials}")
            tried.append(asyncio.run(_run_loads(read_address(address))))
    return merge_trials(tried)


async def _run_loads(url: URL) -> list[Figure]:
    figures = []
    for requests, size in ((40, 10), (12, 3)):
        async with _open_ours(url, size) as engine:
            refused = await _count_refused(requests, partial(_hold, engine, SLOW_S))
        title = f"{requests} requests of {SLOW_S:g} s at once, pool of {size}: refused"
        figures.append(Figure(title, [refused], "", Bound(0)))

    async with _open_ours(url, 3) as engine:
        ours = await _serve_beside_streams(engine)
    async with _open_plain(url, 3) as engine:
        plain = await _serve_beside_streams(engine)
    figures += _compare("Quick requests beside two streams, pool of 3", ours, plain)

    async with _open_ours(url, 10) as engine:
        ours, batch_s = await _serve_beside_batch(engine)
    async with _open_plain(url, 10) as engine:
        plain, plain_batch_s = await _serve_beside_batch(engine)
    figures += _compare(f"Quick requests beside a batch with {WORKERS} second transactions at a time", ours, plain)
    figures.append(Figure("… time of the batch, against the plain queue", [batch_s / plain_batch_s], "x", SAME))

    async with _open_ours(url, 10) as engine:
        refused = await _count_refused(60, partial(_nest, engine))
    title = f"60 requests at once, each with a second transaction of {SECOND_S:g} s: refused"
    return [*figures, Figure(title, [refused], "", Bound(0))]


def _compare(title: str, ours_s: list[float], plain_s: list[float]) -> list[Figure]:
    return [
        Figure(f"{title}: median time, against a plain queue", [median(ours_s) / median(plain_s)], "x", SAME),
        Figure("… median time", [median(ours_s)]),
        Figure("… served", [len(ours_s)], ""),
        Figure("… served by the plain queue", [len(plain_s)], ""),
    ]


@asynccontextmanager
async def _open_ours(url: URL, size: int) -> AsyncIterator[AsyncEngine]:
    database = SqlDatabase(DatabaseSettings("sql", url, pool_size=size, slow_s=0))
    try:
        await _open_connections(database.async_engine, size)
        yield database.async_engine
    finally:
        await database.close()


@asynccontextmanager
async def _open_plain(url: URL, size: int) -> AsyncIterator[AsyncEngine]:
    timeout_s = defaults.POOL_TIMEOUT_S
    engine = create_async_engine(url, pool_size=size, max_overflow=0, pool_timeout=timeout_s, pool_pre_ping=True)
    try:
        await _open_connections(engine, size)
        yield engine
    finally:
        await engine.dispose()


async def _open_connections(engine: AsyncEngine, size: int) -> None:
    await asyncio.gather(*(_hold(engine, QUICK_S) for _ in range(size)))


async def _count_refused(requests: int, serve: Callable[[], Awaitable[None]]) -> int:
    async def is_refused() -> bool:
        try:
            await serve()
        except NoFreeConnectionError:
            return True
        return False

    return sum(await asyncio.gather(*(is_refused() for _ in range(requests))))


async def _serve_beside_streams(engine: AsyncEngine) -> list[float]:
    streams = asyncio.gather(_hold(engine, STREAM_S), _hold(engine, STREAM_S))
    return await _serve_quick_requests(engine, streams)


async def _serve_beside_batch(engine: AsyncEngine) -> tuple[list[float], float]:
    """Return the times of the quick requests, and that of the batch."""
    items = iter(range(ITEMS))

    async def work() -> None:
        for _ in items:
            await _hold(engine, ITEM_S)

    async def run_batch() -> float:
        begun_s = time.perf_counter()
        async with engine.begin():
            await asyncio.gather(*(work() for _ in range(WORKERS)))
        return time.perf_counter() - begun_s

    batch = asyncio.create_task(run_batch())
    return await _serve_quick_requests(engine, batch), batch.result()


async def _serve_quick_requests(engine: AsyncEngine, other: asyncio.Future[Any]) -> list[float]:
    """Return the times of the requests that some clients send one after the other, until other work has ended."""
    times_s = []

    async def send() -> None:
        while not other.done():
            begun_s = time.perf_counter()
            await _hold(engine, QUICK_S)
            times_s.append(time.perf_counter() - begun_s)

    await asyncio.gather(other, *(send() for _ in range(QUICK_CLIENTS)))
    return times_s


async def _nest(engine: AsyncEngine) -> None:
    async with engine.begin():
        await _hold(engine, SECOND_S)


async def _hold(engine: AsyncEngine, seconds: float) -> None:
    async with engine.begin() as connection:
        await connection.execute(SLEEP, {"seconds": seconds})
