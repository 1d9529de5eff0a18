"""No cell of opened files adds up amounts of several currencies, unless their warning is accepted."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pandas as pd
import pytest

from app_framework import open_cube
from tests.cli.commands.opened_files import correct, list_options, opened as opened, query, read, run_saved
from tests.cli.conftest import af as af, folder as folder, installed as installed

pytestmark = pytest.mark.slow

Open = Callable[..., str]
ROWS = "day,currency,amount,quantity\n2024-01-01,EUR,10,1\n2024-01-02,JPY,3000,2\n2024-02-03,EUR,7,4\n"


def add_up(client: httpx.Client) -> Any:
    return query(client, "amount", "quantity", "sales")


@pytest.mark.parametrize("is_joined", [False, True])
def test_a_cell_has_an_amount_only_if_its_rows_have_one_currency(is_joined: bool) -> None:
    rng = random.Random(3)
    accounts = pd.DataFrame({"account_id": [*"abcde"], "currency": ["EUR", "EUR", "JPY", "USD", None]})
    rows = pd.DataFrame(
        {
            "day": pd.to_datetime([f"2024-{rng.randint(1, 12):02}-{rng.randint(1, 28):02}" for _ in range(40)]),
            "account_id": rng.choices("abcde", [9, 9, 1, 1, 1], k=40),
            "amount": [rng.choice([None, *range(1, 9)]) for _ in range(40)],
            "quantity": [rng.randint(1, 90) for _ in range(40)],
        }
    )
    both = rows.merge(accounts)

    def add(part: pd.DataFrame) -> float | None:
        return part.amount.sum() if part[part.amount.notna()].currency.nunique(dropna=False) == 1 else None

    with open_cube(sales=rows, accounts=accounts) if is_joined else open_cube(sales=both) as cube:
        cube.define(running={"cumulative": "amount", "level": "day_month"}, worth="sum(amount * quantity)")
        expected = [
            (add(part), add(both[both.day.dt.month <= month]), part.quantity.sum(), len(part))
            for month, part in both.groupby(both.day.dt.month)
        ]
        assert {amount is None for amount, *_ in expected} == {False, True}
        assert [row[-4:] for row in cube.query(["amount", "running", "quantity", "sales"], "day_month")] == expected
        assert [*cube.query(["amount", "worth"])] == [(None, None)]
        assert [*cube.query("amount", where={"currency": "EUR"})] == [(both[both.currency == "EUR"].amount.sum(),)]


def test_amounts_that_a_rate_converts_are_added_up() -> None:
    with open_cube(sales={"currency": ["EUR", "JPY"], "amount": [10, 3000], "rate": [1.0, 0.25]}) as cube:
        cube.define(euros="sum(amount * rate)")
        assert [*cube.query(["amount", "euros"])] == [(None, 760)]


def test_an_accepted_warning_keeps_the_sum_until_another_currency_arrives(opened: Open, folder: Path) -> None:
    Path("sales.csv").write_text(ROWS)

    def hide(client: httpx.Client) -> Any:
        assert client.get("/studio/cubes/sales/overview?format=json").json()["currencies"] == {"amount": "currency"}
        correct(client, fields=[{"path": ["measures", "amount"], "visible": False}])
        hidden = add_up(client)
        correct(client, fields=[{"path": ["measures", "amount"], "visible": True}])
        return hidden

    printed, totals = read(opened, "sales.csv", visit=hide)
    assert totals == [[None, 7, 3]]
    (options,) = list_options(printed, "--accept")
    assert read(opened, "sales.csv", *options, "--save", "shop", visit=add_up)[1] == [[3017, 7, 3]]
    with run_saved(folder / "shop") as client:
        assert add_up(client) == [[3017, 7, 3]]
    Path("sales.csv").write_text(f"{ROWS}2024-02-04,USD,5,1\n")
    with run_saved(folder / "shop") as client:
        assert add_up(client) == [[None, 8, 4]]
        assert query(client, "amount", levels=["currency"]) == [["EUR", 17], ["JPY", 3000], ["USD", 5]]


def test_a_saved_application_stops_adding_when_a_second_currency_arrives(opened: Open, folder: Path) -> None:
    Path("sales.csv").write_text(ROWS.replace("JPY", "EUR"))
    assert read(opened, "sales.csv", "--save", "shop", visit=add_up)[1] == [[3017, 7, 3]]
    Path("sales.csv").write_text(ROWS)
    with run_saved(folder / "shop") as client:
        assert add_up(client) == [[None, 7, 3]]


@pytest.mark.parametrize(
    ("column", "values", "total"),
    [
        ("currency", ["EUR", "JPY", "BTC"], None),
        ("Currency Code", ["USD", "USD", "CNH"], None),
        ("Währung", ["€", "€", "$"], None),
        ("payment_currency", ["Euro", "Yen", "Yen"], None),
        ("currency_id", [978, 392, 978], None),
        ("currency", ["EUR", "eur", "n/a"], 3017),
        ("foreign_currency", ["yes", "no", "no"], 3017),
        ("currency_type", ["cash", "card", "cash"], 3017),
    ],
)
def test_a_column_that_is_called_currency_needs_no_standard_codes(
    column: str, values: list[object], total: int | None
) -> None:
    with open_cube(sales={column: values, "amount": [10, 3000, 7]}) as cube:
        assert [*cube.query("amount")] == [(total,)]


@pytest.mark.parametrize("name", ["sales", "sales/*/*.csv"])
def test_the_currency_may_be_in_the_names_of_folders(opened: Open, folder: Path, name: str) -> None:
    for month, currency in enumerate(("EUR", "JPY"), 1):
        Path(f"sales/currency={currency}").mkdir(parents=True)
        rows = f"day,amount\n2024-0{month}-01,10\n2024-0{month}-27,7\n"
        Path(f"sales/currency={currency}/sales.csv").write_text(rows)

    def ask(client: httpx.Client) -> Any:
        return query(client, "amount"), query(client, "amount", levels=["currency"])

    expected = [[None]], [["EUR", 17], ["JPY", 17]]
    assert read(opened, name, "--save", "shop", visit=ask)[1] == expected
    with run_saved(folder / "shop") as client:
        assert ask(client) == expected
