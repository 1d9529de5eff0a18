"""Timeouts and limits of `server` and `security` act when they are set in the configuration."""

from __future__ import annotations

import json
import socket
from urllib.parse import urlsplit

import pytest
from websockets.sync.client import connect

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.security.password import PlainPassword
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow
WEB = ContextRunner([WebAutoConfiguration]).properties({"server.port": 0})
CUBE = WEB.auto(DatabaseAutoConfiguration, OlapAutoConfiguration).yaml("""
management.endpoints.web.exposure.include: metrics
database: {tables: {sales: {columns: {city: text}}}}
schemas: {Shop: {base: sales, cubes: {sales: {dimensions: {Place: [city]}, measures: {n: {count: "*"}}}}}}
""")


def test_browsers_learn_how_long_to_cache_the_rules() -> None:
    cors = {"allowed-origins": ["https://shop.example"], "max-age": "2m"}
    headers = {"Origin": "https://shop.example", "Access-Control-Request-Method": "GET"}
    with WEB.properties({"server.cors": cors}).run() as context, Client(context) as client:
        assert client.request("OPTIONS", "/actuator/health", headers=headers).headers["Access-Control-Max-Age"] == "120"


def test_an_idle_connection_is_closed() -> None:
    with WEB.properties({"server.keep-alive": "1s"}).run() as context:
        address = "127.0.0.1", urlsplit(context.addresses["http"]).port
        with socket.create_connection(address, timeout=20) as client:  # less than the default
            client.sendall(b"GET /actuator/health HTTP/1.1\r\nHost: localhost\r\n\r\n")
            received = b"".join(iter(lambda: client.recv(65536), b""))
    assert (received[:12], b"connection: close" in received.lower()) == (b"HTTP/1.1 200", False)


@pytest.mark.parametrize(("size", "computed"), [("0", 2), ("1MB", 1)])
def test_an_answer_is_cached_if_it_fits(size: str, computed: int) -> None:
    with CUBE.properties({"server.answer-cache": size}).run() as context, Client(context) as client:
        for _ in range(2):
            client.post("/cubes/sales/query", json={"measures": ["n"]}).raise_for_status()
        assert client.get("/actuator/metrics/cube.answers.misses").json()["measurements"][0]["value"] == computed


def test_a_large_message_of_a_follower_is_refused() -> None:
    with CUBE.properties({"server.streams.max-message-size": "1KB"}).run() as context:
        url = f"{context.addresses['http'].replace('http', 'ws', 1)}/cubes/sales/stream"
        with connect(url, proxy=None) as client:
            client.send(json.dumps({"type": "register", "id": "x" * 1000, "query": {"measures": ["n"]}}))
            assert "server.streams.max-message-size" in json.loads(client.recv(60))["problem"]["detail"]


@pytest.mark.parametrize(("size", "checks"), [(1, 3), (2, 2)])
def test_only_so_many_verified_passwords_are_cached(size: int, checks: int, monkeypatch: pytest.MonkeyPatch) -> None:
    checked = []
    monkeypatch.setattr(PlainPassword, "matches", lambda _, password: checked.append(password) or True)
    users = {name: {"password": name * 5, "roles": ["reader"]} for name in ("ana", "bob")}
    runner = CUBE.auto(SecurityAutoConfiguration).properties({"security": {"users": users, "cache-size": size}})
    with runner.run() as context, Client(context) as client:
        for name in ("ana", "bob", "ana"):
            client.get("/cubes", auth=(name, name * 5)).raise_for_status()
    assert len(checked) == checks
