"""HTTP without sockets: requests of the test and of nodes go straight to the ASGI application of a simulated node."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, MutableMapping
from contextlib import ExitStack
from typing import Any, Protocol
from unittest import mock

import httpx

from app_framework.messaging.memory import MemoryNetwork, router_of
from app_framework.testing.clusters.timeline import ClusterTimeline, node_of_caller
from app_framework.testing.simulation.machine import SimulatedMachine

_logger = logging.getLogger(__name__)

CLIENT_LATENCY_S = 0.001
"""The time between the test and any node. A client that retries without backoff needs a clock that advances."""
RESEND_S = 0.2
"""The time after which TCP sends a lost packet again."""
PARTS_MAX = 16
"""The number of unread parts of a response at which the application has to wait."""


class HttpHost(Protocol):
    """A node that requests can be sent to."""

    name: str

    def accept(self, request: httpx.Request, body: bytes) -> SimulatedConnection:
        """Begin to handle a request, or raise `httpx.ConnectError`."""


class SimulatedHttp:
    """Sends the requests of httpx clients to the nodes whose hosts they name. Other hosts are real.

    Requests between nodes are subject to the faults of the network. The test reaches every node that runs.
    """

    def __init__(
        self,
        exits: ExitStack,
        machine: SimulatedMachine,
        network: MemoryNetwork,
        timeline: ClusterTimeline,
        hosts: Mapping[str, HttpHost],
    ) -> None:
        self.machine = machine
        self._router = router_of(network)
        self.timeline = timeline
        self._hosts = hosts
        really_send = httpx.HTTPTransport.handle_request
        really_await = httpx.AsyncHTTPTransport.handle_async_request

        def send(transport: httpx.HTTPTransport, request: httpx.Request) -> httpx.Response:
            return self.send(request) if request.url.host in hosts else really_send(transport, request)

        async def send_later(transport: httpx.AsyncHTTPTransport, request: httpx.Request) -> httpx.Response:
            if request.url.host not in hosts:
                return await really_await(transport, request)
            if asyncio.get_running_loop() is not machine.loop:
                raise RuntimeError("simulated nodes cannot be called from another event loop; use `node.run(…)`")
            return await self._exchange(request, await request.aread())

        exits.enter_context(mock.patch.object(httpx.HTTPTransport, "handle_request", send))
        exits.enter_context(mock.patch.object(httpx.AsyncHTTPTransport, "handle_async_request", send_later))

    def send(self, request: httpx.Request) -> httpx.Response:
        """Send a request, and wait for the beginning of its response."""
        if request.url.host not in self._hosts:
            raise httpx.ConnectError(f"{request.url.host} is not a node of the simulated cluster")
        with self.machine.awaiting_outside():
            return self.machine.wait(self._exchange(request, request.read()))

    async def _exchange(self, request: httpx.Request, body: bytes) -> httpx.Response:
        sender = node_of_caller()
        target = self._hosts[request.url.host]
        name = f"{request.method} {request.url.raw_path.decode()} to {target.name}"
        self.timeline.record(f"{sender} {name}", body)
        timeouts = request.extensions.get("timeout", {})
        try:
            await self.cross(sender, target.name, timeouts.get("connect"), httpx.ConnectError, httpx.ConnectTimeout)
            connection = target.accept(request, body)
            stream = _ResponseStream(self, connection, sender, target.name, timeouts.get("read"))
            try:
                head = await stream.receive()
            except BaseException:
                connection.close()
                raise
        except httpx.TransportError as error:
            if not sender and not isinstance(error, httpx.ConnectError):  # the timeline shows which nodes are down
                self.timeline.warn(f"{name}: {type(error).__name__}")
            raise
        if not sender and head["status"] >= httpx.codes.INTERNAL_SERVER_ERROR:
            self.timeline.warn(f"{name}: {head['status']}")
        return httpx.Response(head["status"], headers=list(head.get("headers", ())), stream=stream)

    async def cross(
        self,
        sender: str,
        receiver: str,
        timeout_s: float | None,
        refused: type[httpx.TransportError],
        late: type[httpx.TransportError],
    ) -> None:
        """Wait as long as a packet takes."""
        if not (sender and receiver):
            await asyncio.sleep(CLIENT_LATENCY_S)
            return
        try:
            async with asyncio.timeout(timeout_s):
                while (passage := self._router.find_passage(sender, receiver)) == "blocked":  # noqa: ASYNC110 (as TCP)
                    await asyncio.sleep(RESEND_S)
                await asyncio.sleep(self._router.draw_delay_s(sender, receiver))
        except TimeoutError:
            raise late("timed out") from None
        if passage == "refused":
            raise refused(f"there is no route from {sender} to {receiver}")


class _ResponseStream(httpx.SyncByteStream, httpx.AsyncByteStream):
    """The client's end of a connection."""

    def __init__(
        self, http: SimulatedHttp, connection: SimulatedConnection, client: str, server: str, timeout_s: float | None
    ) -> None:
        self._http = http
        self._connection = connection
        self._ends = server, client
        self._timeout_s = timeout_s
        self._arrived: deque[Mapping[str, Any]] = deque()

    async def receive(self) -> Mapping[str, Any]:
        """Return the next ASGI message of the server."""
        if not self._arrived:
            try:
                async with asyncio.timeout(self._timeout_s):
                    await self._connection.wait_for_parts()
                    await self._http.cross(*self._ends, None, httpx.ReadError, httpx.ReadTimeout)
            except TimeoutError:
                raise httpx.ReadTimeout("timed out") from None
            self._arrived = self._connection.take_parts()
            for message in self._arrived:
                self._http.timeline.record(f"{self._ends} {message.get('status')}", message.get("body", b""))
        return self._arrived.popleft()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while True:
            yield (part := await self.receive()).get("body", b"")
            if not part.get("more_body"):
                return

    def __iter__(self) -> Iterator[bytes]:
        while True:
            part = self._arrived.popleft() if self._arrived else self._http.machine.wait(self.receive())
            yield part.get("body", b"")
            if not part.get("more_body"):
                return

    def close(self) -> None:
        self._connection.close()

    async def aclose(self) -> None:
        self._connection.close()


class SimulatedConnection:
    """One request to a server. As with uvicorn, the client has its response before background tasks have run."""

    def __init__(self, request: httpx.Request, body: bytes) -> None:
        self._request = request
        self._body: bytes | None = body
        self._parts: deque[Mapping[str, Any]] = deque()
        self._sent = asyncio.Event()
        self._taken = asyncio.Event()
        self._ended = asyncio.Event()
        self._has_begun = self._is_broken = False

    async def serve(self, app: Callable[..., Any]) -> None:
        """Let an application handle the request."""
        url = self._request.url
        scope = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": "1.1",
            "method": self._request.method,
            "scheme": "http",
            "path": url.path,
            "raw_path": url.raw_path.partition(b"?")[0],
            "query_string": url.query,
            "root_path": "",
            "headers": [(name.lower(), value) for name, value in self._request.headers.raw],
            "client": ("127.0.0.1", 50_000),
            "server": ("127.0.0.1", url.port),
            "state": {},
        }
        try:
            await app(scope, self._receive, self._send)
        except Exception:
            _logger.exception("%s %s failed", self._request.method, url.path)
        if not self._has_begun:
            await self._send({"type": "http.response.start", "status": 500})
            await self._send({"type": "http.response.body", "body": b"Internal Server Error"})
        if not self._ended.is_set():
            self.reset()

    async def wait_for_parts(self) -> None:
        """Wait until the server has sent something, or has broken the connection."""
        await self._sent.wait()

    def take_parts(self) -> deque[Mapping[str, Any]]:
        """Return the messages that the client has not read.

        Raises:
            httpx.ReadError: if no more will come.
        """
        parts, self._parts = self._parts, deque()
        if not parts:
            raise httpx.ReadError("the server has closed the connection")
        if not self._is_broken:
            self._sent.clear()
        self._taken.set()
        return parts

    def reset(self) -> None:
        """Break the connection from the server's side."""
        self._is_broken = True
        self._sent.set()

    def close(self) -> None:
        """End the connection from the client's side."""
        self._ended.set()
        self._taken.set()

    async def _receive(self) -> dict[str, Any]:
        if self._body is not None:
            body, self._body = self._body, None
            return {"type": "http.request", "body": body, "more_body": False}
        await self._ended.wait()
        return {"type": "http.disconnect"}

    async def _send(self, message: MutableMapping[str, Any]) -> None:
        while len(self._parts) >= PARTS_MAX and not self._ended.is_set():
            self._taken.clear()
            await self._taken.wait()
        self._has_begun = True
        if self._ended.is_set() or self._is_broken:
            return
        if message["type"] == "http.response.body":
            message = {**message, "body": b"" if self._request.method == "HEAD" else bytes(message.get("body", b""))}
            if not message.get("more_body"):
                self._ended.set()
        self._parts.append(message)
        self._sent.set()
