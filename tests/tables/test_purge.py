"""Purges: all entries of a keyed table are removed, on every copy, or the caller is notified that they may not be."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from app_framework.database import Database, Table
from app_framework.tables.errors import PurgeNotAllowedError, UnfinishedPurgeError, UnstableTableError
from app_framework.tables.feed import KeyedTableFeed, KeyedTableSource
from app_framework.tables.operations import PURGED_AT_ONCE
from app_framework.testing.virtual_time import run_virtually, until
from tests.tables.hive import do, hive, value

pytestmark = pytest.mark.usefixtures("clock_waits_for_queries")

PURGEABLE = ["entries"]
POLICIES = [
    {},
    {"storage": "disk"},
    {"storage": "disk", "policy": "consensus"},
    {"storage": "disk", "on_split": "available"},
]


@pytest.mark.slow
@pytest.mark.parametrize("settings", POLICIES)
def test_a_purge_removes_all_entries_and_later_ones_stay(tmp_path: Path, settings: dict[str, Any]) -> None:
    async def main() -> None:
        async with hive(tmp_path, "abc", partitions=4, purgeable=PURGEABLE, **settings) as nodes:
            a, b, c = nodes.nodes.values()
            for number in range(20):
                await do(a, "put", f"k{number}", value=number)
            await nodes.until(nodes.is_stable)
            await asyncio.sleep(2)  # every node has heard of the others
            assert await b.purge("entries") == 20
            for node in (a, b, c):
                assert await node.keys("entries", everywhere=True) == ([], [])
            assert await value(c, "k7") is None
            assert (await do(c, "insert", "k7", value=1))["entry"]["value"] == 1
            assert await c.purge("entries") == 1  # with on-split: available, it has no copy

    run_virtually(main)


def test_a_purge_needs_the_permission_of_the_configuration(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", partitions=4) as nodes:
            await do(nodes.nodes["a"], "put", "k", value=1)
            with pytest.raises(PurgeNotAllowedError, match=r"write `purge: true` below `tables.entries`"):
                await nodes.nodes["a"].purge("entries")
            assert await value(nodes.nodes["a"], "k") == 1

    run_virtually(main)


@pytest.mark.slow
def test_a_purge_fails_while_a_node_is_away_and_removes_nothing(tmp_path: Path) -> None:
    """It is not a success on some nodes."""

    async def main() -> None:
        async with hive(tmp_path, "abc", partitions=8, purgeable=PURGEABLE) as nodes:
            a = nodes.nodes["a"]
            for number in range(20):
                await do(a, "put", f"k{number}", value=number)
            await nodes.until(nodes.is_stable)
            await nodes.stop("c")
            await asyncio.sleep(3)
            with pytest.raises(UnstableTableError):
                await a.purge("entries")
            assert [await value(a, f"k{number}") for number in range(20)] == [*range(20)]

    run_virtually(main)


@pytest.mark.slow
def test_a_purge_is_finished_by_another_one_after_a_node_has_died_in_the_middle(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "abc", partitions=8, copies=1, purgeable=PURGEABLE) as nodes:
            a = nodes.nodes["a"]
            for number in range(40):
                await do(a, "put", f"k{number}", value=number)
            await nodes.until(nodes.is_stable)
            nodes.network.split("ab", "c", silent=True)
            with pytest.raises(UnfinishedPurgeError, match="purge it again"):
                await a.purge("entries")
            nodes.network.heal()
            await asyncio.sleep(5)
            assert 0 < await a.purge("entries") < 40
            assert await a.keys("entries", everywhere=True) == ([], [])

    run_virtually(main)


@pytest.mark.slow
def test_cubes_see_a_purge_and_a_request_that_is_retried_is_still_done_once(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", partitions=1, purgeable=PURGEABLE) as nodes:
            a, columns = nodes.nodes["a"], {"key": "varchar", "value": "varchar"}
            count = 2 * PURGED_AT_ONCE + 1
            first = [{"do": "put", "key": "first", "value": "x"}]
            await a.execute("entries", first, request_id="once")
            for began in range(0, count - 1, 1_000):
                puts = [{"do": "put", "key": f"k{n}", "value": "x"} for n in range(began, began + 1_000)]
                await a.execute("entries", puts)
            with Database.open(":memory:", tables=[Table("t", columns=columns)], rejects=tmp_path / "r") as database:
                feed = KeyedTableFeed("t", KeyedTableSource("entries"), a, database)
                await feed.start()
                try:
                    await feed.wait(30)
                    assert database.query("SELECT count(*) FROM t") == [(count,)]
                    assert await a.purge("entries") == count
                    await until(lambda: database.query("SELECT count(*) FROM t") == [(0,)])
                finally:
                    await feed.stop()
            await a.execute("entries", first, request_id="once")
            assert await value(a, "first") is None

    asyncio.run(main())
