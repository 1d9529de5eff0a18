"""Rules and users of the application open nothing that writes or administers on the node."""

from __future__ import annotations

import re
from typing import Any

import pytest
from fastapi import APIRouter, FastAPI, WebSocket
from starlette.middleware import Middleware
from starlette.testclient import TestClient, WebSocketDenialResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from app_framework.security import Principal, Role
from app_framework.security.access_rules import AccessRules
from app_framework.testing import Client, ContextRunner
from app_framework.web import WebApp, requires
from tests.web.application.own_users import (
    EVERYTHING,
    guarded,
    of,
    runner_of,
    serving,
    show_token,
)

EITHER = pytest.mark.parametrize("kind", [APIRouter, FastAPI])
QUERY, ROWS = {"measures": ["total"]}, "/database/tables/sales/rows"


def blog(kind: Any = APIRouter, path: str = "/api/articles") -> Any:
    own = kind()
    own.post(path)(show_token)
    return own


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/**", "/api/**", "/*/**", "/database/**"])
def test_no_rule_of_the_application_opens_a_route_that_writes_or_administers(path: str) -> None:
    own = blog(FastAPI)
    own.get("/database/mine")(show_token)
    with runner_of([own], {"path": path, "role": "anyone"}, has_cubes=True).run() as context, Client(context) as client:
        asked = [
            (method, re.sub(r"\{[^}]*\}", "sales", each.pattern))
            for each in context[WebApp].mappings
            if not each.is_own
            for method in each.methods
        ]
        closed = [each for each in asked if AccessRules().needs(*each) in (Role.WRITER, Role.ADMIN)]
        assert len(closed) > 20
        assert [each for each in closed if client.request(*each).status_code != 401] == []


@pytest.mark.slow
def test_a_rule_for_all_paths_opens_only_the_application() -> None:
    with serving([blog()], EVERYTHING, has_cubes=True) as client:
        assert client.post("/cubes/sales/query", json=QUERY).status_code == 401
        assert client.post("/api/articles").status_code == 200


@pytest.mark.promise
@pytest.mark.parametrize(
    ("path", "own"), [("/**", "/articles"), ("/api/**", "/api/articles"), ("/api/cluster/**", "/api/cluster/mine")]
)
def test_a_rule_for_own_routes_does_not_show_the_cluster(path: str, own: str) -> None:
    with serving([blog(path=own)], {"path": path, "role": "anyone"}) as client:
        assert [client.post(own).status_code, client.get("/api/cluster").status_code] == [200, 401]


@pytest.mark.slow
@pytest.mark.parametrize(("owner", "statuses"), [("application", [200, 401, 401]), ("node", [401, 200, 401])])
def test_a_rule_can_say_whom_it_is_for(owner: str, statuses: list[int]) -> None:
    with serving([blog()], {**EVERYTHING, "for": owner}, has_cubes=True) as client:
        asked = ("/api/articles", None), ("/cubes/sales/query", QUERY), (ROWS, [{"city": "Graz", "amount": 1}])
        assert [client.post(path, json=body).status_code for path, body in asked] == statuses


@pytest.mark.slow
def test_rules_for_the_node_keep_working_beside_those_of_the_application() -> None:
    rules = (
        EVERYTHING,
        {"path": "/cubes/sales/**", "groups": ["sales"]},
        {"path": ROWS, "role": "anyone", "methods": ["POST"]},
    )
    with serving([blog()], *rules, has_cubes=True) as client:
        assert client.post(ROWS, json=[{"city": "Graz", "amount": 1}]).status_code == 200
        assert client.post("/cubes/sales/query", json=QUERY).status_code == 401


class StripVersion:
    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._app({**scope, "path": scope["path"].removeprefix("/v1")}, receive, send)


@pytest.mark.slow
@pytest.mark.parametrize("has_routes", [True, False])
def test_a_path_that_middleware_turns_into_one_of_the_node_is_checked_again(has_routes: bool) -> None:
    sources = [Middleware(StripVersion), *[blog()] * has_routes]
    with serving(sources, {"path": "/v1/**", "role": "anyone"}, has_cubes=True) as client:
        assert client.post(f"/v1{ROWS}", json=[]).status_code == 401
        assert client.post("/v1/cubes/sales/query", json=QUERY).status_code == 401
        assert client.post("/v1/cubes/sales/query", json=QUERY, headers=of("root")).status_code == 200
        assert not has_routes or client.post("/v1/api/articles").status_code == 200


@pytest.mark.slow
@EITHER
def test_unknown_credentials_reach_only_open_paths_of_the_application(kind: Any) -> None:
    own = blog(kind)
    own.post("/closed")(show_token)
    with serving([own], {"path": "/api/**", "role": "anyone"}) as client:
        assert client.post("/api/articles", headers=of("unknown")).json() == "Bearer unknown"
        assert client.post("/closed", headers=of("unknown")).status_code == 401
        assert client.get("/actuator/health", headers=of("unknown")).status_code == 401


def test_a_wrong_password_of_a_user_is_audited_on_an_open_path(caplog: pytest.LogCaptureFixture) -> None:
    with serving([blog()], {**EVERYTHING, "for": "application"}) as client:
        assert [client.post("/api/articles", headers=of(name)).status_code for name in ("unknown", "guessed")] == [
            200
        ] * 2
    assert [each.getMessage() for each in caplog.records if each.name == "app_framework.audit"] == [
        (
            "refused user=root from=127.0.0.1 method=POST path=/api/articles status=200 "
            'reason="invalid username or password"'
        )
    ]


@pytest.mark.slow
@pytest.mark.parametrize("place", ["route", "nested", "router", "include", "application", "mount"])
def test_requires_takes_the_place_of_the_built_in_role(place: str) -> None:
    with serving([guarded(place)]) as client:
        names = "editor", "customer+owner", "customer", "root", "unknown"
        assert [client.post("/v1/articles", headers=of(name)).status_code for name in names] == [
            200,
            200,
            403,
            403,
            401,
        ]
        assert client.post("/v1/articles").status_code == 401
        assert client.get("/studio/status", headers=of("editor+admin+writer+reader")).status_code == 403


def test_requires_counts_only_for_its_own_route_and_beside_the_rules() -> None:
    own = APIRouter()
    own.post("/items/mine", dependencies=[requires()])(show_token)
    own.post("/items/{id}")(show_token)
    own.post("/v1/items/7", dependencies=[requires()])(show_token)
    own.get("/items/mine", dependencies=[requires()])(show_token)
    own.post("/strict", dependencies=[requires()])(show_token)
    with serving([own, Middleware(StripVersion)], {"path": "/strict", "role": "writer"}) as client:
        paths = "/items/mine", "/items/7", "/v1/items/7", "/strict"
        assert [client.post(path, headers=of("customer")).status_code for path in paths] == [200, 403, 403, 403]
        assert client.head("/items/mine", headers=of("customer")).status_code == 200


@pytest.mark.slow
@EITHER
def test_requires_guards_websockets(kind: Any) -> None:
    own, included = kind(), APIRouter()

    @included.websocket("/talk")
    async def talk(socket: WebSocket) -> None:
        await socket.accept()
        await socket.send_text("hello")
        await socket.close()

    own.include_router(included, dependencies=[requires("editor")])
    with runner_of([own]).run() as context:
        client = TestClient(context[WebApp])
        with client.websocket_connect("/talk", headers=of("editor")) as socket:
            assert socket.receive_text() == "hello"
        with pytest.raises(WebSocketDenialResponse) as refused, client.websocket_connect("/talk", headers=of("guest")):
            pass
    assert refused.value.status_code == 403


def test_requires_without_a_login_admits_nobody_and_says_why(caplog: pytest.LogCaptureFixture) -> None:
    runner = ContextRunner(sources=[guarded("route")]).only("web").properties({"server.enabled": False})
    with runner.run() as context, Client(context) as client:
        assert client.post("/v1/articles").status_code == 401
    assert "/v1/articles has requires('editor', 'owner'), but nobody can log in" in caplog.text


def test_a_user_without_a_role_sees_no_details_of_health() -> None:
    runner = runner_of([blog()]).properties({"management.endpoint.health.show-details": "when-authorized"})
    with runner.run() as context, Client(context) as client:
        seen = [client.get("/actuator/health", headers=of(name)).json() for name in ("customer", "root")]
    assert ["components" in each for each in seen] == [False, True]


def test_an_own_role_is_refused_with_a_hint() -> None:
    with pytest.raises(ValueError, match=r"'editor' .* Give your own roles as `groups`"):
        Principal.of("ana", ["editor"])


def test_requires_refuses_a_list() -> None:
    with pytest.raises(TypeError, match="names of groups"):
        requires(["editor"])  # type: ignore[arg-type]
