"""An application without any setting about storage keeps every kind of data that it has acknowledged."""

from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import until
from tests.acceptance.processes import running

pytestmark = pytest.mark.processes

SETTINGS = """
database:
  tables:
    sales: {key: id, source: {csv: sales.csv}}
schemas:
  Shop: {base: sales, cubes: {sales: {dimensions: {Id: [id]}, measures: {total: {sum: amount}}}}}
feeds:
  tills: {table: sales, directory: incoming}
documents:
  databases: {Shop: {}}
tables:
  prices: {}
"""
DOCUMENTS = {
    "/databases/Shop/docs/orders/1": {"Customer": "Ada"},
    "/tables/prices/entries/tea": {"value": 3},
    "/databases/Studio/docs/views/totals": {
        "Name": "Totals",
        "Cube": "sales",
        "Layout": {"values": ["total"]},
        "@metadata": {"@collection": "Views"},
    },
}


def test_a_killed_node_has_all_its_data(tmp_path: Path) -> None:
    (tmp_path / "application.yml").write_text(SETTINGS)
    (tmp_path / "sales.csv").write_text("id,amount\n1,1\n")
    (tmp_path / "incoming").mkdir()
    (tmp_path / "incoming" / "monday.csv").write_text("id,amount\n2,20\n")
    with running(tmp_path) as node, httpx.Client(base_url=node.url) as http:
        until(lambda: any(tmp_path.glob("incoming/done/*")), "the feed has taken its file", str)
        http.post("/database/tables/sales/rows", json=[{"id": 3, "amount": 300}]).raise_for_status()
        http.post("/cubes/sales/branches", json={"name": "plan"}).raise_for_status()
        http.post("/cubes/sales/tables/sales/rows?branch=plan", json=[{"id": 4, "amount": 4000}]).raise_for_status()
        http.post("/studio/views", json={}).raise_for_status()
        for path, content in DOCUMENTS.items():
            http.put(path, json=content).raise_for_status()
        node.process.kill()
    node.ready_file.unlink()

    with running(tmp_path) as node:
        totals = [node.query("sales", measures=["total"], branch=name).json()["rows"] for name in ("master", "plan")]
        assert totals == [[[321]], [[4321]]]
        for path, content in DOCUMENTS.items():
            name, value = next(iter(content.items()))
            assert node.get(path).json()[name] == value
