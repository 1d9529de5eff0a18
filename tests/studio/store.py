"""A store with two years of sales, for charts, overviews and dashboards. Tests compute their numbers from `SALES`."""

from __future__ import annotations

import csv
import random
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import date, timedelta
from pathlib import Path
from typing import NamedTuple

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.testing import ContextRunner
from tests.studio.shop import AUTO

MARKUP = '<a href="/x">R&D;</a> $1$ %{y}'
"""A member that a chart library would read as a link, an entity, mathematics and a template."""


class Sale(NamedTuple):
    day: date
    channel: str | None
    item: str
    customer: int
    amount: int
    profit: int


def _make_sales() -> Iterator[Sale]:
    """Yield the sales from 10 January 2024 to 8 January 2026. June 2024 has none, and tea makes a loss."""
    chance = random.Random(1)
    for day in (date(2024, 1, 10) + timedelta(days) for days in range(730)):
        for channel in ("partner", "shop", "web", None) if (day.year, day.month) != (2024, 6) else ():
            item = chance.choice(["cup", "cup", "pot", "tea", MARKUP])
            amount = chance.randint(100, 900)
            yield Sale(day, channel, item, chance.randint(1, 40), amount, amount // (-2 if item == "tea" else 4))


SALES = list(_make_sales())

MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas:
  Store:
    base: sales
    cubes:
      sales:
        dimensions:
          Time: {levels: {year: "year(day)", month: "month(day)", day: day}}
          Channel: [channel]
          Item: [item]
          Customer: [customer]
        measures:
          amount: {sum: amount}
          profit: {sum: profit}
          customers: {count_distinct: customer}
          margin: {formula: profit / amount, format: "0.0%"}
          cost: {formula: amount - profit}
      sliced:
        dimensions: {Channel: {levels: [channel], slicing: true, default: web}}
        measures: {amount: {sum: amount}}
      timeless: {dimensions: {Item: [item]}, measures: {lines: {count: "*"}}}
"""


@contextmanager
def run_store(folder: Path) -> Iterator[str]:
    """Run a node with the store, and yield its URL."""
    with (folder / "sales.csv").open("w", newline="") as file:
        csv.writer(file).writerows([Sale._fields, *SALES])
    (folder / "application.yml").write_text(MODEL)
    with run_node(folder) as url:
        yield url


@contextmanager
def run_node(folder: Path) -> Iterator[str]:
    """Run a node with the `application.yml` of the folder, and yield its URL."""
    runner = ContextRunner([*AUTO, DocumentsAutoConfiguration]).directory(folder)
    with runner.properties({"server.port": 0, "app.data-dir": folder / "data"}).run() as context:
        yield context.addresses["http"]
