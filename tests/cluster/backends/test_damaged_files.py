"""Every file of a node's cluster folder may be truncated, garbage, empty or missing."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from app_framework.cluster.backends.voter_files import VoterFiles, read_voter_files
from app_framework.cluster.errors import ClusterDataError
from app_framework.cluster.membership.conflicts import explain_conflicts
from app_framework.cluster.membership.recovery import recover
from app_framework.cluster.store.interface import Change
from app_framework.cluster.store.jetstream import JetStreamConsensusStore
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer
from app_framework.messaging.server_binary import find_binary
from app_framework.messaging.server_config import NatsServerSettings
from tests.acceptance.damaged_state import DAMAGES, damage
from tests.cluster.nodes import World, world
from tests.tables.hive import simulate


async def decided(nodes: World, node: str) -> bytes | None:
    session = nodes.agents[node].session
    assert session is not None
    entry = await session.registry_store.store.get("names.ada")
    return entry.value if entry else None


async def decide(nodes: World) -> None:
    session = nodes.agents["a"].session
    assert session is not None
    await session.registry_store.store.create("names.ada", b"users/1")
    await asyncio.sleep(0.1)


@pytest.mark.slow
@pytest.mark.parametrize("kind", DAMAGES)
def test_each_of_two_nodes_survives_the_damage_of_any_one_file(kind: str, tmp_path: Path) -> None:
    async def main() -> None:
        async with world(tmp_path / "cluster") as nodes:
            await nodes.start("a")
            await nodes.start("b", "a")
            await decide(nodes)
            for node, file in [(node, file) for node in "ab" for file in ("node.json", "snapshot.json", "store.db")]:
                await nodes.stop(node)
                damage([nodes.folder / node / file], kind)
                await nodes.start(node)
                await nodes.until(lambda: nodes.agree(2), f"the return of {node} after damage to {file}")
                assert await decided(nodes, "b") == b"users/1"
        assert "was damaged" in explain_conflicts(tmp_path / "cluster" / "conflicts")

    simulate(main)


@pytest.mark.parametrize("kind", DAMAGES)
def test_the_command_that_a_lone_node_names_brings_its_metadata_back(kind: str, tmp_path: Path) -> None:
    async def main() -> None:
        async with world(tmp_path) as nodes:
            await nodes.start("a", folder="cluster")
            await decide(nodes)
            await nodes.stop("a")
            damage([tmp_path / "cluster" / "store.db"], kind)
            with pytest.raises(ClusterDataError, match=f"--data-dir {tmp_path}.*af cluster recover"):
                await nodes.start("a", folder="cluster")
            recover(tmp_path, "Cluster")
            await nodes.start("a", folder="cluster")
            assert await decided(nodes, "a") == b"users/1"

    simulate(main)


def test_the_recovery_of_a_diverged_node_saves_entries_that_may_be_of_the_other_history(tmp_path, monkeypatch) -> None:
    async def read_later_entry(*_):
        return VoterFiles({"names.bob": Change("names.bob", b"users/2", 10**6)}, 10**6)

    async def diverge() -> None:
        async with world(tmp_path) as nodes:
            await nodes.start("a", folder="cluster")
            await asyncio.gather(nodes.start("b", "a"), nodes.start("c", "a"))
            await nodes.until(lambda: nodes.voting() == 3)
            await decide(nodes)
            node = nodes.agents["a"]
            node.session.known_metadata().save(node.folder.diverged_path)
            (node.folder.path / "nats" / node.identity.servers[0].name).mkdir(parents=True)

    async def check_names() -> None:
        async with world(tmp_path) as nodes:
            node = await nodes.start("a", folder="cluster")
            assert [entry.key for entry in await node.session.registry_store.store.entries("names")] == ["names.ada"]

    monkeypatch.setattr("app_framework.cluster.backends.voter_files.read_voter_files", read_later_entry)
    simulate(diverge)
    recover(tmp_path, "Cluster")
    simulate(check_names)
    assert (tmp_path / "conflicts" / "decisions.jsonl").read_text() == '{"key":"names.bob","value":"users/2"}\n'


def test_a_node_without_its_identity_does_not_found_a_new_cluster_over_the_old_one(tmp_path: Path) -> None:
    async def main() -> None:
        async with world(tmp_path) as nodes:
            await nodes.start("a")
            await decide(nodes)
            await nodes.stop("a")
            (tmp_path / "a" / "node.json").unlink()
            with pytest.raises(ClusterDataError, match="it is missing"):
                await nodes.start("a")

    simulate(main)


def test_the_check_finds_entries_that_a_server_would_silently_lack(tmp_path: Path) -> None:
    async def main() -> None:
        settings = NatsServerSettings("a-1", tmp_path / "a-1", NatsCredentials.generate(), jetstream=True)
        server = NatsServer(settings, find_binary())
        await server.start()
        messenger = Messenger(await NatsBus.connect(server.connection(), name="test"))
        try:
            store = JetStreamConsensusStore(messenger)
            await store.create_stream(1, 1000)
            revisions = [await store.create(f"names.n{number}", b"value %d." % number) for number in range(10)]
            known = Snapshot(await store.entries(), revisions[-1])
            await store.delete("names.n0", revisions[0])
        finally:
            await messenger.close()
            await server.stop()
        files = await read_voter_files(settings.directory, server.binary)
        assert files.count_lost([*known.entries, replace(known.entries[1], revision=5000)]) == 0
        lagging = Snapshot(known.entries[:3], revisions[2], followed=revisions[2])
        assert lagging.after(files.changes.values()).entries == known.entries[1:]
        (block,) = [each for each in blocks_of(tmp_path) if b"value 5." in each.read_bytes()]
        block.write_bytes(block.read_bytes().replace(b"value 5.", b"value 6."))
        assert (await read_voter_files(settings.directory, server.binary)).count_lost(known.entries)

    asyncio.run(main())


def blocks_of(folder: Path) -> list[Path]:
    return list(folder.rglob("*.blk"))
