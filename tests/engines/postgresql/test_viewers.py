"""Viewers of a cube over PostgreSQL get what they would get from a local cube, over HTTP."""

from __future__ import annotations

from pathlib import Path

import duckdb
import pytest

from tests.engines.postgresql.databases import ForeignDatabase
from tests.olap.access import bad_values
from tests.olap.access.bad_values import REFERENCES, RULES, TABLES, check_filter, view_as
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


def test_a_bad_value_of_another_tenant_breaks_no_filter(database: ForeignDatabase, tmp_path: Path) -> None:
    database.execute("""
        CREATE TABLE visits (id int, shop text, patient int, fee numeric(5, 2), booked date);
        INSERT INTO visits VALUES
            (1, 'alp', 1, 1, '2024-01-01'), (2, 'alp', 2, 2, '2025-01-01'), (3, 'bay', 3, 'NaN', 'infinity');
        CREATE TABLE patients (id bigint, zip bigint);
        INSERT INTO patients VALUES (1, 1), (2, 8), (3, 9000000000000000000);
        CREATE TABLE shops AS SELECT DISTINCT shop AS code, shop AS owner FROM visits
    """)
    levels = {"area": "patients.zip * 10", "floor": "patient", "fee": "fee", "year": "year(booked)"}
    dimensions = {"Shop": ["shop"], "Owner": ["shops.owner"], "Others": {"levels": levels}}
    cube = {"dimensions": dimensions, "measures": {"visits": {"count": "*"}}}
    tables = {name: {"source": {"engine": f"w/{name}"}, "key": table["key"]} for name, table in TABLES.items()}
    settings = {"engines.w.url": database.address, "database": {"tables": tables, "references": REFERENCES}}
    with bad_values.prepare(tmp_path, with_foreign=True, kinds=("plain",), cube=cube, **settings).run() as node:
        for rule in RULES:
            for where in ({"area": 80}, {"fee": {"from": 2}}, {"year": 2025}):
                check_filter(view_as(node, rule), "plain", where)
