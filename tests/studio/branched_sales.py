"""Sales with two scenarios, and the same rows in a database that the framework never sees."""

from __future__ import annotations

import csv
import random
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

import duckdb
import httpx

from app_framework.boot import Clock
from app_framework.testing import ContextRunner
from tests.olap.set_clock import SetClock
from tests.studio.shop import AUTO

TODAY = date(2026, 7, 9)
"""The day of the node and of the last sale."""
MODEL = """
database:
  tables:
    sales: {source: {csv: sales.csv}, key: [id], columns: {sold: date}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions:
          Time:
            hierarchies:
              Month: {levels: {month_name: {column: monthname(sold), caption: Month}}}
              Calendar: {levels: {year: year(sold), month: month(sold), sold: sold}}
              Weekday: {levels: {weekday: isodow(sold)}}
          Quarter: {levels: {quarter: quarter(sold)}}
          Shop: [shop]
          Item: [item]
          Channel: [channel]
        measures:
          amount: {sum: amount}
          orders: {count: "*"}
          largest: {max: amount}
"""
DELETED = {"lean": {"item": ["i09", "i11"]}, "online": {"channel": ["fair", "store"]}}
"""What each branch lacks."""


def _make_sales() -> Iterator[tuple[object, ...]]:
    """Later items sell more, so the top is never the beginning of the alphabet. Only one shop goes to fairs."""
    choice = random.Random(3)
    for number in range(1_300):
        sold = TODAY - timedelta(number * 5 // 12)
        shop = choice.choice(["east", "north", "south", "west"])
        item = max(choice.randrange(12), choice.randrange(12))
        channel = choice.choice(["store", "web"] + ["fair"] * (shop == "east" and sold.year == 2025))
        yield number, sold, shop, f"i{item:02}", channel, choice.randint(1, 1_000)


@contextmanager
def run_sales(folder: Path) -> Iterator[str]:
    """Run a node with the sales and their branches, and yield its address."""
    with (folder / "sales.csv").open("w", newline="") as file:
        csv.writer(file).writerows([["id", "sold", "shop", "item", "channel", "amount"], *_make_sales()])
    runner = ContextRunner(AUTO).directory(folder).yaml(MODEL)
    runner = runner.properties({"server.port": 0, "studio.views-file": folder / "views.json"})
    with runner.override(Clock, SetClock(datetime(2026, 7, 9, 20, tzinfo=UTC))).run() as context:
        url = context.addresses["http"]
        for branch, where in DELETED.items():
            create_branch(url, branch, where)
        yield url


def create_branch(url: str, branch: str, deleted: object) -> None:
    """Create a branch that lacks some rows."""
    httpx.post(f"{url}/database/branches", json={"name": branch}, timeout=60).raise_for_status()
    delete_rows(url, branch, deleted)


def delete_rows(url: str, branch: str, where: object) -> None:
    address = f"{url}/database/tables/sales/delete?branch={branch}"
    httpx.post(address, json={"where": where}, timeout=60).raise_for_status()


def connect_to_copy(folder: Path) -> duckdb.DuckDBPyConnection:
    """Return a database whose table `sales` has the rows of all branches, with a column for each level."""
    copy = duckdb.connect(config={"threads": 1})
    copy.execute(
        """CREATE TABLE sales AS SELECT *, year(sold) AS year, month(sold) AS month FROM read_csv(?),
        (VALUES ('master'), ('lean'), ('online')) AS branches("@branch")""",
        [str(folder / "sales.csv")],
    )
    for branch, where in DELETED.items():
        ((level, members),) = where.items()
        copy.execute(f'DELETE FROM sales WHERE "@branch" = ? AND {level} IN ?', [branch, members])
    return copy
