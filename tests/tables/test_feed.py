"""Tables of the analytic database that follow a keyed table, whose partitions are on several nodes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

from app_framework.database import Database, Table
from app_framework.tables import available_table
from app_framework.tables.feed import KeyedTableFeed, KeyedTableSource
from app_framework.tables.partition import FeedPosition
from app_framework.tables.record import TableSettings
from app_framework.testing.virtual_time import run_virtually
from tests.tables.hive import Hive, do, hive

pytestmark = pytest.mark.usefixtures("clock_waits_for_queries")

COLUMNS = {"key": "varchar", "gate": "varchar", "value": "bigint"}
PATIENCE_S = 3_000.0


@asynccontextmanager
async def feed(nodes: Hive, database: Database, source: KeyedTableSource) -> AsyncIterator[KeyedTableFeed]:
    following = KeyedTableFeed("events", source, next(iter(nodes.nodes.values())), database)
    await following.start()
    try:
        yield following
    finally:
        await following.stop()


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(PATIENCE_S):
        while not condition():  # noqa: ASYNC110 - the feed has no event for every commit
            await asyncio.sleep(0.01)


def has(database: Database, sql: str, rows: list[tuple[int, ...]]) -> bool:
    return database.query(sql) == rows


def opened(folder: Path, path: Path | str = ":memory:") -> Database:
    return Database.open(path, tables=[Table("events", columns=COLUMNS)], rejects=folder / "rejects")


def test_a_table_follows_the_entries_of_all_nodes(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, partitions=8) as nodes:
            a, b, _ = nodes.nodes.values()
            for number in range(30):
                put = {"do": "put", "key": f"k{number}", "value": number}
                await a.execute("entries", [put], request_id=f"r{number}")  # what is retained of a request is no entry
            await nodes.until(nodes.is_stable)
            with opened(tmp_path) as database:
                async with feed(nodes, database, KeyedTableSource("entries")) as following:
                    await following.wait(PATIENCE_S)
                    assert database.query("SELECT count(*), sum(value) FROM events") == [(30, 435)]
                    assert following.state.rejected == 0
                    await do(b, "add", "k1", value=100)
                    await do(b, "remove", "k2")
                    await do(b, "put", "B22", value={"gate": "B22", "value": 7})
                    await until(lambda: database.query("SELECT sum(value) FROM events") == [(540,)])
                    assert database.query("SELECT * FROM events WHERE gate IS NOT NULL") == [("B22", "B22", 7)]

    run_virtually(main)


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{}, {"on_split": "available"}, {"policy": "consensus"}])
def test_a_table_follows_a_new_table_with_the_name_of_a_deleted_one(tmp_path: Path, settings: dict[str, str]) -> None:
    """Its changes have the same numbers as those of the deleted one. Until it is there, the rows stay."""

    async def main() -> None:
        async with hive(tmp_path, "ab") as nodes:
            a, b = nodes.nodes.values()
            source, kind = KeyedTableSource("gates"), TableSettings(partitions=2, **settings)  # type: ignore[arg-type]
            await a.create("gates", kind)
            await a.execute("gates", [{"do": "put", "key": "k", "value": 1}])
            with opened(tmp_path, tmp_path / "analytic.duckdb") as database:
                async with feed(nodes, database, source) as following:
                    await until(lambda: has(database, "SELECT value FROM events", [(1,)]))
                    await b.delete("gates")
                    await until(lambda: "There is no table 'gates'" in following.state.error)
                    assert database.query("SELECT value FROM events") == [(1,)]
                    for value in (2, 3):
                        await a.create("gates", kind)
                        await a.execute("gates", [{"do": "put", "key": "k", "value": value}])
                        await until(lambda value=value: has(database, "SELECT value FROM events", [(value,)]))
                        await a.delete("gates")
                await a.create("gates", kind)
                await a.execute("gates", [{"do": "put", "key": "k", "value": 4}])
                async with feed(nodes, database, source):
                    await until(lambda: has(database, "SELECT value FROM events", [(4,)]))

    run_virtually(main)


@pytest.mark.slow
def test_a_feed_goes_on_where_it_stopped(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", partitions=4) as nodes:
            a = nodes.nodes["a"]
            for number in range(30):
                await do(a, "put", f"k{number}", value=1)
            with opened(tmp_path, tmp_path / "rows.db") as database:
                async with feed(nodes, database, KeyedTableSource("entries")) as following:
                    await following.wait(PATIENCE_S)
            await do(a, "put", "k7", value=2)
            await do(a, "remove", "k8")
            with opened(tmp_path, tmp_path / "rows.db") as database:
                async with feed(nodes, database, KeyedTableSource("entries", where="value < 100")) as following:
                    await until(lambda: database.query("SELECT count(*), sum(value) FROM events") == [(29, 30)])
                    await until(lambda: following.state.taken == 2)

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"policy": "consensus"}, {"on_split": "available"}])
def test_tables_without_owners_are_followed_too(tmp_path: Path, settings: dict[str, str]) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", partitions=4, storage="disk", **settings) as nodes:
            a = nodes.nodes["a"]
            for number in range(10):
                await do(a, "put", f"k{number}", value=1)
            for start in range(2):
                with opened(tmp_path, tmp_path / "rows.db") as database:
                    async with feed(nodes, database, KeyedTableSource("entries")) as following:
                        await following.wait(PATIENCE_S)
                        before, after = [(10 - start,)], [(9 - start, 13)]
                        await until(partial(has, database, "SELECT count(*) FROM events", before))
                        await do(a, "put", "k0", value=5 + start)
                        await do(a, "remove", f"k{start + 1}")
                        await until(partial(has, database, "SELECT count(*), sum(value) FROM events", after))

    asyncio.run(main())


@pytest.mark.slow
def test_a_table_in_the_consensus_store_is_copied_again_only_if_it_has_changed(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", partitions=4, storage="disk", policy="consensus") as nodes:
            a, positions = nodes.nodes["a"], dict[int, FeedPosition]()
            for number in range(10):
                await do(a, "put", f"k{number}", value=1)
            async with aclosing(a.changes("entries", positions)) as changes:
                while len(positions) < 4:
                    positions.update((number, each.position) for number, each in (await anext(changes)).items())
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(60), aclosing(a.changes("entries", positions)) as changes:
                    await anext(changes)
            await do(a, "remove", "k1")
            async with aclosing(a.changes("entries", positions)) as changes:
                assert (await anext(changes))[0].begins_again

    run_virtually(main)


@pytest.mark.slow
def test_a_feed_of_an_available_table_gets_what_it_has_missed(tmp_path: Path) -> None:
    """Also if the first copy was interrupted between two of its commits."""

    async def main() -> None:
        async with hive(tmp_path, "a", partitions=4, storage="disk", on_split="available") as nodes:
            a, path, total = nodes.nodes["a"], tmp_path / "rows.db", "SELECT count(*), sum(value) FROM events"
            for number in range(10):
                await do(a, "put", f"k{number}", value=1)
            with opened(tmp_path, path) as database:
                async with feed(nodes, database, KeyedTableSource("entries")) as following:
                    await until(lambda: following.state.taken)
            await do(a, "put", "k1", value=2)
            with opened(tmp_path, path) as database:
                async with feed(nodes, database, KeyedTableSource("entries")) as following:
                    await until(lambda: has(database, total, [(10, 11)]))
            await do(a, "put", "k2", value=2)
            await do(a, "remove", "k3")
            with opened(tmp_path, path) as database:
                async with feed(nodes, database, KeyedTableSource("entries")) as following:
                    await until(lambda: has(database, total, [(9, 11)]))
                    await until(lambda: following.state.taken == 2)

    with mock.patch.object(available_table, "CHANGES_AT_ONCE", 3):
        asyncio.run(main())
