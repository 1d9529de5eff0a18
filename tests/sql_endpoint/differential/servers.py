"""A node and a PostgreSQL server with the same rows."""

from __future__ import annotations

import csv
import random
import secrets
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import psycopg

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner, postgres
from app_framework.web.autoconfigure import WebAutoConfiguration

AUTO = [
    *(WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SecurityAutoConfiguration),
    SqlEndpointAutoConfiguration,
]
COLUMNS = {
    "sales": {
        "country": "text", "city": "text", "product": "text", "qty": "bigint", "price": "decimal(10,2)",
        "discount": "double", "day": "date", "placed": "timestamp", "paid": "timestamptz", "online": "boolean",
        "revenue": "decimal(12,2)", "units": "bigint", "weight": "double", "customers": "bigint", "rating": "double",
        "peak": "decimal(12,2)",
    },
    "targets": {"country": "text", "year": "bigint", "target": "decimal(12,2)"},
}  # fmt: skip
MODEL = """
server: {port: 0}
sql-endpoint: {port: 0, statement-timeout: 60s}
database:
  tables:
    sales: {source: {csv: sales.csv}, columns: %(sales)r}
    targets: {source: {csv: targets.csv}, columns: %(targets)r}
schemas:
  Sales:
    base: sales
    cubes:
      sales:
        dimensions:
          Place: [country, city]
          Product: [product]
          Quantity: [qty]
          Price: [price]
          Discount: [discount]
          Day: {levels: {day: day}}
          Placed: {levels: {placed: placed}}
          Paid: {levels: {paid: paid}}
          Online: [online]
        measures:
          revenue: {sum: revenue}
          units: {sum: units}
          weight: {sum: weight}
          customers: {count_distinct: customers}
          rating: {avg: rating}
          peak: {max: peak}
  Targets:
    base: targets
    cubes:
      targets:
        dimensions: {Place: [country], Year: [year]}
        measures: {target: {sum: target}}
"""
PLACES = [
    ("AT", "Wien"), ("AT", "Graz"), ("AT", None), ("NO", "Oslo"), ("NO", "Bergen"), ("CH", "Zürich"), ("CH", "Bern"),
    ("US", "New York"), ("US", "O'Hare"), (None, "wien"), (None, None),
]  # fmt: skip
Connection = psycopg.Connection[Any]


@contextmanager
def connect_to_both() -> Iterator[tuple[Connection, Connection]]:
    """Start both servers, and yield connections to PostgreSQL and to the SQL endpoint."""
    options: dict[str, Any] = {"autocommit": True, "prepare_threshold": None, "cursor_factory": psycopg.RawCursor}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        address, name = stack.enter_context(postgres()), f"test_{secrets.token_hex(8)}"
        server = stack.enter_context(psycopg.connect(address, autocommit=True))
        # Cubes sort texts by code point, and know the cases of all letters.
        server.execute(f"CREATE DATABASE {name} TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C.UTF-8'")
        stack.callback(server.execute, f"DROP DATABASE {name} WITH (FORCE)")
        reference = stack.enter_context(psycopg.connect(address, dbname=name, **options))
        for table, rows in {"sales": _sales(), "targets": _targets()}.items():
            with (folder / f"{table}.csv").open("w", encoding="utf-8", newline="") as file:
                csv.writer(file).writerows([list(COLUMNS[table]), *rows])
            columns = ", ".join(f"{column} {kind}" for column, kind in COLUMNS[table].items())
            reference.execute(f"CREATE TABLE {table} ({columns.replace('double', 'float8')})")
            with reference.cursor().copy(f"COPY {table} FROM STDIN (FORMAT csv, HEADER)") as copy:
                copy.write((folder / f"{table}.csv").read_bytes())
        (folder / "application.yml").write_text(MODEL % COLUMNS, encoding="utf-8")
        node = stack.enter_context(ContextRunner(AUTO).directory(folder).run())
        yield reference, stack.enter_context(psycopg.connect(node.addresses["postgresql"], user="ana", **options))


def _sales() -> list[list[object]]:
    """Return rows with nulls, negative numbers, halves, ends of months and changes of the clocks.

    Doubles are multiples of 1/8, so that their sums do not depend on the order of the rows.
    """
    draw = random.Random(0)
    edges = ["2023-12-31 23:30", "2024-01-01", "2024-02-29 12:00", "2024-03-31 00:30", "2024-03-10 06:45", "2024-10-27"]
    moments = [datetime.fromisoformat(each) for each in edges]
    moments += [datetime.fromisoformat("2023-11-01") + timedelta(seconds=draw.randrange(34_000_000)) for _ in range(40)]
    rows = []
    for _ in range(200):
        placed = draw.choice(moments)
        values = [
            draw.choice(["tea", "Green Tea", "coffee", " mate ", "A-100", "b_2", "50% off"]),
            draw.randint(-3, 12),
            draw.choice(["0.00", "0.50", "1.50", "2.50", "9.95", "19.99", "100.00", "-2.50", "33.33"]),
            draw.choice([0, 0.125, 0.25, 0.5, 1.5, 2.5, -0.5]),
            placed.date(),
            placed,
            (placed + timedelta(hours=draw.choice([0, 2, 30]))).replace(tzinfo=UTC),
            draw.choice(["true", "false"]),
            f"{draw.randint(-5_000, 90_000) / 100:.2f}",
            draw.randint(-4, 40),
            draw.randint(0, 400) / 8,
            draw.randint(1, 30),
            draw.randint(2, 10) / 2,
            f"{draw.randint(0, 50_000) / 100:.2f}",
        ]
        rows.append([*draw.choice(PLACES), *(None if draw.random() < 0.08 else value for value in values)])
    return rows


def _targets() -> list[list[object]]:
    countries = ["AT", "NO", "US", "DE", None]
    return [[country, year, f"{year * (n + 1)}.50"] for n, country in enumerate(countries) for year in (2023, 2024)]
