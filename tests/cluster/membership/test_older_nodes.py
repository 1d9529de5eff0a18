"""A node works with the previous release, and refuses older ones without harming their cluster."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from app_framework import __version__
from app_framework.cluster.errors import OlderNodeError
from app_framework.cluster.membership.agent import ClusterAgent
from app_framework.cluster.membership.older_nodes import OlderNodeWatch
from app_framework.cluster.membership.releases import HEADER, OLDEST_PEER, MemberReleases
from app_framework.cluster.membership.session import ClusterSession
from app_framework.cluster.state.timings import ClusterRules
from app_framework.messaging.bus import Message
from tests.cluster.membership.scenario import run
from tests.cluster.nodes import World, refused

STEPS = "Upgrade the cluster node by node, one release at a time, or stop all nodes"
PREVIOUS = f"{OLDEST_PEER}.0"


class EarlierAgent(ClusterAgent):
    """A node that names another version, and refuses nobody."""

    version = ""

    async def peer_call(self, door: str, body: Mapping[str, Any], *, near: bool = True) -> Mapping[str, Any]:
        answer = await super().peer_call(door, body, near=near)
        return {**answer, "version": self.version} if "version" in answer else answer

    async def _check_peer(self, url: str) -> None:
        pass

    async def _resume(self, running) -> None:
        await super()._resume([replace(greeting, version=__version__) for greeting in running])

    async def _begin_session(self, *arguments: Any) -> None:
        version = self.version

        class Releases(MemberReleases):
            def headers(self) -> dict[str, str]:
                sent = json.dumps({"version": version, "features": [], "others": {}})
                return {HEADER: sent}

        class Session(ClusterSession):
            def __init__(self, *given: Any, **options: Any) -> None:
                super().__init__(*given, **options | {"releases": Releases((), lambda: None)})

            async def _receive(self, message: Message) -> None:
                await super()._receive(Message(message.subject, message.data, headers={**message.headers, **accepted}))

        accepted = MemberReleases((), lambda: None).headers()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("app_framework.cluster.membership.agent.ClusterSession", Session)
            await super()._begin_session(*arguments)


async def start_earlier(nodes: World, version: str, node: str, *peers: str) -> ClusterAgent:
    return await nodes.start(node, *peers, agent_class=type("Agent", (EarlierAgent,), {"version": version}))


async def start_earlier_trio(nodes: World, version: str) -> None:
    for node, *peers in ("a", "ba", "ca"):
        await start_earlier(nodes, version, node, *peers)
    await nodes.until(lambda: nodes.agree(3) and nodes.voting() == 3)


def statuses(agent: ClusterAgent) -> dict[str, str]:
    return {node.id: node.status for node in agent.view().nodes}


def test_the_oldest_peer_is_the_previous_release() -> None:
    major, minor = map(int, __version__.split(".")[:2])
    assert f"{major}.{minor - 1}" == OLDEST_PEER


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.10.0", ""])
def test_a_node_does_not_join_an_older_cluster(version: str, tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        a = await start_earlier(nodes, version, "a")
        await start_earlier(nodes, version, "b", "a")
        await nodes.until(lambda: nodes.agree(2))
        epoch = a.epoch
        error = await refused(nodes.start("new", "a"))
        assert isinstance(error, OlderNodeError)
        assert f"{version or 'earlier'}, and nodes of {__version__} work only with those of 0.11 or later" in str(error)
        assert STEPS in str(error)
        await nodes.until(lambda: nodes.agree(2))
        assert (a.view().place, nodes.stopped) == ("sqlite", set()), "a third voter would have moved the decisions"
        assert a.epoch == epoch
        assert (await nodes.start("new")).view().state == "LEADER", "its folder belongs to no cluster"

    run(tmp_path, scenario)


def test_an_invitation_of_an_older_cluster_is_refused(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        a, new = await start_earlier(nodes, "0.10.0", "a"), await nodes.start("new")
        assert STEPS in str(await refused(a.register(nodes.url("new"))))
        assert (statuses(a), statuses(new)) == ({"a": "ACTIVE"}, {"new": "ACTIVE"})

    run(tmp_path, scenario)


@pytest.mark.slow
def test_an_older_node_that_joins_is_stopped_and_deregistered(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        await start_earlier(nodes, "0.10.0", "old", "a")
        assert (nodes.stopped, nodes.failed, statuses(a)) == ({"old"}, set(), {"a": "ACTIVE"})
        await nodes.stop("old")
        await nodes.start("old", "a")
        await nodes.until(lambda: nodes.agree(2), "it joins after its upgrade")

    run(tmp_path, scenario)
    assert "node 'old' cannot join: it runs release 0.10.0" in caplog.text
    assert STEPS in caplog.text


@pytest.mark.slow
def test_an_older_member_that_returns_is_stopped(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.trio()
        await nodes.stop("c")
        a = nodes.agents["a"]
        await nodes.until(lambda: statuses(a)["c"] == "INACTIVE")
        await start_earlier(nodes, "0.10.0", "c", "a")
        assert (nodes.stopped, nodes.failed) == ({"c"}, set())
        assert {each.id: (each.status, each.version) for each in a.view().nodes}["c"] == ("INACTIVE", "0.10.0")
        await nodes.stop("c")
        await nodes.start("c", "a")
        await nodes.until(lambda: nodes.agree(3), "it is back after its upgrade")

    run(tmp_path, scenario)
    assert caplog.text.count("node 'c' cannot join: it runs release 0.10.0") == 2, "each running node says it once"


@pytest.mark.slow
def test_a_member_that_skips_a_release_waits_until_all_others_have_stopped(tmp_path: Path) -> None:
    """Then the cluster is upgraded in one step, also while a member is not back yet."""

    async def scenario(nodes: World) -> None:
        await start_earlier_trio(nodes, "0.10.0")
        await nodes.stop("c")
        await nodes.until(lambda: nodes.agree(3, active=2))
        epoch = nodes.agents["a"].epoch
        error = await refused(nodes.start("c"))
        assert f"node 'c' cannot join: node 'a' runs release 0.10.0, and nodes of {__version__}" in str(error)
        assert (nodes.agents["a"].epoch, nodes.stopped) == (epoch, set())
        await nodes.stop("a")
        await nodes.stop("b")
        await asyncio.gather(nodes.start("c"), nodes.start("a"))
        await nodes.until(lambda: nodes.agree(3, active=2))
        assert nodes.stopped | nodes.failed == set()

    run(tmp_path, scenario)


@pytest.mark.slow
def test_a_running_node_gives_way_to_an_older_cluster(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(nodes: World) -> None:
        await start_earlier_trio(nodes, "0.10.0")
        for node in "abc":
            await nodes.stop(node)
        await nodes.start("c")
        starting = asyncio.ensure_future(start_earlier(nodes, "0.10.0", "a"))
        await nodes.until(lambda: nodes.failed == {"c"})
        await nodes.stop("c")
        await start_earlier(nodes, "0.10.0", "b")
        await starting
        await nodes.until(lambda: nodes.agree(3, active=2))
        assert nodes.stopped == set()

    run(tmp_path, scenario)
    assert caplog.text.count(STEPS) == 1


@pytest.mark.slow
def test_nodes_of_the_previous_release_are_peers(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        await start_earlier_trio(nodes, PREVIOUS)
        await nodes.stop("c")
        c = await nodes.start("c")
        await nodes.start("new", "a")
        await start_earlier(nodes, PREVIOUS, "previous", "c")
        await nodes.until(lambda: nodes.agree(5))
        await nodes.until(lambda: [node.version for node in c.view().nodes].count(PREVIOUS) == 3)
        assert nodes.stopped | nodes.failed == set()

    run(tmp_path, scenario)


@pytest.mark.parametrize(("heard", "gives_way"), [(["b"], True), (["b", "c"], False)])
def test_half_of_the_votes_do_not_stop_an_older_node(heard: list[str], gives_way: bool) -> None:
    status, calls, errors = mock.Mock(), mock.AsyncMock(), []
    status.quorum().votes = dict.fromkeys("abcd", 1)
    status.leader_id.return_value = None
    status.election.state.term = 1
    heartbeats = mock.Mock(listening_since_s=0, heard=lambda: heard)
    clock = mock.Mock(monotonic_s=lambda: 60)
    watch = OlderNodeWatch("a", status, heartbeats, calls, clock=clock, rules=ClusterRules(), give_way=errors.append)
    asyncio.run(watch.refuse(mock.Mock(id="d", term=1, stopping=False), "0.10.0"))
    assert (bool(errors), calls.call.called) == (gives_way, not gives_way)
