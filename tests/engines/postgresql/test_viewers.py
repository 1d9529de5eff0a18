"""Viewers of a cube over PostgreSQL get what they would get from a local cube, over HTTP."""

from __future__ import annotations

from pathlib import Path

import duckdb
import pytest

from tests.engines.postgresql.databases import ForeignDatabase
from tests.olap.access.viewer_shop import connect_as, prepare

pytestmark = pytest.mark.slow

MODEL = """
server.port: 0
database: {tables: {orders: {source: SOURCE, key: id}}}
schemas:
  Shop:
    base: orders
    cubes:
      sales:
        dimensions: {Shop: [shop], Time: {date: created, levels: [year, month, date]}, Product: [product]}
        measures: {revenue: {sum: total}, margin: {sum: total - cost}}
security:
  cube-rules:
    - {cube: sales, groups: customer, where: {shop: {user: shop}}, columns: [id, created, total], hide: margin}
"""
REQUESTS = [
    ("query", {"measures": ["revenue"], "levels": ["shop", "date"], "totals": "all"}, 200),
    ("query", {"measures": ["revenue"], "where": {"shop": "bay"}}, 200),
    ("query", {"measures": ["revenue"], "where": {"product": {"contains": "T"}, "month": 2, "year": 2025}}, 200),
    ("query", {"measures": ["margin"]}, 400),
    ("drillthrough", {"offset": 1, "order": [{"by": "total", "descending": True}]}, 200),
    ("drillthrough", {"columns": ["cost"]}, 403),
]


def test_viewers_read_only_their_rows_and_columns_in_their_time_zone(database: ForeignDatabase, tmp_path: Path) -> None:
    local = prepare(tmp_path, MODEL.replace("SOURCE", "{parquet: orders.parquet}"))
    with duckdb.connect() as connection:
        connection.read_csv(str(tmp_path / "orders.csv")).write_parquet(str(tmp_path / "orders.parquet"))
    database.load("orders", tmp_path / "orders.parquet", created="timestamptz")
    (tmp_path / "remote").mkdir()
    engines = f"engines.w.url: {database.address}"
    remote = prepare(tmp_path / "remote", MODEL.replace("SOURCE", "{engine: w/orders}") + engines)
    found = []
    for application in (local, remote):
        with application.run() as node, connect_as(node, "west") as client:
            results = [client.get("/cubes/sales/members", params={"level": "product"}).json()["members"]]
            for route, request, status in REQUESTS:
                response = client.post(f"/cubes/sales/{route}", json=request)
                assert response.status_code == status, response.text
                results.append(response.json().get("rows"))
            found.append(results)
    assert found[0] == found[1]
    assert ["alp", "2025-02-28", 10] in found[1][1]
    assert "bay" not in str(found[1])
