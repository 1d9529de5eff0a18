"""SQL over the PostgreSQL protocol, against the same queries over HTTP; and what connections cost a node."""

from __future__ import annotations

import contextlib
import io
import random
import time
from collections.abc import Callable, Iterator, Sequence
from statistics import median

import adbc_driver_postgresql.dbapi  # type: ignore[import-untyped]
import httpx
import psycopg
import pyarrow as pa

from app_framework.messaging.server import free_port
from benchmarks.answers import ARROW, CELLS, receive
from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground
from benchmarks.machine import resident_memory_mb
from benchmarks.processes import Served
from benchmarks.trials import Bound, Figure, Tell

ASKED = 10
"""The number of small statements of which the p50 is one sample."""

CONNECTIONS = 20
SMALL = "SELECT region, MEASURE(revenue) FROM covered WHERE department = {} GROUP BY region"
LARGE = "SELECT sale, MEASURE(quantity), MEASURE(revenue) FROM facts WHERE sale BETWEEN {} AND {} GROUP BY sale"


@contextlib.contextmanager
def sql_over_the_wire(ground: Ground) -> Iterator[Sequence[Case]]:
    """A small query again and again, one with other filters each time, and a million rows."""
    rows = min(CELLS, ground.rows)
    with listening(ground) as (node, url), psycopg.connect(url, autocommit=True) as connection:
        departments = [row[0] for row in connection.execute("SELECT DISTINCT department FROM covered").fetchall()]

        def same(count: int = ASKED) -> list[object]:
            return [departments[0]] * count

        def other(count: int = ASKED) -> list[object]:
            return [random.choice(departments) for _ in range(count)]

        def wire(asked: Callable[[], list[object]], limit: Callable[[], int]) -> float:
            return median(timed_ms(connection, f"{SMALL.format(repr(value))} LIMIT {limit()}") for value in asked())

        def http(asked: Callable[[], list[object]], limit: Callable[[], int]) -> float:
            return median(by_http_ms(keep, value, limit()) for value in asked())

        def fixed() -> int:
            return 1000

        def new() -> int:
            return random.randint(1000, 1_000_000_000)  # nobody has asked with this limit

        with httpx.Client(base_url=f"http://127.0.0.1:{node.port}") as keep:
            yield [
                Case(
                    "sql-small",
                    "SQL endpoint: a small, repeated statement with psycopg",
                    lambda: wire(same, fixed),
                    {"the same query with httpx": lambda: http(same, fixed)},
                    Target(1.3),
                ),
                Case(
                    "sql-new",
                    "… a new statement",
                    lambda: wire(other, new),
                    {"the same query with httpx": lambda: http(other, new)},
                ),
                Case(
                    "sql-rows",
                    f"… {rows:,} rows through ADBC",
                    lambda: by_adbc_ms(url, ground.rows, rows),
                    {"the same query as Arrow over HTTP": lambda: by_arrow_ms(node, ground.rows, rows)},
                    Target(2),
                ),
            ]


def idle_connections(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """How much more memory a node needs for connections that wait, and how much longer a first statement takes."""
    grown = []
    later = []
    for trial in range(trials):
        tell(f"SQL connections {trial + 1} of {trials}")
        with listening(ground) as (node, url), contextlib.ExitStack() as stack:
            before_mb = resident_memory_mb(node.pid)
            for _ in range(CONNECTIONS):
                connection = stack.enter_context(psycopg.connect(url, autocommit=True))
                first_ms, next_ms = (timed_ms(connection, "SELECT MEASURE(lines) FROM covered") for _ in range(2))
                later.append(first_ms - next_ms)
            grown.append(resident_memory_mb(node.pid) - before_mb)
    return [
        Figure(f"Additional memory for {CONNECTIONS} idle connections to the SQL endpoint", grown, "MB", Bound(200)),
        Figure("Additional time for the first statement of a connection", later, "ms", Bound(150, noisy=True)),
    ]


@contextlib.contextmanager
def listening(ground: Ground) -> Iterator[tuple[Served, str]]:
    """Start a node with the SQL endpoint."""
    port = free_port()
    with ground.fresh_node(f"--sql-endpoint.port={port}") as node:
        yield node, f"postgresql://bench@127.0.0.1:{port}/cubes"


def timed_ms(connection: psycopg.Connection[tuple[object, ...]], statement: str) -> float:
    """Return how long a response takes."""
    started = time.perf_counter()
    connection.execute(statement.encode()).fetchall()
    return (time.perf_counter() - started) * 1000


def by_http_ms(client: httpx.Client, department: object, limit: int) -> float:
    """Return how long the same query takes over HTTP, until its response is read."""
    query = {"measures": ["revenue"], "levels": ["region"], "where": {"department": department}, "limit": limit}
    started = time.perf_counter()
    client.post("/cubes/covered/query", json=query).json()
    return (time.perf_counter() - started) * 1000


def by_adbc_ms(url: str, known: int, rows: int) -> float:
    """Return how long many rows take through ADBC."""
    first = random.randint(0, known - rows)
    with adbc_driver_postgresql.dbapi.connect(url) as connection, connection.cursor() as cursor:
        started = time.perf_counter()
        cursor.execute(LARGE.format(first, first + rows - 1))
        found = cursor.fetch_arrow_table()
        elapsed_ms = (time.perf_counter() - started) * 1000
    expect(found, rows)
    return elapsed_ms


def by_arrow_ms(node: Served, known: int, rows: int) -> float:
    """Return how long they take as Arrow over HTTP."""
    first = random.randint(0, known - rows)
    query = {"measures": ["quantity", "revenue"], "levels": ["sale"]}
    query |= {"where": {"sale": {"from": first, "to": first + rows - 1}}}  # type: ignore[dict-item]
    started = time.perf_counter()
    response = receive(node.port, "/cubes/facts/query", query, ARROW)
    found = pa.ipc.open_stream(io.BytesIO(response.body)).read_all()
    elapsed_ms = (time.perf_counter() - started) * 1000
    expect(found, rows)
    return elapsed_ms


def expect(found: pa.Table, rows: int) -> None:
    """Refuse to compare results of different lengths.

    Raises:
        RuntimeError: rows are missing.
    """
    if found.num_rows != rows:
        raise RuntimeError(f"{found.num_rows} rows and not {rows}")
