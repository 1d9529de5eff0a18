"""A client that knows all nodes of a cluster and continues with another node when one fails."""

from __future__ import annotations

import asyncio
import json
import os
import ssl
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from html import escape
from pathlib import Path
from typing import Any, Self, TypeAlias
from weakref import finalize

import httpx

from app_framework._internal.system.authorities import LazyWebContext
from app_framework._internal.text.json_values import exact_number
from app_framework.client.access.cubes import ARROW, choose_media_type
from app_framework.client.access.http_cubes import HttpCubeAccess
from app_framework.client.access.http_tables import HttpTableAccess
from app_framework.client.address import Address, authorization_of, header_of
from app_framework.client.answer import Rows
from app_framework.client.background_loop import BACKGROUND, in_thread, iterate
from app_framework.client.cluster import Cluster
from app_framework.client.cubes import Cubes
from app_framework.client.errors import ProblemError, problem_error
from app_framework.client.failover import (
    NOT_A_NODE,
    Attempt,
    FailoverClient,
    NodeFailedError,
    Request,
    Settings,
    error_of,
    failure_of,
)
from app_framework.client.query_document import plain
from app_framework.client.saved_login import saved_token
from app_framework.client.tables import Tables
from app_framework.client.tasks import Tasks
from app_framework.client.text import missing_text
from app_framework.client.topology import TopologyCache

TIMEOUT_S = 30.0
STREAM_SILENCE_S = 60.0
"""Seconds without any byte after which a stream counts as interrupted."""

Authorities: TypeAlias = "str | Path | ssl.SSLContext | None"


def connect(
    url: str = "http://127.0.0.1:8080",
    *,
    auth: tuple[str, str] | None = None,
    token: str | Callable[[], str] | None = None,
    timeout_s: float = TIMEOUT_S,
    failover: bool = True,
    cache: TopologyCache | None = None,
    ca: Authorities = None,
) -> Client:
    """Connect to a node, and to the cluster behind it.

    Args:
        url: the URL of any node, or ``host:port``; by default a node on this machine. If it is unreachable, nodes that
            were stored in an earlier run are tried.
        auth: user and password.
        token: a bearer token, instead of `auth`; or a function that returns a valid one. It is called for each request,
            so it should keep a token until this ends. Without both, the login of `af login` is used.
        timeout_s: the time limit for one call, including all attempts.
        failover: whether to continue with another node when one fails. A viewer never learns of other nodes.
        cache: stores the known clusters; by default in the user's cache folder.
        ca: a file with the certificates of the authorities that sign those of the nodes, for ``https``; or an
            `ssl.SSLContext`, which can also have a certificate of the client. By default, the public authorities
            and those of the operating system.

    Raises:
        AddressError: if the URL is invalid.
        OSError: if the file of `ca` cannot be read; `ssl.SSLError` if it has no certificate.
        UnreachableError: if no node responds.
        ProblemError: if the node refuses the request, for example with ``UNAUTHENTICATED``.
    """
    client = Client(url, auth=auth, token=token, timeout_s=timeout_s, failover=failover, cache=cache, ca=ca)
    try:
        client.read_cluster()
    except BaseException as error:
        client.close()
        if isinstance(error, ProblemError) and error.facts.get("closed_to_viewers"):
            return Client(url, auth=auth, token=token, timeout_s=timeout_s, failover=False, cache=cache, ca=ca)
        raise
    return client


class Client:
    """Sends requests to the nodes of one cluster.

    Several threads may use it. Close it after use, or use it as a context manager.

    Args:
        url: the URL of any node.
        auth: user and password.
        token: a bearer token, or a function that returns one, as for `connect`.
        timeout_s: the time limit for one call.
        failover: whether to continue with another node when one fails.
        cache: stores the known clusters.
        transport: replaces the network in tests.
        ca: the authorities for ``https``, as for `connect`.

    Attributes:
        tls: the context for encrypted connections; None for the default.
        timeout_s: the time limit for one call.
        cluster: the members of the cluster.
        cubes: the cubes by name.
        tables: the keyed tables by name.
        tasks: the tasks of document databases, by the name of the database.
    """

    def __init__(
        self,
        url: str,
        *,
        auth: tuple[str, str] | None = None,
        token: str | Callable[[], str] | None = None,
        timeout_s: float = TIMEOUT_S,
        failover: bool = True,
        cache: TopologyCache | None = None,
        transport: httpx.BaseTransport | None = None,
        ca: Authorities = None,
    ) -> None:
        address = Address.of(url)
        if auth is None and address.user is not None:
            auth = address.user, address.password or ""
        if auth is not None and token is not None:
            raise ValueError("pass either auth or token, not both")
        if auth is None and token is None:
            token = saved_token(address.url)
        self.tls = ca if ca is None or isinstance(ca, ssl.SSLContext) else ssl.create_default_context(cafile=ca)
        self.timeout_s = timeout_s
        self._settings = Settings(
            (address.url,),
            cache or TopologyCache.of_user(),
            authorization=authorization_of(auth, token),
            timeout_s=timeout_s,
            failover=failover,
            verify=self.tls or LazyWebContext(),
            transport=None if transport is None else _ThreadTransport(transport),
        )
        self._transport = transport
        self._opened: tuple[httpx.Client, FailoverClient] | None = None
        self._pid = 0
        self.cluster = Cluster(self)
        self.cube_access = HttpCubeAccess(self).with_mode(is_blocking=True)
        self.cubes = Cubes(self)
        self.tables = Tables(HttpTableAccess(self))
        self.tasks = Tasks(self)

    @property
    def authorization(self) -> str | None:
        """The header with the credentials; None without credentials."""
        return header_of(self._settings.authorization)

    @property
    def url(self) -> str:
        """The URL of the node that gets the next request."""
        return self.failover.urls[0]

    @property
    def given_url(self) -> str:
        """The URL that the client was created with."""
        return self._settings.urls[0]

    @property
    def nodes(self) -> tuple[str, ...]:
        """The URLs of all nodes that may get requests, in this order."""
        return self.failover.urls

    def sql(
        self,
        statement: str,
        parameters: Sequence[object] = (),
        *,
        lenient: bool = False,
        time_zone: str | None = None,
        partial: bool = False,
    ) -> Rows:
        """Return the answer to a `SELECT` over cubes, with the same data frames as the answer to a query.

        Args:
            statement: the statement. Cubes are tables: ``SELECT origin, MEASURE(flights) FROM nyc GROUP BY origin``.
            parameters: the values of ``$1``, ``$2`` and so on.
            lenient: whether ``sum``, ``count``, ``avg``, ``min`` and ``max`` return any measure as it is.
            time_zone: the time zone for moments; by default UTC.
            partial: whether an answer that lacks rows gets a warning, instead of being refused.

        Raises:
            ProblemError: if the statement is wrong.
        """
        query = {"sql": statement, "parameters": list(parameters), "lenient": lenient}
        query |= {} if time_zone is None else {"time-zone": time_zone}
        query |= {"partial": True} if partial else {}
        return Rows.of_response(self.post("/sql", query, replaces=True, accept=choose_media_type()))

    def get_federated_nodes(self) -> list[dict[str, Any]]:
        """Return the membership documents: ``_id``, ``url``, ``role``, ``status``, ``tag``, ``type``, ``epoch``."""
        nodes: list[dict[str, Any]] = self.cluster.status()["nodes"]
        return nodes

    def read_cluster(self) -> dict[str, Any]:
        """Return the body of `GET /api/cluster`, and remember the nodes in it."""
        view: dict[str, Any] = _json(BACKGROUND.run(self.failover.read_topology(self.timeout_s)))
        return view

    def get_json(self, path: str, *, here: bool = False, timeout_s: float | None = None, first: str = "") -> Any:
        """Return the parsed response to a GET request. `post` describes the parameters."""
        return _json(self._request("GET", path, None, replaces=True, here=here, timeout_s=timeout_s, first=first))

    def post_json(
        self,
        path: str,
        body: object,
        *,
        replaces: bool = False,
        here: bool = False,
        headers: Mapping[str, str] | None = None,
        first: str = "",
    ) -> Any:
        """Return the parsed response to a POST request. `post` describes the parameters.

        Args:
            path: the path on the node.
            body: the body. Bytes are sent as they are.
            replaces: whether the request may be sent again if it may have arrived.
            here: whether the request must not go to another node.
            headers: further headers.
            first: the URL of the node that gets the request first, if the cluster has it.
        """
        content = _content(body)
        return _json(self._request("POST", path, content, replaces=replaces, here=here, headers=headers, first=first))

    def post(
        self,
        path: str,
        body: object,
        *,
        replaces: bool = False,
        accept: str | None = None,
        timeout_s: float | None = None,
        here: bool = False,
    ) -> bytes:
        """Return the response to a POST request.

        Args:
            path: the path on the node.
            body: the body, which is sent as JSON with dates, times and decimals as texts.
            replaces: whether the request may be sent again if it may have arrived.
            accept: the wanted media type, if the node offers several.
            timeout_s: the time limit for this call, if it differs from that of the client.
            here: whether the request concerns only the node that the client was created with, and must not go to
                another.

        Raises:
            ProblemError: if the node refuses the request.
            UnreachableError: if no node responds.
            AnswerLostError: if the request was sent and no response arrived.
        """
        headers = {"Accept": accept} if accept is not None else {}
        return self._request(
            "POST", path, _content(body), replaces=replaces, headers=headers, timeout_s=timeout_s, here=here
        ).content

    def send(
        self,
        method: str,
        path: str,
        text: str | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        replaces: bool = False,
    ) -> str:
        """Return the response to any request as text. `post` describes the errors.

        Args:
            method: the HTTP method.
            path: the path on the node.
            text: the body, as JSON.
            headers: further headers.
            replaces: whether the request may be sent again if it may have arrived. A GET always may.
        """
        body = None if text is None else text.encode()
        return self._request(method, path, body, replaces=replaces or method == "GET", headers=headers).text

    @contextmanager
    def stream(self, method: str, path: str, content: bytes | Iterable[bytes] = b"") -> Iterator[Iterator[bytes]]:
        """Send a request of any length to the present node only, and return its response while it arrives.

        Args:
            method: the HTTP method.
            path: the path on the node.
            content: the body.

        Raises:
            ProblemError: if the node refuses the request.
            UnreachableError: if the node does not respond.
            AnswerLostError: if the connection ends early.
        """
        body = content if isinstance(content, bytes) else in_thread(content)
        request = Request(method, path, body, only=self.url)

        async def received() -> AsyncIterator[bytes]:
            async with self.failover.stream(request, STREAM_SILENCE_S) as response:
                yield b""
                async for part in response.aiter_bytes():
                    yield part

        parts = iterate(BACKGROUND.run, received)
        try:
            next(parts)  # the node has accepted the request
            yield parts
        finally:
            parts.close()

    def avoids(self, url: str) -> bool:
        """Return whether a node did not respond a moment ago, so that other nodes get requests before it."""
        return self.failover.has_failed(url)

    def forget_topology(self) -> None:
        """Read the members of the cluster again before the next request."""
        self.failover.forget_topology()

    def close(self) -> None:
        """Close the connections."""
        if self._opened is not None and self._pid == os.getpid():
            http, nodes = self._opened
            http.close()
            BACKGROUND.run(nodes.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        """Return the nodes and cubes, for an interactive shell."""
        return f"{self._title()}\n\n{self.cubes!r}"

    def _repr_html_(self) -> str:
        """Return the nodes, and the cubes as a tree, for a notebook. All texts are escaped."""
        return f"<p>{escape(self._title())}</p>{self.cubes._repr_html_()}"

    @property
    def _connections(self) -> tuple[httpx.Client, FailoverClient]:
        """The connections of this thread and of the event loop. A forked process does not use those of its parent."""
        if self._opened is None or self._pid != os.getpid():
            settings = self._settings
            http = httpx.Client(
                auth=settings.authorize, transport=self._transport, verify=settings.verify, trust_env=False
            )
            self._opened, self._pid = (http, FailoverClient(settings)), os.getpid()
            finalize(self, _abandon, self._opened[1], BACKGROUND.loop, self._pid).atexit = False
        return self._opened

    @property
    def failover(self) -> FailoverClient:
        """The connections of the event loop, which go on with another node if one fails."""
        return self._connections[1]

    def _title(self) -> str:
        first, *others = self.nodes
        known = self.failover.known
        cluster = f" of cluster {known.name!r}" if known is not None and known.name else ""
        return f"Node {first}{cluster}" + (f", with {', '.join(others)}" if others else "")

    def query(self, path: str, query: object, accept: str | None, timeout_s: float) -> tuple[bytes, str]:
        """Return the response to a query, and which data it lacks if its format cannot say so."""
        headers = {"Accept": accept} if accept is not None else {}
        # A query changes nothing, so another node may get it again.
        response = self._request("POST", path, _content(query), replaces=True, headers=headers, timeout_s=timeout_s)
        names = ("x-missing", "x-notices", "x-hints")
        missing, notices, hints = (json.loads(response.headers.get(name, "[]")) for name in names)
        if accept == ARROW:  # its metadata has them
            hints = []
        return response.content, " ".join([*([missing_text(missing)] if missing else []), *notices, *hints])

    def _request(
        self,
        method: str,
        path: str,
        body: bytes | None,
        *,
        replaces: bool,
        timeout_s: float | None = None,
        here: bool = False,
        headers: Mapping[str, str] | None = None,
        first: str = "",
    ) -> httpx.Response:
        kind = {"Content-Type": "application/json"} if body is not None else {}
        only = self.given_url if here else ""
        request = Request(method, path, body, {**kind, **(headers or {})}, replaces, first=first, only=only)
        limit_s = self.timeout_s if timeout_s is None else timeout_s
        response = self.send_in_thread(request, limit_s)
        if not response.is_success:
            raise error_of(response)
        return response

    def send_in_thread(self, request: Request, timeout_s: float) -> httpx.Response:
        """Send a request in this thread, and continue with other nodes in the event loop only if there is no response.

        A small query takes almost twice as long through the event loop.
        """
        http, nodes = self._connections
        url = nodes.ready_node(request)
        if not url:
            return BACKGROUND.run(nodes.send(request, timeout_s))
        began_s = time.monotonic()
        attempt_s = timeout_s if request.only else timeout_s / len(nodes.urls)
        attempt = Attempt(url, attempt_s)
        timeout = httpx.Timeout(attempt_s, connect=min(attempt_s, nodes.connect_s_max))
        try:
            response = http.request(
                request.method, url + request.path, content=request.body, headers=request.headers, timeout=timeout
            )
            return nodes.delivered(response, attempt)
        except httpx.HTTPError as error:
            failure = failure_of(error, attempt_s, is_silent=False)
        except NodeFailedError as error:
            failure = error
        left_s = timeout_s - (time.monotonic() - began_s)
        return BACKGROUND.run(nodes.send(request, left_s, {url: failure}))


class _ThreadTransport(httpx.AsyncBaseTransport):
    """Uses a transport of ordinary functions, in threads."""

    def __init__(self, transport: httpx.BaseTransport) -> None:
        self._transport = transport

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        await request.aread()
        response = await asyncio.to_thread(self._transport.handle_request, request)
        assert isinstance(response.stream, httpx.SyncByteStream)
        return httpx.Response(
            response.status_code,
            headers=response.headers,
            content=in_thread(response.stream),
            extensions=response.extensions,
        )

    async def aclose(self) -> None:
        await asyncio.to_thread(self._transport.close)


def _abandon(opened: FailoverClient, loop: asyncio.AbstractEventLoop, pid: int) -> None:
    """Close the connections of a client that nobody has closed."""
    if pid == os.getpid():
        asyncio.run_coroutine_threadsafe(opened.close(), loop)


def _content(body: object) -> bytes:
    return body if isinstance(body, bytes) else json.dumps(body, default=plain).encode()


def _json(response: httpx.Response) -> Any:
    """Return the parsed body of a response.

    Raises:
        ProblemError: if it is not JSON, which means that the sender is not a node.
    """
    try:
        return json.loads(response.content, parse_float=exact_number)
    except ValueError:
        detail = f"the answer of {response.url} is not JSON, so this is not the address of a node"
        raise problem_error(str(response.url), response.status_code, {"code": NOT_A_NODE, "detail": detail}) from None
