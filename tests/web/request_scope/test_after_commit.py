"""Calls with `@after_commit` are made when the request of their caller has succeeded, and never when it has failed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator, MutableMapping
from dataclasses import dataclass

import pytest
from fastapi import APIRouter, BackgroundTasks, HTTPException, WebSocket
from starlette.responses import StreamingResponse

from app_framework import Lifecycle, after_commit, bean, component, on_event
from app_framework.boot import Events, Stopping
from app_framework.testing import Client, ContextRunner
from app_framework.web import Autowired, WebApp


class Journal(list[str]):
    """What happened, in order."""


class Transaction:
    """Work that is committed with the request."""

    fails = False


@bean(scope="request")
async def transaction(journal: Journal) -> AsyncIterator[Transaction]:
    made = Transaction()
    yield made
    if made.fails:
        raise OSError("the disk is full")
    journal.append("commit")


@dataclass
class Placed:
    item: str = "tea"


@dataclass
class Confirmed:
    item: str


class Returned:
    """An event whose listener fails."""


@component
class Mail:
    def __init__(self, journal: Journal, events: Events) -> None:
        self.journal, self.events = journal, events

    @on_event
    def at_once(self, event: Placed) -> None:
        self.journal.append("at once")

    @on_event
    @after_commit
    async def confirm(self, event: Placed) -> None:
        self.journal.append(f"confirm {event.item}")
        await self.events.publish(Confirmed(event.item))
        self.journal.append("confirmed")

    @after_commit
    def count(self, event: Placed) -> None:
        self.journal.append("count")

    @after_commit
    async def refuse(self, event: Returned) -> None:
        raise ValueError("a listener that fails")

    @after_commit
    @on_event
    async def thank(self, event: Confirmed) -> None:
        await asyncio.sleep(0)
        self.journal.append("thank")

    @after_commit
    def print(self, text: str, *, copies: int = 1) -> None:
        self.journal.append(f"{text} x {copies}")


AFTER = ["confirm tea", "thank", "confirmed", "count"]
"""The delayed listeners, in the order of their names. What a delayed listener publishes is delivered at once."""

router = APIRouter()


@router.get("/places")
async def places(events: Autowired[Events], transaction: Autowired[Transaction], status: int = 0, full: int = 0) -> str:
    transaction.fails = bool(full)
    await events.publish(Placed())
    if status:
        raise HTTPException(status)
    return "done"


@router.get("/without-components")
async def without_components(events: Autowired[Events], status: int = 0) -> str:
    await events.publish(Placed())
    if status:
        raise HTTPException(status)
    return "done"


@router.get("/prints")
def prints(mail: Autowired[Mail], transaction: Autowired[Transaction]) -> None:
    mail.print("bill", copies=2)


@router.get("/streams")
async def streams(
    events: Autowired[Events], journal: Autowired[Journal], transaction: Autowired[Transaction], breaks: int = 0
) -> StreamingResponse:
    async def rows() -> AsyncIterator[str]:
        await events.publish(Placed())
        yield "row"
        if breaks:
            raise OSError("the disk is gone")
        journal.append("last row")

    return StreamingResponse(rows())


@router.get("/returns")
async def returns(events: Autowired[Events]) -> str:
    await events.publish(Returned())
    return "done"


@router.get("/in-background")
async def in_background(events: Autowired[Events], transaction: Autowired[Transaction], tasks: BackgroundTasks) -> None:
    tasks.add_task(events.publish, Placed())


@router.websocket("/talks")
async def talks(socket: WebSocket, events: Autowired[Events]) -> None:
    await socket.accept()
    await events.publish(Placed())
    await socket.send_text("news")


@router.websocket("/talks-in-a-transaction")
async def talks_in_a_transaction(
    socket: WebSocket, events: Autowired[Events], transaction: Autowired[Transaction]
) -> None:
    await talks(socket, events)


@pytest.fixture(scope="module")
def journal() -> Journal:
    return Journal()


@pytest.fixture(scope="module")
def shop(journal: Journal) -> Iterator[ContextRunner]:
    runner = ContextRunner(sources=[Mail, transaction, router]).override(Journal, journal).only("web", "security")
    runner = runner.properties({"server.enabled": False})
    yield runner
    runner.discard()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/places", ["at once", "commit", *AFTER]),
        ("/places?status=409", ["at once"]),
        ("/places?full=1", ["at once"]),
        ("/without-components", ["at once", *AFTER]),
        ("/without-components?status=409", ["at once"]),
        ("/prints", ["commit", "bill x 2"]),
        ("/streams", ["at once", "last row", "commit", *AFTER]),
        ("/streams?breaks=1", ["at once"]),
        ("/in-background", ["commit", "at once", "confirm tea", "thank", "confirmed", "count"]),
    ],
)
def test_a_listener_hears_of_what_is_committed(
    shop: ContextRunner, journal: Journal, path: str, expected: list[str]
) -> None:
    journal.clear()
    with Client(shop.cached()) as client:
        try:
            client.get(path)
        except Exception:  # the client of a stream that breaks off
            assert "breaks" in path or "background" in path
    assert journal == expected


def test_an_error_of_a_delayed_call_is_logged_and_does_not_change_the_response(
    shop: ContextRunner, caplog: pytest.LogCaptureFixture
) -> None:
    with Client(shop.cached()) as client:
        assert client.get("/returns").json() == "done"
    (record,) = (each for each in caplog.records if each.levelname == "ERROR")
    assert "Mail.refuse failed" in record.getMessage()
    assert record.exc_info is not None


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/talks", ["at once", *AFTER, "sent"]),
        ("/talks-in-a-transaction", ["at once", "sent", "commit", *AFTER]),
    ],
)
def test_a_websocket_delays_calls_only_if_it_has_a_transaction(
    shop: ContextRunner, journal: Journal, path: str, expected: list[str]
) -> None:
    """Otherwise nothing would be heard for as long as it is open."""
    context = shop.cached()
    journal.clear()
    scope = {
        "type": "websocket", "path": path, "raw_path": path.encode(), "query_string": b"", "scheme": "ws",
        "headers": [(b"host", b"127.0.0.1")], "server": ("127.0.0.1", 80), "client": ("127.0.0.1", 1),
        "root_path": "", "subprotocols": [],
    }  # fmt: skip

    async def receive() -> dict[str, object]:
        return {"type": "websocket.connect"}

    async def send(message: MutableMapping[str, object]) -> None:
        journal.extend(["sent"] if message["type"] == "websocket.send" else [])

    context.call(context[WebApp](scope, receive, send))
    assert journal == expected


def test_outside_of_a_request_a_call_is_made_at_once(shop: ContextRunner, journal: Journal) -> None:
    """Its error reaches the caller, as without the marker."""
    context = shop.cached()
    journal.clear()
    context.call(context[Events].publish(Placed()))
    assert journal == ["at once", *AFTER]
    with pytest.raises(ValueError, match="a listener that fails"):
        context.call(context[Events].publish(Returned()))


@pytest.mark.parametrize("fails", [False, True])
def test_a_test_can_open_a_request_scope(shop: ContextRunner, journal: Journal, fails: bool) -> None:
    context = shop.cached()
    journal.clear()

    async def work() -> None:
        async with context.request_scope() as scope:
            await scope.get(Transaction)
            await context[Events].publish(Placed("cup"))
            if fails:
                raise KeyError

    if fails:
        with pytest.raises(KeyError):
            context.call(work())
        assert journal == ["at once"]
    else:
        context.call(work())
        assert journal == ["at once", "commit", "confirm cup", "thank", "confirmed", "count"]


@pytest.mark.promise
@pytest.mark.parametrize(
    ("listener_s", "settings", "is_awaited"),
    [
        (0.1, {}, True),
        (60, {"app.lifecycle.timeout-per-phase": "100ms"}, False),
        (60, {"server.shutdown": "immediate"}, False),
    ],
    ids=["in time", "too slow", "immediate"],
)
def test_a_stop_waits_for_calls_that_outlast_their_request_or_logs_each(
    listener_s: float, settings: dict[str, str], is_awaited: bool, caplog: pytest.LogCaptureFixture
) -> None:
    journal = Journal()
    is_stopping = asyncio.Event()
    router = APIRouter()

    @component
    class Receipts(Lifecycle):
        async def start(self) -> None:
            pass

        async def stop(self) -> None:
            journal.append("stopped")

        @on_event
        def notice(self, event: Stopping) -> None:
            is_stopping.set()

        @after_commit
        async def write(self) -> None:
            await is_stopping.wait()
            await asyncio.sleep(listener_s)
            journal.append("written")

        @after_commit
        async def send(self) -> None:
            journal.append("sent")

    @router.post("/orders")
    async def order() -> None:
        await context[Receipts].write()
        await context[Receipts].send()

    runner = ContextRunner(sources=[Receipts, router]).only("web", "security")
    with runner.properties({"server.enabled": False, "server.request-timeout": "200ms", **settings}).run() as context:
        assert Client(context).post("/orders").status_code == 200
    errors = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    if is_awaited:
        assert (journal, errors) == (["written", "sent", "stopped"], [])
    else:
        interrupted, dropped = errors
        assert "write was interrupted" in interrupted
        assert "send was dropped" in dropped
        assert journal == ["stopped"]


@component(scope="request")
class Audit:
    def __init__(self, journal: Journal) -> None:
        self.journal = journal

    @on_event
    def note(self, event: Placed) -> None:
        self.journal.append(f"audit {event.item}")


def test_a_listener_of_the_request_hears_a_handler_that_has_only_the_events() -> None:
    runner = ContextRunner(sources=[Mail, Audit, transaction, router]).override(Journal, journal := Journal())
    with runner.only("web", "security").properties({"server.enabled": False}).run() as context:
        assert Client(context).get("/without-components").json() == "done"
    assert "audit tea" in journal
