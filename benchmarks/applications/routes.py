"""The processor time of a route with three components, against the same route in other frameworks."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Sequence
from importlib.util import find_spec

from benchmarks.comparison import NOT_INSTALLED, Case, Side, Target
from benchmarks.concurrency import CLIENTS, all_at_once
from benchmarks.machine import read_processor_time_s
from benchmarks.processes import af, python, served
from benchmarks.subjects.shop.components import EXPECTED, PATH
from benchmarks.wire import KeepAlive, get

REQUESTS_EACH = 150
"""The requests of one connection for one sample."""
OURS = af("run", "benchmarks.subjects.shop.autowired:app", "--server.port={port}", "--server.access-log=false")
FRAMEWORKS = {"FastAPI with dishka": "dishka", "Litestar": "litestar", "FastAPI with `Depends`": "fastapi"}


@contextlib.contextmanager
def compare_with_frameworks(requests_per_client: int = REQUESTS_EACH) -> Iterator[Sequence[Case]]:
    """Yield the comparison, with one server for each framework that is installed."""
    with contextlib.ExitStack() as stack:
        references = dict[str, Side]()
        absent = dict[str, str]()
        for name, library in FRAMEWORKS.items():
            if find_spec(library) is None:
                absent[name] = NOT_INSTALLED
                continue
            target = f"benchmarks.subjects.shop.with_{library}:app"
            references[name] = _serve(
                stack, python("-m", "uvicorn", target, "--port={port}", "--no-access-log"), requests_per_client
            )
        title = "Route with three components, processor time of the server per request"
        yield [
            Case("routes", title, _serve(stack, OURS, requests_per_client), references, Target(1.1, every=True), absent)
        ]


def _serve(stack: contextlib.ExitStack, command: Sequence[str], requests_per_client: int) -> Side:
    """Start a server, check its response, and return the side that measures it."""
    server = stack.enter_context(served(command, PATH))
    with KeepAlive(server.port) as connection:
        if (body := json.loads(connection.get(PATH).body)) != EXPECTED:
            raise RuntimeError(f"{' '.join(command)} answers {body} instead of {EXPECTED}")
    send_all = all_at_once(stack, server.port, lambda: get(PATH), requests_per_client)

    def time_request_ms() -> float:
        before_s = read_processor_time_s(server.pid)
        send_all()
        return (read_processor_time_s(server.pid) - before_s) * 1000 / (requests_per_client * CLIENTS)

    return time_request_ms
