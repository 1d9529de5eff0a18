"""A node notices that the voters have returned to an earlier state, and never takes a usual absence for that."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path

import pytest

from app_framework.cluster.membership.conflicts import explain_conflicts
from app_framework.cluster.membership.lost_decisions import STARTS_KEPT
from app_framework.cluster.membership.voter_comparison import RESTORED, find_fork, record_start
from app_framework.cluster.store.records import change_record
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore
from tests.cluster.membership.test_lost_decisions import put
from tests.cluster.nodes import world
from tests.tables.hive import simulate


def copy_of(store: LocalConsensusStore) -> Snapshot:
    deleted = {row.key: row.revision for row in store.rows() if row.value is None}
    return Snapshot(store.known(), store.last_revision, deleted, store.last_revision)


def earlier(known: Snapshot) -> LocalConsensusStore:
    store = LocalConsensusStore(None, first_revision=known.revision + 1)
    store.import_entries(known.entries)
    return store


async def work(store: LocalConsensusStore, chance: random.Random, writes: int) -> None:
    for _ in range(writes):
        if chance.random() < 0.3:
            await record_start(store, chance.randbytes(8).hex())
        value = chance.choice([None, chance.randbytes(4)])
        await change_record(store, f"k{chance.randrange(5)}", lambda _: value)  # noqa: B023


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_only_a_copy_of_another_history_differs(seed: int) -> None:
    async def main() -> None:
        chance, store = random.Random(seed), LocalConsensusStore(None)
        copies = []
        for _ in range(STARTS_KEPT // 2):  # so many starts that the first ones are forgotten
            await work(store, chance, 10)
            copies.append(copy_of(store))
        assert [await find_fork(store, each) for each in copies] == [None] * len(copies)
        returned = earlier(copies[-5])
        await record_start(returned, "first")
        await work(returned, chance, chance.randrange(200))  # it may have overwritten everything since
        assert await find_fork(returned, copies[-1]) == copies[-5].revision
        assert await find_fork(returned, copies[-5]) is None
        await store.close()
        await returned.close()

    asyncio.run(main())


def test_a_store_that_goes_back_again_has_lost_what_was_restored() -> None:
    async def main() -> None:
        chance, store = random.Random(0), LocalConsensusStore(None)
        await work(store, chance, 10)
        snapshot = copy_of(store)
        await work(store, chance, 10)
        settled = store.last_revision
        await put(store, {RESTORED: str(settled)})
        returned = earlier(snapshot)
        await record_start(returned, "again")
        await work(returned, chance, 30)
        assert await find_fork(returned, copy_of(store), after=settled) == snapshot.revision
        await store.close()
        await returned.close()

    asyncio.run(main())


@pytest.mark.slow
def test_the_third_node_restores_what_is_lost_and_keeps_what_has_changed_since(tmp_path: Path) -> None:
    async def main() -> None:
        async with world(tmp_path / "cluster") as nodes:
            await nodes.trio()
            (quorum,) = [each for each in nodes.hub.quorums.values() if each.created]
            await put(quorum.store, {"changed": "1", "deleted": "1", "both": "1"})
            ages = {f"folders.tables.{node.encode().hex()}": "7" for node in "abc"}
            await put(quorum.store, ages)
            snapshot = copy_of(quorum.store)
            await put(quorum.store, {"created": "2", "changed": "2", "deleted": None, "both": "2"})
            await asyncio.sleep(30)
            for node in "cab":
                await nodes.stop(node)
            for node in "ab":
                for copy in (nodes.folder / node).glob("snapshot.json*"):
                    copy.unlink()
            await quorum.store.close()
            quorum.store = earlier(snapshot)
            await asyncio.gather(nodes.start("a"), nodes.start("b"))
            await put(quorum.store, {"both": "3"})
            await nodes.start("c")
            await nodes.until(lambda: bool(quorum.store.known("starts.restored")) and nodes.agree(3))
            found = {key: await quorum.store.get(key) for key in ("created", "changed", "deleted", "both")}
            values = {key: entry and entry.value for key, entry in found.items()}
            assert values == {"created": b"2", "changed": b"2", "deleted": None, "both": b"3"}
            stored = [(await quorum.store.get(key)).value for key in ages]
            assert stored == [b"7", b"7", b"6"], "the tables of c learn that they are ahead, although no age has grown"
            conflicts = nodes.folder / "conflicts"
            assert (conflicts / "decisions.jsonl").read_text() == '{"key":"both","value":"2"}\n'
            assert "old snapshots" in explain_conflicts(conflicts)
            for file in conflicts.iterdir():
                file.unlink()
            await asyncio.sleep(30)
            await nodes.stop("c")
            await nodes.start("c")
            await asyncio.sleep(30)
            assert explain_conflicts(conflicts) == "", "it is noticed once"

    simulate(main)
