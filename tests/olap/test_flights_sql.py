"""What an analyst asks about the flights, compared with SQL over the same files that computes it in another way."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from math import nan
from typing import Any

import duckdb
import pytest

from app_framework.database import Database
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from tests.olap.conftest import DATA, FLIGHTS, KEYS

MOMENTS = CubeDefinition.of(
    "moments",
    base="flights",
    dimensions={
        "Date": {"levels": {"date": "make_date(year, month, day)"}},
        "Local": {"levels": {"y": "year(time_hour)", "m": "month(time_hour)", "d": "day(time_hour)"}},
    },
    measures={"flights": {"count": "*"}},
)

QUESTIONS: dict[str, tuple[Mapping[str, Any], str]] = {
    "ratio of the largest airlines": (
        {"measures": ["cancelled_pct"], "levels": ["carrier"], "having": {"flights": {"above": 10_000}},
         "order": [{"by": "cancelled_pct", "descending": True}], "limit": 4, "totals": "grand"},
        """(select carrier, 100.0 * count(*) filter (dep_time is null) / count(*) as pct from flights
            group by carrier having count(*) > 10000 order by pct desc limit 4)
           union all select null, 100.0 * count(*) filter (dep_time is null) / count(*) from flights""",
    ),
    "share within each airport": (
        {"measures": ["share"], "levels": ["origin", "carrier"], "where": {"month": 7},
         "define": {"share": {"share": "flights", "hierarchy": "Carrier"}}},
        """select origin, carrier, count(*) / sum(count(*)) over (partition by origin) from flights where month = 7
           group by origin, carrier""",
    ),
    "running total of which three months are shown": (
        {"measures": ["so_far"], "levels": ["year", "month"], "where": {"month": {"from": 6, "to": 8}},
         "define": {"so_far": {"cumulative": "flights", "level": "month"}}},
        """select * from (select year, month, sum(count(*)) over (order by month) from flights group by year, month)
           where month between 6 and 8""",
    ),
    "a week and a month before": (
        {"measures": ["week", "month_ago"], "levels": ["date"],
         "where": {"date": {"from": "2013-03-01", "below": "2013-04-01"}},
         "define": {"week": {"date_shift": "flights", "level": "date", "by": "P7D"},
                    "month_ago": {"date_shift": "flights", "level": "date", "by": "P1M"}}},
        """with days as (select make_date(year, month, day) as day, count(*) as n from flights group by all)
           select day, (select n from days b where b.day = a.day - 7),
             (select n from days b where b.day = cast(a.day - interval 1 month as date))
           from days a where month(day) = 3""",
    ),
    "distinct planes under filters": (
        {"measures": ["planes", "boeing"], "levels": ["origin", "month"], "any": [{"month": [1, 2]}, {"carrier": "UA"}],
         "totals": "all", "define": {"boeing": {"filter": "planes", "where": {"maker": "BOEING"}}}},
        """select origin, month, count(distinct tailnum),
             count(distinct tailnum) filter (tailnum in (select tailnum from planes where manufacturer = 'BOEING'))
           from flights where month in (1, 2) or carrier = 'UA' group by rollup (origin, month)""",
    ),
    "totals with having": (
        {"measures": ["flights"], "levels": ["origin", "month"], "having": {"flights": {"above": 10_000}},
         "totals": "all"},
        """with cells as (select origin, month, count(*) as n from flights group by rollup (origin, month))
           select * from cells where origin is null or (month is not null and n > 10000) or (month is null
             and origin in (select origin from cells where month is not null and n > 10000))""",
    ),
    "days of New York around the change of the clock": (
        {"measures": ["flights"], "levels": ["m", "d"], "where": {"m": [3, 11]}, "time-zone": "America/New_York"},
        """with moments as (select timezone('America/New_York', time_hour) as here from flights)
           select month(here), day(here), count(*) from moments where month(here) in (3, 11) group by all""",
    ),
    "airlines without a flight": (
        {"measures": ["flights", "avg_dep_delay", "cancelled_pct"], "levels": ["airline"], "where": {"dest": "HNL"},
         "all-members": ["airline"]},
        """select name, count(f.carrier), avg(dep_delay),
             100.0 * count(*) filter (f.carrier is not null and dep_time is null) / nullif(count(f.carrier), 0)
           from airlines left join (from flights where dest = 'HNL') f using (carrier) group by name""",
    ),
    "running total over days without a flight": (
        {"measures": ["flights", "so_far"], "levels": ["y", "m", "d"], "where": {"carrier": "HA", "m": 8},
         "all-members": ["d"], "define": {"so_far": {"cumulative": "flights", "level": "d", "partition": "m"}}},
        """with days as (select unnest(generate_series(date '2013-08-01', date '2013-08-31', interval 1 day)) as t)
           select year(t), month(t), day(t), count(carrier), sum(count(carrier)) over (order by t)
           from days left join (from flights where carrier = 'HA') on cast(time_hour as date) = t group by t""",
    ),
    "mean of the daily means": (
        {"measures": ["daily", "avg_dep_delay"], "levels": ["origin"], "totals": "grand",
         "define": {"daily": {"per": ["month", "day"], "aggregate": "avg", "of": "avg_dep_delay"}}},
        """with days as (select origin, avg(dep_delay) as mean from flights group by rollup (origin), month, day)
           select days.origin, avg(mean), any_value(whole) from days
           join (select origin, avg(dep_delay) as whole from flights group by rollup (origin)) total
             on days.origin is not distinct from total.origin group by days.origin""",
    ),
}  # fmt: skip


@pytest.fixture(scope="module")
def engine() -> duckdb.DuckDBPyConnection:
    connection = duckdb.connect()
    connection.execute("SET TimeZone = 'UTC'")
    for name in KEYS:
        connection.execute(f"CREATE VIEW {name} AS FROM '{DATA / name}.parquet'")
    return connection


@pytest.mark.slow
@pytest.mark.parametrize("question", QUESTIONS)
def test_a_result_is_what_sql_finds(database: Database, engine: duckdb.DuckDBPyConnection, question: str) -> None:
    query, sql = QUESTIONS[question]
    cube = Cube.of(replace(FLIGHTS, dimensions=(*FLIGHTS.dimensions, *MOMENTS.dimensions)), database)
    answer, expected = cube.query_sync(CubeQuery.parse(query)).rows, engine.execute(sql).fetchall()
    levels = len(query["levels"])

    def place(row: tuple[Any, ...]) -> list[tuple[bool, str]]:
        return [(member is None, str(member)) for member in row[:levels]]

    assert len(answer) == len(expected) > 1
    for ours, theirs in zip(sorted(answer, key=place), sorted(expected, key=place), strict=True):
        assert ours[:levels] == theirs[:levels]
        assert [*map(_number, ours[levels:])] == pytest.approx([*map(_number, theirs[levels:])], rel=1e-9, nan_ok=True)


def _number(value: Any) -> float:
    """Return a number that can be compared, also if there is none."""
    return nan if value is None else float(value)
