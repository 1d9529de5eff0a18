"""A node behind a proxy knows its clients as if they had come directly, if it trusts the proxy."""

from __future__ import annotations

import httpx
import pytest
from fastapi import APIRouter, Request

from app_framework.testing import ContextRunner
from app_framework.web.serving.guard import ForwardedHeaders

PROXY = {
    "X-Forwarded-For": "203.0.113.9",
    "X-Forwarded-Proto": "https",
    "X-Forwarded-Host": "shop.example",
    "X-Forwarded-Prefix": "/eu",
}


@pytest.fixture
def seen(listening: ContextRunner) -> ContextRunner:
    """A node that shows what it knows of a request."""
    router = APIRouter()

    async def show(request):  # type: ignore[no-untyped-def]
        return {"client": request.client.host, "url": str(request.url), "link": str(request.url_for("show"))}

    show.__annotations__["request"] = Request
    router.get("/show")(show)
    router.post("/show")(show)
    return listening.sources(router).properties({"server.allowed-hosts": ["shop.example"]})


def test_a_trusted_proxy_supplies_client_scheme_host_and_prefix(
    seen: ContextRunner, caplog: pytest.LogCaptureFixture
) -> None:
    with seen.properties({"server.forwarded-headers.trusted": "127.0.0.1"}).run() as context:
        url = f"{context.addresses['http']}/show"
        link = "https://shop.example/eu/show"
        assert httpx.get(url, headers=PROXY).json() == {"client": "203.0.113.9", "url": link, "link": link}
        # Host and Origin are checked as the browser sent them, and the audit names the client.
        assert httpx.post(url, headers={**PROXY, "Origin": "https://shop.example"}).status_code == 200
        assert httpx.post(url, headers={**PROXY, "X-Forwarded-Host": "evil.example"}).status_code == 403
    assert "from=203.0.113.9" in caplog.text


@pytest.mark.slow
def test_nobody_else_is_believed(seen: ContextRunner) -> None:
    for trusted in ({}, {"server.forwarded-headers.trusted": ["10.0.0.0/8", "::1"]}):
        with seen.properties(trusted).run() as context:
            url = f"{context.addresses['http']}/show"
            assert httpx.get(url, headers=PROXY).json() == {"client": "127.0.0.1", "url": url, "link": url}


@pytest.mark.parametrize(
    ("sent", "client", "url"),
    [
        # A client wrote the first values itself: each of the two proxies appended one.
        ({"for": "1.1.1.1, 203.0.113.9, 10.0.0.2", "proto": "http, https, http"}, "203.0.113.9", "https://node:8080/"),
        ({"for": "203.0.113.9, 10.0.0.2", "proto": "https"}, "203.0.113.9", "https://node:8080/"),
        ({"for": "[2001:db8::7]:4711"}, "2001:db8::7", "http://node:8080/"),
        ({"for": "203.0.113.9:4711", "host": "shop.example", "port": "8443", "proto": "https"}, "203.0.113.9",
         "https://shop.example:8443/"),
        ({"for": "203.0.113.9", "host": "shop.example", "port": "443", "proto": "https"}, "203.0.113.9",
         "https://shop.example/"),
        ({"for": "unknown", "proto": "gopher", "host": "a b"}, "10.0.0.1", "http://node:8080/"),
        ({"for": "127.0.0.1"}, "10.0.0.1", "http://node:8080/"),
        ({"for": "203.0.113.9", "prefix": "//evil.example"}, "203.0.113.9", "http://node:8080/"),
        ({"for": "203.0.113.9, 10.0.0.2", "prefix": "/forged, /eu, /shop/"}, "203.0.113.9",
         "http://node:8080/eu/shop/"),
        ({}, "10.0.0.1", "http://node:8080/"),
    ],
)  # fmt: skip
def test_only_values_of_proxies_count(sent: dict[str, str], client: str, url: str) -> None:
    headers = [
        (b"host", b"node:8080"),
        *((f"x-forwarded-{name}".encode(), text.encode()) for name, text in sent.items()),
    ]
    scope = {
        "type": "http",
        "scheme": "http",
        "path": "/",
        "headers": headers,
        "client": ("10.0.0.1", 5),
        "query_string": b"",
    }
    ForwardedHeaders(["10.0.0.0/8"]).apply(scope)
    request = Request(scope)
    assert request.client is not None
    assert (request.client.host, str(request.url)) == (client, url)


def test_a_wrong_network_is_refused(listening: ContextRunner) -> None:
    for wrong in ("10.0.0.1/8", "proxy.example", "*"):
        description = listening.properties({"server.forwarded-headers.trusted": [wrong]}).fails().description
        assert "write an address, or a network such as 10.0.0.0/8" in description
