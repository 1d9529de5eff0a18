"""Concurrent clients, cached responses, and a dashboard of eight queries in one request."""

from __future__ import annotations

import contextlib
import json
import random
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median

from app_framework.olap import CubeQuery
from benchmarks.comparison import Case, Side, Target
from benchmarks.cube import explain_queries, is_same_answer
from benchmarks.facts import Ground
from benchmarks.processes import python, served
from benchmarks.wire import KeepAlive, get, post

QUERY = "/cubes/facts/query"
CLIENTS = 8
EACH = 2
"""Queries of a client for one sample."""

KEPT_EACH = 150
HELLO = python("-m", "benchmarks.subjects.bare_route", "{port}")
HELLO_PATH = "/greet/ada"

WIDGETS: Sequence[Sequence[str]] = (
    ["channel"],
    ["payment"],
    ["segment"],
    ["region"],
    ["year"],
    ["category"],
    ["carrier"],
    ["year", "channel"],
)
"""What a dashboard of eight pictures groups by, all with one filter."""


def some_days() -> list[int]:
    """Return days of every month that were hardly asked for together before, so that no result is cached."""
    return sorted(random.sample(range(1, 32), 25))


def heavy(days: Sequence[int]) -> dict[str, object]:
    """Return a query that reads most facts."""
    measures = ["lines", "quantity", "revenue", "cost"]
    return {"measures": measures, "levels": ["department", "year"], "where": {"day_of_month": list(days)}}


@contextlib.contextmanager
def many_clients(ground: Ground) -> Iterator[Sequence[Case]]:
    """Eight clients that ask again as soon as they have a response; raw DuckDB with eight cursors of one database."""
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(KeepAlive(ground.node.port)) for _ in range(CLIENTS)]
        cursors = [stack.enter_context(contextlib.closing(ground.raw.cursor())) for _ in range(CLIENTS)]
        threads = stack.enter_context(ThreadPoolExecutor(CLIENTS))
        statements = explain_queries(connections[0], "facts", [heavy(some_days()) for _ in range(EACH)], ground.raw)

        def ours(client: int) -> None:
            response = connections[client].exchange(post(QUERY, heavy(some_days())))
            if response.status != 200:
                raise RuntimeError(f"answered {response.status}: {response.body.decode(errors='replace')}")

        def theirs(client: int) -> None:
            random.choice(statements).run(cursors[client])

        def times(ask: Callable[[int], None]) -> tuple[float, list[float]]:
            """Return milliseconds for a query with all clients at it, and those that each query took."""
            started = time.perf_counter()
            latencies_ms = [
                took for client in threads.map(lambda client: _asked_ms(ask, client), range(CLIENTS)) for took in client
            ]
            return (time.perf_counter() - started) * 1000 / len(latencies_ms), latencies_ms

        yield [
            Case(
                "clients",
                f"{CLIENTS} clients with uncached queries, total time divided by the number of queries",
                lambda: times(ours)[0],
                {"the same SQL in DuckDB alone, 8 threads": lambda: times(theirs)[0]},
                Target(1 / 0.85),
            ),
            Case(
                "clients-p99",
                "… the slowest query",
                lambda: max(times(ours)[1]),
                {"the median query": lambda: median(times(ours)[1])},
                Target(10),
            ),
        ]


def _asked_ms(ask: Callable[[int], None], client: int) -> list[float]:
    took = []
    for _ in range(EACH):
        started = time.perf_counter()
        ask(client)
        took.append((time.perf_counter() - started) * 1000)
    return took


@contextlib.contextmanager
def kept_answers(ground: Ground) -> Iterator[Sequence[Case]]:
    """The same query over and over, by eight clients; a route that says hello is the least that the stack costs."""
    with (
        served([*HELLO, "--edge"], HELLO_PATH) as edge,
        served(HELLO, HELLO_PATH) as bare,
        contextlib.ExitStack() as stack,
    ):
        ask = post(QUERY, {"measures": ["lines", "revenue"], "levels": ["region", "year"]})
        sides = [
            all_at_once(stack, port, partial(_same, request))
            for port, request in ((ground.node.port, ask), (edge.port, get(HELLO_PATH)), (bare.port, get(HELLO_PATH)))
        ]
        references: dict[str, Side] = {
            "trivial FastAPI route with the same middleware": sides[1],
            "trivial FastAPI route without middleware or log": sides[2],
        }
        title = f"{CLIENTS} clients with a cached response, total time divided by the number of requests"
        yield [Case("kept", title, sides[0], references, Target(1 / 0.9))]


def all_at_once(
    stack: contextlib.ExitStack, port: int, request: Callable[[], bytes], requests_per_client: int = KEPT_EACH
) -> Side:
    """Return a side on which every client has a request under way; one thread is enough to send and to read them."""
    connections = [stack.enter_context(KeepAlive(port)) for _ in range(CLIENTS)]

    def ms_for_each() -> float:
        requests = [request() for _ in range(requests_per_client * CLIENTS)]
        started = time.perf_counter()
        for first in range(0, len(requests), CLIENTS):
            for connection, asked in zip(connections, requests[first:], strict=False):
                connection.send(asked)
            for connection in connections:
                if (status := connection.receive().status) != 200:
                    raise RuntimeError(f"answered {status}")
        return (time.perf_counter() - started) * 1000 / len(requests)

    ms_for_each()
    return ms_for_each


def _same(request: bytes) -> bytes:
    return request


@contextlib.contextmanager
def dashboard(ground: Ground) -> Iterator[Sequence[Case]]:
    """Eight pictures of one dashboard, all with the same filter that nobody asked for before."""
    with KeepAlive(ground.node.port) as connection:

        def questions() -> list[dict[str, object]]:
            where = {"day_of_month": some_days()}
            return [
                {"measures": ["lines", "quantity", "revenue"], "levels": levels, "where": where} for levels in WIDGETS
            ]

        def batch() -> float:
            document = [{"cube": "facts", **query} for query in questions()]
            return connection.p50_ms([post("/cubes/query", document)])

        def one_by_one() -> float:
            started = time.perf_counter()
            for query in questions():
                connection.p50_ms([post(QUERY, query)])
            return (time.perf_counter() - started) * 1000

        _check_dashboard(ground, connection, questions())
        yield [
            Case(
                "dashboard",
                f"Dashboard of {len(WIDGETS)} uncached queries with one filter, in one request",
                batch,
                {f"{len(WIDGETS)} requests, one after the other": one_by_one},
                Target(0.45),
            )
        ]


def _check_dashboard(ground: Ground, connection: KeepAlive, queries: Sequence[dict[str, object]]) -> None:
    """Compare the results of one request with those of single queries, which no cache of the node has seen.

    Raises:
        RuntimeError: they differ.
    """
    results = json.loads(connection.post("/cubes/query", [{"cube": "facts", **query} for query in queries]).body)
    for query, result in zip(queries, results, strict=True):
        if not is_same_answer(ground.cube.query_sync(CubeQuery.parse(query)).rows, result["rows"]):
            raise RuntimeError(f"the dashboard has another answer to {query} than the query alone")
