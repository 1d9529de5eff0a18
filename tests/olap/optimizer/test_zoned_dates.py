"""Ranges and offsets change no result in a time zone, also at its transitions."""

import asyncio
import random
from datetime import UTC, date, datetime, timedelta

import duckdb
import pytest

from app_framework.database import Database, Source, Table
from app_framework.database.engine.zone_rules import list_zones
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Rewrites

pytestmark = pytest.mark.slow
FAST = Rewrites({"date-ranges": "always", "zone-offsets": "always"})
PLAIN = Rewrites(default="never")
TODAY = datetime.now(UTC).date()
UNUSUAL_DAYS = {
    "Pacific/Apia": date(2011, 12, 30),  # it was skipped
    "America/Sao_Paulo": date(2018, 11, 4),  # it had no midnight
    "America/Havana": date(2024, 11, 3),  # it had two
    "America/St_Johns": date(2006, 10, 29),  # after its first minute, the day before came back
    "Australia/Lord_Howe": date(2025, 4, 6),
    "Africa/Casablanca": date(2025, 2, 23),
    "Africa/Monrovia": date(1972, 1, 7),  # the offset had seconds
    "Asia/Manila": date(1844, 12, 31),  # almost 16 hours behind UTC
    "Europe/Vienna": TODAY,
    "+14:00": TODAY,
    "-14:45": TODAY,
    "UTC": TODAY,
}
LEVELS = {
    "day": "CAST(ts AS DATE)",
    "local": "CAST(CAST(ts AS TIMESTAMP) AS VARCHAR)",  # Python lacks the extreme dates
    "parts": "concat_ws(' ', year(ts), month(ts), week(ts), dayname(ts), hour(ts), minute(ts), CAST(ts AS DATE))",
    "midnight": "CAST(CAST(date_trunc('day', ts) AS TIMESTAMP) AS VARCHAR)",
}
DEFINITION = CubeDefinition.of(
    "events",
    base="events",
    dimensions={name: {"levels": {name: sql}} for name, sql in LEVELS.items()},
    measures={"ids": {"sum": "id"}},
)


@pytest.fixture(scope="module")
def database(tmp_path_factory):
    """It has each quarter of an hour and the microsecond before it around the unusual days, and years of hours."""
    file = tmp_path_factory.mktemp("events") / "events.parquet"
    days = sorted({f"{day} 00:00+00" for day in UNUSUAL_DAYS.values()})
    times = f"""
        SELECT unnest(['infinity', '-infinity', NULL, '0044-03-15 (BC) 10:00+00', '2300-01-01'])::TIMESTAMPTZ AS ts
        UNION ALL SELECT day::TIMESTAMPTZ + to_microseconds(quarter * 900_000_000 - early)
        FROM unnest({days}) days(day), range(-200, 300) quarters(quarter), range(2) ends(early)
        UNION ALL SELECT TIMESTAMPTZ '{TODAY} 00:00+00' + to_hours(37 * step) FROM range(-1600, 400) steps(step)"""
    with duckdb.connect() as connection:
        connection.sql(f"SELECT row_number() OVER () AS id, ts FROM ({times})").write_parquet(str(file))
    with Database.open(tables=[Table("events", Source.of(parquet=file))]) as opened:
        yield opened


@pytest.fixture(scope="module")
def cubes(database):
    return [Cube.of(DEFINITION, database, rewrites=rewrites) for rewrites in (FAST, PLAIN)]


def draw_filters(chance, around):
    first, last = sorted(str(around + timedelta(chance.randint(-2, 2))) for _ in range(2))
    return [
        {"from": first, "to": last},
        {"above": first, "below": str(around + timedelta(3))},
        chance.choice([{"from": first}, {"to": last}, {"from": "0001-01-01", "to": last}]),
        chance.choice([first, [first, last], [first, None], {"not": first}]),
    ]


def compare(cubes, zone, around):
    chance = random.Random(zone)
    queries = [{"levels": ["local", "parts", "midnight"]}]
    queries += [{"levels": ["local"], "where": {"day": days}} for days in draw_filters(chance, around)]
    for query in queries:
        parsed = CubeQuery.parse({"measures": ["ids"], "time-zone": zone, **query})
        fast, plain = (cube.query_sync(parsed).rows for cube in cubes)
        assert fast == plain, query


@pytest.mark.parametrize("zone", UNUSUAL_DAYS)
def test_unusual_days_keep_their_rows_and_members(cubes, zone):
    compare(cubes, zone, UNUSUAL_DAYS[zone])


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(1, 30))])
def test_generated_zones_and_days_keep_their_rows_and_members(cubes, seed):
    chance = random.Random(seed)
    for zone in chance.sample(sorted(list_zones()), 3):
        compare(cubes, zone, chance.choice([*UNUSUAL_DAYS.values()]))


def test_a_filter_on_days_becomes_a_range_of_the_column_with_the_offsets_of_these_days(cubes):
    days = {"from": "2025-03-01", "to": "2025-03-30"}
    explained = asyncio.run(
        cubes[0].explain(CubeQuery(["ids"], ["day"], where={"day": days}, time_zone="Europe/Vienna"))
    )
    assert {"date-ranges", "zone-offsets"} <= set(explained["rewrites"])
    assert """>= TIMESTAMPTZ '2025-02-28 00:00+00' AND "events"."ts" < TIMESTAMPTZ '2025-04-01""" in explained["sql"]
    assert ">= 1743296400000000 THEN 7200000000 ELSE 3600000000 END" in explained["sql"]
