"""The last closed day is the default in SQL, in the Studio, under cube rules and in a cube with `parts`."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date

import httpx
import psycopg
import pytest

from app_framework import Application
from app_framework.boot import ApplicationContext
from app_framework.database import Database, Insert
from app_framework.distribution import Distribution
from app_framework.testing import ContextRunner, verify

pytestmark = pytest.mark.slow

MODEL = """
server: {port: 0}
sql-endpoint: {port: 0}
database:
  tables:
    trades: {columns: {as_of: date, desk: text, amount: int}}
    limits: {columns: {as_of: date, desk: text, amount: int}}
    closed: {key: as_of, columns: {as_of: date}}
schemas:
  Risk:
    base: trades
    cubes:
      desk:
        dimensions: &dimensions
          AsOf: {levels: [as_of], slicing: true, default: {max: closed.as_of}}
          Desk: [desk]
        measures: {loss: {sum: amount}}
  Limits:
    cubes:
      whole:
        dimensions: *dimensions
        parts:
          used: {base: trades, measures: {loss: {sum: amount}}}
          granted: {base: limits, measures: {allowed: {sum: amount}}}
      newest:
        dimensions:
          AsOf: {levels: {as_of: {column: as_of, order: {descending: true}}}, slicing: true}
          Desk: [desk]
        parts:
          daily: {base: trades, measures: {loss: {sum: amount}}}
          monthly: {base: limits, measures: {allowed: {sum: amount}}}
distribution:
  data-cubes: {desk: {application: risk}}
  query-cubes: {firm: {applications: {risk: {distributing-levels: [desk]}}}}
security:
  users:
    ana: {password: ana-ana-ana-ana, roles: [reader], groups: [staff]}
    eve: {password: eve-eve-eve-eve, roles: [reader], groups: [east]}
"""
CUBES = ("desk", "firm", "whole", "newest")
ANA = "ana", "ana-ana-ana-ana"
EVE = "eve", "eve-eve-eve-eve"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    rules = [{"cube": cube, "groups": ["staff"]} for cube in CUBES]
    rules += [{"cube": cube, "groups": ["east"], "where": {"desk": "east"}} for cube in CUBES]
    runner = ContextRunner.of(Application("risk")).yaml(MODEL).properties({"security.cube-rules": rules})
    with runner.directory(tmp_path_factory.mktemp("risk")).run() as context:
        trades = [
            {"as_of": date(2025, 3, day), "desk": desk, "amount": day * factor}
            for day in (3, 4, 5)
            for desk, factor in (("east", 1), ("west", 100))
        ]
        context[Database].commit([Insert("trades", trades), Insert("limits", trades[:1])])
        yield context


def test_every_reader_gets_the_next_day_with_its_marker(node: ApplicationContext) -> None:
    """No cache keeps the day before, although no fact has changed."""
    address = f"{node.addresses['postgresql']}/cubes"
    with (
        httpx.Client(base_url=node.addresses["http"], timeout=60) as client,
        psycopg.connect(address, user=ANA[0], password=ANA[1], autocommit=True) as connection,
    ):

        def read(cube: str, user: tuple[str, str]) -> object:
            return client.post(f"/cubes/{cube}/query", json={"measures": ["loss"]}, auth=user).json()["rows"]

        for day in (3, 4):
            node[Database].commit([Insert("closed", [{"as_of": date(2025, 3, day)}])])
            for cube in ("desk", "firm", "whole"):
                assert [read(cube, ANA), read(cube, EVE)] == [[[101 * day]], [[day]]], cube
                assert connection.execute(f"SELECT sum(loss) FROM {cube}").fetchall() == [(101 * day,)]
                assert client.get(f"/studio/cubes/{cube}", auth=ANA).status_code == 200
        assert read("newest", ANA) == [[505]], "the parts of a cube need not end on the same day"
    assert verify(node[Distribution].query_cubes["firm"], questions_max=3).answers
