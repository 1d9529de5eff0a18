"""However a level spells its months, measures along it have the values that they have along year and month."""

from datetime import date
from itertools import product

import pytest

from app_framework.olap import CubeQuery, QueryError
from app_framework.testing import CubeTester
from app_framework.verify.proof import prove
from tests.examples import sample_combinations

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
BELOW = {"monthly": {}, "daily": {"date": "day"}}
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


@pytest.mark.promise
@pytest.mark.parametrize("spelling", ["text", "number"])
def test_a_year_in_another_hierarchy_does_not_cut_off_the_months_before_it(spelling):
    dimensions = {
        "Time": {"date": "day", "levels": ["year", "date"]},
        "Month": {"levels": {"month": SPELLINGS[spelling]}},
    }
    measures = {"amount": {"sum": "amount"}}
    with CubeTester.of(rows={"sales": ROWS}, dimensions=dimensions, measures=measures, derive=False) as tester:
        assert read_values(tester, MEASURES["so far"], ["month"], where={"year": 2025}) == [255]
        assert read_values(tester, MEASURES["opening"], ["year", "month"])[:2] == [None, 1]


@pytest.mark.slow
@pytest.mark.parametrize(("spelling", "above", "below"), sample_combinations(SPELLINGS, ABOVE, BELOW))
def test_measures_do_not_depend_on_the_spelling_of_months(spelling, above, below):
    upper = ABOVE[above]
    usual_upper = upper or ABOVE["year"]
    measures = MEASURES | (BELOW_YEARS if upper else {})
    differences = []
    with (
        open_cube(upper | {"month": SPELLINGS[spelling]} | BELOW[below]) as spelled,
        open_cube(usual_upper | {"month": "month(day)"} | BELOW[below]) as usual,
    ):
        for name, shape in product(measures, ["months", "all months", "shops", "years", "2024"]):
            if not upper and shape in ("years", "2024"):
                continue
            found, expected = (
                read_values(tester, measures[name], **describe_query(shape, [*years, "month"]))
                for tester, years in ((spelled, upper), (usual, usual_upper))
            )
            if name == "along years" and below == "monthly" and spelling != "first day" and shape != "years":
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


@pytest.mark.slow
@pytest.mark.parametrize("month", ["strftime(day, '%Y-%m')", "last_day(day)"])
def test_windows_and_shifts_count_the_months_below_a_year(month):
    with open_cube({"year": "year(day)", "month": month}) as tester:
        assert read_values(tester, MEASURES["three months"], ["year", "month"]) == [1, 7, 14, 24, 48, 96, 128]
        month_before = [None, 1, None, 6, 8, None, 16, 32, None, 64, None]  # also in the months without rows
        assert read_values(tester, MEASURES["month before"], ["year", "month"]) == month_before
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


NESTED = {
    "run": MEASURES["so far"],
    "ago": MEASURES["month before"],
    "best": {"per": ["month"], "aggregate": "max", "of": "amount"},
}
NAMES = {"text": "strftime(day, '%m/%Y')", "first day": SPELLINGS["first day"], "last day": SPELLINGS["last day"]}
FISCAL_YEAR = "year(day + INTERVAL 9 MONTH)"


def read_by_amount(tester, measure, levels, **options):
    """Return the values of the cells with rows, in the order of their amounts, which is that of time."""
    query = CubeQuery(["amount", "m"], levels, define=NESTED | {"m": measure}, **options)
    rows = (row for row in tester.cube.query_sync(query).rows if row[-2] is not None)
    return [row[-1] for row in sorted(rows, key=lambda row: row[-2])]


@pytest.mark.parametrize("below", [{}, pytest.param({"date": "day"}, marks=pytest.mark.slow)], ids=["monthly", "daily"])
def test_a_month_that_names_its_year_needs_no_year_beside_it(below):
    with open_cube({"year": "year(day)", "month": NAMES["text"]} | below) as tester:
        assert read_by_amount(tester, NESTED["run"], ["month"]) == [1, 7, 15, 31, 63, 127, 255]
        assert read_by_amount(tester, NESTED["run"], ["month"], where={"year": 2025}) == [255]
        of_earlier = {"cumulative": "ago", "level": "month"}
        assert read_by_amount(tester, of_earlier, ["month"]) == [None, 1, 7, 15, 31, 63, 127]
        assert len(read_values(tester, NESTED["run"], ["month"], all_members=["month"])) == 16


def test_a_filter_on_months_as_texts_is_no_range_of_dates():
    with open_cube({"year": "year(day)", "month": NAMES["text"]}) as tester:
        along_years = {"cumulative": "amount", "level": "year"}
        assert read_values(tester, along_years, [], where={"month": ["11/2023", "02/2024"]}) == [9]


@pytest.mark.slow
@pytest.mark.parametrize("month", [*NAMES.values(), "month(day + INTERVAL 9 MONTH)"])
def test_a_fiscal_year_earlier_has_the_same_months(month):
    def shift(name):
        return {"date_shift": name, "level": "year", "by": "P1Y"}

    with open_cube({"year": FISCAL_YEAR, "month": month}) as tester:
        assert read_by_amount(tester, shift("amount"), ["year", "month"]) == [None] * 6 + [8]
        assert read_by_amount(tester, shift("run"), ["year", "month"]) == [None] * 6 + [15]
        assert read_by_amount(tester, shift("run"), ["year"]) == [None, 15]
        assert read_by_amount(tester, shift("best"), ["year"]) == [None, 8]


@pytest.mark.slow
def test_a_fiscal_year_that_cuts_weeks_is_not_moved():
    with open_cube({"year": FISCAL_YEAR, "week": "date_trunc('week', day)"}) as tester:
        assert "add the date itself" in read_values(tester, BELOW_YEARS["along years"], ["year", "week"])


@pytest.mark.slow
@pytest.mark.parametrize("month", [*NAMES.values(), "monthname(day)"])
def test_years_read_the_months_of_the_year_before(month):
    with open_cube({"year": "year(day)", "month": month}) as tester:
        for name, expected in {"run": [None, 1, 127], "best": [None, 1, 64]}.items():
            earlier = {"date_shift": name, "level": "year", "by": "P1Y"}
            assert read_by_amount(tester, earlier, ["year"]) == expected


@pytest.mark.slow
@pytest.mark.parametrize(("finest", "way"), [("day", "month"), (NAMES["text"], "year")], ids=["dates", "months"])
def test_an_opening_balance_does_not_include_its_own_cell(finest, way):
    upper = {"year": "year(day)"} | ({"month": "month(day)"} if way == "month" else {})
    with open_cube(upper | {"finest": finest}) as tester:
        define = {"run": {"cumulative": "amount", "level": "finest"}, "m": {"opening": "run", "level": way}}
        result = tester.cube.query_sync(CubeQuery(["m"], [*upper, "finest"], define=define, totals="all"))
        values = [(bits, row[-1]) for bits, row in zip(result.grouping, result.rows, strict=True)]
        assert {value for bits, value in values if not bits} == {None}
        assert 127 in {value for bits, value in values if bits}


@pytest.mark.slow
def test_a_shift_inside_at_has_the_value_of_that_year_also_in_a_proof():
    with open_cube({"year": "year(day)", "month": NAMES["text"], "date": "day"}) as tester:
        query = CubeQuery(["m"], ["month"], define=NESTED | {"m": {"at": "ago", "members": {"year": 2024}}})
        assert prove(tester.cube, query, {"month": "02/2024"}).value == 126


@pytest.mark.slow
def test_a_shift_by_a_fraction_of_a_month_is_refused_without_the_date():
    with open_cube({"year": "year(day)", "month": NAMES["first day"]}) as tester:
        query = CubeQuery(["m"], define={"m": {"date_shift": "amount", "level": "month", "by": "P7D"}})
        with pytest.raises(QueryError, match="no whole number of members"):
            prove(tester.cube, query, {})


@pytest.mark.slow
@pytest.mark.parametrize("below", [{}, {"date": "day"}], ids=["monthly", "daily"])
def test_all_members_lists_a_filtered_fiscal_year_to_its_end(below):
    with open_cube({"year": FISCAL_YEAR, "month": "month(day + INTERVAL 9 MONTH)"} | below) as tester:
        months = ["year", "month"]
        rows = tester.query(["amount"], months, where={"year": 2025, "month": {"from": 11}}, all_members=months).rows
        assert rows == [(2025, 11, 128), (2025, 12, None)]
