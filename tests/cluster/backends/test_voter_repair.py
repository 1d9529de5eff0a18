"""A voter under repair is reported until the cluster can count on it again."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from app_framework.cluster.backends import voter_repair
from app_framework.cluster.backends.embedded import EmbeddedBackend
from app_framework.cluster.identity import NodeIdentity, OwnServer
from app_framework.messaging.server_binary import find_binary
from app_framework.testing.virtual_time import until
from tests.cluster.stores import DEADLINE_S, formed, settled


@pytest.mark.processes
def test_a_voter_is_reported_while_it_votes_with_doubtful_files_and_while_it_fetches_new_ones(tmp_path, monkeypatch):
    monkeypatch.setattr(voter_repair, "ALONE_S", 0.0)  # without a majority, it votes again at once

    async def main():
        async with AsyncExitStack() as stack:
            nodes = {name: EmbeddedBackend(tmp_path / name, find_binary()) for name in "abc"}
            a, b, c = nodes.values()
            identities = {name: NodeIdentity(name, name, cluster_uid="c" * 16, key="ab" * 32) for name in nodes}
            for name, node in nodes.items():
                stack.push_async_callback(node.close)
                await node.enter(identities[name], [a.route] if a.route else [])
            for name, node in nodes.items():
                await node.run_server(identities[name], OwnServer(name, "voter", (a.route, b.route, c.route)))
            store = a.quorum_store(identities["a"])
            await formed(store, 3)

            await b._running().suspend("voter")
            replacement = asyncio.create_task(c.replace_copies("they are from another history"))
            assert "another history" in await c.mend_servers(["c"])
            assert c._running()["voter"].running

            await b._running().restart("voter")
            while not (tmp_path / "c/c" / voter_repair.DAMAGED).exists():
                await settled(store.barrier)
                trouble = await c.mend_servers(["c"])
            assert "is fetching" in trouble
            await replacement

            async def is_repaired():
                return not await c.mend_servers(["c"])

            await until(is_repaired, timeout_s=DEADLINE_S)
            await a._running().suspend("voter")
            await settled(store.barrier)

    asyncio.run(asyncio.wait_for(main(), 2 * DEADLINE_S))
