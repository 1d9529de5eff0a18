"""Keyed tables with `on-split: available`: both sides of a split accept changes. Conflicts are listed afterwards."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from app_framework.cluster.errors import NoQuorumError
from app_framework.tables.errors import NoConflictsError, PartitionUnavailableError, TableSettingsError
from app_framework.tables.partition import LEASE_S
from app_framework.tables.record import TableSettings
from app_framework.tables.summary import summary_of
from app_framework.testing.virtual_time import run_virtually
from tests.tables.hive import Hive, do, hive, value

AVAILABLE = {"on_split": "available", "storage": "disk"}


async def has_healed(nodes: Hive, conflicts: int) -> None:
    """Wait until every node sees the same number of conflicts."""
    for node in nodes.nodes.values():
        async with asyncio.timeout(60):
            while len(await node.conflicts("entries")) != conflicts:  # noqa: ASYNC110 - no event reports them
                await asyncio.sleep(0.2)


def test_both_sides_of_a_split_accept_a_change_and_one_node_wins_afterwards(tmp_path: Path) -> None:
    """The values that lose are reported and retained."""

    async def main() -> None:
        async with hive(tmp_path, "ab", **AVAILABLE) as nodes:
            a, b = nodes.nodes.values()
            await do(a, "put", "price", value=1)
            await do(a, "put", "other", value=1)
            await nodes.until(lambda: len(a.preferred_nodes("entries", 0)) == 2)
            assert await value(b, "price") == 1
            nodes.network.split("a", "b")
            await do(a, "put", "price", value=10)
            await do(b, "put", "price", value=20)
            await do(b, "add", "other", value=5)
            nodes.network.heal()
            await has_healed(nodes, 1)
            assert (await summary_of(b, "entries"))["state"] == "MULTI_MASTER"
            (conflict,) = await b.conflicts("entries")
            assert (conflict["key"], {each["node"] for each in conflict["versions"]}) == ("price", {"a", "b"})
            assert (await do(a, "get", "price"))["code"] == "CONFLICT"
            assert await value(a, "other") == 6
            report = await b.restore("entries", node="a")
            assert (report["restored"], report["replaced"][0]["lost"]) == (1, [["b", '{"value":20}']])
            await has_healed(nodes, 0)
            assert [await value(a, "price"), await value(b, "price")] == [10, 10]
            assert (await summary_of(a, "entries"))["state"] == "stable"

    run_virtually(main)


def test_a_restore_keeps_a_value_that_was_put_just_before_it(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", **AVAILABLE) as nodes:
            a, b = nodes.nodes.values()
            await do(a, "put", "price", value=1)
            await nodes.until(lambda: len(a.preferred_nodes("entries", 0)) == 2)
            nodes.network.split("a", "b")
            await do(a, "put", "price", value=10)
            await do(b, "put", "price", value=20)
            nodes.network.heal()
            await has_healed(nodes, 1)
            await nodes.until(lambda: all(len(node.preferred_nodes("entries", 0)) == 2 for node in (a, b)))
            first = nodes.nodes[a.preferred_nodes("entries", a.record("entries").partition_of("price"))[0]]
            await asyncio.gather(do(first, "put", "price", value=30), first.restore("entries", node="a"))
            assert [await value(a, "price"), await value(b, "price")] == [30, 30]

    run_virtually(main)


def test_a_key_may_end_with_a_slash(tmp_path: Path) -> None:
    """The id of a document that ends with one gets a number."""

    async def main() -> None:
        async with hive(tmp_path, "a", copies=1, **AVAILABLE) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "folder/", value=1)
            assert await value(a, "folder/") == 1
            await do(a, "remove", "folder/")
            assert await a.keys("entries", everywhere=False) == ([], [])

    run_virtually(main)


@pytest.mark.slow
def test_conflicts_are_merged_by_a_strategy(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", **AVAILABLE) as nodes:
            a, b = nodes.nodes.values()
            await do(a, "put", "cart", value=["milk"])
            await nodes.until(lambda: len(a.preferred_nodes("entries", 0)) == 2)
            assert await value(b, "cart") == ["milk"]
            nodes.network.split("a", "b")
            await do(a, "put", "cart", value=["milk", "tea"])
            await do(b, "put", "cart", value=["milk", "bread"])
            nodes.network.heal()
            await has_healed(nodes, 1)
            await a.restore("entries", strategy={"union": "value"})
            await has_healed(nodes, 0)
            merged = await value(b, "cart")
            assert isinstance(merged, list)
            assert sorted(merged) == ["bread", "milk", "tea"]

    run_virtually(main)


@pytest.mark.slow
def test_a_consistent_table_refuses_on_the_side_without_a_majority_and_recovers(tmp_path: Path) -> None:
    """The minority refuses within five seconds, and nothing is lost."""

    async def main() -> None:
        async with hive(tmp_path, "abc", copies=3, partitions=4) as nodes:
            a, _, c = nodes.nodes.values()
            await do(a, "put", "k", value=1)
            await nodes.until(nodes.is_stable)
            nodes.network.split("ab", "c")
            await asyncio.sleep(LEASE_S)  # until then, it may serve reads of its own partitions
            began = asyncio.get_running_loop().time()
            with pytest.raises((PartitionUnavailableError, NoQuorumError)):
                await do(c, "get", "k")
            assert asyncio.get_running_loop().time() - began <= 5.1
            await do(a, "put", "k", value=2)
            nodes.network.heal()
            await nodes.until(nodes.is_stable)
            assert await value(c, "k") == 2
            with pytest.raises(NoConflictsError, match="on-split: available"):
                await c.conflicts("entries")

    run_virtually(main)


@pytest.mark.parametrize(
    ("settings", "setting"),
    [
        ({"ack": 1}, "ack"),
        ({"ack": 3, "on_split": "available"}, "ack"),
        ({"policy": "consensus", "on_split": "available"}, "policy"),
        ({"storage": "memory", "policy": "consensus"}, "storage"),
        ({"conflicts": "latest"}, "conflicts"),
        ({"columns": {"price": "money"}}, "columns"),
    ],
)
def test_settings_that_do_not_fit_together_are_refused(settings: dict[str, object], setting: str) -> None:
    with pytest.raises(TableSettingsError, match=f"{setting}: "):
        TableSettings(**settings).check()  # type: ignore[arg-type]
