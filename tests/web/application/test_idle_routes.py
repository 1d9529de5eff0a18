"""The start names the routes that no request can reach."""

from __future__ import annotations

import logging
import re
from itertools import product

import pytest

from app_framework.testing import Client, ContextRunner
from tests.boot.projects import Project

MAIN = {"main.py": "app = Application(scan='shop')"}
HEADER = "from fastapi import APIRouter, FastAPI\nfrom starlette.responses import Response\n"
TEMPLATES = ["me", "7", "{name}", "{id:int}", "{id:float}", "{id:uuid}", "{rest:path}", "{name}.csv", "{a}/{b}", "me/"]
VALUES = ["me", "7", "8", "1.5", "you", "a.csv", "a/b", "a/b/c", "me/", "12345678-1234-1234-1234-123456789abc"]


def read_warnings(runner: ContextRunner, caplog: pytest.LogCaptureFixture) -> list[str]:
    """Return the warnings of a start, after checking that each is silenced in the way that it offers."""
    with runner.run():
        found = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    caplog.clear()
    if found:
        with runner.properties({"app.ignore-warnings": [warning.split('"')[-2] for warning in found]}).run():
            assert [record for record in caplog.records if record.levelno == logging.WARNING] == []
    return found


@pytest.mark.slow
def test_exactly_the_routes_that_get_no_request_are_named(project: Project, caplog: pytest.LogCaptureFixture) -> None:
    pairs = list(product(TEMPLATES, repeat=2))
    for side, module in enumerate("ab"):
        lines = [f"router.get('/{at}/{pair[side]}')(lambda: '{module}')" for at, pair in enumerate(pairs)]
        project.write({**MAIN, f"shop/{module}.py": "\n".join([HEADER, "router = component(APIRouter())", *lines])})
    with project.web_runner().run():
        named = {int(number) for number in re.findall(r"GET /(\d+)/\S* \(.*is unreachable", caplog.text)}
    first, second = (project.load(f"shop.{module}").router.routes for module in "ab")

    def list_taken(route: object, at: int) -> set[str]:
        return {value for value in VALUES if route.path_regex.match(f"/{at}/{value}")}  # type: ignore[attr-defined]

    assert named == {at for at in range(len(pairs)) if list_taken(second[at], at) <= list_taken(first[at], at)}


def test_an_unreachable_route_is_named_with_the_one_in_front(
    project: Project, caplog: pytest.LogCaptureFixture
) -> None:
    route = HEADER + "router = component(APIRouter(prefix='/users'))\n@router.get('{}')\ndef read(): return __name__"
    project.write({**MAIN, "shop/a.py": route.format("/{name}"), "shop/b.py": route.format("/me")})
    (warning,) = read_warnings(project.web_runner(), caplog)
    assert warning.startswith(
        "GET /users/me (shop.b.read, shop/b.py:5) is unreachable, because /users/{name} (shop.a.read, shop/a.py:5)"
    )
    with project.web_runner().sources(project.load("shop.b").router).run() as context, Client(context) as client:
        assert client.get("/users/me").json() == "shop.b"


CLASS = "@component\nclass Orders:\n"
CASES = {
    "another method": (
        "a = component(APIRouter())\na.get('/x')(lambda: 1)\nb = component(APIRouter())\nb.post('/x')(lambda: 2)",
        [],
    ),
    "behind a mount": ("a = FastAPI()\na.mount('/x', Response())\na.get('/x/y')(lambda: 1)", ["GET /x/y"]),
    "behind a front end": ("a = FastAPI()\na.mount('/', Response())\na.get('/y')(lambda: 1)", ["GET /y"]),
    "in a mount": (
        "a = FastAPI()\nb = FastAPI()\na.mount('/x', b)\nfor _ in 'ab': b.put('/y')(lambda: 1)",
        ["PUT /x/y"],
    ),
    "router and application": (
        "a = FastAPI()\na.get('/y')(lambda: 1)\nb = component(APIRouter())\nb.get('/{name}')(lambda: 2)",
        ["GET /y"],
    ),
    "sockets": (
        "a = component(APIRouter())\na.get('/y')(lambda: 1)\nfor _ in 'ab': a.websocket('/y')(lambda: 1)",
        ["WEBSOCKET /y"],
    ),
    "attribute of a class": (
        f"{CLASS}    router = APIRouter()\n    router.get('/y')(lambda: 1)",
        ["the router shop.web.Orders.router"],
    ),
    "attribute of an instance": (
        (
            f"{CLASS}    def __init__(self):\n        self.routes = APIRouter()\n        self.routes.get('/')(self.a)\n"
            "    def a(self): ..."
        ),
        ["the router shop.web.Orders.routes"],
    ),
    "attribute that a bean returns": (
        (
            f"{CLASS}    router = APIRouter()\n    router.get('/y')(lambda: 1)\n"
            "@bean\ndef routes(orders: Orders) -> APIRouter: return orders.router"
        ),
        [],
    ),
    "method": (
        f"router = component(APIRouter())\n{CLASS}    @router.get('/y')\n    def read(self): ...",
        ["the handler of /y is the method shop.web.Orders.read"],
    ),
    "static method": (
        f"router = component(APIRouter())\n{CLASS}    @staticmethod\n    @router.get('/y')\n    def read(cls_): ...",
        [],
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_what_cannot_work_is_named(project: Project, caplog: pytest.LogCaptureFixture, case: str) -> None:
    code, expected = CASES[case]
    listed = "[web.a]" if code.startswith("a = FastAPI") else "[]"
    main = f"from shop import web\napp = Application(sources={listed}, scan='shop')"
    project.write({"main.py": main, "shop/web.py": HEADER + code})
    warnings = read_warnings(project.web_runner(), caplog)
    assert [warning.partition(" (")[0] for warning in warnings] == expected
