"""Measures along time follow one calendar, however a model spells it, on one node and on several."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, datetime, time, timedelta
from typing import Any

import pytest

from app_framework.olap import QueryError
from app_framework.testing import CubeTester, DistributionTestHelper

DAYS = [date(2023, 1, 31), date(2023, 2, 1), date(2023, 4, 1), date(2024, 1, 5), date(2024, 2, 5), date(2024, 4, 10)]


def columns_of(day: date) -> dict[str, int]:
    return {"key": int(f"{day:%Y%m%d}"), "y": day.year, "m": day.month}


SALES = [
    {"day": day, "moment": datetime.combine(day, time(13)), "shop": "NS"[i % 2], "v": 10**i, **columns_of(day)}
    for i, day in enumerate(DAYS)
]
"""Each row has a digit of its own, so a sum shows which rows it contains. Most days and some months have no rows."""
CALENDAR = [
    {"d": day, "fiscal": day.year - (day.month < 4), "name": f"{day:%B}", **columns_of(day)}
    for day in (date(2022, 4, 1) + timedelta(n) for n in range(822))
]
TABLES: dict[str, Any] = {"sales": SALES, "days": CALENDAR}
BY_KEY: dict[str, Any] = {"keys": {"days": ["key"]}, "references": ["sales.key -> days.key"]}
BY_DATE: dict[str, Any] = {"keys": {"days": ["d"]}, "references": ["sales.day -> days.d"]}
SPELLINGS: dict[str, tuple[dict[str, object], dict[str, Any]]] = {
    "parts": ({"year": "year(day)", "month": "month(day)", "date": "day"}, BY_KEY),
    "a timestamp": ({"year": "extract(year from moment)", "month": "month(moment)", "date": "moment::date"}, BY_KEY),
    "columns": ({"year": "y", "month": "m", "date": "day"}, BY_KEY),
    "a table by key": ({"year": "days.y", "month": "days.m", "date": "days.d"}, BY_KEY),
    "a table by date": ({"year": "days.y", "month": "days.m", "date": "day"}, BY_DATE),
}
MEASURES: dict[str, object] = {
    "v": {"sum": "v"},
    "to_date": {"cumulative": "v", "level": "date", "partition": "year"},
    "stock": {"closing": "v", "level": "date"},
    "begin": {"opening": "v", "level": "date"},
    "before": {"date_shift": "v", "level": "date", "by": "P1Y"},
    "same": {"date_shift": "v", "level": "date", "by": {"year": 1}},
    "whole": {"date_shift": "v", "level": "month", "by": "P1Y"},
    "stock_before": {"date_shift": "stock", "level": "date", "by": "P1M"},
}
ALONG = [*MEASURES][1:]
FEBRUARY = (11000, 10000, 1000, 10, 10, 10, 1000)


def model_of(levels: dict[str, object], measures: dict[str, object] = MEASURES) -> dict[str, Any]:
    return {"dimensions": {"Time": {"levels": levels}, "Shop": ["shop"]}, "measures": measures, "derive": False}


@pytest.fixture(scope="module", params=SPELLINGS)
def sales(request: pytest.FixtureRequest) -> Iterator[CubeTester]:
    levels, references = SPELLINGS[request.param]
    with CubeTester.of(TABLES, **model_of(levels), **references) as cube:
        yield cube


@pytest.mark.slow
def test_every_spelling_has_the_same_months(sales: CubeTester) -> None:
    """March has no rows, but balances. 1 April 2023 counts, because the data reach 10 April 2024."""
    assert sales.query(ALONG, ["year", "month"], {"year": 2024, "month": {"to": 4}}, all_members=["month"]).rows == [
        (2024, 1, 1000, 1000, 100, 1, 1, 1, 100),
        (2024, 2, *FEBRUARY),
        (2024, 3, 11000, 10000, 10000, None, None, None, 10000),
        (2024, 4, 111000, 100000, 10000, 100, 100, 100, 10000),
    ]


@pytest.mark.slow
def test_a_filter_selects_a_cell_and_does_not_cut_its_history(sales: CubeTester) -> None:
    assert sales.query(ALONG, [], {"year": 2024, "month": 2}).rows == [FEBRUARY]


@pytest.mark.slow
def test_all_members_reach_the_end_of_a_filter(sales: CubeTester) -> None:
    days = {"date": {"from": "2024-04-10", "to": "2024-04-12"}}
    assert sales.query(["stock"], ["date"], days, all_members=["date"]).column("stock") == [100000] * 3


@pytest.mark.slow
def test_a_query_cube_knows_the_calendar_table(distribution: DistributionTestHelper) -> None:
    levels, references = SPELLINGS["a table by key"]
    model = model_of(levels)
    model["dimensions"]["Name"] = {"levels": {"name": "days.name"}}
    for shop in "NS":
        tables = {"sales": [row for row in SALES if row["shop"] == shop], "days": CALENDAR}
        distribution.data_node(shop, tables, **model, **references)
    world = distribution.query_node("world", {"app": ["shop"]})
    assert world.query(ALONG, [], {"year": 2024, "name": "February"}).rows == [FEBRUARY]


@pytest.mark.slow
def test_months_of_a_fiscal_year_follow_each_other_in_time() -> None:
    """Their names are shown in the order of the alphabet."""
    measures = {**MEASURES, "to_date": {"cumulative": "v", "level": "month", "partition": "year"}}
    levels: dict[str, object] = {"year": "days.fiscal", "month": "days.name", "date": "days.d"}
    with CubeTester.of(TABLES, **model_of(levels, measures), **BY_KEY) as cube:
        assert cube.query(["to_date"], ["year", "month"], {"year": 2023}).rows == [
            (2023, "April", 100),
            (2023, "February", 11100),
            (2023, "January", 1100),
        ]


@pytest.mark.slow
def test_a_shift_by_members_reads_the_same_retail_week() -> None:
    """The first year has 53 weeks, so no number of days leads to the same week in both of the following years."""
    weeks = [(year, week) for year, count in [(1, 53), (2, 52), (3, 2)] for week in range(1, count + 1)]
    days = [{"d": date(2020, 2, 2) + timedelta(n), "y": weeks[n // 7][0], "w": weeks[n // 7][1]} for n in range(749)]
    rows = [{"day": each["d"], "shop": "N", "v": n} for n, each in enumerate(days)]
    levels: dict[str, object] = {"year": "days.y", "week": "days.w", "date": "days.d"}
    measures = {name: MEASURES[name] for name in ("v", "same")}
    with CubeTester.of({"sales": rows, "days": days}, **model_of(levels, measures), **BY_DATE) as cube:
        first, second, third = cube.query(["v", "same"], ["year", "week"], {"week": 2}).rows
        assert [first[3], second[3], third[3]] == [None, first[2], second[2]]
        assert cube.query(["same"], [], {"date": days[371 + 9]["d"]}).value == 9


def test_weekdays_follow_each_other_in_their_own_order() -> None:
    """The calendar begins on a Tuesday, but a week does not."""
    dimensions = {"Time": {"levels": {"date": "day"}}, "Week": {"levels": {"weekday": "isodow(day)"}}}
    measures = {"v": {"sum": "v"}, "so_far": {"cumulative": "v", "level": "weekday"}}
    with CubeTester.of({"sales": SALES}, dimensions=dimensions, measures=measures, derive=False) as cube:
        found = cube.query(["so_far"], ["weekday"], totals="grand").column("so_far")
        assert found == [10000, 10001, 110011, 111011, 111111, 111111]


@pytest.mark.slow
def test_a_day_with_two_years_is_refused() -> None:
    rows = [*SALES, {**SALES[0], "y": 2022}]
    with CubeTester.of({"sales": rows}, **model_of(SPELLINGS["columns"][0])) as cube:
        for levels in (["year"], ["year", "date"]):
            with pytest.raises(QueryError, match=r"level 'year' .* but 2023-01-31 has 2022 and 2023"):
                cube.query(["to_date"], levels)


@pytest.mark.slow
def test_a_table_of_orders_is_no_calendar() -> None:
    """Its filters apply to the history, although it has a key and one row for each day."""
    orders = [{"id": i, "placed": day, "urgent": i % 2} for i, day in enumerate(DAYS)]
    lines = [{"id": i, "v": 10**i} for i in range(len(DAYS))]
    with CubeTester.of(
        {"lines": lines, "orders": orders},
        dimensions={"Time": {"date": "orders.placed", "levels": ["year", "date"]}, "Urgent": ["orders.urgent"]},
        measures={"v": {"sum": "v"}, "so_far": {"cumulative": "v", "level": "date"}},
        derive=False,
        keys={"orders": ["id"]},
        references=["lines.id -> orders.id"],
    ) as cube:
        assert cube.query(["so_far"], [], {"urgent": 1}).value == 101010


def test_time_runs_forward_when_the_newest_date_is_shown_first() -> None:
    levels: dict[str, object] = {"date": {"column": "day", "order": {"descending": True}}}
    measures = {"v": MEASURES["v"], "stock": MEASURES["stock"], "so_far": {"cumulative": "v", "level": "date"}}
    with CubeTester.of({"sales": SALES[:2]}, **model_of(levels, measures)) as cube:
        assert [row[1:] for row in cube.query(["stock", "so_far"], ["date"], totals="grand").rows] == [
            (10, 11),
            (1, 1),
            (10, 11),
        ]


@pytest.mark.slow
def test_a_window_of_time_along_months_has_the_same_months_in_every_spelling(sales: CubeTester) -> None:
    """April has the rows of February, although March has none."""
    define = {"quarter": {"cumulative": "v", "level": "month", "window": "P3M"}}
    answer = sales.query(["quarter"], ["year", "month"], define=define, totals="all")
    assert answer.column("quarter") == [1, 11, 110, 1000, 11000, 110000, 110, 110000, 110000]


FISCAL: dict[str, object] = {"year": "days.fiscal", "month": "days.name", "date": "days.d"}


@pytest.mark.slow
def test_a_window_of_time_runs_along_the_names_of_fiscal_months() -> None:
    measures = {
        **MEASURES,
        "n": {"count_distinct": "v"},
        "some": {"cumulative": "n", "level": "month", "window": "P3M"},
    }
    with CubeTester.of(TABLES, **model_of(FISCAL, measures), **BY_KEY) as cube:
        assert cube.query(["some"], ["year", "month"], {"month": "April"}).rows == [
            (2023, "April", 2),
            (2024, "April", 2),
        ]


@pytest.mark.slow
def test_a_window_of_months_is_refused_along_periods_of_four_weeks() -> None:
    levels: dict[str, object] = {"period": "(day - DATE '2022-12-26') // 28", "date": "day"}
    windows = {each: {"cumulative": "v", "level": "period", "window": each} for each in ("P2M", "P12W")}
    with CubeTester.of(TABLES, **model_of(levels, {"v": MEASURES["v"], **windows}), **BY_KEY) as cube:
        assert cube.query(["P12W"], ["period"]).column("P12W") == [11, 111, 1000, 11000, 110000]
        with pytest.raises(QueryError, match="'period' are not whole months"):
            cube.query(["P2M"], ["period"])


@pytest.mark.slow
def test_a_fiscal_year_that_is_moved_by_three_months_reads_the_calendar_year() -> None:
    measures = {"v": MEASURES["v"], "moved": {"date_shift": "v", "level": "year", "by": "P3M"}}
    levels: dict[str, object] = {"year": "year(day - INTERVAL 3 MONTH)", "date": "day"}
    with CubeTester.of(TABLES, **model_of(levels, measures), **BY_KEY) as cube:
        assert cube.query(["moved"], ["year"]).rows == [(2022, None), (2023, 111), (2024, 111000)]


@pytest.mark.slow
@pytest.mark.parametrize(("period", "added"), [(1, [(2023, 12, None, 10, 11)]), (13, [])])
def test_all_members_of_years_and_months_without_a_date_have_no_gaps(period: int, added: list[object]) -> None:
    """A thirteenth period is no month, so nothing is known about the gaps."""
    rows = [{"y": y, "m": m, "shop": "N", "v": v} for y, m, v in [(2023, 10, 1), (2023, 11, 10), (2024, period, 100)]]
    along = {"stock": {"closing": "v", "level": "month"}, "so_far": {"cumulative": "v", "level": "month"}}
    with CubeTester.of({"sales": rows}, **model_of({"year": "y", "month": "m"}, {"v": MEASURES["v"], **along})) as cube:
        found = cube.query(["v", *along], ["year", "month"], {"month": {"not": [10]}}, all_members=["month"]).rows
        assert found == [(2023, 11, 10, 10, 11), *added, (2024, period, 100, 100, 111)]


@pytest.mark.slow
def test_a_month_without_rows_has_a_balance_beside_a_level_of_another_hierarchy() -> None:
    model = model_of(SPELLINGS["a table by key"][0], {"v": MEASURES["v"], "stock": {"closing": "v", "level": "month"}})
    model["dimensions"]["Fiscal"] = {"levels": {"fiscal": "days.fiscal"}}
    with CubeTester.of(TABLES, **model, **BY_KEY) as cube:
        where = {"year": 2024, "month": [2, 3]}
        assert cube.query(["stock"], ["month", "fiscal"], where, all_members=["month"]).column("stock") == [10000] * 2
