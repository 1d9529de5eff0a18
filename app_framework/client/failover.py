"""Requests to the nodes of a cluster, which continue with another node when one fails.

A slow node has not failed. While a request takes long, the client probes the node with a short second request, and
fails over only if that gets no response either.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from collections import Counter
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any, Self, TypeAlias

import httpx

from app_framework._internal.backoff import backoff
from app_framework._internal.concurrency.background import BackgroundTasks, loop_time_s
from app_framework._internal.system.authorities import (
    LazyWebContext,
    describe_certificate_error,
    find_certificate_error,
)
from app_framework._internal.text.json_text import parse
from app_framework.client.address import Credentials, header_of, is_same_node, may_follow
from app_framework.client.errors import AnswerLostError, ProblemError, UnreachableError, problem_error
from app_framework.client.node_choice import NodeChoice, ReadBalance, is_for_another_node, may_be_done
from app_framework.client.topology import NodeTopology, TopologyCache

TOPOLOGY_AGE_S_MAX = 60.0
REFRESH_S = 2.0
"""The time that each node has to return the topology again."""
SILENCE_S_MAX = 5.0
"""The longest time between two checks while a request runs."""
HOPS_MAX = 16
"""The maximum number of nodes that get the same request."""
NOT_A_NODE = "NOT_A_NODE"
"""The code of an error if something other than a node listens at the address."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of the connection to a cluster or to one of its databases."""

    urls: tuple[str, ...]  # the URLs of some nodes of the cluster
    cache: TopologyCache  # the known topologies
    database: str = ""  # the name of the database; empty for the cluster
    authorization: Credentials = None
    timeout_s: float = 30.0  # the time limit for a request, including all attempts
    failover: bool = True  # whether nodes that are not in `urls` may get requests
    read_balance: ReadBalance = "preferred"  # how reads are distributed
    retry_writes: bool = True  # whether a change of documents whose response was lost is sent to another node
    verify: ssl.SSLContext | bool = True  # how certificates are checked, see `httpx.AsyncClient`
    transport: httpx.AsyncBaseTransport | None = None  # replaces the network in tests

    def authorize(self, request: httpx.Request) -> httpx.Request:
        """Add the credentials to a request."""
        if (credentials := header_of(self.authorization)) is not None:
            request.headers["Authorization"] = credentials
        return request


@dataclass(frozen=True, slots=True)
class Request:
    """A request that may be sent to several nodes."""

    method: str  # the HTTP method
    path: str  # the path on the node, or below the database
    body: bytes | AsyncIterable[bytes] | None = None
    headers: Mapping[str, str] = field(default_factory=dict)  # further headers
    is_retryable: bool = False  # whether it may be sent again if a node may have executed it
    is_read: bool = False  # whether it changes nothing, so that it may go to any complete node
    key: str = ""  # a text that chooses the first node, so that work is distributed
    first: str = ""  # the URL of the node that gets it first, if the cluster has it
    only: str = ""  # the URL of the only node that may get it


@dataclass(frozen=True, slots=True)
class Attempt:
    """The attempt to send a request to one node."""

    url: str  # the URL of the node
    left_s: float  # the time that is left for the request
    silence_s: float | None = None  # the time that a silent node has for a check; None to wait for the node


class NodeFailedError(Exception):
    """Raised when a node does not respond, or cannot respond now.

    Attributes:
        reason: the cause of the failure, as text for users.
        is_sent: whether the node may have executed the request.
        is_silent: whether the node may only be slow, so that it can be tried again with more time.
        problem: the error that the node has returned; None if there was no response.
    """

    def __init__(
        self, reason: str, *, is_sent: bool = False, is_silent: bool = False, problem: ProblemError | None = None
    ) -> None:
        self.reason = reason
        self.is_sent = is_sent
        self.is_silent = is_silent
        self.problem = problem
        super().__init__(reason)

    @classmethod
    def by(cls, problem: ProblemError, *, is_sent: bool = False) -> Self:
        """Return the failure of a node that has returned an error."""
        return cls(problem.detail, is_sent=is_sent, problem=problem)


Failures: TypeAlias = dict[str, NodeFailedError]
"""The nodes that have not responded to a request, by their URL."""


class FailoverClient:
    """Sends requests to the nodes of a cluster. It belongs to one event loop.

    Args:
        settings: the nodes and the credentials.
    """

    topology_path = "/api/cluster"
    revision_header = "x-cluster-epoch"
    silence_s, check_delay_share = 3.0, 1.0
    """The time that a silent node has for a check, and the share of this time that passes before the first check."""
    connect_s_max = 3.0
    """The longest time to wait for a connection."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.known: NodeTopology | None = None
        cached = settings.cache.find(*settings.urls, database=settings.database) if settings.failover else None
        self._cached = cached or NodeTopology(settings.database, 0, ())
        self._choice = NodeChoice(balance=settings.read_balance).with_nodes(*FailoverClient._order(self, self._cached))
        self._read_at_s = 0.0
        self._is_outdated = False
        self._tasks = BackgroundTasks("a client")
        self._reading = asyncio.Lock()
        # Connect to nodes directly. A proxy from the environment could not reach loopback addresses.
        self._http = httpx.AsyncClient(
            auth=settings.authorize,
            transport=settings.transport,
            verify=LazyWebContext() if settings.verify is True else settings.verify,
            trust_env=False,
            limits=httpx.Limits(max_connections=None, max_keepalive_connections=32),
        )

    @property
    def urls(self) -> tuple[str, ...]:
        """The URLs of all nodes that may get requests, in this order."""
        return self._choice.order()

    def has_failed(self, url: str) -> bool:
        """Return whether a node did not respond, so that other nodes get requests before it."""
        return url in self._choice.failures

    # -- requests ------------------------------------------------------------------------------------------------------

    def ready_node(self, request: Request) -> str:
        """Return the node that gets a request first, or an empty text if something else has to be done before."""
        now_s = time.monotonic()
        is_old = self.known is None or self._is_outdated or now_s - self._read_at_s > TOPOLOGY_AGE_S_MAX
        if (self.settings.failover and is_old) or self._choice.due(now_s=now_s):
            return ""
        return request.only or self._choice.order(first=request.first)[0]

    async def send(
        self, request: Request, timeout_s: float | None = None, failures: Failures | None = None
    ) -> httpx.Response:
        """Send a request to one node after the other, until one responds.

        Args:
            request: the request.
            timeout_s: the time limit, if it differs from the one in the settings.
            failures: the nodes that have failed to respond to this request before. Further ones are added.

        Raises:
            UnreachableError: no node responds.
            AnswerLostError: the request was sent, its response was lost, and it may not be retried.
        """
        await self._know_topology()

        async def ask(attempt: Attempt) -> httpx.Response:
            return self.delivered(await self._watched(request, attempt), attempt)

        return await self.try_nodes(request, ask, timeout_s, failures)

    @asynccontextmanager
    async def stream(self, request: Request, silence_s: float) -> AsyncIterator[httpx.Response]:
        """Send a request, and yield its response while it arrives, with pauses of at most `silence_s`.

        Raises:
            UnreachableError: no node responds.
            ProblemError: a node refuses the request.
            AnswerLostError: the connection ends early.
        """
        if not request.only:
            await self._know_topology()
        async with AsyncExitStack() as stack:

            async def open_at(attempt: Attempt) -> tuple[str, httpx.Response]:
                opening = self._opened(request, attempt, silence_s)
                response = await stack.enter_async_context(opening)
                if not response.is_success:
                    await response.aread()
                    raise error_of(self.delivered(response, attempt))
                return attempt.url, response

            url, response = await self.try_nodes(request, open_at)
            try:
                yield response
            except httpx.HTTPError as error:
                self._choice = self._choice.failed(url, now_s=loop_time_s())
                raise AnswerLostError(f"{request.method} {response.request.url}", reason_of(error)) from None

    async def try_nodes[T](
        self,
        request: Request,
        work: Callable[[Attempt], Awaitable[T]],
        timeout_s: float | None = None,
        failures: Failures | None = None,
    ) -> T:
        """Return the result of the first node with which some work for a request succeeds.

        The work raises `NodeFailedError` if another node may do it.
        """
        deadline_s = loop_time_s() + (self.settings.timeout_s if timeout_s is None else timeout_s)
        failures = {} if failures is None else failures
        for url, failure in failures.items():
            self._note(request, url, failure)
        attempts = Counter(failures)
        while ((left_s := deadline_s - loop_time_s()) > 0 or not failures) and len(failures) < HOPS_MAX:
            candidates = self._candidates(request, failures)
            if not candidates and (request.only or not await self._has_new_nodes(failures)):
                break
            if not candidates:
                continue
            url = min(candidates, key=attempts.__getitem__)
            # A node that was only slow gets more time in the next round. The only one left gets all of it.
            silence_s = self.silence_s * 4 ** attempts[url] if len(candidates) > 1 else None
            attempts[url] += 1
            try:
                result = await work(Attempt(url, left_s, silence_s))
            except NodeFailedError as failure:
                failure.is_sent = failure.is_sent or (url in failures and failures[url].is_sent)
                failures[url] = failure
                self._note(request, url, failure)
            else:
                self._choice = self._choice.record_response(url)
                return result
        for node_failure in failures.values():
            if node_failure.problem is not None and node_failure.problem.code == "NO_QUORUM":
                raise node_failure.problem  # it explains more than the failures of the other nodes
        # Callers find a refused certificate among the causes.
        raise self._unreachable(failures) from next(filter(find_certificate_error, failures.values()), None)

    def _note(self, request: Request, url: str, failure: NodeFailedError) -> None:
        """Remember that a node has failed, and raise the error of a request that may not be retried."""
        self._choice = self._choice.failed(url, now_s=loop_time_s())
        self._is_outdated = True
        if failure.is_sent and not request.is_retryable:
            raise self._lost(f"{request.method} {url}{self._path(request.path)}", failure) from None

    def _candidates(self, request: Request, failures: Failures) -> list[str]:
        """Return the nodes that may get a request, in their order: those that have not failed, or were only slow."""
        order = self._choice.order(is_read=request.is_read, key=request.key, first=request.first)
        if request.is_read and not failures:
            self._choice = self._choice.counted_read()
        for failure in failures.values():
            leader = failure.problem.leader if failure.problem is not None else None
            if leader is not None and self._may_use(leader):
                order = (leader, *(url for url in order if url != leader))
        nodes = (request.only,) if request.only else order
        return [url for url in nodes if url not in failures or failures[url].is_silent]

    async def _has_new_nodes(self, failures: Failures) -> bool:
        """Read the topology again, and return whether it has nodes that have not failed."""
        before = self.known
        if before is not None:
            await self._refresh()
        return self.known is not before and any(url not in failures for url in self._choice.urls)

    def _lost(self, url: str, failure: NodeFailedError) -> Exception:
        """Return the error for a request that may have been executed."""
        return failure.problem or AnswerLostError(url, failure.reason)

    def _unreachable(self, failures: Failures) -> Exception:
        """Return the error for a request that failed on all nodes. An error that a node has returned is preferred."""
        problems = [failure.problem for failure in failures.values() if failure.problem is not None]
        return (
            problems[-1] if problems else UnreachableError([(url, failure.reason) for url, failure in failures.items()])
        )

    def delivered(self, response: httpx.Response, attempt: Attempt) -> httpx.Response:
        """Return a response, and notice whether the topology has changed.

        Raises:
            NodeFailedError: another node may give a better one.
        """
        revision = response.headers.get(self.revision_header, "")
        if self.known is not None and revision.isdecimal() and int(revision) > self.known.revision:
            self._is_outdated = True
        if not response.is_success:
            status = response.status_code
            code = problem_of(response).get("code")
            if is_for_another_node(status, code):
                raise NodeFailedError.by(error_of(response), is_sent=may_be_done(status, code))
        return response

    async def _watched(self, request: Request, attempt: Attempt) -> httpx.Response:
        """Send a request, and give up on the node if it does not respond to probes either."""
        if attempt.silence_s is None:
            return await self._send(request, attempt)
        sending = asyncio.create_task(self._send(request, attempt))
        delays = backoff(attempt.silence_s * self.check_delay_share, max(SILENCE_S_MAX, attempt.silence_s))
        try:
            while not (await asyncio.wait({sending}, timeout=next(delays)))[0]:
                if await self._probe(attempt.url, attempt.silence_s) is None and not sending.done():
                    raise NodeFailedError("it does not respond", is_sent=True, is_silent=True)
            return await sending
        finally:
            sending.cancel()

    async def _send(self, request: Request, attempt: Attempt) -> httpx.Response:
        async with self._opened(request, attempt) as response:
            try:
                await response.aread()
            except httpx.HTTPError as error:
                raise NodeFailedError(reason_of(error), is_sent=True) from None
            return response

    @asynccontextmanager
    async def _opened(
        self, request: Request, attempt: Attempt, silence_s: float | None = None
    ) -> AsyncIterator[httpx.Response]:
        """Send a request to one node, and yield its response before the body has arrived.

        Raises:
            NodeFailedError: there is no response.
        """
        timeout_s = max(attempt.left_s, 0.001)
        connect_s = min(timeout_s, self.connect_s_max, attempt.silence_s or self.connect_s_max)
        http_request = self._http.build_request(
            request.method,
            attempt.url + self._path(request.path),
            content=request.body,
            headers=self._headers(request, attempt.url),
            timeout=httpx.Timeout(silence_s or timeout_s, connect=connect_s),
        )
        try:
            async with asyncio.timeout(None if silence_s else timeout_s):
                response = await self._http.send(http_request, stream=True)
        except (httpx.HTTPError, TimeoutError) as error:
            raise failure_of(error, timeout_s, is_silent=attempt.silence_s is not None) from None
        try:
            yield response
        finally:
            await response.aclose()

    def _headers(self, request: Request, url: str) -> Mapping[str, str]:
        return request.headers

    def _path(self, path: str) -> str:
        return path

    # -- topology ------------------------------------------------------------------------------------------------------

    def forget_topology(self) -> None:
        """Read the topology again before the next request."""
        self._read_at_s = float("-inf")

    async def _know_topology(self) -> None:
        """Read the topology before the first request, and again in the background when it is old."""
        if not self.settings.failover or self._http.is_closed:
            return
        now_s = loop_time_s()
        if self.known is None or self._read_at_s < 0:
            async with self._reading:
                if self.known is None or self._read_at_s < 0:
                    await self.read_topology()
        elif (self._is_outdated or now_s - self._read_at_s > TOPOLOGY_AGE_S_MAX) and not self._reading.locked():
            self._is_outdated = False
            self._tasks.start(self._refresh(), "refresh of the nodes")
        for url in self._choice.due(now_s=now_s):
            self._choice = self._choice.probing(url, now_s=now_s)
            self._tasks.start(self._check(url), "check of a node")

    async def read_topology(self, timeout_s: float | None = None) -> httpx.Response:
        """Read the topology from any node, and return its response."""
        request = Request("GET", self.topology_path, is_retryable=True)

        async def read(attempt: Attempt) -> httpx.Response:
            response = await self._watched(request, attempt)
            self.learn(self._topology_in(response, attempt.url))
            return response

        return await self.try_nodes(request, read, timeout_s)

    def _topology_in(self, response: httpx.Response, url: str) -> NodeTopology:
        """Return the topology in the response of a node.

        Raises:
            NodeFailedError: there is none, and another node may have it.
            ProblemError: the node refuses the request.
        """
        if not response.is_success:
            error = error_of(response)
            raise NodeFailedError.by(error) if error.status >= 500 or error.status == 404 else error
        try:
            return self._parsed(parse(response.content), url)
        except ValueError:
            problem = {"code": NOT_A_NODE, "detail": f"{url} is not the address of a node"}
            raise NodeFailedError.by(problem_error(str(response.url), response.status_code, problem)) from None

    def _parsed(self, document: Any, url: str) -> NodeTopology:
        topology = NodeTopology.of_cluster(document)
        if url in self.settings.urls or topology.has(url):
            return topology
        # Keep a URL at which a node responds, because its own one may lead nowhere from here.
        return replace(topology, members=(url, *topology.members))

    async def _refresh(self) -> None:
        async with self._reading:
            for url in self._choice.order():
                if await self._probe(url, REFRESH_S) is not None:
                    return

    async def _check(self, url: str) -> None:
        """Probe a node that has failed, or whose speed is not known."""
        seconds = await self._probe(url, self.settings.timeout_s)
        now_s = loop_time_s()
        if seconds is None:
            self._choice = self._choice.probe_failed(url, now_s=now_s)
        else:
            self._choice = self._choice.measured(url, seconds, now_s=now_s)

    async def _probe(self, url: str, timeout_s: float) -> float | None:
        """Read the topology from a node, and return the time that this took; None if it does not respond in time."""
        started_s = loop_time_s()
        try:
            async with asyncio.timeout(timeout_s):
                response = await self._send(Request("GET", self.topology_path), Attempt(url, timeout_s))
            self.learn(self._topology_in(response, url))
        except TimeoutError, NodeFailedError:
            return None
        except ProblemError:  # the node is alive, and the request that follows gets the same problem
            pass
        return loop_time_s() - started_s

    def learn(self, topology: NodeTopology) -> None:
        """Adopt a topology, unless a newer one is known."""
        self._read_at_s = loop_time_s()
        if self.known is not None and not self._replaces(topology, self.known):
            return
        known = self.known or self._cached
        self.known = topology.also_at(*self.settings.urls, *(known.aliases if known.name == topology.name else ()))
        self._choice = self._choice.with_nodes(*self._order(topology))
        if self.settings.failover:
            self.settings.cache.remember(self.known)

    def _replaces(self, topology: NodeTopology, known: NodeTopology) -> bool:
        return (topology.name, topology.revision, topology.urls) != (known.name, known.revision, known.urls)

    def _order(self, topology: NodeTopology) -> tuple[tuple[str, ...], int]:
        """Return the nodes that may get requests, the preferred one first, and the number of complete ones."""
        nodes = distinct((*self.settings.urls, *filter(self._may_use, topology.urls if self.settings.failover else ())))
        return nodes, len(nodes)

    def _may_use(self, url: str) -> bool:
        return any(may_follow(configured, url) for configured in self.settings.urls)

    async def close(self) -> None:
        """Close all connections."""
        await self._tasks.stop()
        await self._http.aclose()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {', '.join(self.urls)}>"


def failure_of(error: httpx.HTTPError | TimeoutError, timeout_s: float, *, is_silent: bool) -> NodeFailedError:
    """Return the failure of a node that has not responded within a time.

    Args:
        error: the reason.
        timeout_s: the time limit.
        is_silent: whether the node gets more time later, if nobody has accepted the connection.
    """
    if isinstance(error, httpx.ConnectTimeout | httpx.PoolTimeout):
        return NodeFailedError("it does not respond in time", is_silent=is_silent)
    if isinstance(error, TimeoutError | httpx.TimeoutException):
        return NodeFailedError(f"it did not respond within {timeout_s:.3g} s", is_sent=True)
    return NodeFailedError(reason_of(error), is_sent=not isinstance(error, httpx.ConnectError))


def reason_of(error: httpx.HTTPError) -> str:
    """Return why there is no response, as text for users."""
    text = str(error)
    if isinstance(error, httpx.TimeoutException):
        return "it does not respond in time"
    if isinstance(error, httpx.ConnectError):
        if refusal := describe_certificate_error(error):
            return refusal
        if "WRONG_VERSION_NUMBER" in text or "RECORD_LAYER_FAILURE" in text:  # by the version of OpenSSL
            return "it does not speak https; write http:// before its name"
        is_refused = "refused" in text.lower() or "all connection attempts failed" in text.lower()
        return "nothing is listening there" if is_refused else text or "no connection"
    if isinstance(error, httpx.RemoteProtocolError) and str(error.request.url).startswith("http:"):
        return "it closed the connection; if it speaks https, write https:// before its name"
    return text or "the connection was closed"


def problem_of(response: httpx.Response) -> Mapping[str, Any]:
    """Return the problem in a response. Other responses, such as the page of a proxy, are described by their status."""
    try:
        document = parse(response.content)
    except ValueError:
        document = None
    if isinstance(document, dict) and "detail" in document:
        return document
    return {"detail": f"{response.url} answered {response.status_code} {response.reason_phrase}, and not as a node"}


def error_of(response: httpx.Response) -> ProblemError:
    """Return the error that a response describes."""
    return problem_error(str(response.url), response.status_code, problem_of(response))


def distinct(urls: tuple[str, ...]) -> tuple[str, ...]:
    """Return the URLs of different nodes, the first one for each."""
    found: list[str] = []
    for url in urls:
        if not any(is_same_node(url, known) for known in found):
            found.append(url)
    return tuple(found)
