"""`management.server.port` moves the routes of the node to a port of their own."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

import httpx
import pytest
from fastapi import APIRouter, FastAPI

from app_framework.testing import Client, ContextRunner
from tests.web.application.own_routes import mine

PORTS = {"server.port": 0, "management.server.port": 0, "management.endpoint.health.probes.add-additional-paths": True}


@pytest.mark.slow
@pytest.mark.parametrize("kind", [APIRouter, FastAPI])
def test_each_port_serves_one_owner(listening: ContextRunner, kind: Any) -> None:
    own = kind()
    own.get("/mine")(mine)
    own.get("/studio/status")(mine)
    with (
        listening.sources(own).properties(PORTS).run() as context,
        httpx.Client(base_url=context.addresses["http"], trust_env=False) as main,
        httpx.Client(base_url=context.addresses["management"], trust_env=False) as management,
    ):
        expected = {
            "/mine": (200, 404),
            "/": (404, 307),
            "/studio": (404, 200),
            "/studio/openapi.json": (404, 200),
            "/actuator/health": (404, 200),
            "/api/cluster": (404, 200),
            "/livez": (200, 200),
            "/actuator/health/liveness": (200, 200),
            "/docs": (200, 200),
        }
        assert {path: (main.get(path).status_code, management.get(path).status_code) for path in expected} == expected
        assert (main.get("/studio/status").json(), management.get("/studio/status").json()["health"]) == ("mine", "UP")
        assert "management.server.port" in main.get("/api/cluster").json()["detail"]
        assert "/studio" not in main.get("/studios").text.replace("/studios", "").replace("/studio/status", "")
        assert sorted(main.get("/openapi.json").json()["paths"]) == ["/mine", "/studio/status"]
        assert "/mine" not in management.get("/openapi.json").json()["paths"]
        assert [Client(context, management=each).get("/studio").status_code for each in (False, True)] == [404, 200]


def test_users_of_the_application_can_log_in_on_the_main_port(tmp_path: Path) -> None:
    own = FastAPI()
    own.get("/mine")(mine)
    runner = ContextRunner(sources=[own]).only("web", "security", "login").directory(tmp_path)
    user = {"security.users.ana": {"password": "ana's password", "roles": ["reader"]}}
    browser = {"User-Agent": "Mozilla/5.0", "Accept": "text/html"}
    with runner.properties({**PORTS, **user}).run() as context, Client(context, follow_redirects=True) as client:
        page = client.get("/mine", headers=browser)
        assert (page.status_code, page.url.path) == (200, "/login")
        assert client.get("/assets/studio.css").status_code == 200


def test_a_used_management_port_is_named(listening: ContextRunner) -> None:
    with socket.create_server(("127.0.0.1", 0)) as used:
        failure = listening.properties({"management.server.port": used.getsockname()[1]}).fails()
    assert "management.server.port" in failure.description


def test_the_same_port_for_both_is_one_port(web: ContextRunner) -> None:
    with web.properties({"server.port": 9000, "management.server.port": 9000}).run() as context:
        assert Client(context).get("/actuator/health").status_code == 200


@pytest.mark.parametrize("port", [{}, {"server.port": 9000, "management.server.port": 9000}])
def test_an_address_needs_a_port_of_its_own(web: ContextRunner, port: dict[str, int]) -> None:
    failure = web.properties({"management.server.address": "127.0.0.2", **port}).fails()
    assert "management.server.port" in failure.description


def test_without_a_server_the_routes_of_the_node_stay_closed(
    web: ContextRunner, caplog: pytest.LogCaptureFixture
) -> None:
    with web.properties({"management.server.port": 0}).run() as context:
        assert Client(context).get("/studio").status_code == 404
    assert "management.server.port is not opened" in caplog.text
