"""The response to a request agrees with its rows, comes in time, and leaves neither a lock nor a connection.

The cases cross the kinds of handler, dependency, middleware, concurrency and ending with the kinds of second
transaction, its time, and the number of clients. A handler that runs out of time stays blocked until all of that is
checked, so nothing may depend on its end. Nothing may depend on the garbage collector either, which is off.
"""

import asyncio
import gc
import itertools
import random
import socket
import threading
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import httpx
import pytest
from fastapi import APIRouter, Depends, FastAPI, HTTPException, Request, Response
from sqlalchemy import Engine, NullPool, create_engine, text
from sqlalchemy.exc import OperationalError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.routing import Mount
from starlette.types import ASGIApp, Receive, Scope, Send

from app_framework import Autowired, component
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import TransactionError, defaults, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.database import read_address
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web import WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

TIMEOUT_S = 0.3
MARGIN_S = 3.0
"""The framework needs at most half of it. The rest is for a busy machine."""
BLOCKED_S = 60
INSERT = text("INSERT INTO payments VALUES (:request, :step)")
RECORD = text("INSERT INTO records VALUES (:request)")
ENDLESS = text("WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n")
SLEEP = text(f"SELECT pg_sleep({BLOCKED_S})")
MANY_CLIENTS = defaults.POOL_SIZE + 2
OVERLAP_S = 0.1
"""The time for which a request holds its first connection, so that many clients take all that they can get."""
DRAWN = 600
"""The number of cases with a second transaction or many clients. All others are tried."""


class Case(NamedTuple):
    handler: str
    dependency: str
    middleware: str
    concurrency: str
    ending: str
    second: str = "none"  # the kind of second transaction
    begins: str = "before"  # whether that begins before the request writes, or after the deadline or the response
    clients: str = "one"


TIMEOUTS = ("timeout", "suppressed-timeout", "endless-statement", "own-lock")
KINDS: Any = Case(
    ("async", "def"),
    ("none", "async", "def", "async-yield", "def-yield"),
    ("none", "http", "mount", "shield"),
    ("none", "blocks", "threads", "executor"),
    ("success", "error", "disconnect", *TIMEOUTS),
    ("none", "new", "retries", "maker", "own-engine"),
    ("before", "after"),
    ("one", "many"),
)


@dataclass
class Run:
    """One request."""

    case: Case
    slow_statement: Any
    name: str = field(default_factory=lambda: uuid.uuid4().hex)
    has_written: threading.Event = field(default_factory=threading.Event)
    may_go_on: threading.Event = field(default_factory=threading.Event)
    second: Future[None] | None = None  # the outcome of the second transaction, once the code has come to it
    task: asyncio.Task[None] | None = None
    has_timed_out: bool = False

    @property
    def is_second_late(self) -> bool:
        return self.case.second != "none" and self.case.begins == "after"

    @contextmanager
    def note_second(self) -> Iterator[None]:
        assert self.second is not None
        try:
            yield
        except BaseException as error:
            self.second.set_exception(error)
            raise
        self.second.set_result(None)


RUNS: dict[str, Run] = {}


@component
class Payments:
    def __init__(self, async_session: AsyncSession, session: Session) -> None:
        self.async_session = async_session
        self.session = session

    async def add(self, name: str, step: str) -> None:
        await self.async_session.execute(INSERT, {"request": name, "step": step})

    def add_blocking(self, name: str, step: str) -> None:
        self.session.execute(INSERT, {"request": name, "step": step})

    @transactional
    async def add_in_block(self, name: str, step: str) -> None:
        await self.add(name, step)
        if step == "undone":
            raise LookupError

    @transactional
    def add_in_blocking_block(self, name: str, step: str) -> None:
        self.add_blocking(name, step)
        if step == "undone":
            raise LookupError


class OwnEngines:
    """Engines that the framework does not know. On SQLite they have another file, because the request has the lock."""

    blocking: Engine
    asynchronous: AsyncEngine


@component
class Records:
    """Commits one row in a second transaction."""

    def __init__(self, payments: Payments, async_maker: async_sessionmaker, maker: sessionmaker) -> None:
        self._payments = payments
        self._async_maker = async_maker
        self._maker = maker

    async def add(self, run: Run) -> None:
        async def write() -> None:
            await self._payments.async_session.execute(RECORD, {"request": run.name})

        with run.note_second():
            if run.case.second in BLOCKS:
                await BLOCKS[run.case.second](write)()
                return
            is_own = run.case.second == "own-engine"
            async with AsyncSession(OwnEngines.asynchronous) if is_own else self._async_maker() as session:
                await session.execute(RECORD, {"request": run.name})
                await session.commit()

    def add_blocking(self, run: Run) -> None:
        def write() -> None:
            self._payments.session.execute(RECORD, {"request": run.name})

        with run.note_second():
            if run.case.second in BLOCKS:
                BLOCKS[run.case.second](write)()
                return
            with Session(OwnEngines.blocking) if run.case.second == "own-engine" else self._maker() as session:
                session.execute(RECORD, {"request": run.name})
                session.commit()

    async def add_later(self, run: Run) -> None:
        await until(run.may_go_on.is_set, timeout_s=BLOCKED_S)
        with suppress(TransactionError):
            await self.add(run)

    def add_later_blocking(self, run: Run) -> None:
        run.may_go_on.wait(BLOCKED_S)
        with suppress(TransactionError):
            self.add_blocking(run)


BLOCKS = {"new": transactional(new=True), "retries": transactional(retries=3)}
STEPS = ("first", "undone", "second")


async def write_concurrently(payments: Payments, run: Run) -> None:
    start: Callable[[str], Awaitable[None]] = {
        "blocks": lambda step: payments.add_in_block(run.name, step),
        "threads": lambda step: asyncio.to_thread(payments.add_in_blocking_block, run.name, step),
        "executor": lambda step: asyncio.get_running_loop().run_in_executor(
            None, payments.add_in_blocking_block, run.name, step
        ),
    }[run.case.concurrency]
    for result in await asyncio.gather(*map(start, STEPS), return_exceptions=True):
        if result is not None and not isinstance(result, LookupError):
            raise result


async def read_first(name: str, payments: Autowired[Payments], records: Autowired[Records]) -> None:
    run = RUNS[name]
    if run.case.second != "none" and run.case.begins == "before":
        await payments.async_session.execute(text("SELECT 1"))
        await asyncio.sleep(OVERLAP_S if run.case.clients == "many" else 0)
        run.second = Future()
        await records.add(run)


def read_first_blocking(name: str, payments: Autowired[Payments], records: Autowired[Records]) -> None:
    run = RUNS[name]
    if run.case.second != "none" and run.case.begins == "before":
        payments.session.execute(text("SELECT 1"))
        time.sleep(OVERLAP_S if run.case.clients == "many" else 0)
        run.second = Future()
        records.add_blocking(run)


async def handle(name: str, payments: Autowired[Payments], records: Autowired[Records]) -> None:
    run = RUNS[name]
    if run.is_second_late and run.case.ending != "suppressed-timeout":
        run.second = Future()
        run.task = asyncio.create_task(records.add_later(run))
    if run.case.concurrency != "none":
        await write_concurrently(payments, run)
    if run.case.concurrency in ("threads", "executor"):
        await asyncio.to_thread(finish_blocking, payments, records, run)
        return
    await payments.add(name, "last")
    run.has_written.set()
    match run.case.ending:
        case "error":
            raise HTTPException(409)
        case "endless-statement":
            await payments.async_session.execute(run.slow_statement)
        case "own-lock":
            outer = await payments.async_session.connection()
            async with transaction(new=True):
                await outer.execute(text("SELECT 1"))  # it fails if the block has only begun after the deadline
                await payments.add(name, "last")
        case "suppressed-timeout":
            with suppress(asyncio.CancelledError):
                await until(run.may_go_on.is_set, timeout_s=BLOCKED_S)
            if run.is_second_late:
                run.second = Future()
                await records.add(run)
        case "timeout" | "disconnect":
            await until(run.may_go_on.is_set, timeout_s=BLOCKED_S)


def handle_blocking(name: str, payments: Autowired[Payments], records: Autowired[Records]) -> None:
    run = RUNS[name]
    if run.is_second_late and run.case.ending not in ("timeout", "suppressed-timeout"):
        run.second = Future()
        threading.Thread(target=copy_context().run, args=(records.add_later_blocking, run)).start()
    if run.case.concurrency != "none":
        with ThreadPoolExecutor(1 if run.case.concurrency == "blocks" else len(STEPS)) as pool:
            futures = [pool.submit(copy_context().run, payments.add_in_blocking_block, name, step) for step in STEPS]
        for future in futures:
            with suppress(LookupError):
                future.result()
    finish_blocking(payments, records, run)


def finish_blocking(payments: Payments, records: Records, run: Run) -> None:
    payments.add_blocking(run.name, "last")
    run.has_written.set()
    match run.case.ending:
        case "error":
            raise HTTPException(409)
        case "endless-statement":
            payments.session.execute(run.slow_statement)
        case "own-lock":
            outer = payments.session.connection()
            with transaction(new=True):
                outer.execute(text("SELECT 1"))
                payments.add_blocking(run.name, "last")
        case "suppressed-timeout":
            with suppress(Exception):
                payments.session.execute(run.slow_statement)
            if run.is_second_late:
                run.second = Future()
                records.add_blocking(run)
        case "timeout" | "disconnect":
            if run.is_second_late and run.second is None:  # the handler itself goes on
                run.second = Future()
                records.add_later_blocking(run)
            run.may_go_on.wait(BLOCKED_S)
            payments.session.commit()


async def prepare(name: str, payments: Autowired[Payments]) -> None:
    await payments.add(name, "before")


def prepare_blocking(name: str, payments: Autowired[Payments]) -> None:
    payments.add_blocking(name, "before")


async def surround(name: str, payments: Autowired[Payments]) -> AsyncIterator[None]:
    await payments.add(name, "before")
    try:
        yield
    finally:
        await payments.add(name, "after")


def surround_blocking(name: str, payments: Autowired[Payments]) -> Iterator[None]:
    payments.add_blocking(name, "before")
    try:
        yield
    finally:
        payments.add_blocking(name, "after")


router = APIRouter()
for _name, _call in zip(KINDS.dependency, (None, prepare, prepare_blocking, surround, surround_blocking), strict=True):
    for _kind, _first, _handler in (("async", read_first, handle), ("def", read_first_blocking, handle_blocking)):
        _dependencies = [Depends(_first), Depends(_call)] if _call else [Depends(_first)]
        router.post(f"/{_kind}/{_name}", dependencies=_dependencies)(_handler)


async def pass_on(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    return await call_next(request)


class Fronts:
    """Middleware of the kind that a header selects. With `shield`, it lets no cancellation through."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._http = BaseHTTPMiddleware(app, pass_on)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        kind = dict(scope["headers"])[b"x-middleware"]
        if kind != b"shield":
            await (self._http if kind == b"http" else self._app)(scope, receive, send)
            return
        task = asyncio.ensure_future(self._app(scope, receive, send))
        while not task.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait([task])
        task.result()


@contextmanager
def start(address: str, timeout_s: float) -> Iterator[ApplicationContext]:
    mounted = FastAPI()
    mounted.middleware("http")(pass_on)
    mounted.include_router(router)
    direct = APIRouter()
    direct.include_router(router)
    runner = ContextRunner(
        auto=(SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration),
        sources=[Payments, Records, direct, Mount("/mount", GZipMiddleware(mounted, 1)), Middleware(Fronts)],
    )
    with runner.properties(
        {"server.port": 0, "sql.url": address, "server.request-timeout": f"{timeout_s}s"}
    ).run() as node:
        node.call(enlarge_default_executor())
        yield node


async def enlarge_default_executor() -> None:
    """Give each step a thread. Unlike those of handlers, asyncio's threads are not replaced while they wait."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(MANY_CLIENTS * len(STEPS)))


@pytest.fixture(scope="module", params=["sqlite", "postgresql"])
def address(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path_factory.mktemp('sqlite') / 'test.db'}"
    return str(request.getfixturevalue("postgres_address"))


@pytest.fixture(scope="module")
def nodes(address: str) -> Iterator[dict[bool, ApplicationContext]]:
    """A node for the cases that run out of time, and one for the others."""
    url = read_address(address)
    is_sqlite = url.get_backend_name() == "sqlite"
    if is_sqlite:
        url = url.set(database=f"{url.database}.own", query={"timeout": str(BLOCKED_S)})
    OwnEngines.blocking = create_engine(url)
    # Without a pool, because each node has its own event loop.
    async_url = url.set(drivername="sqlite+aiosqlite") if is_sqlite else url
    OwnEngines.asynchronous = create_async_engine(async_url, poolclass=NullPool)
    with start(address, TIMEOUT_S) as hurried, start(address, BLOCKED_S) as patient:
        for engine in (patient[Engine], OwnEngines.blocking):
            with engine.begin() as connection:
                connection.execute(text("CREATE TABLE IF NOT EXISTS records (request text)"))
        with patient[Engine].begin() as connection:
            connection.execute(text("CREATE TABLE payments (request text, step text, PRIMARY KEY (request, step))"))
        yield {True: hurried, False: patient}
    OwnEngines.blocking.dispose()


@pytest.fixture(autouse=True)
def _without_garbage_collector() -> Iterator[None]:
    gc.disable()
    yield
    gc.enable()


@pytest.fixture(scope="module")
def client() -> Iterator[httpx.Client]:
    with httpx.Client(timeout=BLOCKED_S / 2, limits=httpx.Limits(max_keepalive_connections=0), trust_env=False) as made:
        yield made


def wait_until(condition: Callable[[], object], what: str) -> None:
    until_s = time.monotonic() + MARGIN_S
    while not condition():
        assert time.monotonic() < until_s, what
        time.sleep(0.005)


def is_unlocked(node: ApplicationContext) -> bool:
    url = node[Engine].url
    is_sqlite = url.get_backend_name() == "sqlite"
    engine = create_engine(url, poolclass=NullPool, connect_args={"timeout": 0} if is_sqlite else {})
    with suppress(OperationalError), engine.connect() as connection:
        connection.exec_driver_sql("BEGIN IMMEDIATE" if is_sqlite else "LOCK TABLE payments NOWAIT")
        return True
    return False


def count_connections(node: ApplicationContext) -> int:
    pools: list[Any] = [node[Engine].pool, node[AsyncEngine].pool, OwnEngines.blocking.pool]
    return sum(pool.checkedout() for pool in pools)


def read_steps(node: ApplicationContext, run: Run) -> set[str]:
    with node[Engine].connect() as connection:
        return set(connection.scalars(text("SELECT step FROM payments WHERE request = :name"), {"name": run.name}))


def has_record(node: ApplicationContext, run: Run) -> bool:
    with (OwnEngines.blocking if run.case.second == "own-engine" else node[Engine]).connect() as connection:
        return bool(connection.scalar(text("SELECT count(*) FROM records WHERE request = :name"), {"name": run.name}))


def list_steps(case: Case) -> set[str]:
    """Return the rows of a request that succeeds."""
    steps = {"last"}
    if case.concurrency != "none":
        steps |= {"first", "second"}
    if case.dependency != "none":
        steps |= {"before", "after"} if case.dependency.endswith("yield") else {"before"}
    return steps


def is_mixed(case: Case) -> bool:
    is_async = case.handler == "async" and case.concurrency in ("none", "blocks")
    return case.dependency != "none" and case.dependency.startswith("async") != is_async


def list_features(case: Case) -> set[object]:
    """Return the combinations of which each needs a case without the mark `acceptance`."""
    features: set[object] = {(case.handler, case.ending), *case._asdict().items(), ("mixed", is_mixed(case))}
    if case.second != "none" and case.begins == "after" and case.ending in ("timeout", "suppressed-timeout"):
        features.add((case.second, case.handler, case.ending))
    if case.second != "none" and case.begins == "before" and case.ending == "success" and case.clients == "many":
        features.add((case.second, "crowd"))
    return features


def list_cases() -> list[Any]:
    """Return all cases with one transaction and one client, and a sample of the others."""
    every = list(itertools.starmap(Case, itertools.product(*KINDS)))
    random.Random(0).shuffle(every)
    every.sort(key=lambda case: (case.clients == "many", case.clients == "many" and is_mixed(case)))  # by their time
    missing = set().union(*map(list_features, every))
    quick = [Case("async", "def", "http", "none", "success"), Case("def", "async-yield", "none", "blocks", "timeout")]
    for case in every:
        if not missing.isdisjoint(list_features(case)):
            quick.append(case)
            missing -= list_features(case)
    plain = itertools.starmap(Case, itertools.product(*KINDS[:5]))
    cases = dict.fromkeys([*quick, *plain, *random.Random(0).sample(every, DRAWN)])
    return [
        pytest.param(case, id=",".join(case), marks=() if case in quick else pytest.mark.acceptance) for case in cases
    ]


def send(node: ApplicationContext, client: httpx.Client, run: Run, *, waits_for_itself: bool) -> bool:
    """Send a request, check its response, and return whether it has succeeded."""
    case = run.case
    path = f"{'/mount' * (case.middleware == 'mount')}/{case.handler}/{case.dependency}?name={run.name}"
    if case.ending == "disconnect":
        server = urlsplit(node.addresses["http"])
        with socket.create_connection((server.hostname, server.port)) as line:
            line.sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\nX-Middleware: {case.middleware}\r\n\r\n".encode())
            assert line.recv(12).endswith(b"500") if waits_for_itself else run.has_written.wait(BLOCKED_S)
        run.may_go_on.set()
        return not waits_for_itself  # a client that leaves is no failure
    response = client.post(node.addresses["http"] + path, headers={"x-middleware": case.middleware})
    allowed = {"success": {200}, "error": {409}}.get(case.ending, {504})
    if waits_for_itself:
        allowed = allowed & {504} | {500}
    assert response.status_code in allowed
    assert response.status_code != 504 or response.elapsed.total_seconds() < TIMEOUT_S + MARGIN_S
    run.has_timed_out = response.status_code == 504
    return response.is_success


def check_second(node: ApplicationContext, run: Run, *, had_record: bool) -> None:
    """Check the second transaction. `had_record` tells whether its row was there directly after the response."""
    if run.second is None:  # the request has failed before
        assert not has_record(node, run)
        return
    error = run.second.exception(BLOCKED_S)
    if not run.has_timed_out:
        assert (error, has_record(node, run)) == (None, True)
    elif run.case.begins == "before":
        assert has_record(node, run) == had_record or run.case.second == "new"  # that may begin just too late
        assert has_record(node, run) or error is not None
    elif run.case.second == "new" or run.case.ending == "suppressed-timeout":
        assert (error, has_record(node, run)) == (None, True)
    else:
        assert "server.request-timeout" in str(error)
        assert not has_record(node, run)


@pytest.mark.parametrize("case", list_cases())
def test_response_rows_and_locks_agree(
    nodes: dict[bool, ApplicationContext], client: httpx.Client, address: str, case: Case
) -> None:
    node = nodes[case.ending in TIMEOUTS]
    is_sqlite = address.startswith("sqlite")
    runs = [Run(case, ENDLESS if is_sqlite else SLEEP) for _ in range(MANY_CLIENTS if case.clients == "many" else 1)]
    RUNS.update({run.name: run for run in runs})
    try:
        with ThreadPoolExecutor(len(runs)) as clients:
            send_one = partial(send, node, client, waits_for_itself=is_sqlite and is_mixed(case))
            expected = [list_steps(case) if has_succeeded else set() for has_succeeded in clients.map(send_one, runs)]
        had_records = [has_record(node, run) for run in runs]
        if case.ending != "disconnect":
            wait_until(lambda: is_unlocked(node), "a lock remains")
            wait_until(lambda: not count_connections(node), "a connection remains")
            assert [read_steps(node, run) for run in runs] == expected
    finally:
        for run in runs:
            run.may_go_on.set()
    wait_until(lambda: not len(node[WebApp].open_requests), "the request goes on")
    for run, had_record in zip(runs, had_records, strict=True):
        check_second(node, run, had_record=had_record)
    wait_until(lambda: not count_connections(node), "a connection remains")
    assert is_unlocked(node)
    assert [read_steps(node, run) for run in runs] == expected
