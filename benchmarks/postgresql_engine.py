"""A cube over rows that stay in PostgreSQL: the work of the server, against that for SQL by hand."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from functools import partial

import psycopg

from app_framework.olap import CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner, fresh_database, postgres
from benchmarks.comparison import Case, Target
from benchmarks.machine import read_processor_time_s

ROWS = 1_200_000
TENANTS = 20
QUERIES = 12
FILL = f"""
CREATE TABLE orders AS SELECT CAST(i AS bigint) AS id, i % {TENANTS} AS tenant, 'product ' || i % 37 AS product,
    CAST(i % 10000 / 100.0 AS numeric(12,2)) AS price,
    TIMESTAMPTZ '2025-01-01 00:00+00' + i * interval '365 days' / {ROWS} AS placed
FROM generate_series(0, {ROWS - 1}) AS i;
CREATE INDEX ON orders (tenant, placed)"""
MODEL = """
database: {tables: {orders: {source: {engine: shop/orders}}}}
schemas:
  Shop:
    base: orders
    cubes:
      orders:
        dimensions: {Tenant: [tenant], Product: [product], Time: {date: placed, levels: [year, month]}}
        measures: {orders: {count: "*"}, revenue: {sum: price}}
"""
BY_HAND = """
SELECT product, count(*), sum(price) FROM orders WHERE tenant = %s AND placed >= %s AND placed < %s GROUP BY product"""
OTHER_SESSIONS = """
SELECT pid FROM pg_stat_activity
WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"""


@contextlib.contextmanager
def query_in_place() -> Iterator[Sequence[Case]]:
    """Both sides ask for the same months. No parallel workers run, whose time would not be counted."""
    with postgres() as server, fresh_database(server) as created:
        address = created.replace("+psycopg", "")
        with psycopg.connect(address, autocommit=True, prepare_threshold=None) as connection:
            connection.execute(FILL)
            connection.execute("VACUUM ANALYZE orders")
            connection.execute(f"ALTER DATABASE {connection.info.dbname} SET max_parallel_workers_per_gather = 0")
            connection.execute("SET max_parallel_workers_per_gather = 0")
            settings = {"engines.shop.url": address, "engines.shop.refresh": "1h"}
            with ContextRunner([OlapAutoConfiguration]).yaml(MODEL).properties(settings).run() as context:

                def ask_cube(tenant: int, month: int) -> list[tuple[object, ...]]:
                    where = {"tenant": tenant, "year": 2025, "month": month}
                    query = CubeQuery(["orders", "revenue"], ["product"], where)
                    return [*context[Manager].query_sync("orders", query).rows]

                def ask_by_hand(tenant: int, month: int) -> list[tuple[object, ...]]:
                    ends = [datetime(2025 + first // 12, first % 12 + 1, 1, tzinfo=UTC) for first in (month - 1, month)]
                    return connection.execute(BY_HAND, [tenant, *ends]).fetchall()

                if sorted(ask_cube(7, 3), key=str) != sorted(ask_by_hand(7, 3), key=str):
                    raise RuntimeError("the cube and the SQL by hand have different results")
                sessions = [pid for (pid,) in connection.execute(OTHER_SESSIONS)]
                ours = partial(_time_server_ms, ask_cube, sessions, itertools.count())
                theirs = partial(_time_server_ms, ask_by_hand, [connection.info.backend_pid], itertools.count())
                title = f"One tenant's month of {ROWS:,} rows in PostgreSQL, processor time of the server"
                yield [Case("postgresql", title, ours, {"SQL by hand": theirs}, Target(1.5))]


def _time_server_ms(ask: Callable[[int, int], object], sessions: Sequence[int], numbers: Iterator[int]) -> float:
    """Return the processor time of some sessions for one query, over a block of different ones."""
    before_s = sum(map(read_processor_time_s, sessions))
    for number in itertools.islice(numbers, QUERIES):
        ask(number % TENANTS, number % 12 + 1)
    return (sum(map(read_processor_time_s, sessions)) - before_s) * 1000 / QUERIES
