"""Requests with several transactions on PostgreSQL: many at once, and with a timeout."""

import asyncio
import gc
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from typing import Annotated, Any

import pytest
from fastapi import APIRouter, Depends, Request, Response
from sqlalchemy import Engine, NullPool, create_engine, event, text
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_sessionmaker
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware

from app_framework import Autowired, after_commit
from app_framework.boot import ApplicationContext
from app_framework.boot.deferred_calls import make_deferred
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import TransactionError, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.database import SqlDatabase, read_address
from app_framework.testing import Client, ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.examples import sample

pytestmark = pytest.mark.slow

CLIENTS = 20
CANCEL_REQUEST = 80_877_102
BLOCKED_S = 30
READ = text("SELECT 1")
WRITE = text("INSERT INTO entries DEFAULT VALUES")
SLEEP = text(f"SELECT pg_sleep({BLOCKED_S})")


class Base(DeclarativeBase):
    pass


class Entry(Base):
    __tablename__ = "entries"
    id: Mapped[int] = mapped_column(primary_key=True)


async def pass_on(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    return await call_next(request)


@pytest.fixture
def outside(postgres_address: str) -> Iterator[Engine]:
    engine = create_engine(read_address(postgres_address), poolclass=NullPool)
    Base.metadata.drop_all(engine)
    Base.metadata.create_all(engine)
    gc.disable()
    yield engine
    gc.enable()


@contextmanager
def serve(address: str, *sources: Any, **settings: object) -> Iterator[tuple[ApplicationContext, Client]]:
    runner = ContextRunner(
        auto=(SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration), sources=sources
    )
    runner = runner.properties({"server.enabled": False, "sql.url": address, **settings})
    with runner.run() as node, Client(node) as client:
        yield node, client


def count_entries(engine: Engine) -> int:
    with engine.connect() as connection:
        return int(connection.execute(text("SELECT count(*) FROM entries")).scalar_one())


def read_user(session: Autowired[Session]) -> None:
    session.execute(READ)
    time.sleep(0.05)  # so that the requests overlap


async def read_user_async(session: Autowired[AsyncSession]) -> None:
    await session.execute(READ)
    await asyncio.sleep(0.05)


nesting = APIRouter()


@nesting.post("/def", dependencies=[Depends(read_user)])
def nest(depth: int, session: Autowired[Session]) -> None:
    @after_commit
    @transactional(new=True)
    def listen(left: int) -> None:
        session.add(Entry())
        if left:
            listen(left - 1)

    with transaction(new=True):
        session.execute(WRITE)
        if depth > 2:
            nest(depth - 1, session)
        else:
            listen(1)


@nesting.post("/async", dependencies=[Depends(read_user_async)])
async def nest_async(depth: int, session: Autowired[AsyncSession]) -> None:
    @after_commit
    @transactional(new=True)
    async def listen(left: int) -> None:
        session.add(Entry())
        if left:
            await listen(left - 1)

    async with transaction(new=True):
        await session.execute(WRITE)
        if depth > 2:
            await nest_async(depth - 1, session)
        else:
            await listen(1)


@nesting.post("/flush", dependencies=[Depends(read_user_async)])
async def write_at_the_commit(session: Autowired[AsyncSession]) -> None:
    async with transaction(new=True):
        session.add(Entry())


@nesting.post("/gather", dependencies=[Depends(read_user_async)])
async def write_in_tasks(maker: Autowired[async_sessionmaker]) -> None:
    async def write() -> None:
        async with maker.begin() as session:
            await session.execute(WRITE)
            await asyncio.sleep(0.02)

    await asyncio.gather(*(write() for _ in range(CLIENTS)))


@pytest.mark.parametrize("path", ["/def", "/async"])
def test_more_clients_than_connections_can_nest_three_transactions(
    postgres_address: str, outside: Engine, path: str
) -> None:
    with serve(postgres_address, nesting) as (node, client), ThreadPoolExecutor(CLIENTS) as clients:
        pool: Any = (node[Engine] if path == "/def" else node[AsyncEngine]).pool
        in_use = []
        event.listen(pool, "checkout", lambda *_: in_use.append(pool.checkedout()))
        statuses = set(clients.map(lambda _: client.post(f"{path}?depth=3").status_code, range(CLIENTS)))
        assert (statuses, count_entries(outside)) == ({200}, 4 * CLIENTS)
        assert max(in_use) <= 12
        assert client.post(f"{path}?depth=12").status_code == 200
        assert client.post("/gather").status_code == 200


def test_a_chain_of_listeners_needs_one_connection_and_comes_before_waiting_requests(
    postgres_address: str, outside: Engine
) -> None:
    router = APIRouter()
    steps: list[str] = []
    may_go_on = asyncio.Event()

    @router.post("/chain")
    async def begin_chain(session: Autowired[AsyncSession]) -> None:
        @after_commit
        @transactional(new=True)
        async def listen(left: int) -> None:
            await session.execute(WRITE)
            steps.append("listener")
            await may_go_on.wait()
            if left:
                await listen(left - 1)

        await session.execute(READ)
        await listen(5)

    @router.post("/read")
    async def read(session: Autowired[AsyncSession]) -> None:
        await session.execute(READ)
        steps.append("request")
        await until(lambda: steps.count("listener") == 6 or is_listener_waiting(), timeout_s=BLOCKED_S)

    def list_waiting() -> list[Any]:
        pool: Any = node[AsyncEngine].pool
        return list(pool._admission._queue)

    def is_listener_waiting() -> bool:
        return any(ticket.borrower.is_after_commit for ticket in list_waiting())

    async def go_on() -> None:
        await until(lambda: len(list_waiting()) == 8, timeout_s=BLOCKED_S)
        may_go_on.set()

    settings = {"sql.pool-size": 1, "sql.pool-reserve": 0, "sql.pool-timeout": "1h"}
    with serve(postgres_address, router, **settings) as (node, client), ThreadPoolExecutor(9) as clients:
        responses = [clients.submit(client.post, "/chain")]
        node.call(until(lambda: steps, timeout_s=BLOCKED_S))
        responses += [clients.submit(client.post, "/read") for _ in range(8)]
        node.call(go_on())
        assert {response.result().status_code for response in responses} == {200}
    assert steps == ["listener", "request"] * 6 + ["request"] * 2
    assert count_entries(outside) == 6


def test_listeners_outwait_the_pool_timeout_behind_other_listeners(postgres_address: str, outside: Engine) -> None:
    async def write(session: AsyncSession) -> None:
        async with transaction(new=True):
            await session.execute(WRITE)
            async with transaction(new=True):
                await session.execute(WRITE)
                await session.execute(text("SELECT pg_sleep(0.25)"))

    async def call_listeners(session: AsyncSession) -> None:
        await asyncio.gather(*(make_deferred([partial(write, session)]) for _ in range(16)))

    with serve(postgres_address, **{"sql.pool-size": 2, "sql.pool-timeout": "2s"}) as (node, _):
        node.call(call_listeners(node[AsyncSession]))
    assert count_entries(outside) == 32


def test_a_listener_behind_work_that_stands_still_fails_and_is_logged(
    postgres_address: str, outside: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    async def write(engine: AsyncEngine) -> None:
        async with engine.begin() as connection:
            await connection.execute(WRITE)

    async def call_listeners(engine: AsyncEngine) -> None:
        async with engine.connect():
            await asyncio.gather(*(make_deferred([partial(write, engine)]) for _ in range(2)))

    settings = {"sql.pool-size": 1, "sql.pool-reserve": 0, "sql.pool-timeout": "100ms"}
    with serve(postgres_address, **settings) as (node, _):
        node.call(call_listeners(node[AsyncEngine]))
    errors = [record for record in caplog.records if record.levelname == "ERROR"]
    assert ["write failed" in record.message for record in errors] == [True, True]
    assert "`sql.pool-size`" in caplog.text


@pytest.mark.parametrize("path", sample(1, ["/def", "/async", "/flush"]))
@pytest.mark.parametrize(("limit", "status"), [("sql.pool-timeout", 503), ("server.request-timeout", 504)])
def test_a_request_that_waits_for_its_own_connection_gets_the_cause_with_its_timeout(
    postgres_address: str, outside: Engine, path: str, limit: str, status: int
) -> None:
    settings = {"sql.pool-size": 1, "sql.pool-reserve": 0, "sql.pool-timeout": "1h", "server.request-timeout": "1h"}
    with serve(postgres_address, nesting, **settings | {limit: "1s"}) as (_, client):
        for _ in range(10):  # on a busy machine, the time may be over before the wait begins
            response = client.post(f"{path}?depth=2")
            if "sql.pool-size" in response.text:
                break
    assert response.status_code == status
    assert "1 of them was waiting for further connections" in response.json()["detail"]


@pytest.mark.parametrize(("path", "driver"), [("/def", "psycopg"), ("/async", "psycopg"), ("/async", "asyncpg")])
def test_work_waits_for_an_ordinary_connection_if_the_database_refuses_the_reserve(
    postgres_address: str, outside: Engine, path: str, driver: str, caplog: pytest.LogCaptureFixture
) -> None:
    role = f"limited_{path[1:]}_{driver}"
    with outside.begin() as connection:
        connection.execute(text(f"CREATE ROLE {role} LOGIN CONNECTION LIMIT 2 IN ROLE pg_write_all_data"))
        connection.execute(text(f"GRANT pg_read_all_data TO {role}"))
    router = APIRouter()
    has_begun = threading.Event()

    def hold(session: Autowired[Session]) -> None:
        session.execute(READ)
        has_begun.set()
        asyncio.run(until(lambda: "has refused a connection" in caplog.text, timeout_s=BLOCKED_S))

    async def hold_async(session: Autowired[AsyncSession]) -> None:
        await session.execute(READ)
        has_begun.set()
        await until(lambda: "has refused a connection" in caplog.text, timeout_s=BLOCKED_S)

    router.post(f"{path}/hold")(hold if path == "/def" else hold_async)
    router.routes += [route for route in nesting.routes if getattr(route, "path", "") == path]
    url = outside.url.set(username=role, drivername=f"postgresql+{driver}")
    settings = {"sql.pool-size": 2, "sql.pool-timeout": "1m", "sql.migrate": "never"}
    with serve(url.render_as_string(), router, **settings) as (_, client), ThreadPoolExecutor(1) as clients:
        holder = clients.submit(client.post, f"{path}/hold")
        assert has_begun.wait(BLOCKED_S)
        assert (client.post(f"{path}?depth=2").status_code, holder.result().status_code) == (200, 200)
    assert count_entries(outside) == 3
    assert caplog.text.count("has refused a connection") == 1


@pytest.mark.parametrize("has_middleware", [False, True])
def test_a_handler_records_its_timeout_without_being_cancelled_again(
    postgres_address: str, outside: Engine, has_middleware: bool
) -> None:
    router = APIRouter()

    @router.post("/")
    async def handle(in_statement: bool, session: Autowired[AsyncSession], maker: Autowired[sessionmaker]) -> None:
        def record() -> None:
            with maker.begin() as own:
                own.execute(WRITE)

        try:
            await (session.execute(SLEEP) if in_statement else asyncio.Future())
        finally:
            async with transaction(new=True):
                await asyncio.sleep(0.1)
                await session.execute(WRITE)
            await asyncio.to_thread(record)

    middleware = [Middleware(BaseHTTPMiddleware, dispatch=pass_on)] if has_middleware else []
    with serve(postgres_address, router, *middleware, **{"server.request-timeout": "500ms"}) as (_, client):
        client.get("/missing")  # the first request takes long
        assert [client.post(f"/?in_statement={value}").status_code for value in (False, True)] == [504, 504]
        asyncio.run(until(lambda: count_entries(outside) == 4, timeout_s=10))


def test_the_statement_of_an_own_engine_is_cancelled(postgres_address: str, outside: Engine) -> None:
    router = APIRouter()
    engine = create_engine(outside.url)
    pool: Any = engine.pool
    has_ended = threading.Event()

    def get_db() -> Iterator[Session]:
        with Session(engine) as session:
            yield session

    @router.post("/")
    def handle(session: Annotated[Session, Depends(get_db)]) -> None:
        with suppress(TransactionError), engine.begin() as connection:
            connection.execute(WRITE)
            connection.execute(SLEEP)
        may_go_on.wait(BLOCKED_S)
        session.execute(WRITE)
        session.commit()
        session.execute(READ)  # `get_db` has ended, so it does not return this connection
        has_ended.set()

    may_go_on = threading.Event()
    runner = ContextRunner(auto=(WebAutoConfiguration, SecurityAutoConfiguration), sources=[router])
    with runner.properties({"server.enabled": False, "server.request-timeout": "500ms"}).run() as node:
        with Client(node) as client:
            client.get("/missing")
            assert client.post("/").status_code == 504
        may_go_on.set()
        assert has_ended.wait(BLOCKED_S / 2)
        asyncio.run(until(lambda: not pool.checkedout(), timeout_s=10))
    engine.dispose()
    assert count_entries(outside) == 1


def test_a_timeout_over_asyncpg_lets_the_server_close_the_cancel_request(
    postgres_address: str, outside: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    """PgBouncer 1.18 crashes otherwise, but only now and then. So a proxy delays the end, and sees who is first."""
    router = APIRouter()
    closed_first_by = []

    @router.post("/")
    async def handle(session: Autowired[AsyncSession]) -> None:
        await session.execute(SLEEP)

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while data := await reader.read(65_536):
                writer.write(data)
        writer.close()

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        url = outside.url
        if url.host:
            from_server, to_server = await asyncio.open_connection(url.host, url.port or 5432)
        else:
            from_server, to_server = await asyncio.open_unix_connection(f"{url.query['host']}/.s.PGSQL.5432")
        first = await reader.readexactly(8)
        to_server.write(first)
        if int.from_bytes(first[4:]) != CANCEL_REQUEST:
            await asyncio.gather(copy(reader, to_server), copy(from_server, writer))
            return
        to_server.write(await reader.readexactly(8))
        await asyncio.sleep(0.3)
        closed_first_by.append("client" if reader.at_eof() else "server")
        writer.close()
        to_server.close()

    @contextmanager
    def run_proxy() -> Iterator[int]:
        with ContextRunner().run() as host:
            server = host.call(asyncio.start_server(forward, "127.0.0.1", 0))
            yield server.sockets[0].getsockname()[1]
            host.call(stop(server))

    async def stop(server: asyncio.Server) -> None:
        server.close()

    with run_proxy() as port:
        url = outside.url.set(
            drivername="postgresql+asyncpg", host="127.0.0.1", port=port, query={"sslmode": "disable"}
        )
        address = url.render_as_string(hide_password=False)
        with serve(address, router, **{"server.request-timeout": "1s"}) as (node, client):
            node.call(node[SqlDatabase].ping())
            client.get("/missing")
            assert client.post("/").status_code == 504
            asyncio.run(until(lambda: closed_first_by))
    gc.collect()
    assert closed_first_by == ["server"]
    assert "never retrieved" not in caplog.text


def test_a_timeout_lets_asyncpg_finish_connecting_and_returns_the_connection(postgres_address: str) -> None:
    router = APIRouter()
    may_connect = asyncio.Event()

    @router.post("/")
    async def handle(session: Autowired[AsyncSession]) -> None:
        await session.execute(READ)

    async def let_connect() -> None:
        may_connect.set()

    address = postgres_address.replace("+psycopg", "+asyncpg")
    with serve(address, router, **{"server.request-timeout": "500ms"}) as (node, client):
        engine = node[AsyncEngine].sync_engine
        pool: Any = engine.pool
        event.listen(engine, "connect", lambda connection, _: connection.run_async(lambda _: may_connect.wait()))
        client.get("/missing")
        assert client.post("/").status_code == 504
        node.call(let_connect())
        asyncio.run(until(lambda: (pool.checkedin(), pool.checkedout()) == (1, 0), timeout_s=10))
