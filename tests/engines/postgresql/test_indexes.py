"""Filters are looked up in the indexes and partitions of PostgreSQL, and still keep exactly their rows."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from datetime import date, timedelta
from random import Random
from typing import Any

import duckdb
import psycopg
import pytest

from app_framework.boot import ApplicationContext
from app_framework.engines.postgresql.transaction import Transaction
from app_framework.engines.postgresql.values import bind_values
from app_framework.engines.translation import EngineQuery
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.security.cube_rules import ReadablePart
from tests.engines.one_table import asked, over
from tests.engines.postgresql.databases import ForeignDatabase
from tests.examples import sample

pytestmark = pytest.mark.slow

ROWS = 40_000
TENANTS: dict[str, tuple[str, Callable[[int], object]]] = {
    "number": ("CAST({} AS int)", int),
    "decimal": ("CAST({} AS numeric(9))", int),
    "name": ("'t' || {}", "t{}".format),
    "uuid": ("CAST(lpad(CAST({} AS text), 32, '0') AS uuid)", "00000000-0000-0000-0000-{:012}".format),
    "label": ("CAST('t' || {} AS tenant)", "t{}".format),
    "code": ("CAST('t' || {} AS char(8))", "t{}".format),
    "caseless": ("CAST('t' || {} AS citext)", "t{}".format),
    "bytes": ("""CAST('t' || {} AS varchar(9)) COLLATE "C" """, "t{}".format),
}
"""The SQL of each column of tenants, and the member for a number."""
TIMES = ("day", "local", "zoned")
PARTS = ("year", "quarter", "month", "day", "date", "week_year", "week")
TIME_DIMENSIONS = {
    f"{column} {number}".title(): {"date": column, "levels": [{f"{column}_{part}": part} for part in parts]}
    for column in TIMES
    for number, parts in enumerate((PARTS[:5], PARTS[5:]))
}
DIMENSIONS = {**{name.title(): [name] for name in TENANTS}, **TIME_DIMENSIONS}
Plans = Callable[[], list[dict[str, Any]]]


@pytest.fixture(scope="module")
def node(database: ForeignDatabase) -> Iterator[ApplicationContext]:
    """A cube over 2,000 tenants and 4,000 days from 2014 on, with an index on each column."""
    tenants = ", ".join(f'{sql.format("i % 2000")} AS "{name}"' for name, (sql, _) in TENANTS.items())
    database.execute(f"""
        CREATE EXTENSION citext;
        CREATE TYPE tenant AS ENUM ({", ".join(f"'t{number}'" for number in range(2000))});
        CREATE TABLE facts AS
        SELECT i AS id, 1 AS v, {tenants}, CAST(t AS date) AS day, t AS local, timezone('UTC', t) AS zoned,
          repeat('x', 200) AS note
        FROM generate_series(0, {ROWS - 1}) AS i, LATERAL (SELECT DATE '2014-01-01' + i * interval '144 min' AS t) AS t;
        {"".join(f'CREATE INDEX ON facts ("{name}");' for name in (*TENANTS, *TIMES))}
        ANALYZE facts""")
    with over({"engine": "w/facts"}, DIMENSIONS, url=database.address).run() as context:
        yield context


@pytest.fixture
def scans(database: ForeignDatabase, monkeypatch: pytest.MonkeyPatch) -> Plans:
    """Returns the scans of tables in the plans of the statements that were sent since the last call."""
    sent: list[tuple[EngineQuery, str]] = []
    run = Transaction.run

    def record(self: Transaction, query: EngineQuery, timeout_s: float, time_zone: str) -> Any:
        sent.append((query, time_zone))
        return run(self, query, timeout_s, time_zone)

    def list_scans(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
        if "Relation Name" in plan:
            yield plan
        for inner in plan.get("Plans", ()):
            yield from list_scans(inner)

    def explain() -> list[dict[str, Any]]:
        found = []
        with database.connect(cursor_factory=psycopg.RawCursor) as connection:
            for text, values in (bind_values(query, zone) for query, zone in sent if "pg_catalog" not in query.text):
                (plan,) = connection.execute(f"EXPLAIN (ANALYZE, FORMAT JSON) {text}", values).fetchall()[0][0]
                found += list_scans(plan["Plan"])
        sent.clear()
        return found

    monkeypatch.setattr(Transaction, "run", record)
    return explain


def assert_indexed(scans: Plans, rows_max: int) -> None:
    found = scans()
    assert found
    for scan in found:
        assert scan["Node Type"] != "Seq Scan", json.dumps(scan)
        assert scan["Actual Rows"] + scan.get("Rows Removed by Filter", 0) <= rows_max, json.dumps(scan)


def count_rows(cube: Any, **request: Any) -> int:
    with cube.drillthrough_sync(Drillthrough(columns=["id"], **request)) as rows:
        assert rows.count == len([*rows])
        return int(rows.count)


@pytest.mark.parametrize("column", sample(5, [*TENANTS]))
def test_tenants_are_looked_up(node: ApplicationContext, scans: Plans, column: str) -> None:
    cube: Any = node[Manager].cube("c")
    member = TENANTS[column][1]
    for numbers in ([7], [7, 8, 9999], [*range(25), 9999]):
        members = [*map(member, numbers)]
        rows = 20 * len({*numbers} - {9999})
        assert asked(node, where={column: members}) == [(rows,)]
        assert count_rows(cube, where={column: members}) == rows
        assert cube.readable(ReadablePart(({column: members},))).query_sync(CubeQuery(["n"])).rows[0] == (rows,)
        assert_indexed(scans, rows)
    wide = cube.readable(ReadablePart(({"day_year": {"from": 2000}},)))
    assert wide.query_sync(CubeQuery(["n"], where={column: member(7)})).rows[0] == (20,)
    assert_indexed(scans, 20)


@pytest.mark.parametrize("column", sample(1, TIMES[::-1]))
def test_ranges_of_dates_are_looked_up(node: ApplicationContext, scans: Plans, column: str) -> None:
    cube: Any = node[Manager].cube("c")
    filters: list[tuple[dict[str, object], int]] = [
        ({"year": 2020, "month": 2}, 29),
        ({"year": 2020, "quarter": 2}, 91),
        ({"year": 2020, "month": 2, "day": [3, 4]}, 2),
        ({"year": {"above": 2023}, "month": {"from": 12}}, 13),
        ({"week_year": 2020, "week": 53}, 7),
        ({"date": "2020-02-29"}, 1),
        ({"date": {"from": "2020-02-01", "to": "2020-02-10"}}, 10),
        ({"date": {"from": "2024-12-01"}}, 13),
        ({"date": {"below": "2014-01-11"}}, 10),
        ({"date": [f"2020-03-{day:02}" for day in range(1, 26)]}, 25),
    ]
    for parts, days in filters:
        where = {f"{column}_{part}": value for part, value in parts.items()}
        assert asked(node, where=where) == [(10 * days,)]
        assert count_rows(cube, where=where, time_zone="Asia/Tokyo") > 0
        assert cube.readable(ReadablePart((where,))).query_sync(CubeQuery(["n"])).rows[0] == (10 * days,)
        assert_indexed(scans, 10 * (days + 10))
    assert asked(node, any=[{f"{column}_date": "2015-01-01"}, {f"{column}_date": "2022-01-01"}]) == [(20,)]
    assert asked(node, where={f"{column} 0".title(): {"path": [[2015, 1, 1], [2022, 4, 12]]}}) == [(620,)]
    assert count_rows(cube, coordinates={f"{column}_year": 2020, f"{column}_month": 2}) == 290
    assert_indexed(scans, 700)


@pytest.mark.usefixtures("node")
def test_only_the_partitions_of_a_month_are_read(database: ForeignDatabase, scans: Plans) -> None:
    database.execute("CREATE TABLE parts (LIKE facts) PARTITION BY RANGE (zoned); CREATE VIEW shown AS TABLE parts")
    for year in range(2014, 2025):
        database.execute(
            f"CREATE TABLE y{year} PARTITION OF parts FOR VALUES FROM ('{year}-01-01') TO ('{year + 1}-01-01')"
        )
    with over({"engine": "w/shown"}, DIMENSIONS, url=database.address).run() as context:
        scans()
        asked(context, where={"zoned_year": 2020, "zoned_month": 7})
    assert [scan["Relation Name"] for scan in scans()] == ["y2020"]


def draw_filter(draw: Random, part: str) -> object:
    def draw_member() -> object:
        if part == "date":
            return str(date(2017, 12, 20) + timedelta(draw.randrange(760)))
        if "year" in part:
            return draw.choice([2018, 2018, 2019, 2019, 2017, 2020, 0, 10**6])
        return draw.randint(0, {"quarter": 5, "month": 13, "day": 32, "week": 54}[part])

    low, high = sorted([draw_member(), draw_member()])  # type: ignore[type-var]
    members = [draw_member() for _ in range(draw.choice([2, 30]))]
    bounds = [{"from": low}, {"above": low}, {"to": high}, {"below": high}, {"from": low, "to": high}]
    return draw.choice([low, low, members, [low, None], {"not": members}, *bounds])


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_generated_filters_on_times_keep_the_rows_of_duckdb(
    database: ForeignDatabase, tmp_path: Any, seed: int
) -> None:
    file = tmp_path / "times.parquet"
    with duckdb.connect() as connection:
        connection.execute("SET TimeZone = 'UTC'")
        connection.sql("""
            SELECT 1 AS id, 1 AS v, CAST(t AS DATE) AS day, t AS local, CAST(t AS TIMESTAMPTZ) AS zoned FROM (
              FROM range(TIMESTAMP '2017-12-20', TIMESTAMP '2020-01-20', INTERVAL 3 HOUR)
              UNION ALL VALUES (CAST('infinity' AS TIMESTAMP)), ('-infinity'), (NULL)
            ) AS times(t)""").write_parquet(str(file))
    database.load(f"times{seed}", file)
    draw = Random(seed)
    with (
        over({"parquet": str(file)}, TIME_DIMENSIONS).run() as here,
        over({"engine": f"w/times{seed}"}, TIME_DIMENSIONS, url=database.address).run() as there,
    ):
        for _ in range(40):
            column = draw.choice(TIMES)
            parts = draw.choice([["date"], ["year"], ["week_year", "week"], ["year", *draw.sample(PARTS[1:4], 2)]])
            filters = [{f"{column}_{part}": draw_filter(draw, part) for part in parts} for _ in range(2)]
            question = draw.choice([{"where": filters[0]}, {"any": filters}])
            question["time-zone"] = draw.choice(["UTC", "Pacific/Kiritimati", "-11:00", "America/Sao_Paulo"])
            assert asked(there, **question) == asked(here, **question), question


@pytest.mark.parametrize("declared", ["int64", "decimal(9,0)"])
def test_a_numeric_with_a_declared_type_is_looked_up(database: ForeignDatabase, scans: Plans, declared: str) -> None:
    database.execute(f"""
        CREATE TABLE IF NOT EXISTS loose AS
        SELECT i AS id, CAST(i % 2000 AS numeric) AS v FROM generate_series(1, {ROWS}) AS i;
        CREATE INDEX IF NOT EXISTS loose_v ON loose (v); ANALYZE loose""")
    with over({"engine": "w/loose"}, {"V": ["v"]}, columns={"v": declared}, url=database.address).run() as context:
        scans()
        for members in ([7], [7, 8], [*range(30)]):
            assert asked(context, measures=["total"], where={"v": members}) == [(20 * sum(members),)]
            assert_indexed(scans, 20 * len(members))
