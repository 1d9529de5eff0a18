"""Cells before the first row, and the periods of a cube that has only expressions of its date."""

from datetime import date, timedelta
from itertools import product

import pytest

from app_framework.olap import CubeQuery
from app_framework.testing import CubeTester
from app_framework.verify import prove

DAYS = [date(2020, 1, 1) + timedelta(number) for number in range(2192)]
SALES = [{"day": date(2025, month, 15), "amount": 10**place} for place, month in enumerate((1, 2, 4, 7, 8))]
HIERARCHIES = {
    "table": {"levels": {"year": "days.y", "month": "days.m", "date": "days.day"}},
    "columns": {"date": "day", "levels": ["year", "month", "date"]},
    "fiscal": {"levels": {"year": "year(day + INTERVAL 6 MONTH)", "month": "month(day + INTERVAL 6 MONTH)"}},
}


def open_shop(hierarchy):
    return CubeTester.of(
        {"sales": SALES, "days": [{"day": day, "y": day.year, "m": day.month} for day in DAYS]},
        derive=False,
        dimensions={"Time": HIERARCHIES[hierarchy]},
        measures={"sold": {"sum": "amount"}},
        keys={"days": ["day"]},
        references=["sales.day -> days.day"] if hierarchy == "table" else [],
    )


def ask(shop, definition, levels=(), **more):
    rows = shop.cube.query_sync(CubeQuery(["x"], levels, define={"x": definition}, **more)).rows
    return {row[:-1]: row[-1] for row in rows if row[-1] is not None}


@pytest.mark.promise
def test_all_months_of_a_calendar_table_have_no_running_total_before_the_first_row():
    months = ["year", "month"]
    with open_shop("table") as shop:
        found = ask(shop, {"cumulative": "sold", "level": "month"}, months, all_members=months)
    assert min(found) == (2025, 1)


@pytest.mark.slow
def test_months_before_the_first_row_do_not_move_the_beginning_of_a_month_of_all_years():
    with open_shop("table") as shop:
        found = ask(shop, {"opening": "sold", "level": "date"}, ["month"], all_members=["month"])
    assert found[3,] == 10


@pytest.mark.slow
@pytest.mark.parametrize("hierarchy", ["table", "columns"])
@pytest.mark.parametrize("level", ["date", "month"])
def test_a_window_looks_ahead_from_a_month_before_the_first_row(hierarchy, level):
    ahead = {"cumulative": "sold", "level": level, "window": [0, "P2M"]}
    with open_shop(hierarchy) as shop:
        assert ask(shop, ahead, where={"year": 2024, "month": 12}) == {(): 11}
        assert ask(shop, ahead, where={"year": 2024, "month": 11}) == {(): 1}
        assert ask(shop, ahead, where={"year": 2024, "month": 10}) == {}
        query = CubeQuery(["x"], define={"x": ahead}, where={"year": 2024, "month": 12})
        assert prove(shop.cube, query, {}).value == 11
        if hierarchy == "table":
            found = ask(shop, ahead, ["year", "month"], all_members=["year", "month"])
            assert [*found.items()][:2] == [((2024, 11), 1), ((2024, 12), 11)]


@pytest.mark.promise
def test_days_before_the_first_row_read_exactly_the_days_to_which_a_shift_leads():
    ahead = {"date_shift": "sold", "level": "date", "by": "-P2M"}
    with open_shop("columns") as shop:
        assert ask(shop, ahead, where={"date": {"from": "2024-11-01", "to": "2024-12-14"}}) == {(): 1}
        assert ask(shop, ahead, where={"date": "2024-12-15"}) == {(): 10}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("hierarchy", "level"), [*product(["table", "columns"], ["date", "month"]), ("fiscal", "month")]
)
@pytest.mark.parametrize("by", ["-P2M", {"month": -2}], ids=str)
def test_a_shift_looks_ahead_from_a_month_before_the_first_row(hierarchy, level, by):
    ahead = {"date_shift": "sold", "level": level, "by": by}
    year, december = (2025, 6) if hierarchy == "fiscal" else (2024, 12)
    with open_shop(hierarchy) as shop:
        for month, expected in enumerate([None, 1, 10], december - 2):
            query = CubeQuery(["x"], define={"x": ahead}, where={"year": year, "month": month})
            assert shop.cube.query_sync(query).rows == [(expected,)]
        assert prove(shop.cube, query, {}).value == 10


@pytest.mark.slow
@pytest.mark.parametrize(
    ("definition", "expected"),
    [
        ({"cumulative": "sold", "window": "P3M"}, [1, 11, 110, 1000, 11000]),
        ({"date_shift": "sold", "by": "P3M"}, [None, None, 1, 100, None]),
    ],
)
def test_computed_fiscal_months_count_also_without_rows(definition, expected):
    months = [(2025, 7), (2025, 8), (2025, 10), (2026, 1), (2026, 2)]
    definition = definition | {"level": "month"}
    with open_shop("fiscal") as shop:
        found = ask(shop, definition, ["year", "month"])
        assert [found.get(month) for month in months] == expected
        query = CubeQuery(["x"], ["year", "month"], define={"x": definition})
        assert prove(shop.cube, query, {"year": 2025, "month": 10}).value == expected[2]
