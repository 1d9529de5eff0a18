"""Fiscal periods in filters keep the days of the members of a hierarchy, on one node and on several."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from datetime import date, timedelta
from typing import Any

import pytest

from app_framework.database import Insert
from app_framework.olap import CubeQuery, QueryError
from app_framework.testing import CubeTester, DistributionTestHelper
from tests.olap.fiscal_calendar import FIRST, TABLE, WEEKS

SALES = [{"day": FIRST + timedelta(n), "shop": "NS"[n % 2], "y": WEEKS[n // 7][0]} for n in range(3, 780, 3)]
"""A sale on every third day, up to 16 March 2025."""
TABLES: dict[str, Any] = {"sales": SALES, "days": TABLE}
MODEL: dict[str, Any] = {
    "dimensions": {
        "Retail": {"levels": {"retail_year": "days.y", "quarter": "days.q", "period": "days.p", "date": "days.d"}},
        "Fiscal": {
            "levels": {"fy": "year(day - INTERVAL 3 MONTH)", "fq": "quarter(day - INTERVAL 3 MONTH)", "fd": "day"}
        },
        "Civil": {"levels": {"year": "year(day)", "day": "day"}},
        "Alone": {"levels": {"only_year": "days.y"}},
        "Shop": ["shop"],
    },
    "measures": {"n": {"count": "*"}},
    "derive": False,
    "keys": {"days": ["d"]},
    "references": ["sales.day -> days.d"],
}
PERIODS = [
    ("retail_year", "this fiscal year as of 2024-02-03", "2023-01-29", "2024-02-03"),
    ("date", "fiscal year to date as of 2024-02-05", "2024-02-04", "2024-02-05"),
    ("Retail", "last fiscal period as of 2024-02-05", "2023-12-31", "2024-02-03"),
    ("period", "last 2 fiscal months as of latest data", "2025-02-02", "2025-03-16"),
    ("quarter", "next fiscal quarter as of 2025-03-20", "2025-05-04", "2025-08-02"),
    ("date", "fytd, 1 fiscal year ago as of 2025-02-11", "2024-02-04", "2024-02-13"),
    ("date", "2 fiscal quarters ago as of 2024-03-01", "2023-07-30", "2023-10-28"),
    ("date", "last 5 complete fiscal years as of 2025-03-01", "2023-01-29", "2025-02-01"),
    ("fy", "this fiscal year as of 2025-03-31", "2024-04-01", "2025-03-31"),
    ("fd", "last fiscal quarter as of 2030-04-01", "2030-01-01", "2030-03-31"),
    ("fq", "fiscal year to date 1 year ago as of 2025-03-12", "2023-04-01", "2024-03-12"),
]


@pytest.fixture(scope="module")
def sales() -> Iterator[CubeTester]:
    with CubeTester.of(TABLES, **MODEL) as cube:
        yield cube


def count_between(first: str, last: str) -> int:
    return sum(first <= str(row["day"]) <= last for row in SALES)


@pytest.mark.slow
@pytest.mark.parametrize(("level", "words", "first", "last"), PERIODS)
def test_a_fiscal_period_has_the_days_of_its_members(
    sales: CubeTester, level: str, words: str, first: str, last: str
) -> None:
    cells = sales.cube.query_sync(CubeQuery(["n"], where={level: {"relative": words}}))
    assert [(each["from"], each["to"]) for each in cells.periods] == [(first, last)]
    assert cells.rows == [(count_between(first, last),)]


def test_a_measure_of_a_query_can_have_a_fiscal_period(sales: CubeTester) -> None:
    level, words, *days = PERIODS[2]
    query = CubeQuery(["before"], define={"before": {"filter": "n", "where": {level: {"relative": words}}}})
    assert asyncio.run(sales.cube.query(query)).rows == [(count_between(*days),)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "words", "message"),
    [
        ("day", "this fiscal year as of 2024-05-05", "has calendar years"),
        ("only_year", "this fiscal year", "has no periods above a date"),
        ("shop", "this fiscal year as of latest data", "has no periods above a date"),
        ("fy", "this fiscal week as of 2024-05-05", "no level whose members are weeks"),
        ("date", "this fiscal year as of 2027-01-01", "has no period for 2027-01-01"),
        ("date", "next fiscal year as of 2025-05-05", "does not reach"),
        ("date", "rolling 2 fiscal years", "does not roll"),
        ("date", "this month 1 fiscal year ago", "its own unit"),
    ],
)
def test_a_fiscal_period_that_the_calendar_lacks_is_refused(
    sales: CubeTester, level: str, words: str, message: str
) -> None:
    with pytest.raises(QueryError, match=message):
        sales.cube.query_sync(CubeQuery(["n"], where={level: {"relative": words}}))


@pytest.mark.slow
def test_a_fiscal_period_follows_a_change_of_the_calendar_table() -> None:
    query = CubeQuery(["n"], where={"date": {"relative": "this fiscal year as of 2025-05-05"}})
    with CubeTester.of(TABLES, **MODEL) as sales:
        assert sales.cube.query_sync(query).periods[0]["to"] == "2026-01-31"
        sales.cube.database.commit([Insert("days", [{**TABLE[-1], "d": date(2026, 2, 1)}])])
        assert sales.cube.query_sync(query).periods[0]["to"] == "2026-02-01"


@pytest.mark.slow
def test_a_query_cube_counts_fiscal_periods(distribution: DistributionTestHelper) -> None:
    for shop in "NS":
        distribution.data_node(shop, {**TABLES, "sales": [row for row in SALES if row["shop"] == shop]}, **MODEL)
    world = distribution.query_node("world", {"app": ["shop"]})
    for level, words, *days in (PERIODS[3], PERIODS[8]):
        assert world.query(["n"], [], {level: {"relative": words}}).value == count_between(*days)
