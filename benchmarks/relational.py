"""The processor time in which a table copies and polls a query of PostgreSQL, against release 0.9 and ADBC.

Copies and polls of PostgreSQL count the processor time of the node, without that of the server. ADBC fills a table
without a key. We receive rows with psycopg's documented `Copy`, which takes about twice as long for each row as its
undocumented call of libpq.
"""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

import adbc_driver_postgresql.dbapi  # type: ignore[import-untyped]
import duckdb
import psycopg

from app_framework.testing import postgres
from benchmarks.baseline import open_release
from benchmarks.comparison import Case, Target
from benchmarks.processes import ROOT, environment, python

ROWS = 500_000
RELEASE = "0.9.0"
COMMIT = "d19ceeda"
FILL = f"""
CREATE TABLE orders AS SELECT i::bigint AS id, gen_random_uuid() AS code, 'customer ' || i % 1000 AS customer,
    (i % 10000 / 100.0)::numeric(12,2) AS price, now() + i * interval '1 second' AS placed,
    (ARRAY['new', 'paid', 'sent'])[1 + i % 3] AS state, ARRAY[i, 2]::int[] AS numbers,
    CASE WHEN i % 3 > 0 THEN 'note ' || i END AS note
FROM generate_series(1, {ROWS}) AS i
"""


@contextlib.contextmanager
def relational_copy(cache: Path) -> Iterator[Sequence[Case]]:
    """Each release in a process of its own, into memory, from a server on this machine."""
    with postgres() as address, open_release(RELEASE, COMMIT, cache) as release:
        with psycopg.connect(address) as connection:
            connection.execute("DROP TABLE IF EXISTS orders, former_orders")
            connection.execute(FILL)
            connection.execute("CREATE TABLE former_orders AS TABLE orders")  # each side polls only its own changes
        with _run_copier(ROOT, address, "orders") as ours, _run_copier(release.folder, address, "former_orders") as old:
            first = {RELEASE: partial(old, "copy"), "ADBC into DuckDB": partial(_copy_with_adbc_ms, address)}
            yield [
                Case(
                    "relational",
                    f"First copy of {ROWS:,} rows from PostgreSQL",
                    partial(ours, "copy"),
                    first,
                    Target(1),
                ),
                Case(
                    "poll",
                    "Poll these rows without changes",
                    partial(ours, "0"),
                    {RELEASE: partial(old, "0")},
                    Target(0.4),
                ),
                Case(
                    "poll-changes",
                    "Poll these rows with 100 changes",
                    partial(ours, "100"),
                    {RELEASE: partial(old, "100")},
                    Target(0.5),
                ),
            ]


@contextlib.contextmanager
def _run_copier(checkout: Path, address: str, table: str) -> Iterator[Callable[[str], float]]:
    """Yield a function that gives the process a command, and returns its milliseconds."""
    command = python("-P", str(ROOT / "benchmarks" / "relational_copier.py"), address, table)
    environ = {**environment(), "PYTHONPATH": str(checkout)}
    with subprocess.Popen(command, env=environ, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def measure(order: str) -> float:
            assert process.stdout is not None
            print(order, file=process.stdin, flush=True)
            return float(process.stdout.readline())

        assert process.stdout is not None
        assert Path(process.stdout.readline().strip()).parent == checkout, "another framework"
        yield measure


def _copy_with_adbc_ms(address: str) -> float:
    started_s = time.process_time()
    with adbc_driver_postgresql.dbapi.connect(address) as source, source.cursor() as cursor, duckdb.connect() as target:
        cursor.execute("SELECT * FROM orders")
        target.register("received", cursor.fetch_record_batch())
        target.execute("CREATE TABLE orders AS FROM received")
        assert target.execute("SELECT count(*) FROM orders").fetchall() == [(ROWS,)]
        return (time.process_time() - started_s) * 1000
