"""Large responses: a million cells as JSON and as Arrow, and a drillthrough that is streamed."""

from __future__ import annotations

import contextlib
import http.client
import json
import random
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import pyarrow as pa

from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground
from benchmarks.machine import most_memory_mb, resident_memory_mb
from benchmarks.processes import python, served
from benchmarks.start import HEALTH
from benchmarks.trials import Bound, Figure, Tell

MEASURES = ("quantity", "revenue", "cost", "weight", "delay")
COLUMNS = ("sale", "day", "product", "store", "customer", "quantity", "revenue", "channel")
CELLS = 1_000_000
DRILLED = 1_000_000
ARROW = "application/vnd.apache.arrow.stream"
JSON = "application/json"
PIECE = 1 << 18
TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class Received:
    """A response with the times of its arrival.

    Args:
        first_ms: until its first byte.
        total_ms: until its last.
        body: all of it.
    """

    first_ms: float
    total_ms: float
    body: bytes


def receive(port: int, path: str, document: object, accept: str) -> Received:
    """Ask on a new connection and read the response as it comes.

    Raises:
        RuntimeError: it is not 200.
    """
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        body = json.dumps(document)
        started = time.perf_counter()
        connection.request("POST", path, body, {"Accept": accept, "Content-Type": JSON})
        response = connection.getresponse()
        parts = [response.read1(PIECE)]
        first_ms = (time.perf_counter() - started) * 1000
        while part := response.read1(PIECE):
            parts.append(part)
        total_ms = (time.perf_counter() - started) * 1000
        if response.status != 200:
            raise RuntimeError(f"answered {response.status}: {b''.join(parts)[:500].decode(errors='replace')}")
        return Received(first_ms, total_ms, b"".join(parts))


@contextlib.contextmanager
def large_answers(ground: Ground) -> Iterator[Sequence[Case]]:
    """Each time about other sales, beside each other on disk, so that little is spent on finding them."""
    rows = min(CELLS // (len(MEASURES) + 1), ground.rows)
    drilled = min(DRILLED, ground.rows)
    command = python("-m", "benchmarks.subjects.bare_facts", "{port}", str(ground.copied_file()))
    with served(command, HEALTH) as bare:
        sql = f"""SELECT sale, {", ".join(f"sum({name}) AS {name}" for name in MEASURES)} FROM sales
                  WHERE sale BETWEEN ? AND ? GROUP BY sale ORDER BY sale"""
        every = f"SELECT {', '.join(COLUMNS)} FROM sales WHERE sale BETWEEN ? AND ?"

        def ours(accept: str) -> Received:
            where = dict(zip(("from", "to"), _span(ground.rows, rows), strict=True))
            query = {"measures": MEASURES, "levels": ["sale"], "where": {"sale": where}}
            return receive(ground.node.port, "/cubes/facts/query", query, accept)

        def by_hand(path: str = "/cells", accept: str = JSON) -> Received:
            query = {"sql": sql, "parameters": _span(ground.rows, rows)}
            return receive(bare.port, path, query, accept)

        def drill() -> Received:
            return _drilled(ground, drilled)

        def buffered() -> Received:
            query = {"sql": every, "parameters": _span(ground.rows, drilled)}
            return receive(bare.port, "/arrow", query, ARROW)

        _expect_equal(json.loads(ours(JSON).body), json.loads(by_hand().body), rows)
        if (found := pa.ipc.open_stream(ours(ARROW).body).read_all().num_rows) != rows:
            raise RuntimeError(f"{found} rows as Arrow, and not {rows}")
        cells = f"{rows * (len(MEASURES) + 1):,} cells"
        pydantic = {"FastAPI + DuckDB with a pydantic model": lambda: by_hand().total_ms}
        in_one_piece = "FastAPI + DuckDB, Arrow in one piece"
        arrow = {in_one_piece: lambda: by_hand("/arrow", ARROW).total_ms}
        yield [
            Case("cells", f"{cells} as JSON over HTTP", lambda: ours(JSON).total_ms, pydantic),
            Case("cells-arrow", "… as Arrow", lambda: ours(ARROW).total_ms, arrow),
            Case(
                "drill",
                f"Drillthrough of {drilled:,} rows with {len(COLUMNS)} columns as Arrow",
                lambda: drill().total_ms,
                {in_one_piece: lambda: buffered().total_ms},
                Target(200, of="ms"),
            ),
            Case(
                "first-byte",
                "… until the first byte",
                lambda: drill().first_ms,
                {in_one_piece: lambda: buffered().first_ms},
            ),
        ]


def drillthrough_memory(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """How much more memory a node needs at most while it sends the rows of a cell."""
    grown = []
    with ground.fresh_node() as node:
        _drilled(ground, 1000, node.port)
        for trial in range(trials):
            tell(f"drillthrough {trial + 1} of {trials}")
            before_mb = resident_memory_mb(node.pid)
            with most_memory_mb(node.pid) as most_mb:
                _drilled(ground, min(DRILLED, ground.rows), node.port)
            grown.append(most_mb() - before_mb)
    return [
        Figure(
            f"Additional memory during a drillthrough of {min(DRILLED, ground.rows):,} rows", grown, "MB", Bound(150)
        )
    ]


def _drilled(ground: Ground, count: int, port: int | None = None) -> Received:
    where = dict(zip(("from", "to"), _span(ground.rows, count), strict=True))
    document = {"coordinates": {}, "columns": COLUMNS, "where": {"sale": where}}
    return receive(port or ground.node.port, "/cubes/facts/drillthrough", document, ARROW)


def _span(rows: int, count: int) -> list[int]:
    first = random.randint(0, rows - count)
    return [first, first + count - 1]


def _expect_equal(ours: dict[str, list[list[object]]], theirs: list[dict[str, object]], rows: int) -> None:
    """Refuse to compare times of results that do not have the same shape."""
    if not len(ours["rows"]) == len(theirs) == rows or len(ours["rows"][0]) != len(theirs[0]):
        raise RuntimeError(f"{len(ours['rows'])} and {len(theirs)} rows, and not {rows}")
