"""A process that copies a table of PostgreSQL with whichever release it imports. See `relational`.

Each line of its input is `copy`, or the number of rows to change before a poll. It prints the processor time of each.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from collections.abc import AsyncIterator

import psycopg

import app_framework
from app_framework.database import Database, Table
from app_framework.database.feeding.refresh import refresh_tables
from app_framework.sql.copying.table_feed import SqlTableFeed
from app_framework.sql.copying.tables import create_query
from app_framework.sql.database import DatabaseSettings, SqlDatabase, read_address

COLUMNS = {
    "id": "bigint", "code": "uuid", "customer": "varchar", "price": "decimal(12,2)", "placed": "timestamptz",
    "state": "varchar", "numbers": "integer[]", "note": "varchar",
}  # fmt: skip
TIMEOUT_S = 600


async def serve_commands(address: str, table: str) -> None:
    """Measure until the input ends."""
    source = SqlDatabase(DatabaseSettings("sql", read_address(address)))
    with psycopg.connect(address, autocommit=True) as writer:
        async with _copy(source, table) as polled:
            await refresh_tables(polled, ["orders"], TIMEOUT_S)  # until then, the first commit causes further work
            print(app_framework.__path__[0], flush=True)
            while command := (await asyncio.to_thread(sys.stdin.readline)).strip():
                async with contextlib.AsyncExitStack() as opened:
                    if command != "copy":
                        writer.execute(f"UPDATE {table} SET price = price + 1 WHERE id <= {int(command)}".encode())
                    started_s = time.process_time()
                    if command == "copy":
                        database = await opened.enter_async_context(_copy(source, table))
                    else:
                        database = polled
                        await refresh_tables(polled, ["orders"], TIMEOUT_S)
                    elapsed_s = time.process_time() - started_s
                    expected = writer.execute(f"SELECT count(*), sum(price) FROM {table}".encode()).fetchall()
                    assert database.query("SELECT count(*), sum(price) FROM orders") == expected
                print(elapsed_s * 1000, flush=True)
    await source.close()


@contextlib.asynccontextmanager
async def _copy(source: SqlDatabase, table: str) -> AsyncIterator[Database]:
    with Database.open(tables=[Table("orders", key="id", columns=COLUMNS)]) as database:
        feed = SqlTableFeed("orders", create_query(source, f"SELECT * FROM {table}"), 3_600, database)
        await feed.start()
        try:
            await feed.wait(TIMEOUT_S)
            yield database
        finally:
            await feed.stop()


if __name__ == "__main__":
    asyncio.run(serve_commands(*sys.argv[1:]))
