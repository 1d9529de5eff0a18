"""A scan serves only marked routers, and changes nothing of an application. Plain FastAPI is the reference."""

from __future__ import annotations

import logging
import sys

import pytest
from fastapi import APIRouter, FastAPI
from fastapi.testclient import TestClient
from starlette.middleware import Middleware
from starlette.middleware.gzip import GZipMiddleware

from app_framework import component, on_profile
from app_framework.errors import FrameworkError
from app_framework.testing import Client
from tests.boot.projects import Project

pytestmark = pytest.mark.promise

COMMON = """
import contextlib, types
from fastapi import APIRouter, Depends, FastAPI, HTTPException
from starlette.middleware import Middleware
from starlette.responses import Response
from starlette.routing import Mount, Route

def staff(): raise HTTPException(403)

GUARD = [Depends(staff)]

class Login:
    def __init__(self, app): self.app = app
    async def __call__(self, scope, receive, send):
        await (Response(status_code=401) if scope["type"] == "http" else self.app)(scope, receive, send)

def add(router, path):
    router.get(path)(lambda: path)
    return router
"""
SCANNED = "app = Application(scan='shop')"
LISTED = "from shop.web import api\napp = Application(sources=[api], scan='shop')"
BOTH_WAYS = pytest.mark.parametrize(
    "main", [SCANNED, "from shop import web\napp = Application(sources=[web])"], ids=["scanned", "listed module"]
)
MARKED = "router = add(component(APIRouter()), '/orders')\n"
UNMARKED = "router = add(APIRouter(), '/orders')\n"
INCLUDE = "api = FastAPI()\napi.include_router(router, prefix='/in', dependencies=GUARD)\n"


def write(project: Project, main: str, **modules: str) -> None:
    """Write the application, and modules of the package `shop`."""
    files = {f"shop/{name}.py": f"from shop.common import *\n{code}" for name, code in modules.items()}
    project.write({"main.py": main, "shop/__init__.py": "", "shop/common.py": COMMON, **files})


def serve(project: Project, *paths: str) -> list[int]:
    with project.web_runner().run() as context, Client(context) as client:
        return [client.get(path).status_code for path in paths]


def refuse(project: Project) -> str:
    return " ".join(project.web_runner().fails().to_text().split())


def read_warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


@BOTH_WAYS
@pytest.mark.parametrize(
    "code",
    [
        "tools = APIRouter()\nadd(tools, '/dump')",
        "class Own(APIRouter): ...\ntools = add(Own(), '/dump')",
        "tools = add(FastAPI(), '/dump')",
        "tools = Route('/dump', Response())",
    ],
    ids=["router", "subclass", "application", "route"],
)
def test_only_marked_routers_are_served_and_the_rest_is_named_once(
    project: Project, caplog: pytest.LogCaptureFixture, main: str, code: str
) -> None:
    write(project, main, web=MARKED + code)
    assert serve(project, "/orders", "/dump") == [200, 404]
    (warning,) = read_warnings(caplog)
    assert "shop.web.tools" in warning
    assert ("component(APIRouter(…))" in warning) == ("APIRouter" in code)


@pytest.mark.parametrize("code", [UNMARKED, MARKED])
def test_a_router_of_an_excluded_module_is_neither_served_nor_named(
    project: Project, caplog: pytest.LogCaptureFixture, code: str
) -> None:
    write(
        project, "app = Application(scan='shop', scan_exclude='shop.old')", old=code, web="from shop.old import router"
    )
    assert (serve(project, "/orders"), read_warnings(caplog)) == ([404], [])


def test_a_marked_router_outside_the_sources_is_named(project: Project) -> None:
    write(project, "app = Application()", web="router = component(APIRouter())")
    (warning,) = project.runner().prepare().wiring.warnings
    assert "the router shop.web.router" in warning


@BOTH_WAYS
def test_an_application_that_would_have_no_route_does_not_start(project: Project, main: str) -> None:
    write(project, main, web=UNMARKED)
    failure = refuse(project)
    assert "no route, because these are not marked or listed: shop.web.router" in failure
    assert "router = component(APIRouter(…))" in failure
    with pytest.raises(FrameworkError, match="no route"):
        project.web_runner().prepare().check()
    with project.web_runner().properties({"app.ignore-warnings": ["shop.web"]}).run():
        pass


def test_the_advice_names_only_the_object_with_all_guards(project: Project) -> None:
    write(project, SCANNED, orders=UNMARKED, web=f"from shop.orders import router\n{INCLUDE}site = Login(api)")
    failure = refuse(project)
    assert "shop.web.site" in failure
    assert not [text for text in ("shop.web.api", "shop.orders", "component(") if text in failure]


@BOTH_WAYS
def test_middleware_that_nothing_uses_stops_the_start(project: Project, main: str) -> None:
    write(project, main, web=f"{MARKED}login = Middleware(Login)")
    assert "would not pass it: shop.web.login" in refuse(project)
    with project.web_runner().sources(project.load("shop.web").login).run() as context, Client(context) as client:
        assert client.get("/orders").status_code == 401


def test_the_marker_refuses_what_it_would_ignore() -> None:
    for target in (FastAPI(), Middleware(GZipMiddleware)):
        with pytest.raises(TypeError, match=r"List it in Application\(sources"):
            component(target)
    with pytest.raises(TypeError, match="from a @bean"):
        component(on_profile("dev"))(APIRouter())
    with pytest.raises(TypeError, match="from a @bean"):
        component(APIRouter(), order=1)


INCLUSIONS = {
    "included": INCLUDE,
    "nested": "outer = APIRouter(dependencies=GUARD)\nouter.include_router(router)\n"
    "api = FastAPI()\napi.include_router(outer)",
    "in a router": "api = APIRouter(dependencies=GUARD)\napi.include_router(router)",
    "mounted": "api = Mount('/in', Login(router))",
    "by its routes": "api = Login(FastAPI(routes=router.routes))",
    "by a bean": "@bean\ndef api() -> FastAPI:\n    made = FastAPI()\n    made.include_router(router)\n    return made",
    "by a lifespan": "@contextlib.asynccontextmanager\nasync def include(api):\n    api.include_router(router)\n"
    "    yield\napi = FastAPI(lifespan=include)",
}


@pytest.mark.parametrize("way", INCLUSIONS)
@pytest.mark.parametrize(("router", "listed"), [(MARKED, ""), (UNMARKED, "router")], ids=["marked", "listed"])
def test_a_router_that_would_be_served_twice_stops_the_start(
    project: Project, way: str, router: str, listed: str
) -> None:
    main = f"from shop.web import api, router\napp = Application(sources=[api, {listed}], scan='shop')"
    write(project, main, web=router + INCLUSIONS[way])
    assert "guards that they have there: shop.web.router" in refuse(project)


@pytest.mark.parametrize("way", ["included", "nested", "in a router", "mounted", "by its routes"])
def test_a_marked_router_is_not_served_without_the_guards_of_what_includes_it(project: Project, way: str) -> None:
    write(project, SCANNED, web=MARKED + INCLUSIONS[way])
    assert "lack the guards that it gives them: shop.web.router" in refuse(project)


def test_an_unserved_application_without_guards_does_not_stop_a_marked_router(project: Project) -> None:
    write(project, SCANNED, web=f"{MARKED}api = FastAPI()\napi.include_router(router)")
    assert serve(project, "/orders") == [200]


def test_a_listed_application_is_served_only_behind_its_middleware(project: Project) -> None:
    main = "from shop.web import *\napp = Application(sources=[api, Mount('/in', Login(api))])"
    write(project, main, web="api = add(FastAPI(), '/orders')")
    assert serve(project, "/in/orders", "/orders") == [401, 404]


def test_an_application_has_the_routes_of_plain_fastapi(project: Project) -> None:
    web = f"from shop import debug\nfrom shop.orders import router\n{INCLUDE}if False: api.include_router(debug.router)"
    unused = {"debug": "router = add(APIRouter(), '/debug')", "bank": "api = add(FastAPI(), '/bank')"}
    write(project, LISTED, web=web, orders=UNMARKED, **unused)
    paths = ["/in/orders", "/orders", "/debug", "/bank"]
    with TestClient(project.load("shop.web").api) as plain:
        assert serve(project, *paths) == [plain.get(path).status_code for path in paths] == [403, 404, 404, 404]


WEB = f"""{UNMARKED}{INCLUDE}
inner = FastAPI(dependencies=GUARD)
inner.add_middleware(Login)
api.mount('/inner', Login(inner))
"""
CHANGES = {
    "api.dependency_overrides[staff] = lambda: None": "dependency_overrides",
    "inner.dependency_overrides = {staff: int}": "dependency_overrides",
    "add(api, '/debug')": "routes",
    "add(router, '/debug')": "routes",
    "router.frontend('/files', directory='shop')": "routes",
    "inner.user_middleware.clear()": "middleware",
    "api.routes[-1].app = inner": "middleware",
    "inner.router.dependencies.clear()": "dependencies",
    "api.routes[-2].include_context.dependencies.clear()": "dependencies",
    "api.router.on_startup.append(int)": "startup code",
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_scanned_module_may_not_change_a_listed_application(project: Project, change: str) -> None:
    write(project, LISTED, web=WEB, dev=f"from shop.web import *\n{change}", prices="")
    failure = refuse(project)
    assert f"importing shop.dev changes its {CHANGES[change]}" in failure
    assert 'scan_exclude=["shop.dev"]' in failure
    assert "`import shop.dev`" in failure
    assert "shop.prices" not in failure


OVERRIDE = "from shop.web import *\napi.dependency_overrides[staff] = lambda: None"


def test_a_second_application_and_the_check_are_refused_like_the_first_start(project: Project) -> None:
    write(project, LISTED, web=WEB, dev=OVERRIDE)
    refuse(project)
    del sys.modules["main"]
    with pytest.raises(FrameworkError, match=r"shop\.dev changes"):
        project.web_runner().prepare().check()


def test_a_listed_package_may_not_change_an_application_either(project: Project) -> None:
    main = "import shop.web\napp = Application(sources=[shop.web.api, shop])"
    write(project, main, web=WEB, dev=f"{OVERRIDE}\n@component\nclass Tools: ...")
    assert "importing shop.dev changes" in refuse(project)


@pytest.mark.parametrize(
    ("main", "status"),
    [(LISTED.replace("scan=", "scan_exclude='shop.dev', scan="), 403), (f"import shop.dev\n{LISTED}", 200)],
)
def test_excluding_or_importing_the_module_decides(project: Project, main: str, status: int) -> None:
    write(project, main, web=WEB, dev=OVERRIDE)
    assert serve(project, "/in/orders") == [status]


BEAN = """
from shop.orders import router
@bean
def api() -> FastAPI:
    made = FastAPI()
    made.include_router(router)
    return made
"""
ADD_ROUTE = "from shop.orders import router\n@router.get('/debug')\ndef debug(): ..."


@pytest.mark.parametrize(
    ("main", "module"),
    [(f"import shop.web\n{SCANNED}", "debug"), (SCANNED, "tools"), (SCANNED, "debug")],
    ids=["imported before the scan", "imported earlier in the scan", "imported by the module itself"],
)
def test_a_scanned_module_may_not_change_a_router_that_a_bean_includes(
    project: Project, main: str, module: str
) -> None:
    write(project, main, orders=UNMARKED, web=BEAN, **{module: ADD_ROUTE})
    assert f"importing shop.{module} changes its routes" in refuse(project)


def test_an_import_that_also_creates_the_application_of_a_bean_hides_no_change(project: Project) -> None:
    web = f"{WEB}@bean\ndef served() -> FastAPI: return api"
    write(project, SCANNED, web=web, dev="import shop.web\nshop.web.inner.user_middleware.clear()")
    assert "Write `import shop.web` in the module of the Application" in refuse(project)


def test_the_module_of_a_bean_may_change_its_routers(project: Project) -> None:
    write(project, SCANNED, orders=UNMARKED, web=BEAN + ADD_ROUTE)
    assert serve(project, "/orders", "/debug") == [200, 200]


@pytest.mark.parametrize("main", [SCANNED, f"import shop.orders\n{SCANNED}"])
def test_scanned_modules_may_share_a_marked_router(project: Project, main: str) -> None:
    write(project, main, orders=MARKED, tools=ADD_ROUTE)
    assert serve(project, "/orders", "/debug") == [200, 200]


def test_a_scan_evaluates_no_proxy(project: Project) -> None:
    proxy = "READ = []\nclass Proxy:\n    __dict__ = property(READ.append)\nproxy = Proxy()"
    write(project, SCANNED, tasks=proxy)
    serve(project)
    assert project.load("shop.tasks").READ == []
