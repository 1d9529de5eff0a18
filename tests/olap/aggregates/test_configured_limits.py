"""The limits of `olap.aggregates` act when they are set in the configuration."""

from __future__ import annotations

import pyarrow as pa
import pytest

from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow
RUNNER = ContextRunner([DatabaseAutoConfiguration, OlapAutoConfiguration]).yaml("""
olap.aggregates.min-rows: 0
database: {tables: {sales: {columns: {shop: int}}}}
schemas: {S: {base: sales, cubes: {sales: {dimensions: {Shop: [shop]}, measures: {n: {count: "*"}}}}}}
""")


@pytest.mark.parametrize(
    ("limits", "sizes"),
    [({"max-share": 0.002, "max-rows": 200}, [100]), ({"max-share": 0.0005}, []), ({"max-rows": 50}, [])],
)
def test_no_aggregate_beyond_a_limit_is_chosen(limits: dict[str, float], sizes: list[int]) -> None:
    with RUNNER.properties({"olap.aggregates": limits}).run() as context:
        context[Database].commit([Insert("sales", pa.table({"shop": [*range(100)] * 1000}))])
        cube = context[Manager].cube("sales")
        for _ in range(3):
            cube.query_sync(CubeQuery(["n"], ["shop"]))
        cube.aggregates.choose().result()
        assert [each["rows"] for each in cube.aggregates.describe()["aggregates"] if each["levels"]] == sizes
