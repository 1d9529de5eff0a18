"""Members of several releases: each is shown with its version, and nobody gives a node what it cannot do."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from app_framework import __version__
from app_framework._internal.features import Feature
from app_framework.cluster.membership.agent import ClusterAgent
from app_framework.cluster.membership.heartbeat import Heartbeat
from app_framework.cluster.membership.releases import BEFORE, HEADER, MemberReleases
from app_framework.cluster.node import ClusterNode
from app_framework.messaging.bus import Message
from tests.cluster.membership.scenario import run
from tests.cluster.nodes import World

FIELDS_OF_THE_FIRST_RELEASE = {
    "id", "uid", "nonce", "state", "term", "url", "route", "revision", "epoch", "place", "founder", "founder_uid",
    "tolerates", "stopping",
}  # fmt: skip


def versions(agent: ClusterAgent) -> dict[str, str | None]:
    return {node.id: node.version for node in agent.view().nodes}


def lacking(agent: ClusterAgent, feature: Feature) -> set[str]:
    assert agent.session is not None
    return {*agent.session.releases.lacking(feature)}


class OldReleases(MemberReleases):
    """Both releases of version 0.1 send no header."""

    def headers(self) -> dict[str, str]:
        return {}


class FirstAgent(ClusterAgent):
    """The first release greets with less."""

    async def peer_call(self, door: str, body: Mapping[str, Any], *, near: bool = True) -> Mapping[str, Any]:
        answer = await super().peer_call(door, body, near=near)
        return {key: answer[key] for key in ("cluster_id", "cluster_uid", "nonce")} if door == "hello" else answer


async def start_old(nodes: World, node: str, *, first: bool, **options: Any) -> None:
    """Start a node that sends what a release of version 0.1 sends."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("app_framework.cluster.membership.agent.MemberReleases", OldReleases)
        patch.setattr("tests.cluster.nodes.ClusterAgent", FirstAgent if first else ClusterAgent)
        await nodes.start(node, "a", **options)


@pytest.mark.parametrize("first", [True, False])
def test_a_member_of_an_earlier_release_is_shown_as_one(first: bool, tmp_path: Path) -> None:
    """Only the first release lacks databases. When the node restarts with this release, it has everything."""

    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        await start_old(nodes, "b", first=first)
        expected = {"b"} if first else set()
        await nodes.until(lambda: versions(a)["b"] == BEFORE and lacking(a, Feature.DOCUMENTS) == expected)
        assert versions(a)["a"] == __version__
        assert lacking(a, Feature.LOOK_BACK) == expected
        # A node that has just started knows it from the others, also while the old one is away.
        await nodes.kill("b")
        c = await nodes.start("c", "a")
        await nodes.until(lambda: versions(c)["b"] == BEFORE)
        assert lacking(c, Feature.LOOK_BACK) == expected
        nodes.network.reconnect("b")
        await nodes.start("b", "a")
        await nodes.until(lambda: {*versions(a).values(), *versions(c).values()} == {__version__})
        assert not lacking(a, Feature.DOCUMENTS) | lacking(c, Feature.LOOK_BACK)
        await nodes.stop("b")
        await start_old(nodes, "b", first=first)
        await nodes.until(lambda: versions(a)["b"] == BEFORE and lacking(c, Feature.DOCUMENTS) == expected)

    run(tmp_path, scenario)


def test_a_node_lacks_features_until_it_is_upgraded(tmp_path: Path) -> None:
    """Witnesses of an earlier release do not count, because they get no work."""

    async def scenario(nodes: World) -> None:
        node = ClusterNode(lambda *_: agent, own_thread=False)
        agent = await nodes.start("a", view_changed=node._report_view)
        node._agent = agent
        await start_old(nodes, "c", first=True, wants="witness")
        await start_old(nodes, "b", first=True)
        await nodes.until(lambda: lacking(agent, Feature.LOOK_BACK) == {"b", "c"})
        await nodes.stop("b")
        assert [*node.lacking(Feature.LOOK_BACK)] == ["b"]
        await nodes.start("b", "a")
        await nodes.until(lambda: not node.lacking(Feature.LOOK_BACK))

    run(tmp_path, scenario)


def test_a_node_without_a_starter_lacks_its_feature(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        b = await nodes.start("b", "a", features=())
        await nodes.until(lambda: lacking(a, Feature.DOCUMENTS) == {"b"})
        assert versions(a) == {"a": __version__, "b": __version__}
        assert not lacking(a, Feature.LOOK_BACK) | lacking(b, Feature.DOCUMENTS)
        await b.deregister("b")
        await nodes.until(lambda: not lacking(a, Feature.DOCUMENTS))

    run(tmp_path, scenario)


def test_the_first_release_understands_heartbeats(tmp_path: Path) -> None:
    """It refuses those with more fields than it knows, and would take their senders for dead.

    A node whose disk is full also sends its trouble.
    """

    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        received: list[Message] = []

        async def receive(message: Message) -> None:
            received.append(message)

        assert a.session is not None
        a.session.status.disk_trouble = "the disk is full"
        await a.session.backend.messenger.subscribe(f"{a.session.me.identity.subject}.pulse", receive)
        await nodes.until(lambda: len(received) > 1)
        assert json.loads(received[0].data).keys() == FIELDS_OF_THE_FIRST_RELEASE
        heartbeat = Heartbeat.from_bytes(received[0].data, received[0].headers)
        assert heartbeat is not None
        assert heartbeat.trouble == "the disk is full"
        assert json.loads(received[0].headers[HEADER])["version"] == __version__

    run(tmp_path, scenario)
