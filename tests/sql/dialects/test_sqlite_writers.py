"""On SQLite, transactions that read and then write wait for each other, and readers wait for nobody."""

from __future__ import annotations

import asyncio
import sqlite3
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from fastapi import APIRouter, Depends, Request
from sqlalchemy import text
from sqlalchemy.exc import IntegrityError, OperationalError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_sessionmaker
from sqlalchemy.orm import Session

from app_framework import Autowired, after_commit, component
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import TransactionError, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import AsyncClient, Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

READ = text("SELECT value FROM counter")
WRITE = text("UPDATE counter SET value = :value")


@component
class Counter:
    def __init__(self, async_session: AsyncSession, session: Session) -> None:
        self.async_session, self.session = async_session, session
        self.mails: list[int] = []

    async def read(self) -> int:
        return int(await self.async_session.scalar(READ) or 0)

    async def increase(self) -> None:
        value = await self.read() + 1
        await asyncio.sleep(0.005)  # the others would read, too
        await self.async_session.execute(WRITE, {"value": value})
        self.mail(value)

    def increase_blocking(self) -> None:
        value = self.session.execute(READ).scalar_one() + 1
        time.sleep(0.005)
        self.session.execute(WRITE, {"value": value})
        self.mail(value)

    @transactional(new=True)
    async def increase_apart(self) -> None:
        await self.increase()

    @transactional(new=True)
    async def read_apart(self) -> int:
        return await self.read()

    @after_commit
    def mail(self, value: int) -> None:
        self.mails.append(value)


async def load_user(counter: Autowired[Counter]) -> None:
    await counter.read()


def load_user_blocking(counter: Autowired[Counter]) -> None:
    counter.session.scalar(READ)


inner = APIRouter()
BOTH = ["GET", "POST"]


@inner.api_route("/async", methods=BOTH)
async def increase(counter: Autowired[Counter], request: Request) -> None:
    assert await request.body() == b""
    await counter.increase()


@inner.api_route("/sync", methods=BOTH, dependencies=[Depends(load_user_blocking)])
def increase_blocking(counter: Autowired[Counter]) -> int:
    """It needs a thread three times: for the dependency, the handler and the check of its result."""
    counter.increase_blocking()
    return 1


@inner.api_route("/catching", methods=BOTH)
async def increase_if_possible(counter: Autowired[Counter]) -> None:
    with suppress(OperationalError):
        await counter.increase()


@inner.api_route("/mixed", methods=BOTH, dependencies=[Depends(load_user)])
def increase_after_async(counter: Autowired[Counter]) -> None:
    counter.increase_blocking()


@inner.api_route("/apart", methods=BOTH, dependencies=[Depends(load_user)])
async def increase_apart(counter: Autowired[Counter]) -> None:
    async with transaction():
        await counter.increase_apart()
        await counter.read()


@inner.api_route("/maker", methods=BOTH, dependencies=[Depends(load_user)])
async def increase_in_own_session(maker: Autowired[async_sessionmaker], counter: Autowired[Counter]) -> None:  # type: ignore[type-arg]
    async with maker.begin() as session:
        value = await session.scalar(READ) + 1
        await asyncio.sleep(0.005)
        await session.execute(WRITE, {"value": value})
    counter.mail(value)


@inner.get("/value")
async def read(counter: Autowired[Counter]) -> int:
    return await counter.read()


@inner.get("/value-blocking")
def read_blocking(counter: Autowired[Counter]) -> int:
    return int(counter.session.execute(READ).scalar_one())


@inner.post("/search", dependencies=[Depends(load_user)])
@transactional(read_only=True)
async def search(counter: Autowired[Counter]) -> int:
    return await counter.read()


@inner.get("/twice")
async def increase_twice(counter: Autowired[Counter]) -> None:
    await counter.read()
    await counter.increase_apart()
    await counter.increase()


router = APIRouter()
router.include_router(inner, prefix="/{shop}")


@contextmanager
def running(file: Path, **settings: object) -> Iterator[ApplicationContext]:
    with closing(sqlite3.connect(file)) as connection:
        connection.executescript(
            "CREATE TABLE IF NOT EXISTS counter (value int UNIQUE ON CONFLICT ROLLBACK);"
            "DELETE FROM counter; INSERT INTO counter VALUES (0)"
        )
    auto = (SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration)
    limits = {"server.port": 0, "server.threads.max": 2, "sql.pool-size": 3, "sql.url": f"sqlite:///{file}"}
    with ContextRunner(auto=auto, sources=[Counter, router]).properties(limits | settings).run() as context:
        yield context


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("writers") / "counter.db"


@pytest.fixture(scope="module")
def shop(file: Path) -> Iterator[ApplicationContext]:
    with running(file) as context:
        yield context


@pytest.fixture
def context(shop: ApplicationContext, file: Path) -> ApplicationContext:
    with closing(sqlite3.connect(file)) as connection, connection:
        connection.execute("UPDATE counter SET value = 0")
    shop[Counter].mails.clear()
    return shop


def value_of(context: ApplicationContext) -> int:
    return context.call(context[Counter].read_apart())


async def ask(context: ApplicationContext, method: str, path: str, times: int = 1) -> list[int]:
    async with AsyncClient(context) as client:
        answers = await asyncio.gather(*(client.request(method, f"/shop/{path}") for _ in range(times)))
    return [each.status_code for each in answers]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "path"),
    [
        *(("POST", path) for path in ("async", "sync", "mixed", "apart", "maker")),
        *(("GET", path) for path in ("async", "sync", "mixed", "catching")),
    ],
)
def test_concurrent_increments_lose_none(context: ApplicationContext, method: str, path: str) -> None:
    """There are more requests than threads and connections."""
    assert context.call(ask(context, method, path, 10)) == [200] * 10
    assert (value_of(context), sorted(context[Counter].mails)) == (10, list(range(1, 11)))


@pytest.mark.slow
def test_two_applications_with_one_file_lose_none(context: ApplicationContext, file: Path) -> None:
    with running(file) as other, ThreadPoolExecutor(2) as threads:
        statuses = threads.map(lambda each: each.call(ask(each, "POST", "async", 8)), (context, other))
        assert list(statuses) == [[200] * 8] * 2
    assert value_of(context) == 16


@pytest.mark.promise
def test_readers_do_not_wait_for_writers(context: ApplicationContext) -> None:
    """Not for the lock, and not for the connections and threads of waiting writers."""

    async def work() -> list[int]:
        has_written, may_end = asyncio.Event(), asyncio.Event()

        async def hold() -> None:
            async with transaction():
                await context[Counter].increase()
                has_written.set()
                await may_end.wait()

        holder = asyncio.create_task(hold())
        await has_written.wait()
        writers = asyncio.gather(ask(context, "POST", "async", 5), ask(context, "POST", "sync", 5))
        readers = [("GET", "value"), ("GET", "value-blocking"), ("POST", "search")] * 2
        statuses = [status for each in readers for status in await ask(context, *each)]
        assert not writers.done()
        may_end.set()
        await holder
        return [*statuses, *(status for each in await writers for status in each)]

    assert context.call(work()) == [200] * 16
    assert value_of(context) == 11


@pytest.mark.promise
def test_related_transactions_do_not_wait_for_themselves(context: ApplicationContext) -> None:
    counter = context[Counter]

    async def work() -> int:
        async with transaction():
            await counter.read()
            await asyncio.gather(counter.increase_apart(), counter.increase_apart())
            await counter.read()
            async with context[AsyncEngine].begin() as connection:
                await connection.execute(text("UPDATE counter SET value = value + 1"))
            await counter.increase()
            return await counter.read_apart()

    assert (context.call(work()), value_of(context)) == (3, 4)


def test_a_call_after_an_inner_commit_does_not_wait_for_the_outer_transaction(context: ApplicationContext) -> None:
    counter = context[Counter]

    async def work() -> None:
        async with transaction():
            await counter.read()
            async with transaction(new=True):
                await after_commit(Counter.increase_apart)(counter)

    context.call(work())
    assert value_of(context) == 1


@pytest.mark.promise
def test_a_request_that_has_committed_something_is_not_retried(context: ApplicationContext) -> None:
    with Client(context) as client:
        answer = client.get("/shop/twice")
    assert (answer.status_code, value_of(context)) == (503, 1)


@pytest.mark.slow
def test_a_writer_that_waits_too_long_returns_503_and_leaves_the_queue(tmp_path: Path) -> None:
    with running(tmp_path / "counter.db", **{"sql.pool-timeout": "100ms"}) as context, Client(context) as client:
        with transaction():
            context[Counter].increase_blocking()
            with ThreadPoolExecutor(1) as other:
                answers = list(other.map(client.post, ("/shop/async", "/shop/sync")))
        assert {(each.status_code, "sql.pool-timeout" in each.text) for each in answers} == {(503, True)}
        assert client.post("/shop/async").status_code == 200


@pytest.mark.promise
def test_cancelled_writers_pass_the_turn_on(context: ApplicationContext) -> None:
    async def work() -> None:
        for steps in range(8):
            writers = [asyncio.create_task(context[Counter].increase_apart()) for _ in range(3)]
            await asyncio.sleep(steps / 1_000)
            for each in writers:
                each.cancel()
            await asyncio.wait(writers)

    context.call(work())
    assert context.call(ask(context, "POST", "async", 3)) == [200] * 3
    assert value_of(context) == len(context[Counter].mails)


@pytest.mark.promise
@pytest.mark.parametrize("goes_on", [False, True])
def test_a_transaction_that_sqlite_has_rolled_back_is_not_committed(context: ApplicationContext, goes_on: bool) -> None:
    counter = context[Counter]

    def work() -> None:
        with transaction():
            counter.increase_blocking()
            with suppress(IntegrityError):
                counter.session.execute(text("INSERT INTO counter VALUES (1)"))
            if goes_on:
                counter.increase_blocking()

    with pytest.raises(TransactionError, match="has aborted it"):
        work()
    assert (value_of(context), counter.mails) == (0, [])
