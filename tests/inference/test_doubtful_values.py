"""Values are checked before they are added up or grouped, and none is changed by a guess."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.inference.folders import open_folder, write_files

pytestmark = pytest.mark.slow


def list_payments(header: str, codes: list[str]) -> list[str]:
    return [header, *(f"{row + 1}.25,{codes[row % len(codes)]},{2 * row + 1}.5,{row % 17 + 20}" for row in range(60))]


@pytest.mark.parametrize(
    ("header", "codes", "mixed", "first"),
    [
        (
            "original_amount,original_cur,billing_amount,quantity",
            ["GBP", "HUF"],
            "original_amount, billing_amount",
            "quantity",
        ),
        ("original_amount,original_cur,Billed ($),quantity", ["GBP", "HUF"], "original_amount", "quantity"),
        ("amount,ccy,amount_usd,quantity", ["usd", "eur", "jpy", ""], "amount", "amount_usd"),
        ("amount,unit,fee,quantity", ["EUR ", "CHF"], "amount, fee", "quantity"),
        ("amount,currency,fee,age", ["EUR", "CHF"], "amount, fee", "payments"),
        ("amount,currency,fee,quantity", ["EUR"], "", "amount"),
        ("amount,product,fee,quantity", ["CUP", "PEN", "TOP"], "", "amount"),
        ("amount,country,fee,quantity", ["DEU", "CHE", "USA", "GBR"], "", "amount"),
    ],
)
def test_a_sum_of_currencies_is_named_and_does_not_lead(
    tmp_path: Path, header: str, codes: list[str], mixed: str, first: str
) -> None:
    opened = open_folder(write_files(tmp_path, {"payments.csv": list_payments(header, codes)}))
    assert [", ".join(warning.columns) for warning in opened.warnings] == [mixed][: len(mixed)]
    assert next(iter(opened.application.cube.measures)) == first


@pytest.mark.parametrize(
    ("first", "second", "kinds"),
    [
        (["Ada", "Bo"], ["Ada  ", "Bo"], ["outer-spaces"]),
        (["Ada", "Bo"], ["\u00a0Ada", "Bo"], ["outer-spaces"]),
        (["Ada  ", "Bo   "], ["Ada  ", "Bo   "], []),
        (["007", "120"], ["7", "120"], ["leading-zeros"]),
        (["007", "7"], ["007", "7"], []),
    ],
)
def test_members_that_look_like_one_are_named(
    tmp_path: Path, first: list[str], second: list[str], kinds: list[str]
) -> None:
    files = {
        f"{month}.csv": [
            "day,branch,amount",
            *(f"2024-0{month}-{day:02},{names[day % 2]},{day}.5" for day in range(1, 29)),
        ]
        for month, names in ((1, first), (2, second))
    }
    opened = open_folder(write_files(tmp_path, files))
    assert opened.kinds == kinds
    assert opened.application.profiles[opened.application.cube.name].columns["branch"].distinct == len(
        {*first, *second}
    )
    if kinds == ["outer-spaces"]:
        assert open_folder(tmp_path, ["columns.branch.trim=true"]).warnings == []


@pytest.mark.parametrize(("used", "own", "kinds"), [(2, "", ["currencies"]), (1, "", []), (2, ",USD", [])])
def test_payments_have_the_currencies_of_their_accounts(tmp_path: Path, used: int, own: str, kinds: list[str]) -> None:
    payments = [f"account_id,amount{own and ',currency'}", *(f"a{row % (2 * used)},{row}.5{own}" for row in range(40))]
    accounts = ["account_id,currency", "a0,EUR", "a1,EUR", "a2,JPY", "a3,JPY"]
    opened = open_folder(write_files(tmp_path, {"payments.csv": payments, "accounts.csv": accounts}))
    assert [warning.kind for warning in opened.warnings if not warning.is_minor] == kinds
    assert not kinds or next(iter(opened.application.cube.measures)) == "payments"
