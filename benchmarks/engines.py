"""Cubes over ClickHouse: what they add to its official client, and the memory of their nodes."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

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
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from benchmarks.comparison import Case, Target
from benchmarks.machine import resident_memory_mb
from benchmarks.processes import ROOT, python, served
from benchmarks.start import READY
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.wire import KeepAlive, post

DATA = ROOT / "sample_app/data/nycflights13"
FLIGHTS = 336_776
COPIES = 18
"""The number of times that an engine has each flight of the sample for a single query."""
QUESTION = {
    "measures": ["flights", "distance", "avg_dep_delay"],
    "levels": ["airline", "origin"],
    "totals": "all",
    "timeout": "2m",
}


@contextlib.contextmanager
def engine_queries() -> Iterator[Sequence[Case]]:
    """The same SQL twice: for a result of the cube, and from the official client."""
    with _sample(COPIES) as (context, client, sent):
        ask = partial(client.query_arrow, sent[-1].text, parameters=dict(sent[-1].values), settings=LIKE_DUCKDB)
        ours = partial(time_ms, partial(ask_cube, context, QUESTION))
        references = {"the same SQL with the official client": partial(time_ms, ask)}
        title = f"Cube over {COPIES * FLIGHTS:,} rows in ClickHouse, two levels with all subtotals"
        yield [Case("clickhouse", title, ours, references, Target(1.2))]


def time_ms(work: Callable[[], object]) -> float:
    """Return the time that some work takes."""
    started = time.perf_counter()
    work()
    return (time.perf_counter() - started) * 1000


def ask_cube(context: ApplicationContext, question: Mapping[str, object]) -> None:
    """Let the cube of the sample compute a result."""
    context[Manager].query_sync("flights", CubeQuery.parse(question))


def engine_memory(trials: int, tell: Tell) -> Sequence[Figure]:
    """Measure a node of its own after the same results over few and over many facts."""
    sizes = []
    for copies in (1, COPIES):
        tell(f"memory of a node over {copies * FLIGHTS:,} rows in ClickHouse")
        with _server(copies) as (address, _):
            sizes.append([measure_node_mb(QUESTION, url=address) for _ in range(trials)])
    return compare_memory("ClickHouse", *sizes)


def measure_node_mb(question: Mapping[str, object], **engine: str) -> float:
    """Return the memory of a new node after two results, one of them with a level that the engine lacks."""
    computed = {"define": {"band": {"expression": "strip_accents(origin)"}}, "levels": ["band"]}
    settings = [f"engines.warehouse.{name}={value}" for name, value in engine.items()]
    command = python("-m", "benchmarks.subjects.engine_node", "{port}", *settings)
    with served(command, READY) as node, KeepAlive(node.port) as link:
        link.p50_ms([post("/cubes/flights/query", {**question, **more}) for more in ({}, computed)])
        return resident_memory_mb(node.pid)


def compare_memory(engine: str, few_mb: Sequence[float], many_mb: Sequence[float]) -> Sequence[Figure]:
    """Return the figures of nodes over few and over many facts."""
    return [
        Figure(f"Memory of a node over {FLIGHTS:,} rows in {engine}", few_mb, "MB"),
        Figure(f"… over {COPIES * FLIGHTS:,} rows", many_mb, "MB", Bound(round(1.1 * max(few_mb)))),
    ]


@contextlib.contextmanager
def _sample(copies: int) -> Iterator[tuple[ApplicationContext, Any, list[EngineQuery]]]:
    """Yield the sample over ClickHouse, its client, and a list that gets each query."""
    with _server(copies) as (address, client):
        engine = ClickHouse(EngineSettings("warehouse", address, refresh_s=3600))
        with record_queries(engine, QUESTION) as (context, sent):
            yield context, client, sent


@contextlib.contextmanager
def record_queries(
    engine: CellEngine, question: Mapping[str, object]
) -> Iterator[tuple[ApplicationContext, list[EngineQuery]]]:
    """Yield the sample over an engine after its first result, and a list that gets each query."""
    sent: list[EngineQuery] = []
    run = engine.run

    def record(query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table:
        sent.append(query)
        return run(query, timeout_s, time_zone)

    auto = [DatabaseAutoConfiguration, EnginesAutoConfiguration, OlapAutoConfiguration, SecurityAutoConfiguration]
    runner = ContextRunner(auto=auto).directory(ROOT / "sample_app").profiles("clickhouse")
    runner = runner.properties({"database.path": ":memory:"})  # other processes use the same folder
    with patch.object(engine, "run", record), runner.override(CellEngine, engine).run() as context:
        ask_cube(context, question)  # also compares the keys
        yield context, sent


@contextlib.contextmanager
def _server(copies: int) -> Iterator[tuple[str, Any]]:
    """Yield the address of a ClickHouse with the tables of the sample, and a client."""
    with (
        TemporaryDirectory() as folder,
        served(python("-m", "tests.engines.http_server", "{port}", folder), "/") as server,
    ):
        address = f"clickhouse://127.0.0.1:{server.port}/default"
        client = clickhouse_connect.get_client(dsn=address)
        for file in sorted(DATA.glob("*.parquet")):
            rows = f"SELECT f.* FROM file('{file}') AS f, numbers({copies if file.stem == 'flights' else 1}) AS n"
            client.command(f"CREATE TABLE {file.stem} ENGINE = MergeTree ORDER BY tuple() AS {rows}")
        yield address, client
        client.close()
