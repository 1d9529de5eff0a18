"""Orders with everything that follow-up questions trip over, and their numbers in plain Python."""

from __future__ import annotations

import csv
import random
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import astuple, dataclass, fields
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

from app_framework.boot import ApplicationContext, Clock
from app_framework.testing import ContextRunner
from tests.olap.set_clock import SetClock
from tests.studio.shop import AUTO

MONDAY = datetime(2026, 2, 9, 8, tzinfo=UTC)
"""The time of the node. The orders end a few days before it."""
MODEL = """
database:
  tables:
    orders: {source: {csv: orders.csv}, columns: {sold: timestamptz}}
    many: {source: {csv: many.csv}}
schemas:
  Many: {base: many, cubes: {many: {dimensions: {Code: [code]}, measures: {rows: {count: "*"}}}}}
  Shop:
    base: orders
    cubes:
      orders:
        dimensions:
          Sold: {date: sold, levels: [year, month, date]}
          Shipping: [shipped]
          Weekday: {levels: {weekday: isodow(sold)}}
          Region: [region]
          Channel: [channel]
          Customer: [customer]
          Units: [units]
          Cohort: {levels: {cohort: {per: [customer], of: first_year}}}
        measures: &measures
          amount: {sum: amount}
          cost: {sum: cost}
          orders: {count: "*"}
          customers: {count_distinct: customer}
          largest: {max: amount}
          first_year: {min: year(sold), visible: false}
      columns:
        dimensions: {Time: [year, month, day], Region: [region], Channel: [channel]}
        measures: *measures
      parts:
        dimensions: {Time: {date: sold, levels: [year, quarter, month, day]}, Region: [region], Channel: [channel]}
        measures: *measures
"""
"""The same orders with dates, with columns for the parts of a date, and with computed parts."""


@dataclass(frozen=True)
class Order:
    """A row of the table."""

    sold: datetime
    year: int
    month: int
    day: int
    shipped: date
    region: str | None
    channel: str
    customer: str
    units: int
    amount: int
    cost: int


def _make_orders() -> Iterator[Order]:
    choice = random.Random(7)
    for hours in range(0, 430 * 24, 13):
        sold = datetime(2024, 12, 2, tzinfo=UTC) + timedelta(hours=hours)
        customer = f"c{choice.randrange(12 + hours // 150):02}"
        region = choice.choice(["north, upper", 'south "x"', "west", None])
        channel = choice.choice(["web", "shop"] + ["fair"] * (sold < datetime(2026, 1, 1, tzinfo=UTC)))
        shipped = sold.date() + timedelta(choice.randrange(40))
        numbers = choice.randint(1, 30), choice.randint(-40, 90), choice.randint(1, 20)
        yield Order(sold, sold.year, sold.month, sold.day, shipped, region, channel, customer, *numbers)


ORDERS = [*_make_orders()]
MEASURES: Mapping[str, Callable[[list[Order]], int]] = {
    "amount": lambda orders: sum(each.amount for each in orders),
    "cost": lambda orders: sum(each.cost for each in orders),
    "orders": len,
    "customers": lambda orders: len({each.customer for each in orders}),
    "largest": lambda orders: max(each.amount for each in orders),
}


def between(first: str, last: str, orders: Iterable[Order] = ORDERS, **members: object) -> list[Order]:
    """Return the orders of some days that have some members."""
    days = (each for each in orders if first <= str(each.sold.date()) <= last)
    return [each for each in days if all(getattr(each, level) == member for level, member in members.items())]


@contextmanager
def run_shop(folder: Path) -> Iterator[ApplicationContext]:
    """Run a node with the orders."""
    with (folder / "orders.csv").open("w", newline="") as file:
        csv.writer(file).writerows([[each.name for each in fields(Order)], *map(astuple, ORDERS)])
    (folder / "many.csv").write_text("code,n\n" + "".join(f"C{number:04},1\n" for number in range(3_000)))
    runner = ContextRunner(AUTO).directory(folder).yaml(MODEL)
    runner = runner.properties({"server.port": 0, "studio.views-file": folder / "views.json"})
    with runner.override(Clock, SetClock(MONDAY)).run() as context:
        yield context
