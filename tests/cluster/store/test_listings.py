"""A listing has all entries of one moment, also while they are replaced and when messages are lost."""

import asyncio
import re
from dataclasses import replace

import pytest

from app_framework.cluster.store import stream_follower
from tests.cluster.stores import JetStreamKind, NatsCluster, run

KEYS = [f"list.{number}" for number in range(10)]


@pytest.fixture(scope="module")
def kind(tmp_path_factory):
    cluster = NatsCluster(tmp_path_factory.mktemp("server"), 1)
    asyncio.run(cluster.start())
    yield JetStreamKind(cluster)
    asyncio.run(cluster.stop())


def intercept_deliveries(monkeypatch, edit):
    """Pass each message of the stream through a function, which returns None to lose it."""
    into = stream_follower._into

    def into_edited(queue):
        put = into(queue)

        async def receive(message):
            if edited := edit(message) if message.reply.startswith("$JS.ACK") else message:
                await put(edited)

        return receive

    monkeypatch.setattr(stream_follower, "_into", into_edited)


def replace_after_next_sentinel(monkeypatch, store, key, revision):
    """Let an entry get a new message just after the listing has begun."""
    barrier = store.barrier

    async def barrier_and_update():
        monkeypatch.setattr(store, "barrier", barrier)
        sentinel = await barrier()
        await store.create("list.later", b"")
        await store.update(key, b"new", revision)
        return sentinel

    monkeypatch.setattr(store, "barrier", barrier_and_update)


@pytest.mark.slow
def test_entries_that_are_being_replaced_are_all_listed(kind):
    """Each writer counts up two entries in turn, so at any moment the first is equal to the second or one ahead."""

    async def count_up(store, revisions):
        for value in range(1, 1_000_000):
            for key in revisions:
                revisions[key] = await store.update(key, b"%d" % value, revisions[key])

    async def list_often(store):
        for _ in range(150):
            values = {entry.key: int(entry.value) for entry in await store.entries("list")}
            assert [*values] == KEYS
            assert {values[first] - values[second] for first, second in pairs} <= {0, 1}

    async def use(store, other):
        revisions = [{key: await store.create(key, b"0") for key in pair} for pair in pairs]
        async with asyncio.TaskGroup() as tasks:
            writers = [tasks.create_task(count_up(other, own)) for own in revisions]
            await asyncio.gather(*(list_often(store) for _ in range(3)))
            for writer in writers:
                writer.cancel()

    pairs = [*zip(KEYS[::2], KEYS[1::2], strict=True)]
    run(kind, use)


@pytest.mark.parametrize("pending", [0, 7])
def test_the_estimate_of_pending_messages_decides_nothing(kind, monkeypatch, pending):
    intercept_deliveries(monkeypatch, lambda sent: replace(sent, reply=f"{sent.reply.rpartition('.')[0]}.{pending}"))

    async def use(store, _):
        replace_after_next_sentinel(monkeypatch, store, "list.a", await store.create("list.a", b"old"))
        assert [entry.value for entry in await store.entries("list")] == [b"new", b""]

    run(kind, use)


def test_lost_last_messages_are_asked_for_again(kind, monkeypatch):
    losing = []

    def lose_end_of_first_consumer(message):
        consumer = re.search(r"af-[0-9a-f]+", message.reply)[0]
        if not losing and message.data == b"new":
            losing.append(consumer)
        return None if consumer in losing else message

    intercept_deliveries(monkeypatch, lose_end_of_first_consumer)

    async def use(store, _):
        replace_after_next_sentinel(monkeypatch, store, "list.a", await store.create("list.a", b"old"))
        assert [entry.value for entry in await store.entries("list")] == [b"new", b""]
        assert losing

    run(kind, use)


@pytest.mark.parametrize("batch", [2, 3, 4, 5])
def test_a_listing_ends_wherever_its_last_batch_ends(kind, monkeypatch, batch):
    monkeypatch.setattr(stream_follower, "BATCH", batch)

    async def use(store, _):
        for key in KEYS[:3]:
            await store.create(key, b"")
        assert [entry.key for entry in await store.entries("list")] == KEYS[:3]

    run(kind, use)
