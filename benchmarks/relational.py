"""How long a table takes to copy a query of PostgreSQL: by our feed, and by `COPY` into DuckDB alone."""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
import time
from collections.abc import Iterator, Sequence

import duckdb
import psycopg
from sqlalchemy import make_url

from app_framework.database import Database, Table
from app_framework.sql import DatabaseSettings, SqlDatabase
from app_framework.sql.copying.table_feed import SqlTableFeed
from app_framework.sql.copying.tables import create_query
from app_framework.sql.database import read_address
from app_framework.testing import postgres
from benchmarks.comparison import Case, Target

ROWS = 500_000
COLUMNS = {
    "id": "bigint", "code": "uuid", "customer": "varchar", "price": "decimal(12,2)", "placed": "timestamptz",
    "state": "varchar", "numbers": "integer[]", "note": "varchar",
}  # fmt: skip
QUERY = "SELECT * FROM orders"
FILL = f"""
CREATE TABLE orders AS SELECT i::bigint AS id, gen_random_uuid() AS code, 'customer ' || i % 1000 AS customer,
    (i % 10000 / 100.0)::numeric(12,2) AS price, now() + i * interval '1 second' AS placed,
    (ARRAY['new', 'paid', 'sent'])[1 + i % 3] AS state, ARRAY[i, 2]::int[] AS numbers,
    CASE WHEN i % 3 > 0 THEN 'note ' || i END AS note
FROM generate_series(1, {ROWS}) AS i
"""


@contextlib.contextmanager
def relational_copy() -> Iterator[Sequence[Case]]:
    """Both in this process, into memory, from a server on this machine."""
    with postgres() as address:
        with psycopg.connect(make_url(address).render_as_string(hide_password=False)) as connection:
            connection.execute("DROP TABLE IF EXISTS orders")
            connection.execute(FILL)
        source = SqlDatabase(DatabaseSettings("sql", read_address(address)))
        title = f"Copy {ROWS:,} rows from PostgreSQL into a table with a key"
        references = {"`COPY` into DuckDB alone": lambda: _raw_ms(address)}
        yield [Case("relational", title, lambda: _ours_ms(source), references, Target(1.3))]
        asyncio.run(source.close())


def _ours_ms(source: SqlDatabase) -> float:
    async def copied() -> float:
        with Database.open(tables=[Table("orders", key="id", columns=COLUMNS)]) as database:
            feed = SqlTableFeed("orders", create_query(source, QUERY), 3_600, database)
            started = time.perf_counter()
            await feed.start()
            await feed.wait(600)
            elapsed_s = time.perf_counter() - started
            await feed.stop()
            assert database.query("SELECT count(*) FROM orders") == [(ROWS,)]
            return elapsed_s

    return asyncio.run(copied()) * 1000


def _raw_ms(address: str) -> float:
    listed = ", ".join(f"to_json({name})" if kind.endswith("[]") else name for name, kind in COLUMNS.items())
    started = time.perf_counter()
    with psycopg.connect(address) as connection, duckdb.connect() as target:
        reading_end, writing_end = os.pipe()

        def send() -> None:
            copy = f"COPY (SELECT {listed} FROM orders) TO STDOUT (FORMAT csv)"
            with os.fdopen(writing_end, "wb") as pipe, connection.cursor().copy(copy) as blocks:
                for block in blocks:
                    pipe.write(block)

        sender = threading.Thread(target=send)
        sender.start()
        target.execute(
            f"CREATE TABLE orders AS FROM read_csv('/dev/fd/{reading_end}', columns = {COLUMNS}, auto_detect = false,"
            " header = false, delim = ',', quote = '\"', escape = '\"')"
        )
        sender.join()
        os.close(reading_end)
    return (time.perf_counter() - started) * 1000
