"""Pages begin with the date on which the rows happened, or without a date. They know every inferred date."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework.database import Database, Table
from app_framework.database.errors import ModelError
from app_framework.inference.application import InferredApplication
from app_framework.inference.saved_application import save_application
from app_framework.olap import Cube, CubeDefinition
from app_framework.testing import ContextRunner
from tests.inference.conftest import Infer
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

Columns = Mapping[str, list[Any]]
ROWS = range(120)
RECENT = date(datetime.now(UTC).year - 2, 1, 1)


def list_days(count: int, step: int = 3, first: date = RECENT) -> list[date]:
    return [first + timedelta(step * number) for number in range(count)]


def cycle(count: int) -> list[int]:
    return [row * 7 % count + 1 for row in ROWS]


def number(count: int) -> list[int]:
    return [*range(1, count + 1)]


AMOUNTS = [10.5 + row for row in ROWS]
YEARS = [2018 + row % 6 for row in ROWS]
PEOPLE = {"person_id": number(40), "team": ["red", "blue"] * 20, "born": list_days(40, 173, date(1970, 1, 1))}
PAID = {"person_id": cycle(40), "amount": AMOUNTS}
LINES = {"order_id": [row // 3 + 1 for row in ROWS], "amount": AMOUNTS}
CUSTOMERS = {"customer_id": number(60), "joined": list_days(60)}
NAMES = [f"Green tea {letter}{other}" for letter in "abcde" for other in "abcdefgh"]


def find_main_date(application: InferredApplication) -> str | None:
    """Return the column of the first date that the cube declares."""
    definition = application.cube.definition
    hierarchies = [hierarchy for dimension in definition.dimensions for hierarchy in dimension.hierarchies]
    firsts = [(hierarchy.date, hierarchy.levels[0]) for hierarchy in hierarchies]
    dates = (day or level.text for day, level in firsts if level.part or level.text.startswith(("year", "date_trunc")))
    return next(dates) if definition.trends else None


@pytest.mark.parametrize(
    ("tables", "main"),
    [
        ({"salaries": PAID, "people": PEOPLE}, None),
        ({"salaries": PAID | {"person_id": sorted(cycle(40))}, "people": PEOPLE}, None),
        ({"salaries": PAID | {"yearID": YEARS}, "people": PEOPLE}, "yearID"),
        ({"salaries": PAID, "people": {"person_id": number(40), "year": [*range(1960, 2000)]}}, None),
        (
            {
                "sales": {"product_id": sorted(cycle(40)), "amount": AMOUNTS},
                "products": {"product_id": number(40), "title": NAMES, "launched": list_days(40)},
            },
            None,
        ),
        ({"visits": {"customer_id": cycle(60), "amount": AMOUNTS}, "customers": CUSTOMERS}, None),
        (
            {
                "lines": LINES | {"customer_id": cycle(60)},
                "customers": CUSTOMERS,
                "orders": {"order_id": number(40), "placed": list_days(40)},
            },
            "orders.placed",
        ),
        (
            {
                "lines": LINES | {"order_id": cycle(40)},
                "orders": {"order_id": number(40), "customer_id": cycle(60)[:40], "placed": list_days(40)},
                "customers": CUSTOMERS,
            },
            "orders.placed",
        ),
        (
            {
                "results": PAID | {"race_id": cycle(10), "loaded": [RECENT] * 120},
                "people": PEOPLE,
                "races": {"race_id": number(10), "date": list_days(10, 900, date(1960, 1, 1))},
            },
            "races.date",
        ),
        (
            {
                "lines": LINES | {"model_year": YEARS},
                "orders": {"order_id": number(40), "shipped": list_days(40), "OrderDate": list_days(40)},
            },
            "orders.OrderDate",
        ),
        ({"trips": {"birth_year": [1960 + row % 30 for row in ROWS], "started": list_days(120)}}, "started"),
        ({"visits": {"dob": list_days(120, 90, date(1960, 1, 1)), "seen": list_days(120)}}, "seen"),
        ({"pay": {"birth_year": [1960 + row % 30 for row in ROWS], "season": YEARS}}, "season"),
    ],
)
def test_the_main_date_is_that_of_the_event(infer: Infer, tables: dict[str, Columns], main: str | None) -> None:
    assert find_main_date(infer(**tables)) == main


def test_the_pages_of_a_saved_application_know_every_inferred_date(infer: Infer, tmp_path: Path) -> None:
    days = list_days(120)
    facts = {
        "order_year": YEARS,
        "order_month": [row % 12 + 1 for row in ROWS],
        "season": [f"{year}.0" for year in YEARS],
        "coded": [f"{day:%Y%m%d}" for day in days],
        "period": [f"{day:%Y-%m}" for day in days],
        "paid_date": [(day - date(1899, 12, 30)).days for day in days],
    }
    save_application(infer(facts=PAID | facts, people=PEOPLE | {"since": [*range(1980, 2020)]}), tmp_path)
    with ContextRunner(AUTO).directory(tmp_path).properties({"server.port": 0}).run() as context:
        client = httpx.Client(base_url=context.addresses["http"], timeout=60)
        with client:
            page = client.get("/studio/cubes/facts/overview?format=json").json()
            where = {"season": {"relative": "2019-01-01 to 2020-12-31"}}
            total = client.post("/cubes/facts/query", json={"measures": ["amount"], "where": where}).json()
    assert {found["name"]: found["unit"] for found in page["dates"]} == {
        "order_month": "month",
        "season": "year",
        "coded_day": "day",
        "period_month": "month",
        "paid_date_day": "day",
        "people_born": "day",
        "people_since": "year",
    }
    assert page["spans"].keys() == {found["name"] for found in page["dates"]}
    assert page["spans"]["season"]["to"] == "2023-12-31"
    assert total["rows"] == [[sum(amount for amount, year in zip(AMOUNTS, YEARS, strict=True) if year in (2019, 2020))]]


@pytest.mark.parametrize(
    ("level", "message"),
    [({"column": "team", "part": "year"}, "has numbers"), ({"column": "n", "part": "hour"}, "one of: year")],
)
def test_a_column_that_cannot_store_a_part_of_a_date_is_refused(level: dict[str, str], message: str) -> None:
    with (
        Database.open(tables=[Table("people", columns={"team": "text", "n": "int32"})]) as database,
        pytest.raises(ModelError, match=message),
    ):
        Cube.of(CubeDefinition.derive("people", "people", dimensions={"Time": {"levels": {"time": level}}}), database)
