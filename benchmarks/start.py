"""The time of a start: the sample node against the same stack by hand, and `af --help` against a bare Python.

A start is timed from launching the process to the first answer of a cube, or of the same SQL in a route. With only the
starter `web`, it ends with the first answer of a route. The fixed costs of a start have no target: tests cap its
modules and components.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

from benchmarks.comparison import Case, Target
from benchmarks.processes import ROOT, af, python, run_ms, served

DATA = ROOT / "sample_app" / "data" / "nycflights13"
SAMPLE = af("run", "sample_app.main:app", "--server.port={port}")
READY = "/actuator/health/readiness"
HEALTH = "/health"
FLIGHTS = "/cubes/flights/query?measures=flights&levels=origin"
FLIGHTS_BY_HAND = f"/rows?sql={quote('SELECT origin, count(*) FROM flights GROUP BY 1 ORDER BY 1')}"
SMALL_FILE = "store,month,amount\nGraz,1,10\nGraz,2,12\nLinz,1,7\nLinz,2,9\nWien,1,20\nWien,2,24\n"
SMALL_APPLICATION = """
app: {name: sales}
database:
  tables:
    sales: {source: {csv: sales.csv}}
schemas:
  Sales:
    base: sales
    cubes:
      sales: {dimensions: {Store: [store]}, measures: {amount: {sum: amount}}}
"""
BARE_NODE = python("-m", "benchmarks.subjects.bare_node", "{port}", str(DATA))


@contextlib.contextmanager
def node_start() -> Iterator[Sequence[Case]]:
    """Time the whole process until its first response with data. An untimed start lets Python compile the modules."""

    def start_first_ms() -> float:
        with TemporaryDirectory(prefix="benchmark-start-") as folder:  # a later start would find its tables loaded
            return start_ms([*SAMPLE, f"--app.data-dir={folder}"], FLIGHTS)

    start_first_ms(), start_ms(BARE_NODE, FLIGHTS_BY_HAND)
    yield [
        Case(
            "start",
            "Start of the sample application",
            start_first_ms,
            {"FastAPI + uvicorn + DuckDB, same Parquet files": lambda: start_ms(BARE_NODE, FLIGHTS_BY_HAND)},
        )
    ]


@contextlib.contextmanager
def small_application() -> Iterator[tuple[Sequence[str], Sequence[str]]]:
    """Yield the commands that serve a small file: our node, and the same stack by hand."""
    with TemporaryDirectory(prefix="benchmark-small-") as folder:
        Path(folder, "sales.csv").write_text(SMALL_FILE)
        Path(folder, "application.yml").write_text(SMALL_APPLICATION)
        settings = ("--server.port={port}", f"--app.data-dir={folder}/data-{{port}}")  # always a first start
        node = af("run", "--config", f"{folder}/application.yml", *settings)
        yield node, python("-m", "benchmarks.subjects.bare_node", "{port}", folder)


@contextlib.contextmanager
def help_page() -> Iterator[Sequence[Case]]:
    """Time the whole process that prints the help."""
    run_ms(af("--help"))
    yield [
        Case(
            "help",
            "`af --help`, whole process",
            lambda: run_ms(af("--help")),
            {
                '`python -c "import click"`': lambda: run_ms(python("-c", "import click")),
                "`python -c pass`": lambda: run_ms(python("-c", "pass")),
            },
            Target(250, of="ms"),
        )
    ]


def start_ms(command: Sequence[str], path: str) -> float:
    """Start a server once and return how long it took to respond."""
    with served(command, path) as server:
        return server.ready_ms
