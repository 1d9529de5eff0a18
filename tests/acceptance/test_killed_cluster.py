"""All nodes are killed right after a write. Every store has it afterwards, and cubes that follow count it once."""

from __future__ import annotations

import pytest

from app_framework import Application
from app_framework.testing import DistributionTestHelper

pytestmark = [pytest.mark.acceptance, pytest.mark.durability, pytest.mark.distribution("nats")]

app = Application("shop")
STORES = {
    "tables.prices": {"copies": 2, "partitions": 6},
    "documents.databases.Shop.replication-factor": 3,
}
SOURCES = {"a": {"table": "prices"}, "b": {"documents": "Shop/Orders"}}
FOLLOWERS = {
    node: {
        "database": {"path": "sums.duckdb", "tables.facts": {"source": source, "columns": {"value": "bigint"}}},
        "schemas.sums": {"base": "facts", "cubes": {f"sums_{node}": {"measures": {"total": {"sum": "value"}}}}},
    }
    for node, source in SOURCES.items()
}
PLACES = ("/tables/prices/entries/k", "/databases/Shop/docs/orders/")


def test_each_acknowledged_change_is_there_and_counts_once(distribution: DistributionTestHelper) -> None:
    a, b, c = nodes = distribution.cluster(app, {**FOLLOWERS, "c": {}}, properties=STORES)
    values: dict[int, int | None] = {}

    def read(path: str) -> int | None:
        answer = c.client.get(path)
        return None if answer.status_code == 404 else answer.raise_for_status().json()["value"]

    def totals_are_right() -> bool:
        answers = [node.client.post(f"/cubes/sums_{node}/query", json={"measures": ["total"]}) for node in (a, b)]
        return all(each.json().get("rows") == [[sum(filter(None, values.values()))]] for each in answers)

    for turn in (1, 2):
        claim = f"/databases/Shop/compare-exchange/turns/{turn}"
        c.client.put(f"{claim}?index=0", json={"value": turn}).raise_for_status()
        for place in PLACES:
            for key in range(10 * turn, 10 * turn + 20):
                values[key] = key * turn
                c.client.put(f"{place}{key}", json={"value": values[key]}).raise_for_status()
            c.client.delete(f"{place}{10 * turn}").raise_for_status()
            values[10 * turn] = None
        for node in reversed(nodes):
            distribution.kill(node)
        distribution.start()

        assert read(claim) == turn
        distribution.until(totals_are_right, "90s")
        for place in PLACES:
            assert {key: read(f"{place}{key}") for key in values} == values
