"""A small cube with everything that results can get wrong: nulls, references without a match, dates and a scenario."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from random import Random

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition
from app_framework.testing import CubeTester

COLUMNS = {
    "sales": {
        "day": "date", "region": "varchar", "shop": "integer", "item": "varchar", "units": "integer",
        "price": "decimal(8,2)", "buyer": "integer", "scenario": "varchar",
    },
    "items": {"item": "varchar", "kind": "varchar"},
    "calendar": {"date": "date", "season": "varchar"},
}  # fmt: skip
KINDS = {"tea": "hot", "cocoa": "hot", "soda": "cold", "cup": None}
SHOP = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={
        "Time": {"levels": {"year": "year(day)", "month": "month(day)", "day": "day"}},
        "Season": {"levels": {"season": "calendar.season"}},
        "Item": {"levels": {"kind": "items.kind", "item": "item"}},
        "Shop": ["region", "shop"],
        "Scenario": {"levels": ["scenario"], "slicing": True, "default": "actual"},
    },
    measures={
        "sold": {"count": "*"},
        "units": {"sum": "units"},
        "revenue": {"sum_product": ["units", "price"]},
        "each": {"formula": "revenue / units"},
        "buyers": {"count_distinct": "buyer"},
        "middle": {"median": "units"},
        "dearest": {"max": "price"},
        "last_price": {"last": "price", "by": "day"},
        "planned": {"at": "units", "members": {"scenario": "plan"}},
    },
)


def sales(count: int) -> list[dict[str, object]]:
    """Return rows of more than a year, some without a day, a region or an item."""
    chance = Random(7)
    return [
        {
            "day": None if chance.random() < 0.01 else date(2023, 11, 20) + timedelta(chance.randrange(450)),
            "region": chance.choice(["North", "North", "South", None]),
            "shop": chance.randint(1, 6),
            "item": chance.choice(["tea", "cocoa", "soda", "cup", "gift", None]),
            "units": chance.choice([None, *range(1, 9)]),
            "price": Decimal(chance.choice(["2.50", "4.00", "9.90"])),
            "buyer": chance.randint(1, 300),
            "scenario": chance.choice(["actual", "actual", "actual", "plan"]),
        }
        for _ in range(count)
    ]


@pytest.fixture(scope="session")
def shop() -> Iterator[Cube]:
    """The cube. Gifts have no kind, and the calendar begins later than the sales."""
    keys = {"items": ["item"], "calendar": ["date"]}
    seasons = ["winter", "winter", "spring", "spring", "spring", "summer", "summer", "summer", "autumn", "autumn"]
    days = [date(2023, 12, 1) + timedelta(number) for number in range(500)]
    with Database.open(
        tables=[Table(name, columns=columns, key=keys.get(name, ())) for name, columns in COLUMNS.items()],
        references=["sales.item -> items.item", "sales.day -> calendar.date"],
    ) as database:
        database.commit([
            Insert("sales", sales(1_500)),
            Insert("items", [{"item": item, "kind": kind} for item, kind in KINDS.items()]),
            Insert("calendar", [{"date": day, "season": seasons[day.month % 10]} for day in days]),
        ])  # fmt: skip
        yield Cube.of(SHOP, database)


@pytest.fixture
def calls() -> Iterator[CubeTester]:
    """Calls at moments of two days, some of them on another day in Nepal. Customers change their plans."""
    begun = datetime(2024, 1, 1, tzinfo=UTC)
    rows = [{"moment": begun + timedelta(minutes=97 * i), "caller": "ab"[i % 2], "seconds": i} for i in range(30)]
    plans = [
        {"caller": caller, "since": begun + timedelta(hours=hours), "plan": plan}
        for caller, hours, plan in (("a", 0, "basic"), ("a", 36, "large"), ("b", 12, "basic"))
    ]
    with CubeTester.of(
        {"calls": rows, "plans": plans},
        derive=False,
        dimensions={"Time": {"date": "moment", "levels": ["month", "date", "hour"]}, "Plan": ["plans.plan", "caller"]},
        measures={
            "calls": {"count": "*"},
            "seconds": {"sum": "seconds"},
            "latest": {"max": "moment"},
            "so_far": {"cumulative": "calls", "level": "date"},
        },
        keys={"plans": ["caller", "since"]},
        references=["calls.(caller, moment) -> plans.(caller, latest(since))"],
    ) as tester:
        yield tester
