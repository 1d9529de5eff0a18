"""The deadline of a request ends its statements with every driver, and never hides a commit."""

import asyncio
import inspect
import sqlite3
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from fastapi import APIRouter, BackgroundTasks, Request, Response
from fastapi.responses import FileResponse, StreamingResponse
from sqlalchemy import Engine, NullPool, create_engine, event, make_url, text
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware

from app_framework import Autowired, after_commit
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.database import SqlDatabase, convert_to_blocking, read_address
from app_framework.testing import Client, ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.examples import sample_combinations
from tests.sql.mariadb import create_database

pytestmark = pytest.mark.slow

TIMEOUT_S = 1.0
BLOCKED_S = 30
TAKE = text("UPDATE accounts SET cents = cents - 10 WHERE id = :id")


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "accounts"
    id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    cents: Mapped[int]


class Bank:
    """Runs the work of a test as a handler, and reads the accounts from outside."""

    node: ApplicationContext
    outside: Engine
    work: Callable[..., Any]
    after_route: Callable[[], Awaitable[object]] | None

    def post(self, work: Callable[..., Any], method: str = "POST") -> Any:
        self.work = work
        with Client(self.node) as client:
            return client.request(method, "/async" if inspect.iscoroutinefunction(work) else "/def")

    def is_first_row_free(self) -> bool:
        with self.outside.connect() as connection:
            return bool(connection.scalar(text("SELECT id FROM accounts WHERE id = 1 FOR UPDATE SKIP LOCKED")))

    def read_cents(self) -> list[int]:
        with self.outside.connect() as connection:
            return list(connection.scalars(text("SELECT cents FROM accounts ORDER BY id")))


BANK = Bank()
router = APIRouter()


@router.api_route("/async", methods=["GET", "POST"])
async def handle(session: Autowired[AsyncSession | None], tasks: BackgroundTasks) -> Any:
    return await BANK.work(session, tasks)


@router.post("/def")
def handle_blocking(database: Autowired[SqlDatabase]) -> Any:
    return BANK.work(database.session)


async def pass_on(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    response = await call_next(request)
    if BANK.after_route is not None:
        await BANK.after_route()
    return response


@contextmanager
def open_bank(address: str, **settings: object) -> Iterator[Bank]:
    url = read_address(address.replace("+asyncpg", ""))
    BANK.outside = create_engine(convert_to_blocking(url), poolclass=NullPool)
    BANK.after_route = None
    with BANK.outside.begin() as connection:
        Base.metadata.drop_all(connection)
        Base.metadata.create_all(connection)
        connection.execute(text("INSERT INTO accounts VALUES (1, 100), (2, 100)"))
    runner = ContextRunner(
        auto=(SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration),
        sources=[router, Middleware(BaseHTTPMiddleware, dispatch=pass_on)],
    )
    limits = {"server.enabled": False, "sql.url": address, "server.request-timeout": f"{TIMEOUT_S}s"}
    with runner.properties(limits | settings).run() as BANK.node:
        BANK.node.call(BANK.node[SqlDatabase].ping())  # the first connections take long
        if "+async" not in address:
            BANK.node[Engine].connect().close()
        with Client(BANK.node) as client:
            client.get("/missing")
        yield BANK


@pytest.fixture
def bank(sqlite_address: str) -> Iterator[Bank]:
    with open_bank(sqlite_address) as opened:
        yield opened


async def outlast_deadline(*_: object) -> None:
    await asyncio.sleep(TIMEOUT_S + 0.1)


@pytest.mark.parametrize(
    ("waits_in", "driver"),
    sample_combinations(
        ["statement", "flush of the commit"], ["psycopg", "psycopg async", "asyncpg async", "pymysql", "asyncmy async"]
    ),
)
def test_a_wait_for_a_lock_ends_on_the_server(
    request: pytest.FixtureRequest, driver: str, waits_in: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The server would not notice the end of the connection, and keep the first row locked."""
    name = driver.removesuffix(" async")
    is_mysql = name in ("pymysql", "asyncmy")
    if is_mysql:
        url = make_url(create_database(request.getfixturevalue("mariadb_server")))
    else:
        url = make_url(request.getfixturevalue("postgres_address"))

    def take_both(session: Session) -> None:
        session.execute(TAKE, {"id": 1})
        if waits_in == "statement":
            session.execute(TAKE, {"id": 2})
        else:
            session.get_one(Account, 2).cents = 0

    async def take_both_async(session: AsyncSession, _: object) -> None:
        await session.run_sync(take_both)

    address = url.set(drivername=f"{url.get_backend_name()}+{name}").render_as_string(hide_password=False)
    with open_bank(address) as bank, bank.outside.connect() as other:
        other.execute(TAKE, {"id": 2})
        assert bank.post(take_both if name == driver else take_both_async).status_code == 504
        asyncio.run(until(bank.is_first_row_free))
        other.rollback()
        assert bank.read_cents() == [100, 100]
        database = bank.node[SqlDatabase]
        again = (
            partial(take_both, database.session)
            if name == driver
            else partial(take_both_async, database.async_session, None)
        )
        bank.node.call(bank.node.run(again))  # the pool has replaced the connection
    assert [
        record.getMessage()
        for record in caplog.records
        if "request-timeout" not in record.getMessage() and record.levelname in ("WARNING", "ERROR")
    ] == []


@pytest.mark.parametrize("is_async", [False, True])
def test_a_wait_for_another_sqlite_process_ends(sqlite_address: str, is_async: bool) -> None:
    def take(session: Session) -> None:
        session.execute(TAKE, {"id": 1})

    async def take_async(session: AsyncSession, _: object) -> None:
        await session.run_sync(take)

    with open_bank(sqlite_address, **{"sql.pool-timeout": "1h"}) as bank:
        with closing(sqlite3.connect(str(bank.outside.url.database))) as other:
            other.execute("BEGIN IMMEDIATE")
            assert bank.post(take_async if is_async else take).status_code == 504
            pools: list[Any] = [bank.node[Engine].pool, bank.node[AsyncEngine].pool]
            asyncio.run(until(lambda: not any(pool.checkedout() for pool in pools)))
        assert bank.read_cents() == [100, 100]


def test_work_that_waits_for_a_connection_is_not_committed_later(postgres_address: str) -> None:
    ended = threading.Event()

    def take(_: Session) -> None:
        try:
            with bank.node[SqlDatabase].session_maker.begin() as session:
                session.execute(TAKE, {"id": 1})
        finally:
            ended.set()

    with open_bank(postgres_address, **{"sql.pool-size": 1, "sql.pool-reserve": 0}) as bank:
        with bank.node[Engine].connect():
            assert bank.post(take).status_code == 504
        assert ended.wait(BLOCKED_S)
        assert bank.read_cents() == [100, 100]


@pytest.mark.parametrize("how", ["commit", "new"])
def test_an_earlier_commit_stays_and_a_later_record_of_the_failure_too(bank: Bank, how: str) -> None:
    async def work(session: AsyncSession, _: object) -> None:
        async with transaction(new=how == "new"):
            await session.execute(TAKE, {"id": 1})
        await session.commit()
        await session.execute(TAKE, {"id": 2})
        try:
            await asyncio.Future()
        finally:
            asyncio.get_running_loop().run_in_executor(None, record_failure)

    def record_failure() -> None:
        with transaction(new=True):
            bank.node[Session].execute(TAKE, {"id": 1})

    assert bank.post(work).status_code == 504
    asyncio.run(until(lambda: bank.read_cents() == [80, 100]))


@pytest.mark.parametrize("commits_itself", [False, True])
@pytest.mark.parametrize("fails", [False, True])
def test_a_commit_that_has_begun_decides_the_response(postgres_address: str, commits_itself: bool, fails: bool) -> None:
    async def work(session: AsyncSession, _: object) -> None:
        await session.execute(TAKE, {"id": 1})
        if commits_itself:
            await session.commit()

    with open_bank(postgres_address) as bank:
        with bank.outside.begin() as connection:
            connection.exec_driver_sql(
                "CREATE OR REPLACE FUNCTION check_slowly() RETURNS trigger LANGUAGE plpgsql AS "
                f"$$BEGIN PERFORM pg_sleep({TIMEOUT_S + 0.2}); ASSERT {not fails}; RETURN NULL; END$$; "
                "CREATE CONSTRAINT TRIGGER slow AFTER UPDATE ON accounts DEFERRABLE INITIALLY DEFERRED "
                "FOR EACH ROW EXECUTE FUNCTION check_slowly()"
            )
        assert (bank.post(work).status_code, bank.read_cents()) == ((500, [100, 100]) if fails else (200, [90, 100]))


def test_a_commit_that_waits_for_its_own_request_ends(postgres_address: str) -> None:
    def work(session: Session) -> None:
        session.execute(text("UPDATE accounts SET cents = 7 WHERE id = 1"))
        with transaction(new=True):
            session.execute(text("UPDATE accounts SET cents = 7 WHERE id = 2"))

    with open_bank(postgres_address) as bank:
        with bank.outside.begin() as connection:
            connection.exec_driver_sql("UPDATE accounts SET cents = id")
            connection.exec_driver_sql("ALTER TABLE accounts ADD UNIQUE (cents) DEFERRABLE INITIALLY DEFERRED")
        assert bank.post(work).status_code == 504
        assert bank.read_cents()[0] == 1


def test_commits_do_not_put_the_deadline_off_for_ever(bank: Bank) -> None:
    def work(session: Session) -> None:
        while True:
            session.execute(TAKE, {"id": 1})
            session.commit()

    event.listen(bank.node[Engine], "before_cursor_execute", lambda *_: time.sleep(0.001))
    assert bank.post(work).status_code == 504


@pytest.mark.parametrize("requests", [40, pytest.param(400, marks=pytest.mark.acceptance)])
@pytest.mark.parametrize("is_async", [False, True])
def test_a_deadline_may_expire_at_any_step(session_address: str, is_async: bool, requests: int) -> None:
    """The time that is left for the statements grows after each timeout, and shrinks after each success."""
    left_s = 0.005
    successes = 0

    def take(session: Session) -> None:
        time.sleep(0 if is_async else max(0.05 - left_s, 0))
        for number in (1, 2):
            session.execute(TAKE, {"id": number})

    async def take_async(session: AsyncSession, _: object) -> None:
        await asyncio.sleep(0.05 - left_s)
        await session.run_sync(take)

    with open_bank(session_address, **{"server.request-timeout": "50ms"}) as bank:
        for _ in range(requests):
            status = bank.post(take_async if is_async else take).status_code
            assert status in (200, 504)
            successes += status == 200
            left_s = min(left_s * (0.6 if status == 200 else 1.2), 0.05)
        pools: list[Any] = [bank.node[SqlDatabase].engine.pool, bank.node[AsyncEngine].pool]
        asyncio.run(until(lambda: not any(pool.checkedout() for pool in pools), timeout_s=10))
        assert bank.read_cents() == [100 - 10 * successes] * 2


def test_slow_middleware_does_not_hide_a_commit(bank: Bank) -> None:
    async def take(session: AsyncSession, _: object) -> None:
        await session.execute(TAKE, {"id": 1})

    async def read(session: AsyncSession, _: object) -> None:
        await session.get(Account, 1)

    bank.after_route = outlast_deadline
    assert (bank.post(take).status_code, bank.read_cents()) == (200, [90, 100])
    bank.after_route = asyncio.Event().wait
    assert bank.post(read, "GET").status_code == 504


def test_a_slow_call_after_the_commit_goes_on_after_the_response(bank: Bank) -> None:
    may_end = threading.Event()
    has_ended = threading.Event()

    @after_commit
    def send_mail() -> None:
        may_end.wait(BLOCKED_S)
        has_ended.set()

    def work(session: Session) -> None:
        session.execute(TAKE, {"id": 1})
        send_mail()

    assert (bank.post(work).status_code, bank.read_cents(), has_ended.is_set()) == (200, [90, 100], False)
    may_end.set()
    assert has_ended.wait(BLOCKED_S)


def test_a_stream_that_has_begun_has_no_deadline(bank: Bank) -> None:
    async def work(session: AsyncSession, _: object) -> Response:
        async def produce() -> Any:
            await session.execute(TAKE, {"id": 1})
            yield "first "
            await outlast_deadline()
            await session.execute(TAKE, {"id": 2})
            yield "last"

        return StreamingResponse(produce())

    assert (bank.post(work).text, bank.read_cents()) == ("first last", [90, 90])


@pytest.mark.parametrize("kind", ["plain", "small file", "large file", "stream"])
def test_background_tasks_come_after_the_commit_and_have_no_deadline(bank: Bank, tmp_path: Path, kind: str) -> None:
    content = b"x" * (200_000 if kind == "large file" else 10)
    (tmp_path / "receipt").write_bytes(content)
    seen = []

    async def work(session: AsyncSession, tasks: BackgroundTasks) -> Response:
        async def fail_late() -> None:
            seen.append(bank.read_cents())
            async with transaction():
                await session.execute(TAKE, {"id": 2})
                await outlast_deadline()
                seen.append(await session.scalar(text("SELECT sum(cents) FROM accounts")))
                raise OSError("no mail today")

        await session.execute(TAKE, {"id": 1})
        tasks.add_task(fail_late)
        if kind == "stream":
            return StreamingResponse(iter([content]))
        return Response(content) if kind == "plain" else FileResponse(tmp_path / "receipt")

    response = bank.post(work)
    assert (response.status_code, response.content == content) == (200, True)
    assert (bank.read_cents(), seen) == ([90, 100], [[90, 100], 180])


def test_a_background_task_of_a_stream_can_use_the_session_without_a_block(bank: Bank) -> None:
    async def work(session: AsyncSession, tasks: BackgroundTasks) -> Response:
        await session.execute(TAKE, {"id": 1})
        tasks.add_task(take_second, session)
        return StreamingResponse(iter("ab"))

    async def take_second(session: AsyncSession) -> None:
        await session.execute(TAKE, {"id": 2})

    assert (bank.post(work).text, bank.read_cents()) == ("ab", [90, 90])
