"""How long a start takes: the sample node and one with a small file against the same stack by hand, a lone node with a
cluster and without, an application with a relational database and without, `af --help` against a bare Python.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

from benchmarks.comparison import Case, Target
from benchmarks.processes import ROOT, af, environment, python, run_ms, served, until_ready_ms

DATA = ROOT / "sample_app" / "data" / "nycflights13"
SAMPLE = af("run", "sample_app.main:app", "--server.port={port}")
READY = "/actuator/health/readiness"
HEALTH = "/health"
FLIGHTS = "/cubes/flights/query?measures=flights&levels=origin"
FLIGHTS_BY_HAND = f"/rows?sql={quote('SELECT origin, count(*) FROM flights GROUP BY 1 ORDER BY 1')}"
SALES = "/cubes/sales/query?measures=amount&levels=store"
SALES_BY_HAND = f"/rows?sql={quote('SELECT store, sum(amount) FROM sales GROUP BY 1 ORDER BY 1')}"
SMALL = "benchmarks.subjects.wired_route:app"
CLUSTERED = ("--cluster.enabled=true",)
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
    """Time the whole process until its first answer with data. An untimed start lets Python compile the modules."""
    start_ms(SAMPLE, FLIGHTS), start_ms(BARE_NODE, FLIGHTS_BY_HAND)
    yield [
        Case(
            "start",
            "Start of the sample application",
            lambda: start_ms(SAMPLE, FLIGHTS),
            {"FastAPI + uvicorn + DuckDB, same Parquet files": lambda: start_ms(BARE_NODE, FLIGHTS_BY_HAND)},
        )
    ]


@contextlib.contextmanager
def small_start() -> Iterator[Sequence[Case]]:
    """An application that is one file: a cube over six rows."""
    with small_application() as (node, bare):
        start_ms(node, SALES), start_ms(bare, SALES_BY_HAND)
        yield [
            Case(
                "small",
                "Start of a node with a small CSV file",
                lambda: start_ms(node, SALES),
                {"FastAPI + uvicorn + DuckDB, same file": lambda: start_ms(bare, SALES_BY_HAND)},
            )
        ]


@contextlib.contextmanager
def small_application() -> Iterator[tuple[Sequence[str], Sequence[str]]]:
    """Yield the commands that serve a small file: our node, and the same stack by hand."""
    with TemporaryDirectory(prefix="benchmark-small-") as folder:
        Path(folder, "sales.csv").write_text(SMALL_FILE)
        Path(folder, "application.yml").write_text(SMALL_APPLICATION)
        settings = ("--server.port={port}", f"--app.data-dir={folder}/data")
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


@contextlib.contextmanager
def lone_node() -> Iterator[Sequence[Case]]:
    """A small application with a section cluster, alone on an empty folder, against the same one without."""
    for settings in (CLUSTERED, ()):
        ready_ms(SMALL, *settings)
    yield [
        Case(
            "alone",
            "Start of a node that creates a new cluster",
            lambda: ready_ms(SMALL, *CLUSTERED),
            {"the same node without a cluster": lambda: ready_ms(SMALL)},
            Target(1.2),
        )
    ]


@contextlib.contextmanager
def relational_start() -> Iterator[Sequence[Case]]:
    """Both sides import SQLAlchemy, psycopg and Alembic."""

    def added_ms() -> float:
        return _relational_start_ms("starter") - _relational_start_ms("imports")

    title = "Processor time that the starter `sql` adds to a start, excluding imports"
    yield [Case("sql-start", title, added_ms, target=Target(200, of="ms"))]


def _relational_start_ms(subject: str) -> float:
    with TemporaryDirectory(prefix="benchmark-sql-") as folder:
        command = python("-m", "benchmarks.subjects.relational_start", subject, folder)
        printed = subprocess.run(command, check=True, cwd=ROOT, env=environment(), capture_output=True, text=True)
    return float(printed.stdout.splitlines()[-1])


def ready_ms(target: str, *settings: str) -> float:
    """Start a node on an empty folder once and return how long it took until its ready file was there."""
    with TemporaryDirectory(prefix="benchmark-alone-") as folder:
        ready = Path(folder, "ready.json")
        return until_ready_ms(
            af("run", target, "--server.port=0", f"--app.data-dir={folder}/data", f"--ready-file={ready}", *settings),
            ready,
        )


def start_ms(command: Sequence[str], path: str) -> float:
    """Start a server once and return how long it took to answer."""
    with served(command, path) as server:
        return server.ready_ms
