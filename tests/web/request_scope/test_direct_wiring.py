"""Handlers behave the same whether their components come from FastAPI's solver or directly from the framework."""

import asyncio
import functools
import gc
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Annotated, Any

import fastapi.routing
import pytest
from fastapi import APIRouter, BackgroundTasks, Depends, FastAPI, Header, HTTPException, Response, Security, WebSocket
from fastapi.dependencies.utils import get_parameterless_sub_dependant, solve_dependencies
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRoute
from fastapi.security import APIKeyHeader
from fastapi.sse import EventSourceResponse
from pydantic import AfterValidator, BaseModel
from starlette.datastructures import Headers
from starlette.requests import HTTPConnection, Request
from starlette.responses import JSONResponse

from app_framework.boot import ApplicationContext, bean
from app_framework.testing import AsyncClient, ContextRunner
from app_framework.web import Autowired, WebApp
from app_framework.web.autowired import Resolver
from app_framework.web.request_scope import direct_wiring
from app_framework.web.scope_keys import REQUEST_CONTEXT

pytestmark = pytest.mark.slow


class Journal(list[str]):
    """The events of a request, in their order."""


class Session:
    """A component of one request."""


class Audit:
    """Another one."""


class Order(BaseModel):
    """A request body."""

    amount: int


JOURNAL = Journal()


@bean(scope="request")
async def session(headers: Headers) -> AsyncIterator[Session]:
    if headers.get("x-fail") == "open":
        raise HTTPException(503, "no session")
    JOURNAL.append("open session")
    try:
        yield Session()
    except Exception as error:
        JOURNAL.append(f"roll back after {type(error).__name__}")
        raise
    if headers.get("x-fail") == "close":
        raise HTTPException(409, "no commit")
    JOURNAL.append("commit")


@bean(scope="request")
def audit() -> Iterator[Audit]:
    JOURNAL.append("open audit")
    try:
        yield Audit()
    finally:
        JOURNAL.append("close audit")


def note_validation(number: int) -> int:
    JOURNAL.append("validate")
    return number


async def check_key(key: Annotated[str, Security(APIKeyHeader(name="x-key"))]) -> str:
    JOURNAL.append("check key")
    if key != "right":
        raise HTTPException(403)
    return key


Sessions = Autowired[list[Session]]
Number = Annotated[int, AfterValidator(note_validation)]
Key = Annotated[str, Depends(check_key)]


async def lend(sessions: Sessions) -> AsyncIterator[list[Session]]:
    JOURNAL.append("lend")
    yield sessions
    JOURNAL.append("take back")


def show_arguments(handler: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(handler)
    async def decorated(**arguments: Any) -> list[str]:
        return list(arguments)

    return decorated


class NotingRoute(APIRoute):
    """A route class that sees the errors of validation."""

    def get_route_handler(self) -> Callable[[Request], Any]:
        handle = super().get_route_handler()

        async def note(request: Request) -> Response:
            JOURNAL.append("route begins")
            try:
                return await handle(request)
            except RequestValidationError as error:
                return JSONResponse(str(error), 400)  # with the handler's file and line
            finally:
                JOURNAL.append("route ends")

        return note


def add_routes(router: APIRouter) -> APIRouter:
    @router.post("/async/{n}")
    async def coroutine(n: Number, journal: Autowired[Journal], s: Autowired[Session], a: Autowired[Audit]) -> int:
        journal.append(f"handle with {type(s).__name__} and {type(a).__name__}")
        return 1 // n

    @router.post("/sync/{n}")
    def thread(n: Number, a: Autowired[Audit], s: Autowired[Session], journal: Autowired[Journal]) -> int:
        journal.append("handle")
        return 1 // n

    @router.post("/body/{n}")
    async def body(n: Number, order: Order, s: Autowired[Session]) -> int:
        return order.amount

    @router.post("/key-first/{n}")
    async def key_first(n: Number, key: Key, s: Autowired[Session], journal: Autowired[Journal]) -> bool:
        return journal is JOURNAL

    @router.post("/key-between/{n}")
    async def key_between(n: Number, s: Autowired[Session], key: Key, a: Autowired[Audit]) -> str:
        return key

    @router.post("/key-of-route/{n}", dependencies=[Depends(check_key)])
    async def key_of_route(n: Number, s: Autowired[Session]) -> None: ...

    @router.post("/shared/{n}")
    async def shared(n: Number, own: Sessions, lent: Annotated[list[Session], Depends(lend)]) -> bool:
        return own is lent

    @router.post("/lent/{n}")
    async def lent(n: Number, s: Autowired[Session], lent: Annotated[list[Session], Depends(lend)]) -> bool:
        return s is lent[0]

    @router.post("/background/{n}")
    async def background(n: Number, s: Autowired[Session], tasks: BackgroundTasks, response: Response) -> None:
        response.status_code = 202
        tasks.add_task(JOURNAL.append, "background")

    @router.post("/lines/{n}")
    def lines(n: Number, s: Autowired[Session], journal: Autowired[Journal]) -> Iterator[int]:
        journal.append("line")
        yield n

    @router.post("/events/{n}", response_class=EventSourceResponse)
    async def events(n: Number, s: Autowired[Session], journal: Autowired[Journal]) -> AsyncIterator[int]:
        journal.append("event")
        yield n

    @router.post("/decorated/{n}")
    @show_arguments
    async def decorated(
        n: Number, s: Autowired[Session], key: Key, j: Autowired[Journal], host: Annotated[str, Header()]
    ) -> list[str]:
        raise NotImplementedError

    @router.websocket("/socket")
    async def socket(websocket: WebSocket, s: Autowired[Session], journal: Autowired[Journal]) -> None:
        await websocket.accept()
        journal.append("talk")
        await websocket.close()

    return router


HANDLERS = "async sync body key-first key-between key-of-route shared lent background lines events decorated".split()  # noqa: SIM905
RIGHT = {"x-key": "right", "content-type": "application/json"}
REQUESTS = (
    ("1", RIGHT, '{"amount": 2}'),
    ("0", RIGHT, '{"amount": "many"}'),
    ("one", RIGHT, '{"amount": 2}'),
    ("1", RIGHT, "{"),
    ("one", {}, ""),
    ("one", {"x-key": "wrong", "x-fail": "open"}, ""),
    ("one", RIGHT | {"x-fail": "open"}, "{"),
    ("1", RIGHT | {"x-fail": "close"}, '{"amount": 2}'),
)


@pytest.fixture
def solved(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The components that FastAPI's solver has asked for."""
    asked: list[str] = []
    call = Resolver.__call__

    async def note(self: Resolver, connection: HTTPConnection) -> Any:
        asked.append(self.wanted.__name__)
        return await call(self, connection)

    monkeypatch.setattr(Resolver, "__call__", note)
    return asked


def run(web: ContextRunner, source: object, test: Callable[[ApplicationContext], Awaitable[None]]) -> None:
    async def main() -> None:
        async with web.sources(source, session, audit).override(Journal, JOURNAL).start() as context:
            await test(context)

    asyncio.run(main())


async def ask(client: AsyncClient, path: str, headers: dict[str, str], body: str) -> tuple[object, ...]:
    JOURNAL.clear()
    try:
        answer = await client.post(path, headers=headers | {"x-request-id": "same"}, content=body)
    except HTTPException as error:  # a stream was broken off
        return error.status_code, *JOURNAL
    except RuntimeError as error:
        return str(error), *JOURNAL
    return answer.status_code, answer.text, dict(answer.headers), *JOURNAL


async def talk(context: ApplicationContext, path: str) -> list[str]:
    JOURNAL.clear()
    scope = {"type": "websocket", "path": path, "query_string": b"", "headers": [(b"host", b"localhost")]}

    async def receive() -> dict[str, str]:
        return {"type": "websocket.connect"}

    async def send(message: Any) -> None:
        JOURNAL.append(message["type"])

    await context[WebApp](scope, receive, send)
    return list(JOURNAL)


@pytest.mark.parametrize("place", ["included router", "route class", "application"])
def test_responses_and_events_are_those_of_the_solver(web: ContextRunner, solved: list[str], place: str) -> None:
    """Each request is sent twice. An override that nobody needs makes the solver do everything."""
    source: APIRouter | FastAPI = FastAPI() if place == "application" else APIRouter()
    routes = add_routes(APIRouter(route_class=NotingRoute if place == "route class" else APIRoute))
    source.include_router(routes, prefix="/shop")

    async def compare(context: ApplicationContext) -> None:
        overrides = (source if isinstance(source, FastAPI) else context[WebApp].api).dependency_overrides
        client = AsyncClient(context)

        async def ask_all() -> dict[object, object]:
            solved.clear()
            seen: dict[object, object] = {"socket": await talk(context, "/shop/socket")}
            for name in HANDLERS:
                for number, (n, headers, body) in enumerate(REQUESTS):
                    seen[name, number] = await ask(client, f"/shop/{name}/{n}", headers, body)
            return seen

        overrides[print] = print
        expected = await ask_all()
        assert "Journal" in solved
        overrides.clear()
        assert await ask_all() == expected
        assert "Journal" not in solved

    run(web, source, compare)


def test_only_the_first_request_needs_the_solver(web: ContextRunner, solved: list[str]) -> None:
    async def check(context: ApplicationContext) -> None:
        client = AsyncClient(context)
        first = await ask(client, "/async/1", {}, "")
        assert solved == ["Journal", "Session", "Audit"]
        assert await ask(client, "/async/1", {}, "") == first
        assert solved == ["Journal", "Session", "Audit"]
        handled = "handle with Session and Audit"
        assert first[3:] == ("open session", "open audit", "validate", handled, "close audit", "commit")

    run(web, add_routes(APIRouter()), check)


def test_a_finished_request_is_freed_without_the_garbage_collector(web: ContextRunner) -> None:
    class Connection:
        """Refers to the scope and sends for it, as that of a server does."""

        def __init__(self) -> None:
            self.scope: dict[str, Any] = {"type": "http", "method": "POST", "path": "/body/1", "query_string": b""}
            self.scope["headers"] = [(b"host", b"localhost"), (b"content-type", b"application/json")]

        async def receive(self) -> dict[str, object]:
            return {"type": "http.request", "body": b'{"amount": 2}'}

        async def send(self, message: Any) -> None:
            assert message.get("status", 200) == 200

    async def check(context: ApplicationContext) -> None:
        gc.disable()
        try:
            for _ in range(2):
                connection = Connection()
                await context[WebApp](connection.scope, connection.receive, connection.send)
            request = weakref.ref(connection.scope[REQUEST_CONTEXT])
            del connection
            assert request() is None
        finally:
            if was_enabled:
                gc.enable()

    was_enabled = gc.isenabled()
    run(web, add_routes(APIRouter()), check)


def test_later_changes_of_the_dependencies_take_effect(web: ContextRunner) -> None:
    """Tests override dependencies at any time, and some libraries add their own to finished routes."""
    app = FastAPI()
    add_routes(app.router)
    route = next(each for each in app.routes if isinstance(each, APIRoute) and each.name == "coroutine")

    async def check(context: ApplicationContext) -> None:
        client = AsyncClient(context)
        for _ in range(2):
            assert (await client.post("/async/1")).status_code == 200
        other = Journal()
        app.dependency_overrides[route.dependant.dependencies[0].call] = lambda: other  # type: ignore[index]
        await client.post("/async/1")
        assert other == ["handle with Session and Audit"]
        app.dependency_overrides.clear()
        route.dependant.dependencies.insert(0, get_parameterless_sub_dependant(depends=Depends(check_key), path=""))
        refused = await ask(client, "/async/1", {"x-key": "wrong"}, "")
        assert (refused[0], refused[3:]) == (403, ("check key",))

    run(web, app, check)


@pytest.mark.parametrize("wraps_first", [True, False], ids=["before the start", "after the start"])
def test_another_wrapper_of_the_solver_sees_every_request_with_all_arguments(
    web: ContextRunner, monkeypatch: pytest.MonkeyPatch, wraps_first: bool
) -> None:
    """The wrappers do what those of Logfire do."""
    seen: list[object] = []
    router = add_routes(APIRouter())
    run_endpoint = fastapi.routing.run_endpoint_function

    @router.post("/plain/{n}")
    async def plain(n: int) -> None: ...

    class RecordedValues(dict[str, Any]):
        """Lets the second wrapper recognize the work of the first."""

    async def record_endpoint(**arguments: Any) -> Any:
        seen.append(type(arguments["values"]))
        return await run_endpoint(**arguments)

    def instrument() -> None:
        solve = vars(fastapi.routing)["solve_dependencies"]

        @functools.wraps(solve)
        async def record_arguments(**arguments: Any) -> Any:
            result = await solve(**arguments)
            seen.append((sorted(result.values), len(result.errors)))
            result.values = RecordedValues(result.values)
            return result

        monkeypatch.setattr(fastapi.routing, "solve_dependencies", record_arguments)

    async def check(context: ApplicationContext) -> None:
        if not wraps_first:
            instrument()
        client = AsyncClient(context)
        for path, expected in 2 * [
            ("/plain/1", [(["n"], 0), RecordedValues]),
            ("/plain/one", [([], 1)]),
            ("/async/1", [(["a", "journal", "n", "s"], 0), RecordedValues]),
        ]:
            seen.clear()
            await client.post(path)
            assert seen == expected

    monkeypatch.setattr(fastapi.routing, "run_endpoint_function", record_endpoint)
    monkeypatch.setattr(fastapi.routing, "solve_dependencies", solve_dependencies)  # as in a new process
    monkeypatch.setattr(direct_wiring, "install", functools.cache(direct_wiring.install.__wrapped__))
    if wraps_first:
        instrument()
    run(web, router, check)
