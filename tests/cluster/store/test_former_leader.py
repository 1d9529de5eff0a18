"""A write reports what the majority did with it, also if a former leader responds first."""

import asyncio

import pytest

from app_framework.cluster.errors import ConflictError, EntryExistsError, UnknownOutcomeError
from app_framework.cluster.store.interface import Entry
from app_framework.cluster.store.jetstream import JetStreamConsensusStore
from app_framework.cluster.store.jetstream_api import EXPECTED_SUBJECT, JetStreamApi
from app_framework.cluster.store.records import change_record
from tests.cluster.store.former_leader import FormerLeader
from tests.cluster.stores import DEADLINE_S, NO_REVISION, NatsCluster, formed


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Call a function with a store, a former leader, and a function that freezes that leader's entry `a`."""
    cluster, former = NatsCluster(tmp_path, 1), FormerLeader(monkeypatch)

    async def whole(use):
        await cluster.start()
        try:
            async with cluster.node() as messenger:
                store = JetStreamConsensusStore(messenger)
                await formed(store, 1)
                await use(store, former, lambda: former.remember(messenger, store, "a"))
        finally:
            await cluster.stop()

    return lambda use: asyncio.run(asyncio.wait_for(whole(use), DEADLINE_S))


@pytest.mark.parametrize("reads", [1, 3])
@pytest.mark.parametrize("knows_entry", [False, True])
def test_a_stored_update_or_deletion_is_no_conflict(run, knows_entry, reads):
    async def use(store, former, freeze):
        await freeze()
        revision = await store.create("a", b"1")
        if knows_entry:
            await freeze()
        revision = await store.update("a", b"2", revision)
        former.reads_left = reads
        revision = await store.update("a", b"3", revision)
        assert await store.read(["a"]) == (Entry("a", b"3", revision),)
        former.reads_left = reads
        assert await store.delete("a", revision) > revision
        assert await store.read(["a"]) == (None,)

    run(use)


def test_a_change_of_a_record_is_applied_once(run):
    async def use(store, former, freeze):
        responses = [1]

        def add_one(entry):
            former.reads_left = responses.pop() if responses else 0
            return b"%d" % (int(entry.value) + 1)

        await freeze()
        await store.create("a", b"0")
        assert (await change_record(store, "a", add_one)).value == b"1"

    run(use)


def test_a_deleted_entry_can_be_created_again(run):
    async def use(store, former, freeze):
        revision = await store.create("a", b"1")
        await freeze()
        await store.delete("a", revision)
        former.reads_left = 3
        revision = await store.create("a", b"2")
        assert await store.read(["a"]) == (Entry("a", b"2", revision),)

    run(use)


def test_a_deleted_entry_cannot_be_updated(run):
    async def use(store, former, freeze):
        revision = await store.create("a", b"1")
        await freeze()
        deletion = await store.delete("a", revision)
        former.reads_left = 2
        assert await store.get("a") == Entry("a", b"1", revision)
        with pytest.raises(ConflictError):
            await store.update("a", b"2", deletion)
        assert await store.read(["a"]) == (None,)

    run(use)


def test_a_real_conflict_is_still_reported(run):
    async def use(store, former, freeze):
        await freeze()
        replaced = await store.create("a", b"1")
        revision = await store.update("a", b"2", replaced)
        for expected in (replaced, NO_REVISION):
            former.reads_left = 3
            with pytest.raises(ConflictError) as conflict:
                await store.update("a", b"3", expected)
            assert conflict.value.found == revision
        former.reads_left = 3
        with pytest.raises(EntryExistsError):
            await store.create("a", b"3")
        assert await store.read(["a"]) == (Entry("a", b"2", revision),)

    run(use)


@pytest.mark.slow
def test_a_refusal_that_nobody_confirms_leaves_the_outcome_open(run):
    async def use(store, former, freeze):
        await freeze()
        revision = await store.create("a", b"1")
        former.reads_left, former.is_unavailable_afterwards = 1, True
        with pytest.raises(UnknownOutcomeError):
            await store.update("a", b"2", revision, op_id="two")
        former.is_unavailable_afterwards = False
        written = await store.update("a", b"2", revision, op_id="two")
        assert await store.read(["a"]) == (Entry("a", b"2", written),)

    run(use)


def test_many_losers_of_a_race_share_the_confirmation_of_their_conflict(run, monkeypatch):
    publish, confirmations = JetStreamApi.publish, []

    def count_confirmations(api, subject, data, headers, **options):
        if EXPECTED_SUBJECT in headers:
            confirmations.append(subject)
        return publish(api, subject, data, headers, **options)

    async def use(store, *_):
        await store.create("a", b"1")
        monkeypatch.setattr(JetStreamApi, "publish", count_confirmations)
        results = await asyncio.gather(*(store.create("a", b"2") for _ in range(100)), return_exceptions=True)
        assert {type(result) for result in results} == {EntryExistsError}
        assert 0 < len(confirmations) < len(results)

    run(use)
