"""Pages of other sites use a node as `server.cors` allows, and as browsers expect."""

from __future__ import annotations

from collections.abc import Iterator

import httpx
import pytest
from fastapi import APIRouter, WebSocket
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner

SHOP = "https://shop.example"
USERS = {
    "security.users.ana": {"password": "ana-pass-1234", "roles": ["writer"]},
    "security.tokens.page": {"token": "page-token-123456", "roles": ["writer"]},
}
BASIC, BEARER = ("ana", "ana-pass-1234"), {"Authorization": "Bearer page-token-123456"}


@pytest.fixture(scope="module")
def secured(listening: ContextRunner) -> ContextRunner:
    """A node with a user and a token, which pages of the shop may use."""
    return listening.auto(SecurityAutoConfiguration).properties({**USERS, "server.cors.allowed-origins": [SHOP]})


@pytest.fixture(scope="module")
def url(secured: ContextRunner) -> Iterator[str]:
    """The address of this node."""
    with secured.run() as context:
        yield context.addresses["http"]


def preflight(url: str, origin: str, method: str = "POST") -> httpx.Response:
    """Ask what a browser asks before it sends a request for a page of another site."""
    headers = {"Origin": origin, "Access-Control-Request-Method": method, "Access-Control-Request-Headers": "x-a"}
    return httpx.options(url, headers=headers)


def test_a_browser_needs_no_login_to_ask_what_a_page_may_do(url: str) -> None:
    url = f"{url}/nothing"
    allowed = preflight(url, SHOP)
    assert allowed.status_code == 200
    assert allowed.headers["access-control-allow-origin"] == SHOP
    assert allowed.headers["access-control-allow-headers"] == "x-a"
    assert "access-control-allow-credentials" not in allowed.headers
    assert "x-request-id" in allowed.headers
    assert preflight(url, SHOP, "DELETE").status_code == 400
    refused = preflight(url, "https://evil.example")
    assert (refused.status_code, refused.headers.get("access-control-allow-origin")) == (400, None)
    assert httpx.options(url).status_code == 401  # any other OPTIONS is a request like others


def test_a_page_can_read_responses_and_errors(url: str) -> None:
    for path, status in (("/actuator/health", 200), ("/studio", 401)):
        answer = httpx.get(f"{url}{path}", headers={"Origin": SHOP})
        assert (answer.status_code, answer.headers["access-control-allow-origin"]) == (status, SHOP)
        assert "Origin" in answer.headers["vary"]
    other = httpx.get(f"{url}/actuator/health", headers={"Origin": "https://evil.example"})
    assert "access-control-allow-origin" not in other.headers


@pytest.mark.slow
def test_stored_credentials_change_nothing_unless_they_are_allowed(secured: ContextRunner, url: str) -> None:
    """A browser adds stored passwords and cookies to requests of every page, without a preflight."""
    url, headers = f"{url}/nothing", {"Origin": SHOP}
    assert httpx.post(url, headers=headers | BEARER).status_code == 404
    for refused in (httpx.post(url, headers=headers, auth=BASIC), httpx.post(url, headers=headers | {"Cookie": "a=b"})):
        assert refused.status_code == 403
        assert "server.cors.allow-credentials" in refused.json()["detail"]
    foreign = httpx.post(url, headers={"Origin": "https://evil.example"} | BEARER)
    assert "server.cors.allowed-origins" in foreign.json()["detail"]
    with secured.properties({"server.cors.allow-credentials": True}).run() as context:
        answer = httpx.post(f"{context.addresses['http']}/nothing", headers=headers, auth=BASIC)
        assert (answer.status_code, answer.headers["access-control-allow-credentials"]) == (404, "true")


def test_websockets_follow_the_same_rules(listening: ContextRunner) -> None:
    router = APIRouter()

    @router.websocket("/greet")
    async def greet(websocket: WebSocket) -> None:
        await websocket.accept()
        await websocket.send_text("hello")

    with listening.sources(router).properties({"server.cors.allowed-origins": [SHOP]}).run() as context:
        url = context.addresses["http"].replace("http", "ws") + "/greet"
        with connect(url, origin=SHOP) as page:  # type: ignore[arg-type]
            assert page.recv() == "hello"
        for origin, headers in ((SHOP, {"Cookie": "a=b"}), ("https://evil.example", {})):
            with pytest.raises(InvalidStatus, match="403"), connect(url, origin=origin, additional_headers=headers):  # type: ignore[arg-type]
                pass


@pytest.mark.slow
@pytest.mark.parametrize(
    ("allowed", "origin", "answer"),
    [
        ("*", "https://any.example", "*"),
        ("https://*.shop.example", "https://a.b.shop.example", "https://a.b.shop.example"),
        ("https://*.shop.example", "https://shop.example.evil.example", None),
        ("http://localhost:*", "http://localhost:5173", "http://localhost:5173"),
        ("HTTPS://Shop.example:443", SHOP, SHOP),
        (SHOP, "http://shop.example", None),
    ],
)
def test_origins_have_wildcards(listening: ContextRunner, allowed: str, origin: str, answer: str | None) -> None:
    with listening.properties({"server.cors.allowed-origins": [allowed]}).run() as context:
        for got in (
            httpx.get(f"{context.addresses['http']}/actuator/health", headers={"Origin": origin}),
            preflight(f"{context.addresses['http']}/actuator/health", origin, "GET"),
        ):
            assert got.headers.get("access-control-allow-origin") == answer


@pytest.mark.parametrize("origins", [["*"], [SHOP, "https://*"], ["http://*:8080"]])
def test_credentials_need_named_origins(listening: ContextRunner, origins: list[str]) -> None:
    failure = listening.properties({"server.cors": {"allowed-origins": origins, "allow-credentials": True}}).fails()
    assert "name the sites in allowed-origins" in failure.description


@pytest.mark.parametrize("origin", ["shop.example", "https://shop.example/", "null", "https://shop.example/page", ""])
def test_what_is_not_an_origin_is_refused(listening: ContextRunner, origin: str) -> None:
    failure = listening.properties({"server.cors.allowed-origins": [origin]}).fails()
    assert f"{origin!r} is not an origin" in failure.description
