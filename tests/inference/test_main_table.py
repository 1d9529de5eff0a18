"""The main table never hides most rows of a table with amounts."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date, timedelta
from typing import Any

import pytest

from tests.inference.conftest import Infer

pytestmark = pytest.mark.slow

Columns = Mapping[str, list[Any]]


def list_amounts(count: int) -> list[float]:
    return [20.25 + row % 37 for row in range(count)]


def list_days(count: int) -> list[date]:
    return [date(2024, 1, 1) + timedelta(row) for row in range(count)]


def refer(rows: int, keys: int) -> list[int]:
    return [1000 + row % keys for row in range(rows)]


ORDERS = {"order_id": refer(200, 200), "day": list_days(200), "shop_id": refer(200, 8)}
RETURNS = {"order_id": refer(20, 19), "reason": ["broken", "late"] * 10}
SHOPS = {"shop_id": refer(8, 8), "city": [*"ABCDEFGH"]}
PRODUCTS = {"product_id": refer(500, 500), "cost": list_amounts(500)}


@pytest.mark.parametrize(
    ("tables", "main"),
    [
        ({"returns": RETURNS, "orders": ORDERS | {"amount": list_amounts(200)}}, "orders"),
        ({"returns": RETURNS, "orders": ORDERS | {"price": list_amounts(200)}, "shops": SHOPS}, "orders"),
        ({"returns": RETURNS | {"refund": list_amounts(20)}, "orders": ORDERS | {"fee": list_amounts(200)}}, "orders"),
        ({"calls": {"order_id": refer(300, 30)}, "orders": ORDERS | {"amount": list_amounts(200)}}, "orders"),
        (
            {
                "reviews": {"order_id": refer(20, 19), "shop_id": refer(20, 8)},
                "billing": {"order_id": refer(300, 200), "amount": list_amounts(300)},
                "orders": ORDERS,
                "shops": SHOPS,
            },
            "billing",
        ),
        ({"lines": {"order_id": refer(400, 190)}, "orders": ORDERS | {"amount": list_amounts(200)}}, "lines"),
        ({"sales": {"product_id": refer(150, 40), "amount": list_amounts(150)}, "products": PRODUCTS}, "sales"),
        (
            {
                "returns": {"order_id": refer(30, 15), "day": list_days(30), "refund": list_amounts(30)},
                "orders": {"order_id": refer(200, 200), "placed": list_days(200), "amount": list_amounts(200)},
            },
            "orders",
        ),
        (
            {
                "salaries": {"shop_id": refer(200, 8), "salary": [30_000 + 7 * row for row in range(200)]},
                "repairs": {"shop_id": refer(40, 8), "cost": list_amounts(40)},
                "shops": SHOPS,
            },
            "salaries",
        ),
        ({"orders": ORDERS, "shops": SHOPS, "plan": {"shop_id": refer(16, 8), "budget": list_amounts(16)}}, "orders"),
        ({"orders": ORDERS, "shops": SHOPS, "plan": {"goal": [*"xyz"], "budget": list_amounts(3)}}, "orders"),
    ],
)
def test_the_main_table_reaches_the_amounts(infer: Infer, tables: dict[str, Columns], main: str) -> None:
    assert infer(**tables).cube.definition.base == main
