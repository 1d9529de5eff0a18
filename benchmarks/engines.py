"""Cubes over ClickHouse: what they add to its official client, and whether they keep the event loop of a node free."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator, Sequence
from statistics import quantiles
from tempfile import TemporaryDirectory
from typing import Any

import clickhouse_connect
import pyarrow as pa

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.engines.clickhouse import LIKE_DUCKDB, ClickHouse
from app_framework.engines.engine import CellEngine, EngineSettings
from app_framework.engines.translation import EngineQuery
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from benchmarks.comparison import Case, Target
from benchmarks.machine import resident_memory_mb
from benchmarks.processes import ROOT, python, served
from benchmarks.start import READY
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.wire import KeepAlive, post

COPIES = 18
"""The number of times that ClickHouse has each flight of the sample for a single query."""
CLIENTS = 20
TICK_S = 0.001
QUESTION = {"measures": ["flights", "distance", "avg_dep_delay"], "levels": ["airline", "origin"], "totals": "all"}


@contextlib.contextmanager
def engine_queries() -> Iterator[Sequence[Case]]:
    """The same SQL twice: for an answer of the cube, and from the official client."""
    with _sample(COPIES) as (context, client, sent):

        def ours_ms() -> float:
            started = time.perf_counter()
            context[Manager].query_sync("flights", CubeQuery.parse(QUESTION))
            return (time.perf_counter() - started) * 1000

        def client_ms() -> float:
            started = time.perf_counter()
            client.query_arrow(sent[-1].text, parameters=dict(sent[-1].values), settings=LIKE_DUCKDB)
            return (time.perf_counter() - started) * 1000

        ours_ms()
        references = {"the same SQL with the official client": client_ms}
        title = f"Cube over {COPIES * 336_776:,} rows in ClickHouse, two levels with all subtotals"
        yield [Case("clickhouse", title, ours_ms, references, Target(1.2))]


def engine_load(trials: int, tell: Tell) -> Sequence[Figure]:
    """Count the queries that ClickHouse gets for an answer, and measure how late the event loop is."""
    trips, delays_ms = [], []
    with _sample(1) as (context, _, sent):
        for trial in range(trials):
            tell(f"clients of a cube over ClickHouse {trial + 1} of {trials}")
            before = len(sent)
            delays_ms.append(context.call(_delay_ms(context)))
            trips.append((len(sent) - before) / CLIENTS)
    return [
        Figure("Queries to ClickHouse for one answer with subtotals", trips, "", Bound(1)),
        Figure(
            f"Event loop delay during {CLIENTS} concurrent ClickHouse queries, p99",
            delays_ms,
            "ms",
            Bound(20, noisy=True),
        ),
    ]


def engine_memory(trials: int, tell: Tell) -> Sequence[Figure]:
    """Measure a node of its own after the same answers over few and over many facts."""
    computed = {"define": {"band": {"expression": "strip_accents(origin)"}}, "levels": ["band"]}
    found: dict[int, list[float]] = {1: [], COPIES: []}
    for copies, sizes in found.items():
        with _server(copies) as (address, _):
            for trial in range(trials):
                tell(f"memory of a node over ClickHouse {trial + 1} of {trials}")
                command = python("-m", "benchmarks.subjects.engine_node", "{port}", address)
                with served(command, READY) as node, KeepAlive(node.port) as link:
                    link.p50_ms([post("/cubes/flights/query", {**QUESTION, **more}) for more in ({}, computed)])
                    sizes.append(resident_memory_mb(node.pid))
    return [
        Figure("Memory of a node over 336,776 rows in ClickHouse", found[1], "MB"),
        Figure(f"… over {COPIES * 336_776:,} rows", found[COPIES], "MB", Bound(round(1.1 * max(found[1])))),
    ]


async def _delay_ms(context: ApplicationContext) -> float:
    """Return the delay that 99 of 100 callbacks of the event loop stay below while clients wait for answers."""
    cube = context[Manager].cube("flights")
    answers = asyncio.gather(*(cube.query(CubeQuery.parse(QUESTION)) for _ in range(CLIENTS)))
    delays_s, last_s = [], time.perf_counter()
    while not answers.done():
        await asyncio.sleep(TICK_S)
        delays_s.append(time.perf_counter() - last_s - TICK_S)
        last_s = time.perf_counter()
    await answers
    return quantiles(delays_s, n=100)[-1] * 1000


@contextlib.contextmanager
def _sample(copies: int) -> Iterator[tuple[ApplicationContext, Any, list[EngineQuery]]]:
    """Yield the sample over ClickHouse, its client, and a list that gets each query."""
    with _server(copies) as (address, client):
        sent: list[EngineQuery] = []

        class Recorded(ClickHouse):
            def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table:
                sent.append(query)
                return super().run(query, timeout_s, time_zone)

        auto = [DatabaseAutoConfiguration, EnginesAutoConfiguration, OlapAutoConfiguration]
        runner = ContextRunner(auto=auto).directory(ROOT / "sample_app").profiles("clickhouse")
        engine = Recorded(EngineSettings("warehouse", address, refresh_s=3600))
        with runner.override(CellEngine, engine).run() as context:
            context[Manager].query_sync("flights", CubeQuery.parse(QUESTION))  # also compares the keys
            yield context, client, sent


@contextlib.contextmanager
def _server(copies: int) -> Iterator[tuple[str, Any]]:
    """Yield the address of a ClickHouse with the tables of the sample, and a client."""
    with (
        TemporaryDirectory() as folder,
        served(python("-m", "tests.engines.http_server", "{port}", folder), "/") as server,
    ):
        address = f"clickhouse://127.0.0.1:{server.port}/default"
        client = clickhouse_connect.get_client(dsn=address)
        for file in sorted((ROOT / "sample_app/data/nycflights13").glob("*.parquet")):
            rows = f"SELECT f.* FROM file('{file}') AS f, numbers({copies if file.stem == 'flights' else 1}) AS n"
            client.command(f"CREATE TABLE {file.stem} ENGINE = MergeTree ORDER BY tuple() AS {rows}")
        yield address, client
        client.close()
