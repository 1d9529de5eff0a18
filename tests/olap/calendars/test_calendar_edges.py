"""Tables that just miss being a calendar, placeholder dates, periods after the last row, and `keep`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from datetime import date, datetime, time, timedelta
from typing import Any

import pytest

from app_framework.database import Insert
from app_framework.distribution.model.model_publisher import publish_model
from app_framework.distribution.model.published_model import PublishedModel
from app_framework.olap import CubeQuery, QueryError
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import CubeTester, DistributionTestHelper
from tests.examples import sample

DAYS = [date(2024, 1, 1) + timedelta(n) for n in range(731)]
TABLE = [
    {"k": n, "d": day, "y": day.year, "m": day.month, "label": f"{day:%b %Y}", "w": day.isoweekday()}
    for n, day in enumerate(DAYS)
]
SALES = [
    {"k": DAYS.index(day), "day": day, "shop": "NS"[i % 2], "v": 10**i}
    for i, day in enumerate([date(2024, 2, 1), date(2024, 4, 1), date(2025, 1, 1), date(2025, 2, 1)])
]
MONTHS = {"year": "days.y", "month": "days.m"}
DATED = {**MONTHS, "date": "days.d"}
PARTS = {"year": "year(days.d)", "month": "month(days.d)"}


def list_unknown(day: date | None) -> list[dict[str, object]]:
    return [{"k": k, "d": day, "y": 0, "m": 0, "label": label, "w": 0} for k, label in [(-1, "unknown"), (-2, "n/a")]]


def write_model(levels: dict[str, str], along: str, table: list[Any], sales: list[Any] = SALES) -> dict[str, Any]:
    return {
        "rows": {"sales": sales, "days": table},
        "keys": {"days": ["k"]},
        "references": ["sales.k -> days.k"],
        "dimensions": {"Time": {"levels": levels}, "Label": ["days.label"], "Week": ["days.w"], "Shop": ["shop"]},
        "measures": {
            "v": {"sum": "v"},
            "to_date": {"cumulative": "v", "level": along, "partition": "year"},
            "at_start": {"opening": "v", "level": along},
            "before": {"date_shift": "v", "level": along, "by": {"year": 1}},
            "kept": {"cumulative": "v", "level": along, "keep": ["w"]},
        },
        "derive": False,
    }


ALONG = ["to_date", "at_start", "before"]
BY_TIME = {
    "a_year_ago": {"date_shift": "v", "level": "month", "by": "P1Y"},
    "a_month_ago": {"date_shift": "v", "level": "month", "by": "P1M"},
    "three_months": {"cumulative": "v", "level": "month", "window": "P3M"},
}
UNKNOWN = [*SALES, *({**SALES[0], "k": k, "v": 7} for k in (-1, -2))]
TABLES: dict[str, tuple[Any, ...]] = {
    "no level of the date": (MONTHS, "month", TABLE + list_unknown(None), UNKNOWN),
    "unknown rows in 1900": (DATED, "date", TABLE + list_unknown(date(1900, 1, 1)), UNKNOWN),
    "unknown rows in 9999": (DATED, "date", TABLE + list_unknown(date.max), UNKNOWN),
    "unknown rows in 1970": (DATED, "date", TABLE + list_unknown(date(1970, 1, 1))),
    "only parts of the date": (PARTS, "month", TABLE),
    "parts above the date": ({**PARTS, "date": "days.d"}, "date", TABLE),
    "along months above the date": (DATED, "month", TABLE),
    "periods without dates": (MONTHS, "month", [{**row, "d": 0} for row in TABLE if str(row["d"]).endswith("-01")]),
}


def check_calendar(cube: Any) -> None:
    assert cube.query(ALONG, [*MONTHS, "label"], {"year": 2025}).rows[-1] == (2025, 2, "Feb 2025", 1100, 100, 1)
    assert cube.query(ALONG, [], {"label": "Feb 2025"}).rows == [(1100, 100, 1)]
    assert cube.query(ALONG, [], {"label": "Apr 2025"}).rows == [(1100, 1000, 10)]
    assert cube.query(ALONG, [*MONTHS], {"year": 2025, "month": 4}, all_members=["month"]).rows[0][2:] == (
        1100,
        1000,
        10,
    )
    assert cube.query(ALONG, [], {"year": 2025}).rows == [(1100, 10, 1)]
    assert cube.query(["kept"], [], {"w": [1, 6]}).value == 1010
    assert cube.query([*BY_TIME], [], {"label": "Feb 2025"}, define=BY_TIME).rows == [(1, 100, 1100)]
    assert cube.query([*BY_TIME], [], {"year": 2024}, define=BY_TIME).rows == [(None, 11, 11)]


@pytest.mark.slow
@pytest.mark.parametrize("name", sample(3, [*TABLES]))
def test_a_table_of_dates_or_periods_is_a_calendar(name: str) -> None:
    with CubeTester.of(**write_model(*TABLES[name])) as cube:
        check_calendar(cube)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["no level of the date", "only parts of the date", "along months above the date"])
def test_a_query_cube_knows_what_follows_from_a_period(name: str, distribution: DistributionTestHelper) -> None:
    for shop in "NS":
        distribution.data_node(shop, **write_model(*TABLES[name][:3], [row for row in SALES if row["shop"] == shop]))
    check_calendar(distribution.query_node("world", {"app": ["shop"]}))


@pytest.mark.slow
@pytest.mark.parametrize(
    "table",
    [
        [row for row in TABLE if row["m"] != 7],
        [{**row, "y": 1 + n // 364, "m": n // 28} for n, row in enumerate(TABLE)],
    ],
    ids=["a gap", "four weeks"],
)
def test_a_time_is_refused_along_periods_that_are_not_all_months(table: list[Any]) -> None:
    with CubeTester.of(**write_model(MONTHS, "month", table)) as cube, pytest.raises(QueryError, match="whole number"):
        cube.query(["a_year_ago"], define=BY_TIME)


@pytest.mark.slow
def test_a_table_of_periods_moves_by_quarters() -> None:
    levels = {"year": "days.y", "quarter": "(days.m + 2) // 3", "month": "days.m"}
    define = {"x": {"date_shift": "v", "level": "month", "by": {"quarter": 1}}}
    with CubeTester.of(**write_model(levels, "month", TABLE)) as cube:
        assert cube.query(["x"], [], {"year": 2024, "month": 5}, define=define).value == 1


@pytest.mark.slow
def test_a_table_with_each_day_twice_has_levels_of_time() -> None:
    twice = [*TABLE, *({**row, "k": 1000 + n} for n, row in enumerate(TABLE))]
    with CubeTester.of(**write_model(DATED, "date", twice)) as cube:
        assert cube.query(["to_date"], [], {"label": "Feb 2025"}).value == 1100


@pytest.mark.slow
@pytest.mark.parametrize(
    ("levels", "row", "reason"),
    [
        (DATED, {**TABLE[40], "k": -1, "label": "X"}, "2024-02-10 has Feb 2024 and X"),
        (DATED, {**TABLE[31], "k": -1, "label": "X"}, "2024-02-01 has Feb 2024 and X"),
        (MONTHS, {**TABLE[40], "k": -1, "label": "X"}, "2024 2 has Feb 2024 and X"),
        ({**MONTHS, "month": "left(days.label, 3)"}, {**TABLE[0], "k": -1}, "2024 Dec sorts before 2024 Feb"),
    ],
    ids=["a day without facts", "a day with facts", "a month", "an order"],
)
def test_rows_that_do_not_fit_are_named(levels: dict[str, str], row: object, reason: str) -> None:
    with CubeTester.of(**write_model(levels, [*levels][-1], [*TABLE, row])) as cube:
        assert cube.query(["v"], [], {"label": "Feb 2025"}).value == 1000
        with pytest.raises(QueryError, match=reason):
            cube.query(["to_date"], [*MONTHS, "label"])


def test_a_table_that_is_filled_after_the_start_is_not_missed() -> None:
    columns = {"days": {"k": "bigint", "d": "date", "y": "int", "m": "int", "label": "text", "w": "int"}}
    with CubeTester.of(**write_model(MONTHS, "month", []), columns=columns) as cube:
        cube.cube.database.commit([Insert("days", TABLE)])
        assert cube.query(["to_date"], [*MONTHS, "w"]).rows[-1] == (2025, 2, 6, 1000)
        assert cube.query(["to_date"], [*MONTHS, "label"]).rows[-1] == (2025, 2, "Feb 2025", 1100)


def test_a_rule_hides_the_orders_of_others_although_each_has_a_day_of_its_own() -> None:
    orders = [{"k": row["k"], "placed": row["d"], "y": row["y"], "buyer": f"b{row['k']}"} for row in TABLE]
    with (
        CubeTester.of(
            {"sales": SALES, "orders": orders},
            keys={"orders": ["k"]},
            references=["sales.k -> orders.k"],
            dimensions={"Time": ["orders.y", "orders.placed"], "Buyer": ["orders.buyer"], "Shop": ["shop"]},
            measures={"v": {"sum": "v"}},
            derive=False,
        ) as whole,
        closing(ReadableCube(whole.cube, ReadablePart(({"shop": "N"},)))) as part,
    ):
        assert part.query_sync(CubeQuery(["v"], ["buyer"], all_members=["buyer"])).rows == [("b31", 1), ("b366", 100)]


@pytest.fixture(scope="module")
def daily() -> Iterator[CubeTester]:
    """One sale a day up to Monday, 10 March 2025, and some with placeholders."""
    days = [*DAYS[:435], date.max, date(2999, 12, 31), date(1900, 1, 1)]
    with CubeTester.of(
        {"sales": [{"moment": datetime.combine(day, time(9)), "shop": "N", "v": day.day} for day in days]},
        dimensions={
            "Time": {"date": "moment", "levels": ["year", "month", "date"]},
            "Week": {"date": "moment", "levels": ["weekday"]},
            "Fiscal": {"levels": {"fiscal": "year(moment - INTERVAL 3 MONTH)"}},
            "Moment": ["moment"],
            "Shop": ["shop"],
        },
        measures={
            "n": {"count": "*"},
            "v": {"sum": "v"},
            "before": {"date_shift": "n", "level": "date", "by": "P1Y"},
            "stock": {"closing": "v", "level": "date"},
            "weekends": {"cumulative": "n", "level": "date", "partition": "year", "keep": ["weekday"]},
            "monthly": {"cumulative": "n", "level": "month", "partition": "year"},
            "part": {"share": "n", "hierarchy": "Shop"},
            "of_all": {"share": "n"},
            "pareto": {"cumulative": "of_all", "level": "date"},
        },
        derive=False,
    ) as cube:
        yield cube


def test_a_placeholder_is_never_the_last_day(daily: CubeTester) -> None:
    assert daily.query(["before", "stock"]).rows == [(70, 10)]
    assert daily.query(["n"], ["year"], all_members=["year"]).column("year") == [1900, 2024, 2025, 2999, 9999]
    for level in ("date", "moment"):
        assert daily.query(["v"], [], {level: {"relative": "today as of latest data"}}).value == 10


@pytest.mark.slow
@pytest.mark.parametrize(
    ("where", "before"),
    [
        ({"fiscal": 2025}, 344),
        ({"Time": {"path": [[2025, 4]]}}, 30),
        ({"date": "2040-01-01"}, None),
        ({"month": 3}, 10),
    ],
    ids=str,
)
def test_only_a_filter_after_the_last_row_extends_the_calendar(daily: CubeTester, where: Any, before: object) -> None:
    assert daily.query(["before", "stock"], [], where).rows == [(before, 10)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("word", "values"),
    [
        ({"formula": "weekends"}, [8, 8, 16]),
        ({"closing": "v", "level": "date", "keep": ["weekday"]}, [22, 23, 23]),
        ({"closing": "v", "level": "date", "per": ["shop"], "keep": ["weekday"]}, [22, 23, 23]),
        ({"closing": "mean", "level": "date", "per": ["shop"], "keep": ["weekday"]}, [22, 23, 23]),
        ({"opening": "v", "level": "date", "keep": ["weekday"]}, [25, 26, 26]),
        ({"date_shift": "v", "level": "date", "by": "P1M", "keep": ["weekday"]}, [58, 62, 120]),
        ({"date_shift": "weekends", "level": "date", "by": "P1M"}, [4, 4, 8]),
    ],
    ids=str,
)
def test_a_kept_level_has_its_own_days(daily: CubeTester, word: Any, values: list[int]) -> None:
    where, define = {"year": 2025, "month": 2, "weekday": [6, 7]}, {"x": word, "mean": {"avg": "v"}}
    assert daily.query(["x"], ["weekday"], where, define=define, totals="grand").column("x") == values


def test_a_measure_with_keep_is_published_and_read(daily: CubeTester) -> None:
    published = publish_model(daily.cube.model)
    assert PublishedModel.parse(published.to_json()) == published


def test_a_measure_cannot_keep_its_own_way(daily: CubeTester) -> None:
    with pytest.raises(QueryError, match="moves along 'month', so it cannot keep it"):
        daily.query(["x"], define={"x": {"cumulative": "n", "level": "date", "keep": ["month"]}})


def test_a_shift_reads_the_dates_of_the_earlier_month_also_in_totals_of_dates(daily: CubeTester) -> None:
    inner = {"best": {"max_member": "stock", "level": "date"}, "each": {"per": ["date"], "aggregate": "sum", "of": "v"}}
    moved = {f"{name}_before": {"date_shift": name, "level": "date", "by": "P1M"} for name in inner}
    answer = daily.query([*moved], ["date"], {"year": 2025, "month": 2}, define={**inner, **moved}, totals="grand")
    assert [row[1:] for row in answer.rows[-2:]] == [(date(2025, 1, 28), 28), (date(2025, 1, 31), 496)]


@pytest.mark.slow
@pytest.mark.parametrize(("of", "mean"), [("stock", 9.75), ("n", 1)])
def test_all_members_change_no_mean_of_days(daily: CubeTester, of: str, mean: float) -> None:
    where, define = (
        {"date": "2025-03-12"},
        {"x": {"cumulative": of, "level": "date", "window": "P4D", "aggregate": "avg"}},
    )
    assert daily.query(["x"], [], where, define=define).value == mean
    assert daily.query(["x"], ["date"], where, define=define, all_members=["date"]).column("x") == [mean]


def test_a_balance_is_ranked_together_with_a_measure_per_shown_member(daily: CubeTester) -> None:
    define = {
        "each": {"per": ["shop"], "aggregate": "sum", "of": "v"},
        "both": {"formula": "stock + each"},
        "x": {"rank": "both", "hierarchy": "Shop"},
    }
    assert daily.query(["x"], ["shop"], {"year": 2025}, define=define).rows == [("N", 1)]


def test_a_filtered_mean_of_balances_can_be_shifted(daily: CubeTester) -> None:
    define = {
        "mean": {"avg": "v"},
        "last": {"closing": "mean", "level": "date", "per": ["shop"]},
        "north": {"filter": "last", "where": {"shop": "N"}},
        "x": {"date_shift": "north", "level": "date", "by": "P1M"},
    }
    assert daily.query(["x"], [], {"year": 2025, "month": 2}, define=define).value == 31


def test_a_shift_along_years_reads_whole_years_also_under_a_filter_on_months(daily: CubeTester) -> None:
    define = {"x": {"date_shift": "n", "level": "year", "by": "P1Y"}}
    assert daily.query(["x"], [], {"month": [3, 4]}, define=define).value == 61


def test_a_range_up_to_the_end_of_a_month_reads_all_of_a_longer_one(daily: CubeTester) -> None:
    define = {"x": {"date_shift": "monthly", "level": "date", "by": "P1M"}}
    assert daily.query(["x"], [], {"date": {"from": "2025-02-01", "to": "2025-02-28"}}, define=define).value == 31
