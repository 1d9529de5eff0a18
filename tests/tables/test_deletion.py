"""Deletion of keyed tables: no node brings a deleted table back, and a new one of the same name is empty."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.tables.errors import DeclaredTableError, UnknownTableError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.record import TableSettings
from app_framework.testing.virtual_time import LoopClock
from tests.tables.hive import Hive, hive, simulate

pytestmark = pytest.mark.slow

KINDS: list[dict[str, Any]] = [{"partitions": 8}, {"on_split": "available"}, {"policy": "consensus", "partitions": 2}]
kinds = pytest.mark.parametrize("kind", KINDS, ids=["owned", "available", "consensus"])


async def put(tables: KeyedTables, key: str, value: object) -> None:
    await tables.execute("prices", [{"do": "put", "key": key, "value": value}])


async def create(nodes: Hive, kind: dict[str, Any], node: str = "a") -> None:
    """Create the table `prices`, and wait until every node can use it."""
    await nodes.nodes[node].create("prices", TableSettings(**kind))
    await nodes.until(lambda: all("prices" in each.records for each in nodes.nodes.values()))
    if kind.get("on_split") == "available":
        database = "table-prices"
        members = [member.node for member in nodes.databases[node].record(database).members]
        await nodes.until(lambda: all(database in nodes.databases[each] for each in members))


def files(nodes: Hive) -> list[str]:
    """Return the files of all nodes that belong to a table `prices`."""
    return sorted(str(each.relative_to(nodes.folder)) for each in nodes.folder.glob("**/*prices*"))


@kinds
def test_a_deleted_table_is_gone_everywhere_and_a_new_one_is_empty(tmp_path: Path, kind: dict[str, Any]) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            a, b, c = nodes.nodes.values()
            await create(nodes, kind)
            for number in range(20):
                await put(b, f"k{number}", number)
            await c.delete("prices")
            with pytest.raises(UnknownTableError):
                await c.get("prices", "k1")
            await nodes.until(lambda: not any("prices" in each.records for each in nodes.nodes.values()))
            with pytest.raises(UnknownTableError):
                await a.delete("prices")
            await create(nodes, kind, "b")
            assert await a.keys("prices", everywhere=True) == ([], [])
            await put(a, "k1", "new")
            assert [await each.get("prices", "k1") for each in (a, b, c)] == ["new"] * 3
            await a.delete("prices")
            await nodes.until(lambda: not files(nodes))
            await asyncio.sleep(60)
            assert not await nodes.store.entries("documents"), "the last node removes the record"

    simulate(main)


@kinds
@pytest.mark.parametrize("is_used_again", [False, True])
def test_a_node_that_was_away_does_not_bring_a_deleted_table_back(
    tmp_path: Path, kind: dict[str, Any], is_used_again: bool
) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            a, b = nodes.nodes["a"], nodes.nodes["b"]
            await create(nodes, kind)
            for number in range(20):
                await put(b, f"k{number}", number)
            await nodes.stop("c")
            await a.delete("prices")
            await asyncio.sleep(60)
            assert await nodes.store.get("documents.tables.prices"), "c has not seen it"
            if is_used_again:
                await create(nodes, kind)
                await put(a, "k1", "new")
            c = await nodes.start("c")
            if is_used_again:
                await nodes.until(lambda: c.records["prices"].id == a.records["prices"].id)
                assert await c.get("prices", "k1") == "new"
                assert [key for key, _ in (await c.keys("prices", everywhere=True))[0]] == ["k1"]
                await c.delete("prices")
            await nodes.until(lambda: not files(nodes))
            await asyncio.sleep(60)
            for each in nodes.nodes.values():
                assert not each.records
            assert not await nodes.store.entries("documents")

    simulate(main)


def test_a_table_of_another_cluster_takes_a_name_that_was_deleted(tmp_path: Path) -> None:
    """The node that brings it has not seen the deletion, and its own table has nothing to do with that."""

    async def main() -> None:
        (tmp_path / "b").mkdir()
        store = LocalConsensusStore(tmp_path / "b" / "decisions.db")
        alone = KeyedTables("b", tmp_path / "b", lambda: store, clock=LoopClock())
        await alone.create("prices", TableSettings(copies=1))
        await put(alone, "k", "mine")
        await alone.create("former")
        await alone.delete("former")
        await alone.close()
        async with hive(tmp_path, "a") as nodes:
            nodes.members.append("b")
            a = nodes.nodes["a"]
            await a.create("prices")
            await a.delete("prices")
            await nodes.start("b")
            await nodes.until(lambda: "prices" in a.records)
            assert await a.get("prices", "k") == "mine"
            assert [*a.records] == ["prices"]

    simulate(main)


def test_a_declared_table_is_not_deleted(tmp_path: Path) -> None:
    async def main() -> None:
        store = LocalConsensusStore(None)
        tables = KeyedTables("a", tmp_path, lambda: store, clock=LoopClock(), declared={"prices": "application.yml:7"})
        await tables.create("prices")
        with pytest.raises(DeclaredTableError, match=r"because application\.yml:7 declares it"):
            await tables.delete("prices")
        await put(tables, "k", 1)
        await tables.close()

    simulate(main)
