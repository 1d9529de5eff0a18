"""A table of sales with UUIDs as text keys, in a node and in DuckDB alone, and the rows that are written to it.

The keys are UUIDs in a text column, and every second row replaces another. Both sides write to a file with one engine
thread. The processor time of the node includes HTTP, and that of DuckDB does not.
"""

from __future__ import annotations

import hashlib
import random
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb

from benchmarks.facts import Ground
from benchmarks.processes import Served, af, served
from benchmarks.start import READY
from benchmarks.wire import KeepAlive

Sale = dict[str, object]

SALES = """
SELECT md5(i::text)::uuid::text AS id, 'shop ' || hash(i) % 50 AS shop, 'region ' || hash(i) % 5 AS region,
  'product ' || hash(i || 'p') % 200 AS product, (1 + i * 12 // $rows)::int AS month,
  'channel ' || hash(i || 'c') % 3 AS channel, (1 + hash(i || 'q') % 9)::int AS qty,
  (hash(i || 'x') % 100000 / 100)::decimal(8,2) AS price, hash(i || 'w') % 9973 / 7 AS weight
FROM range($rows) AS numbers(i)
"""
MODEL = """\
database:
  path: sales.duckdb
  threads: 1
  tables:
    sales: {source: {parquet: "%s"}, key: id}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        aggregates: auto
        dimensions: {Region: [region], Shop: [shop], Product: [product], Month: [month], Channel: [channel]}
        measures:
          orders: {count: "*"}
          units: {sum: qty}
          revenue: {sum: price}
          mean: {avg: price}
          kilos: {sum: weight}
          dearest: {max: price}
"""


def choose_size(ground: Ground) -> int:
    """Return the number of sales, which is 3 million in a whole run."""
    return ground.rows // 2


@contextmanager
def write_sales(rows: int) -> Iterator[Path]:
    """Yield a Parquet file with the sales that are loaded at the start."""
    with TemporaryDirectory(prefix="benchmark-live-") as folder:
        with duckdb.connect() as connection:
            connection.sql(SALES, params={"rows": rows}).write_parquet(f"{folder}/sales.parquet")
        yield Path(folder, "sales.parquet")


def generate_upserts(rows: int) -> Iterator[Sale]:
    """Yield the same sales on each call. Every second one replaces a loaded row, and the others are new."""
    chance = random.Random(1)
    for turn, number in enumerate(chance.sample(range(rows), min(rows, 100_000))):
        shop = chance.randrange(50)
        seed = str(number if turn % 2 else rows + number)
        yield {
            "id": str(uuid.UUID(hashlib.md5(seed.encode(), usedforsecurity=False).hexdigest())),
            "shop": f"shop {shop}",
            "region": f"region {shop % 5}",
            "product": f"product {chance.randrange(200)}",
            "month": 12,
            "channel": f"channel {chance.randrange(3)}",
            "qty": chance.randrange(1, 10),
            "price": chance.randrange(100_000) / 100,
            "weight": chance.random() * 1_000,
        }


@contextmanager
def serve_sales(file: Path) -> Iterator[Served]:
    """Start a node with the cube `sales` over a database file."""
    with TemporaryDirectory(prefix="benchmark-live-") as folder:
        Path(folder, "application.yml").write_text(MODEL % file.as_posix(), encoding="utf-8")
        with served(af("run", "--server.port={port}"), READY, Path(folder)) as node:
            yield node


def post_sale(connection: KeepAlive, sale: Sale) -> None:
    """Commit a row over HTTP. Any refusal fails the benchmark, also a 429."""
    response = connection.post("/database/tables/sales/rows", [sale])
    if response.status != 200:
        raise RuntimeError(f"answered {response.status}: {response.body[:500].decode(errors='replace')}")


@contextmanager
def open_reference(file: Path) -> Iterator[duckdb.DuckDBPyConnection]:
    """Load the sales into a file of DuckDB alone, with a primary key."""
    with (
        TemporaryDirectory(prefix="benchmark-live-") as folder,
        duckdb.connect(f"{folder}/reference.duckdb", config={"threads": 1}) as connection,
    ):
        connection.execute("CREATE TABLE sales AS FROM read_parquet(?)", [str(file)]).fetchall()
        connection.execute("ALTER TABLE sales ADD PRIMARY KEY (id); CHECKPOINT").fetchall()
        yield connection


class ReferenceWriter:
    """Commits rows to DuckDB alone. A deletion and an insert take half the time of INSERT OR REPLACE."""

    def __init__(self, connection: duckdb.DuckDBPyConnection) -> None:
        self._connection = connection
        texts = "BEGIN", "DELETE FROM sales WHERE id = ?", "INSERT INTO sales VALUES (?,?,?,?,?,?,?,?,?)", "COMMIT"
        self._statements = [connection.extract_statements(text)[0] for text in texts]

    def upsert(self, sale: Sale) -> None:
        """Commit a row."""
        for statement, values in zip(self._statements, ([], [sale["id"]], [*sale.values()], []), strict=True):
            self._connection.execute(statement, values).fetchall()
