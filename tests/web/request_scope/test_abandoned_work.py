"""The generators of a cancelled request are closed without the garbage collector, so their connections return."""

import asyncio
import gc
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from functools import wraps

import pytest
from fastapi import APIRouter, Depends, Request
from fastapi.responses import StreamingResponse
from fastapi.sse import EventSourceResponse
from starlette.types import Message

from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web import WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.scope_keys import REQUEST_CONTEXT
from app_framework.web.serving.request_context import RequestContext

BLOCKED_S = 10
has_begun = threading.Event()
may_go_on = threading.Event()
is_closed = threading.Event()
is_cancelled = threading.Event()
requests: list[RequestContext] = []
retained: list[AsyncIterator[str]] = []
router = APIRouter()


@contextmanager
def borrow() -> Iterator[None]:
    has_begun.set()
    try:
        yield
    finally:
        is_closed.set()


def open_slowly(request: Request) -> Iterator[None]:
    requests.append(request.scope[REQUEST_CONTEXT])
    with borrow():
        may_go_on.wait(BLOCKED_S)
        try:
            yield
        except asyncio.CancelledError:  # unlike the `GeneratorExit` of a generator that is only dropped
            is_cancelled.set()
            raise


@router.get("/dependency", dependencies=[Depends(open_slowly)])
def handle() -> None:
    pass


def produce() -> Iterator[str]:
    with borrow():
        while True:
            yield "row"


async def produce_async() -> AsyncIterator[str]:
    with borrow():
        while True:
            yield "row"


@wraps(produce_async)
def produce_and_retain() -> AsyncIterator[str]:
    """Refers to the generator, as the traceback of a cancellation does in a server."""
    retained.append(produce_async())
    return retained[-1]


router.get("/def")(lambda: StreamingResponse(produce()))
router.get("/map")(lambda: StreamingResponse(map(str.upper, produce())))
router.get("/async")(lambda: StreamingResponse(produce_async()))
router.get("/lines")(produce)
router.get("/async-lines")(produce_and_retain)
router.get("/async-chunks", response_class=StreamingResponse)(produce_and_retain)
router.get("/async-events", response_class=EventSourceResponse)(produce_async)
router.get("/events", response_class=EventSourceResponse)(produce)


@pytest.fixture(scope="module")
def node() -> Iterator[ApplicationContext]:
    """A node without a deadline, whose requests the tests end themselves."""
    runner = ContextRunner(auto=(WebAutoConfiguration, SecurityAutoConfiguration), sources=[router])
    with runner.properties({"server.enabled": False, "server.request-timeout": 0}).run() as running:
        yield running


@pytest.fixture(autouse=True)
def _without_garbage_collector() -> Iterator[None]:
    for event in (has_begun, may_go_on, is_closed, is_cancelled):
        event.clear()
    gc.disable()
    yield
    gc.enable()


@pytest.mark.promise
def test_a_timeout_of_zero_sets_no_limit(node: ApplicationContext) -> None:
    threading.Timer(0.02, may_go_on.set).start()
    with Client(node) as client:
        assert client.get("/dependency").status_code == 200
    assert is_closed.is_set()


@pytest.mark.promise
def test_a_dependency_that_outlasts_its_request_ends_with_its_thread(node: ApplicationContext) -> None:
    async def let_time_run_out() -> None:
        await asyncio.to_thread(has_begun.wait, BLOCKED_S)
        requests.pop().end()

    threading.Thread(target=node.call, args=(let_time_run_out(),)).start()
    with Client(node) as client:
        assert client.get("/dependency").status_code == 504
    assert not is_closed.is_set()
    may_go_on.set()
    assert is_closed.wait(BLOCKED_S)
    assert is_cancelled.is_set()


@pytest.mark.promise
@pytest.mark.parametrize(
    "path", ["/def", "/map", "/async", "/lines", "/async-lines", "/async-chunks", "/events", "/async-events"]
)
def test_a_stream_ends_when_its_client_leaves(node: ApplicationContext, path: str) -> None:
    async def leave() -> None:
        has_row = asyncio.Event()
        messages: list[Message] = [{"type": "http.request"}]

        async def receive() -> Message:
            if messages:
                return messages.pop()
            await has_row.wait()
            return {"type": "http.disconnect"}

        async def send(message: Message) -> None:
            if message.get("body"):
                has_row.set()
                await asyncio.Future()

        scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "scheme": "http"}
        await node[WebApp]({**scope, "headers": [(b"host", b"127.0.0.1")], "server": ("127.0.0.1", 80)}, receive, send)

    node.call(leave())
    assert is_closed.wait(BLOCKED_S)
