"""Nodes whose whole data folder returns to an earlier state, as after a snapshot of a disk or a virtual machine."""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from app_framework.cluster.membership.lost_decisions import bring_back, note_start
from app_framework.cluster.membership.node_info import is_fresh
from app_framework.cluster.state.registry import KEY, Member, Registry
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.change_stream import check_position, position_of
from app_framework.documents.errors import ForgottenChangesError, OutdatedReplicaError
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.subscriptions import Subscriptions
from app_framework.storage import folder_age
from app_framework.tables import partition
from app_framework.tables.errors import PartitionUnavailableError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.partition import FeedPosition, PartitionChanges
from app_framework.tables.record import TableSettings
from app_framework.testing.virtual_time import LoopClock, until
from tests.documents.nodes import ADA, Nodes, virtually
from tests.documents.replication.earlier_folders import has, snapshot, stop_all
from tests.examples import sample
from tests.tables.hive import Hive, do, hive, simulate, value

KEYS = [f"k{number}" for number in range(12)]


@virtually
async def test_a_node_without_databases_and_tables_may_join_another_cluster(nodes: Nodes) -> None:
    """The ages of its empty folders are no content of the cluster that it has founded."""
    store = nodes.store
    await store.create(KEY, Registry.founded("Cluster", "1", Member("a", "1", "", "", "voter")).as_bytes())
    async with nodes.node("a"):
        await asyncio.sleep(30)
    assert [entry.key.partition(".")[0] for entry in await store.entries()] == ["folders", KEY]
    assert await is_fresh(store)


async def write(nodes: Hive, text: str) -> None:
    for key in KEYS:
        await do(nodes.nodes[next(iter(nodes.nodes))], "put", key, value=text)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("older", "order"), sample(3, [("a", "abc"), ("bc", "cba"), ("b", "bca"), ("b", "abc"), ("ab", "abc")])
)
def test_entries_survive_although_nodes_get_earlier_folders_back(tmp_path: Path, older: str, order: str) -> None:
    """All nodes are off, and start in any order."""

    async def main() -> None:
        async with hive(tmp_path, "abc", copies=3, partitions=6, storage="disk") as nodes:
            await write(nodes, "old")
            await nodes.until(nodes.is_stable)
            await stop_all(nodes)
            restore = await snapshot(nodes, older)
            for node in "abc":
                await nodes.start(node)
            await nodes.until(nodes.is_stable)
            await write(nodes, "new")
            await stop_all(nodes)
            restore()
            for node in order:
                await nodes.start(node)
            for node in nodes.nodes.values():
                assert [await value(node, key) for key in KEYS] == ["new"] * len(KEYS)
            await nodes.until(nodes.is_stable, 60)

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("older", "order", "pause_s"),
    sample(
        4,
        [
            *[("a", "ab", 0), ("a", "ab", 40), ("ab", "cba", 0), ("abc", "bca", 0)],
            *[("a", "ab", 3), ("a", "ab", 10), ("a", "ba", 0), ("ab", "abc", 40)],
        ],
    ),
)
def test_the_newest_entries_win_although_the_consensus_store_is_older_too(
    tmp_path: Path, older: str, order: str, pause_s: float
) -> None:
    """It is on the disk of the first of two nodes, and on those of a majority of three.

    If all disks return to one moment, the cluster serves what it had then.
    """

    async def main() -> None:
        async with hive(tmp_path, "".join(sorted(order)), copies=len(order), partitions=6, storage="disk") as nodes:
            await write(nodes, "old")
            await nodes.until(nodes.is_stable)
            await stop_all(nodes)
            restore = await snapshot(nodes, older)
            former = await nodes.store.entries()
            for _ in range(2):
                for node in reversed(order):
                    await nodes.start(node)
                await asyncio.sleep(10)
                await nodes.until(nodes.is_stable)
                await write(nodes, "new")
                await stop_all(nodes)
            restore()
            nodes.store = LocalConsensusStore(None)
            for entry in sorted(former, key=lambda entry: entry.revision):
                await nodes.store.create(entry.key, entry.value)
            for node in order:
                await nodes.start(node)
                await asyncio.sleep(pause_s)
            for node in nodes.nodes.values():
                expected = "old" if len(older) == len(order) else "new"
                assert [await value(node, key) for key in KEYS] == [expected] * len(KEYS)
            await nodes.until(nodes.is_stable, 60)
            await write(nodes, "newest")
            assert [await value(nodes.nodes["b"], key) for key in KEYS] == ["newest"] * len(KEYS)

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("pause_s", sample(2, [40, 0, 10]))
def test_both_sides_keep_their_changes_if_the_first_of_two_nodes_has_an_earlier_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pause_s: float
) -> None:
    """It has the consensus store, too, and goes on alone. What both have changed is retained in a file."""
    monkeypatch.setattr(partition, "TOMBSTONE_RETENTION_S", 15.0)

    async def main() -> None:
        path = tmp_path / "a" / "store.db"
        path.parent.mkdir()
        async with hive(tmp_path, "", copies=2, partitions=6, storage="disk") as nodes:

            async def restart() -> None:
                await nodes.store.close()
                nodes.store = LocalConsensusStore(path)
                await note_start(nodes.store, nodes.store.last_revision)
                await nodes.start("a")

            await restart()
            await nodes.start("b")
            await write(nodes, "old")
            await nodes.until(nodes.is_stable)
            await stop_all(nodes)
            restore = await snapshot(nodes, "a")
            await restart()
            await nodes.start("b")
            await nodes.until(nodes.is_stable)
            await write(nodes, "new")
            await do(nodes.nodes["a"], "remove", KEYS[0])
            await asyncio.sleep(30)  # nobody remembers the removal any more
            known = Snapshot(await nodes.store.entries(), nodes.store.last_revision)
            await stop_all(nodes)
            restore()
            await restart()
            await asyncio.sleep(pause_s)
            if is_alone := pause_s > 30:
                for key in KEYS[1:3]:
                    await do(nodes.nodes["a"], "put", key, value="alone")
                await do(nodes.nodes["a"], "put", "x", value="alone")
            await bring_back(nodes.store, known)
            await nodes.start("b")
            await nodes.until(nodes.is_stable, 60)
            expected = [None, *["alone" if is_alone else "new"] * 2, *["new"] * (len(KEYS) - 3)]
            for node in nodes.nodes.values():
                assert [await value(node, key) for key in KEYS] == expected
                assert await value(node, "x") == ("alone" if is_alone else None)
            kept = tmp_path / "conflicts" / "table-entries.jsonl"
            lines = kept.read_text().splitlines() if is_alone else []
            assert {(each["key"], each["entry"]["value"]) for each in map(json.loads, lines)} == (
                {(key, "new") for key in KEYS[1:3]} if is_alone else set()
            )

    simulate(main)


@pytest.mark.slow
def test_writes_of_the_seconds_after_a_snapshot_come_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No folder has grown older since the snapshot, and its node goes on alone before the other one is back."""
    monkeypatch.setattr(folder_age, "GROWS_EVERY_S", 3600.0)

    async def main() -> None:
        async with hive(tmp_path, "", copies=2, partitions=6, storage="disk") as nodes:
            await note_start(nodes.store, 0)
            for node in "ab":
                await nodes.start(node)
            await write(nodes, "old")
            await nodes.until(nodes.is_stable)
            restore, former = await snapshot(nodes, "a"), await nodes.store.entries()
            await write(nodes, "new")
            await nodes.store.create("decided", b"later")
            known = Snapshot(await nodes.store.entries(), nodes.store.last_revision)
            await stop_all(nodes)
            restore()
            nodes.store = LocalConsensusStore(None, first_revision=max(each.revision for each in former) + 1)
            nodes.store.import_entries(former)
            await note_start(nodes.store, max(each.revision for each in former))
            await nodes.start("a")
            await asyncio.sleep(40)
            assert await value(nodes.nodes["a"], KEYS[0]) == "old"
            await bring_back(nodes.store, known, "b")
            await nodes.start("b")
            await nodes.until(nodes.is_stable, 60)
            assert [await value(nodes.nodes["b"], key) for key in KEYS] == ["new"] * len(KEYS)

    simulate(main)


@pytest.mark.slow
def test_a_table_that_the_consensus_store_has_forgotten_gets_its_record_again(tmp_path: Path) -> None:
    """The store is on the disk of the first of two nodes, whose earlier copy is from before the table."""

    async def main() -> None:
        async with hive(tmp_path, "ab", copies=2, partitions=6, storage="disk") as nodes:
            await stop_all(nodes)
            restore = await snapshot(nodes, "a")
            former = await nodes.store.entries()
            for node in "ab":
                await nodes.start(node)
            await write(nodes, "new")
            await nodes.until(nodes.is_stable)
            await stop_all(nodes)
            restore()
            nodes.store = LocalConsensusStore(None)
            for entry in former:
                await nodes.store.create(entry.key, entry.value)
            for node in "ab":
                await nodes.start(node)
            await nodes.until(lambda: "entries" in nodes.nodes["a"].records and nodes.is_stable())
            for node in nodes.nodes.values():
                assert [await value(node, key) for key in KEYS] == ["new"] * len(KEYS)

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("order", ["ab", "ba"])
def test_a_table_goes_on_although_the_store_names_only_a_file_that_is_gone(tmp_path: Path, order: str) -> None:
    """The store gets the record back from a copy that was saved just after the table was created."""

    async def main() -> None:
        async with hive(tmp_path, "ab", copies=2, partitions=6, storage="disk") as nodes:
            await stop_all(nodes)
            restore = await snapshot(nodes, "a")
            await nodes.start("a")
            await write(nodes, "old")
            former, gone = await nodes.store.entries(), nodes.partitions()[0].owner
            await nodes.start("b")
            await nodes.until(nodes.is_stable)
            await write(nodes, "new")
            await stop_all(nodes)
            restore()
            nodes.store = LocalConsensusStore(None)
            for entry in former:
                await nodes.store.create(entry.key, entry.value)
            for node in order:
                await nodes.start(node)
            await nodes.until(lambda: all("entries" in node.records for node in nodes.nodes.values()))
            await nodes.until(lambda: nodes.is_stable() and all(gone not in each.active for each in nodes.partitions()))
            for node in nodes.nodes.values():
                assert [await value(node, key) for key in KEYS] == ["new"] * len(KEYS)

    simulate(main)


@pytest.mark.slow
def test_databases_go_on_although_the_consensus_store_is_older(tmp_path: Path) -> None:
    """The store is on the disk of the first of two nodes. One database is newer than its earlier copy."""

    async def main() -> None:
        async with hive(tmp_path, "ab") as nodes:
            await nodes.databases["a"].create("Early", nodes=["a", "b"])
            await nodes.until(lambda: all("Early" in each for each in nodes.databases.values()))
            await stop_all(nodes)
            restore = await snapshot(nodes, "a")
            former = await nodes.store.entries()
            for node in "ab":
                await nodes.start(node)
            await nodes.databases["a"].create("Late", nodes=["a", "b"])
            for name in ("Early", "Late"):
                await nodes.until(partial(has, nodes, name))
                await nodes.databases["a"][name].write([change_of("users/1", "{}")], replicas=0)
                await nodes.until(partial(has, nodes, name, "users/1"))
            await stop_all(nodes)
            restore()
            nodes.store = LocalConsensusStore(None)
            for entry in sorted(former, key=lambda entry: entry.revision):
                await nodes.store.create(entry.key, entry.value)
            for node in "ab":
                await nodes.start(node)
            for name in ("Early", "Late"):
                await nodes.until(partial(has, nodes, name, "users/1"))
                for writer in "ab":
                    await nodes.databases[writer][name].write([change_of(f"users/{writer}", "{}")], replicas=0)
                    await nodes.until(partial(has, nodes, name, f"users/{writer}"))

    simulate(main)


@pytest.mark.slow
def test_the_only_copy_goes_on_with_new_numbers(tmp_path: Path) -> None:
    """With `copies: 1`, later entries are lost, and nobody takes new ones for those that are known."""

    async def main() -> None:
        async with hive(tmp_path, "ab", copies=1, partitions=2, storage="disk") as nodes:
            await do(nodes.nodes["a"], "put", "x", value="old")
            await nodes.until(nodes.is_stable)
            number = next(number for number, each in enumerate(nodes.partitions()) if each.owner[0] == "b")
            record = nodes.nodes["a"].record("entries")
            keys = [key for key in map(str, range(99)) if record.partition_of(key) == number][:5]
            await do(nodes.nodes["a"], "put", keys[0], value="old")
            await nodes.stop("b")
            restore = await snapshot(nodes, "b")
            await nodes.start("b")
            for key in keys:
                given = (await do(nodes.nodes["a"], "put", key, value="lost"))["version"]
            feed = nodes.nodes["a"].changes("entries", {})
            while number not in (found := await anext(feed)):
                pass
            position = found[number].position
            await feed.aclose()
            await nodes.stop("b")
            restore()
            await nodes.start("b")
            await nodes.until(lambda: nodes.nodes["b"].ends("entries"))
            assert [await value(nodes.nodes["a"], key) for key in keys] == ["old", *[None] * 4]
            assert (await do(nodes.nodes["a"], "put", keys[1], value="new"))["version"] > given
            feed = nodes.nodes["a"].changes("entries", {number: position})
            while number not in (found := await anext(feed)):
                pass
            await feed.aclose()
            assert found[number].begins_again
            assert {row.key for row in found[number].rows} == {*keys[:2]}

    simulate(main)


@pytest.mark.slow
def test_feeds_of_tables_have_every_change_after_all_disks_return_to_one_moment(tmp_path: Path) -> None:
    """Nobody remembers the lost changes but the readers. More changes are made afterwards than were lost."""

    async def main() -> None:
        async with hive(tmp_path, "ab", copies=2, partitions=1, storage="disk") as nodes:
            await do(nodes.nodes["a"], "put", "k0", value="old")
            await nodes.until(nodes.is_stable)
            await stop_all(nodes)
            restore = await snapshot(nodes, "ab")
            former = await nodes.store.entries()
            for node in "ab":
                await nodes.start(node)
            await nodes.until(nodes.is_stable)
            for number in range(1, 4):
                await do(nodes.nodes["a"], "put", f"k{number}", value="lost")
            feed = nodes.nodes["a"].changes("entries", {})
            entry_position = (await anext(feed))[0].position
            await feed.aclose()
            await stop_all(nodes)
            restore()
            nodes.store = LocalConsensusStore(None)
            for entry in sorted(former, key=lambda entry: entry.revision):
                await nodes.store.create(entry.key, entry.value)
            for node in "ab":
                await nodes.start(node)
            await nodes.until(nodes.is_stable)
            new = {f"new-{number}" for number in range(9)}
            for key in sorted(new):
                await do(nodes.nodes["a"], "put", key, value="new")
            feed = nodes.nodes["a"].changes("entries", {0: entry_position})
            assert new <= {row.key for row in (await anext(feed))[0].rows}
            await feed.aclose()

    simulate(main)


@pytest.mark.slow
def test_a_partition_that_came_after_the_snapshot_is_refused_and_not_empty(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", copies=1, partitions=2, storage="disk") as nodes:
            await write(nodes, "old")
            await nodes.start("b")
            await nodes.stop("b")
            restore = await snapshot(nodes, "b")
            await nodes.start("b")
            await nodes.until(lambda: nodes.is_stable() and any(each.owner[0] == "b" for each in nodes.partitions()))
            moved = {number for number, each in enumerate(nodes.partitions()) if each.owner[0] == "b"}
            assert len(moved) == 1
            await nodes.stop("b")
            restore()
            await nodes.start("b")
            a = nodes.nodes["a"]
            for key in KEYS:
                if a.record("entries").partition_of(key) in moved:
                    with pytest.raises(PartitionUnavailableError, match="'b'"):
                        await value(a, key)
                    with pytest.raises(PartitionUnavailableError, match="restore it from a backup"):
                        await value(nodes.nodes["b"], key)
                else:
                    assert await value(a, key) == "old"

    simulate(main)


def test_entries_are_refused_until_the_consensus_store_has_reported_the_age_of_the_folder(tmp_path: Path) -> None:
    """The only copy may have moved to another node since a snapshot."""

    async def main() -> None:
        async with hive(tmp_path, "ab", copies=1, partitions=2, storage="disk") as nodes:
            await write(nodes, "old")
            await nodes.until(nodes.is_stable)
            await nodes.stop("b")
            nodes.network.split(["b"])
            b = await nodes.start("b")
            key = next(
                key
                for key in KEYS
                if b.record("entries").partitions[b.record("entries").partition_of(key)].owner[0] == "b"
            )
            with pytest.raises(PartitionUnavailableError, match="consensus store"):
                await value(b, key)
            nodes.network.heal()
            await nodes.until(lambda: b.ends("entries"))
            assert await value(b, key) == "old"

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("written", [3, 30])
def test_new_documents_reach_those_who_know_lost_ones(tmp_path: Path, written: int) -> None:
    """The only copy of a database becomes a new file, so subscriptions continue, and other readers begin again."""

    async def main() -> None:
        async with hive(tmp_path, "ab") as nodes:
            a, b = nodes.databases["a"], nodes.databases["b"]
            await a.create("Spade", nodes=["b"])
            await nodes.until(lambda: "Spade" in b)
            await b["Spade"].write([change_of("users/0", "{}")], replicas=0)
            await nodes.stop("b")
            restore = await snapshot(nodes, "b")
            await nodes.start("b")
            b = nodes.databases["b"]
            await nodes.until(lambda: "Spade" in b)
            subscriptions = Subscriptions(b)
            await subscriptions.create("Spade", "all", {})
            await b["Spade"].write([change_of(f"users/{number}", "{}") for number in range(1, 20)], replicas=0)
            batch = await subscriptions.next_batch("Spade", "all", "w")
            assert len(batch.documents) == 20
            position = position_of(b["Spade"])
            await nodes.stop("b")
            restore()
            await nodes.start("b")
            b = nodes.databases["b"]
            await nodes.until(lambda: "Spade" in b)
            await b["Spade"].write([change_of(f"users/new-{number}", "{}") for number in range(written)], replicas=0)
            with pytest.raises(ForgottenChangesError):
                await asyncio.to_thread(check_position, b["Spade"], position)
            new = await Subscriptions(b).next_batch("Spade", "all", "w", acknowledge=batch.token)
            assert len(new.documents) == written

    simulate(main)


@virtually
async def test_a_lone_node_refuses_positions_of_a_state_that_is_lost(nodes: Nodes) -> None:
    """Its consensus store returns with the folder, so only readers can tell."""
    async with nodes.alone("a") as a:
        await a.create("Spade")
        await a["Spade"].write([ADA], replicas=0)
    shutil.copytree(nodes.folder / "a", nodes.folder / "snapshot")
    async with nodes.alone("a") as a:
        await until(lambda: "Spade" in a)
        await a["Spade"].write([change_of(f"users/{number}", "{}") for number in range(2, 9)], replicas=0)
        position = position_of(a["Spade"])
        await asyncio.to_thread(check_position, a["Spade"], position)
    shutil.rmtree(nodes.folder / "a")
    shutil.move(nodes.folder / "snapshot", nodes.folder / "a")
    async with nodes.alone("a") as a:
        await until(lambda: "Spade" in a)
        await a["Spade"].write([change_of("users/new", "{}")], replicas=0)
        with pytest.raises(ForgottenChangesError):
            await asyncio.to_thread(check_position, a["Spade"], position)
        with pytest.raises(OutdatedReplicaError):
            async with a.changes("Spade", {a["Spade"].file.log: position[a["Spade"].file.log]}, position):
                pass


def test_a_feed_of_a_lone_node_begins_again_after_changes_that_are_lost(tmp_path: Path) -> None:
    """Also if more changes were made since than were lost."""
    folder = tmp_path / "tables"

    @asynccontextmanager
    async def alone() -> AsyncIterator[KeyedTables]:
        store = LocalConsensusStore(folder / "decisions.db")
        tables = KeyedTables("a", folder, lambda: store, clock=LoopClock(), default=TableSettings(partitions=1))
        await tables.open()
        yield tables
        await tables.close()

    async def follow(tables: KeyedTables, positions: Mapping[int, FeedPosition]) -> PartitionChanges:
        async with aclosing(tables.changes("entries", positions)) as changes:
            return (await anext(changes))[0]

    async def main() -> None:
        folder.mkdir()
        async with alone() as tables:
            await do(tables, "put", "k0", value="old")
            kept = (await follow(tables, {})).position
        shutil.copytree(folder, tmp_path / "snapshot")
        async with alone() as tables:
            await do(tables, "put", "k1", value="lost")
            found = await follow(tables, {0: kept})
            assert (found.begins_again, [row.key for row in found.rows]) == (False, ["k1"])
        shutil.rmtree(folder)
        shutil.move(tmp_path / "snapshot", folder)
        async with alone() as tables:
            for key in ("k2", "k3"):
                await do(tables, "put", key, value="new")
            again = await follow(tables, {0: found.position})
            assert (again.begins_again, [row.key for row in again.rows]) == (True, ["k0", "k2", "k3"])
            assert not (await follow(tables, {0: kept})).begins_again

    simulate(main)
