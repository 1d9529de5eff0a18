"""A stopped node that has stored documents and entries."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import pytest

from app_framework import Application
from app_framework.testing import DistributionTestHelper
from app_framework.testing.clusters.node import ApplicationNode

STEMS = ("/tables/prices/entries", "/databases/Shop/docs")


class Shop:
    """Three nodes that may have the table `prices` and the database `Shop`."""

    def __init__(self, distribution: DistributionTestHelper) -> None:
        self.distribution = distribution
        details = {"management.endpoint.health.show-details": "always"}
        self.nodes = distribution.cluster(Application("shop"), properties=details)
        self.client = self.nodes[0].client

    def create(self, key: str) -> None:
        members = [each.name for each in self.nodes if each.alive]
        self.client.post("/tables", json={"name": "prices", "partitions": 2, "copies": 3}).raise_for_status()
        self.client.post("/databases", json={"name": "Shop", "members": members}).raise_for_status()
        self.distribution.advance(6)
        self.write(key)

    def write(self, key: str) -> None:
        for stem in STEMS:
            self.client.put(f"{stem}/{key}", json={"value": key}).raise_for_status()
        self.distribution.advance(1)

    def delete(self, stems: Sequence[str] = STEMS) -> None:
        for stem in stems:
            _, kind, name, _ = stem.split("/")
            self.client.delete(f"/{kind}/{name}?confirm={name}").raise_for_status()

    def start(self, *nodes: ApplicationNode) -> None:
        self.distribution.start(*nodes)
        self.distribution.advance(25)

    def replace(self, node: ApplicationNode) -> None:
        """Do what a node asks for that has another history than the majority."""
        assert "af cluster replace" in node.client.get("/actuator/health/cluster").text
        self.distribution.replace(node)
        self.distribution.advance(25)


@pytest.fixture
def shop() -> Iterator[Shop]:
    with DistributionTestHelper(seed=1) as distribution:
        yield Shop(distribution)
