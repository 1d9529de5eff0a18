"""One quick test for each outcome that the manual's page on transactions promises, on SQLite.

Other files try the same on all systems, with real waits and under load.
"""

import asyncio
import inspect
import sqlite3
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from contextvars import Context, copy_context
from pathlib import Path
from typing import Any

import pytest
from fastapi import APIRouter, BackgroundTasks, Depends, HTTPException, Request, Response
from fastapi.responses import StreamingResponse
from sqlalchemy import Engine, text
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.types import Message

from app_framework import Autowired, after_commit
from app_framework._internal.concurrency.deadline import CURRENT_DEADLINE
from app_framework.boot import ApplicationContext
from app_framework.errors import ServiceUnavailableError
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import TransactionError, rollback_only, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.database import DatabaseSettings, SqlDatabase, read_address
from app_framework.sql.errors import DiscardedChangesError
from app_framework.testing import AsyncClient, Client, ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web import WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.request_scope.time_limits import RequestDeadline

pytestmark = pytest.mark.promise

WAIT_S = 60
ORPHAN = text("INSERT INTO parts VALUES ('missing')")  # only the commit refuses it
TABLES = """
CREATE TABLE items (name text PRIMARY KEY);
CREATE TABLE parts (item text REFERENCES items DEFERRABLE INITIALLY DEFERRED);
"""


class Base(DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "items"
    name: Mapped[str] = mapped_column(primary_key=True)


class Shop:
    """Runs the work of a test as a handler, and reads what is committed from outside."""

    current: Shop

    def __init__(self, node: ApplicationContext, folder: Path) -> None:
        self.node = node
        self.folder = folder
        self.session = node.get(AsyncSession, name="session")
        self.mails: list[str] = []
        self.seen_by_middleware: list[tuple[int, list[str]]] = []
        self.work: Callable[..., Any] = lambda: None
        self.tasks = BackgroundTasks()

    def request(self, work: Callable[[], object], method: str = "POST", path: str = "") -> Any:
        self.work = work
        with Client(self.node) as client:
            return client.request(method, path or ("/async" if inspect.iscoroutinefunction(work) else "/def"))

    def run(self, work: Callable[[], object]) -> tuple[int, list[str], list[str]]:
        """Return the status, the committed items, and the calls that were made after the commit."""
        return self.request(work).status_code, self.list_items(), self.mails

    def list_items(self, file: str = "shop.db") -> list[str]:
        with closing(sqlite3.connect(self.folder / file)) as connection:
            return [name for (name,) in connection.execute("SELECT name FROM items ORDER BY name")]

    async def add(self, name: str) -> None:
        await self.session.execute(text("INSERT INTO items VALUES (:name)"), {"name": name})
        after_commit(lambda: self.mails.append(name))()

    async def add_in_block(self, name: str, *, new: bool = False, fails: bool = False) -> None:
        async with transaction(new=new):
            await self.add(name)
            if fails:
                raise KeyError(name)


router = APIRouter()


async def sign(session: Autowired[AsyncSession]) -> AsyncIterator[None]:
    yield
    session.add(Item(name="signature"))


@router.api_route("/async", methods=["GET", "POST"])
@router.post("/signed", dependencies=[Depends(sign)])
async def handle(session: Autowired[AsyncSession], tasks: BackgroundTasks) -> Any:
    Shop.current.tasks = tasks
    return await Shop.current.work()


@router.post("/def")
def handle_blocking(session: Autowired[Session]) -> Any:
    return Shop.current.work()


async def watch(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    response = await call_next(request)
    Shop.current.seen_by_middleware.append((response.status_code, Shop.current.list_items()))
    return response


@contextmanager
def open_shop(folder: Path, *sources: object, **settings: object) -> Iterator[Shop]:
    for file in ("shop.db", "crm.db"):
        with closing(sqlite3.connect(folder / file)) as connection:
            connection.executescript(TABLES)
    urls = {"sql.url": f"sqlite:///{folder / 'shop.db'}", "sql.databases.crm.url": f"sqlite:///{folder / 'crm.db'}"}
    auto = (SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration)
    runner = ContextRunner(auto=auto, sources=[router, *sources])
    with runner.properties({"server.enabled": False, "sql.pool-timeout": "1m", **urls, **settings}).run() as node:
        Shop.current = Shop(node, folder)
        yield Shop.current


@pytest.fixture(scope="module")
def opened(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with open_shop(tmp_path_factory.mktemp("shop")) as shop:
        yield shop


@pytest.fixture(scope="module")
def opened_impatient(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    settings = {"sql.pool-timeout": "50ms", "sql.pool-size": 1, "sql.pool-reserve": 0}
    with open_shop(tmp_path_factory.mktemp("impatient"), **settings) as shop:
        yield shop


def empty(opened: Shop) -> Shop:
    for file in ("shop.db", "crm.db"):
        with closing(sqlite3.connect(opened.folder / file, timeout=WAIT_S)) as connection, connection:
            connection.execute("DELETE FROM items")
    Shop.current = Shop(opened.node, opened.folder)
    return Shop.current


@pytest.fixture
def shop(opened: Shop) -> Shop:
    return empty(opened)


@pytest.fixture
def impatient(opened_impatient: Shop) -> Shop:
    """A shop with one connection, whose waits end at once."""
    return empty(opened_impatient)


async def expire() -> None:
    deadline = CURRENT_DEADLINE.get()
    assert isinstance(deadline, RequestDeadline)
    deadline.expire_now()


# Connections


def test_a_full_pool_refuses_with_503_and_names_the_setting(impatient: Shop) -> None:
    with Context().run(impatient.node.get(Engine, name="engine").connect):  # as unrelated work
        response = impatient.request(lambda: impatient.node.get(Session, name="session").execute(text("SELECT 1")))
    assert response.status_code == 503
    assert response.json()["detail"] == "all 1 connections of `sql` are in use (`sql.pool-size`)"


def test_a_timeout_names_the_pool_for_which_the_request_has_waited(tmp_path: Path) -> None:
    async def work() -> None:
        await shop.session.execute(text("SELECT 1"))
        second = asyncio.create_task(shop.add_in_block("second", new=True))
        await until(lambda: CURRENT_DEADLINE.get().obstacle, timeout_s=WAIT_S)
        await expire()
        await second

    with open_shop(tmp_path, **{"sql.pool-size": 1, "sql.pool-reserve": 0}) as shop:
        response = shop.request(work)
    assert response.status_code == 504
    assert "1 of them was waiting for further connections" in response.json()["detail"]


def test_a_server_that_cannot_be_reached_is_unavailable(tmp_path: Path) -> None:
    engine = SqlDatabase(DatabaseSettings("sql", read_address(f"postgresql://shop@/shop?host={tmp_path}"))).engine
    with pytest.raises(ServiceUnavailableError, match="cannot be reached"):
        engine.connect()


def test_a_slow_statement_is_logged_without_its_parameters(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    engine = SqlDatabase(DatabaseSettings("sql", read_address(f"sqlite:///{tmp_path / 'a.db'}"), slow_s=1e-9)).engine
    with engine.connect() as connection:
        connection.execute(text("SELECT :password"), {"password": "hunter2"})
    engine.dispose()
    assert "SELECT ?" in caplog.text
    assert "hunter2" not in caplog.text


def test_a_parameter_that_the_driver_cannot_honour_is_refused() -> None:
    with pytest.raises(ValueError, match="asyncpg does not support"):
        read_address("postgresql+asyncpg://db/shop?channel_binding=require")


def test_no_database_is_committed_before_the_changes_of_all_are_flushed(shop: Shop) -> None:
    crm = shop.node.get(AsyncSession, name="crm")

    async def work() -> None:
        await shop.add("order")
        await crm.execute(text("INSERT INTO items VALUES ('customer')"))
        crm.add(Item(name="customer"))

    assert shop.run(work) == (500, [], [])
    assert shop.list_items("crm.db") == []


# Errors inside a transaction


@pytest.mark.parametrize(
    ("error", "outcome"),
    [(None, (200, ["a"], ["a"])), (KeyError(), (500, [], [])), (HTTPException(409), (409, [], []))],
)
def test_the_rows_and_calls_of_a_request_share_its_outcome(shop: Shop, error: Exception | None, outcome: Any) -> None:
    async def work() -> None:
        await shop.add("a")
        if error is not None:
            raise error

    assert shop.run(work) == outcome


def test_a_block_fails_alone(shop: Shop) -> None:
    async def work() -> None:
        await shop.add("a")
        with pytest.raises(IntegrityError):
            await shop.add_in_block("a")
        with pytest.raises(KeyError):
            await shop.add_in_block("b", fails=True)

    assert shop.run(work) == (200, ["a"], ["a"])


@pytest.mark.parametrize(
    ("reaction", "outcome"), [("nothing", (500, [], [])), ("status", (409, [], [])), ("rollback", (200, ["b"], ["b"]))]
)
def test_a_failed_flush_that_is_caught_aborts_the_transaction(shop: Shop, reaction: str, outcome: Any) -> None:
    async def work() -> Response:
        await shop.add("a")
        shop.session.add(Item(name="a"))
        with pytest.raises(IntegrityError):
            await shop.session.flush()
        if reaction == "rollback":
            await shop.session.rollback()
            await shop.add("b")
        return Response(status_code=409 if reaction == "status" else 200)

    assert shop.run(work) == outcome


def test_retries_repeat_the_whole_work_after_a_deadlock(shop: Shop) -> None:
    class DeadlockError(Exception):
        sqlstate = "40P01"

    errors = [DBAPIError(None, None, DeadlockError())]

    @transactional(retries=1)
    async def work() -> None:
        await shop.add("a")
        if errors:
            raise errors.pop()

    assert shop.run(work) == (200, ["a"], ["a"])


def test_a_reading_transaction_refuses_writes(shop: Shop) -> None:
    assert shop.run(transactional(new=True, read_only=True)(lambda: write_blocking(shop, "a")))[:2] == (500, [])


def write_blocking(shop: Shop, name: str) -> None:
    shop.node.get(Session, name="session").execute(text("INSERT INTO items VALUES (:name)"), {"name": name})


# What belongs to the transaction of a request


def test_a_dependency_writes_after_its_yield_into_the_transaction(shop: Shop) -> None:
    assert shop.request(lambda: shop.add("signature"), path="/signed").status_code == 500
    assert shop.list_items() == []
    assert shop.request(lambda: shop.add("a"), path="/signed").status_code == 200
    assert shop.list_items() == ["a", "signature"]


def test_middleware_receives_the_outcome_of_the_commit(tmp_path: Path) -> None:
    with open_shop(tmp_path, Middleware(BaseHTTPMiddleware, dispatch=watch)) as shop:
        shop.request(lambda: shop.add("a"), path="/async")
        assert shop.request(lambda: fail_commit(shop), path="/async").is_error
    assert shop.seen_by_middleware[0] == (200, ["a"])
    assert shop.seen_by_middleware[1:] in ([], [(500, ["a"])])  # the error, or its response


async def fail_commit(shop: Shop) -> None:
    await shop.add("lost")
    await shop.session.execute(ORPHAN)


@pytest.mark.parametrize("fails", [False, True])
def test_a_stream_is_committed_at_its_end_and_has_no_deadline(shop: Shop, fails: bool) -> None:
    async def produce() -> AsyncIterator[str]:
        await shop.add("a")
        yield "first"
        await expire()
        await asyncio.sleep(0.01)
        yield f" of {shop.list_items()}"
        if fails:
            await fail_commit(shop)

    async def work() -> Response:
        return StreamingResponse(produce())

    messages = shop.node.call(post_over_asgi(shop, work, asyncio.Event()))
    assert b"".join(message.get("body", b"") for message in messages) == b"first of []"
    is_complete = not messages[-1].get("more_body")
    assert (is_complete, shop.list_items()) == ((False, []) if fails else (True, ["a"]))


@pytest.mark.parametrize("is_stream", [False, True])
def test_only_a_stream_is_rolled_back_when_its_client_leaves(shop: Shop, is_stream: bool) -> None:
    has_left = asyncio.Event()

    async def produce() -> AsyncIterator[str]:
        yield "first"
        has_left.set()
        await asyncio.Future()

    async def work() -> Response | None:
        await shop.add("a")
        if is_stream:
            return StreamingResponse(produce())
        has_left.set()
        await shop.add("b")
        return None

    shop.node.call(post_over_asgi(shop, work, has_left))
    assert shop.list_items() == ([] if is_stream else ["a", "b"])


async def post_over_asgi(shop: Shop, work: Callable[[], object], has_left: asyncio.Event) -> list[Message]:
    """Return the messages of a response, which show whether it was aborted."""
    unread: list[Message] = [{"type": "http.request"}]
    sent = []

    async def receive() -> Message:
        if unread:
            return unread.pop()
        await has_left.wait()
        return {"type": "http.disconnect"}

    async def send(message: Message) -> None:
        sent.append(message)

    shop.work = work
    scope: dict[str, Any] = {"type": "http", "method": "POST", "path": "/async", "query_string": b"", "scheme": "http"}
    scope |= {"headers": [(b"host", b"127.0.0.1")], "server": ("127.0.0.1", 80)}
    with suppress(IntegrityError):  # it makes the server close the connection
        await shop.node[WebApp](scope, receive, send)
    return sent


def test_a_background_task_follows_the_commit_and_cannot_undo_it(shop: Shop) -> None:
    seen = []

    async def follow() -> None:
        seen.extend(shop.list_items())
        await expire()
        await asyncio.sleep(0.01)
        await shop.add_in_block("b")
        await shop.add_in_block("c", fails=True)

    async def work() -> None:
        await shop.add("a")
        shop.tasks.add_task(follow)

    assert shop.run(work) == (200, ["a", "b"], ["a", "b"])
    assert seen == ["a"]


@pytest.mark.parametrize("fails", [False, True])
def test_the_background_tasks_of_a_stream_are_one_unit_of_work(shop: Shop, fails: bool) -> None:
    async def work() -> Response:
        await shop.add("a")
        shop.tasks.add_task(shop.add, "b")
        shop.tasks.add_task(shop.add, "a" if fails else "c")
        return StreamingResponse(iter("ab"))

    assert shop.run(work)[:2] == (200, ["a"] if fails else ["a", "b", "c"])


def test_a_second_transaction_stays_committed(shop: Shop) -> None:
    async def work() -> None:
        await shop.add_in_block("audit", new=True)
        await shop.add("a")
        raise KeyError

    assert shop.run(work) == (500, ["audit"], ["audit"])


# Concurrent tasks, and tasks that outlive their request


def test_blocks_take_turns_so_that_one_fails_alone(shop: Shop) -> None:
    async def work() -> None:
        await asyncio.gather(*(shop.add_in_block(name, fails=name == "b") for name in "abc"), return_exceptions=True)

    assert shop.run(work) == (200, ["a", "c"], ["a", "c"])


def test_blocks_that_wait_for_each_other_fail(impatient: Shop) -> None:
    async def work() -> None:
        async def wait_for_other() -> None:
            async with transaction():
                await impatient.add("a")
                await other

        waiting = asyncio.create_task(wait_for_other())
        other = asyncio.create_task(impatient.add_in_block("b"))
        with pytest.raises(TransactionError, match="may be waiting for each other"):
            await waiting

    assert impatient.run(work) == (200, [], [])


def test_a_write_that_a_failed_block_has_undone_fails_the_transaction(shop: Shop) -> None:
    async def work() -> None:
        has_begun = asyncio.Event()

        async def write_beside() -> None:
            await has_begun.wait()
            await shop.add("beside")

        await shop.add("a")
        beside = asyncio.create_task(write_beside())
        with suppress(KeyError):
            async with transaction():
                has_begun.set()
                await beside
                raise KeyError

    assert shop.run(work) == (500, [], [])


@pytest.mark.parametrize(
    ("fails", "new", "is_stored"), [(False, False, True), (True, False, False), (True, True, True)]
)
def test_a_task_writes_after_a_failed_request_only_in_a_new_transaction(
    shop: Shop, fails: bool, new: bool, is_stored: bool
) -> None:
    has_responded = asyncio.Event()
    tasks = []

    async def write_later() -> None:
        await has_responded.wait()
        await shop.add_in_block("later", new=new)

    async def work() -> None:
        tasks.append(asyncio.create_task(write_later()))
        if fails:
            raise KeyError

    async def let_finish() -> BaseException | None:
        has_responded.set()
        await asyncio.wait(tasks)
        return tasks[0].exception()

    shop.request(work)
    assert isinstance(shop.node.call(let_finish()), TransactionError) != is_stored
    assert shop.list_items() == shop.mails == (["later"] if is_stored else [])


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_commit_waits_for_an_open_block_only_if_both_have_used_the_transaction(shop: Shop, is_shared: bool) -> None:
    has_written = asyncio.Event()
    may_end = asyncio.Event()
    tasks = []

    async def write_in_block() -> None:
        async with transaction():
            await shop.add("first")
            has_written.set()
            await may_end.wait()
            await shop.add("last")

    async def work() -> None:
        if is_shared:
            await shop.add("a")
        tasks.append(asyncio.create_task(write_in_block()))
        await has_written.wait()
        if is_shared:
            asyncio.get_running_loop().call_later(0.02, may_end.set)

    async def let_finish() -> None:
        may_end.set()
        await tasks[0]

    assert shop.run(work)[:2] == (200, ["a", "first", "last"] if is_shared else [])
    shop.node.call(let_finish())
    assert shop.list_items()[-2:] == ["first", "last"]


def test_a_thread_shares_the_transaction_only_with_the_context_of_the_request(shop: Shop) -> None:
    write = transactional(write_blocking)

    async def work() -> None:
        with ThreadPoolExecutor(1) as pool:
            await asyncio.wrap_future(pool.submit(write, shop, "own"))
        await asyncio.to_thread(write, shop, "shared")
        raise KeyError

    assert shop.run(work)[:2] == (500, ["own"])


# The deadline of a request


def test_a_timeout_rolls_back_all_but_earlier_commits_and_can_be_recorded(shop: Shop) -> None:
    is_recorded = threading.Event()

    async def work() -> None:
        await shop.add("committed")
        await shop.session.commit()
        await shop.add("open")
        await expire()
        try:
            await asyncio.Future()
        finally:
            await shop.add_in_block("failure", new=True)
            is_recorded.set()

    assert shop.request(work).status_code == 504
    assert is_recorded.wait(WAIT_S)
    assert shop.list_items() == ["committed", "failure"]


def test_a_timeout_frees_the_locks_of_a_thread_without_waiting_for_it(shop: Shop) -> None:
    may_go_on = threading.Event()
    errors = []

    def work() -> None:
        write_blocking(shop, "open")
        shop.node.call(expire())
        may_go_on.wait(WAIT_S)
        try:
            write_blocking(shop, "late")
        except TransactionError as error:
            errors.append(error)

    assert shop.request(work).status_code == 504
    assert shop.request(lambda: write_blocking(shop, "other")).status_code == 200
    may_go_on.set()
    asyncio.run(until(lambda: errors, timeout_s=WAIT_S))
    assert shop.list_items() == ["other"]


def test_a_timeout_cancels_a_running_statement(shop: Shop) -> None:
    endless = "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n FROM numbers) SELECT max(n) FROM numbers"
    has_ended = threading.Event()

    def work() -> None:
        session = shop.node.get(Session, name="session")
        write_blocking(shop, "open")
        threading.Timer(0.02, copy_context().run, (shop.node.call, expire())).start()
        with suppress(TransactionError):
            session.execute(text(endless))
        has_ended.set()

    assert shop.request(work).status_code == 504
    assert has_ended.wait(WAIT_S)
    assert shop.list_items() == []


@pytest.mark.parametrize("is_final", [True, False])
def test_a_commit_that_has_begun_outlasts_the_deadline(shop: Shop, is_final: bool) -> None:
    def work() -> None:
        session = shop.node.get(Session, name="session")
        write_blocking(shop, "a")
        deadline = CURRENT_DEADLINE.get()
        expiries = []

        def try_to_expire(statement: str) -> None:
            if statement == "COMMIT":
                expiries.append(deadline.expire())

        driver = session.connection().connection.driver_connection
        driver.set_trace_callback(try_to_expire)
        after_commit(lambda: shop.mails.append(str(expiries)))()
        if not is_final:
            session.commit()
        cleanups.append(lambda: driver.set_trace_callback(None))

    cleanups: list[Callable[[], object]] = []
    assert shop.run(work) == (200, ["a"], ["[None]"])
    cleanups[0]()


def test_a_request_that_waits_for_the_lock_of_its_other_session_fails(
    shop: Shop, caplog: pytest.LogCaptureFixture
) -> None:
    async def work() -> None:
        await shop.add("a")
        await asyncio.to_thread(write_blocking, shop, "b")

    assert shop.run(work) == (500, [], [])
    assert "Use one kind in a request" in caplog.text


# Commit and roll back yourself


def test_a_commit_of_the_unit_is_permanent_with_its_calls(shop: Shop) -> None:
    async def work() -> None:
        await shop.add("a")
        await shop.session.commit()
        assert (shop.list_items(), shop.mails) == (["a"], [])
        await shop.add("b")
        raise HTTPException(409)

    assert shop.run(work) == (409, ["a"], ["a"])


def test_a_block_stays_atomic_whatever_it_commits_or_rolls_back(shop: Shop) -> None:
    async def work() -> None:
        await shop.add("a")
        with suppress(KeyError):
            async with transaction():
                await shop.add("b")
                await shop.session.commit()
                raise KeyError
        async with transaction():
            await shop.add("c")
            await shop.session.rollback()
            await shop.add("d")

    assert shop.run(work) == (200, ["a", "d"], ["a", "d"])


def test_begin_commits_permanently_at_its_end(shop: Shop) -> None:
    async def work() -> None:
        async with shop.session.begin():
            await shop.add("a")
        await shop.add("b")
        raise HTTPException(409)

    assert shop.run(work) == (409, ["a"], ["a"])


def test_changes_that_close_discards_fail_the_work(shop: Shop) -> None:
    @transactional
    async def work() -> None:
        await shop.add("a")
        await shop.session.close()

    with pytest.raises(DiscardedChangesError):
        shop.node.call(work())
    assert shop.list_items() == shop.mails == []


def test_rollback_only_ends_without_an_error_and_refuses_a_commit(shop: Shop) -> None:
    async def work() -> None:
        await shop.add("a")
        rollback_only()
        with pytest.raises(TransactionError):
            await shop.session.commit()

    assert shop.run(work) == (200, [], [])


# Share an SQLite file


@pytest.mark.parametrize("method", ["POST", "GET"])
def test_no_concurrent_increment_is_lost(shop: Shop, method: str) -> None:
    async def increase() -> None:
        count = await shop.session.scalar(text("SELECT count(*) FROM items"))
        await asyncio.sleep(0.002)
        await shop.add(str(count))

    async def send_all() -> set[int]:
        async with AsyncClient(shop.node) as client:
            responses = await asyncio.gather(*(client.request(method, "/async") for _ in range(5)))
        return {response.status_code for response in responses}

    shop.work = increase
    assert shop.node.call(send_all()) == {200}
    assert shop.list_items() == list("01234")


def test_a_get_with_a_body_is_not_retried_after_another_writer(shop: Shop) -> None:
    async def work() -> None:
        await shop.session.execute(text("SELECT * FROM items"))
        with closing(sqlite3.connect(shop.folder / "shop.db")) as connection, connection:
            connection.execute("INSERT INTO items VALUES ('other')")
        await shop.add("a")

    shop.work = work
    with Client(shop.node) as client:
        assert client.request("GET", "/async", content=b"{}").status_code == 503
    assert shop.list_items() == ["other"]


def test_a_writer_that_waits_for_too_long_gets_503(impatient: Shop) -> None:
    with transaction():
        write_blocking(impatient, "a")
        with ThreadPoolExecutor(1) as pool:
            response = pool.submit(impatient.request, lambda: impatient.add("b"), path="/async").result()
    assert (response.status_code, impatient.list_items()) == (503, ["a"])
    assert "the SQLite database is locked" in response.text
