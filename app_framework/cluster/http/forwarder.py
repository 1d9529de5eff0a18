"""Forwarding of requests for document databases to the nodes that have them, over HTTP.

The response is streamed while it arrives. Credentials are passed on, and the other node checks them again. A write is
sent to a second node only if it is repeatable, or the first one has certainly not received it.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.datastructures import MutableHeaders
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Message

from app_framework._internal.concurrency.late_imports import HTTP_CLIENT, import_in_thread
from app_framework._internal.features import ClusterFeatures, Feature
from app_framework.cluster.state.view import DIVERGED
from app_framework.errors import ServiceUnavailableError
from app_framework.security.access_rules import ONLY_READ_BY_POST
from app_framework.security.node_certificate import NodeCertificate
from app_framework.security.tls import TlsFiles
from app_framework.web.scope_keys import REQUEST_CONTEXT
from app_framework.web.serving.disconnect import while_connected
from app_framework.web.serving.guard import PREFIX_HEADER, SAFE_METHODS
from app_framework.web.serving.request_context import RequestContext
from app_framework.web.serving.request_log import route_template

if TYPE_CHECKING:
    import httpx

    from app_framework.cluster.service import ClusterService
    from app_framework.cluster.state.view import NodeDocument

FORWARDED_BY = "x-forwarded-by"
"""The header with the node that forwarded a request. The next node serves or refuses it, so no request circles."""

CONNECT_S = 2.0
FAILOVER_TIMEOUT_S = 5.0
"""The time in which a node must begin to respond to a read while another one could serve it."""
WRITE_S = 20.0
"""The time in which a node must respond to a write that names no time or number of copies. Other requests have as much
time as the client's."""
CHECK_S = 0.25
"""The interval at which a waiting request checks whether its node is still active."""
SILENCE_S = 60.0
"""The longest pause within a response. Streams of changes send something more often."""
BUFFERED_BYTES_MAX = 1 << 20
"""The largest body that is buffered for a second node. A larger one is sent while it arrives."""

BATCH_ROUTE = "/databases/{database}/subscriptions/{name}/batch"
"""The route on which a worker waits for documents."""

_FOR_ONE_CONNECTION = frozenset(
    {"connection", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade", "expect"}
)
_NOT_SENT = _FOR_ONE_CONNECTION | {"host", "content-length", "origin", "referer", "cookie", "x-request-id"}
"""Headers of the client that are not passed on. This node has already checked the origin."""
_NOT_RETURNED = _FOR_ONE_CONNECTION | {
    "date",
    "server",
    "x-request-id",
    "x-content-type-options",
    "x-database-revision",
}
"""Headers of the response that this node writes itself."""


@dataclass(eq=False)
class NodeUnavailableError(ServiceUnavailableError):
    """Raised when a node does not respond to a forwarded request."""

    code = "UNAVAILABLE"
    reason: str
    may_try_another: bool  # whether the whole body can be sent again, without the risk of a second execution

    def __str__(self) -> str:
        return self.reason


@dataclass(frozen=True, slots=True)
class OutgoingRequest:
    """A request that may be sent to several nodes."""

    request: Request  # the request of the client
    beginning: bytes  # the received part of its body
    is_complete: bool  # whether that is the whole body
    is_repeatable: bool = False  # whether it is a write that counts once, however many nodes receive it

    @property
    def is_safe(self) -> bool:
        """Whether the request changes nothing, so that it can be sent twice."""
        below = route_template(self.request.scope).removeprefix("/databases/{database}/")
        return self.request.method in SAFE_METHODS or (self.request.method == "POST" and below in ONLY_READ_BY_POST)

    @property
    def failover_timeout_s(self) -> float | None:
        """The time in which a node must begin to respond while another one could do it; None without a limit."""
        if self.is_safe:
            return FAILOVER_TIMEOUT_S
        waits = any(name in self.request.headers for name in ("x-wait-replicas", "x-wait-timeout"))
        waits = waits or route_template(self.request.scope) == BATCH_ROUTE
        return WRITE_S if self.is_complete and not waits else None

    def as_repeatable(self, headers: Mapping[str, str]) -> OutgoingRequest:
        """Return the request with the headers by which nodes recognise a write that they have executed."""
        scope = self.request.scope
        MutableHeaders(scope=scope).update(headers)
        return OutgoingRequest(Request(scope, self.request.receive), self.beginning, self.is_complete, True)

    def replay(self) -> Request:
        """Return the request with its whole body, for a handler of this node."""
        messages: list[Message] = [{"type": "http.request", "body": self.beginning, "more_body": not self.is_complete}]

        async def receive() -> Message:
            return messages.pop() if messages else await self.request.receive()

        return Request(self.request.scope, receive)


@dataclass(eq=False, repr=False)
class DatabaseForwarder:
    """Sends requests to other nodes. It belongs to the event loop of the web server."""

    find: Callable[[], ClusterService]  # returns the membership service, which knows the URL of each node
    tls: TlsFiles  # the files for nodes whose web server speaks HTTPS
    certificate: NodeCertificate | None = None  # that of this node for all others; None if nodes send data in plain
    _clients: dict[object, httpx.AsyncClient] = field(default_factory=dict, init=False)

    def nodes(self) -> Mapping[str, NodeDocument]:
        """Return the members of the cluster by name."""
        return {node.id: node for node in self.find().view().nodes}

    def lacks(self, node: str, feature: Feature) -> bool:
        """Return whether a node is known to lack a feature. Its responses would say that there is no such data."""
        cluster = self.find()
        return isinstance(cluster, ClusterFeatures) and node in cluster.lacking(feature)

    def node_named(self, text: str) -> str:
        """Return the name of a node that is given by name, tag or URL. Other texts are returned unchanged."""
        for node in self.find().view().nodes:
            if text.rstrip("/") in (node.id, node.tag, node.url):
                return node.id
        return text

    async def read(self, request: Request, bytes_max: int = BUFFERED_BYTES_MAX) -> OutgoingRequest:
        """Read the beginning of a request's body, to be able to send it more than once."""
        context: RequestContext = request.scope[REQUEST_CONTEXT]
        received = bytearray()
        while len(received) <= bytes_max:
            message = await request.receive()
            if message["type"] == "http.disconnect":  # a part of a batch must not count as the whole
                raise ClientDisconnect
            received += message.get("body", b"")
            if not message.get("more_body", False):
                return OutgoingRequest(request, bytes(received), is_complete=True)
            context.extend()
        return OutgoingRequest(request, bytes(received), is_complete=False)

    async def send(self, outgoing: OutgoingRequest, url: str, *, is_last: bool, has_fallback: bool = False) -> Response:
        """Send a request to the node at a URL, and return its response, which is read while it is sent on.

        Args:
            outgoing: the request.
            url: the URL of the node.
            is_last: whether no other node could respond instead, so that this one gets more time.
            has_fallback: whether a further member, such as this node, could serve the request if that one cannot.

        Raises:
            NodeUnavailableError: the node does not respond, or this one has another history than the majority.
        """
        await import_in_thread(*HTTP_CLIENT)
        import httpx

        # Otherwise, a client would get the values of both histories from one address.
        if (divergence := self.find().view().reason).startswith(DIVERGED):
            raise NodeUnavailableError(f"this node forwards nothing, because {divergence}", may_try_another=True)
        request = outgoing.request
        may_repeat = outgoing.is_safe or outgoing.is_repeatable
        failover_timeout_s = None if outgoing.is_safe and is_last else outgoing.failover_timeout_s
        body = _ForwardedBody(outgoing)
        address, client = self._client(url)
        sent = client.build_request(
            request.method,
            httpx.URL(address).copy_with(raw_path=_target(request)),
            headers=self._headers(outgoing),
            content=outgoing.beginning if outgoing.is_complete else body,
        )
        try:
            async with asyncio.timeout(failover_timeout_s):
                sending = client.send(sent, stream=True)
                if not is_last:
                    sending = self._cancel_when_inactive(url, sending)
                # A node that was paused must not find the request of a client that has left.
                response = await (while_connected(request, sending) if outgoing.is_complete else sending)
        except (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout) as error:
            _, is_refused, why = str(error).partition("certificate verify failed: ")
            reason = "nothing responds there"
            if is_refused:
                reason = f"this node refuses its certificate: {why.partition(' (_ssl')[0]}"
            raise NodeUnavailableError(reason, may_try_another=not body.is_begun) from None
        except (TimeoutError, httpx.TransportError) as error:
            is_late = isinstance(error, TimeoutError | httpx.TimeoutException)
            reason = "it does not respond in time" if is_late else "it closed the connection"
            if not outgoing.is_safe:
                reason += "; the change may be stored there"
            raise NodeUnavailableError(reason, may_try_another=may_repeat and not body.is_begun) from None
        if response.status_code == 421 and outgoing.is_complete:
            await response.aclose()
            raise NodeUnavailableError("it does not have the database yet, or not any more", may_try_another=True)
        # This node has accepted the credentials, which the other one may not know.
        is_refused_there = response.status_code == 401 or (response.status_code == 503 and may_repeat)
        if is_refused_there and has_fallback and outgoing.is_complete:
            await response.aclose()
            raise NodeUnavailableError(f"it responds with status {response.status_code}", may_try_another=True)
        return _stream_response(response)

    async def _cancel_when_inactive(self, url: str, sending: Awaitable[httpx.Response]) -> httpx.Response:
        """Return the response of a node. A frozen one keeps its connections open, so only its heartbeats show it.

        Raises:
            TimeoutError: the node is inactive.
        """
        task = asyncio.ensure_future(sending)
        try:
            while not (await asyncio.wait([task], timeout=CHECK_S))[0]:
                if not any(node.url == url and node.status == "ACTIVE" for node in self.nodes().values()):
                    raise TimeoutError
            return task.result()
        finally:
            task.cancel()

    def _headers(self, outgoing: OutgoingRequest) -> list[tuple[str, str]]:
        request = outgoing.request
        context: RequestContext = request.scope[REQUEST_CONTEXT]
        headers = [
            (name, value)
            for name, value in request.headers.items()
            if name not in _NOT_SENT and not name.startswith("x-forwarded-")
        ]
        if not outgoing.is_complete and (length := request.headers.get("content-length")):
            headers.append(("content-length", length))
        if "accept-encoding" not in request.headers:
            headers.append(("accept-encoding", "identity"))
        cookies = request.headers.get("cookie", "").encode("latin-1")
        if context.sessions is not None and (session := context.sessions.authorization_of(cookies)):
            headers.append(("authorization", session.decode("latin-1")))  # the other cookies stay here
        if prefix := request.scope.get("root_path"):
            headers.append((PREFIX_HEADER, prefix))
        return [*headers, ("x-request-id", context.request_id.decode()), (FORWARDED_BY, self.find().view().node_id)]

    def _client(self, url: str) -> tuple[str, httpx.AsyncClient]:
        """Return the address for a node's URL, and its client. One with certificates is new when their files change."""
        import httpx

        is_secure = url.startswith("https:")
        tls = self.tls
        if not is_secure and self.certificate is not None:
            is_secure = True
            url, tls = self.certificate.client_of(url)
        key = (tls.section, tls.state()) if is_secure else None
        if key not in self._clients:
            self._clients[key] = httpx.AsyncClient(
                verify=tls.client_context() if is_secure else False,
                trust_env=False,
                timeout=httpx.Timeout(SILENCE_S, connect=CONNECT_S, read=None),  # `send` and `_pieces` limit it
                limits=httpx.Limits(max_connections=None, max_keepalive_connections=32, keepalive_expiry=5.0),
            )
        return url, self._clients[key]

    async def close(self) -> None:
        """Close all connections."""
        for client in self._clients.values():
            await client.aclose()
        self._clients.clear()

    def __repr__(self) -> str:
        return "<DatabaseForwarder>"


def may_forward(request: Request) -> bool:
    """Return whether another node may serve a request. A client forbids it with ``X-No-Forward: 1``."""
    return request.headers.get("x-no-forward", "0").strip().lower() in ("", "0", "false")


class _ForwardedBody:
    """A body that is sent while it arrives, and records whether that has begun."""

    def __init__(self, outgoing: OutgoingRequest) -> None:
        self._outgoing = outgoing
        self.is_begun = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        import httpx

        context: RequestContext = self._outgoing.request.scope[REQUEST_CONTEXT]
        self.is_begun = True
        yield self._outgoing.beginning
        is_complete = self._outgoing.is_complete
        while not is_complete:
            message = await self._outgoing.request.receive()
            if message["type"] == "http.disconnect":
                raise httpx.WriteError("the client disconnected")
            context.extend()
            yield message.get("body", b"")
            is_complete = not message.get("more_body", False)


def _target(request: Request) -> bytes:
    """Return path and query as the client sent them."""
    path: bytes = request.scope.get("raw_path") or quote(request.scope["path"]).encode()
    path = path.removeprefix(request.scope.get("root_path", "").encode())
    query: bytes = request.scope.get("query_string", b"")
    return b"?".join(chain((path,), (query,) if query else ()))


def _stream_response(upstream: httpx.Response) -> Response:
    response = StreamingResponse(_pieces(upstream), upstream.status_code)
    response.raw_headers = [
        (name.lower(), value)
        for name, value in upstream.headers.raw
        if name.lower().decode("latin-1") not in _NOT_RETURNED and not name.lower().startswith(b"access-control-")
    ]
    return response


async def _pieces(upstream: httpx.Response) -> AsyncIterator[bytes]:
    """Yield the body of a response as it arrives.

    Raises:
        NodeUnavailableError: the node stopped in the middle.
    """
    import httpx

    pieces = upstream.aiter_raw()
    try:
        while True:
            async with asyncio.timeout(SILENCE_S):
                piece = await anext(pieces, None)
            if piece is None:
                return
            yield piece
    except TimeoutError, httpx.TransportError:
        raise NodeUnavailableError("the other node stopped within its answer", may_try_another=False) from None
    finally:
        with suppress(httpx.TransportError):
            await upstream.aclose()
