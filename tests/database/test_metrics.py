"""Operators see a database grow or fall behind, and `config/monitoring` has alerts for it."""

import asyncio
import re
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.boot import Health, HealthIndicator, component
from tests.docs.conftest import announce

pytestmark = pytest.mark.slow
MODEL = """
management.endpoints.web.exposure.include: [metrics, prometheus]
sql: {url: "sqlite:///%s"}
database:
  path: shop.duckdb
  tables:
    sales: {columns: {id: int}, key: id}
    orders: {source: {sql: select * from orders, every: 20s}, key: id}
    values: {source: {table: entries}, columns: {value: int}}
"""


def scrape(node):
    lines = node.client.get("/actuator/prometheus").text.splitlines()
    return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines if line[0] != "#")}


@pytest.fixture
def source(tmp_path, monkeypatch):
    announce(tmp_path / "starters", "sql", monkeypatch)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "application.yml").write_text(MODEL % (tmp_path / "shop.db").as_posix())
    with closing(sqlite3.connect("shop.db", isolation_level=None)) as connection:
        connection.execute("create table orders (id integer primary key)")
        yield connection


def test_meters_follow_the_commits_and_the_sources(distribution, source):
    (node,) = distribution.cluster(Application("shop"), nodes=1, properties={"sql.url": "sqlite:///shop.db"})
    distribution.advance(1)
    before = scrape(node)
    for ids in ([1, 2], [2, 3]):
        node.client.post("/database/tables/sales/rows", json=[{"id": each} for each in ids]).raise_for_status()
    rows = node.client.get("/actuator/metrics/database.table.rows?tag=table:sales").json()
    assert (before['database_table_rows{table="sales"}'], rows["measurements"][0]["value"]) == (0, 3)
    now = scrape(node)
    assert now["database_commit_seconds_count"] == before.get("database_commit_seconds_count", 0) + 2
    assert now["database_log_size_bytes"] > before["database_log_size_bytes"]
    assert 0 < now["database_memory_used_bytes"] < now["database_memory_max_bytes"]
    monitoring = "".join(each.read_text() for each in (Path(__file__).parents[2] / "config/monitoring").iterdir())
    assert {*re.findall(r"\b(?:database|disk|health)_\w+", monitoring)} <= {name.partition("{")[0] for name in now}

    source.execute("alter table orders rename to gone")
    distribution.advance(40)
    now = scrape(node)
    assert now['database_source_age_seconds{table="orders"}'] >= 40
    assert now['database_source_age_seconds{table="values"}'] == 0, "a quiet source is not stale"
    assert now['health_status{component="database",status="UP"}'] == 0
    source.execute("alter table gone rename to orders")
    distribution.advance(40)
    now = scrape(node)
    assert now['database_source_age_seconds{table="orders"}'] <= now['database_source_interval_seconds{table="orders"}']
    assert now['health_status{component="database",status="UP"}'] == 1


def test_a_hanging_indicator_does_not_hold_up_the_other_meters(distribution, source):
    @component
    class BankHealth(HealthIndicator):
        async def health(self) -> Health:
            return await asyncio.Future()

    (node,) = distribution.cluster(Application("shop", sources=[BankHealth]), nodes=1)
    began_s = distribution.clock.monotonic_s()
    assert scrape(node)['health_status{component="ping",status="UP"}'] == 1
    assert distribution.clock.monotonic_s() - began_s < 5
    distribution.advance(10)
    assert scrape(node)['health_status{component="bank",status="DOWN"}'] == 1
