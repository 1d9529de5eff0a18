"""The tools around a cube: an assistant's query, `af query`, and moving rows away from a node."""

from __future__ import annotations

import contextlib
import itertools
import json
import resource
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import duckdb

from app_framework.client import connect
from benchmarks.comparison import Case, Target
from benchmarks.machine import read_processor_time_s, wait_until_idle
from benchmarks.processes import START_TIMEOUT_S, Served, af, environment, python, served
from benchmarks.wire import KeepAlive

ROW_COUNTS = (100_000, 1_000_000)
QUERIES_EACH = 20
SALES = """
SELECT 'customer-' || hash(i, 1) % ({rows} // 10) AS customer, 'product-' || hash(i, 2) % 1000 AS product,
       'city-' || hash(i, 3) % 50 AS city, (1 + hash(i, 4) % 9)::INTEGER AS units
FROM range({rows}) AS numbers(i)
"""
MODEL = """
server: {answer-cache: 0, access-log: false}
database: {tables: {sales: {source: {parquet: sales.parquet}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        aggregates: none
        dimensions: {Customer: [customer], Product: [product], City: [city]}
        measures: {units: {sum: units}}
"""
DISTRIBUTION = """
distribution:
  data-cubes: {sales: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [city]}}}}
"""
PRINT_TABLE = """
import duckdb
rows = duckdb.sql("SELECT customer, sum(units)::TEXT FROM 'sales.parquet' GROUP BY 1 ORDER BY 1").fetchall()
rows.insert(0, ("customer", "units"))
left, right = (max(len(row[at]) for row in rows) for at in (0, 1))
print("\\n".join(f"{customer:<{left}}  {units:>{right}}" for customer, units in rows))
"""


@dataclass(frozen=True, slots=True)
class Shop:
    """A node over generated sales."""

    server: Served
    folder: Path

    @property
    def url(self) -> str:
        """The address of the node."""
        return f"http://127.0.0.1:{self.server.port}"

    def time_ms(self, work: Callable[[], object], count: int = 1) -> float:
        """Return the mean processor time of some work in the node, in this process and in its finished children."""
        before_s = self._read_time_s()
        for _ in range(count):
            work()
        return (self._read_time_s() - before_s) * 1000 / count

    def _read_time_s(self) -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return read_processor_time_s(self.server.pid) + time.process_time() + children.ru_utime + children.ru_stime


@contextlib.contextmanager
def compare_assistant() -> Iterator[Sequence[Case]]:
    """Yield the comparison of `query_cube` with the same query over HTTP. Each query has another customer."""
    with _open_shop(ROW_COUNTS[-1], MODEL) as shop, KeepAlive(shop.server.port) as connection:
        customers = (f"customer-{number}" for number in itertools.count())

        def query_as_assistant(customer: str = "") -> Any:
            arguments = {"cube": "sales", **_build_query(customer or next(customers))}
            call = {"name": "query_cube", "arguments": arguments}
            response = connection.post("/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call})
            result = json.loads(response.body)["result"]["structuredContent"]
            return sorted([*result["rows"], [None, result["total"]["units"]]], key=str)

        def query_over_http(customer: str = "") -> Any:
            query = {**_build_query(customer or next(customers)), "totals": "grand"}
            return sorted(json.loads(connection.post("/cubes/sales/query", query).body)["rows"], key=str)

        _require_equal(query_as_assistant("customer-99999"), query_over_http("customer-99999"))
        title = f"An assistant's query with a filter by one of {ROW_COUNTS[-1] // 10:,} customers, processor time"
        ours = partial(shop.time_ms, query_as_assistant, QUERIES_EACH)
        references = {"the same query over HTTP": partial(shop.time_ms, query_over_http, QUERIES_EACH)}
        yield [Case("assistant", title, ours, references, Target(1.3))]


@contextlib.contextmanager
def compare_terminal() -> Iterator[Sequence[Case]]:
    """Yield the comparisons of `af query` with a script that prints the same table."""
    with contextlib.ExitStack() as stack:
        cases = []
        for rows in ROW_COUNTS:
            shop = stack.enter_context(_open_shop(rows, MODEL))
            command = af("query", "sales", f"--url={shop.url}", "--by=customer", "--measure=units")
            run_ours = partial(_read_output, command, shop.folder)
            run_script = partial(_read_output, python("-c", PRINT_TABLE), shop.folder)
            _require_equal(run_ours().split(), run_script().split())
            title = f"`af query` prints {rows // 10:,} rows, processor time with that of the node"
            references = {"a script with DuckDB": partial(shop.time_ms, run_script)}
            cases.append(Case(f"terminal-{rows}", title, partial(shop.time_ms, run_ours), references))
        yield cases


@contextlib.contextmanager
def compare_moves() -> Iterator[Sequence[Case]]:
    """Yield the comparisons of what the old node does when rows move. Each sample takes another of 50 cities."""
    with contextlib.ExitStack() as stack:
        yield [_create_move_case(stack, rows) for rows in ROW_COUNTS]


def _create_move_case(stack: contextlib.ExitStack, rows: int) -> Case:
    shop = stack.enter_context(_open_shop(rows, MODEL + DISTRIBUTION, "/cubes/world/query?measures=units"))
    client = stack.enter_context(connect(shop.url))
    engine = stack.enter_context(duckdb.connect())
    engine.execute(f"CREATE TABLE sales AS {SALES.format(rows=rows)}")
    own_cities, plain_cities = itertools.tee(f"city-{number}" for number in range(50))

    def move_city() -> object:
        city = next(own_cities)
        distribution = client.cubes["sales"].distribution
        _require_equal(distribution.mask("city", [city]).complete, True)
        client.post("/database/tables/sales/delete", {"where": {"city": city}})
        distribution.unmask("city", [city])
        return client.cubes["world"].query("units").rows[0][0]

    def delete_city() -> object:
        engine.execute("DELETE FROM sales WHERE city = ?", [next(plain_cities)])
        return engine.execute("SELECT sum(units) FROM sales").fetchall()[0][0]

    _require_equal(move_city(), delete_city())
    title = f"Mask, delete and unmask {rows // 50:,} of {rows:,} rows, and query the rest, processor time"
    references = {"DELETE and SELECT in DuckDB": partial(shop.time_ms, delete_city)}
    return Case(f"move-{rows}", title, partial(shop.time_ms, move_city), references)


@contextlib.contextmanager
def _open_shop(rows: int, model: str, path: str = "/cubes/sales/query?measures=units") -> Iterator[Shop]:
    with TemporaryDirectory(prefix="benchmark-tools-") as name:
        folder = Path(name)
        with duckdb.connect() as engine:
            engine.execute(f"COPY ({SALES.format(rows=rows)}) TO '{folder / 'sales.parquet'}'")
        (folder / "application.yml").write_text(model, encoding="utf-8")
        with served(af("run", "--server.port={port}"), path, folder) as server:
            wait_until_idle(server.pid)
            yield Shop(server, folder)


def _build_query(customer: str) -> dict[str, object]:
    return {"measures": ["units"], "levels": ["product"], "where": {"customer": customer}}


def _read_output(command: Sequence[str], folder: Path) -> bytes:
    done = subprocess.run(
        command, cwd=folder, env=environment(), capture_output=True, check=True, timeout=START_TIMEOUT_S
    )
    return done.stdout


def _require_equal(ours: object, expected: object) -> None:
    if ours != expected:
        raise RuntimeError(f"the result is {ours!r:.200} instead of {expected!r:.200}")
