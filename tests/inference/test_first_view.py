"""The first level with several members and the first measures, which the Studio shows first."""

from __future__ import annotations

import random

import pytest

from tests.inference.conftest import Infer

pytestmark = pytest.mark.slow

ROWS = 3_000
DRAW = random.Random(3)
REGIONS = {"North": ("Kiel", "Bremen"), "South": ("Ulm", "Passau", "Hof"), "West": ("Bonn", "Trier")}
REGION = [DRAW.choice(list(REGIONS)) for _ in range(ROWS)]
CITY = [DRAW.choice(REGIONS[region]) for region in REGION]
ZIP = [f"{city}-{DRAW.randrange(6)}" for city in CITY]
ITEM = [f"item {DRAW.randrange(30)}" for _ in range(ROWS)]
AMOUNT = [round(DRAW.lognormvariate(3, 1), 2) for _ in range(ROWS)]


def dates(years: int) -> list[str]:
    return [f"{2010 + row % years}-{1 + row % 12:02}-{1 + row % 28:02}" for row in range(ROWS)]


def test_levels_that_determine_each_other_are_one_hierarchy(infer: Infer) -> None:
    cube = infer(data={"zip": ZIP, "item": ITEM, "city": CITY, "region": REGION}).cube
    assert [list(each["levels"]) for each in cube.dimensions.values()] == [["region", "city", "zip"], ["item"]]
    assert cube.reasons["dimensions", "Region"] == "each zip has one city"


def test_few_rows_prove_no_hierarchy(infer: Infer) -> None:
    cube = infer(data={"city": ["Ulm", "Kiel", "Bonn", "Hof"], "region": ["S", "N", "W", "S"]}).cube
    assert [list(each["levels"]) for each in cube.dimensions.values()] == [["city"], ["region"]]


def test_years_come_first(infer: Infer) -> None:
    cube = infer(data={"city": CITY, "region": REGION, "sold": dates(5), "amount": AMOUNT}).cube
    assert list(cube.dimensions) == ["Sold", "Region", "Column values"]


def test_months_come_first_within_one_year(infer: Infer) -> None:
    cube = infer(data={"city": CITY, "sold": dates(1)}).cube
    assert list(cube.dimensions["Sold"]["hierarchies"]["Sold"]["levels"].values()) == ["year", "month", "day"]
    assert next(iter(cube.dimensions)) == "Sold"


def test_two_years_are_shown_by_month(infer: Infer) -> None:
    hierarchies = infer(data={"city": CITY, "sold": dates(2)}).cube.dimensions["Sold"]["hierarchies"]
    assert hierarchies["Sold by month"]["levels"]["sold_months"]["expression"] == "date_trunc('month', \"sold\")"
    assert list(hierarchies["Sold"]["levels"].values()) == ["year", "quarter", "month", "day"]


def test_without_a_time_a_level_that_can_be_opened_comes_first(infer: Infer) -> None:
    cube = infer(data={"item": ITEM, "city": CITY, "region": REGION}).cube
    assert list(cube.dimensions) == ["Region", "Item"]


def test_an_amount_comes_before_the_number_of_rows_and_means(infer: Infer) -> None:
    numbers = {"temperature": AMOUNT, "fee": AMOUNT, "revenue": AMOUNT}
    cube = infer(visits={"city": CITY, **numbers}).cube
    assert list(cube.measures) == ["revenue", "visits", "avg_temperature", "fee"]
