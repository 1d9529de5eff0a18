"""Every node shows within 5 s who is dead and what brings the majority back, whether or not somebody leads."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from app_framework.cluster.backends.memory import MemoryBackend
from app_framework.cluster.http.verdict import verdict
from app_framework.cluster.membership.heartbeat import Heartbeat
from app_framework.cluster.state.view import ClusterView
from app_framework.testing.virtual_time import run_virtually
from tests.cluster.nodes import World, world

SOON_S = 5.0


def run(folder: Path, scenario: Callable[[World], Awaitable[None]]) -> None:
    async def within() -> None:
        async with world(folder) as nodes:
            await scenario(nodes)

    run_virtually(within)


def statuses(view: ClusterView) -> dict[str, str]:
    return {node.id: node.status for node in view.nodes}


@pytest.mark.slow
@pytest.mark.parametrize("survivor", ["a", "b"], ids=["leader", "follower"])
def test_who_survives_two_of_three_says_so(survivor: str, tmp_path: Path) -> None:
    """Also the leader itself, whose lease would last longer."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        dead = sorted({"a", "b", "c"} - {survivor})
        for node in dead:
            await nodes.kill(node)
        await asyncio.sleep(SOON_S)
        view = nodes.agents[survivor].view()
        assert statuses(view) == {survivor: "ACTIVE"} | dict.fromkeys(dead, "INACTIVE")
        assert (view.state, view.leader_id, view.tolerates) == ("CANDIDATE", None, 0)
        assert verdict(view).level == "no-quorum"
        urls = [f"{node} ({nodes.url(node)})" for node in dead]
        assert f"Start {' or '.join(urls)}, or repair the network" in verdict(view).summary
        assert "no majority" in str(nodes.agents[survivor].ready_reason())
        await nodes.start(dead[0])
        await nodes.until(lambda: nodes.agree(3, active=2))
        assert verdict(nodes.agents[survivor].view()).level == "degraded"

    run(tmp_path, scenario)


@pytest.mark.slow
def test_a_dead_leader_is_shown_before_there_is_another(tmp_path: Path) -> None:
    """A majority is there, so the cluster is degraded and not without a quorum."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        nodes.hub.network.split({"a"}, {"b", "c"})
        levels = set()
        for _ in range(100):
            levels.add(verdict(nodes.agents["b"].view()).level)
            await asyncio.sleep(SOON_S / 100)
        assert levels == {"healthy", "degraded"}
        assert statuses(nodes.agents["b"].view()) == {"a": "INACTIVE", "b": "ACTIVE", "c": "ACTIVE"}

    run(tmp_path, scenario)


def test_of_two_nodes_the_founder_has_to_be_started(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.start("a")
        await nodes.start("b", "a")
        await nodes.until(lambda: nodes.agree(2))
        await nodes.kill("a")
        await asyncio.sleep(SOON_S)
        view = nodes.agents["b"].view()
        assert (verdict(view).level, view.nodes_to_start()) == ("no-quorum", f"a ({nodes.url('a')})")

    run(tmp_path, scenario)


@pytest.mark.slow
def test_one_of_three_that_starts_alone_knows_the_others(tmp_path: Path) -> None:
    """After a power cut the first node that is back says who is missing."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        await asyncio.sleep(SOON_S)
        for node in ("a", "b", "c"):
            await nodes.kill(node)
        agent = await nodes.start("c")
        view = agent.view()
        assert statuses(view) == {"a": "INACTIVE", "b": "INACTIVE", "c": "ACTIVE"}
        assert (view.state, verdict(view).level) == ("CANDIDATE", "no-quorum")
        assert view.nodes_to_start() == f"a ({nodes.url('a')}) or b ({nodes.url('b')})"

    run(tmp_path, scenario)


@pytest.mark.slow
def test_a_majority_that_elects_nobody_is_not_called_an_election_for_ever(tmp_path: Path) -> None:
    """The nodes hear each other, and their voting servers do not run."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        for quorum in nodes.hub.quorums.values():
            quorum.up.clear()
        view = nodes.agents["a"].view
        await nodes.until(lambda: verdict(view()).level == "degraded", "an election")
        await nodes.until(lambda: verdict(view()).level == "no-quorum", "no quorum")
        assert set(statuses(view()).values()) == {"ACTIVE"}

    run(tmp_path, scenario)


def test_heartbeats_of_newer_versions_count() -> None:
    """During a rolling upgrade, a new field must not make the upgraded nodes silent."""
    heartbeat = Heartbeat("a", "u", "p", "LEADER", 3, "http://a", "a:1", 7, 2, "sqlite", "a", "u")
    sent = json.loads(heartbeat.as_bytes())
    assert Heartbeat.from_bytes(json.dumps({**sent, "load": 0.5}).encode()) == heartbeat
    assert [Heartbeat.from_bytes(data) for data in (b"{}", b"[]", b"7", b"x")] == [None] * 4


def test_a_node_that_still_reaches_a_silent_leader_waits_for_its_lease(tmp_path: Path, monkeypatch) -> None:
    async def scenario(nodes: World) -> None:
        monkeypatch.setattr(MemoryBackend, "reaches", AsyncMock(return_value=True))  # as for a paused process
        await nodes.trio()
        await nodes.kill("a")
        await asyncio.sleep(SOON_S)
        assert [view.state for view in nodes.views() if view.state == "LEADER"] == []
        await nodes.until(lambda: nodes.agree(3, active=2))

    run(tmp_path, scenario)


def test_a_node_whose_copy_stalls_learns_the_members_with_the_next_heartbeats(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.trio()
        await asyncio.sleep(2)  # only advances the virtual clock
        follower = nodes.agents["b"]
        follower.session.registry_store.follower.stop()
        await nodes.agents["a"].deregister("c")
        await asyncio.sleep(2)
        assert [node.id for node in follower.view().nodes] == ["a", "b"]

    run(tmp_path, scenario)
