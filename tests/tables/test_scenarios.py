"""Keyed tables as their users meet them: streams of tuples, even shares, outdated knowledge, and nodes that leave."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from pathlib import Path
from zlib import crc32

import pytest

from app_framework.messaging.errors import RemoteError
from app_framework.tables.record import TableRecord, TableSettings
from app_framework.tables.summary import summary_of
from app_framework.testing.virtual_time import run_virtually
from tests.tables.hive import Hive, do, hive, value

pytestmark = pytest.mark.slow


async def ask(nodes: Hive, node: str, stream: str, **fields: object) -> object:
    """Send a tuple to a stream as a message from a node."""
    reply = await nodes.messengers[node].request(f"tables.entries.{stream}", json.dumps(fields).encode(), timeout_s=10)
    return json.loads(reply.data)


def test_tuples_on_messenger_subjects_update_read_and_delete(tmp_path: Path) -> None:
    """The response names the node that took the tuple, for keys of either node."""

    async def main() -> None:
        async with hive(tmp_path, "ab") as nodes:
            await do(nodes.nodes["a"], "put", "first", value=0)
            await nodes.until(nodes.is_stable)
            for name in ("ibm", "aapl", "msft"):
                for price in (1, 2):
                    await ask(nodes, "a", "UpdateStream", name=name, value=price)
                    answer = await ask(nodes, "b", "ReadStream", name=name)
                    assert isinstance(answer, dict)
                    assert (answer["name"], answer["value"]) == (name, price)
                    assert answer["sourcenode"] in ("a", "b")
                await ask(nodes, "b", "DeleteStream", name=name)
                gone = await ask(nodes, "a", "DeleteStream", name=name)
                assert isinstance(gone, dict)
                assert (gone["name"], gone["value"]) == (None, None)
            for wrong in ({"name": "x"}, {"name": "", "value": 1}, {"name": "x", "value": 1, "more": 2}):
                with pytest.raises(RemoteError, match=r"UpdateStream|name is a text"):
                    await ask(nodes, "a", "UpdateStream", **wrong)
            for node in nodes.nodes.values():
                assert (await node.send("entries", "ReadStream", {"name": "x"}))["sourcenode"] == node.node

    run_virtually(main)


def test_each_node_lists_its_own_entries_and_the_cluster_all(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab") as nodes:
            a, b = nodes.nodes.values()
            for number in range(10):
                await do(a, "put", f"t{number}", value=number)
            await nodes.until(nodes.is_stable)
            local = [{key for key, _ in (await node.keys("entries", everywhere=False))[0]} for node in (a, b)]
            assert (local[0] | local[1], local[0] & local[1]) == ({f"t{number}" for number in range(10)}, set())
            for node in (a, b):
                assert len((await node.keys("entries", everywhere=True))[0]) == 10
            record = a.records["entries"]
            for key in local[0]:
                assert record.partitions[record.partition_of(key)].owner[0] == "a"

    run_virtually(main)


def test_a_list_of_the_cluster_is_complete_or_names_what_is_missing_while_owners_change(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, partitions=16) as nodes:
            a, b, c = nodes.nodes.values()
            keys = {f"k{number:02}" for number in range(60)}
            for key in keys:
                await do(a, "put", key, value=1)
            first = a.records["entries"]
            await nodes.until(nodes.is_stable)
            newest, b.records["entries"] = b.records["entries"], first  # b has not heard yet of what it owns
            assert {key for key, _ in (await a.keys("entries", everywhere=True))[0]} == keys
            b.records["entries"] = newest
            await nodes.stop("b")
            seen = set()
            for number in range(50):
                listed, missing = await (a, c)[number % 2].keys("entries", everywhere=True)
                assert {key for key, _ in listed} == keys or missing
                seen.add(bool(missing))
                await asyncio.sleep(0.2)
            assert (seen, missing) == ({True, False}, [])

    run_virtually(main)


def test_a_million_entries_are_spread_evenly_over_three_nodes() -> None:
    record = TableRecord.founded("entries", "t", ("a", "f"), TableSettings(), ["a", "b", "c"])
    owners = [each.nodes[0] for each in record.partitions]
    shares = Counter(owners[crc32(b"user/%d" % number) % 64] for number in range(1_000_000))
    assert all(abs(share / (1_000_000 / 3) - 1) < 0.1 for share in shares.values()), shares


def test_a_node_that_dies_while_it_waits_for_a_response_leaves_nothing_behind(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", copies=1, partitions=2) as nodes:
            a, b = nodes.nodes.values()
            await do(a, "put", "k", value=1)
            await nodes.until(nodes.is_stable)
            record = a.records["entries"]
            key = next(f"k{n}" for n in range(99) if record.partitions[record.partition_of(f"k{n}")].owner[0] == "a")
            reading = [asyncio.create_task(value(b, key)) for _ in range(20)]
            await asyncio.sleep(0)
            await nodes.stop("b")
            await asyncio.gather(*reading, return_exceptions=True)
            await do(a, "add", key, value=1)
            assert (await value(a, key), len(a.owned._replicas["entries"]._waiting)) == (1, 0)

    run_virtually(main)


def test_a_node_with_outdated_knowledge_finds_the_owner(tmp_path: Path) -> None:
    """The former owner refuses, and the newer record is followed."""

    async def main() -> None:
        async with hive(tmp_path, "abc") as nodes:
            a, b, c = nodes.nodes.values()
            await do(a, "put", "k", value=1)
            outdated = b.records["entries"] if "entries" in b.records else a.records["entries"]
            await nodes.until(nodes.is_stable)
            b.records["entries"] = outdated  # every partition is on a, as far as b knows
            for number in range(20):
                await do(b, "put", f"k{number}", value=number)
                assert await value(c, f"k{number}") == number

    run_virtually(main)


def test_settings_of_a_joiner_do_not_change_an_existing_table(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", copies=2, partitions=8) as nodes:
            await do(nodes.nodes["a"], "put", "k", value=1)
            nodes.settings = TableSettings(copies=1, partitions=4, storage="memory")
            joiner = await nodes.start("c")
            assert await value(joiner, "k") == 1
            assert (joiner.records["entries"].settings.copies, len(joiner.records["entries"].partitions)) == (2, 8)

    run_virtually(main)


def test_the_summary_has_every_partition_once_with_its_copies(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "abc") as nodes:
            a, _, c = nodes.nodes.values()
            for number in range(30):
                await do(a, "put", f"k{number}", value="x" * 100)
            assert (await summary_of(a, "entries"))["state"] == "unstable"
            await nodes.until(nodes.is_stable)
            await asyncio.sleep(20)
            found = await summary_of(c, "entries")
            assert (found["state"], found["moving"]) == ("stable", 0)
            assert [each["partition"] for each in found["partitions"]] == list(range(12))
            assert all(each["owner"] == each["copies"][0] and len(each["copies"]) == 2 for each in found["partitions"])
            assert sum(node["owned"] for node in found["nodes"].values()) == 12
            assert sum(node["entries"] for node in found["nodes"].values()) == 60
            assert all(node["bytes"] > 10_000 for node in found["nodes"].values())

    run_virtually(main)
