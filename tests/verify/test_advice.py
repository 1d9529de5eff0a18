"""Advice on models that compute what they say, and say the wrong thing."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date, timedelta

import pytest

from app_framework.testing import CubeTester
from app_framework.verify import verify

KINDS = {"tea": "hot", "soda": "cold", "gift": None}
DAYS = [date(2024, 1, 1) + timedelta(day) for day in range(40)]
STOCK = [
    {"day": day, "item": item, "on_hand": 100 + day.day % 7, "sold": 1 + day.day * 7 % 11, "year": 2024}
    for day in DAYS
    for item in KINDS
]
SOLD: dict[str, Mapping[str, object]] = {"sold": {"sum": "sold"}}
DOUBTFUL: dict[str, Mapping[str, object]] = {
    "stock": {"sum": "on_hand"},
    "years": {"max": "year"},
    "mean": {"avg": "sold"},
    "usual": {"per": ["item"], "aggregate": "avg", "of": "mean"},
}
ADVICE = [
    "33.3% of the rows of stock find no row in items by item.",
    "use {closing: stock, level: day}",
    "years is 2024 for every member",
    "usual averages mean, which is a mean or a ratio itself",
]


def advice(measures: Mapping[str, object]) -> str:
    items = [{"item": item, "kind": kind} for item, kind in KINDS.items() if kind]
    with CubeTester.of(
        {"stock": STOCK, "items": items},
        base="stock",
        derive=False,
        dimensions={"Time": ["day"], "Item": {"levels": {"kind": "items.kind", "item": "item"}}},
        measures=measures,
        keys={"items": ["item"]},
        references=["stock.item -> items.item"],
    ) as tester:
        return "\n".join(verify(tester.cube, questions_max=1).advice)


@pytest.mark.slow
def test_a_doubtful_model_gets_advice() -> None:
    found = advice(SOLD | DOUBTFUL)
    assert [expected for expected in ADVICE if expected not in found] == []


def test_a_sum_of_sales_is_no_snapshot() -> None:
    assert "closing" not in advice(SOLD)
