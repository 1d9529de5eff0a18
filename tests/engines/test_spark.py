"""Cubes over tables of Spark: a master, two workers and a Connect server, each a process of its own."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random
from urllib.parse import quote

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database.errors import QueryTimeoutError
from app_framework.engines.comparison import are_equal, compare
from app_framework.engines.engine import CellEngine
from app_framework.engines.spark import Spark
from app_framework.engines.translation import EngineQuery
from app_framework.olap import Drillthrough, Manager
from app_framework.verify.questions import CALCULATION, QuestionGenerator
from tests.acceptance.trouble import free_port
from tests.engines.sample import TABLES, asked, file, in_engine, on_node, runner, topics
from tests.engines.twins import ENGINE_ZONE, Twins, start_twins

SPARK = Path(__file__).parents[2] / ".make/spark"
pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.filterwarnings("ignore:PySpark does not yet fully support:FutureWarning"),
    pytest.mark.skipif(not SPARK.exists(), reason="needs Spark: make .make/spark"),
]
sys.path.append(str(SPARK))  # after the libraries of the project

START_S = 600
TOKEN = "to=ken;of the server"
QUESTIONS = 300
"""The number of drawn questions, of which the first of each kind is asked, because Spark takes seconds for each."""
ENOUGH_TIME = "10m"


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The Connect server of a cluster with the tables of the sample."""
    from pyspark.sql import SparkSession

    home, folder = SPARK / "pyspark", tmp_path_factory.mktemp("spark")
    master, connect = free_port(), free_port()
    here = {"SPARK_HOME": str(home), "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_DAEMON_MEMORY": "512m", "TZ": ENGINE_ZONE}
    with ExitStack() as started, (folder / "log").open("w") as log:

        def start(program: str, *arguments: str) -> None:
            command = [str(home / "bin" / program), *arguments]
            process = subprocess.Popen(command, cwd=folder, env={**os.environ, **here}, stdout=log, stderr=log)
            started.callback(process.wait, 60)
            started.callback(process.terminate)

        package, on = "org.apache.spark.deploy", ("--host", "127.0.0.1", "--webui-port", "0")
        start("spark-class", f"{package}.master.Master", *on, "--port", str(master))
        wait_for(master)
        url = f"spark://127.0.0.1:{master}"
        for number in range(2):
            limits = ("--cores", "1", "--memory", "1g", "--work-dir", str(folder / f"worker{number}"))
            start("spark-class", f"{package}.worker.Worker", *on, *limits, url)
        settings = {
            "spark.driver.host": "127.0.0.1",
            "spark.connect.grpc.binding.address": "127.0.0.1",
            "spark.connect.grpc.binding.port": connect,
            "spark.connect.authenticate.token": TOKEN,
            "spark.executor.memory": "768m",
            "spark.sql.shuffle.partitions": 2,
            "spark.sql.warehouse.dir": folder / "tables",
            "spark.ui.enabled": "false",
        }
        listed = [part for name, value in settings.items() for part in ("--conf", f"{name}={value}")]
        server = "org.apache.spark.sql.connect.service.SparkConnectServer"
        start("spark-submit", "--class", server, "--master", url, *listed)
        wait_for(connect)
        session = SparkSession.builder.remote(f"sc://localhost:{connect}/;token={quote(TOKEN)}").create()
        for name in TABLES:
            rows = "SELECT * FROM parquet.`{}` WHERE {}".format(*file(name))
            session.sql(f"CREATE TABLE {name} USING parquet AS {rows}").collect()
        session.stop()
        yield f"spark://localhost:{connect}"  # elsewhere a token needs TLS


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
    from pyspark.sql import SparkSession

    session = SparkSession.builder.remote(f"{address.replace('spark:', 'sc:')}/;token={quote(TOKEN)}").create()
    session.sql("CREATE DATABASE twins").collect()

    def create(name: str, file: Path) -> None:
        session.sql(f"CREATE TABLE twins.{name} USING parquet LOCATION '{file}'").collect()

    with start_twins(tmp_path_factory.mktemp("twins"), {"url": address, "password": TOKEN}, create) as started:
        yield started
    session.stop()


def wait_for(port: int) -> None:
    """Wait until a server of this test accepts connections."""
    until_s = time.monotonic() + START_S
    while True:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
            return
        assert time.monotonic() < until_s, "Spark did not start"
        time.sleep(0.2)


def test_expressions_are_computed_like_in_duckdb(spark: ApplicationContext) -> None:
    assert [each for each in compare(spark[CellEngine]) if not each.is_equal] == []


def test_generated_questions_have_equal_answers(duckdb: ApplicationContext, spark: ApplicationContext) -> None:
    generator = QuestionGenerator(topics(duckdb), Random(2))
    kinds: dict[object, dict[str, object]] = {}
    for _ in range(QUESTIONS):
        question = generator.question()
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


def test_generated_questions_are_equal_in_three_time_zones(twins: Twins) -> None:
    twins.check_questions(0, 10)


def test_two_executors_do_the_work(spark: ApplicationContext) -> None:
    """Each executor is a process in the folder of its worker."""
    sql = "SELECT DISTINCT reflect('java.lang.System', 'getProperty', 'user.dir') AS folder FROM range(0, 64, 1, 64)"
    folders = spark[CellEngine].run(EngineQuery(sql, {}), START_S, "UTC").column("folder").to_pylist()
    assert {Path(each).parts[-3] for each in folders} == {"worker0", "worker1"}
