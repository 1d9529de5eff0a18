"""The store that higher layers use: it follows the metadata of the node's cluster."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from app_framework.cluster.errors import NoQuorumError, UnknownOutcomeError
from app_framework.cluster.membership.agent import ClusterAgent
from app_framework.cluster.node import ClusterNode
from app_framework.cluster.node_store import NodeConsensusStore
from app_framework.cluster.store.interface import Change
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.testing.virtual_time import run_virtually
from tests.cluster.nodes import World, refused, world

pytestmark = pytest.mark.slow


def store_of(agent: ClusterAgent) -> NodeConsensusStore:
    node = ClusterNode(lambda *_: agent, own_thread=False)
    node._agent = agent
    return NodeConsensusStore(node)


def run(folder: Path, scenario: object) -> None:
    async def within() -> None:
        async with world(folder) as nodes:
            await scenario(nodes)  # type: ignore[operator]

    run_virtually(within)


def test_a_watch_goes_on_where_the_metadata_moves(tmp_path: Path) -> None:
    """From the founder's file to the store that three nodes keep; calls of every node go there."""

    async def scenario(nodes: World) -> None:
        seen = dict[str, bytes | None]()
        store = store_of(await nodes.start("a"))
        await store.create("cubes.x", b"1")

        async def follow() -> None:
            async for change in store.watch("cubes"):
                seen[change.key] = change.value

        following = asyncio.create_task(follow())
        await nodes.until(lambda: seen == {"cubes.x": b"1"})
        await nodes.start("b", "a")
        await nodes.start("c", "a")
        await nodes.until(lambda: nodes.agree(3) and nodes.agents["c"].view().place != "sqlite", "the move")
        other = store_of(nodes.agents["c"])
        entry = await other.get("cubes.x")
        assert entry is not None
        await other.update("cubes.x", b"2", entry.revision)
        await nodes.until(lambda: seen == {"cubes.x": b"2"}, "the second change")
        assert [entry.value for entry in await store.entries("cubes")] == [b"2"]
        await store.close()
        await following

    run(tmp_path, scenario)


def test_a_node_that_enters_another_cluster_reads_what_stands_there(tmp_path: Path) -> None:
    """What cubes said of themselves while they were alone does not keep their node from joining."""

    async def scenario(nodes: World) -> None:
        first = await nodes.start("a")
        await store_of(first).create("distribution.there", b"a")
        second = await nodes.start("b")
        store, seen = store_of(second), set[str]()
        for number in range(20):
            await store.create(f"distribution.n{number}", b"b")

        async def follow() -> None:
            async for change in store.watch("distribution"):
                seen.add(change.key)

        following = asyncio.create_task(follow())
        await nodes.until(lambda: len(seen) == 20)
        await first.register(nodes.url("b"))
        await nodes.until(lambda: "distribution.there" in seen, "what stands in the other cluster")
        assert [entry.key for entry in await store.entries("distribution")] == ["distribution.there"]
        await store.close()
        await following

    run(tmp_path, scenario)


def test_without_a_cluster_nothing_is_decided(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        store = store_of(await nodes.start("a", bootstrap=False))
        error = await refused(store.get("x"))
        assert isinstance(error, NoQuorumError)
        await store.close()
        with pytest.raises(NoQuorumError, match="closed"):
            await store.barrier()

    run(tmp_path, scenario)


def test_a_watch_that_is_cancelled_leaves_no_task(tmp_path: Path) -> None:
    def waiting() -> int:
        names = [getattr(task.get_coro(), "__qualname__", "") for task in asyncio.all_tasks()]
        return names.count("Queue.get")

    async def scenario(nodes: World) -> None:
        store = store_of(await nodes.start("a"))
        before = waiting()
        for _ in range(3):
            following = asyncio.create_task(anext(store.watch("cubes")))  # type: ignore[arg-type]
            await asyncio.sleep(1)
            following.cancel()
            await asyncio.gather(following, return_exceptions=True)
        await asyncio.sleep(1)
        assert waiting() == before

    run(tmp_path, scenario)


def test_a_node_follows_the_store_once_for_all_readers(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        agent = await nodes.start("a")
        store, seen = store_of(agent), list[str]()
        assert agent.session is not None
        watches = agent.session.me.local._watches

        async def follow(number: int) -> None:
            async for change in store.watch(f"cubes.{number}"):
                seen.append(change.key)

        following = [asyncio.create_task(follow(number)) for number in range(20)]
        await asyncio.sleep(1)
        for number in range(20):
            await store.create(f"cubes.{number}", b"")
        await nodes.until(lambda: len(seen) == 20)
        assert (sorted(seen), len(watches)) == (sorted(f"cubes.{number}" for number in range(20)), 1)
        await store.close()
        await asyncio.gather(*following)

    run(tmp_path, scenario)


def test_many_known_entries_do_not_block_the_loop_of_a_reader(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        agent = await nodes.start("a")
        store, turns = store_of(agent), 0
        for number in range(100):
            await store.create(f"cubes.{number}", b"")

        async def work() -> None:
            nonlocal turns
            while True:
                await asyncio.sleep(0)
                turns += 1

        working = asyncio.create_task(work())
        async with aclosing(store.watch("cubes")) as changes:
            for _ in range(100):
                await anext(changes)
        working.cancel()
        assert turns > 50
        await store.close()

    run(tmp_path, scenario)


def test_a_node_that_lags_knows_its_own_writes_and_gets_the_earlier_ones_later(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        a, b = store_of(await nodes.start("a")), store_of(await nodes.start("b", "a"))
        session = nodes.agents["b"].session
        assert session is not None
        seen = list[tuple[str, bytes | None]]()

        async def follow() -> None:
            async for change in b.watch("cubes"):
                seen.append((change.key, change.value))

        following = asyncio.create_task(follow())
        await a.create("cubes.first", b"1")
        await nodes.until(lambda: seen == [("cubes.first", b"1")])
        session.registry_store.follower.stop()
        await a.create("cubes.second", b"2")
        third = await b.create("cubes.third", b"3")
        assert [entry.key for entry in b.known("cubes")] == ["cubes.first", "cubes.third"]
        await nodes.until(lambda: seen[1:] == [("cubes.third", b"3")])
        session.registry_store.follower.follow(session.registry_store.store)
        await nodes.until(lambda: seen[2:] == [("cubes.second", b"2")])
        await b.delete("cubes.third", third)
        assert [entry.key for entry in b.known("cubes")] == ["cubes.first", "cubes.second"]
        assert b.known("cub") == ()
        await b.close()
        await following

    run(tmp_path, scenario)


def test_entries_are_those_of_the_last_run_until_all_have_arrived(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An entry that has not arrived yet does not look like one that does not exist."""
    watch, arriving = LocalConsensusStore.watch, asyncio.Event()

    async def watch_later(store: LocalConsensusStore, *arguments: Any, **options: Any) -> AsyncGenerator[Change]:
        await arriving.wait()
        async for change in watch(store, *arguments, **options):
            yield change

    async def scenario(nodes: World) -> None:
        store = store_of(await nodes.start("a"))
        await store.create("cubes.x", b"1")
        await asyncio.sleep(5)  # until the copy is on the disk
        await nodes.kill("a")
        monkeypatch.setattr(LocalConsensusStore, "watch", watch_later)
        store = store_of(await nodes.start("a"))
        await store.create("cubes.y", b"2")
        assert [entry.key for entry in await store._node.known_entries("cubes")] == ["cubes.x"]
        arriving.set()
        await asyncio.sleep(1)
        assert [entry.key for entry in await store._node.known_entries("cubes")] == ["cubes.x", "cubes.y"]

    run(tmp_path, scenario)


def voters_of(nodes: World) -> set[str]:
    """Return the voting servers that run. Without them, the store responds like one whose servers choose a leader."""
    return next(quorum for quorum in nodes.hub.quorums.values() if quorum.created).up


@pytest.mark.parametrize("node", ["a", "c"])
def test_writes_wait_while_the_voting_servers_choose_a_leader(node: str, tmp_path: Path) -> None:
    """Also when a server that was cut off makes them vote again. They arrive late, and are not refused."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        store, voters = store_of(nodes.agents[node]), voters_of(nodes)
        running = set(voters)
        first = await store.create("x", b"1")
        voters.clear()
        asyncio.get_running_loop().call_later(8, voters.update, running)
        writes = (store.update("x", b"2", first), store.create("y", b"1"), store.barrier())
        assert min(await asyncio.gather(*writes)) > first
        assert [entry.value for entry in await store.entries()][-2:] == [b"2", b"1"]
        voters.clear()
        began_s = asyncio.get_running_loop().time()
        assert isinstance(await refused(store.create("z", b"1")), NoQuorumError)
        assert asyncio.get_running_loop().time() - began_s < 16

    run(tmp_path, scenario)


def test_without_a_majority_writes_are_refused_as_soon_as_that_is_known(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.trio()
        store, loop = store_of(nodes.agents["a"]), asyncio.get_running_loop()
        nodes.network.split({"a"}, {"b"}, {"c"})
        for limit_s in (5.0, 0.1):
            began_s = loop.time()
            assert isinstance(await refused(store.create("x", b"1")), NoQuorumError)
            assert loop.time() - began_s < limit_s

    run(tmp_path, scenario)


@pytest.mark.parametrize("method", ["get", "entries", "read", "barrier"])
def test_a_read_ends_when_the_node_notices_that_the_majority_is_gone(tmp_path: Path, method: str) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.trio()
        session, loop, ended = nodes.agents["a"].session, asyncio.get_running_loop(), asyncio.Event()
        assert session is not None

        async def unanswered(*_: object) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                ended.set()

        setattr(session.registry_store.store, method, unanswered)
        arguments = {"read": [["x"]], "barrier": []}.get(method, ["x"])
        reading = asyncio.ensure_future(getattr(store_of(nodes.agents["a"]), method)(*arguments))
        nodes.network.split({"a"})
        await nodes.until(lambda: not nodes.agents["a"].view().quorum.holds)
        noticed_s = loop.time()
        assert "Start b" in str(await refused(asyncio.wait_for(reading, 60)))
        assert loop.time() - noticed_s < 1
        await asyncio.wait_for(ended.wait(), 1)

    run(tmp_path, scenario)


def test_a_slow_read_goes_on_while_there_is_a_majority(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.trio()
        session, store = nodes.agents["a"].session, store_of(nodes.agents["a"])
        assert session is not None
        revision, entries = await store.create("x", b"1"), session.registry_store.store.entries

        checks = session.status.no_majority = Mock(wraps=session.status.no_majority)  # type: ignore[method-assign]

        async def slowly(prefix: str = "") -> Any:
            await nodes.until(lambda: checks.call_count >= 8)
            return await entries(prefix)

        session.registry_store.store.entries = slowly  # type: ignore[method-assign]
        assert [entry.revision for entry in await store.entries("x")] == [revision]

    run(tmp_path, scenario)


def test_a_write_whose_response_was_lost_is_sent_again_and_done_once(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.trio()
        session = nodes.agents["b"].session
        assert session is not None
        there, ids = session.registry_store.store, list[str]()

        class Deaf:
            """The store behind a connection that loses the first response."""

            async def _write(self, action: str, key: str, value: bytes | None, revision: int, op_id: str) -> int:
                ids.append(op_id)
                written = await there._write(action, key, value, revision, op_id)
                if len(ids) == 1:
                    raise UnknownOutcomeError(key)
                return written

        session.registry_store.store = Deaf()  # type: ignore[assignment]
        revision = await store_of(nodes.agents["b"]).create("x", b"1")
        session.registry_store.store = there
        entry = await there.get("x")
        assert entry is not None
        assert (entry.revision, len(ids), len(set(ids))) == (revision, 2, 1)

    run(tmp_path, scenario)


def test_a_change_without_a_majority_is_refused_with_what_helps(tmp_path: Path) -> None:
    """Not with the words of the voting servers."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        nodes.network.split({"c"})
        await nodes.until(lambda: not nodes.agents["c"].view().quorum.holds)
        refusal = str(await refused(store_of(nodes.agents["c"]).create("cubes.x", b"1")))
        a, b = (f"{node} ({nodes.url(node)})" for node in "ab")
        assert f"Start {a} or {b}, or repair the network between them and c. It recovers automatically" in refusal

    run(tmp_path, scenario)
