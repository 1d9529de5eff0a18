"""For every way of ending a request, the status, the rows and the calls with `@after_commit` agree.

Each request adds a row and a mail with its name. If its commit has to fail, the row refers to a missing one, which only
the commit checks. Every way runs with and without `async`, behind each kind of middleware and mount.
"""

import asyncio
import itertools
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Any

import httpx
import pytest
from fastapi import APIRouter, BackgroundTasks, Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import FileResponse, StreamingResponse
from sqlalchemy import Engine, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.routing import Mount
from starlette.types import ASGIApp, Receive, Scope, Send

from app_framework import Autowired, after_commit, component
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web import WebApp, exception_handler
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

INSERT = text("INSERT INTO orders VALUES (:name, :parent)")
BROKEN = "broken off"


@component
class Shop:
    def __init__(self, async_session: AsyncSession, session: Session) -> None:
        self.async_session, self.session = async_session, session
        self.mails: list[str] = []
        self.tasks: list[str] = []

    @after_commit
    def mail(self, name: str) -> None:
        self.mails.append(name)


@dataclass
class Order:
    """The work of one request, with a method for each kind of session."""

    shop: Autowired[Shop]
    name: str
    fails: bool

    async def place(self, suffix: str = "") -> None:
        await self.shop.async_session.execute(INSERT, self._row(suffix))
        self.shop.mail(self.name + suffix)

    def place_blocking(self, suffix: str = "") -> None:
        self.shop.session.execute(INSERT, self._row(suffix))
        self.shop.mail(self.name + suffix)

    def _row(self, suffix: str) -> dict[str, str | None]:
        return {"name": self.name + suffix, "parent": "missing" if self.fails else None}


Ordered = Annotated[Order, Depends()]
Placed = Callable[[Order, BackgroundTasks], Any]
router = APIRouter()


def after_placing(way: str, end: Placed, **options: Any) -> None:
    """Add the handlers of a way that places the order, and then ends."""

    async def handle(order: Ordered, tasks: BackgroundTasks) -> Any:
        await order.place()
        return end(order, tasks)

    def handle_blocking(order: Ordered, tasks: BackgroundTasks) -> Any:
        order.place_blocking()
        return end(order, tasks)

    router.post(f"/async/{way}", **options)(handle)
    router.post(f"/sync/{way}", **options)(handle_blocking)


def refuse(error: Exception) -> Placed:
    def end(*_: object) -> None:
        raise error

    return end


def swallow() -> Iterator[None]:
    with suppress(KeyError):
        yield


def refuse_at_end() -> Iterator[None]:
    yield
    raise HTTPException(403)


after_placing("plain", lambda *_: "x" * 2_000)
after_placing("no-content", lambda *_: None, status_code=204, response_model=None)
after_placing("background-task", lambda order, tasks: tasks.add_task(order.shop.tasks.append, order.name))
after_placing("file", lambda *_: FileResponse(__file__))
after_placing("known-length", lambda *_: StreamingResponse(iter("ab"), headers={"content-length": "2"}))
after_placing("http-error", refuse(HTTPException(404)))
after_placing("defect", refuse(KeyError()))
after_placing("swallowed-defect", refuse(KeyError()), dependencies=[Depends(swallow)])
after_placing("late-refusal", lambda *_: None, dependencies=[Depends(refuse_at_end, scope="function")])


async def place_at_end(order: Ordered) -> AsyncIterator[None]:
    try:
        yield
    finally:
        await order.place()


def place_at_end_blocking(order: Ordered) -> Iterator[None]:
    try:
        yield
    finally:
        order.place_blocking()


def do_nothing() -> None: ...


for _kind, _dependency in (("async", place_at_end), ("sync", place_at_end_blocking)):
    router.post(f"/{_kind}/dependency", dependencies=[Depends(_dependency)])(do_nothing)

    @router.post(f"/{_kind}/dependency-and-error", dependencies=[Depends(_dependency)])
    def not_found() -> None:
        raise HTTPException(404)


@router.post("/async/savepoint")
async def savepoint(order: Ordered) -> None:
    session = order.shop.async_session
    with suppress(KeyError):
        async with session.begin_nested():
            async with session.begin_nested(), transaction():
                await order.place("-released-inside")
            raise KeyError
    async with session.begin_nested():
        await order.place()
        inner = await session.begin_nested()
        await order.place("-undone")
        await inner.rollback()


@router.post("/sync/savepoint")
def savepoint_blocking(order: Ordered) -> None:
    session = order.shop.session
    with suppress(KeyError), session.begin_nested():
        with session.begin_nested(), transaction():
            order.place_blocking("-released-inside")
        raise KeyError
    with session.begin_nested():
        order.place_blocking()
        inner = session.begin_nested()
        order.place_blocking("-undone")
        inner.rollback()


@router.post("/async/caught-{how}")
async def caught(order: Ordered, how: str) -> Response:
    await order.place()
    with suppress(IntegrityError):
        if how == "in-savepoint":
            async with transaction():
                await order.place()
        else:
            await order.place()
    return Response(status_code=422 if how == "and-answered" else 200)


@router.post("/sync/caught-{how}")
def caught_blocking(order: Ordered, how: str) -> Response:
    order.place_blocking()
    with suppress(IntegrityError):
        if how == "in-savepoint":
            with transaction():
                order.place_blocking()
        else:
            order.place_blocking()
    return Response(status_code=422 if how == "and-answered" else 200)


@router.post("/async/hidden-rollback")
async def hidden_rollback(order: Ordered) -> None:
    await order.place()
    await order.shop.async_session.run_sync(lambda session: session.rollback())


@router.post("/sync/hidden-rollback")
def hidden_rollback_blocking(order: Ordered) -> None:
    order.place_blocking()
    order.shop.session.get_transaction().rollback()  # type: ignore[union-attr]


@router.post("/async/stream")
async def stream(order: Ordered) -> AsyncIterator[str]:
    yield "first"
    await order.place()
    yield "last"


@router.post("/sync/stream")
def stream_blocking(order: Ordered) -> StreamingResponse:
    def rows() -> Iterator[str]:
        yield "first"
        order.place_blocking()
        yield "last"

    return StreamingResponse(rows())


async def pass_on(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    return await call_next(request)


async def in_transaction(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    async with transaction():
        return await call_next(request)


async def buffer(request: Request, call_next: Callable[[Request], Awaitable[Any]]) -> Response:
    answer = await call_next(request)
    return Response(b"".join([piece async for piece in answer.body_iterator]), answer.status_code)


class Fronts:
    """Middleware of the whole application, of the kind that a header selects."""

    def __init__(self, app: ASGIApp) -> None:
        self._apps: dict[bytes, ASGIApp] = {
            b"middleware": BaseHTTPMiddleware(BaseHTTPMiddleware(app, pass_on), pass_on),
            b"gzip": GZipMiddleware(BaseHTTPMiddleware(GZipMiddleware(app, 1), pass_on), 1),
            b"transaction": BaseHTTPMiddleware(app, in_transaction),
            b"buffer": BaseHTTPMiddleware(app, buffer),
        }
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._apps.get(dict(scope["headers"])[b"x-front"], self._app)({**scope}, receive, send)


def mounted() -> FastAPI:
    """Return an application with middleware, which mounts another one behind further middleware."""
    outer, inner = FastAPI(), FastAPI()
    for each in (outer, inner):
        each.middleware("http")(pass_on)
        each.add_exception_handler(IntegrityError, lambda *_: Response(status_code=409))
    outer.include_router(router, prefix="/mount")
    inner.include_router(router)
    outer.router.routes.append(Mount("/nested", GZipMiddleware(inner, 1)))
    return outer


@exception_handler(IntegrityError, status=409)
def conflict(error: IntegrityError) -> str:
    return "conflict"


FRONTS = dict.fromkeys(("none", "middleware", "gzip", "buffer", "transaction"), "")
FRONTS |= {"mount": "/mount", "nested": "/nested"}
WAYS: dict[str, tuple[int | str, int | str]] = {  # the response if the commit would succeed, and if it would fail
    "plain": (200, 409),
    "no-content": (204, 409),
    "background-task": (200, 409),
    "dependency": (200, 409),
    "savepoint": (200, 409),
    "caught-in-savepoint": (200, 409),
    "caught-error": (200, 409),
    "caught-and-answered": (422, 409),
    "file": (200, 409),
    "stream": (200, BROKEN),
    "known-length": (200, BROKEN),
    "http-error": (404, 404),
    "dependency-and-error": (404, 404),
    "late-refusal": (403, 403),
    "defect": (500, 500),
    "swallowed-defect": (500, 500),
    "hidden-rollback": (500, 500),
}
ON_POSTGRESQL = {"caught-error": (500, 500), "caught-and-answered": (422, 422)}
"""There, the failed statement has aborted the transaction."""
QUICK = {("nested", "plain"), ("nested", "stream"), ("buffer", "stream")}
"""The combinations that the default suite has besides those behind plain middleware."""


@pytest.fixture(scope="module")
def shop(session_address: str) -> Iterator[ApplicationContext]:
    direct = APIRouter()
    direct.include_router(router)
    runner = ContextRunner(
        auto=(SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration),
        sources=[Shop, direct, mounted(), conflict, Middleware(Fronts)],
    )
    with runner.properties({"server.port": 0, "sql.url": session_address}).run() as context:
        with context[Engine].begin() as connection:
            parent = "parent text REFERENCES orders DEFERRABLE INITIALLY DEFERRED"
            if connection.dialect.name == "mysql":
                parent = "parent text"
            connection.execute(text(f"CREATE TABLE orders (name varchar(99) PRIMARY KEY, {parent})"))
        yield context


@pytest.fixture(scope="module")
def client(shop: ApplicationContext) -> Iterator[httpx.Client]:
    limits = httpx.Limits(max_keepalive_connections=0)
    with httpx.Client(base_url=shop.addresses["http"], timeout=60, limits=limits, trust_env=False) as client:
        yield client


def stored(shop: ApplicationContext, name: str) -> list[str]:
    with shop[Engine].connect() as connection:
        return list(connection.scalars(text("SELECT name FROM orders WHERE name LIKE :name"), {"name": f"{name}%"}))


async def settle(shop: ApplicationContext) -> None:
    """Wait until all requests have ended, with their background tasks."""
    async with asyncio.timeout(60):
        while len(shop[WebApp].open_requests):  # noqa: ASYNC110
            await asyncio.sleep(0.001)


@pytest.mark.parametrize(
    ("front", "way"),
    [
        pytest.param(front, way, marks=() if front == "middleware" or (front, way) in QUICK else pytest.mark.acceptance)
        for front, way in itertools.product(FRONTS, WAYS)
    ],
)
def test_status_rows_and_mails_agree(
    shop: ApplicationContext, client: httpx.Client, address: str, front: str, way: str
) -> None:
    answers = ON_POSTGRESQL.get(way, WAYS[way]) if address.startswith("postgresql") else WAYS[way]
    failures = (False,) if address.startswith("mysql") else (False, True)  # it has no deferred constraints
    for kind, fails in itertools.product(("async", "sync"), failures):
        name, expected = uuid.uuid4().hex, answers[fails]
        status: int | str
        try:
            query = {"name": name, "fails": str(fails)}
            status = client.post(f"{FRONTS[front]}/{kind}/{way}", params=query, headers={"x-front": front}).status_code
        except httpx.RemoteProtocolError:
            status = BROKEN
        rows = stored(shop, name)  # the response comes after the commit
        shop.call(settle(shop))
        mails = [each for each in shop[Shop].mails if each.startswith(name)]
        if expected == BROKEN and front == "buffer":  # nothing was sent yet
            expected = 500
        is_committed = expected in (200, 204) or (expected == 422 and not address.startswith("postgresql"))
        kept = [name] if is_committed else []
        assert (kind, fails, status, rows, mails) == (kind, fails, expected, kept, kept)
        assert (name in shop[Shop].tasks) == (way == "background-task" and is_committed)


def test_the_error_of_an_aborted_transaction_explains_savepoints(
    shop: ApplicationContext, client: httpx.Client, address: str, caplog: pytest.LogCaptureFixture
) -> None:
    way = "caught-error" if address.startswith("postgresql") else "hidden-rollback"
    client.post(f"/async/{way}?name={uuid.uuid4().hex}&fails=0", headers={"x-front": "none"})
    assert "put the statement in a savepoint" in caplog.text
