"""Copies of tables with large entries: pages of bounded size, on slow links, too."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

from app_framework.tables import copy_window, partition
from app_framework.tables.owned_tables import OwnedTables
from app_framework.tables.partition import PartitionReplica
from tests.tables.hive import do, hive, simulate, value

ENTRY, PAGE, WINDOW = 10_000, 20_000, 60_000


@pytest.mark.slow
@pytest.mark.parametrize("delay_s", [0, 2])
def test_a_new_node_copies_large_entries_once_in_bounded_messages(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, delay_s: int
) -> None:
    monkeypatch.setattr(partition, "PAGE_BYTES_MAX", PAGE)
    monkeypatch.setattr(copy_window, "WINDOW_BYTES", WINDOW)
    monkeypatch.setattr(copy_window, "LARGE_BYTES", ENTRY)
    sizes, send = list[int](), OwnedTables._send

    async def send_slowly(self: OwnedTables, table: str, node: str, messages: Any) -> None:
        if (size := len(json.dumps(messages))) > ENTRY:
            sizes.append(size)
            await asyncio.sleep(delay_s)
        await send(self, table, node, messages)

    async def main() -> None:
        entries = {f"k{number}": str(number).ljust(ENTRY) for number in range(80)}
        async with hive(tmp_path, "a", copies=2, partitions=8) as nodes:
            for key, text in entries.items():
                await do(nodes.nodes["a"], "put", key, value=text)
            monkeypatch.setattr(OwnedTables, "_send", send_slowly)
            b = await nodes.start("b")
            await nodes.until(lambda: all(len(each.active) == 2 for each in nodes.partitions()), 60)
            await nodes.until(nodes.is_stable)
            assert {key: await value(b, key) for key in entries} == entries
        assert max(sizes) < WINDOW + PAGE + ENTRY
        assert sum(sizes) < 1.1 * len(entries) * ENTRY

    simulate(main)


def test_a_feed_pauses_while_its_reads_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    refusals, read = list[float](), PartitionReplica.read_changes

    def refuse_at_first(self: PartitionReplica, request: int, after: Any, now_s: float) -> Any:
        if len(refusals) == 10:
            return read(self, request, after, now_s)
        refusals.append(now_s)
        return [partition.ClientReply(request, "refused")]

    async def main() -> None:
        async with hive(tmp_path, "a", copies=1, partitions=1) as nodes:
            await do(nodes.nodes["a"], "put", "k", value=1)
            monkeypatch.setattr(PartitionReplica, "read_changes", refuse_at_first)
            assert [row.key async for each in nodes.nodes["a"].read_all("entries", {}) for row in each[0].rows] == ["k"]
        assert refusals[-1] - refusals[0] > 0.4

    simulate(main)
