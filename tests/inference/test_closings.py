"""Balances and stocks have the value of the last row of each account. Numbers that only look like them are summed."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pandas as pd
import pytest

from app_framework import open_cube
from tests.cli.commands.opened_files import correct, opened as opened, query, read, run_saved
from tests.cli.conftest import af as af, folder as folder, installed as installed
from tests.inference.conftest import Infer

pytestmark = pytest.mark.slow


def make_ledger(accounts: int, days: int, seed: int = 0) -> pd.DataFrame:
    """Return rows in the order of time. With fewer days than its 120 rows, an account has several on a day."""
    rng = random.Random(seed)
    rows = pd.DataFrame(
        {
            "date": [pd.Timestamp("2024-01-01") + pd.Timedelta(days=row * days // 120) for row in range(120)],
            "kind": rng.choices(["card", "transfer"], k=120),
            "account": rng.choices([f"a{number}" for number in range(accounts)], k=120),
            "credit": [rng.randrange(1, 900) / 4 for _ in range(120)],
            "debit": [rng.randrange(1, 900) / 4 for _ in range(120)],
        }
    )
    return rows.assign(balance=(rows.credit - rows.debit).groupby(rows.account).cumsum() + 5_000)


def list_closings(rows: pd.DataFrame, column: str, accounts: list[str]) -> list[float]:
    """Return the closing value of each month, and then that of all time."""
    months = sorted({*rows.date.dt.month})
    return [rows[rows.date.dt.month <= month].groupby(accounts)[column].last().sum() for month in (*months, 12)]


@pytest.mark.parametrize(
    ("accounts", "days", "order"),
    [(1, 120, "time"), (1, 50, "time"), (1, 50, "newest first"), (3, 50, "by account"), (3, 50, "newest first")],
)
def test_a_balance_with_two_summands_closes_with_its_last_row(
    tmp_path: Path, accounts: int, days: int, order: str
) -> None:
    rows = make_ledger(accounts, days)
    written = {"time": rows, "newest first": rows[::-1], "by account": rows.sort_values("account", kind="stable")}
    written[order].to_csv(tmp_path / "bank.csv", index=False)
    with open_cube(tmp_path / "bank.csv") as cube:
        found = [*cube.query("balance", "date_month")["balance"], *cube.query("balance")["balance"]]
        assert found == list_closings(rows, "balance", ["account"])
        assert [*cube.query(["credit", "debit"])] == [(rows.credit.sum(), rows.debit.sum())]


def test_the_times_of_a_day_order_its_rows() -> None:
    rows = make_ledger(2, 50)
    rows["date"] += pd.to_timedelta(rows.index, unit="m")
    with open_cube(bank=rows) as cube:
        assert cube.query("balance")["balance"][0] == list_closings(rows, "balance", ["account"])[-1]


def test_balances_of_several_currencies_are_not_added() -> None:
    rows = make_ledger(2, 50)
    rows["currency"] = rows.account.map({"a0": "EUR", "a1": "JPY"})
    with open_cube(bank=rows) as cube:
        assert [*cube.query("balance")] == [(None,)]
        assert {*cube.query("balance", "date_day")["balance"][5:]} == {None}
        assert dict(cube.query("balance", "currency").rows) == rows.groupby("currency").balance.last().to_dict()


@pytest.mark.parametrize(
    ("column", "step", "accounts"),
    [
        ("stock", "W", ["product", "warehouse"]),
        ("quantity_on_hand", "MS", ["product"]),
        ("stock_level", "W", ["product"]),
        ("balance", "ME", ["account"]),
    ],
)
def test_snapshots_of_a_stock_are_not_added_up_over_time(column: str, step: str, accounts: list[str]) -> None:
    rng = random.Random(1)
    axes = [pd.date_range("2024-01-01", periods=10, freq=step), *(["x", "y", "z"] for _ in accounts)]
    rows = pd.MultiIndex.from_product(axes, names=["date", *accounts]).to_frame(index=False)
    rows[column] = [rng.randrange(500) for _ in rows.index]
    with open_cube(stocks=rows) as cube:
        found = [*cube.query(column, "date_month")[column], *cube.query(column)[column]]
    assert found == list_closings(rows, column, accounts)


def test_open_invoices_and_a_list_of_products_have_no_closing_value(infer: Infer) -> None:
    rng = random.Random(2)
    days = [f"2024-{row % 12 + 1:02}-{row % 28 + 1:02}" for row in range(60)]
    numbers = [rng.randrange(900) for _ in days]
    invoices = {"date": days, "customer": rng.choices("abcdefgh", k=60), "balance": numbers}
    assert infer(invoices=invoices).cube.measures["balance"]["sum"] == "balance"
    products = {"product": [f"p{row}" for row in range(60)], "added": days, "stock_quantity": numbers}
    assert infer(products=products).cube.measures["stock_quantity"]["sum"] == "stock_quantity"


def test_a_closing_value_is_saved_and_can_be_corrected(opened: Callable[..., str], folder: Path) -> None:
    rows = make_ledger(2, 50)
    rows[:60].to_csv("bank.csv", index=False)

    def switch(client: httpx.Client) -> Any:
        correct(client, fields=[{"path": ["measures", "balance"], "aggregation": "sum"}])
        return query(client, "balance")

    printed, total = read(opened, "bank.csv", "--save", "shop", visit=switch)
    assert "Closing balance" in printed
    assert "in doubt" not in printed
    assert total == [[rows[:60].balance.sum()]]
    for count in (60, 60, 120):
        rows[:count].to_csv("bank.csv", index=False)
        with run_saved(folder / "shop") as client:
            assert query(client, "balance") == [list_closings(rows[:count], "balance", ["account"])[-1:]]
