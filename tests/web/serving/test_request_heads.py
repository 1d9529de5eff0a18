"""The head of a request on a real server: too large, never complete, or none at all."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import httpx
import pytest
from fastapi import APIRouter, WebSocket
from websockets.sync.client import connect

from app_framework.boot import ApplicationContext
from app_framework.testing import ContextRunner

WATCHED_AFTER_S = 30.0
router = APIRouter()


@router.websocket("/echo")
async def echo(websocket: WebSocket) -> None:
    await websocket.accept()
    await websocket.send_text(await websocket.receive_text())


@contextmanager
def running(**limits: str) -> Iterator[ApplicationContext]:
    from app_framework.web.autoconfigure import WebAutoConfiguration

    properties = {"server.port": 0, **{f"server.{name.replace('_', '-')}": limit for name, limit in limits.items()}}
    with ContextRunner(auto=[WebAutoConfiguration]).properties(properties).sources(router).run() as context:
        yield context


@pytest.fixture(scope="module")
def node() -> Iterator[ApplicationContext]:
    with running(max_header_size="8KB") as context:
        yield context


@pytest.fixture(scope="module")
def hasty() -> Iterator[ApplicationContext]:
    """A node that does not wait long for a request."""
    with running(header_timeout="1s") as context:
        yield context


def send(node: ApplicationContext, data: bytes) -> tuple[int, dict[str, Any]]:
    """Send some bytes and nothing more; return status and problem of what comes until the server ends it."""
    address = httpx.URL(node.addresses["http"])
    with socket.create_connection((address.host, address.port or 80), timeout=WATCHED_AFTER_S) as connection:
        connection.sendall(data)
        received = b""
        while piece := connection.recv(65536):
            received += piece
    head, _, body = received.partition(b"\r\n\r\n")
    return (int(head.split()[1]), json.loads(body)) if head else (0, {})


@pytest.mark.slow
@pytest.mark.parametrize(
    "request_head",
    [
        b"GET /actuator HTTP/1.1\r\nHost: localhost\r\nX-Long: " + b"a" * 8_000 + b"\r\n\r\n",
        b"GET /actuator HTTP/1.1\r\nHost: localhost\r\n" + b"X-Many: 1\r\n" * 2_000 + b"\r\n",
        b"GET /" + b"a" * 8_000 + b" HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET /actuator HTTP/1.1\r\nX-Endless: " + b"a" * 1_000_000,
    ],
    ids=["one long header", "many headers", "a long address", "no end"],
)
def test_a_head_that_is_too_large_is_refused(node: ApplicationContext, request_head: bytes) -> None:
    """The response names the setting, and arrives also while the client still sends."""
    status, problem = send(node, request_head)
    assert (status, problem["status"], problem["code"]) == (431, 431, "TOO_LARGE")
    assert problem["detail"] == "the request's headers are larger than 8000 bytes (server.max-header-size)"


def test_a_head_within_the_limit_is_read(node: ApplicationContext) -> None:
    """In one piece or in several, and again on the same connection."""
    with httpx.Client(base_url=node.addresses["http"], timeout=WATCHED_AFTER_S) as client:
        for _ in range(3):
            assert client.get("/actuator", headers={"X-Long": "a" * 7_000}).status_code == 200
        assert client.post("/studio", content=b"a" * 100_000).status_code == 405
        assert client.get("/actuator").status_code == 200


@pytest.mark.slow
def test_a_head_that_never_ends_is_given_up(hasty: ApplicationContext) -> None:
    """A connection that sends nothing is closed without a word, because nothing was asked."""
    status, problem = send(hasty, b"GET /actuator HTTP/1.1\r\nHost: local")
    assert (status, problem["status"], problem["code"]) == (408, 408, "TIMEOUT")
    assert problem["detail"] == "the request's headers were not complete within 1 s (server.header-timeout)"
    assert send(hasty, b"") == (0, {})


@pytest.mark.slow
def test_what_is_no_request_is_refused_as_a_problem(node: ApplicationContext) -> None:
    status, problem = send(node, b"HELLO\r\n\r\n")
    assert (status, problem["code"]) == (400, "INVALID_REQUEST")


@pytest.mark.slow
@pytest.mark.parametrize("hosts", [b"", b"Host: localhost\r\nHost: localhost\r\n", b"Host: a\r\nhOST: b\r\n"])
def test_a_request_has_one_host(node: ApplicationContext, hosts: bytes) -> None:
    """Two could mean one thing to a proxy and another to the node."""
    status, problem = send(node, b"GET /actuator HTTP/1.1\r\n" + hosts + b"\r\n")
    assert (status, problem["code"]) == (400, "INVALID_REQUEST")
    assert "one Host header" in problem["detail"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("request_head", "rest"),
    [
        (b"GET /actuator HTTP/1.1\r\nHost: localhost\r\n\r\n", b"\r\n"),
        (b"POST /actuator HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n", b"{"),
    ],
    ids=["an empty line", "a part of a refused body"],
)
def test_a_connection_is_closed_if_no_request_follows_the_response(
    hasty: ApplicationContext, request_head: bytes, rest: bytes
) -> None:
    """Also if the client sends something that is not a request."""
    address = httpx.URL(hasty.addresses["http"])
    with socket.create_connection((address.host, address.port or 80), timeout=WATCHED_AFTER_S) as connection:
        connection.sendall(request_head)
        assert connection.recv(65536).startswith(b"HTTP/1.1 ")
        connection.sendall(rest)
        while connection.recv(65536):
            pass


@pytest.mark.slow
def test_a_websocket_after_a_request_stays_open(hasty: ApplicationContext) -> None:
    """The time limit for the next request ends with the upgrade of the connection."""
    address = httpx.URL(hasty.addresses["http"])
    with socket.create_connection((address.host, address.port or 80), timeout=WATCHED_AFTER_S) as connection:
        connection.sendall(b"GET /actuator HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert connection.recv(65536).startswith(b"HTTP/1.1 200")
        with connect(f"ws://{address.host}:{address.port}/echo", sock=connection) as websocket:
            time.sleep(2)  # twice the time limit
            websocket.send("hello")
            assert websocket.recv(timeout=WATCHED_AFTER_S) == "hello"
