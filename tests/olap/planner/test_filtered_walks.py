"""A walk along a level goes on where a filter on that level, or one above, ends what is shown."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import date
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, Insert, ModelError, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.testing import DistributionTestHelper
from tests.examples import examples
from tests.olap.shared_databases import SharedDatabases

pytestmark = pytest.mark.slow

COLUMNS = {"sales": {"day": "date", "shop": "varchar", "v": "bigint"}}
ROWS = [
    {"day": date(year, month, 15), "shop": shop, "v": v}
    for year, month, shop, v in [
        (2023, 1, "N", 10), (2023, 2, "N", 15), (2023, 2, "S", 5), (2023, 4, "S", 40),
        (2024, 1, "N", 11), (2024, 2, "S", 22), (2024, 3, "N", 33), (2024, 4, "S", 44),
    ]
]  # fmt: skip
DIMENSIONS: dict[str, object] = {
    "Time": {"date": "day", "levels": ["year", "month"]},
    "Month": {"levels": {"first": "date_trunc('month', day)::date"}},
    "Shop": ["shop"],
}
MEASURES: dict[str, object] = {
    "v": {"sum": "v"},
    "last_year": {"shift": "v", "level": "year", "strict": True},
    "last_month": {"shift": "v", "level": "month"},
    "balance": {"cumulative": "v", "level": "month"},
    "cells": {"cumulative": "v", "level": "month", "aggregate": "count"},
    "in_year": {"cumulative": "v", "level": "month", "partition": "year"},
    "quarter": {"cumulative": "v", "level": "first", "window": "P3M"},
    "year_before": {"date_shift": "v", "level": "first", "by": "P1Y"},
    "growth": {"formula": "v - last_year"},
}
DEFINITION = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES)
DATABASES = SharedDatabases(COLUMNS)


def answer(rows: Sequence[Mapping[str, Any]], measures: Sequence[str], **question: Any) -> list[tuple[Any, ...]]:
    with DATABASES.filled({"sales": rows}) as database:
        return [*Cube.of(DEFINITION, database).query_sync(CubeQuery(measures=measures, **question)).rows]


def total(passes: Callable[[date], bool], shop: str | None = None) -> int | None:
    """Add up rows in plain Python."""
    found = [int(str(row["v"])) for row in ROWS if passes(row["day"]) and shop in (None, row["shop"])]  # type: ignore[arg-type]
    return sum(found) if found else None


@pytest.mark.parametrize("where", [{"year": 2024}, {"Time": {"path": [[2024]]}}, {"year": {"from": 2024}}])
def test_a_filtered_year_has_a_year_before_it(where: Mapping[str, Any]) -> None:
    """Rows without the filter are read for the walk alone: nothing else has them, and no cell of them is shown."""
    found = answer(
        ROWS, ["v", "last_year", "balance", "in_year", "growth"], levels=["year", "month"], where=where, totals="grand"
    )
    expected: list[tuple[Any, ...]] = []
    for month in range(1, 5):
        v = total(lambda day, month=month: (day.year, day.month) == (2024, month))  # type: ignore[misc]
        before = total(lambda day, month=month: (day.year, day.month) == (2023, month))  # type: ignore[misc]
        balance = total(lambda day, month=month: (day.year, day.month) <= (2024, month))  # type: ignore[misc]
        in_year = total(lambda day, month=month: day.year == 2024 and day.month <= month)  # type: ignore[misc]
        growth = None if v is None or before is None else v - before
        expected.append((2024, month, v, before, balance, in_year, growth))
    whole = total(lambda day: day.year == 2024)
    assert found == [*expected, (None, None, whole, None, total(lambda _: True), whole, None)]


def test_filters_on_other_levels_hold_on_the_way() -> None:
    """Those of another hierarchy, and those on a level that the query does not name."""
    question = {"levels": ["month"], "where": {"year": 2024, "shop": "S"}}
    assert answer(ROWS, ["v", "last_month", "balance", "cells"], **question) == [
        (2, 22, None, 22, 1),
        (3, None, None, 22, 1),
        (4, 44, 22, 66, 2),
    ]


def test_a_date_needs_no_year_beside_it() -> None:
    """Windows and shifts in time read the months before the first one that is shown."""
    where = {"first": {"from": "2024-02-01", "to": "2024-03-01"}}
    assert answer(ROWS, ["v", "quarter", "year_before"], levels=["first"], where=where) == [
        (date(2024, 2, 1), 22, 33, 20),
        (date(2024, 3, 1), 33, 66, None),
    ]


def test_what_is_above_a_date_and_no_part_of_it_stays_filtered() -> None:
    """A shop above its days is not left by going back in time."""
    dimensions = {"Visits": {"levels": {"of_shop": "shop", "in_year": "year(day)", "visit": "day"}}}
    measures = {
        "v": {"sum": "v"},
        "before": {"date_shift": "v", "level": "visit", "by": "P1Y"},
        "so_far": {"cumulative": "v", "level": "visit", "window": [None, 0]},
        "near": {"cumulative": "v", "level": "visit", "window": "P2Y"},
    }
    definition = CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=measures)
    rows = [{"day": date(year, 1, 1), "shop": shop, "v": v} for shop, year, v in
            [("N", 2023, 1), ("S", 2023, 10), ("N", 2024, 100), ("S", 2024, 1000)]]  # fmt: skip
    with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
        database.commit([Insert("sales", rows)])
        cube = Cube.of(definition, database)
        for levels in (["visit"], ["of_shop", "visit"]):
            query = CubeQuery(measures=[*measures], levels=levels, where={"of_shop": "S", "in_year": 2024})
            assert [row[len(levels) :] for row in cube.query_sync(query).rows] == [(1000, 10, 1010, 1010)]


IGNORING: dict[str, object] = {
    "v": {"sum": "v"},
    "last_year": {"shift": "v", "level": "year", "strict": True},
    "balance": {"cumulative": "v", "level": "month"},
    "quarter": {"cumulative": "v", "level": "first", "window": "P3M", "ignore": ["Time"]},
    "year_before": {"date_shift": "v", "level": "first", "by": "P1Y", "ignore": ["year"]},
    "of_all_years": {"share": "v", "ignore": ["Time.Time", "Shop"]},
    "place": {"rank": "v", "ignore": ["Time"]},
}


def test_a_page_of_one_year_shows_what_was_before_it(distribution: DistributionTestHelper) -> None:
    """A filter on the year ends a walk along another hierarchy, unless the measure ignores it."""
    for shop in ("N", "S"):
        rows = [row for row in ROWS if row["shop"] == shop]
        distribution.data_node(
            shop, {"sales": rows}, dimensions=DIMENSIONS, measures=IGNORING, derive=False, columns=COLUMNS
        )
    world = distribution.query_node("world", {"app": ["shop"]})
    for cube in (world, distribution.oracle()):
        by_month = cube.query(["v", "last_year", "balance"], levels=["year", "month"], where={"year": 2024}).rows
        assert by_month == [
            (2024, 1, 11, 10, 81),
            (2024, 2, 22, 20, 103),
            (2024, 3, 33, None, 136),
            (2024, 4, 44, 40, 180),
        ]
        measures = ["quarter", "year_before", "of_all_years", "place"]
        by_date = cube.query(measures, levels=["first"], where={"year": 2024, "shop": "S"}, totals="grand").rows
        assert by_date == [
            (date(2024, 2, 1), 22, 5, 22 / 180, 3),
            (date(2024, 3, 1), 22, None, None, None),
            (date(2024, 4, 1), 66, 40, 44 / 180, 1),
            (None, 66, 45, 66 / 180, 1),
        ]


@settings(max_examples=examples(25))
@given(
    st.lists(
        st.fixed_dictionaries({
            "day": st.builds(date, st.integers(2022, 2024), st.integers(1, 4), st.just(1)),
            "shop": st.sampled_from(["N", "S", None]), "v": st.integers(-9, 9),
        }), min_size=1, max_size=12,
    ),
    st.integers(2022, 2024), st.lists(st.integers(1, 4), min_size=1, max_size=3, unique=True),
)  # fmt: skip
def test_what_is_shown_is_a_part_of_what_is_there(rows: list[dict[str, Any]], year: int, months: list[int]) -> None:
    """With a filter on what a walk passes, each cell has the value that it has without."""
    measures, levels = ["v", "last_year", "last_month", "balance", "cells", "in_year"], ["shop", "year", "month"]
    everything = answer(rows, measures, levels=levels)
    found = answer(rows, measures, levels=levels, where={"year": year, "month": months})
    assert found == [row for row in everything if row[1] == year and row[2] in months]


def test_a_query_cube_walks_on_too(distribution: DistributionTestHelper) -> None:
    for shop in ("N", "S"):
        rows = [row for row in ROWS if row["shop"] == shop]
        distribution.data_node(
            shop, {"sales": rows}, dimensions=DIMENSIONS, measures=MEASURES, derive=False, columns=COLUMNS
        )
    world = distribution.query_node("world", {"app": ["shop"]})
    question: dict[str, Any] = {"levels": ["year", "month"], "where": {"year": 2024}, "totals": "all"}
    measures = ["v", "last_year", "balance", "growth"]
    assert world.query(measures, **question).rows == answer(ROWS, measures, **question)


LATER: dict[str, object] = {
    "v": {"sum": "v"},
    "month_ago": {"date_shift": "v", "level": "month", "by": "P1M"},
    "year_ago": {"date_shift": "v", "level": "month", "by": "P1Y"},
    "whole_year_ago": {"date_shift": "v", "level": "year", "by": "P1Y"},
    "three_months": {"cumulative": "v", "level": "month", "window": "P3M"},
}


def months_ago(rows: Sequence[Mapping[str, Any]], year: int, month: int, first: int, last: int) -> int | None:
    """Add up rows of some months before one in plain Python."""
    wanted = range(year * 12 + month - first, year * 12 + month - last + 1)
    found = [row["v"] for row in rows if row["day"].year * 12 + row["day"].month in wanted]
    return sum(found) if found else None


@pytest.mark.parametrize("where", [{}, {"year": 2024}])
def test_a_month_without_rows_is_a_month(distribution: DistributionTestHelper, where: Mapping[str, Any]) -> None:
    """March 2023 has none: it is what comes before April, in one cube and in one of several nodes."""
    for shop in ("N", "S"):
        rows = [row for row in ROWS if row["shop"] == shop]
        distribution.data_node(
            shop, {"sales": rows}, dimensions=DIMENSIONS, measures=LATER, derive=False, columns=COLUMNS
        )
    world = distribution.query_node("world", {"app": ["shop"]})
    expected = []
    filled = {(2023, 3), (2023, 5)}  # by the months before them
    for year, month in sorted({(row["day"].year, row["day"].month) for row in ROWS} | filled):  # type: ignore[attr-defined]
        if year == where.get("year", year):
            spans = [(0, 0), (1, 1), (12, 12), (2, 0)]
            expected.append((year, month, *(months_ago(ROWS, year, month, *span) for span in spans)))
    question: dict[str, Any] = {"levels": ["year", "month"], "where": where}
    measures = ["v", "month_ago", "year_ago", "three_months"]
    assert world.query(measures, **question).rows == expected
    assert distribution.oracle().query(measures, **question).rows == expected
    years = world.query(["whole_year_ago"], levels=["year"], totals="grand").rows
    assert years == [(2023, None), (2024, 70), (None, 70)]
    assert "name Time.Time.year in `levels`" in str(world.error(["month_ago"], levels=["month"]))


def test_a_period_is_a_number_of_what_the_level_has() -> None:
    """Half a year is no number of years, and a month without a year is no time."""
    measures = {
        "v": {"sum": "v"},
        "wrong": {"date_shift": "v", "level": "year", "by": "P6M"},
        "alone": {"date_shift": "v", "level": "only_month", "by": "P1M"},
    }
    dimensions = {**DIMENSIONS, "Season": {"levels": {"only_month": "month(day)"}}}
    with (
        Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database,
        pytest.raises(ModelError) as caught,
    ):
        Cube.of(CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=measures), database)
    assert [problem.message for problem in caught.value.problems] == [
        "level 'year' has years, and P6M is not a whole number of years.",
        "date_shift needs a level of dates or times; only_month is int64.",
    ]
