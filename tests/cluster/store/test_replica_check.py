"""Nodes read only the history of the leader, also while another server still has a lost one."""

import asyncio
import shutil
from contextlib import aclosing, suppress
from functools import partial

import pytest

from app_framework.cluster.membership.voter_comparison import record_start
from app_framework.cluster.store.interface import Change
from app_framework.cluster.store.jetstream import STREAM, JetStreamConsensusStore
from app_framework.cluster.store.jetstream_api import JetStreamApi
from app_framework.errors import FrameworkError
from app_framework.testing.virtual_time import until
from tests.cluster.store.former_leader import FormerLeader
from tests.cluster.stores import DEADLINE_S, NatsCluster, formed, settled

pytestmark = pytest.mark.processes

READERS = 20
"""Each reader gets one of three servers by chance, so this many all but certainly meet each of them."""


def run(folder, use):
    cluster = NatsCluster(folder, 3)

    async def whole():
        await cluster.start()
        try:
            async with cluster.node() as messenger:
                store = JetStreamConsensusStore(messenger)
                await formed(store, 3)
                await use(cluster, store)
        finally:
            await cluster.stop()

    asyncio.run(asyncio.wait_for(whole(), 2 * DEADLINE_S))


def restore_stream(folder):
    """The meta group keeps its log. With two histories there, the third server may get no consumer for a minute."""
    (present,), (earlier,) = ((folder / name).rglob("_meta_") for name in ("store", "snapshot"))
    shutil.rmtree(earlier)
    present.rename(earlier)
    shutil.rmtree(folder / "store")
    (folder / "snapshot").rename(folder / "store")


async def write_marks(store, revision):
    while await settled(store.barrier) < revision:
        pass


async def gets_consumer(messenger, server):
    with suppress(FrameworkError):
        body = {"stream_name": STREAM, "config": {"num_replicas": 1}}
        created = await JetStreamApi(messenger, STREAM).request(f"CONSUMER.CREATE.{STREAM}", body, timeout_s=1)
        return created["cluster"].get("leader") == server
    return False


@pytest.mark.parametrize("outdated", ["starts", "starts.second"])
def test_listings_and_watches_avoid_a_server_whose_history_the_majority_has_lost(tmp_path, monkeypatch, outdated):
    """If that server was the leader, it still responds for a moment, without the start that it has missed."""
    former = FormerLeader(monkeypatch)

    async def use(cluster, store):
        async def is_replicated():
            return all((await settled(store.info)).group.values())

        *restored, kept = cluster.servers
        await settled(lambda: record_start(store, "first"))
        for _ in range(READERS):  # the store must later forget that these servers passed
            await settled(store.entries)
        for server in restored:
            cluster.pause(server)
            shutil.copytree(server.settings.directory / "store", server.settings.directory / "snapshot")
            cluster.go_on(server)
        await write_marks(store, 300)
        await settled(lambda: store.create("names.lost", b"", op_id="lost"))
        await write_marks(store, 600)
        await until(is_replicated, timeout_s=DEADLINE_S)
        async with cluster.node() as messenger:
            await settled(lambda: former.remember(messenger, store, outdated))
        cluster.pause(kept)
        for server in restored:
            server.kill()
        for server in restored:
            restore_stream(server.settings.directory)
            await server.start()
        await settled(lambda: record_start(store, "second"))
        revision = await settled(lambda: store.create("names.new", b"", op_id="new"))
        cluster.go_on(kept)
        async with cluster.node() as messenger:
            await until(partial(gets_consumer, messenger, kept.settings.name), timeout_s=DEADLINE_S)
        for _ in range(READERS):
            former.reads_left = 1
            assert [each.key for each in await settled(lambda: store.entries("names"))] == ["names.new"]
            former.reads_left = 1
            async with aclosing(store.watch("names", after=revision - 1)) as changes:
                assert await anext(changes) == Change("names.new", b"", revision)

    run(tmp_path, use)


def test_a_listed_start_that_the_leader_lacks_excludes_no_server(tmp_path):
    async def use(_, store):
        await settled(lambda: store.create("starts", b'{"unknown": 1}', op_id="list"))
        await settled(lambda: record_start(store, "known"))
        assert [each.key for each in await settled(store.entries)] == ["starts", "starts.known"]

    run(tmp_path, use)
