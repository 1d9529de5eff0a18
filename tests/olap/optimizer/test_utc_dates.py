"""The rewrite `utc-dates` changes no member, also of extreme times, and stays out of other time zones."""

import asyncio

import duckdb
import pytest

from app_framework.database import Database, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Rewrites
from app_framework.olap.model.calendar import PARTS

pytestmark = pytest.mark.slow
EXTREMES = [
    "infinity", "-infinity", "0044-03-15 (BC) 10:00:00+00", "0001-01-01 00:00:00+00", "0002-01-01 00:00:00+00",
    "1582-10-10 12:00:00+00", "1969-12-31 23:59:59.999999+00", "2024-12-31 23:30:00+00", "9999-12-31 23:59:59+00",
]  # fmt: skip
FUNCTIONS = ["week", "yearweek", "dayofweek", "dayofmonth", "second", "last_day"]
UNITS = ["year", "quarter", "month", "week", "day", "hour", "minute", "second"]
REWRITTEN = [
    *(part.expression("ts") for part in PARTS.values()),
    *(f"{function}(ts)" for function in FUNCTIONS),
    *(f"date_trunc('{unit}', ts)" for unit in UNITS),
    *(f"extract({unit} FROM ts)" for unit in UNITS),
    "ts::timestamp",
    "date_trunc('month', ts)::date",
    'year(ts) * 100 + month("seen. at")',
    'month("seen. at")',
]
UNCHANGED = ["ts", "year(plain)", "year(ts + INTERVAL 1 DAY)", "'CAST(events.ts AS DATE)' || ts"]


@pytest.fixture(scope="module")
def database(tmp_path_factory):
    file = tmp_path_factory.mktemp("events") / "events.parquet"
    times = f"""
        SELECT unnest({EXTREMES} || [NULL])::TIMESTAMPTZ AS ts UNION ALL
        SELECT make_timestamptz((hash(i) % 130_000_000_000_000_000)::BIGINT - 65e15::BIGINT) FROM range(300) t(i)"""
    with duckdb.connect() as connection:
        rows = f'SELECT row_number() OVER () AS id, ts, ts AS "seen. at", ts::TIMESTAMP AS plain FROM ({times})'
        connection.sql(rows).write_parquet(str(file))
    with Database.open(tables=[Table("events", Source.of(parquet=file))]) as opened:
        yield opened


def define(dimension):
    return CubeDefinition.of("events", base="events", dimensions={"Time": dimension}, measures={"ids": {"sum": "id"}})


def compare(database, dimension, query):
    """Compare the cells with and without the rewrite, and return whether it applies."""
    definition = define(dimension)
    fast, plain = (
        Cube.of(definition, database, rewrites=Rewrites({"utc-dates": mode})) for mode in ("always", "never")
    )
    parsed = CubeQuery.parse({"measures": ["ids"], **query})
    assert fast.query_sync(parsed).rows == plain.query_sync(parsed).rows != []
    explained = asyncio.run(fast.explain(parsed))
    assert ("epoch_us" in explained["sql"]) == ("utc-dates" in explained["rewrites"])
    return "utc-dates" in explained["rewrites"]


@pytest.mark.parametrize("expression", [*REWRITTEN, *UNCHANGED])
def test_a_level_keeps_its_members(database, expression):
    levels = {"member": f"CAST({expression} AS VARCHAR)"}  # Python lacks the extreme dates
    assert compare(database, {"levels": levels}, {"levels": ["member"]}) == (expression in REWRITTEN)


@pytest.mark.parametrize(("zone", "applies"), [("UTC", True), ("Europe/Berlin", False), ("+01:00", False)])
def test_it_applies_only_in_utc(database, zone, applies):
    query = {"levels": ["year", "month"], "where": {"year": [2024, 2025]}, "totals": "all"}
    assert compare(database, {"date": "ts"}, {**query, "time-zone": zone}) == applies


def test_it_applies_to_a_level_that_the_query_computes(database):
    assert compare(database, ["ts"], {"levels": ["hour"], "define": {"hour": {"expression": "hour(ts)"}}})


def test_a_filter_on_dates_keeps_the_form_by_which_the_engine_skips_blocks(database):
    time = {"date": "ts", "levels": ["year", "date"]}
    assert compare(database, time, {"where": {"year": 2024}})
    assert not compare(database, time, {"where": {"date": "2024-12-31"}})
    cube = Cube.of(define(time), database, rewrites=Rewrites({"utc-dates": "always"}))
    sql = asyncio.run(cube.explain(CubeQuery(["ids"], ["date"], where={"date": "2024-12-31"})))["sql"]
    assert "WHERE CAST(events.ts AS DATE) =" in sql
