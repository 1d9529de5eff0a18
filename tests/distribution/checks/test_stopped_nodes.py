"""A node that is stopped by a command still has its rows."""

import pytest

from app_framework import Application
from tests.distribution.checks.shop import SHOP

pytestmark = pytest.mark.slow


def test_the_rows_of_a_stopped_node_are_required_until_it_is_deregistered(distribution):
    nodes = first, _, last = distribution.cluster(Application("shop"), nodes=3, properties=SHOP)
    for node in nodes:
        node.client.post("/database/tables/sales/rows", json=[{"region": node.name, "amount": 1}]).raise_for_status()

    def ask():
        return first.client.post("/cubes/world/query", json={"measures": ["total"]}).json()

    distribution.until(lambda: ask().get("rows") == [[3]])
    first.client.post("/api/cluster/stop", json={"node": last.name}).raise_for_status()
    distribution.advance("30s")
    assert [each["node"] for each in ask().get("missing", ())] == [last.name]
    assert ask()["status"] == 503
    first.client.post("/api/cluster/deregister", json={"node": last.name}).raise_for_status()
    distribution.until(lambda: ask().get("rows") == [[2]])
