"""A list of keys is complete however long its scan takes, and names only nodes that are really missing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from app_framework.tables.errors import ListTimeoutError
from app_framework.tables.forwarding import SCAN_S
from tests.tables.hive import Hive, do, hive, simulate

KEYS = [f"key{number}" for number in range(8)]


async def fill(nodes: Hive) -> None:
    for key in KEYS:
        await do(nodes.nodes["a"], "put", key, value=1, tags=["flagged"])
    await nodes.until(nodes.is_stable)
    await asyncio.sleep(5)


def delay_scans(monkeypatch: pytest.MonkeyPatch, *, scan_s: float = 0, first_wait_s: float = 0) -> None:
    """Let scans take virtual time, and let the first one wait for its thread."""
    to_thread = asyncio.to_thread
    waits_s = [first_wait_s]

    async def run_slowly(function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        is_scan = getattr(getattr(function, "func", function), "__name__", "").endswith("scan")
        if is_scan and waits_s:
            await asyncio.sleep(waits_s.pop())
        result = await to_thread(function, *arguments, **options)
        if is_scan:
            await asyncio.sleep(scan_s)
        return result

    monkeypatch.setattr(asyncio, "to_thread", run_slowly)


@pytest.mark.parametrize(
    "delays", [{"scan_s": 1.5}, {"scan_s": 12}, {"first_wait_s": 3}], ids=["lease", "request", "thread"]
)
def test_a_slow_scan_is_complete(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, delays: dict[str, float]) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", partitions=2) as nodes:
            await fill(nodes)
            delay_scans(monkeypatch, **delays)
            listed, missing = await nodes.nodes["a"].keys("entries", tag="flagged", everywhere=True)
            assert ([key for key, _ in listed], missing) == (KEYS, [])

    simulate(main)


@pytest.mark.slow
def test_a_list_waits_neither_for_a_lost_node_nor_for_ever(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", partitions=2, copies=1) as nodes:
            await fill(nodes)
            delay_scans(monkeypatch, scan_s=SCAN_S + 1)
            with pytest.raises(ListTimeoutError, match="node 'b' has not listed"):
                await nodes.nodes["a"].keys("entries", everywhere=True)

            monkeypatch.undo()
            nodes.network.split(["b"], silent=True)
            async with asyncio.timeout(10):
                _, missing = await nodes.nodes["a"].keys("entries", everywhere=True)
            assert missing == ["b"]

    simulate(main)


def test_a_prefix_finds_keys_that_continue_with_any_character(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", partitions=2) as nodes:
            keys = ["ä", "ä~", "äö", "ä\U0010ffff1"]
            for key in [*keys, "a", "å"]:
                await do(nodes.nodes["a"], "put", key, value=1)
            listed, _ = await nodes.nodes["a"].keys("entries", prefix="ä", everywhere=True)
            assert [key for key, _ in listed] == keys

    simulate(main)
