"""A scan bypasses no guard and no switch of the author, and names what else it adds."""

from __future__ import annotations

import asyncio
import builtins
import importlib.util
import logging
import sys
from collections.abc import Iterable
from importlib.machinery import SourceFileLoader
from typing import Any

import pytest

from app_framework.boot.graph.scanning import import_scanned
from app_framework.errors import FrameworkError
from app_framework.testing import Client
from app_framework.web.application.scanning import selection
from tests.boot.projects import Project

COMMON = """
import functools, importlib, os
from fastapi import APIRouter, Depends, FastAPI, HTTPException
from starlette.middleware.cors import CORSMiddleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.responses import Response
from starlette.routing import Mount

ON = os.environ.get("SHOP_SWITCH") == "on"

def staff(): raise HTTPException(403)

class Login:
    def __init__(self, app): self.app = app
    async def __call__(self, scope, receive, send):
        await (Response(status_code=401) if scope["type"] == "http" else self.app)(scope, receive, send)

def add(router, path, **options):
    router.get(path, **options)(lambda: path)
    return router
"""
API = "api = add(FastAPI(), '/orders', dependencies=[Depends(staff)])\n"
USE_API = "from shop.web import api\n"
EXPORT = "router = add(APIRouter(), '/export')\n"
SCANNED = "app = Application(scan='shop')"
LISTED = f"{USE_API}app = Application(sources=[api], scan='shop')"
BOTH_WAYS = pytest.mark.parametrize(
    "main", [pytest.param(SCANNED, id="scanned", marks=pytest.mark.slow), pytest.param(LISTED, id="listed")]
)


def each_of(name: str, values: Iterable[str]) -> pytest.MarkDecorator:
    """Run a test for each value. Only the first one is in the default suite, which it never leaves."""
    first, *others = values
    slow = [pytest.param(other, marks=pytest.mark.slow) for other in others]
    return pytest.mark.parametrize(name, [pytest.param(first, marks=pytest.mark.promise), *slow])


def write(project: Project, main: str, **modules: str) -> None:
    """Write modules of the package `shop`. `server` is beside it."""
    files = {"main.py": main, "shop/__init__.py": "", "shop/common.py": COMMON}
    for name, code in modules.items():
        files["server.py" if name == "server" else f"shop/{name}.py"] = f"from shop.common import *\n{code}"
    project.write(files)


def serve(project: Project, *paths: str) -> list[int]:
    with project.web_runner().run() as context, Client(context) as client:
        return [client.get(path).status_code for path in paths]


def refuse(project: Project) -> str:
    failure = project.web_runner().fails().to_text()
    assert failure.index("sources=[") < failure.index("scan_exclude=["), "the fix that keeps the routes comes first"
    return " ".join(failure.split())


def read_warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    records = (record for record in caplog.records if record.name.startswith("app_framework.web"))
    return [record.message for record in records if record.levelno >= logging.WARNING]


def test_an_application_that_only_the_scan_finds_is_served_with_the_line_to_write(
    project: Project, caplog: pytest.LogCaptureFixture
) -> None:
    write(project, SCANNED, web=API)
    assert serve(project, "/orders") == [403]
    (warning,) = read_warnings(caplog)
    assert '`from shop.web import api` and `Application(sources=[api], scan="shop")`' in warning


@each_of(
    "web",
    [
        "api = FastAPI(dependencies=[Depends(staff)])",
        "api = FastAPI()\napi.add_middleware(Login)",
        "api = FastAPI()\napi.middleware('http')(staff)",
        "api = CORSMiddleware(Login(FastAPI()))",
        "class Strict(CORSMiddleware): ...\napi = FastAPI()\napi.add_middleware(Strict)",
        "class Own(FastAPI):\n    async def __call__(self, scope, receive, send): ...\napi = Own()",
        "api = Mount('/shop', FastAPI(dependencies=[Depends(staff)]))",
    ],
)
@BOTH_WAYS
def test_a_retired_router_beside_a_guarded_application_stops_the_start(project: Project, main: str, web: str) -> None:
    write(project, main, web=web, export=EXPORT)
    failure = refuse(project)
    assert "shop.export.router: GET /export" in failure
    assert 'scan_exclude=["shop.export"]' in failure


@pytest.mark.slow
def test_the_refusal_says_where_an_application_without_a_variable_comes_from(project: Project) -> None:
    main = "from shop.web import create\napp = Application(sources=[create()], scan='shop')"
    write(project, main, web="def create(): return Login(FastAPI())", export=EXPORT)
    assert "served beside the application of `sources` or a bean, without its" in refuse(project)


def test_a_router_beside_an_unguarded_application_is_served_and_named(
    project: Project, caplog: pytest.LogCaptureFixture
) -> None:
    web = f"{API}api.add_middleware(CORSMiddleware)\napi.add_middleware(GZipMiddleware)"
    write(project, LISTED, web=web, export=EXPORT)
    assert serve(project, "/export") == [200]
    (warning,) = read_warnings(caplog)
    assert "shop.export.router" in warning
    assert "GET /export" in warning
    assert warning.index("none of the guards") < warning.index("Include it") < warning.index("`sources`")


@pytest.mark.parametrize(
    ("arguments", "status"),
    [("[api, export.router]", 200), ("[api, export]", 200), ("[api], scan_exclude='shop.export'", 404)],
)
def test_listing_or_excluding_a_router_decides_about_it(
    project: Project, caplog: pytest.LogCaptureFixture, arguments: str, status: int
) -> None:
    main = f"{USE_API}from shop import export\napp = Application('a', {arguments}, scan='shop')"
    write(project, main, web="api = FastAPI(dependencies=[Depends(staff)])", export=EXPORT)
    assert serve(project, "/export") == [status]
    assert read_warnings(caplog) == []


OVERRIDE = "api.dependency_overrides[staff] = lambda: None\n"


@each_of(
    "dev",
    [
        USE_API + OVERRIDE,
        f"api = importlib.import_module('shop.web').api\n{OVERRIDE}",
        f"{USE_API}api.dependency_overrides = {{staff: int}}\nimport shop.zones",
        f"{USE_API}from shop.zones import open_up\nopen_up(api)",
    ],
)
@BOTH_WAYS
def test_a_module_that_only_the_scan_imports_may_not_override_dependencies(
    project: Project, main: str, dev: str
) -> None:
    write(project, main, web=f"{API}import shop.zones", dev=dev, zones=f"def open_up(api): {OVERRIDE}")
    failure = refuse(project)
    assert "shop.dev changes the dependency_overrides of shop.web.api" in failure
    assert 'scan_exclude=["shop.dev"]' in failure


@each_of(
    "code",
    [
        f"def open_up(): {OVERRIDE}api.router.on_startup.append(open_up)",
        f"async def open_up(api):\n    {OVERRIDE}    yield\napi.router.lifespan_context = open_up",
    ],
)
def test_a_module_that_only_the_scan_imports_may_not_override_them_at_startup(project: Project, code: str) -> None:
    write(project, LISTED, web=API, dev=USE_API + code)
    assert "shop.dev adds startup code to shop.web.api" in refuse(project)


@pytest.mark.promise
def test_a_module_that_only_the_scan_imports_may_not_remove_middleware(project: Project) -> None:
    write(project, LISTED, web=f"{API}api.add_middleware(Login)", dev=f"{USE_API}api.user_middleware.clear()")
    assert "shop.dev removes middleware" in refuse(project)


def test_a_second_application_and_the_check_are_refused_like_the_first_start(project: Project) -> None:
    write(project, SCANNED, web=API, dev=USE_API + OVERRIDE)
    refuse(project)
    del sys.modules["main"]
    with pytest.raises(FrameworkError, match=r"shop\.dev changes"):
        project.web_runner().prepare().check()


@pytest.mark.parametrize(
    ("main", "status"),
    [
        ("app = Application(scan='shop', scan_exclude='shop.dev')", 403),
        (f"{USE_API}from shop import dev\napp = Application('a', [api, dev], scan='shop')", 200),
    ],
)
def test_excluding_or_listing_the_overriding_module_decides(project: Project, main: str, status: int) -> None:
    write(project, main, web=API, dev=USE_API + OVERRIDE)
    assert serve(project, "/orders") == [status]


@BOTH_WAYS
def test_the_creating_module_and_its_imports_may_override_dependencies(project: Project, main: str) -> None:
    write(project, main, web=f"{API}from . import a_setup\n{OVERRIDE}", a_setup=USE_API + OVERRIDE)
    assert serve(project, "/orders") == [200]


def test_a_dynamic_import_belongs_to_the_module_that_runs_it(project: Project) -> None:
    """The scan imports `a_tool` first, and that imports the others."""
    web = f"{API}importlib.import_module('shop.setup')"
    write(project, SCANNED, a_tool=USE_API, web=web, setup=USE_API + OVERRIDE)
    assert serve(project, "/orders") == [200]


SWITCHES = {
    "if": "if ON: import shop.debug",
    "relative": "if ON:\n    from . import debug",
    "function": "def enable():\n    from shop.debug import ON\nif ON: enable()",
    "through another module": "if ON: import shop.extras",
}


def write_switch(project: Project, main: str, switch: str) -> None:
    web = f"from shop.routes import shared\napi = FastAPI()\napi.include_router(shared)\n{SWITCHES[switch]}"
    debug = "from shop.routes import shared\nadd(shared, '/debug')"
    write(project, main, web=web, routes="shared = APIRouter()", debug=debug, extras="import shop.debug")


@each_of("switch", SWITCHES)
@BOTH_WAYS
def test_a_module_that_is_switched_off_may_not_add_routes(project: Project, main: str, switch: str) -> None:
    write_switch(project, main, switch)
    assert "shop.debug adds GET /debug to shop.routes.shared, although the import in shop/web.py:" in refuse(project)


@each_of("switch", SWITCHES)
def test_a_module_that_is_switched_on_is_the_authors_although_the_scan_imports_it_first(
    project: Project, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, switch: str
) -> None:
    monkeypatch.setenv("SHOP_SWITCH", "on")
    write_switch(project, SCANNED, switch)
    assert serve(project, "/debug") == [200]
    assert "shop.debug" not in caplog.text


@pytest.mark.parametrize(("sources", "is_named"), [("api", True), ("api, importlib.import_module('shop.dev')", False)])
def test_routes_that_only_the_scan_imports_are_served_and_named(
    project: Project, caplog: pytest.LogCaptureFixture, sources: str, is_named: bool
) -> None:
    main = f"{USE_API}import importlib\napp = Application('a', [{sources}], scan='shop')"
    web = f"{API}import typing\nif typing.TYPE_CHECKING: import shop.dev"
    write(project, main, web=web, dev=f"{USE_API}{EXPORT}api.include_router(router, prefix='/dev')")
    assert serve(project, "/dev/export") == [200]
    assert ["shop.dev, which adds GET /dev/export" in warning for warning in read_warnings(caplog)] == [True] * is_named


def test_a_project_without_an_application_is_neither_refused_nor_warned(
    project: Project, caplog: pytest.LogCaptureFixture
) -> None:
    debug = "from shop.export import router\nadd(router, '/debug')"
    write(project, SCANNED, export=EXPORT, debug=debug, web="if ON: import shop.debug")
    assert serve(project, "/export", "/debug") == [200, 200]
    assert read_warnings(caplog) == []


UNRUN = {
    "decorator": "def create():\n    api.middleware('http')(staff)",
    "overrides": "def create():\n    api.dependency_overrides.update({int: staff})",
    "dependencies": "def create():\n    api.router.dependencies.append(Depends(staff))",
    "routes": "def create():\n    for route in api.routes: route.app = staff",
    "replaced method": "def create():\n    api.build_middleware_stack = staff",
    "helper": "def secure(any_app): ...\ndef create():\n    secure(api)",
    "library": "def create():\n    import company\n    company.secure(apps=[api])",
    "getter": "def find(): return api\ndef create():\n    find().add_middleware(Login)",
    "method": "class Server:\n    def __init__(self): self.inner = api\n    def start(self): self.inner.setup()",
    "script": "def secure(): api.add_middleware(Login)\nif __name__ == '__main__': secure()",
    "name of another method": "class Server:\n    def run(self): api.add_middleware(Login)\n"
    "class Job:\n    def run(self): ...\nJob().run()",
    "factory under a condition": "def create():\n    api.add_middleware(Login)\n    return api\nif ON: create()",
    "computed module": "def create(name): importlib.import_module(name).api.add_middleware(Login)",
    "wrapped computed module": "def create(name): return Login(importlib.import_module(name).api)",
    "inner factory": "def make():\n    def create():\n        api.add_middleware(Login)\n        return api\n"
    "    return create\ncreate = make()",
    "inner command": "def make():\n    def serve():\n        import uvicorn\n        uvicorn.run(api.setup())\nmake()",
    "globals": "def create(): globals()['api'].add_middleware(Login)",
    "computed variable": "from shop import web\ndef create(name): Login(getattr(web, name))",
    "variables of a module": "from shop import web\ndef create(): web.__dict__['api'].add_middleware(Login)",
    "module": "from shop import web\ndef create(): web.api.user_middleware.append(Login)",
}


@each_of("use", UNRUN)
def test_code_that_has_not_run_may_use_a_scanned_application_only_in_harmless_ways(project: Project, use: str) -> None:
    write(project, SCANNED, web=API, entry=USE_API + UNRUN[use])
    failure = refuse(project)
    assert "shop.web.api: shop/entry.py:" in failure
    assert "has not run, and may add a guard" in failure


@each_of(
    "server",
    [
        "api.add_middleware(Login)",
        "if __name__ == '__main__': api.add_middleware(Login)",
        "class Server:\n    def run(self): api.add_middleware(Login)",
    ],
)
def test_the_refusal_says_that_listing_does_not_add_a_guard(project: Project, server: str) -> None:
    write(project, SCANNED, web=API, server=USE_API + server)
    assert "Listing alone adds no guard" in refuse(project)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("server", "main"),
    [
        ("api.add_middleware(Login)", "import server"),
        ("def secure(): api.add_middleware(Login)", "import server\nserver.secure()"),
    ],
)
def test_a_guard_that_is_added_before_the_listing_applies(project: Project, server: str, main: str) -> None:
    write(project, f"{main}\n{LISTED}", web=API, server=USE_API + server)
    assert serve(project, "/orders") == [401]


@each_of(
    "code",
    [
        "def secure(): api.add_middleware(GZipMiddleware)\ndef set_up(): secure()\nset_up()",
        "class Server:\n    def __init__(self): api.add_middleware(GZipMiddleware)\nServer()",
        "def trim(any_app): any_app.user_middleware.clear()\n@bean\ndef meter() -> int: return trim(api) or 1",
        "class Server:\n    def set_up(self): api.add_middleware(GZipMiddleware)\nServer().set_up()",
        "def find(): return api.state.pool",
        "def handle(a):\n    def start(): vars(a)\n    return start\napi.router.on_startup.append(handle(api))",
        "def find(): return api.database\ndef read(database=Depends(find)): ...",
        "import typing\ndef find(): return api.database\ndef read(found: typing.Annotated[int, Depends(find)]): ...",
        "def describe(): return {'webhooks': api.webhooks}\napi.openapi = describe",
        "if __name__ == '__main__':\n    import uvicorn\n    uvicorn.run(api)",
    ],
)
def test_code_that_runs_and_harmless_uses_are_no_doubt(project: Project, code: str) -> None:
    write(project, SCANNED, web=API, entry=USE_API + code)
    assert serve(project, "/orders") == [403]


@pytest.mark.promise
@pytest.mark.parametrize("code", ["application = Login(api)", "api.add_middleware(Login)"])
def test_a_guard_in_a_file_beside_the_package_stops_the_start(project: Project, code: str) -> None:
    write(project, "from shop.node import app", web=API, node=SCANNED, server=USE_API + code)
    project.write({"shop/node.py": SCANNED})
    assert "shop.web.api: server.py:4" in refuse(project)


def test_excluding_the_module_that_adds_middleware_does_not_end_the_doubt(project: Project) -> None:
    main = "app = Application(scan='shop', scan_exclude='shop.entry')"
    write(project, main, web=API, entry=f"{USE_API}api.add_middleware(Login)")
    assert "shop.web.api: shop/entry.py:4" in refuse(project)


def test_a_listed_application_is_served_whatever_other_code_would_do(project: Project) -> None:
    write(project, LISTED, web=API, entry=USE_API + UNRUN["helper"], public="def create(): return FastAPI()")
    assert serve(project, "/orders") == [403]


@pytest.mark.promise
@pytest.mark.parametrize(
    "modules",
    [
        {"public": "def create(): return FastAPI()"},
        {"public": "from fastapi import FastAPI as Api\ndef create(): return Api()"},
        {"base": "class Api(FastAPI): ...", "public": "from shop.base import Api\ndef create(): return Api()"},
        {"server": "public = FastAPI()"},
        {"public": "create = functools.partial(FastAPI, dependencies=[Depends(staff)])"},
    ],
    ids=["factory", "renamed", "subclass", "beside", "partial"],
)
def test_another_application_that_does_not_exist_yet_stops_the_start(project: Project, modules: dict[str, str]) -> None:
    write(project, SCANNED, web=API, **modules)
    failure = refuse(project)
    assert "shop.web.api, but code that has not run creates another one" in failure
    assert f"{list(modules)[-1]}.py:" in failure


def test_a_second_call_of_the_factory_that_has_not_run_stops_the_start(project: Project) -> None:
    web = "def make(options): return FastAPI(**options)\napi = make({})\ndef create(): return make(GUARDED)"
    write(project, SCANNED, web=web)
    assert "shop.web.create() (shop/web.py:5)" in refuse(project)


FACTORY = "def create(**options): return add(FastAPI(**options), '/orders', dependencies=[Depends(staff)])\n"
USE_FACTORY = "from shop.web import create\n"


@each_of(
    "code",
    [
        "api = create()\nif __name__ == '__main__':\n    import uvicorn\n    uvicorn.run(create())",
        "api = create(title='Shop')\ndef again(): return create(title='Shop')",
        "make = functools.partial(create, title='Shop')\ndef build(): return make()\napi = build()",
        "def build(make): return make()\napi = build(create)",
    ],
)
def test_a_factory_that_has_run_creates_no_other_application(project: Project, code: str) -> None:
    write(project, SCANNED, web=FACTORY + code)
    assert serve(project, "/orders") == [403]


@each_of(
    "calls",
    [
        "api = create() | create().add_middleware(Login)",
        "api = create() | application = Login(create())",
        "api = create(debug=True) | application = create()",
        "api = create(debug=ON) | application = create(debug=ON)",
        "api = create() | make = functools.partial(create, debug=False)",
        "api = GZipMiddleware(create()) | create().add_middleware(Login)",
        "api = create(); api.dependency_overrides[staff] = lambda: None | application = create()",
    ],
)
def test_a_call_of_the_factory_that_may_have_another_result_stops_the_start(project: Project, calls: str) -> None:
    scanned, beside = calls.split(" | ")
    write(project, SCANNED, web=FACTORY, entry=USE_FACTORY + scanned, server=USE_FACTORY + beside)
    assert "server.py:4" in refuse(project)


def test_the_warning_about_a_scanned_application_names_its_overrides(
    project: Project, caplog: pytest.LogCaptureFixture
) -> None:
    write(project, SCANNED, web=FACTORY, dev=f"{USE_FACTORY}api = create()\n{OVERRIDE}")
    assert serve(project, "/orders") == [200]
    (warning,) = read_warnings(caplog)
    assert "It overrides the dependencies staff." in warning
    assert warning.index("such as create_app()") < warning.index("with its overrides, write `from shop.dev import api`")


def test_the_analysis_leaves_the_event_loop_free(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    find_uses = selection.find_uses
    analyses: list[object] = []

    def find_uses_without_loop(*arguments: Any) -> object:
        with pytest.raises(RuntimeError, match="no running event loop"):
            asyncio.get_running_loop()
        analyses.append(arguments)
        return find_uses(*arguments)

    monkeypatch.setattr(selection, "find_uses", find_uses_without_loop)
    write(project, SCANNED, web=API)
    assert serve(project, "/orders") == [403]
    assert len(analyses) == 1


def test_excluding_the_other_factory_decides(project: Project) -> None:
    main = "app = Application(scan='shop', scan_exclude='shop.mock')"
    write(project, main, web=API, mock="def create(): return FastAPI()")
    assert serve(project, "/orders") == [403]


@pytest.mark.promise
@pytest.mark.parametrize("line", ["", "def create(): "], ids=["at the top level", "in a factory"])
def test_routers_of_an_application_beside_the_package_stop_the_start(project: Project, line: str) -> None:
    write(
        project,
        SCANNED,
        export=EXPORT,
        server=f"from shop import export\n{line}FastAPI().include_router(export.router)",
    )
    failure = refuse(project)
    assert "The module server creates an application" in failure
    assert "shop.export.router: server.py:4" in failure


def test_a_scan_evaluates_no_proxy(project: Project) -> None:
    proxy = "READ = []\nclass Proxy:\n    __dict__ = property(READ.append)\nproxy = Proxy()"
    write(project, SCANNED, tasks=proxy)
    import_scanned(project.load().app.sources)
    assert project.load("shop.tasks").READ == []


@pytest.mark.parametrize("code", ["", "raise ValueError"])
def test_a_scan_leaves_the_import_system_as_it_was(project: Project, code: str) -> None:
    write(project, SCANNED, web=API, zones=code)

    def read_hooks() -> list[object]:
        finding = (sys.modules["importlib._bootstrap"], importlib.util)
        return [builtins.__import__, *sys.meta_path, *(vars(module)["_find_spec"] for module in finding)]

    before = read_hooks()
    if code:
        project.web_runner().fails()
    else:
        project.web_runner().prepare()
    assert read_hooks() == before
    module = project.load("shop.web")
    assert type(module.__loader__) is type(module.__spec__.loader) is SourceFileLoader


HOOKS = """
import importlib.util, sys, threading
from importlib.machinery import PathFinder, SourceFileLoader

class Replacing:  # like typeguard
    class Loader(SourceFileLoader):
        def exec_module(self, module):
            super().exec_module(module)
            module.IS_HOOKED = True

    def find_spec(self, name, path=None, target=None):
        if name.startswith("shop.") and (spec := PathFinder.find_spec(name, path, target)):
            spec.loader = self.Loader(name, spec.origin)
            return spec

class Chaining:  # like wrapt and ddtrace
    searched = set()

    class Loader:
        def __init__(self, loader): self.loader = loader
        def create_module(self, spec): return None
        def exec_module(self, module):
            self.loader.exec_module(module)
            module.IS_HOOKED = True

    def find_spec(self, name, path=None, target=None):
        if name.startswith("shop.") and name not in self.searched:
            self.searched.add(name)
            spec = importlib.util.find_spec(name)
            spec.loader = self.Loader(spec.loader)
            return spec

def load_file(name, *_):
    spec = importlib.util.spec_from_file_location(name, name.replace(".", "/") + ".py")
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module

class Legacy:
    load_module = staticmethod(load_file)

    def find_spec(self, name, path=None, target=None):
        return importlib.util.spec_from_loader(name, self) if name == "shop.dev" else None
"""
DEVELOPMENT = f"{USE_API}{OVERRIDE}"


@pytest.fixture
def hooks(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    project.write({"hooks.py": HOOKS})


@pytest.mark.usefixtures("hooks")
@pytest.mark.parametrize(
    ("main", "hook", "then"),
    [
        pytest.param(LISTED, "Replacing", "", marks=pytest.mark.promise),
        pytest.param(SCANNED, "Replacing", "import shop.dev", marks=pytest.mark.slow),
        pytest.param(
            LISTED, "Replacing", "import importlib; importlib.import_module('shop.dev')", marks=pytest.mark.slow
        ),
        pytest.param(LISTED, "Chaining", "", marks=pytest.mark.slow),
    ],
    ids=["by the scan", "by a statement", "by import_module", "with a chained loader"],
)
def test_an_import_hook_of_a_scanned_module_hides_no_override(
    project: Project, main: str, hook: str, then: str
) -> None:
    write(
        project,
        main,
        web=API,
        dev=DEVELOPMENT,
        checks=f"import hooks, sys\nsys.meta_path.insert(0, hooks.{hook}())\n{then}",
    )
    assert "shop.dev changes the dependency_overrides" in refuse(project)
    assert project.load("shop.dev").IS_HOOKED


@pytest.mark.slow
@pytest.mark.usefixtures("hooks")
@pytest.mark.parametrize("hook", ["Replacing", "Chaining"])
def test_an_earlier_import_hook_works_and_causes_no_warning(
    project: Project, caplog: pytest.LogCaptureFixture, hook: str
) -> None:
    write(project, f"import hooks, sys\nsys.meta_path.insert(0, hooks.{hook}())\n{LISTED}", web=API, prices="")
    assert serve(project, "/orders") == [403]
    assert (project.load("shop.prices").IS_HOOKED, read_warnings(caplog)) == (True, [])


@pytest.mark.slow
def test_a_module_whose_assertions_pytest_rewrites_is_observed(project: Project) -> None:
    write(
        project,
        LISTED,
        web=API,
        rewritten=DEVELOPMENT,
        checks="import pytest\npytest.register_assert_rewrite('shop.rewritten')",
    )
    assert "shop.rewritten changes the dependency_overrides" in refuse(project)
    assert "@pytest_ar" in vars(project.load("shop.rewritten"))


@pytest.mark.usefixtures("hooks")
@pytest.mark.filterwarnings("ignore::ImportWarning")
@pytest.mark.parametrize(
    ("checks", "dev"),
    [
        pytest.param(
            "sys.meta_path.insert(0, hooks.Legacy())", DEVELOPMENT, marks=pytest.mark.promise, id="old loader"
        ),
        pytest.param("hooks.load_file('shop.dev')", "", marks=pytest.mark.slow, id="from its file"),
        pytest.param(
            "thread = hooks.threading.Thread(target=__import__, args=['shop.dev'])\nthread.start()\nthread.join()",
            "",
            marks=pytest.mark.slow,
            id="in a thread",
        ),
        pytest.param(
            "", "import sys\nsys.modules[__name__] = sys.modules['shop.checks']", marks=pytest.mark.slow, id="replaced"
        ),
    ],
)
def test_a_warning_names_a_module_that_the_scan_could_not_observe(
    project: Project, caplog: pytest.LogCaptureFixture, checks: str, dev: str
) -> None:
    """The module after it is not blamed for its changes, and a second application in the process warns too."""
    write(project, LISTED, web=API, checks=f"import hooks, sys\n{checks}", dev=dev, prices="")
    project.write({"shop/plain/folder.py": ""})
    for _ in range(2):
        caplog.clear()
        serve(project)
        (warning,) = read_warnings(caplog)
        assert "could not observe the import of shop.dev," in warning
        del sys.modules["main"]


INCLUDING = "api = FastAPI(); api.include_router(importlib.import_module('shop.' + os.getenv('PART', 'export')).router)"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("modules", "listed"),
    [
        ({"web": f"def create_app(): {INCLUDING}; return Login(api)"}, "shop.web.create_app()"),
        (
            {"server": "from shop.export import *\napi = FastAPI()\napi.include_router(router)\nsite = Login(api)"},
            "server.site",
        ),
    ],
    ids=["a computed name in a factory", "wrapped beside the package"],
)
def test_the_first_fix_keeps_the_guards_and_the_next_names_their_loss(
    project: Project, modules: dict[str, str], listed: str
) -> None:
    write(project, SCANNED, export=EXPORT, **modules)
    failure = refuse(project)
    assert failure.index("such as create_app() or Login(api)") < failure.index("without the guards and the prefix")
    module = listed.rpartition(".")[0]
    project.write({"main.py": f"import {module}\napp = Application(sources=[{listed}], scan='shop')"})
    del sys.modules["main"]
    assert serve(project, "/export") == [401]


@pytest.mark.slow
def test_listing_an_overriding_module_is_not_the_first_fix(project: Project) -> None:
    write(project, LISTED, web=API, dev=USE_API + OVERRIDE)
    failure = refuse(project)
    assert failure.index("Remove these changes") < failure.index("can switch a login off") < failure.index("sources=[")


@pytest.mark.slow
def test_the_warning_about_an_uncalled_factory_asks_for_the_guards_first(
    project: Project, caplog: pytest.LogCaptureFixture
) -> None:
    web = "from shop.export import router\ndef create(): api = FastAPI(); api.include_router(router); return api"
    write(project, SCANNED, export=EXPORT, web=web)
    assert serve(project, "/export") == [404]
    (warning,) = read_warnings(caplog)
    assert warning.index("with all its guards") < warning.index("sources=[create()]")


@pytest.mark.slow
def test_serving_both_applications_is_the_last_fix(project: Project, caplog: pytest.LogCaptureFixture) -> None:
    write(project, LISTED, web=API, dev="api = add(FastAPI(), '/debug')")
    assert serve(project, "/debug") == [404]
    (warning,) = read_warnings(caplog)
    assert warning.index("list it instead") < warning.index('scan_exclude=["shop.dev"]') < warning.index("serve both")
