"""A node notices that the voters have returned to an earlier state, and never takes a usual absence for that."""

from __future__ import annotations

import asyncio
import random
from types import SimpleNamespace

import pytest

from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.membership.lost_decisions import STARTS_RETAINED
from app_framework.cluster.membership.voter_comparison import has_forked, record_start, wait_for_fork
from app_framework.cluster.store.records import change_record
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.testing.virtual_time import run_virtually
from tests.cluster.membership.scenario import run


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
        for _ in range(STARTS_RETAINED // 2):  # so many starts that the first ones are forgotten
            await work(store, chance, 10)
            copies.append(copy_of(store))
        assert [await has_forked(store, each) for each in copies] == [False] * len(copies)
        returned = earlier(copies[-5])
        await record_start(returned, "first")
        await work(returned, chance, chance.randrange(200))  # it may have overwritten everything since
        assert await has_forked(returned, copies[-1])
        assert not await has_forked(returned, copies[-5])
        await store.close()
        await returned.close()

    asyncio.run(main())


@pytest.mark.parametrize("first_response", ["none", "from the former leader"])
def test_after_a_pause_the_node_keeps_its_copy_without_entries_of_the_other_history(first_response):
    async def main():
        own = LocalConsensusStore(None)
        await record_start(own, "first")
        other = earlier(copy_of(own))
        await own.create("lost", b"")
        await record_start(other, "returned")
        await other.create("foreign", b"")
        copies, pause_s = [copy_of(own)], 20

        async def get(key):
            if len(copies) == 1:
                await asyncio.sleep(pause_s)  # only advances the virtual clock
                # Afterwards, the copy follows whatever has a later revision.
                (foreign,) = await other.read(["foreign"])
                copies.append(Snapshot((*own.known(), foreign), foreign.revision, {}, foreign.revision))
                if first_response == "none":
                    raise NoQuorumError("the routes are not back yet")
            is_former_leader = first_response != "none" and asyncio.get_running_loop().time() < former_leader_ends_s
            return await (own if is_former_leader else other).get(key)

        former_leader_ends_s = asyncio.get_running_loop().time() + pause_s + 1
        kept = await wait_for_fork(SimpleNamespace(get=get, read=other.read), lambda: copies[-1], asyncio.Event())
        assert [entry.key for entry in kept.entries] == ["lost", "starts", "starts.first"]
        await own.close()
        await other.close()

    run_virtually(main)


def test_comparisons_without_an_interruption_need_no_majority():
    async def main():
        store = LocalConsensusStore(None)
        await record_start(store, "first")
        without_majority = SimpleNamespace(get=store.get)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(wait_for_fork(without_majority, lambda: copy_of(store), asyncio.Event()), 60)
        await store.close()

    run_virtually(main)


def test_a_node_that_has_started_uses_the_store_only_after_the_comparison(tmp_path):
    async def scenario(nodes):
        await nodes.trio()
        for node in "abc":
            await nodes.stop(node)
        starting = asyncio.ensure_future(nodes.start("c"))
        await nodes.until(lambda: "c" in nodes.agents and nodes.agents["c"].session is not None)
        session = nodes.agents["c"].session
        with pytest.raises(NoQuorumError, match="has not yet compared its decisions"):
            await session.wait_for_comparison()
        await asyncio.gather(starting, nodes.start("a"))
        await session.wait_for_comparison()

    run(tmp_path, scenario)
