"""A model with lookups and levels from measures, whose tables are on the node or in an engine."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import yaml

from app_framework.boot import ApplicationContext
from app_framework.engines.comparison import are_equal
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import ContextRunner
from tests.engines.one_table import runner

TABLES = {
    "orders": """SELECT i AS id, nullif('c' || i * i % 23, 'c1') AS customer, ['N', 'S', NULL][1 + i % 3] AS region,
        ['EUR', 'SEK', 'USD', NULL][1 + i % 4] AS currency, CAST(i * i % 17 / 4 AS DECIMAL(8,2)) AS amount,
        CAST(i % 5 AS INT) AS items, DATE '2024-01-20' + CAST(i AS INT) AS day FROM range(120) r(i)""",
    "rates": """SELECT ['SEK', 'USD'][1 + i % 2] AS currency, DATE '2024-02-01' + CAST(i // 4 * 30 AS INT) AS since,
        CAST(i // 2 % 2 AS INT) AS kind, CAST(0.2 + i / 8 AS DECIMAL(9,4)) AS rate FROM range(12) r(i)""",
}
CUBE = """
dimensions:
  Customer: [customer]
  Region: [region]
  Currency: [currency]
  Time: {date: day, levels: [year, month, date]}
  Reversed: [{backwards: "reverse(customer)"}]
  Frequency: {levels: {orders_made: {per: [customer], of: n}}}
  Size: {levels: {bought: {per: [customer, month], of: pieces}}}
  Value: {levels: {spent: {per: [backwards], of: total}}}
  Cohort: {levels: {joined: {per: [customer], of: first_day}}}
  Share: {levels: {part: {per: [region], of: per_order}}}
measures:
  n: {count: "*"}
  total: {sum: amount}
  pieces: {sum: items}
  first_day: {min: day}
  buyers: {count_distinct: customer}
  per_order: {formula: "pieces / n"}
  running: {cumulative: total, level: month}
  rate: {lookup: rates.rate, by: {currency: currency, date: latest(since)}, where: {kind: 1}}
  first_rate: {lookup: rates.rate, by: {currency: currency}, where: {kind: 0, since: 2024-02-01}}
  converted: {formula: "total * coalesce(rate, 1)"}
  euros: {per: [currency, date], aggregate: sum, of: converted}
"""
MEASURES = ["n", "total", "buyers", "running", "rate", "first_rate", "euros"]
LEVELS = ["region", "currency", "month", "backwards", "orders_made", "bought", "spent", "joined", "part"]
FILTERS = {
    "region": ["N", None],
    "month": [2, 3],
    "orders_made": {"from": 10},
    "bought": [0, 2, 4, 5],
    "spent": {"to": 20},
    "joined": {"from": "2024-01-23"},
}


def write_tables(folder: Path) -> dict[str, Path]:
    """Write each table as a Parquet file."""
    files = {name: folder / f"{name}.parquet" for name in TABLES}
    with duckdb.connect() as connection:
        for name, rows in TABLES.items():
            connection.sql(rows).write_parquet(str(files[name]))
    return files


def configure(sources: Mapping[str, Path | str], **engines: str) -> ContextRunner:
    """Return the application. A source is a file, or a table of an engine."""
    tables = {
        name: {"source": {"parquet" if isinstance(source, Path) else "engine": str(source)}}
        for name, source in sources.items()
    }
    settings = {
        "database": {"tables": tables},
        "schemas": {"S": {"base": "orders", "cubes": {"c": yaml.safe_load(CUBE)}}},
        **({"engines": {name: {"url": url} for name, url in engines.items()}} if engines else {}),
    }
    return runner.yaml(yaml.safe_dump(settings, sort_keys=False))


def check_queries(both: list[ApplicationContext], seed: int, count: int) -> None:
    """Compare generated queries and their drillthroughs, with and without a rule."""
    draw = Random(seed)
    for _ in range(count):
        where = dict(draw.sample(sorted(FILTERS.items()), draw.randint(0, 2)))
        query = {
            "measures": draw.sample(MEASURES, 2),
            "levels": draw.sample(LEVELS, draw.randint(0, 3)),
            "where": where,
            "totals": draw.choice(["none", "grand", "all"]),
        }
        cubes: list[Any] = [context[Manager].cube("c") for context in both]
        if rule := draw.choice([None, {"region": "N"}]):
            cubes = [cube.readable(ReadablePart((rule,))) for cube in cubes]
        expected, found = (_read(cube, query) for cube in cubes)
        assert are_equal(expected, found), (query, rule, expected, found)


def _read(cube: Any, query: dict[str, Any]) -> object:
    cells = [*cube.query_sync(CubeQuery.parse(query)).rows]
    with cube.drillthrough_sync(Drillthrough(columns=["id"], where=query["where"])) as rows:
        return cells, rows.count, sorted(rows)
