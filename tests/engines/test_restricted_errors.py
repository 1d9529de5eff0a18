"""Restricted users learn that an engine is down, but not its host, port or role."""

from __future__ import annotations

import json

import pytest
from websockets.sync.client import connect

from app_framework.engines import connection
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineAwayError, EngineFailedError
from app_framework.engines.postgresql.server import PostgreSQL
from tests.olap.access.viewer_shop import connect_as, prepare

REASON = 'connection to server at "warehouse.internal", port 5432 failed: role "reporting" cannot log in'
MODEL = """
server.port: 0
management.endpoint.health.show-details: always
engines.w.url: postgresql://unused/unused
database: {tables: {orders: {source: {engine: w/orders}}, towns: {source: {engine: w/towns}}}}
schemas:
  Shop:
    base: orders
    cubes:
      sales: &sales {dimensions: {Shop: [shop]}, measures: {revenue: {sum: total}}}
      unfiltered: *sales
  Open: {base: towns, cubes: {towns: *sales}}
security:
  cube-rules:
    - {cube: sales, groups: staff}
    - {cube: sales, groups: customer, where: {shop: {user: shop}}, columns: [total]}
    - {cube: unfiltered, groups: staff}
    - {cube: unfiltered, groups: customer, where: all, columns: [total]}
"""
QUERY = {"measures": ["revenue"]}


class BrokenEngine(CellEngine):
    """Knows its columns, and fails with every statement."""

    translator = PostgreSQL.translator
    failure = EngineAwayError

    def run(self, query, timeout_s, time_zone):
        raise self.failure("w", REASON)

    def columns(self, table):
        return {"shop": "VARCHAR", "total": "BIGINT"}

    def ping(self):
        raise EngineAwayError("w", REASON)

    def close(self):
        pass


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(connection, "open_engine", BrokenEngine)
        with prepare(tmp_path_factory.mktemp("shops"), MODEL).run() as context:
            yield context


def read_in_every_way(node, user, cube):
    with connect_as(node, user) as client:
        yield client.post(f"/cubes/{cube}/query", json=QUERY).text
        yield client.post(f"/cubes/{cube}/drillthrough", json={}).text
        yield client.get(f"/cubes/{cube}/members", params={"level": "shop"}).text
        yield client.post("/cubes/query", json=[{"cube": cube, **QUERY}]).text
    address = node.addresses["http"].replace("http", "ws", 1)
    with connect(f"{address}/cubes/{cube}/stream", additional_headers={"Authorization": f"Bearer {user}"}) as socket:
        socket.send(json.dumps({"type": "register", "id": "1", "query": QUERY}))
        yield socket.recv(30)


@pytest.mark.promise
@pytest.mark.parametrize(("user", "cube"), [("alp", "sales"), ("alp", "unfiltered"), ("reader", "towns")])
def test_the_reason_of_an_outage_is_only_in_the_log(node, caplog, user, cube):
    for text in read_in_every_way(node, user, cube):
        assert "engine 'w' does not respond" in text
        assert "warehouse.internal" not in text
    assert "warehouse.internal" in caplog.text


@pytest.mark.promise
def test_a_refusal_and_the_health_have_their_reason_only_for_unrestricted_users(node, monkeypatch):
    monkeypatch.setattr(BrokenEngine, "failure", EngineFailedError)
    for user, is_shown in (("root", True), ("reader", False)):
        with connect_as(node, user) as client:
            assert ("reporting" in client.post("/cubes/sales/query", json=QUERY).text) == is_shown
            assert ("reporting" in client.get("/actuator/health").text) == is_shown
