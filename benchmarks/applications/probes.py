"""Liveness probes of an application with thousands of routes."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import repeat

from benchmarks.comparison import Case, Target
from benchmarks.machine import read_processor_time_s
from benchmarks.processes import Served, python, served
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.wire import KeepAlive, get

LIVENESS = "/actuator/health/liveness"
FEW, MANY = 200, 2_000
BLOCK = 300
PROBE_INTERVAL_S = 0.01


@contextlib.contextmanager
def compare_probes() -> Iterator[Sequence[Case]]:
    """Measure the processor time of the server for one probe."""
    with _serve(FEW) as few, _serve(MANY) as many:
        title = f"Liveness probe with {MANY:,} routes, processor time"
        yield [Case("liveness", title, lambda: _probe_ms(many), {f"{FEW} routes": lambda: _probe_ms(few)}, Target(1.2))]


def probe_during_description(trials: int, _: Tell) -> Sequence[Figure]:
    """Send probes while the first `/openapi.json` is created. If that blocks them, the ratio is 1."""
    described, slowest = [], []
    for _trial in range(trials):
        with (
            _serve(MANY) as server,
            KeepAlive(server.port) as reader,
            KeepAlive(server.port) as prober,
            ThreadPoolExecutor() as threads,
        ):
            description, probes = threads.submit(reader.p50_ms, [get("/openapi.json")]), []
            while not description.done():
                probes.append(prober.p50_ms([get(LIVENESS)]))
                time.sleep(PROBE_INTERVAL_S)
        described.append(description.result())
        slowest.append(max(probes))
    shares = [probe / whole for probe, whole in zip(slowest, described, strict=True)]
    return [
        Figure(f"First `/openapi.json` with {MANY:,} routes", described, "ms"),
        Figure("… slowest liveness probe meanwhile", slowest, "ms", Bound(500, noisy=True)),
        Figure("… relative to the description", shares, "x"),
    ]


def _serve(routes: int) -> contextlib.AbstractContextManager[Served]:
    return served(python("-m", "benchmarks.subjects.many_routes", str(routes), "--server.port={port}"), LIVENESS)


def _probe_ms(server: Served) -> float:
    with KeepAlive(server.port) as connection:
        before_s = read_processor_time_s(server.pid)
        connection.p50_ms(repeat(get(LIVENESS), BLOCK))
        return (read_processor_time_s(server.pid) - before_s) * 1000 / BLOCK
