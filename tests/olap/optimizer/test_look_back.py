"""A window with two ends reads only the rows near the filtered days, and has the values that all rows give."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator
from datetime import date, timedelta
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Rewrites
from tests.examples import sample

MEASURES = {
    "units": {"sum": "n"},
    "lines": {"count": "*"},
    "week": {"cumulative": "units", "level": "date", "window": "P7D"},
    "around": {"cumulative": "lines", "level": "date", "window": ["-P3D", "P2D"]},
    "ahead": {"cumulative": "units", "level": "date", "window": ["P1D", "P40D"]},
    "quarter": {"cumulative": "units", "level": "month", "window": "P3M"},
    "long": {"cumulative": "units", "level": "date", "window": "P14M", "aggregate": "max"},
    "ytd": {"cumulative": "units", "level": "month", "partition": "year"},
    "daily_ytd": {"cumulative": "lines", "level": "date", "partition": "year"},
    "ever": {"cumulative": "units", "level": "date"},
    "three": {"cumulative": "units", "level": "date", "window": [-2, 0]},
    "before": {"date_shift": "units", "level": "date", "by": "P1Y"},
    "rest": {"formula": "coalesce(week, 0) - coalesce(units, 0)"},
}
DIMENSIONS = {"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Shop": ["shop"]}
SALES = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates="none")
BY_DAY = ["year", "month", "date", "shop"]
MARCH = {"year": 2024, "month": 3}


@pytest.fixture(scope="module")
def cubes() -> Iterator[tuple[Cube, Cube]]:
    draw = random.Random(1)
    days = [date(2022, 6, 1) + timedelta(draw.randrange(1200)) for _ in range(900)]
    rows = [{"day": day, "shop": draw.randrange(4) + day.year, "n": draw.randrange(9)} for day in days]
    with Database.open(tables=[Table("sales", columns={"day": "DATE", "shop": "INTEGER", "n": "BIGINT"})]) as database:
        database.commit([Insert("sales", [*rows, {"day": None, "shop": 1, "n": 1}])])
        forced, plain = (Cube.of(SALES, database, rewrites=Rewrites(default=mode)) for mode in ("always", "never"))
        yield forced, plain


@pytest.mark.slow
@pytest.mark.parametrize(
    ("measure", "levels", "days"),
    [
        ("week", BY_DAY, "from 2024-02-23 below 2024-04-01"),
        ("around", BY_DAY, "from 2024-02-27 below 2024-04-03"),
        ("quarter", ["year", "month", "shop"], "from 2023-01-01 below 2025-01-01"),
        ("ytd", ["year", "month", "shop"], "from 2024-01-01 below 2025-01-01"),
        ("ever", BY_DAY, None),
        ("three", BY_DAY, None),
    ],
)
def test_a_window_reads_the_days_near_the_filter(
    cubes: tuple[Cube, Cube], measure: str, levels: list[str], days: str | None
) -> None:
    query = CubeQuery([measure], levels, where=MARCH)
    explained: Any = asyncio.run(cubes[0].explain(query))
    assert f"look-back-range: day {days}" in explained["plan"] if days else "look-back" not in explained["plan"]
    assert "date-ranges: day from 2024-03-01 below 2024-04-01" in explained["plan"]
    assert cubes[0].query_sync(query).rows == cubes[1].query_sync(query).rows


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, range(12)))
def test_fewer_rows_change_no_result(cubes: tuple[Cube, Cube], seed: int) -> None:
    draw = random.Random(seed)
    times = [
        MARCH,
        {"year": 2024},
        {"year": [2023, 2025], "month": [1, 12]},
        {"date": {"from": "2024-01-01", "to": "2024-01-20"}},
    ]
    for _ in range(20):
        query = CubeQuery(
            draw.sample([*MEASURES], draw.choice([1, 1, 2])),
            draw.choice([BY_DAY, BY_DAY, BY_DAY[:3], ["year", "month", "shop"]]),
            where=draw.choice(times) | draw.choice([{}, {}, {"shop": [2023, 2025]}]),
        )
        assert cubes[0].query_sync(query).rows == cubes[1].query_sync(query).rows, query
