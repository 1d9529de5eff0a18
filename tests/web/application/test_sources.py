"""What FastAPI users give as sources is used: routers, applications, lifespans and middleware."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import ModuleType

import pytest
from fastapi import APIRouter, FastAPI, Request
from starlette.applications import Starlette
from starlette.datastructures import Headers
from starlette.middleware import Middleware
from starlette.middleware.cors import CORSMiddleware
from starlette.responses import PlainTextResponse
from starlette.routing import Host, Mount, Route, Router, WebSocketRoute
from starlette.websockets import WebSocket

from app_framework import component
from app_framework.security import Principal
from app_framework.testing import Client, ContextRunner
from app_framework.web import Autowired, WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

RUNNER = ContextRunner([WebAutoConfiguration]).properties({"server.enabled": False})


def nothing() -> list[str]:
    return []


def test_several_routers_and_an_application_are_served() -> None:
    users, orders, own = APIRouter(prefix="/users"), APIRouter(prefix="/orders"), FastAPI()
    for router in (users, orders):
        router.get("")(nothing)
    own.get("/mine")(lambda: "mine")
    with RUNNER.sources(users, orders, own).run() as context, Client(context) as client:
        assert [client.get(path).status_code for path in ("/users", "/orders", "/mine")] == [200, 200, 200]


async def greet(request: Request) -> PlainTextResponse:
    return PlainTextResponse(request.path_params.get("name", "hello"))


async def converse(socket: WebSocket) -> None:
    await socket.accept()


@pytest.mark.parametrize(
    "source",
    [
        Starlette(routes=[Route("/hello", greet)]),
        Route("/hello", greet),
        Router([Route("/hello", greet)]),
        Mount("/", routes=[Route("/hello", greet)]),
        Mount("/hello", Route("/", greet)),
        Host("127.0.0.1", Router([Route("/hello", greet)])),
    ],
    ids=lambda source: type(source).__name__,
)
def test_what_starlette_users_give_as_sources_is_served(source: object) -> None:
    """Beside everything else that the node serves."""
    with RUNNER.sources(WebSocketRoute("/talk", converse), source).run() as context, Client(context) as client:
        assert client.get("/hello", follow_redirects=True).text == "hello"
        assert client.get("/actuator/health").status_code == 200
        paths = [each.pattern for each in context[WebApp].mappings]
        assert "/talk" in paths


def test_a_module_with_a_marked_router_of_starlette_is_served() -> None:
    module = ModuleType("shop")
    module.router = component(Router([Route("/hello/{name}", greet)]))  # type: ignore[attr-defined]
    module.route = Route("/route", greet)  # type: ignore[attr-defined]
    with RUNNER.sources(module).run() as context, Client(context) as client:
        assert [client.get(path).status_code for path in ("/hello/ada", "/route")] == [200, 404]


def test_the_handlers_of_an_application_are_checked_before_the_start() -> None:
    inner, outer = FastAPI(), FastAPI()

    async def missing(pool) -> None: ...  # type: ignore[no-untyped-def]

    missing.__annotations__["pool"] = Autowired[Pool]
    inner.get("/pool")(missing)
    outer.mount("/inner", inner)
    assert "requires tests.web.application.test_sources.Pool" in RUNNER.sources(outer).fails().description


class Pool:
    """A type that no component has."""


def test_several_applications_share_the_paths() -> None:
    """The first one with a matching route responds. The last one also serves unknown paths."""
    first, second = FastAPI(), FastAPI()
    for name, own in (("first", first), ("second", second)):
        own.get(f"/{name}")(nothing)
        own.get("/both")(lambda name=name: name)
    with RUNNER.sources(first, second).run() as context, Client(context) as client:
        found = {path: client.get(path) for path in ("/first", "/second", "/both", "/none")}
        assert [answer.status_code for answer in found.values()] == [200, 200, 200, 404]
        assert found["/both"].json() == "first"
        assert client.post("/first").status_code == 405


def test_lifespans_last_as_long_as_the_application() -> None:
    happened: list[str] = []

    def lifespan(name: str):  # type: ignore[no-untyped-def]
        @asynccontextmanager
        async def enter(_: object) -> AsyncIterator[None]:
            happened.append(f"{name} begins")
            yield
            happened.append(f"{name} ends")

        return enter

    with RUNNER.sources(APIRouter(lifespan=lifespan("router")), FastAPI(lifespan=lifespan("application"))).run():
        assert happened == ["router begins", "application begins"]
    assert happened[2:] == ["application ends", "router ends"]


def test_requests_have_the_state_that_a_lifespan_yields() -> None:
    """Each request has a copy, as with other ASGI servers."""

    @asynccontextmanager
    async def lifespan(_: object) -> AsyncIterator[dict[str, int]]:
        yield {"pool": 7}

    router, own = APIRouter(lifespan=lifespan), FastAPI()

    async def read(request: Request) -> int:
        request.state.pool += 1
        return int(request.state.pool)

    router.get("/pool")(read)
    own.get("/mine/pool")(read)
    with RUNNER.sources(router, own).run() as context, Client(context) as client:
        assert [client.get(path).json() for path in ("/pool", "/pool", "/mine/pool")] == [8, 8, 8]


def test_middleware_is_a_source_or_added_at_any_time() -> None:
    cors = Middleware(CORSMiddleware, allow_origins=["https://shop.example"])
    with RUNNER.sources(cors).run() as context, Client(context) as client:
        answer = client.get("/actuator/health", headers={"Origin": "https://shop.example"})
        assert answer.headers["access-control-allow-origin"] == "https://shop.example"
        context[WebApp].api.add_middleware(CORSMiddleware, allow_origins=["*"])
        assert client.get("/actuator").status_code == 200


def test_a_component_of_a_request_may_ask_for_the_request() -> None:
    @component(scope="request")
    class Sender:
        def __init__(self, request: Request, headers: Headers, principal: Principal | None) -> None:
            self.words = f"{request.url.path} {headers['x-user']} {principal}"

    Sender.__init__.__annotations__ = {"request": Request, "headers": Headers, "principal": Principal | None}
    router = APIRouter()

    async def me(sender) -> str:  # type: ignore[no-untyped-def]
        return str(sender.words)

    me.__annotations__["sender"] = Autowired[Sender]
    router.get("/me")(me)
    with RUNNER.sources(Sender, router).run() as context, Client(context) as client:
        assert client.get("/me", headers={"X-User": "ada"}).json() == "/me ada None"
