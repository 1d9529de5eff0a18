"""Exception handlers of an application handle its errors, by default with problem details."""

from __future__ import annotations

from collections.abc import Iterator

import httpx
import pytest
from fastapi import APIRouter, FastAPI, HTTPException, Request, WebSocket
from starlette.responses import PlainTextResponse
from websockets.exceptions import ConnectionClosedError, InvalidStatus
from websockets.sync.client import connect

from app_framework import bean, component
from app_framework.errors import UserError
from app_framework.testing import ContextRunner
from app_framework.web import Autowired, exception_handler

pytestmark = pytest.mark.slow


class StockError(Exception):
    """An error of the application."""


class SoldOutError(StockError):
    """A closer one."""


class Session:
    """Something that is committed unless the request failed."""

    ended = "open"


SESSIONS: list[Session] = []


@bean(scope="request")
def session() -> Iterator[Session]:
    SESSIONS.append(current := Session())
    try:
        yield current
    except Exception as error:
        current.ended = f"rolled back for {type(error).__name__}"
        raise
    current.ended = "committed"


@exception_handler(StockError, status=409)
def stock(error: StockError) -> str:
    return f"the stock says {error}"


@component
class Answers:
    """Handlers can be methods of components, which have their dependencies."""

    @exception_handler(SoldOutError, status=410, code="SOLD_OUT")
    async def sold_out(self, request: Request, error: SoldOutError) -> dict[str, object]:
        return {"article": str(error), "path": request.url.path}

    @exception_handler(KeyError)
    def missing(self, _: KeyError) -> PlainTextResponse:
        return PlainTextResponse("nothing", 404)


ERRORS: dict[str, Exception] = {
    "stock": StockError("no"),
    "sold-out": SoldOutError("ale"),
    "key": KeyError("a"),
    "http": HTTPException(418),
    "user": UserError("wrong"),
    "other": ValueError("secret"),
}


def get(runner: ContextRunner, path: str) -> httpx.Response:
    with runner.run() as context:
        return httpx.get(f"{context.addresses['http']}{path}")


@pytest.fixture
def shop(listening: ContextRunner) -> ContextRunner:
    router = APIRouter()

    async def fail(name: str, current) -> None:  # type: ignore[no-untyped-def]
        raise ERRORS[name]

    fail.__annotations__["current"] = Autowired[Session]
    router.get("/fail/{name}")(fail)

    @router.websocket("/early")
    async def early(_: WebSocket) -> None:
        raise StockError("closed")

    @router.websocket("/late")
    async def late(websocket: WebSocket) -> None:
        await websocket.accept()
        raise StockError("closed")

    return listening.sources(router, session, stock, Answers)


def test_the_closest_handler_responds_with_problem_details(shop: ContextRunner) -> None:
    with shop.run() as context:
        url = f"{context.addresses['http']}/fail"
        answer = httpx.get(f"{url}/stock")
        assert (answer.status_code, answer.headers["content-type"]) == (409, "application/problem+json")
        assert answer.json()["detail"] == "the stock says no"
        assert answer.json()["code"] == "CONFLICT"
        closer = httpx.get(f"{url}/sold-out")
        assert closer.status_code == 410
        assert closer.json() | {"code": "SOLD_OUT", "article": "ale", "path": "/fail/sold-out"} == closer.json()
        assert httpx.get(f"{url}/key").text == "nothing"
        assert [httpx.get(f"{url}/{name}").status_code for name in ("http", "user", "other")] == [418, 400, 500]


def test_components_of_the_request_see_the_error(shop: ContextRunner) -> None:
    SESSIONS.clear()
    with shop.run() as context:
        httpx.get(f"{context.addresses['http']}/fail/sold-out")
        httpx.get(f"{context.addresses['http']}/fail/other")
    assert [each.ended for each in SESSIONS] == ["rolled back for SoldOutError", "rolled back for ValueError"]


def test_a_handler_for_all_errors_gets_what_no_other_one_handles(
    shop: ContextRunner, caplog: pytest.LogCaptureFixture
) -> None:
    """The framework still handles its own errors, and the log still has the traceback."""

    @exception_handler(Exception, status=503)
    def everything(_: Exception) -> str:
        return "try again later"

    with shop.sources(everything).run() as context:
        url = f"{context.addresses['http']}/fail"
        answers = {name: httpx.get(f"{url}/{name}").status_code for name in ERRORS}
    assert answers == {"stock": 409, "sold-out": 410, "key": 404, "http": 418, "user": 400, "other": 503}
    assert "ValueError: secret" in caplog.text


def test_an_application_can_replace_the_responses_of_the_framework(shop: ContextRunner) -> None:
    @exception_handler(HTTPException)
    def teapot(request: Request, error: HTTPException) -> PlainTextResponse:
        return PlainTextResponse(f"{request.url.path} {error.detail}", error.status_code)

    assert get(shop.sources(teapot), "/fail/http").text == "/fail/http I'm a Teapot"


def test_a_handler_that_fails_is_a_failure_of_the_node(shop: ContextRunner) -> None:
    @exception_handler(ValueError)
    def broken(error: ValueError) -> int:
        return 7

    answer = get(shop.sources(broken), "/fail/other")
    assert (answer.status_code, answer.json()["code"]) == (500, "INTERNAL")


def test_errors_of_a_websocket_refuse_or_close_it(shop: ContextRunner) -> None:
    with shop.run() as context:
        url = context.addresses["http"].replace("http", "ws")
        with pytest.raises(InvalidStatus, match="409"), connect(f"{url}/early"):
            pass
        with connect(f"{url}/late") as late, pytest.raises(ConnectionClosedError) as caught:
            late.recv()
        assert caught.value.rcvd is not None
        assert caught.value.rcvd.code == 1011


def test_a_mounted_application_uses_them_for_what_it_does_not_handle(shop: ContextRunner) -> None:
    mounted = FastAPI()

    @mounted.get("/mounted/{name}")
    def fail(name: str) -> None:
        raise ERRORS[name]

    mounted.exception_handler(KeyError)(lambda _request, _error: PlainTextResponse("mine", 404))
    with shop.sources(mounted).run() as context, httpx.Client(base_url=context.addresses["http"]) as client:
        answers = [client.get(f"/mounted/{name}") for name in ("other", "stock", "key", "other")]
    assert [answer.status_code for answer in answers] == [500, 409, 404, 500]
    assert answers[0].json()["code"] == "INTERNAL"
    assert answers[2].text == "mine"


def test_two_handlers_of_one_error_are_refused(shop: ContextRunner) -> None:
    @exception_handler(StockError)
    def again(_: StockError) -> None: ...

    description = shop.sources(again).fails().description
    assert "stock" in description
    assert "both handle" in description


def test_a_handler_takes_an_error_and_maybe_a_request() -> None:
    with pytest.raises(TypeError, match="needs the types"):
        exception_handler()
    with pytest.raises(TypeError, match="must take the error"):
        exception_handler(ValueError)(lambda: None)
