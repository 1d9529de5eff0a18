"""Cubes over tables of Spark: a master, two workers and a Connect server, each a process of its own."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from app_framework._internal.concurrency.tenants import Tenant, working_for
from app_framework.boot import ApplicationContext
from app_framework.database.errors import QueryTimeoutError, ResultTooLargeError
from app_framework.engines.comparison import are_equal, compare
from app_framework.engines.engine import CellEngine
from app_framework.engines.spark import Spark
from app_framework.engines.translation import EngineQuery
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.verify.random_queries import CALCULATION, QueryGenerator
from tests.engines.sample import TABLES, asked, file, in_engine, on_node, runner, topics
from tests.engines.spark_server import MISSING, SPARK, START_S, TOKEN, find_client, open_session, start_spark
from tests.engines.twins import ENGINE_ZONE, Twins, start_twins

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.filterwarnings("ignore:PySpark does not yet fully support:FutureWarning"),
    pytest.mark.skipif(not SPARK.exists(), reason=MISSING),
]
find_client()

QUESTIONS = 300
"""The number of drawn queries, of which the first of each kind is run, because Spark takes seconds for each."""
ENOUGH_TIME = "10m"
WORK = """
database: {tables: {work: {source: {engine: warehouse/work}}}}
schemas:
  Work:
    base: work
    cubes: {work: {dimensions: {Executor: [folder]}, measures: {total: {sum: id}, kinds: {count_distinct: kind}}}}
"""


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The Connect server of a cluster with the tables of the sample."""
    with start_spark(tmp_path_factory.mktemp("spark"), workers=2, time_zone=ENGINE_ZONE) as started:
        with open_session(started) as session:
            for name in TABLES:
                rows = "SELECT * FROM parquet.`{}` WHERE {}".format(*file(name))
                session.sql(f"CREATE TABLE {name} USING parquet AS {rows}").collect()
        yield started


@pytest.fixture(scope="module")
def spark(address: str) -> Iterator[ApplicationContext]:
    """The sample with its rows in Spark."""
    with in_engine(
        address, **{"engines.warehouse.refresh": "1h", "engines.warehouse.password": TOKEN}
    ).run() as context:
        yield context


@pytest.fixture(scope="module")
def duckdb() -> Iterator[ApplicationContext]:
    """The sample with its rows on this node."""
    with on_node.run() as context:
        yield context


@pytest.fixture(scope="module")
def twins(address: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twins]:
    """Cubes with trees and times on a node, and over Spark."""
    with open_session(address) as session:
        session.sql("CREATE DATABASE twins").collect()

        def create(name: str, file: Path) -> None:
            session.sql(f"CREATE TABLE twins.{name} USING parquet LOCATION '{file}'").collect()

        with start_twins(tmp_path_factory.mktemp("twins"), {"url": address, "password": TOKEN}, create) as started:
            yield started


def test_expressions_are_computed_like_in_duckdb(spark: ApplicationContext) -> None:
    assert [each for each in compare(spark[CellEngine]) if not each.is_equal] == []


def test_generated_queries_have_equal_results(duckdb: ApplicationContext, spark: ApplicationContext) -> None:
    generator = QueryGenerator(topics(duckdb), Random(2))
    kinds: dict[object, dict[str, object]] = {}
    for _ in range(QUESTIONS):
        question = generator.draw_query()
        defined = question.get("define", {CALCULATION: {}})
        kinds.setdefault((*defined[CALCULATION],), question)
    for question in kinds.values():
        question["timeout"] = ENOUGH_TIME
        assert are_equal(asked(duckdb, question), asked(spark, question)), question


def test_rows_behind_a_cell_are_equal(duckdb: ApplicationContext, spark: ApplicationContext) -> None:
    cell, found = Drillthrough({"origin": "LGA"}, where={"carrier": "AA"}, timeout=600), []
    for context in (duckdb, spark):
        with context[Manager].cube("flights").drillthrough_sync(cell) as rows:
            found.append((rows.count, [column.to_dict() for column in rows.columns], sorted(rows, key=str)))
    assert found[0] == found[1]
    assert found[0][0] == len(found[0][2]) > 0


def test_a_query_ends_with_its_time(spark: ApplicationContext) -> None:
    endless = EngineQuery("SELECT sum(id % 7) FROM range(1000000000000000)", {})
    with pytest.raises(QueryTimeoutError):
        spark[CellEngine].run(endless, 5, "UTC")
    assert spark[CellEngine].run(EngineQuery("SELECT 1", {}), START_S, "UTC").num_rows == 1


def test_a_session_that_the_server_has_ended_is_replaced(spark: ApplicationContext) -> None:
    """Servers end those that they have not heard of for an hour."""
    engine = spark[CellEngine]
    assert isinstance(engine, Spark)
    zone = EngineQuery("SELECT current_timezone() AS zone", {})
    assert engine.run(zone, START_S, "Asia/Tokyo").to_pylist() == [{"zone": "Asia/Tokyo"}]
    engine._sessions["Asia/Tokyo"].client.release_session()
    assert engine.run(zone, START_S, "Asia/Tokyo").to_pylist() == [{"zone": "Asia/Tokyo"}]


def test_a_limit_that_spark_does_not_know_is_refused() -> None:
    settings = {"engines.warehouse.url": "spark://127.0.0.1:1", "engines.warehouse.max-rows-read": 5}
    assert "which Spark does not know" in str(runner.properties(settings).fails().analysis)


def test_expressions_over_levels_are_equal(twins: Twins) -> None:
    twins.check_expressions()


def test_trees_and_times_are_equal(twins: Twins) -> None:
    twins.check_trees_and_times()


def test_generated_statements_are_equal_in_three_time_zones(twins: Twins) -> None:
    twins.check_statements(0, 40)


def test_generated_queries_are_equal_in_three_time_zones(twins: Twins) -> None:
    twins.check_questions(0, 10)


def test_two_executors_compute_the_cells_of_a_cube(address: str) -> None:
    """Each fact names the folder of the process that reads it, which is below the folder of its worker."""
    folder = "reflect('java.lang.System', 'getProperty', 'user.dir') AS folder"
    with open_session(address) as session:
        session.sql(f"CREATE VIEW work AS SELECT id, id % 7 AS kind, {folder} FROM range(0, 6400, 1, 64)").collect()
    question = {"measures": ["total", "kinds"], "levels": ["folder"], "totals": "all", "timeout": ENOUGH_TIME}
    settings = {"engines.warehouse.url": address, "engines.warehouse.password": TOKEN}
    with runner.yaml(WORK).properties(settings).run() as context:
        rows = context[Manager].query_sync("work", CubeQuery.parse(question)).rows
    parts = {Path(row[0]).parts[-3] if isinstance(row[0], str) else "all": row[1:] for row in rows}
    assert parts.keys() == {"all", "worker0", "worker1"}
    assert parts["all"] == (sum(range(6400)), 7)
    assert parts["worker0"][0] + parts["worker1"][0] == parts["all"][0]


def test_the_cells_for_a_viewer_are_counted_while_they_arrive(spark: ApplicationContext) -> None:
    def run(text: str) -> object:
        return spark[CellEngine].run(EngineQuery(text, {}), START_S, "Europe/Vienna")

    typed = "SELECT id, CAST(id AS DECIMAL(9, 2)) AS d, timestamp_micros(id) AS t, array(id) AS a FROM range({})"
    expected = [run(typed.format(count)) for count in (0, 3)]
    with working_for(Tenant("alp", 1)):
        assert [run(typed.format(count)) for count in (0, 3)] == expected
        with pytest.raises(ResultTooLargeError, match=r"security\.viewers\.max-response-size"):
            run("SELECT repeat(CAST(id AS STRING), 100) FROM range(0, 1000000, 1, 100)")
