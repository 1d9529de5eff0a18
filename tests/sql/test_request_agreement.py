"""The response to a request agrees with its rows, comes in time, and leaves neither a lock nor a connection.

The cases cross the kinds of handler, dependency, middleware, concurrency and ending. A handler that runs out of time
stays blocked until all of that is checked, so nothing may depend on its end.
"""

import asyncio
import itertools
import random
import socket
import sys
import threading
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import httpx
import pytest
from fastapi import APIRouter, Depends, FastAPI, HTTPException, Request, Response
from sqlalchemy import Engine, NullPool, create_engine, text
from sqlalchemy.exc import OperationalError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import Session
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.routing import Mount
from starlette.types import ASGIApp, Receive, Scope, Send

from app_framework import Autowired, component
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web import WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

TIMEOUT_S = 0.3
MARGIN_S = 3.0
"""The framework needs at most half of it. The rest is for a busy machine."""
BLOCKED_S = 60
INSERT = text("INSERT INTO payments VALUES (:request, :step)")
ENDLESS = text("WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n")
SLEEP = text(f"SELECT pg_sleep({BLOCKED_S})")


class Case(NamedTuple):
    handler: str
    dependency: str
    middleware: str
    concurrency: str
    ending: str


TIMEOUTS = ("timeout", "suppressed-timeout", "endless-statement", "own-lock")
KINDS = Case(
    ("async", "def"),
    ("none", "async", "def", "async-yield", "def-yield"),
    ("none", "http", "mount", "shield"),
    ("none", "blocks", "threads", "executor"),
    ("success", "error", "disconnect", *TIMEOUTS),
)


@dataclass
class Run:
    """One request."""

    case: Case
    slow_statement: Any
    name: str = field(default_factory=lambda: uuid.uuid4().hex)
    has_written: threading.Event = field(default_factory=threading.Event)
    may_go_on: threading.Event = field(default_factory=threading.Event)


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


async def handle(name: str, payments: Autowired[Payments]) -> None:
    run = RUNS[name]
    if run.case.concurrency != "none":
        await write_concurrently(payments, run)
    if run.case.concurrency in ("threads", "executor"):
        await asyncio.to_thread(finish_blocking, payments, run)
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
                await asyncio.to_thread(run.may_go_on.wait, BLOCKED_S)
        case "timeout" | "disconnect":
            await asyncio.to_thread(run.may_go_on.wait, BLOCKED_S)


def handle_blocking(name: str, payments: Autowired[Payments]) -> None:
    run = RUNS[name]
    if run.case.concurrency != "none":
        with ThreadPoolExecutor(1 if run.case.concurrency == "blocks" else len(STEPS)) as pool:
            futures = [pool.submit(copy_context().run, payments.add_in_blocking_block, name, step) for step in STEPS]
        for future in futures:
            with suppress(LookupError):
                future.result()
    finish_blocking(payments, run)


def finish_blocking(payments: Payments, run: Run) -> None:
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
        case "timeout" | "disconnect":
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
        if not isinstance(sys.exception(), GeneratorExit):  # FastAPI drops it if it is cancelled before the `yield`
            payments.add_blocking(name, "after")


router = APIRouter()
for _name, _call in zip(KINDS.dependency, (None, prepare, prepare_blocking, surround, surround_blocking), strict=True):
    for _kind, _handler in zip(KINDS.handler, (handle, handle_blocking), strict=True):
        router.post(f"/{_kind}/{_name}", dependencies=[Depends(_call)] if _call else [])(_handler)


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
    runner = ContextRunner(
        auto=(SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration),
        sources=[Payments, router, Mount("/mount", GZipMiddleware(mounted, 1)), Middleware(Fronts)],
    )
    with runner.properties(
        {"server.port": 0, "sql.url": address, "server.request-timeout": f"{timeout_s}s"}
    ).run() as node:
        yield node


@pytest.fixture(scope="module", params=["sqlite", "postgresql"])
def address(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path_factory.mktemp('sqlite') / 'test.db'}"
    return str(request.getfixturevalue("postgres_address"))


@pytest.fixture(scope="module")
def nodes(address: str) -> Iterator[dict[bool, ApplicationContext]]:
    """A node for the cases that run out of time, and one for the others."""
    with start(address, TIMEOUT_S) as hurried, start(address, BLOCKED_S) as patient:
        with patient[Engine].begin() as connection:
            connection.execute(text("CREATE TABLE payments (request text, step text, PRIMARY KEY (request, step))"))
        yield {True: hurried, False: patient}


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
    pools: list[Any] = [node[Engine].pool, node[AsyncEngine].pool]
    return sum(pool.checkedout() for pool in pools)


def read_steps(node: ApplicationContext, run: Run) -> set[str]:
    with node[Engine].connect() as connection:
        return set(connection.scalars(text("SELECT step FROM payments WHERE request = :name"), {"name": run.name}))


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


def list_cases() -> list[Any]:
    """Return all cases. Those without the mark `acceptance` have each ending with each handler and each other kind."""
    cases = list(itertools.starmap(Case, itertools.product(*KINDS)))
    missing: set[object] = {(case.handler, case.ending) for case in cases}
    missing |= {item for case in cases for item in case._asdict().items()}
    quick = set()
    for case in random.Random(0).sample(cases, len(cases)):
        covered = {(case.handler, case.ending), *case._asdict().items()}
        if covered & missing and not is_mixed(case):
            quick.add(case)
            missing -= covered
    quick |= {Case("async", "def", "http", "none", "success"), Case("def", "async-yield", "none", "blocks", "timeout")}
    return [
        pytest.param(case, id=",".join(case), marks=() if case in quick else pytest.mark.acceptance) for case in cases
    ]


@pytest.mark.parametrize("case", list_cases())
def test_response_rows_and_locks_agree(
    nodes: dict[bool, ApplicationContext], client: httpx.Client, address: str, case: Case
) -> None:
    node = nodes[case.ending in TIMEOUTS]
    is_sqlite = address.startswith("sqlite")
    run = Run(case, ENDLESS if is_sqlite else SLEEP)
    RUNS[run.name] = run
    path = f"{'/mount' * (case.middleware == 'mount')}/{case.handler}/{case.dependency}?name={run.name}"
    waits_for_itself = is_sqlite and is_mixed(case)
    try:
        if case.ending == "disconnect":
            server = urlsplit(node.addresses["http"])
            with socket.create_connection((server.hostname, server.port)) as line:
                line.sendall(
                    f"POST {path} HTTP/1.1\r\nHost: localhost\r\nX-Middleware: {case.middleware}\r\n\r\n".encode()
                )
                assert line.recv(12).endswith(b"500") if waits_for_itself else run.has_written.wait(BLOCKED_S)
            has_succeeded = not waits_for_itself  # a client that leaves is no failure
        else:
            response = client.post(node.addresses["http"] + path, headers={"x-middleware": case.middleware})
            allowed = {"success": {200}, "error": {409}}.get(case.ending, {504})
            if waits_for_itself:
                allowed = allowed & {504} | {500}
            assert response.status_code in allowed
            assert response.status_code != 504 or response.elapsed.total_seconds() < TIMEOUT_S + MARGIN_S
            has_succeeded = response.is_success
            wait_until(lambda: is_unlocked(node), "a lock remains")
            wait_until(lambda: not count_connections(node), "a connection remains")
            assert read_steps(node, run) == (list_steps(case) if has_succeeded else set())
    finally:
        run.may_go_on.set()
    wait_until(lambda: not len(node[WebApp].open_requests) and not count_connections(node), "the request goes on")
    assert is_unlocked(node)
    assert read_steps(node, run) == (list_steps(case) if has_succeeded else set())
