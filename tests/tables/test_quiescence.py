"""Partitions without requests are quiescent: they cost nothing, and still respond and notice failures as others do."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.tables.hive import Hive, hive, simulate

pytestmark = pytest.mark.slow


async def fill_and_rest(nodes: Hive) -> list[str]:
    keys = [f"key{number}" for number in range(40)]
    for key in keys:
        await nodes.nodes["a"].execute("entries", [{"do": "put", "key": key, "value": 1}])
    await nodes.until(nodes.is_stable)
    await asyncio.sleep(20)
    return keys


def messages_since(nodes: Hive, time_s: float) -> int:
    return sum(each.time_s > time_s and each.subject.endswith(".partitions") for each in nodes.network.transcript)


def test_idle_partitions_send_nothing_and_respond_without_a_delay(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            keys, loop, b = await fill_and_rest(nodes), asyncio.get_running_loop(), nodes.nodes["b"]
            began_s = loop.time()
            await asyncio.sleep(60)
            assert messages_since(nodes, began_s) == 0

            began_s = loop.time()
            assert await b.get("entries", keys[0]) == 1
            await b.execute("entries", [{"do": "put", "key": keys[1], "value": 2}])
            listed, missing = await b.keys("entries", everywhere=True)
            assert (len(listed), missing, loop.time()) == (len(keys), [], began_s)

    simulate(main)


def test_a_dead_node_is_replaced_without_any_request(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            await fill_and_rest(nodes)
            nodes.network.split(["c"], silent=True)
            await nodes.until(lambda: all("c" not in dict(each.active) for each in nodes.partitions()), seconds=4)

    simulate(main)


def test_a_lost_page_wakes_the_follower_before_it_counts_as_dead(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            keys, a = await fill_and_rest(nodes), nodes.nodes["a"]
            before, record = nodes.partitions(), a.record("entries")
            key = next(each for each in keys if before[record.partition_of(each)].owner[0] == "a")
            nodes.network.split(["a"], silent=True)
            asyncio.get_running_loop().call_later(0.1, nodes.network.heal)
            await asyncio.wait_for(a.execute("entries", [{"do": "put", "key": key, "value": 2}]), 1.5)
            assert nodes.partitions() == before

    simulate(main)
