"""Nodes that cannot have databases, because of their release or their starters, get none."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.storage.errors import DatabaseChangeError
from app_framework.testing.virtual_time import run_virtually
from tests.tables.hive import do, hive, value

pytestmark = pytest.mark.slow


def test_databases_are_placed_on_nodes_that_can_have_them(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            nodes.outdated = {"b", "c"}
            databases = nodes.databases["a"]
            placed = [(await databases.create(f"D{number}")).members[0].node for number in range(3)]
            assert placed == ["a", "a", "a"]
            with pytest.raises(DatabaseChangeError, match="Nodes 'b' and 'c' cannot have databases"):
                await databases.create("Two", replication_factor=2)
            with pytest.raises(DatabaseChangeError, match="Node 'b' cannot have databases: install"):
                await databases.create("There", nodes=["b"])
            with pytest.raises(DatabaseChangeError, match="Node 'c' cannot have databases: install"):
                await databases.add_node("D0", "c")
            nodes.outdated = set()
            assert (await databases.add_node("D0", "c")).member("c") is not None

    run_virtually(main)


def test_partitions_of_keyed_tables_are_placed_on_nodes_that_can_have_them(tmp_path: Path) -> None:
    """When the last node has the starter, it gets its share."""

    async def main() -> None:
        async with hive(tmp_path) as nodes:
            nodes.outdated = {"b"}
            await do(nodes.nodes["a"], "put", "key", value=1)
            assert {node for each in nodes.partitions() for node in each.nodes} == {"a", "c"}
            nodes.outdated = set()
            await nodes.until(lambda: {node for each in nodes.partitions() for node in each.nodes} == {"a", "b", "c"})
            await nodes.until(nodes.is_stable)
            assert await value(nodes.nodes["b"], "key") == 1

    run_virtually(main)
