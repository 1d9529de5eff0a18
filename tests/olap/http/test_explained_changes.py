"""`POST /cubes/{cube}/explain-change`: the members that moved a measure between two periods."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from statistics import fmean
from typing import Any

import pytest

from app_framework.testing import Client, ContextRunner
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

ROWS = [
    (1, "Oslo", "tea", 10),
    (1, "Oslo", "cup", 20),
    (1, "Rome", "tea", 30),
    (2, "Oslo", "tea", 40),
    (2, "Rome", "tea", 30),
    (2, "Rome", "cup", 60),
    (2, "Bern", "pot", 5),
    *((3, "Oslo", "tea", price) for price in range(30)),
]
MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions:
          Time:
            hierarchies:
              Month: {levels: [month]}
              Name: {levels: {name: "monthname(make_date(2025, month, 1))"}}
          Place: {hierarchies: {City: {levels: [city]}, Code: {levels: {code: "upper(city)"}}}}
          Item: [item]
          Price: {levels: {price: amount}}
        measures:
          amount: {sum: amount}
          mean: {avg: amount}
          long: {sum: "amount * 1.0000000000000000000000000000001"}
          items: {count_distinct: item}
          first: {min: item}
          stock: {closing: amount, level: month}
          running: {cumulative: amount, level: month}
"""


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(
        "month,city,item,amount\n" + "".join(f"{','.join(map(str, row))}\n" for row in ROWS)
    )
    runner = ContextRunner(AUTO).directory(folder).yaml(MODEL).properties({"server.enabled": False})
    with runner.run() as context, Client(context) as client:
        yield client


def explain(client: Client, measure: str, **more: object) -> dict[str, Any]:
    """Return why a measure changed from the first month to the second one."""
    answer = client.post(
        "/cubes/sales/explain-change", json={"measure": measure, "from": {"month": 1}, "to": {"month": 2}, **more}
    )
    assert answer.status_code == 200, answer.text
    document: dict[str, Any] = answer.json()
    return document


def test_a_closing_value_is_explained_by_the_changes_of_its_members(client: Client) -> None:
    stock, amount = (explain(client, measure, levels=["city"], limit=2) for measure in ("stock", "amount"))
    assert stock["levels"] == amount["levels"]


@pytest.mark.parametrize(
    ("measure", "define", "reason"),
    [
        ("running", {}, "rows outside of the periods"),
        ("own", {"own": {"formula": "running / 2"}}, "rows outside of the periods"),
        ("own", {"own": {"total": "amount", "hierarchy": "Month", "ignore": ["Month"]}}, "rows outside of the periods"),
        ("own", {"own": {"closing": "items", "level": "month"}}, "level 'city' do not make up"),
    ],
)
def test_a_measure_is_refused_if_the_rows_of_the_periods_do_not_explain_it(
    client: Client, measure: str, define: dict[str, Any], reason: str
) -> None:
    question = {"measure": measure, "from": {"month": 1}, "to": {"month": 2}, "levels": ["city"], "define": define}
    answer = client.post("/cubes/sales/explain-change", json=question)
    assert answer.status_code == 400
    assert reason in answer.json()["detail"]


def test_changes_of_decimals_have_all_their_digits(client: Client) -> None:
    question = {"measure": "long", "from": {"month": 1}, "to": {"month": 2}, "levels": ["city"], "limit": 2}
    answer = client.post("/cubes/sales/explain-change", json=question).json(parse_float=str)
    (cities,) = answer["levels"]
    found = [answer["change"], *(each["effect"] for each in cities["members"]), cities["rest"]["change"]]
    assert found == [f"{units}.{units:031}" for units in (75, 60, 10, 5)]


def test_a_sum_is_explained_by_the_changes_of_its_members(client: Client) -> None:
    answer = explain(client, "amount", limit=2)
    assert (answer["before"], answer["after"], answer["change"]) == (60, 135, 75)
    places = next(level for level in answer["levels"] if level["level"] == "city")
    assert [(each["member"], each["before"], each["after"], each["effect"]) for each in places["members"]] == [
        ("Rome", 30, 90, 60),
        ("Oslo", 30, 40, 10),
    ]
    assert places["rest"] == {"members": 1, "change": 5}
    # Other names of the months and of the cities explain nothing.
    assert [level["level"] for level in answer["levels"]] == ["city", "price", "item"]


@pytest.mark.parametrize(
    ("measure", "compute"),
    [
        ("mean", lambda rows: fmean(amount for *_, amount in rows)),
        ("items", lambda rows: len({item for _, _, item, _ in rows})),
    ],
)
def test_the_effect_on_other_measures_is_computed_from_rows(client: Client, measure: str, compute: Any) -> None:
    """It is how much smaller the change is with the rows that the member had before."""
    answer = explain(client, measure, levels=["city"])
    (level,) = answer["levels"]
    after = compute([row for row in ROWS if row[0] == 2])
    for each in level["members"]:
        unchanged = [row for row in ROWS if row[0] == (1 if row[1] == each["member"] else 2)]
        assert each["effect"] == pytest.approx(after - compute(unchanged))
    effects = [abs(each["effect"]) for each in level["members"]]
    assert effects == sorted(effects, reverse=True)


def test_a_level_with_many_members_is_explained_when_it_is_named(client: Client) -> None:
    """The effect of each of them on a distinct count is a query of its own."""
    question = {"to": {"month": 3}, "limit": 20}
    answer = explain(client, "items", **question)
    assert (answer["left_out"], [level["level"] for level in answer["levels"]]) == (["price"], ["city", "item"])
    named = explain(client, "items", **question, levels=["price"])
    # With its cup of January, the price 20 alone would keep two items.
    assert named["left_out"] == []
    assert named["levels"][0]["members"] == [{"member": 20, "before": 1, "after": 1, "effect": -1}]


def test_errors_are_named(client: Client) -> None:
    body = {"measure": "amont", "from": {"month": 1}, "to": {"month": 2}}
    assert client.post("/cubes/sales/explain-change", json=body).json()["errors"][0]["near"] == ["amount"]
    body = {"measure": "amount", "from": {"mnth": 1}, "to": {"month": 2}}
    assert client.post("/cubes/sales/explain-change", json=body).json()["code"] == "UNKNOWN_LEVEL"
    body = {"measure": "first", "from": {"month": 1}, "to": {"month": 2}}
    assert "only a number has a change" in client.post("/cubes/sales/explain-change", json=body).json()["detail"]
