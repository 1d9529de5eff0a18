"""Votes over power cuts: a machine that boots late has lost nothing, and one that never comes back can be struck."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until

acceptance = pytest.mark.acceptance


def votes(node: ClusterNode) -> list[tuple[str, str]]:
    """Return the voting servers that a node knows, each with its kind."""
    return sorted((each["node"], each["kind"]) for each in node.get("/raft/rpc/status").json()["servers"])


def boot_without(nodes: Cluster, late: str) -> None:
    """Cut the power of all machines, start all but one, and wait until the leader has counted the votes."""
    for node in nodes.alive:
        node.kill_machine()
    early = [node for node in nodes.nodes.values() if node.name != late]
    written = {node: len(node.log()) for node in early}
    for node in early:
        node.start()
    for node in early:
        node.ready()
    nodes.until_agreed(2, members=3)
    until(lambda: any("is not current" in node.log()[written[node] :] for node in early), "votes are counted")


@acceptance
def test_a_machine_that_boots_late_after_a_power_cut_keeps_its_vote(tmp_path: Path) -> None:
    """The leader gets no second one meanwhile, so that any two of the three machines still decide."""
    with cluster(tmp_path) as nodes:
        nodes.trio()
        before = votes(nodes["node1"])
        assert before == [("node1", "voter"), ("node2", "voter"), ("node3", "voter")]
        boot_without(nodes, "node3")
        leader = nodes.leader()
        assert votes(leader) == before
        leader.kill_machine()
        nodes["node3"].start()
        nodes.until_agreed(2, members=3)
        assert votes(nodes.leader()) == before


@acceptance
def test_a_machine_that_a_power_cut_has_destroyed_is_deregistered(tmp_path: Path) -> None:
    """Its server is removed though no other one has met it since, and a witness takes its place."""
    with cluster(tmp_path) as nodes:
        nodes.trio()
        boot_without(nodes, "node3")
        leader = nodes.leader()
        assert leader.post("/api/cluster/deregister", {"url": nodes["node3"].url}).status_code == 200
        witnessed = [("node1", "voter"), ("node2", "voter"), (leader.name, "witness")]
        until(lambda: votes(leader) == sorted(witnessed), "a witness", nodes.describe)


@acceptance
@pytest.mark.parametrize("is_new", [True, False], ids=["new machine", "same machine"])
def test_a_node_that_takes_a_deregistered_name_at_once_votes(tmp_path: Path, is_new: bool) -> None:
    """The leader has not removed the former server by then."""
    with cluster(tmp_path) as nodes:
        nodes.trio()
        leader = nodes.leader()
        node = next(each for each in reversed(nodes.alive) if each is not leader)
        if is_new:
            node.kill_machine()
            shutil.rmtree(node.folder)
            node = nodes.start(node.name).ready()
        assert leader.post("/api/cluster/deregister", {"node": node.name}).status_code == 200
        if not is_new:
            until(lambda: node.view()["state"] == "PASSIVE", "it has left", nodes.describe)
        answer = leader.post("/api/cluster/register", {"url": node.url})
        assert answer.status_code == 200, answer.text
        until(lambda: votes(leader) == [(name, "voter") for name in nodes.nodes], "three voters", nodes.describe)
        nodes.until_tolerates(1)
        leader.kill_machine()
        nodes.until_agreed(2, members=3)
