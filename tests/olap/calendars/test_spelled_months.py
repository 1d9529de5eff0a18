"""However a level spells its months, measures along it have the values that they have along year and month."""

from datetime import date
from itertools import product

import pytest

from app_framework.olap import CubeQuery, QueryError
from app_framework.testing import CubeTester

DAYS = ["2023-11-30", "2024-01-15", "2024-01-31", "2024-02-15", "2024-04-30", "2024-05-02", "2024-07-15", "2025-02-10"]
ROWS = [{"day": date.fromisoformat(day), "shop": i % 2, "amount": 2**i} for i, day in enumerate(DAYS)]
SPELLINGS = {
    "text": "strftime(day, '%Y-%m')",
    "number": "year(day) * 100 + month(day)",
    "first day": "CAST(date_trunc('month', day) AS DATE)",
    "last day": "last_day(day)",
    "computed last day": "date_trunc('month', day) + INTERVAL 1 MONTH - INTERVAL 1 DAY",
}
ABOVE = {"alone": {}, "year": {"year": "year(day)"}, "quarter": {"year": "year(day)", "quarter": "quarter(day)"}}
MEASURES = {
    "three months": {"cumulative": "amount", "level": "month", "window": "P3M"},
    "a year": {"cumulative": "amount", "level": "month", "window": "P1Y"},
    "around": {"cumulative": "amount", "level": "month", "window": ["-P1M", "P1M"]},
    "shops": {"cumulative": "different", "level": "month", "window": "P3M"},
    "so far": {"cumulative": "amount", "level": "month"},
    "month before": {"date_shift": "amount", "level": "month", "by": "P1M"},
    "month after": {"date_shift": "amount", "level": "month", "by": "-P1M"},
    "year before": {"date_shift": "amount", "level": "month", "by": "P1Y"},
    "by members": {"date_shift": "amount", "level": "month", "by": {"month": 2}},
    "closing": {"closing": "amount", "level": "month"},
    "opening": {"opening": "amount", "level": "month"},
    "previous": {"shift": "amount", "level": "month"},
    "median": {"date_shift": "middle", "level": "month", "by": "P1M"},
}
BELOW_YEARS = {
    "year to date": {"cumulative": "amount", "level": "month", "partition": "year"},
    "three of the year": {"cumulative": "amount", "level": "month", "window": "P3M", "partition": "year"},
    "along years": {"date_shift": "amount", "level": "year", "by": "P1Y"},
    "closing year": {"closing": "amount", "level": "year"},
}


def open_cube(levels):
    measures = {"amount": {"sum": "amount"}, "different": {"count_distinct": "shop"}, "middle": {"median": "amount"}}
    dimensions = {"Time": {"levels": levels}, "Shop": ["shop"]}
    return CubeTester.of(rows={"sales": ROWS}, dimensions=dimensions, measures=measures, derive=False)


def read_values(tester, measure, levels, **options):
    query = CubeQuery(["m"], levels, define={"m": measure}, **options)
    try:
        return [row[-1] for row in tester.cube.query_sync(query).rows]
    except QueryError as error:
        return str(error)


@pytest.mark.slow
@pytest.mark.parametrize("below", [{}, {"date": "day"}], ids=["monthly", "daily"])
@pytest.mark.parametrize("above", ABOVE)
@pytest.mark.parametrize("spelling", SPELLINGS)
def test_measures_do_not_depend_on_the_spelling_of_months(spelling, above, below):
    upper = ABOVE[above]
    usual_upper = upper or ABOVE["year"]
    measures = MEASURES | (BELOW_YEARS if upper else {})
    differences = []
    with (
        open_cube(upper | {"month": SPELLINGS[spelling]} | below) as spelled,
        open_cube(usual_upper | {"month": "month(day)"} | below) as usual,
    ):
        for name, shape in product(measures, ["months", "all months", "shops", "years", "2024"]):
            if not upper and shape in ("years", "2024"):
                continue
            found, expected = (
                read_values(tester, measures[name], **describe_query(shape, [*years, "month"]))
                for tester, years in ((spelled, upper), (usual, usual_upper))
            )
            if name == "along years" and not below and spelling != "first day" and shape != "years":
                assert found.endswith("add the date itself as a level."), found
            elif found != expected:
                differences.append((name, shape, found, expected))
    assert not differences, "\n".join(map(str, differences))


def describe_query(shape, path):
    return {
        "months": {"levels": path, "totals": "grand"},
        "all months": {"levels": path, "all_members": path},
        "shops": {"levels": ["shop", *path]},
        "years": {"levels": ["year"]},
        "2024": {"levels": path, "where": {"year": 2024}},
    }[shape]


@pytest.mark.parametrize("month", ["strftime(day, '%Y-%m')", "last_day(day)"])
def test_windows_and_shifts_count_the_months_below_a_year(month):
    with open_cube({"year": "year(day)", "month": month}) as tester:
        assert read_values(tester, MEASURES["three months"], ["year", "month"]) == [1, 7, 14, 24, 48, 96, 128]
        assert read_values(tester, MEASURES["month before"], ["year", "month"]) == [None, None, 6, None, 16, None, None]
        assert "whole number" in read_values(tester, MEASURES["three months"] | {"window": "P45D"}, ["year", "month"])


@pytest.mark.slow
@pytest.mark.parametrize("below", [{}, {"date": "day"}], ids=["monthly", "daily"])
@pytest.mark.parametrize("window", ["P3M", ["-P1M", "P1M"]])
def test_siblings_along_last_days_are_those_along_first_days(window, below):
    siblings = {"siblings": "amount", "hierarchy": "Time", "aggregate": "sum", "window": window}
    with (
        open_cube({"month": SPELLINGS["first day"]} | below) as first,
        open_cube({"month": "last_day(day)"} | below) as last,
    ):
        assert read_values(last, siblings, ["month"]) == read_values(first, siblings, ["month"])
