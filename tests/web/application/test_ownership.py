"""Each request has one owner: the application keeps its paths, and the node keeps those that it needs."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any

import pytest
from fastapi import APIRouter, Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import JSONResponse, PlainTextResponse
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.middleware.cors import CORSMiddleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from app_framework import Autowired, bean, component
from app_framework.testing import Client, ContextRunner
from tests.web.application.own_routes import RUNNER, mine, serving

pytestmark = pytest.mark.slow

EITHER = pytest.mark.parametrize("kind", [APIRouter, FastAPI])


def refuse() -> None:
    raise HTTPException(403)


def module_of(name: str, **values: object) -> ModuleType:
    module = ModuleType(name)
    vars(module).update(values)
    return module


@EITHER
def test_a_route_that_spells_out_a_path_of_the_node_gets_it(kind: Any) -> None:
    own, paths = kind(), ["/", "/studio/mine", "/studio/status", "/assets/7", "/api/cluster/mine"]
    for path in paths:
        own.get(path.replace("7", "{id}"))(mine)
    with serving(own) as client:
        assert [client.get(path).text for path in paths] == ['"mine"'] * len(paths)
        assert client.post("/studio/mine").status_code == 405
        assert client.get("/studio").headers["content-type"].startswith("text/html")
        assert client.get("/assets/studio.css").headers["content-type"].startswith("text/css")


@EITHER
@pytest.mark.parametrize("template", ["/{user}/{project}", "/{rest:path}", "/api/{rest:path}", "/api/{kind}"])
def test_no_parameter_takes_health_or_the_cluster(kind: Any, template: str) -> None:
    own = kind()
    own.get(template)(mine)
    with serving(own) as client:
        assert client.get("/actuator/health").json()["status"] == "UP"
        assert client.get("/api/cluster").json()["enabled"] is False
        assert client.get("/api/other").json() == "mine"


def test_the_start_page_leads_to_the_studio_unless_the_application_has_one(tmp_path: Path) -> None:
    (tmp_path / "index.html").write_text("my page")
    without, with_frontend, with_mount, router = FastAPI(), FastAPI(), FastAPI(), APIRouter()
    with_frontend.frontend("/", directory=tmp_path)
    router.frontend("/", directory=tmp_path)
    with_mount.mount("/", StaticFiles(directory=tmp_path, html=True))
    with serving(without) as client:
        assert client.get("/").headers["location"] == "/studio"
    for sources in ([with_frontend], [with_mount], [router], [with_frontend, without]):
        with serving(*sources) as client:
            assert client.get("/").text == "my page"
            assert client.get("/studio/status").json()["health"] == "UP"


def test_the_assets_of_both_are_served(tmp_path: Path) -> None:
    for name in ("index.js", "favicon.svg"):
        (tmp_path / name).write_text("mine")
    own = FastAPI()
    own.mount("/assets", StaticFiles(directory=tmp_path), name="assets")
    with serving(own) as client:
        assert [client.get(f"/assets/{name}").text for name in ("index.js", "favicon.svg")] == ["mine", "mine"]
        assert [client.get(f"/assets/{name}").status_code for name in ("studio.js", "none.js")] == [200, 404]


@EITHER
@pytest.mark.parametrize("others", [0, 1])
def test_url_for_and_head_routes_work(kind: Any, others: int) -> None:
    own, included = kind(), APIRouter()

    @included.get("/items/{id}", name="docs")
    def item(request: Request) -> str:
        return str(request.url_for("docs", id=8))

    included.head("/items/{id}")(lambda: Response(headers={"x-from": "head"}))
    own.include_router(included, prefix="/v1")
    with serving(own, *[FastAPI()] * others) as client:
        assert client.get("/v1/items/7").json() == "http://127.0.0.1/v1/items/8"
        assert client.head("/v1/items/7").headers["x-from"] == "head"


@component
class Greeter:
    word = "hello"


def greet(greeter: Autowired[Greeter]) -> str:
    return greeter.word


def test_handlers_in_mounts_receive_components() -> None:
    outer, inner = FastAPI(), FastAPI()
    inner.get("/greeting")(greet)
    outer.mount("/inner", GZipMiddleware(inner))
    with serving(Greeter, Mount("/v1", outer)) as client:
        assert client.get("/v1/inner/greeting").json() == "hello"


@pytest.mark.parametrize("place", ["mount", "include"])
def test_a_missing_component_is_reported_at_the_start(place: str) -> None:
    outer, inner, router = FastAPI(), FastAPI(), APIRouter()
    inner.get("/greeting")(greet)
    router.get("/mine")(mine)
    if place == "mount":
        outer.mount("/inner", GZipMiddleware(inner))
    else:
        outer.include_router(router, dependencies=[Depends(greet)])
    assert "Greeter" in RUNNER.sources(outer).fails().description


@EITHER
def test_what_another_source_includes_is_served_only_there(kind: Any) -> None:
    started: list[str] = []

    @asynccontextmanager
    async def lifespan(_: object) -> AsyncIterator[None]:
        started.append("once")
        yield

    admin, between, mounted, whole = APIRouter(lifespan=lifespan), APIRouter(), FastAPI(), kind()
    admin.get("/users")(mine)
    mounted.get("/reports")(mine)
    between.include_router(admin)
    whole.include_router(between, prefix="/admin", dependencies=[Depends(refuse)])
    whole.mount("/sub", GZipMiddleware(mounted))
    modules = module_of("admin", router=admin), module_of("main", a=admin, b=between, sub=mounted, app=whole)
    with serving(whole, *modules) as client:
        paths = "/admin/users", "/users", "/sub/reports", "/reports"
        assert [client.get(path).status_code for path in paths] == [403, 404, 200, 404]
    assert started == ["once"]


def pool() -> Iterator[object]:
    yield object()


def use_pool(found: Annotated[object, Depends(pool, scope="lifespan")]) -> int:
    return id(found)


@EITHER
def test_a_dependency_can_live_as_long_as_the_application(kind: Any) -> None:
    own = kind()
    own.get("/pool")(use_pool)
    with serving(own) as client:
        first, second = client.get("/pool"), client.get("/pool")
        assert (first.status_code, first.text) == (200, second.text)


@pytest.mark.parametrize("status", [204, 304])
def test_a_status_without_a_body_gets_none(status: int) -> None:
    router = APIRouter()

    @router.get("/logo")
    def logo() -> None:
        raise HTTPException(status, headers={"ETag": '"1"'})

    with serving(router) as client:
        answer = client.get("/logo")
    assert (answer.status_code, answer.content, answer.headers["etag"]) == (status, b"", '"1"')


def fail() -> None:
    raise RuntimeError("a defect")


@pytest.mark.parametrize("order", [-1, 1])
def test_middleware_sees_the_response_to_an_error(order: int, caplog: pytest.LogCaptureFixture) -> None:
    async def stamp(request: Request, call_next: Any) -> Response:
        answer: Response = await call_next(request)
        answer.headers["x-seen"] = str(answer.status_code)
        return answer

    @bean(order=order)
    def stamping() -> Middleware:
        return Middleware(BaseHTTPMiddleware, dispatch=stamp)

    router = APIRouter()
    router.get("/defect")(fail)
    with serving(router, stamping, Middleware(GZipMiddleware, minimum_size=1)) as client:
        answer = client.get("/defect")
        assert (answer.headers["x-seen"], answer.json()["code"]) == ("500", "INTERNAL")
        assert client.get("/defect", headers={"Accept": "text/html"}).status_code == 500
    assert caplog.text.count("GET /defect failed: RuntimeError: a defect") == 2


def test_an_application_keeps_its_handler_for_500() -> None:
    own = FastAPI(exception_handlers={500: lambda request, error: PlainTextResponse("sorry", 500)})
    own.get("/defect")(fail)
    with serving(own) as client:
        assert client.get("/defect").text == "sorry"


def test_a_problem_of_the_application_is_not_turned_into_a_page() -> None:
    own = FastAPI()
    own.get("/gone")(lambda: JSONResponse({"title": "Gone"}, 410, media_type="application/problem+json"))
    with serving(own) as client:
        assert client.get("/gone", headers={"Accept": "text/html"}).json() == {"title": "Gone"}


def test_the_limit_of_bodies_holds_on_paths_that_look_like_those_of_the_node() -> None:
    own = FastAPI()
    own.post("/backups/upload")(mine)
    with RUNNER.sources(own).properties({"server.max-body-size": "1KB"}).run() as context, Client(context) as client:
        assert client.post("/backups/upload", content=b"x" * 2000).status_code == 413


def test_the_client_of_tests_reads_compressed_responses() -> None:
    own = FastAPI(middleware=[Middleware(GZipMiddleware, minimum_size=1)])
    own.get("/mine")(mine)
    with serving(own) as client:
        answer = client.get("/mine")
    assert (answer.headers["content-encoding"], answer.json()) == ("gzip", "mine")


SHOP = {"Origin": "https://shop.example"}
PREFLIGHT = {**SHOP, "Access-Control-Request-Method": "POST"}
CORS = Middleware(CORSMiddleware, allow_origins=[SHOP["Origin"]], allow_methods=["*"], allow_credentials=True)
TOKENS = {"security.tokens.ci": {"token": "a-token-for-this-test", "roles": ["admin"]}}


@pytest.mark.parametrize("place", ["application", "source", "beside server.cors"])
def test_the_origins_of_the_application_count_for_its_paths(place: str) -> None:
    own = APIRouter() if place == "source" else FastAPI(middleware=[CORS])
    own.post("/orders")(mine)
    own.post("/")(mine)
    own.post("/defect")(fail)
    runner = ContextRunner(sources=[own, *([CORS] if place == "source" else [])]).only("web", "security")
    runner = runner.properties({"server.enabled": False, **TOKENS})
    if place == "beside server.cors":
        runner = runner.properties({"server.cors.allowed-origins": ["https://other.example"]})
    with runner.run() as context, Client(context, token="a-token-for-this-test") as client, Client(context) as nobody:
        answers = [
            nobody.options("/orders", headers=PREFLIGHT),
            nobody.options("/", headers=PREFLIGHT),
            nobody.post("/orders", headers=SHOP),
            client.post("/orders", headers={**SHOP, "Cookie": "a=b"}),
            client.post("/defect", headers=SHOP),
        ]
        assert [each.status_code for each in answers] == [200, 200, 401, 200, 500]
        assert {each.headers["access-control-allow-origin"] for each in answers} == {SHOP["Origin"]}
        assert client.post("/orders", headers={"Origin": "https://evil.example"}).status_code == 403
        assert client.post("/api/cluster/stop", headers=SHOP).status_code == 403


def test_a_probe_does_not_search_the_routes_of_the_application() -> None:
    asked = []

    class Watched(Route):
        def matches(self, scope: Any) -> Any:
            asked.append(scope["path"])
            return super().matches(scope)

    routes = [Watched(path, lambda _: PlainTextResponse("mine")) for path in ("/actuator/health/own", "/{a}/{b}/{c}")]
    with serving(FastAPI(routes=[*routes])) as client:
        asked.clear()  # the start looks for hidden pages
        assert client.get("/actuator/health/liveness").json() == {"status": "UP"}
        assert client.get("/actuator/health/own").text == "mine"
    assert set(asked) == {"/actuator/health/own"}
