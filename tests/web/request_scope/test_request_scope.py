"""Components of a request end before its response leaves, and are notified of the outcome."""

from __future__ import annotations

import asyncio
import contextvars
import socket
import threading
from collections.abc import AsyncIterator, Iterator
from urllib.parse import urlsplit

import httpx
import pytest
from fastapi import APIRouter, BackgroundTasks, HTTPException, WebSocket
from starlette.background import BackgroundTask
from starlette.responses import StreamingResponse
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from app_framework.boot import Lazy, bean
from app_framework.errors import FrameworkError
from app_framework.testing import Client, ContextRunner
from app_framework.web import Autowired

pytestmark = pytest.mark.slow


class Journal(list[str]):
    """What happened, in order."""

    def __init__(self) -> None:
        super().__init__()
        self.rolled_back = threading.Event()
        self.handling = threading.Event()
        self.left = threading.Event()


class Session:
    """Something with a transaction."""


class Outbox:
    """Made after the session, so it ends before it."""

    def __init__(self) -> None:
        self.fails_with: Exception | None = None


@bean(scope="request")
async def session(journal: Journal) -> AsyncIterator[Session]:
    try:
        yield Session()
    except BaseException as error:
        journal.append(f"rollback: {type(error).__name__}")
        journal.rolled_back.set()
        raise
    journal.append("commit")


@bean(scope="request")
async def outbox(session: Session, journal: Journal) -> AsyncIterator[Outbox]:
    made = Outbox()
    yield made
    journal.append("outbox")
    if made.fails_with is not None:
        raise made.fails_with


router = APIRouter()


@router.get("/reads")
async def reads(session: Autowired[Session], journal: Autowired[Journal]) -> str:
    journal.append("handled")
    return "done"


@router.get("/raises")
async def raises(session: Autowired[Session]) -> str:
    raise ValueError("half done")


@router.get("/refuses")
def refuses(session: Autowired[Session]) -> str:
    raise HTTPException(404, "no such order")


@router.get("/validates")
async def validates(session: Autowired[Session], number: int) -> str:
    raise AssertionError("not reached")


@router.get("/hangs")
async def hangs(session: Autowired[Session]) -> str:
    return await asyncio.Future()


@router.get("/takes-a-while")
async def takes_a_while(session: Autowired[Session], journal: Autowired[Journal]) -> str:
    journal.handling.set()
    await asyncio.to_thread(journal.left.wait, 60)
    return "done"


@router.get("/cannot-commit")
async def cannot_commit(outbox: Autowired[Outbox], status: int = 0) -> str:
    outbox.fails_with = HTTPException(status, "somebody was faster") if status else OSError("the disk is full")
    return "bought"


@router.get("/later")
async def later(session: Autowired[Session], journal: Autowired[Journal], tasks: BackgroundTasks) -> str:
    tasks.add_task(journal.append, "background task")
    return "done"


@router.get("/streams")
async def streams(session: Autowired[Session], journal: Autowired[Journal], breaks: bool = False) -> StreamingResponse:
    async def rows() -> AsyncIterator[str]:
        yield "first "
        if breaks:
            raise OSError("the disk is gone")
        journal.append("last row")
        yield "last"

    return StreamingResponse(rows())


@router.get("/events")
async def events(session: Autowired[Session]) -> StreamingResponse:
    async def forever() -> AsyncIterator[str]:
        yield "data: 1\n\n"
        await asyncio.Future()

    return StreamingResponse(forever(), media_type="text/event-stream")


@router.get("/later-streams")
async def later_streams(session: Autowired[Session], journal: Autowired[Journal], fails: bool) -> StreamingResponse:
    async def rows() -> AsyncIterator[str]:
        yield "row"

    def task() -> None:
        journal.append("background task")
        if fails:
            raise OSError("no mail today")

    return StreamingResponse(rows(), background=BackgroundTask(task))


@router.websocket("/talk")
async def talk(socket: WebSocket, session: Autowired[Session]) -> None:
    await socket.accept()
    await socket.receive_text()
    await socket.close()


class Stock:
    pass


@bean(scope="request")
async def stock(session: Session) -> Stock:
    raise LookupError("no warehouse")


@router.get("/stock")
async def look_at_stock(stock: Autowired[Stock]) -> str:
    raise AssertionError("not reached")


class Notes:
    pass


@bean(scope="request")
async def notes(session: Session, journal: Journal) -> AsyncIterator[Notes]:
    try:
        yield Notes()
    except HTTPException:
        journal.append("noted")


@router.get("/noted")
async def note(notes: Autowired[Notes]) -> str:
    raise HTTPException(404, "no such order")


current: contextvars.ContextVar[str] = contextvars.ContextVar("current", default="none")
threads: list[threading.Thread] = []


class Cursor:
    pass


@bean(scope="request")
def cursor() -> Iterator[Cursor]:
    token = current.set("mine")
    threads.append(threading.current_thread())
    yield Cursor()
    threads.append(threading.current_thread())
    current.reset(token)


@router.get("/current")
async def look_at_cursor(cursor: Autowired[Cursor]) -> str:
    threads.append(threading.current_thread())
    return current.get()


@pytest.fixture
def journal() -> Journal:
    """What the components of a test did."""
    return Journal()


@pytest.fixture
def shop(web: ContextRunner, journal: Journal) -> ContextRunner:
    """An application whose requests have transactions."""
    return web.sources(router, session, outbox, stock, notes, cursor).override(Journal, journal)


def test_a_request_that_succeeds_is_committed(shop: ContextRunner, journal: Journal) -> None:
    """Once the handler is through."""
    with shop.run() as context:
        assert Client(context).get("/reads").json() == "done"
    assert journal == ["handled", "commit"]


@pytest.mark.parametrize(
    ("path", "status", "told"),
    [
        ("/raises", 500, "ValueError"),
        ("/refuses", 404, "HTTPException"),
        ("/validates?number=many", 400, "RequestValidationError"),
        ("/hangs", 504, "CancelledError"),
    ],
)
def test_a_request_that_fails_is_rolled_back(
    shop: ContextRunner, journal: Journal, path: str, status: int, told: str
) -> None:
    """Whatever it failed with, also where that becomes a response."""
    with shop.properties({"server.request-timeout": "1s"} if path == "/hangs" else {}).run() as context:
        assert Client(context).get(path).status_code == status
    assert journal == [f"rollback: {told}"]


def test_a_client_that_does_not_wait_changes_nothing(listening: ContextRunner, journal: Journal) -> None:
    """The handler does its work, and that is committed."""
    with listening.sources(router, session, outbox, stock, notes, cursor).override(Journal, journal).run() as context:
        address = urlsplit(context.addresses["http"])
        with socket.create_connection((address.hostname, address.port)) as client:
            client.sendall(b"GET /takes-a-while HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert journal.handling.wait(60)
        journal.left.set()
    assert journal == ["commit"]


def test_a_commit_that_fails_is_the_response(shop: ContextRunner, journal: Journal) -> None:
    """The client has not seen a success, and what ends later is notified of the failure."""
    with shop.run() as context:
        failed = Client(context).get("/cannot-commit")
        outrun = Client(context).get("/cannot-commit?status=409")
    assert (failed.status_code, failed.json()["code"]) == (500, "INTERNAL")
    assert (outrun.status_code, outrun.json()["detail"]) == (409, "somebody was faster")
    assert journal == ["outbox", "rollback: OSError", "outbox", "rollback: HTTPException"]


def test_a_component_that_cannot_be_made_rolls_back_those_before_it(shop: ContextRunner, journal: Journal) -> None:
    """They belong to a request that failed."""
    with shop.run() as context:
        assert Client(context).get("/stock").status_code == 500
    assert journal == ["rollback: LookupError"]


def test_a_component_that_swallows_the_error_does_not_commit_the_others(shop: ContextRunner, journal: Journal) -> None:
    """The request has failed all the same, and its client hears why."""
    with shop.run() as context:
        assert Client(context).get("/noted").json()["detail"] == "no such order"
    assert journal == ["noted", "rollback: HTTPException"]


def test_background_tasks_come_after_the_commit(shop: ContextRunner, journal: Journal) -> None:
    """They find what the request has written, and cannot take it back."""
    with shop.run() as context:
        assert Client(context).get("/later").json() == "done"
    assert journal == ["commit", "background task"]


@pytest.mark.parametrize("fails", [False, True])
def test_background_tasks_of_a_stream_come_after_it_too(
    listening: ContextRunner, journal: Journal, fails: bool
) -> None:
    """One that fails changes neither the commit nor the response."""
    with listening.sources(router, session, outbox, stock, notes, cursor).override(Journal, journal).run() as context:
        assert httpx.get(f"{context.addresses['http']}/later-streams", params={"fails": fails}).text == "row"
    assert journal == ["commit", "background task"]


def test_a_websocket_is_committed_when_its_handler_returns(listening: ContextRunner, journal: Journal) -> None:
    """And rolled back when its client leaves before."""
    with listening.sources(router, session, outbox, stock, notes, cursor).override(Journal, journal).run() as context:
        url = f"{context.addresses['http'].replace('http', 'ws')}/talk"
        with connect(url, proxy=None) as socket:
            socket.send("that is all")
            with pytest.raises(ConnectionClosed):
                socket.recv()
        with connect(url, proxy=None):
            pass
        assert journal.rolled_back.wait(60)
    assert journal == ["commit", "rollback: WebSocketDisconnect"]


def test_a_stream_is_committed_at_its_end(shop: ContextRunner, journal: Journal) -> None:
    """Its rows still need the session."""
    with shop.run() as context:
        assert Client(context).get("/streams").text == "first last"
    assert journal == ["last row", "commit"]


def test_a_stream_that_breaks_is_rolled_back(
    listening: ContextRunner, journal: Journal, caplog: pytest.LogCaptureFixture
) -> None:
    """By itself or because the client leaves; the client of a broken one does not take it for whole."""
    with listening.sources(router, session, outbox, stock, notes, cursor).override(Journal, journal).run() as context:
        url = context.addresses["http"]
        with pytest.raises(httpx.RemoteProtocolError):
            httpx.get(f"{url}/streams?breaks=true")
        assert journal == ["rollback: OSError"]
        journal.rolled_back.clear()
        with httpx.stream("GET", f"{url}/events") as answer:
            assert next(answer.iter_lines()) == "data: 1"
        assert journal.rolled_back.wait(60)
    assert journal == ["rollback: OSError", "rollback: ClientDisconnect"]


def test_generators_without_async_work_where_they_may_block(shop: ContextRunner) -> None:
    """Both halves; the handler sees the context variables that they set."""
    with shop.run() as context:
        assert Client(context).get("/current").json() == "mine"
    made, handled, ended = threads
    assert handled not in (made, ended)


class Prices:
    """A component of the application that works for whichever request is being served."""

    def __init__(self, session: Lazy[Session]) -> None:
        self.session = session


class Shelf:
    """Reaches the session through another one only."""

    def __init__(self, prices: Prices) -> None:
        self.prices = prices


shelves = APIRouter()


@shelves.get("/shelf")
async def look_at_shelf(shelf: Autowired[Shelf], session: Autowired[Session]) -> bool:
    return shelf.prices.session.get() is session


@shelves.get("/shelf-alone")
def look_at_shelf_alone(shelf: Autowired[Shelf]) -> int:
    return id(shelf.prices.session.get())


def test_a_component_of_the_application_looks_up_that_of_the_request(web: ContextRunner, journal: Journal) -> None:
    """With `Lazy`, as the graph advises; each request has its own, which ends with it."""
    runner = web.sources(shelves, session, Prices, Shelf).override(Journal, journal)
    with runner.run() as context, Client(context) as client:
        assert client.get("/shelf").json() is True
        assert client.get("/shelf-alone").status_code == 200
        assert journal == ["commit", "commit"]
        with pytest.raises(FrameworkError, match="is request-scoped"):
            context[Prices].session.get()
