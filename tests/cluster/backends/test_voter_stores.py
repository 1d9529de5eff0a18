"""Real voting servers: one that is behind catches up, and a damaged one never votes with gaps."""

import asyncio
import shutil
from contextlib import asynccontextmanager
from functools import partial

import pytest

from app_framework.cluster.backends.embedded import EmbeddedBackend
from app_framework.cluster.backends.voter_files import read_voter_files
from app_framework.cluster.identity import NodeIdentity, OwnServer
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.messaging.server_binary import find_binary
from app_framework.testing.virtual_time import until
from tests.acceptance.damaged_state import DAMAGES, damage
from tests.cluster.stores import DEADLINE_S, formed, settled


class Voters:
    def __init__(self, folder):
        self.folder, self.nodes, self.ports, self.count = folder, {}, {}, 0

    def identity(self, name):
        servers = (OwnServer(name, "voter", tuple(each.route for each in self.nodes.values() if each.route)),)
        return NodeIdentity(name, name, "c", "c" * 16, "ab" * 32, ports=self.ports.get(name, {}), servers=servers)

    async def start(self, name, known=None):
        node = self.nodes[name] = EmbeddedBackend(self.folder / name, find_binary())
        await node.enter(self.identity(name), self.identity(name).servers[0].routes)
        identity = self.identity(name)
        if known is not None:
            await node.check_stores(identity, known)
        self.ports[name] = (await node.run_server(identity, identity.servers[0]))[0].ports

    async def end(self, name, *, is_killed):
        if is_killed:
            self.nodes[name]._running()["voter"].kill()
        await self.nodes.pop(name).close()

    async def write(self):
        for number in range(self.count, self.count + 20):
            await settled(partial(self.store.create, f"names.n{number}", b"taken", op_id="once"))
        self.count += 20
        return Snapshot(await settled(self.store.entries), await settled(self.store.barrier))

    async def has_all(self, known):
        files = await read_voter_files(self.folder / "c/c", find_binary())
        return {each.key for each in known.entries} <= files.changes.keys()

    def files(self):
        return {path: path.read_bytes() for path in (self.folder / "c/c/store").rglob("*") if path.is_file()}


@asynccontextmanager
async def three_voters(folder):
    voters = Voters(folder)
    try:
        for name in "abc":
            await voters.start(name)
        voters.store = voters.nodes["a"].quorum_store(voters.identity("a"))
        await formed(voters.store, 3)
        voters.known = await voters.write()
        await until(partial(voters.has_all, voters.known), timeout_s=DEADLINE_S)
        yield voters
    finally:
        for node in voters.nodes.values():
            await node.close()


@pytest.mark.processes
def test_a_voter_that_is_behind_its_node_votes_at_once_and_an_empty_one_waits_for_the_others(tmp_path):
    async def main():
        async with three_voters(tmp_path) as voters:
            await voters.end("c", is_killed=True)
            known = await voters.write()
            await voters.end("b", is_killed=False)
            await voters.start("c", known)
            assert await voters.nodes["c"].mend_servers(["c"]) == ""
            await until(partial(voters.has_all, await voters.write()), timeout_s=DEADLINE_S)

            await voters.end("c", is_killed=False)
            shutil.rmtree(tmp_path / "c/c")
            await voters.start("c", known)
            assert "waits for a majority" in await voters.nodes["c"].mend_servers(["c"])
            assert not voters.files()

    asyncio.run(main())


@pytest.mark.acceptance
@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("kind", DAMAGES)
def test_a_voter_with_damaged_messages_gets_them_all_or_stays_stopped(tmp_path, kind, is_killed):
    async def main():
        async with three_voters(tmp_path) as voters:
            await voters.end("c", is_killed=is_killed)
            damage(tmp_path.glob("c/c/store/**/streams/*/msgs/*.blk"), kind)
            before = voters.files()
            await voters.start("c", voters.known)
            known = await voters.write()

            async def is_decided():
                if "af cluster replace" in await voters.nodes["c"].mend_servers(["c"]):
                    assert voters.files() == before
                    return True
                return await voters.has_all(known)

            await until(is_decided, timeout_s=DEADLINE_S)

    asyncio.run(main())


def test_a_store_that_an_earlier_release_has_quarantined_is_never_deleted(tmp_path):
    async def main():
        node = EmbeddedBackend(tmp_path, find_binary())
        try:
            await node.enter(NodeIdentity("a", "a", "c", "c" * 16, "ab" * 32), [])
            await node.drop_servers(())
        finally:
            await node.close()

    (kept := tmp_path / "a-1/store.damaged").mkdir(parents=True)
    asyncio.run(main())
    assert kept.exists()
