"""Windows over cells by time instead of by members: what is near counts, whatever is missing between."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import date, timedelta
from decimal import Decimal
from typing import Any

import pytest
import yaml
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, Insert, ModelError, Table
from app_framework.database.model.changes import Condition, Delete
from app_framework.olap import Cube, CubeDefinition, CubeQuery, build_cubes, read_model
from app_framework.olap.errors import QueryError
from app_framework.olap.model.calendar import TimeWindow
from app_framework.testing import CubeTester
from tests.examples import examples
from tests.olap import oracle_calculations as oracle
from tests.olap.oracle import mean, total, values

TABLE = Table(
    "sales",
    columns={"shop": "varchar", "day": "date", "moment": "timestamptz", "n": "integer", "price": "decimal(9,2)"},
)
DIMENSIONS: dict[str, object] = {
    "Shop": ["shop"],
    "Time": {"levels": {"year": "year(day)", "month": "month(day)", "day": "day"}},
    "Years": {"levels": {"only_year": "year(day)"}},
    "Clock": {"levels": {"hour": "hour(moment)", "moment": "moment"}},
}
MEASURES: dict[str, Mapping[str, Any]] = {
    "n": {"sum": "n"},
    "price": {"sum": "price"},
    "week": {"cumulative": "n", "level": "day", "window": "P7D"},
    "month_back": {"cumulative": "price", "level": "day", "window": "P1M", "aggregate": "avg"},
    "before": {"cumulative": "n", "level": "day", "window": ["-P3D", "-P1D"], "aggregate": "max"},
    "ahead": {"cumulative": "n", "level": "day", "window": [0, "P1M"], "aggregate": "count"},
    "in_year": {"cumulative": "n", "level": "day", "window": ["-P40D", 0], "partition": "year"},
    "ever": {"cumulative": "n", "level": "day", "window": [None, "P2D"], "aggregate": "min"},
    "others": {
        "siblings": "n",
        "hierarchy": "Time",
        "aggregate": "sum",
        "window": ["-P2D", "P2D"],
        "exclude_self": True,
    },
    "around": {"siblings": "price", "hierarchy": "Time", "aggregate": "count", "window": "P2D"},
}
DEFINITION = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES)


@pytest.fixture(scope="module")
def scratch() -> Iterator[Database]:
    """A database whose rows every example replaces."""
    with Database.open(tables=[TABLE]) as database:
        yield database


def asked(database: Database, rows: list[dict[str, Any]], measures: Mapping[str, Any], **query: Any) -> list[Any]:
    """Return the rows of a result over some sales."""
    database.commit([Delete("sales", Condition("true")), Insert("sales", rows)])
    known = {"n": {"sum": "n"}, **measures}
    definition = CubeDefinition.of("c", base="sales", dimensions=DIMENSIONS, measures=known)
    return Cube.of(definition, database).query_sync(CubeQuery(measures=[*measures], **query)).rows


@pytest.mark.slow
def test_days_that_are_missing_have_their_place(scratch: Database) -> None:
    """Seven days end with the day itself, whatever the cells between; months above play no part."""
    days = ["2025-01-28", "2025-01-31", "2025-02-03", "2025-02-04", None]
    rows = [{"day": day, "n": 10**i} for i, day in enumerate(days)]
    told = asked(scratch, rows, {"week": MEASURES["week"]}, levels=["month", "day"], totals="grand")
    assert [row[2] for row in told] == [1, 11, 111, 1110, 10000, 1110]


def test_a_month_back_begins_after_the_same_day_of_the_last(scratch: Database) -> None:
    rows = [{"day": day, "n": 10**i} for i, day in enumerate(["2024-02-29", "2024-03-01", "2024-03-29", "2024-03-31"])]
    told = asked(scratch, rows, {"m": {"cumulative": "n", "level": "day", "window": "P1M"}}, levels=["day"])
    assert [row[1] for row in told] == [1, 11, 110, 1110]


@pytest.mark.slow
def test_times_of_the_day_are_windows_too(scratch: Database) -> None:
    """Zones do not matter: days are those of UTC, hours are hours."""
    at = ["2025-03-30T00:30:00Z", "2025-03-30T02:30:00+02:00", "2025-03-30T02:30:00Z", "2025-03-30T04:30:01Z"]
    rows = [{"moment": moment, "n": 10**i} for i, moment in enumerate(at)]
    window = {"w": {"cumulative": "n", "level": "moment", "window": "PT2H"}}
    both = {"b": {"cumulative": "n", "level": "moment", "window": ["-PT2H", 0]}}
    assert [row[1] for row in asked(scratch, rows, window, levels=["moment"])] == [11, 100, 1000]
    assert [row[1] for row in asked(scratch, rows, both, levels=["moment"])] == [11, 111, 1000]


def test_a_cell_that_shows_no_time_has_only_itself(scratch: Database) -> None:
    rows = [{"day": f"2025-0{month}-01", "n": month} for month in (1, 2)]
    told = asked(scratch, rows, {name: MEASURES[name] for name in ("week", "others")}, levels=["year", "month"])
    assert [row[2:] for row in told] == [(1, None), (2, None)]


def test_two_ends_of_a_window_are_read_as_a_person_means_them() -> None:
    assert TimeWindow.read([None, "-P1D"]) is not None
    for wrong in ("-P7D", "7d", ["P1D", "-P1D"], [0, 0], ["P1D"], [1, "P1D"], [True, "P1D"], "", 7, ["P1X", 0]):
        assert TimeWindow.read(wrong) is None, wrong


WRONG = """
    {cumulative: n, level: month, window: P7D}; TYPE_MISMATCH x.window level 'month' has months, and -P7D is no
    {cumulative: n, level: day, window: PT7H}; TYPE_MISMATCH x.window level 'day' has days, and -PT7H is not a whole
    {cumulative: n, level: day, window: 7d}; INVALID_SHAPE x.window `window` is two numbers of members, first and last
    {siblings: n, hierarchy: Shop, aggregate: sum, window: P7D}; TYPE_MISMATCH x.window siblings needs a level of dates
    {siblings: n, hierarchy: Years, aggregate: sum, window: P1Y}; TYPE_MISMATCH x.window siblings needs a level of dates
    {siblings: n, hierarchy: Time, aggregate: sum, window: [-1, 1]}; INVALID_SHAPE x.window `window` is a period of ISO
"""


@pytest.mark.slow
@pytest.mark.parametrize("line", WRONG.strip().splitlines())
def test_what_is_wrong_with_a_window_is_reported_at_its_place(scratch: Database, line: str) -> None:
    written, _, told = line.strip().partition("; ")
    cube = {"dimensions": DIMENSIONS, "measures": {"n": {"sum": "n"}, "x": yaml.safe_load(written)}}
    model = read_model({"S": {"base": "sales", "cubes": {"m": cube}}}, {})
    with pytest.raises(ModelError) as caught:
        build_cubes(model.cubes, scratch, known=model.problems)
    (problem,) = caught.value.problems
    place = problem.where.removeprefix("schemas.S.cubes.m.measures.")
    assert f"{problem.code} {place} {problem.sentence}".startswith(told)


ROWS = st.lists(
    st.fixed_dictionaries({
        "shop": st.sampled_from(["a", None]),
        "day": st.none() | st.integers(0, 45).map(lambda days: date(2023, 12, 10) + timedelta(days)),
        "n": st.none() | st.integers(-9, 9),
        "price": st.none() | st.integers(-99, 99).map(lambda cents: Decimal(cents) / 100),
    }),
    max_size=14,
)  # fmt: skip


def days(first: int | None, last: int | None) -> Any:
    """Return whether a day is so near another."""
    return lambda mine, other: (
        (first is None or (other - mine).days >= first) and (last is None or (other - mine).days <= last)
    )


@pytest.mark.slow
@settings(max_examples=examples(25))
@given(
    ROWS,
    st.lists(st.sampled_from(["shop", "month", "year"]), unique=True),
    st.booleans(),
    st.lists(st.sampled_from(sorted(MEASURES)), min_size=1, max_size=4, unique=True),
)
def test_time_windows_and_the_oracle_agree(
    scratch: Database, rows: list[dict[str, Any]], above: list[str], dated: bool, measures: list[str]
) -> None:
    """Gaps, days and values that are missing, partitions, totals of every kind."""
    time = ["year", "month", "day"]
    levels = [*(["year"] if dated and "year" not in above else []), *above, *(["day"] if dated else [])]
    largest = lambda found: max(found, default=None)  # noqa: E731 - an aggregation
    calculating = oracle.CalculatingOracle(
        rows,
        {
            "shop": lambda row: row["shop"],
            "year": lambda row: row["day"] and row["day"].year,
            "month": lambda row: row["day"] and row["day"].month,
            "day": lambda row: row["day"],
        },
        {"Shop": ["shop"], "Time": time},
        {},
        calculations={
            "n": oracle.aggregated(lambda rows: total(values(rows, lambda row: row["n"]))),
            "price": oracle.aggregated(lambda rows: total(values(rows, lambda row: row["price"]))),
            "week": oracle.in_time("n", time, "day", total, days(-6, 0)),
            "month_back": oracle.in_time(
                "price", time, "day", mean, lambda mine, other: oracle.earlier(mine, 1, 0) < other <= mine
            ),
            "before": oracle.in_time("n", time, "day", largest, days(-3, -1)),
            "ahead": oracle.in_time(
                "n", time, "day", len, lambda mine, other: mine <= other <= oracle.earlier(mine, -1, 0)
            ),
            "in_year": oracle.in_time("n", time, "day", total, days(-40, 0), "year"),
            "ever": oracle.in_time("n", time, "day", lambda found: min(found, default=None), days(None, 2)),
            "others": oracle.in_time("n", time, "day", total, days(-2, 2), own=False, running=False),
            "around": oracle.in_time("price", time, "day", len, days(-1, 0), running=False),
        },
    )
    question = {"measures": measures, "levels": levels, "totals": "all"}
    scratch.commit([Delete("sales", Condition("true")), Insert("sales", rows)])
    expected, grouping = calculating.answer(question)
    answer = Cube.of(DEFINITION, scratch).query_sync(CubeQuery(**question))
    assert answer.grouping == grouping
    assert [tuple(map(rounded, row)) for row in answer.rows] == [tuple(map(rounded, row)) for row in expected]


def rounded(value: Any) -> Any:
    return round(value, 9) + 0.0 if isinstance(value, float) else value


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["UTC", "Europe/Vienna"])
def test_an_hour_is_an_hour_when_the_clocks_change(scratch: Database, zone: str) -> None:
    """In the night of 26 October, half past two comes twice in Vienna."""
    moments = ["2025-10-26T00:30:00Z", "2025-10-26T01:30:00Z", "2025-10-26T02:30:00Z"]
    rows = [{"moment": moment, "n": 10**i} for i, moment in enumerate(moments)]
    measures = {
        "hour_before": {"date_shift": "n", "level": "moment", "by": "PT1H"},
        "two_hours": {"cumulative": "n", "level": "moment", "window": "PT2H"},
    }
    answer = asked(scratch, rows, measures, levels=["moment"], time_zone=zone)
    assert [row[1:] for row in answer] == [(None, 1), (1, 11), (10, 110)]


def test_an_earlier_period_is_shown_by_a_year_that_is_a_column() -> None:
    """Means of arrays cannot be merged over several days, so they have no earlier period in longer cells."""
    columns = {"year": "integer", "day": "date", "n": "integer", "path": "double[]"}
    rows = [{"year": year, "day": date(year, 3, 1), "n": year - 2000, "path": [1.0]} for year in (2023, 2024)]
    measures: dict[str, object] = {
        "n": {"sum": "n"},
        "path": {"avg": "path"},
        "before": {"date_shift": "n", "level": "day", "by": "P1Y"},
        "path_before": {"date_shift": "path", "level": "day", "by": "P1Y"},
    }
    with Database.open(tables=[Table("sales", columns=columns)]) as database:
        database.commit([Insert("sales", rows)])
        dimensions = {"Time": ["year", "day"]}
        cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=measures), database)

        def before(measure: str, levels: list[str]) -> list[Any]:
            return [row[-1] for row in cube.query_sync(CubeQuery([measure], levels, totals="grand")).rows]

        assert before("before", ["year", "day"]) == [None, 23, 23]
        assert before("before", ["year"]) == [None, 23, 23]
        with pytest.raises(QueryError, match=r"avg\(path\) cannot be merged over several dates"):
            before("path_before", [])


@pytest.mark.slow
def test_a_filter_applies_to_running_measures_of_longer_cells() -> None:
    """Also where the last day of a month has no rows that pass the filter, and around closing balances."""
    rows = [(2, "a", 1), (2, "b", 5), (9, "a", 3), (20, "a", 7), (21, "b", 4)]
    measures: dict[str, object] = {
        "middle": {"median": "n"},
        "running": {"cumulative": "middle", "level": "date"},
        "of_a": {"filter": "running", "where": {"shop": "a"}},
        "kinds": {"count_distinct": "n"},
        "known": {"closing": "kinds", "level": "date", "per": ["shop"]},
        "of_three_weeks": {"cumulative": "known", "level": "date", "window": "P3W", "aggregate": "sum"},
        "at_a": {"at": "of_three_weeks", "members": {"shop": "a"}},
    }
    with Database.open(tables=[Table("sales", columns={"day": "date", "shop": "varchar", "n": "int"})]) as database:
        sold = [{"day": date(2025, 1, day), "shop": shop, "n": n} for day, shop, n in rows]
        database.commit([Insert("sales", sold)])
        dimensions: dict[str, object] = {"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Shop": ["shop"]}
        cube = Cube.of(CubeDefinition.of("c", base="sales", dimensions=dimensions, measures=measures), database)
        for levels in (["year"], ["year", "month"], []):
            answer = cube.query_sync(CubeQuery(measures=["of_a", "at_a"], levels=levels, totals="all"))
            assert {row[-2] for row in answer.rows} == {3.0}
            assert all(row[-1] for row in answer.rows)


@pytest.mark.slow
def test_per_day_computes_the_mean_of_daily_balances() -> None:
    """Shop b has no rows on the 2nd and the 20th, but a balance. The totals are 6, 9, 11, 18 and 22."""
    rows = [(1, "a", 1), (1, "b", 5), (2, "a", 3), (9, "b", 2), (20, "a", 7), (21, "b", 4)]
    measures: dict[str, object] = {
        "n": {"sum": "n"},
        "balance": {"cumulative": "n", "level": "date"},
        "mean": {"per": ["date"], "aggregate": "avg", "of": "balance"},
        "of_each": {"per": ["shop", "date"], "aggregate": "avg", "of": "balance"},
    }
    with Database.open(tables=[Table("sales", columns={"day": "date", "shop": "varchar", "n": "int"})]) as database:
        database.commit([Insert("sales", [{"day": date(2025, 1, day), "shop": shop, "n": n} for day, shop, n in rows])])
        dimensions: dict[str, object] = {"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Shop": ["shop"]}
        cube = Cube.of(CubeDefinition.of("c", base="sales", dimensions=dimensions, measures=measures), database)
        for levels in ([], ["year"], ["year", "month"]):
            answer = cube.query_sync(CubeQuery(measures=["mean", "of_each"], levels=levels, totals="all"))
            assert {row[-2:] for row in answer.rows} == {(13.2, 6.6)}


def test_a_running_total_has_a_highest_and_a_mean_day() -> None:
    """All days of the cell count, also those on which only other shops sold."""
    sold = [("2024-01-01", "N", 4), ("2024-01-02", "S", 6), ("2024-01-03", "N", 1)]
    rows = [{"day": date.fromisoformat(day), "shop": shop, "units": units} for day, shop, units in sold]
    measures = {
        "units": {"sum": "units"},
        "so_far": {"cumulative": "units", "level": "day"},
        "highest": {"per": ["day"], "aggregate": "max", "of": "so_far"},
        "usual": {"per": ["day"], "aggregate": "avg", "of": "so_far"},
    }
    dimensions = {"Time": ["day"], "Shop": ["shop"]}
    with CubeTester.of({"sales": rows}, derive=False, dimensions=dimensions, measures=measures) as sales:
        found = sales.query(["highest", "usual"], ["shop"], totals="grand")
        assert found == [("N", 5, 13 / 3), ("S", 6, 6.0), (None, 11, 25 / 3)]


def test_a_weekday_has_the_last_year_of_its_own_rows() -> None:
    """A year has several weekdays. Each cell once had a row for every one of them."""
    days = [date(year, month, 5) for year in (2013, 2014) for month in (1, 2, 3)]
    measures = {
        "n": {"sum": "n"},
        "last": {"closing": "n", "level": "year"},
        "so_far": {"cumulative": "n", "level": "year"},
    }
    hierarchies = {
        "Calendar": {"levels": {"year": "year(day)", "day": "day"}},
        "Week": {"levels": {"weekday": "isodow(day)"}},
    }
    rows = [{"day": day, "n": day.month} for day in days]
    with CubeTester.of(
        {"sales": rows}, derive=False, dimensions={"Time": {"hierarchies": hierarchies}}, measures=measures
    ) as sales:
        # In 2013, 5 February and 5 March were Tuesdays; in 2014, they were Wednesdays.
        assert sales.query(["last", "so_far"], ["weekday"]) == [(2, 5, 5), (3, 5, 5), (6, 1, 1), (7, 1, 1)]


@pytest.mark.slow
def test_months_and_weeks_belong_to_their_year() -> None:
    """Also where a cell does not show the year. 30 December 2024 is in the first week of 2025."""
    sold = [("2023-12-20", 1), ("2024-11-30", 4), ("2024-12-05", 10), ("2024-12-30", 20), ("2024-12-31", 40)]
    measures = {
        "n": {"sum": "n"},
        "month_to_date": {"cumulative": "n", "level": "date", "partition": "month"},
        "week_to_date": {"cumulative": "n", "level": "day", "partition": "week"},
        "last_week": {"closing": "n", "level": "week"},
        "weeks": {"cumulative": "n", "level": "week"},
    }
    hierarchies = {
        "Calendar": {"date": "sold", "levels": ["year", "month", "date"]},
        "Week": {"date": "sold", "levels": ["week_year", "week", {"day": "date"}]},
    }
    rows = [{"sold": date.fromisoformat(day), "n": n} for day, n in sold]
    with CubeTester.of(
        {"sales": rows}, derive=False, dimensions={"Time": {"hierarchies": hierarchies}}, measures=measures
    ) as sales:
        asked = ["month_to_date", "week_to_date", "last_week", "weeks"]
        assert sales.query(asked) == [(70, 60, 60, 75)]
        assert sales.query(asked, ["week_year"]) == [(2023, 1, 1, 1, 1), (2024, 10, 10, 10, 15), (2025, 70, 60, 60, 75)]
        assert sales.query(asked, where={"week_year": 2024}) == [(10, 10, 10, 15)]


@pytest.mark.slow
@pytest.mark.parametrize("levels", [["month", "date"], ["year", "month", "date"]], ids=str)
def test_a_month_to_date_begins_in_its_own_year_without_a_level_for_it(levels: list[str]) -> None:
    """Beside dates without their year, December is one member. The measures do not go back to the December before."""
    sold = [("2023-12-20", 1), ("2024-12-05", 10), ("2024-12-31", 40)]
    measures = {
        "n": {"sum": "n"},
        "sizes": {"count_distinct": "n"},
        "to_date": {"cumulative": "n", "level": "date", "partition": "month"},
        "sizes_to_date": {"cumulative": "sizes", "level": "date", "partition": "month"},
        "two_years": {"cumulative": "n", "level": "date", "partition": "month", "window": "P2Y"},
        "before": {"shift": "n", "level": "date", "partition": "month"},
        "strictly": {"shift": "n", "level": "date", "partition": "month", "strict": True},
    }
    rows, time = [{"sold": date.fromisoformat(day), "n": n} for day, n in sold], {"date": "sold", "levels": levels}
    with CubeTester.of({"sales": rows}, derive=False, dimensions={"Time": time}, measures=measures) as sales:
        assert sales.query([*measures][2:], ["month", "date"]) == [
            (12, date(2023, 12, 20), 1, 1, 1, None, None),
            (12, date(2024, 12, 5), 10, 1, 10, None, None),
            (12, date(2024, 12, 31), 50, 2, 50, 10, 10),
        ]
        assert sales.query(["to_date", "sizes_to_date", "two_years"], ["month"]) == [(12, 50, 2, 50)]


@pytest.mark.slow
@pytest.mark.parametrize("levels", [[], ["shop"], ["shop", "day"]])
def test_a_window_over_per_counts_no_member_without_rows_on_the_last_day(levels):
    rows = [{"shop": shop, "day": date(2024, 1, day)} for shop, day in [("a", 1), ("b", 2), ("b", 2), ("b", 2)]]
    measures = {
        "lines": {"count": "*"},
        "filled": {"formula": "coalesce(lines, 0)"},
        "per_shop": {"per": ["shop"], "aggregate": "avg", "of": "filled"},
        "mean": {"cumulative": "per_shop", "level": "day", "aggregate": "avg"},
    }
    dimensions = {"Shop": ["shop"], "Time": {"levels": {"day": "day"}}}
    with CubeTester.of({"sales": rows}, dimensions=dimensions, measures=measures, derive=False) as cube:
        assert (*[None] * len(levels), 2.0) in cube.query(["mean"], levels, totals="all").rows
