"""All parts of a query use DuckDB's rules of a time zone, also if the system has others."""

from __future__ import annotations

import io
import pickle
import zipfile
import zoneinfo
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from importlib.resources import files
from random import Random
from typing import Any

import duckdb
import httpx
import psycopg
import pytest

from app_framework.boot import ApplicationContext, Clock
from app_framework.database.engine.zone_rules import load_zone
from app_framework.testing import ContextRunner
from tests.examples import sample
from tests.olap.set_clock import SetClock
from tests.sql_endpoint.starters import AUTO

pytestmark = pytest.mark.slow

ZONE = "America/Vancouver"
OTHER_ZONES = ["Africa/Cairo", "America/Nuuk", "Asia/Gaza", "Australia/Lord_Howe", "Europe/Dublin", "Pacific/Apia"]
CALL = datetime(2026, 12, 15, 7, 30, tzinfo=UTC)
MODEL = f"""
database:
  tables:
    calls: {{columns: {{id: int, at: timestamptz}}}}
schemas:
  Calls:
    base: calls
    cubes:
      calls:
        time-zone: {ZONE}
        dimensions: {{Time: {{date: at, levels: [year, month, day, hour]}}, Moment: [at]}}
        measures: {{calls: {{count: "*"}}}}
"""


def ask_duckdb(zone: str, sql: str) -> list[tuple[Any, ...]]:
    with duckdb.connect() as connection:
        return connection.execute(f"SET TimeZone = '{zone}'").execute(sql).fetchall()


@pytest.fixture(scope="module", autouse=True)
def wrong_system(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Give Python the rules of Tokyo for the zones of these tests."""
    folder = tmp_path_factory.mktemp("zones")
    for name in (ZONE, *OTHER_ZONES):
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_bytes(files("tzdata.zoneinfo").joinpath("Asia/Tokyo").read_bytes())

    def use_folders(folders: tuple[str, ...]) -> None:
        zoneinfo.reset_tzpath(folders)
        zoneinfo.ZoneInfo.clear_cache(only_keys=[ZONE, *OTHER_ZONES])
        load_zone.cache_clear()

    before = zoneinfo.TZPATH
    use_folders((str(folder), *before))
    yield
    use_folders(before)


@pytest.fixture(scope="module")
def local() -> datetime:
    """The time of the call on the clocks of the zone."""
    ((text,),) = ask_duckdb(ZONE, f"SELECT CAST(TIMESTAMPTZ '{CALL}' AS VARCHAR)")
    return datetime.fromisoformat(text)


@pytest.fixture(scope="module")
def node() -> Iterator[ApplicationContext]:
    runner = ContextRunner(AUTO).yaml(MODEL).properties({"server.port": 0, "sql-endpoint.port": 0})
    with runner.override(Clock, SetClock(CALL + timedelta(minutes=10))).run() as context:
        rows = [{"id": 1, "at": CALL.isoformat()}]
        httpx.post(f"{context.addresses['http']}/database/tables/calls/rows", json=rows, timeout=60).raise_for_status()
        yield context


@pytest.fixture(scope="module")
def http(node: ApplicationContext) -> Iterator[httpx.Client]:
    with httpx.Client(base_url=node.addresses["http"], timeout=60) as client:
        yield client


def test_a_row_is_found_and_shown_on_the_day_under_which_it_is_counted(http: httpx.Client, local: datetime) -> None:
    hour = local.replace(minute=0, tzinfo=None)
    for where in (
        {"at": {"from": hour.isoformat(), "below": (hour + timedelta(hours=1)).isoformat()}},
        {"at": local.replace(tzinfo=None).isoformat()},
        {"at": {"relative": "today"}},
        {"day": {"relative": "today"}},
    ):
        query = {"measures": ["calls"], "levels": ["day", "hour", "at"], "where": where}
        result = http.post("/cubes/calls/query", json=query).raise_for_status().json()
        assert result["rows"] == [[local.day, local.hour, local.isoformat(), 1]], where


def test_a_day_is_whole_in_a_filter_and_its_midnight_in_sql(http: httpx.Client, local: datetime) -> None:
    day = local.date().isoformat()
    query = {"measures": ["calls"], "where": {"at": day}}
    assert http.post("/cubes/calls/query", json=query).json()["rows"] == [[1]]
    for test, count in [(f"= '{day}'", 0), (f"<= '{day}'", 0), (f"> '{day}'", 1), (f"NOT IN (DATE '{day}')", 1)]:
        sql = {"sql": f'SELECT "at" FROM calls WHERE "at" {test} GROUP BY 1', "time-zone": ZONE}
        assert len(http.post("/sql", json=sql).raise_for_status().json()["rows"]) == count, test


def test_exports_and_rows_show_the_same_time(http: httpx.Client, local: datetime) -> None:
    query = "/cubes/calls/query?measures=calls&levels=at&format="
    sql = {"sql": 'SELECT "at" FROM calls GROUP BY 1', "time-zone": ZONE}
    for response in (
        http.get(f"{query}csv"),
        http.post("/cubes/calls/drillthrough", json={}),
        http.post("/sql", json=sql),
    ):
        assert local.isoformat() in response.text, response.url
    days = (local.replace(tzinfo=UTC) - datetime(1899, 12, 30, tzinfo=UTC)) / timedelta(days=1)
    with zipfile.ZipFile(io.BytesIO(http.get(f"{query}xlsx").content)) as workbook:
        assert f"<v>{days}"[:12] in workbook.read("xl/worksheets/sheet1.xml").decode()


def test_a_driver_of_postgresql_gets_the_same_time(node: ApplicationContext, local: datetime) -> None:
    with psycopg.connect(f"{node.addresses['postgresql'].replace('//', '//ana@')}/cubes") as connection:
        connection.execute("SET TIME ZONE 'America/Vancouver'")
        sql = f"""SELECT "at" FROM calls WHERE "at" = '{local:%F %T}' GROUP BY 1"""
        with connection.cursor().copy(f"COPY ({sql}) TO STDOUT".encode()) as copy:
            assert b"".join(copy).decode() == f"{local:%F %T%z}"[:-2] + "\n"


def test_a_name_that_only_the_system_has_is_refused(http: httpx.Client) -> None:
    response = http.post("/cubes/calls/query", json={"measures": ["calls"], "time-zone": "localtime"})
    assert "there is no time zone 'localtime'" in response.text


@pytest.mark.parametrize("name", sample(2, OTHER_ZONES))
def test_python_has_the_offsets_of_duckdb_in_all_years(name: str) -> None:
    draw = Random(name)
    random_s = [draw.randrange(*years) for years in ((-(6 * 10**10), 25 * 10**10), (-4 * 10**9, 6 * 10**9)) * 200]
    changes = (
        "SELECT unnest([s - 1, s]) FROM (FROM range(1767225600, 1798761600, 1800) UNION ALL"
        " FROM range(32503680000, 32535216000, 1800)) t(s)"  # the years 2026 and 3000
        " WHERE timezone(to_timestamp(s)) <> timezone(to_timestamp(s - 1))"
    )
    sql = f"SELECT s, timezone(to_timestamp(s)) FROM (SELECT unnest({random_s}) UNION ALL {changes}) t(s)"
    zone = load_zone(name)
    for time_s, offset_s in ask_duckdb(name, sql):
        moment = (datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=time_s)).astimezone(zone)
        assert moment.utcoffset() == timedelta(seconds=offset_s), time_s
    assert pickle.loads(pickle.dumps(zone)) is zone


def test_results_have_the_zone_of_python_where_it_agrees() -> None:
    assert load_zone("Etc/GMT+7") is zoneinfo.ZoneInfo("Etc/GMT+7")
