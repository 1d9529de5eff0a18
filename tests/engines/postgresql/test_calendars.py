"""The rows in the engine decide what a calendar table is, and not the node's empty stand-in."""

from __future__ import annotations

from pathlib import Path

import duckdb
import pytest
import yaml

from app_framework.olap import CubeQuery, Manager, QueryError
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import ContextRunner
from tests.engines.one_table import asked, runner
from tests.engines.postgresql.databases import ForeignDatabase

pytestmark = pytest.mark.slow

TABLES = {
    "days": """SELECT CAST(strftime(d, '%Y%m%d') AS INT) AS id, CAST(d AS DATE) AS day, monthname(d) AS name,
        year(d + INTERVAL 6 MONTH) AS fiscal_year, (month(d) + 5) % 12 + 1 AS period, dayname(d) AS weekday
        FROM range(DATE '2023-01-01', DATE '2025-01-01', INTERVAL 1 DAY) r(d)""",
    "sales": """SELECT i AS id, CAST(strftime(DATE '2023-02-01' + CAST(i * i % 600 AS INT), '%Y%m%d') AS INT) AS day_id,
        i % 7 AS amount, i % 2 AS shop FROM range(40) r(i)""",
}
CUBE = """
calendars: [days]
dimensions:
  Time: [days.fiscal_year, days.period, days.day]
  Name: [days.name]
  Weekday: [days.weekday]
  Shop: [shop]
measures:
  total: {sum: amount}
  running: {cumulative: total, level: period}
"""


def configure(kind: str, place: str, **more: object) -> ContextRunner:
    tables = {name: {"source": {kind: place.format(name)}, "key": "id"} for name in TABLES}
    settings = {
        "database": {"tables": tables, "references": ["sales.day_id -> days.id"]},
        "schemas": {"S": {"base": "sales", "cubes": {"c": yaml.safe_load(CUBE)}}},
        **more,
    }
    return runner.yaml(yaml.safe_dump(settings, sort_keys=False))


def test_running_totals_along_a_calendar_table_are_equal(database: ForeignDatabase, tmp_path: Path) -> None:
    for name, rows in TABLES.items():
        with duckdb.connect() as connection:
            connection.sql(rows).write_parquet(f"{tmp_path}/{name}.parquet")
        database.load(name, tmp_path / f"{name}.parquet")
    with (
        configure("parquet", f"{tmp_path}/{{}}.parquet").run() as here,
        configure("engine", "w/{}", engines={"w": {"url": database.address}}).run() as there,
    ):
        for beside in ("name", "weekday"):
            for where in ({}, {"name": "March"}, {"weekday": "Monday"}):
                query = {"measures": ["running"], "levels": ["fiscal_year", "period", beside], "where": where}
                assert asked(there, **query) == asked(here, **query), query
        by_weekday = CubeQuery(["running"], ["fiscal_year", "period", "weekday"])
        cubes = [context[Manager].cube("c").readable(ReadablePart(({"shop": 1},))) for context in (here, there)]
        expected, found = ([*cube.query_sync(by_weekday).rows] for cube in cubes)
        assert found == expected != []


@pytest.mark.parametrize(("table", "measure"), [("days", "cumulative"), ("days", "shift"), ("lookup", "cumulative")])
def test_periods_of_a_table_that_is_too_large_to_check_need_its_date(
    database: ForeignDatabase, tmp_path: Path, table: str, measure: str
) -> None:
    for name, rows in TABLES.items():
        with duckdb.connect() as connection:
            connection.sql(rows.replace("2025-01-01", "2300-01-01")).write_parquet(f"{tmp_path}/{name}.parquet")
        database.load(f"{table}_{measure}_{name}", tmp_path / f"{name}.parquet")
    periods = [f"{table}.fiscal_year", f"{table}.period"]
    measures = {"total": {"sum": "amount"}, "moved": {measure: "total", "level": "period"}}
    cubes = {
        "c": {"dimensions": {"Time": periods}, "measures": measures},
        "dated": {"dimensions": {"Time": [*periods, f"{table}.day"]}, "measures": measures},
        "plain": {"calendars": [], "dimensions": {"Time": periods}, "measures": measures},
    }
    place = f"w/{table}_{measure}"
    tables = {
        table: {"source": {"engine": f"{place}_days"}, "key": "id"},
        "sales": {"source": {"engine": f"{place}_sales"}},
    }
    settings = {
        "engines": {"w": {"url": database.address}},
        "database": {"tables": tables, "references": [f"sales.day_id -> {table}.id"]},
        "schemas": {"S": {"base": "sales", "cubes": cubes}},
    }
    query = CubeQuery(["moved"], ["fiscal_year", "period"])
    with runner.yaml(yaml.safe_dump(settings, sort_keys=False)).run() as context:
        manager = context[Manager]
        with pytest.raises(QueryError, match=f"table '{table}' has more than 100,000 rows in its engine"):
            manager.query_sync("c", query)
        assert asked(context, measures=["total"], levels=["fiscal_year", "period"])
        assert manager.query_sync("dated", query).rows
        assert manager.query_sync("plain", query).rows
