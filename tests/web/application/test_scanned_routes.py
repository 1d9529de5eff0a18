"""A scan serves a router only where the author's code includes it. Plain FastAPI is the reference."""

from __future__ import annotations

import compileall
import logging
import re
import sys
import zipfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import product
from textwrap import dedent, indent
from typing import Any

import pytest
from fastapi.testclient import TestClient

from app_framework.errors import FrameworkError
from app_framework.testing import Client
from app_framework.web.application.inclusions import work
from tests.boot.projects import Project

COMMON = """
import contextlib, functools, importlib, os, sys, types
from dataclasses import dataclass
from fastapi import APIRouter, Depends, FastAPI, Header, HTTPException
from starlette.responses import Response
from starlette.routing import Mount, Route

ON = os.environ.get("SHOP_SWITCH") == "on"

def check(key: str = Header("")):
    if key != "secret":
        raise HTTPException(403)

GUARD = [Depends(check)]

class Login:
    def __init__(self, app):
        self.app = app
    async def __call__(self, scope, receive, send):
        is_refused = scope["type"] == "http" and (b"key", b"secret") not in scope["headers"]
        await (Response(status_code=401) if is_refused else self.app)(scope, receive, send)

def protect(inner):
    async def guarded(scope, receive, send):
        await Login(inner)(scope, receive, send)
    return guarded

def fill(router, name):
    router.get(f"/{name}")(lambda: name)
    return router
"""
USE_COMMON = "from shop.common import *\n"
MAIN = "app = Application(scan='shop')"
PROJECT = {
    "main.py": MAIN,
    "shop/common.py": COMMON,
    "shop/debug.py": f"{USE_COMMON}router = fill(APIRouter(), 'debug')",
}

DEFINITIONS = {
    "plain": "thing = KIND()\n@thing.get('/NAME')\ndef read(): return 'NAME'",
    "annotated": "thing: KIND = fill(KIND(), 'NAME')",
    "subclass": "class Own(KIND): ...\nthing = Own()\nfill(thing, 'NAME')",
    "factory": "def make():\n    return fill(KIND(), 'NAME')\nthing = make()",
    "nested": "inner = fill(APIRouter(), 'NAME')\nthing = KIND()\nthing.include_router(inner)",
    "attribute": "class Holder:\n    part = fill(KIND(), 'NAME')\nthing = Holder.part",
}
REFERENCES = {
    "name": ("from shop.parts.NAME import thing as NAME", "NAME"),
    "module": ("from .parts import NAME", "NAME.thing"),
    "dotted": ("import shop.parts.NAME", "shop.parts.NAME.thing"),
    "exported": ("from shop.parts import exported_NAME", "exported_NAME"),
    "getattr": ("", "getattr(importlib.import_module('shop.parts.NAME'), 'thing')"),
}
INCLUDE = "api.include_router(THING, prefix='/in', dependencies=GUARD)"
MOUNT = "api.mount('/in/NAME', THING)"
WRAP = "api.mount('/in/NAME', app=Login(THING))"
STATEMENTS = {
    "included": ("APIRouter", INCLUDE),
    "mounted-router": ("APIRouter", MOUNT),
    "mounted": ("FastAPI", MOUNT),
    "wrapped": ("FastAPI", WRAP),
}
PLACES = {
    "always": "api = FastAPI()\nif True:\nLINES",
    "conditional": "api = FastAPI()\nif ON:\nLINES",
    "factory": "def create_app():\n    api = FastAPI()\nLINES\n    return api\napi = create_app() if ON else FastAPI()",
    "lifespan": "def add(api):\nLINES\n@contextlib.asynccontextmanager\nasync def lifespan(api):\n"
    "    if ON:\n        add(api)\n    yield\napi = FastAPI(lifespan=lifespan)",
    "wrapped-root": "api = FastAPI()\nif ON:\nLINES\napi = Login(api)",
}


def read_statuses(client: Any, paths: Iterable[str]) -> dict[str, tuple[int, int]]:
    """Return the status of each path without and with the key."""
    return {
        path: (client.get(path).status_code, client.get(path, headers={"key": "secret"}).status_code) for path in paths
    }


def serve(project: Project, *paths: str) -> list[int]:
    with project.web_runner().run() as context, Client(context) as client:
        return [client.get(path).status_code for path in paths]


def write_crossing(project: Project, kind: str, statement: str, place: str) -> list[str]:
    """Write one router or application for each way to define it and to refer to it. Return their names."""
    files = {"main.py": MAIN, "shop/common.py": COMMON, "shop/parts/__init__.py": ""}
    names: list[str] = []
    lines: list[str] = []
    for definition, reference in product(DEFINITIONS, REFERENCES):
        name = f"{definition}_{reference}"
        names.append(name)
        files[f"shop/parts/{name}.py"] = USE_COMMON + DEFINITIONS[definition].replace("KIND", kind).replace(
            "NAME", name
        )
        files["shop/parts/__init__.py"] += f"from .{name} import thing as exported_{name}\n"
        imported, expression = REFERENCES[reference]
        lines += [line.replace("NAME", name) for line in (imported, statement.replace("THING", expression))]
    files["shop/web.py"] = USE_COMMON + place.replace("LINES", indent("\n".join(lines), "    "))
    project.write(files)
    return names


def list_crossings() -> Iterator[object]:
    """Yield all crossings. A quarter of them is enough to have each statement, and each place with both switches."""
    for (row, statement), (column, (place, switch)) in product(
        enumerate(STATEMENTS), enumerate(product(PLACES, ["off", "on"]))
    ):
        is_usual = row == (column // 2 + column % 2) % len(STATEMENTS)
        yield pytest.param(statement, place, switch, marks=pytest.mark.slow if is_usual else pytest.mark.acceptance)


@pytest.mark.parametrize(("statement", "place", "switch"), list(list_crossings()))
def test_routes_and_guards_are_those_of_plain_fastapi(
    project: Project, monkeypatch: pytest.MonkeyPatch, statement: str, place: str, switch: str
) -> None:
    monkeypatch.setenv("SHOP_SWITCH", switch)
    names = write_crossing(project, *STATEMENTS[statement], PLACES[place])
    below = "/in/{0}" if statement == "included" else "/in/{0}/{0}"
    paths = [template.format(name) for name in names for template in ("/{0}", below)]
    with project.web_runner().run() as context, Client(context) as client:
        served = read_statuses(client, paths)
    with TestClient(project.load("shop.web").api) as plain:
        assert served == read_statuses(plain, paths)
    assert sum(statuses[1] == 200 for statuses in served.values()) == len(names) * (switch == "on" or place == "always")


@pytest.mark.slow
def test_routers_that_are_only_mentioned_are_served_by_themselves(project: Project) -> None:
    names = write_crossing(project, "APIRouter", "print(len(THING.routes), THING)", PLACES["always"])
    assert set(serve(project, *(f"/{name}" for name in names))) == {200}


WAYS = {
    "keyword": "api.include_router(prefix='/in', router=debug.router)",
    "star import": "from shop.debug import *\napi.include_router(router)",
    "alias": "first = second = debug.router\nthird, other = second, 1\napi.include_router(third)",
    "walrus": "(found := debug.router) and api.include_router(found)",
    "choice": "api.include_router(debug.router if ON else APIRouter())",
    "list": "for one in [debug.router]: api.include_router(one)",
    "modules": "for module in (debug,): api.include_router(module.router)",
    "pairs": "for at, (path, one) in enumerate({'/in': debug.router}.items()): api.include_router(one, prefix=path)",
    "comprehension": "[api.include_router(one) for one in sorted([debug.router], key=id)]",
    "appended": "found = []\nfound.append(debug.router)\nfor one in found: api.include_router(one)",
    "added": "found = []\nfound += [debug.router]\napi.include_router(found.pop())",
    "entry": "found = {}\nfound['a'] = debug.router\napi.include_router(found.get('a'))",
    "registry": "from shop.helpers import REGISTRY\nREGISTRY.append(debug.router)",
    "arguments": "api.include_router(*[debug.router])",
    "keywords": "api.include_router(**dict(router=debug.router))",
    "helper": "from shop import helpers\nhelpers.attach(api, debug.router)",
    "whole and part": "def add(whole, part): whole.include_router(part)\n"
    "add(debug.router, APIRouter())\nadd(FastAPI(), debug.router)",
    "renamed helper": "from shop.helpers import attach_all as add\nadd(api, APIRouter(), debug.router)",
    "getter": "from shop.helpers import identity\napi.include_router(identity(debug).router)",
    "generator": "def find():\n    yield debug.router\nfor one in find(): api.include_router(one)",
    "default": "def add(one=debug.router): api.include_router(one)",
    "lambda": "add = lambda one: api.include_router(one)\nadd(debug.router)",
    "bound method": "add = api.include_router\nadd(debug.router)",
    "partial": "add = functools.partial(api.include_router, prefix='/in')\nadd(debug.router)",
    "map": "list(map(api.include_router, [debug.router]))",
    "record": "@dataclass\nclass Part:\n    routes_of: APIRouter\napi.include_router(Part(debug.router).routes_of)",
    "namespace": "api.include_router(types.SimpleNamespace(part=debug.router).part)",
    "builder": "from shop.helpers import Builder\nBuilder(debug.router).build()",
    "method": "from shop.helpers import Builder\nBuilder(None).add(debug.router)",
    "subclass": "class Base:\n    parts = []\n    def add(self): api.include_router(self.parts[0])\n"
    "class Debug(Base):\n    parts = [debug.router]",
    "unbound method": "FastAPI.include_router(api, debug.router)",
    "decorator": "def add(find): api.include_router(find())\n@add\ndef find(): return debug.router",
    "second name": "found = []\nsame = found\nsame.append(debug.router)\napi.include_router(found[0])",
    "list of routes": "parts = FastAPI().routes\nparts.extend(debug.router.routes)",
    "enum": "import enum\nclass Part(enum.Enum):\n    DEBUG = debug.router\napi.include_router(Part.DEBUG.value)",
    "match": "match debug.router:\n    case one: api.include_router(one)",
    "mount object": "from starlette.routing import Mount as At\nparts = [At('/in', debug.router)]",
    "host": "api.host('debug.example', debug.router)",
    "extended routes": "api.router.routes.extend(debug.router.routes)",
    "added routes": "api.router.routes += debug.router.routes",
    "given routes": "FastAPI(routes=[*debug.router.routes], dependencies=GUARD)",
    "copied routes": "for one in debug.router.routes: api.add_api_route(one.path, one.endpoint, dependencies=GUARD)",
    "attempt": "try:\n    from shop.debug import router as one\nexcept ImportError:\n    one = None\n"
    "if one: api.include_router(one)",
    "settings": "for part in [{'router': debug.router, 'prefix': '/in'}]: api.include_router(**part)",
    "named tuple": "import typing\nclass Part(typing.NamedTuple):\n    router: APIRouter\n"
    "for part in [Part(router=debug.router)]: api.include_router(part.router)",
    "static method": "class Parts:\n    @staticmethod\n    def find(): return [debug.router]\n"
    "for one in Parts.find(): api.include_router(one)",
    "bean": "@bean\ndef debug_routes() -> APIRouter: return debug.router",
    "other application": "Application(sources=[debug.router])",
}
HELPERS = """
REGISTRY = []
def attach(whole, part): attach_all(whole, part)
def attach_all(whole, *parts):
    for part in (*parts, *REGISTRY): whole.include_router(part)
def identity(value): return value
class Builder:
    def __init__(self, first): self._parts = [first]
    def add(self, part): self._parts.append(part)
    def build(self): attach_all(None, *self._parts)
"""


def write_switched_off(project: Project, code: str) -> None:
    web = f"{USE_COMMON}from shop import debug\napi = fill(FastAPI(), 'ping')\nif ON:\n{indent(code, '    ')}"
    project.write({**PROJECT, "shop/web.py": web, "shop/helpers.py": HELPERS})


@pytest.mark.slow
@pytest.mark.parametrize("ways", [list(WAYS), *(pytest.param([way], marks=pytest.mark.acceptance) for way in WAYS)])
def test_a_router_is_left_out_however_the_code_includes_it(project: Project, ways: list[str]) -> None:
    project.write({**PROJECT, "shop/web.py": f"{USE_COMMON}api = fill(FastAPI(), 'ping')"})
    for number, way in enumerate(ways):
        code = f"from shop.web import *\nfrom shop import debug\nif ON:\n{indent(WAYS[way], '    ')}"
        project.write(
            {
                f"shop/debug{number}.py": f"{USE_COMMON}router = fill(APIRouter(), 'way{number}')",
                f"shop/helpers{number}.py": HELPERS,
                f"shop/use{number}.py": re.sub(r"\b(debug|helpers)\b", rf"\g<1>{number}", code),
            }
        )
    *statuses, of_application, of_router = serve(project, *(f"/way{n}" for n in range(len(ways))), "/ping", "/debug")
    assert dict(zip(ways, statuses, strict=True)) == dict.fromkeys(ways, 404)
    assert (of_application, of_router) == (200, 200)


UNDECIDED = {
    "import": "for name in os.environ['PARTS']: api.include_router(importlib.import_module(f'shop.{name}').router)",
    "getattr": "api.include_router(getattr(debug, os.environ['PART']))",
    "variables": "for one in vars(debug).values(): api.include_router(one)",
    "globals": "api.include_router(globals()[os.environ['PART']])",
    "loaded modules": "api.include_router(sys.modules[os.environ['PART']].router)",
    "library": "import versioning\nversioning.add(api, debug.router)",
    "library that searches": "import autoload\nautoload.load_routers(api, 'shop.debug')",
    "unknown method": "def add(registry): registry.register(debug.router)",
    "parameter": "def collect(found): found.append(debug.router)",
    "injected": "@bean\ndef outer(parts: list[APIRouter]) -> int: FastAPI().include_router(parts[0])",
    "wrapped router": "guarded = Login(debug.router)",
}


@pytest.mark.parametrize("way", UNDECIDED)
def test_the_start_fails_where_the_code_does_not_decide(project: Project, way: str) -> None:
    write_switched_off(project, UNDECIDED[way])
    failure = project.web_runner().fails().to_text()
    assert "shop.debug.router: shop/web.py:" in failure
    assert "sources=[" in failure
    assert "scan_exclude=[" in failure


@pytest.mark.parametrize(
    ("arguments", "status"), [("sources=[debug.router]", 200), ("scan_exclude='shop.debug'", 404)], ids=str
)
def test_both_fixes_decide(project: Project, arguments: str, status: int) -> None:
    write_switched_off(project, UNDECIDED["getattr"] + "\nfrom shop.debug import router")
    project.write({"shop/__init__.py": "from shop.debug import router"})
    project.write({"main.py": f"from shop import debug\napp = Application(scan='shop', {arguments})"})
    assert serve(project, "/debug", "/ping") == [status, 200]


def test_the_check_of_the_configuration_makes_the_same_decision(project: Project) -> None:
    write_switched_off(project, UNDECIDED["getattr"])
    with pytest.raises(FrameworkError, match="It cannot be decided"):
        project.web_runner().prepare().check()


def test_code_beyond_the_limit_stops_the_start_until_the_application_is_listed(
    project: Project, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(work, "STEPS_MAX", 10)
    write_switched_off(project, WAYS["keyword"])
    failure = project.web_runner().fails().to_text()
    for text in ("more than 10 steps", "shop.debug.router", "shop.web.api", "sources=[", "scan_exclude=["):
        assert text in failure
    main = "from shop.web import api\napp = Application('a', [api], scan='shop')"
    project.write({"main.py": main})
    del sys.modules["main"]
    assert serve(project, "/debug", "/ping") == [404, 200]
    assert "shop.debug.router is not served, because the analysis of the source code gave up" in caplog.text


def test_a_router_that_a_large_table_of_functions_receives_is_not_served(project: Project) -> None:
    functions = "".join(f"def step{number}(whole, part): ...\n" for number in range(40))
    functions += "def followed(whole, part): return debug.router\n"
    table = (
        f"for step in [{', '.join(f'step{number}' for number in range(40))}, followed, add]: step(api, debug.router)"
    )
    write_switched_off(project, f"{functions}def add(whole, part): whole.include_router(part)\n{table}")
    assert "shop.debug.router: shop/web.py:" in project.web_runner().fails().to_text()


def test_star_imports_of_each_other_stay_within_the_limit(project: Project) -> None:
    imports = "".join(f"from shop.part{number} import *\n" for number in range(12))
    part = f"{imports}def add(api): api.include_router(router)"
    project.write(PROJECT | {f"shop/part{number}.py": f"from shop.debug import *\n{part}" for number in range(12)})
    assert serve(project, "/debug") == [404]


HARMLESS = """
import logging, uvicorn
from fastapi.openapi.utils import get_openapi
from fastapi.testclient import TestClient
from shop import debug

api = fill(FastAPI(), "ping")
api.mount("/v1", api)
api.mount("/empty", Response())

def describe():
    return get_openapi(title="Shop", version="1", routes=api.routes)

def main():
    client = TestClient(api)
    print(api.title, api.openapi(), [route.path for route in api.routes])
    return uvicorn.Server(uvicorn.Config(api))

def set_up():
    logging.getLogger().info("%s", debug.router)
    for route in api.routes + debug.router.routes:
        route.operation_id = route.name
    api.router.routes.insert(0, api.router.routes.pop())
    if ON:
        import admin_pages, metrics
        from fastapi_utils import cbv
        admin_pages.install(api)
        meter = metrics.Instrumentator().instrument(api).expose(api)
        @cbv(debug.router)
        class View: ...

set_up()

class Plugin:
    def __init__(self, app): self.app = app

plugin = Plugin(api)
if ON: api.add_middleware(Login)
"""


def test_what_libraries_and_servers_receive_is_still_served(project: Project) -> None:
    project.write({**PROJECT, "shop/web.py": USE_COMMON + HARMLESS})
    assert serve(project, "/debug", "/ping", "/v1/ping") == [200, 200, 200]


UNCALLED = f"""{USE_COMMON}from shop.debug import router
def create_app():
    api = FastAPI()
    api.include_router(router, dependencies=GUARD)
"""


@dataclass(frozen=True)
class Layout:
    files: dict[str, str]
    status: int = 404


LAYOUTS = {
    "scanned": Layout({"shop/web.py": UNCALLED}),
    "beside the application": Layout({"main.py": UNCALLED + MAIN}),
    "excluded": Layout({"shop/web.py": UNCALLED, "main.py": "app = Application(scan='shop', scan_exclude='*.web')"}),
    "listed module": Layout(
        {"shop/web.py": UNCALLED, "main.py": "import shop.web\napp = Application('a', [shop.web])"}
    ),
    "outside the scan": Layout({"shop/web.py": UNCALLED, "main.py": "app = Application(scan='shop.debug')"}),
    "imported late": Layout(
        {
            "main.py": f"def debug():\n    import extras\n{MAIN}",
            "extras.py": "def add(api):\n    from shop import debug\n    api.include_router(debug.router)",
        }
    ),
    "through a module that is never imported": Layout(
        {
            "main.py": f"def debug():\n    import extras\n{MAIN}",
            "extras.py": "from parts import ALL\ndef add(api): api.include_router(ALL[0].router)",
            "parts.py": "from shop import debug\nFIRST = debug\nALL = [FIRST]",
        }
    ),
    "named like a test": Layout({"shop/load_test.py": UNCALLED, "shop/web.py": "from . import load_test"}),
    "in its factory": Layout(
        {
            "shop/debug.py": f"{USE_COMMON}def make():\n    made = APIRouter()\n"
            "    if ON: FastAPI().include_router(made)\n    return made\nrouter = make()\nfill(router, 'debug')"
        }
    ),
    "tests": Layout(dict.fromkeys(("shop/tests/a.py", "shop/test_a.py", "conftest.py", "tests/a.py"), UNCALLED), 200),
    "listed router": Layout(
        {
            "shop/web.py": UNCALLED,
            "main.py": "from shop.web import router\napp = Application('a', [router], scan='shop')",
        },
        200,
    ),
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_an_uncalled_factory_counts_in_all_own_code_but_tests(
    project: Project, caplog: pytest.LogCaptureFixture, layout: str
) -> None:
    project.write(PROJECT | LAYOUTS[layout].files)
    with caplog.at_level(logging.INFO):
        assert serve(project, "/debug") == [LAYOUTS[layout].status]
    assert ("shop.debug.router is not served" in caplog.text) == (LAYOUTS[layout].status == 404)


@pytest.mark.parametrize(
    "code", ["if ON: api.include_router(debug.router)", "for one in [debug.router][:ON]: api.include_router(one)"]
)
def test_a_router_that_is_switched_off_causes_no_warning(
    project: Project, caplog: pytest.LogCaptureFixture, code: str
) -> None:
    web = f"{USE_COMMON}from shop import debug\napi = FastAPI()\n{code}"
    main = "from shop.web import api\napp = Application('a', [api], scan='shop')"
    project.write({**PROJECT, "shop/web.py": web, "main.py": main})
    with caplog.at_level(logging.INFO):
        assert serve(project, "/debug") == [404]
    assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == []
    assert "shop.debug.router is not served" in caplog.text
    assert "sources=[" not in caplog.text


def test_the_advice_names_the_factory_that_has_not_run(project: Project, caplog: pytest.LogCaptureFixture) -> None:
    project.write({**PROJECT, "shop/web.py": UNCALLED.replace("create_app", "build")})
    assert serve(project, "/debug") == [404]
    assert "sources=[build()]" in caplog.text


def test_middleware_that_is_switched_off_is_not_used(project: Project) -> None:
    web = "from starlette.middleware import Middleware\nlogin = Middleware(Login)\n"
    project.write({**PROJECT, "shop/web.py": f"{USE_COMMON}{web}if ON: FastAPI(middleware=[login])"})
    assert serve(project, "/debug") == [200]


def test_code_without_source_is_not_taken_for_harmless(project: Project) -> None:
    project.write({**PROJECT, "shop/web.py": UNCALLED})
    compileall.compile_file(project.folder / "shop/web.py", legacy=True, quiet=1)
    (project.folder / "shop/web.py").unlink()
    assert "shop/web.pyc cannot be read" in project.web_runner().fails().to_text()


def test_code_in_an_archive_counts(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    with zipfile.ZipFile(project.folder / "shop.zip", "w") as archive:
        for name, text in {**PROJECT, "shop/__init__.py": "", "shop/web.py": UNCALLED}.items():
            archive.writestr(name, text)
        archive.mkdir("shop/orders")
        archive.writestr("shop/orders/routes.py", f"{USE_COMMON}router = fill(APIRouter(), 'orders')")
    monkeypatch.syspath_prepend(project.folder / "shop.zip")
    monkeypatch.syspath_prepend(project.folder)
    project.write({"main.py": MAIN})
    assert serve(project, "/debug", "/orders") == [404, 200]


TWO = f"{USE_COMMON}api = fill(FastAPI(), 'ping')\ninternal = fill(FastAPI(), 'internal')\n"


@pytest.mark.parametrize("arguments", ["scan='shop'", "sources=[shop.web]"])
def test_several_root_applications_stop_the_start(project: Project, arguments: str) -> None:
    project.write({**PROJECT, "shop/web.py": TWO, "main.py": f"import shop.web\napp = Application({arguments})"})
    assert "several root applications: shop.web.api, shop.web.internal" in project.web_runner().fails().to_text()


@pytest.mark.parametrize(
    ("listed", "statuses"), [("api", [200, 404, 404]), ("api, internal", [200, 200, 200]), ("made", [200, 404, 404])]
)
def test_the_listed_applications_are_served(project: Project, listed: str, statuses: list[int]) -> None:
    main = "from shop.web import *\ndef made() -> FastAPI: return api\n" + "made = bean(made)\n" * (listed == "made")
    web = f"{TWO}from shop import debug\ninternal.include_router(debug.router)"
    project.write({**PROJECT, "shop/web.py": web, "main.py": f"{main}app = Application('a', [{listed}], scan='shop')"})
    assert serve(project, "/ping", "/internal", "/debug") == statuses


WRAPPED = f"{USE_COMMON}from shop import debug\napi = FastAPI()\napi.include_router(debug.router)\n"


@pytest.mark.parametrize(
    "code",
    [
        "app = Login(api)",
        "api = Login(app=api)",
        "app = protect(api)",
        "app = Login(api)\napp = protect(app)",
        "def create():\n    own = FastAPI()\n    own.mount('', api)\n    return Login(own)\napp = create()",
    ],
)
def test_a_wrapped_application_is_served_with_its_middleware(project: Project, code: str) -> None:
    project.write({**PROJECT, "shop/web.py": WRAPPED + code})
    with project.web_runner().run() as context, Client(context) as client:
        assert read_statuses(client, ["/debug"]) == {"/debug": (401, 200)}


@pytest.mark.parametrize(
    "code",
    [
        "if ON: api = Login(api)",
        "def create(): return Login(api)",
        "def create(): return protect(api)",
        "def create():\n    from company import secure\n    return secure(api)",
        "async def app(scope, receive, send): await api(scope, receive, send)",
        "def create():\n    api.add_middleware(Login)\n    return api",
        "def create():\n    class Own(Login): ...\n    return Own(api)",
        "app = protect(api)\nif ON: app = Login(app)",
        "if __name__ == '__main__':\n    import uvicorn\n    uvicorn.run(Login(api))",
    ],
)
def test_a_wrapper_that_may_be_missing_stops_the_start(project: Project, code: str) -> None:
    project.write({**PROJECT, "shop/web.py": WRAPPED + code})
    assert "It cannot be decided" in project.web_runner().fails().to_text()


@pytest.mark.parametrize("source", ["Login(api)", "Mount('', protect(api))"])
def test_a_listed_wrapper_is_served(project: Project, source: str) -> None:
    main = dedent(f"""
        from shop.web import *
        app = Application(sources=[{source}], scan="shop")
    """)
    project.write({**PROJECT, "shop/web.py": WRAPPED + "def create(): return Login(api)", "main.py": main})
    with project.web_runner().run() as context, Client(context) as client:
        assert read_statuses(client, ["/debug"]) == {"/debug": (401, 200)}
