"""A silent data cube is a fault only for a node that is meant to go on."""

import asyncio

import pytest

from app_framework import Application
from app_framework.boot import Stopping

WARNING = "data cube 'b/sales' does not respond"
SALES = """
database: {tables: {sales: {source: {csv: sales.csv}, columns: {region: varchar}}}}
schemas: {S: {base: sales, cubes: {sales: {dimensions: {Region: [region]}, measures: {n: {count: "*"}}}}}}
"""
DISTRIBUTIONS = {
    "query cube": """
distribution:
  data-cubes: {sales: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [region]}}}}
""",
    "placed table": "distribution: {placement: {sales: {nodes: [a, b, c], by: region}}}",
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", DISTRIBUTIONS)
@pytest.mark.parametrize("stops_too", [False, True])
def test_only_a_node_that_goes_on_warns_of_a_silent_data_cube(
    distribution, caplog, tmp_path, monkeypatch, kind, stops_too
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "sales.csv").write_text("region\n")  # without rows, no data cube overlaps another
    (tmp_path / "application.yml").write_text(SALES + DISTRIBUTIONS[kind])
    a, b, c = distribution.cluster(Application("shop"))
    for node in (a, c):
        node.context.events.listen(Stopping, lambda _: asyncio.sleep(10))
    caplog.clear()
    distribution.kill(b)
    if stops_too:
        distribution.stop(a, c)
    else:
        distribution.advance(10)
    assert any(WARNING in record.message for record in caplog.records if record.levelname == "WARNING") != stops_too
