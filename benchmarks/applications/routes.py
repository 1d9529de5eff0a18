"""The work of the server for three kinds of route, against other frameworks on the same event loop.

The routes belong to an application with 100 routes in ten routers. The first route gets two singletons and one
component that is opened and closed for each request. The other two are in the middle, and get one singleton. Each
framework serves them in one process without an access log, to 8 connections. Both sides of a row run on the same event
loop, which is asyncio unless the row names another. Processor time varies by about 15 % between runs, so the target is
about instructions. valgrind counts them in all threads of the server, without those of the kernel. They do not show
cache misses, so their ratio is usually better than that of the times.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib.util import find_spec

from benchmarks.applications.instructions import TIMEOUT_S, has_valgrind, serve_under_valgrind
from benchmarks.comparison import NOT_INSTALLED, Case, Side
from benchmarks.concurrency import CLIENTS, all_at_once
from benchmarks.machine import read_processor_time_s
from benchmarks.processes import Served, python, served
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.wire import KeepAlive, get, post

TIMED_EACH = 50
"""The requests of one connection for one sample of the processor time."""
COUNTED_EACH = 30
"""The same for a sample of the instructions."""
LOOPS = ("asyncio", "uvloop")
FRAMEWORKS = {"FastAPI with dishka": "dishka", "Litestar": "litestar", "FastAPI with `Depends`": "fastapi"}
OFFER = "/offers/12"


@dataclass(frozen=True, slots=True)
class Route:
    """A route that is measured."""

    name: str
    title: str
    request: bytes
    expected: object  # the JSON of the response
    bound: Bound  # for our instructions, divided by those of dishka


ROUTES = (
    Route(
        "routes",
        "Route with three components",
        get(OFFER),
        {"article": "Article 12", "stock": 36, "basket": [12]},
        Bound(1.05),
    ),
    Route(
        "route-query",
        "Route with query parameters",
        get("/area4/articles/12?limit=5&colour=red"),
        {"title": "Article 12", "limit": 5, "colour": "red"},
        Bound(0.72),
    ),
    Route(
        "route-body",
        "Route with a JSON body",
        post("/area4/orders", {"customer": "c7", "lines": [{"article": key, "quantity": 4} for key in (3, 5, 8)]}),
        {"customer": "c7", "titles": ["Article 3", "Article 5", "Article 8"], "pieces": 12},
        Bound(0.9),
    ),
)


@contextlib.contextmanager
def compare_with_frameworks(loop: str) -> Iterator[Sequence[Case]]:
    """Yield the comparisons of processor time, with one server for each framework that is installed."""
    with contextlib.ExitStack() as stack:
        ours = stack.enter_context(served(_build_own_command(loop), OFFER))
        peers = dict[str, Served]()
        absent = dict[str, str]()
        for framework, library in FRAMEWORKS.items():
            reference = f"{framework}, both on {loop}"
            if find_spec(library) is None:
                absent[reference] = NOT_INSTALLED
            else:
                peers[reference] = stack.enter_context(served(_build_peer_command(library, loop), OFFER))
        cases = []
        for route in ROUTES:
            name = route.name if loop == "asyncio" else f"{route.name}-{loop}"  # the headline is about the default
            title = f"{route.title}, processor time of the server per request"
            references = {reference: _create_side(stack, peer, route) for reference, peer in peers.items()}
            cases.append(Case(name, title, _create_side(stack, ours, route), references, absent=absent))
        yield cases


def compare_instructions(trials: int, tell: Tell) -> Sequence[Figure]:
    """Count the instructions of a request, against dishka. There are no figures without it, or without valgrind."""
    if not has_valgrind() or find_spec("dishka") is None:
        tell("instructions are not counted, because that needs valgrind and dishka")
        return []
    figures = []
    for loop in LOOPS:
        tell(f"counting instructions on {loop}")
        ours = _count_thousands(_build_own_command(loop), trials)
        theirs = _count_thousands(_build_peer_command("dishka", loop), trials)
        for route in ROUTES:
            ratios = [own / other for own, other in zip(ours[route.name], theirs[route.name], strict=True)]
            figures += [
                Figure(f"{route.title}, instructions against dishka, both on {loop}", ratios, "x", route.bound),
                Figure("… ours, in thousands per request", ours[route.name], ""),
            ]
    return figures


def _build_own_command(loop: str) -> list[str]:
    settings = ["--server.port={port}", "--server.access-log=false", f"--app.lifecycle.start-timeout={TIMEOUT_S}s"]
    target = "benchmarks.subjects.shop.autowired:app"
    return python("-m", "app_framework", "run", target, f"--app.event-loop={loop}", *settings)


def _build_peer_command(library: str, loop: str) -> list[str]:
    """Name the loop, because uvicorn takes uvloop whenever that is installed."""
    options = ["--port={port}", "--no-access-log", "--timeout-keep-alive=75"]
    return python("-m", "uvicorn", f"benchmarks.subjects.shop.with_{library}:app", f"--loop={loop}", *options)


def _create_side(stack: contextlib.ExitStack, server: Served, route: Route) -> Side:
    send_all = _connect(stack, server, route, TIMED_EACH)

    def time_request_ms() -> float:
        before_s = read_processor_time_s(server.pid)
        send_all()
        return (read_processor_time_s(server.pid) - before_s) * 1000 / (TIMED_EACH * CLIENTS)

    return time_request_ms


def _count_thousands(command: Sequence[str], trials: int) -> dict[str, list[float]]:
    """Return the thousands of instructions of a request in each trial, by the names of the routes."""
    counts = {}
    with serve_under_valgrind(command, OFFER) as counter, contextlib.ExitStack() as stack:
        senders = {route.name: _connect(stack, counter.server, route, COUNTED_EACH) for route in ROUTES}
        for name, send_all in senders.items():
            counts[name] = [counter.count(send_all) / 1000 / (COUNTED_EACH * CLIENTS) for _ in range(trials)]
    return counts


def _connect(stack: contextlib.ExitStack, server: Served, route: Route, requests_per_client: int) -> Side:
    """Check the response of a route, warm it up, and return the function that sends the requests of a sample."""
    with KeepAlive(server.port) as connection:
        body = json.loads(connection.exchange(route.request).body)
    if body != route.expected:
        raise RuntimeError(f"{route.title}: the response is {body} instead of {route.expected}")
    return all_at_once(stack, server.port, lambda: route.request, requests_per_client)
