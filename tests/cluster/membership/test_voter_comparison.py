"""A node notices that the voters have returned to an earlier state, and never takes a usual absence for that."""

from __future__ import annotations

import asyncio
import random

import pytest

from app_framework.cluster.membership.lost_decisions import STARTS_RETAINED
from app_framework.cluster.membership.voter_comparison import has_forked, record_start
from app_framework.cluster.store.records import change_record
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore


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
