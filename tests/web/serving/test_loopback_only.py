"""Without users or tokens, the endpoints of a node are only for connections that arrive on the loopback interface.

The addresses are only in the scope of a request, where a server puts them. No connection is made.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fastapi import APIRouter, FastAPI, WebSocket
from starlette.middleware import Middleware
from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from app_framework.boot import Application, ApplicationContext
from app_framework.security.access_rules import AccessRules
from app_framework.security.rule_owners import NodeRules
from app_framework.testing import Client, ContextRunner
from app_framework.web import WebApp
from app_framework.web.errors import LoopbackOnlyError
from app_framework.web.serving.guard import LoopbackGuard

NETWORK = ("192.0.2.1", 8000)
EXPOSED = {
    "management.endpoints.web.exposure.include": "*",
    "management.endpoint.health.probes.add-additional-paths": True,
}

router = APIRouter()


@router.post("/orders")
async def order() -> None: ...


@router.websocket("/news")
async def send_news(socket: WebSocket) -> None:
    await socket.accept()
    await socket.close()


def request(context: ApplicationContext, method: str, path: str, server: object = NETWORK, **more: Any) -> int:
    """Return the status of a request, or of a WebSocket for the method WS. Its sender claims to be local."""
    messages: list[Message] = []
    scope = {
        "type": "websocket" if method == "WS" else "http",
        "scheme": "http",
        "path": path,
        "query_string": b"",
        "headers": [(b"host", b"localhost")],
        "client": ("127.0.0.1", 40000),
        "server": server,
        "extensions": {"websocket.http.response": {}},
        **more,
    }
    if method != "WS":
        scope["method"] = method
    incoming = [{"type": "websocket.connect" if method == "WS" else "http.request"}]

    async def receive() -> Message:
        return incoming.pop() if incoming else await asyncio.Future()

    async def send(message: Message) -> None:
        messages.append(message)

    context.call(context[WebApp](scope, receive, send))
    return messages[0].get("status", 101)


@pytest.fixture(scope="module")
def node(web: ContextRunner) -> Iterator[ApplicationContext]:
    with web.sources(router).properties(EXPOSED | {"server.forwarded-headers.trusted": ["127.0.0.1"]}).run() as context:
        yield context


@pytest.mark.parametrize(
    "address", ["192.0.2.1", "10.0.0.5", "0.0.0.0", "::", "2001:db8::1", "::ffff:192.0.2.1", "fe80::1%eth0"]
)
def test_other_addresses_than_loopback_are_refused(node: ApplicationContext, address: str) -> None:
    assert request(node, "GET", "/actuator/info", (address, 8000)) == 403
    assert request(node, "GET", "/shop/actuator/info", (address, 8000), root_path="/shop") == 403


@pytest.mark.parametrize("host", ["127.0.0.1", "127.0.0.2", "::1", "::ffff:127.0.0.1", "testserver", "/run/shop", None])
def test_loopback_test_clients_and_unix_sockets_are_served(node: ApplicationContext, host: str | None) -> None:
    server = None if host is None else (host, None)
    assert request(node, "GET", "/actuator/info", server, client=("192.0.2.7", 0)) == 200


def test_own_routes_and_health_probes_are_served_on_every_address(node: ApplicationContext) -> None:
    assert request(node, "POST", "/orders") == 200
    assert request(node, "WS", "/news") == 101
    for path in ("/actuator/health", "/actuator/health/liveness", "/actuator/health/readiness", "/livez", "/readyz"):
        assert [request(node, method, path) for method in ("GET", "HEAD", "POST", "WS")] == [200, 200, 403, 403], path


@pytest.mark.slow
@pytest.mark.parametrize("sources", [[], [router], [FastAPI(routes=router.routes)]], ids=["none", "router", "FastAPI"])
def test_every_other_endpoint_of_every_starter_is_refused(sources: list[object], tmp_path: Path) -> None:
    settings = """
        server.enabled: false
        database.tables.sales.columns: {id: int}
        documents.databases.Shop.replication-factor: 1
        tables.prices.copies: 1
    """
    runner = ContextRunner.of(Application("shop", sources)).directory(tmp_path)
    with runner.yaml(settings).properties(EXPOSED).run() as context:
        app = context[WebApp]
        app.api.openapi()  # creates all routes
        endpoints = {
            (method, re.sub(r"\{.*?\}", "sales", route.path))
            for route in app.owners.node_routes
            if hasattr(route, "endpoint")
            for method in getattr(route, "methods", ["WS"])
        }
        assert ("POST", "/database/tables/sales/delete") in endpoints
        assert "WS" in dict(endpoints)
        served = {path for method, path in endpoints if request(context, method, path) != 403}
    own_docs = {"/docs", "/openapi.json"} if any(isinstance(source, FastAPI) for source in sources) else set()
    assert served == {"/actuator/health", "/actuator/health/sales", "/livez", "/readyz", *own_docs}


class Rewrite:
    """Leads every request to an endpoint of the node, and names another address, as middleware for proxies may."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope.update(path="/actuator/info", server=("localhost", 80))
        await self._app(scope, receive, send)


@pytest.mark.parametrize(("method", "path"), [("GET", "/orders"), ("GET", "/actuator/health"), ("WS", "/news")])
def test_middleware_does_not_lead_around_the_refusal(web: ContextRunner, method: str, path: str) -> None:
    with web.sources(router, Middleware(Rewrite)).properties(EXPOSED).run() as context:
        assert request(context, method, path) == 403
        assert request(context, "GET", path, ("127.0.0.1", 8000)) == 200


def test_the_log_gives_the_reason_once(web: ContextRunner, caplog: pytest.LogCaptureFixture) -> None:
    with web.run() as context:
        assert [request(context, "GET", "/actuator") for _ in range(2)] == [403, 403]
    (warning,) = (record.message for record in caplog.records if record.name == "app_framework.web.server")
    assert "192.0.2.1" in warning
    assert "security.users" in warning


def test_with_a_token_the_login_decides(web: ContextRunner) -> None:
    token = "a-token-that-is-long-enough-for-a-node"
    with web.properties({"security.tokens.ops": {"token": token, "roles": ["admin"]}}).run() as context:
        assert request(context, "GET", "/actuator") == 401
        assert request(context, "GET", "/actuator", headers=[(b"authorization", f"Bearer {token}".encode())]) == 200


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "[::]"])
def test_a_server_that_reports_only_its_listening_address_is_named_as_the_reason(address: str) -> None:
    with pytest.raises(LoopbackOnlyError, match="does not report the address"):
        LoopbackGuard("/actuator/health", (), NodeRules(AccessRules(), bool)).check(address, None, "GET", "/cubes")


LOOPBACK = ("127.0.0.1", 8000)
PROXIED = [
    {"http_version": "1.0"},
    *(
        {"headers": [(b"host", b"localhost"), (name, b"127.0.0.1")]}
        for name in (b"forwarded", b"x-forwarded-for", b"x-forwarded-host", b"x-forwarded-anything", b"x-real-ip")
    ),
]


@pytest.mark.promise
@pytest.mark.parametrize("proxied", PROXIED)
@pytest.mark.parametrize("server", [LOOPBACK, ("/run/shop", None)])
def test_a_proxy_reaches_only_own_routes_and_health(node, server, proxied):
    for method, path in [("GET", "/actuator/info"), ("POST", "/api/cluster/peer/join"), ("WS", "/actuator/info")]:
        assert request(node, method, path, server, **proxied) == 403
    served = [("POST", "/orders"), ("WS", "/news"), ("GET", "/actuator/health"), ("GET", "/readyz")]
    assert [request(node, method, path, server, **proxied) for method, path in served] == [200, 101, 200, 200]


@pytest.mark.promise
def test_the_rule_in_the_refusal_lets_a_proxy_in_and_nobody_else(web, node):
    proxy = {"X-Forwarded-For": "192.0.2.7"}
    advice = re.search(r"\[\{path.*\}\]", Client(node).get("/actuator/info", headers=proxy).json()["detail"])[0]
    with web.properties(EXPOSED).yaml(f"security.access-rules: {advice}").run() as context:
        client = Client(context)
        assert client.get("/actuator/info", headers=proxy).status_code == 200
        assert client.post("/actuator/loggers/shop", headers=proxy, json={}).status_code == 403
        assert client.get("/actuator/info", headers={"Host": "rebound.example"}).status_code == 403
        assert request(context, "GET", "/actuator/info", NETWORK) == 403


@pytest.mark.promise
@pytest.mark.parametrize("allowed", ["*", "https://*", "https://*.*", "middleware"])
def test_a_cors_wildcard_skips_the_routes_of_the_node(web, allowed):
    runner = web.sources(router).properties(EXPOSED | {"server.cors.allowed-origins": ["https://named.example"]})
    if allowed == "middleware":
        runner = runner.sources(Middleware(CORSMiddleware, allow_origins=["*"], allow_methods=["*"]))
    else:
        runner = runner.properties({"server.cors.allowed-origins": [allowed, "https://named.example"]})
    with runner.run() as context:
        client = Client(context)
        other = {"Origin": "https://other.example"}
        assert "access-control-allow-origin" in client.post("/orders", headers=other).headers
        assert client.get("/actuator/info", headers=other).status_code == 403
        assert client.post("/actuator/loggers/shop", headers=other, json={}).status_code == 403
        named = client.get("/actuator/info", headers={"Origin": "https://named.example"})
        assert (named.status_code, "access-control-allow-origin" in named.headers) == (200, True)
