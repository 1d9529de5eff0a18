"""Members of several releases: each is shown with its version, and nobody gives a node what it cannot do."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from app_framework import __version__
from app_framework._internal.features import Feature
from app_framework.cluster.membership.agent import ClusterAgent
from app_framework.cluster.membership.heartbeat import Heartbeat
from app_framework.cluster.membership.releases import HEADER
from app_framework.cluster.node import ClusterNode
from app_framework.messaging.bus import Message
from tests.cluster.membership.scenario import run
from tests.cluster.nodes import World

FIELDS = {
    "id", "uid", "nonce", "state", "term", "url", "route", "revision", "epoch", "place", "founder", "founder_uid",
    "tolerates", "stopping",
}  # fmt: skip


def versions(agent: ClusterAgent) -> dict[str, str | None]:
    return {node.id: node.version for node in agent.view().nodes}


def lacking(agent: ClusterAgent, feature: Feature) -> set[str]:
    assert agent.session is not None
    return {*agent.session.releases.lacking(feature)}


@pytest.mark.slow
def test_a_node_that_has_just_started_knows_the_release_of_one_that_is_away(tmp_path: Path) -> None:
    """Witnesses do not count among the nodes that lack a feature, because they get no work."""

    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        await nodes.start("w", "a", features=(), wants="witness")
        await nodes.start("b", "a", features=(), wants="watcher")
        await nodes.until(lambda: lacking(a, Feature.DOCUMENTS) == {"b", "w"})
        await nodes.stop("b")
        node = ClusterNode(lambda *_: c, own_thread=False)
        c = node._agent = await nodes.start("c", "a", wants="watcher")
        await nodes.until(lambda: lacking(c, Feature.DOCUMENTS) == {"b", "w"})
        assert versions(c)["b"] == __version__
        assert [*node.lacking(Feature.DOCUMENTS)] == ["b"]
        await nodes.start("b", "a", wants="watcher")
        await nodes.until(lambda: not node.lacking(Feature.DOCUMENTS))

    run(tmp_path, scenario)


def test_a_node_without_a_starter_lacks_its_feature(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        b = await nodes.start("b", "a", features=())
        await nodes.until(lambda: lacking(a, Feature.DOCUMENTS) == {"b"})
        assert versions(a) == {"a": __version__, "b": __version__}
        assert not lacking(b, Feature.DOCUMENTS)
        await b.deregister("b")
        await nodes.until(lambda: not lacking(a, Feature.DOCUMENTS))

    run(tmp_path, scenario)


def test_heartbeats_have_what_the_previous_release_looks_for(tmp_path: Path) -> None:
    """A node whose disk is full also sends its storage error."""

    async def scenario(nodes: World) -> None:
        a = await nodes.start("a")
        received: list[Message] = []

        async def receive(message: Message) -> None:
            received.append(message)

        assert a.session is not None
        a.session.status.disk_error = "the disk is full"
        await a.session.backend.messenger.subscribe(f"{a.session.me.identity.subject}.pulse", receive)
        await nodes.until(lambda: len(received) > 1)
        assert json.loads(received[0].data).keys() == FIELDS
        heartbeat = Heartbeat.from_bytes(received[0].data, received[0].headers)
        assert heartbeat is not None
        assert heartbeat.error == "the disk is full"
        release = json.loads(received[0].headers[HEADER])
        assert "documents" in release.pop("features")
        assert release == {"version": __version__, "others": {}}

    run(tmp_path, scenario)
