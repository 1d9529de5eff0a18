"""Tasks that send documents to other systems, while the nodes that do them are killed."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.documents import HERE, QUICK, create, until_members
from tests.documents.http.receiver import Receiver, receiving

pytestmark = pytest.mark.acceptance

BATCH = 50


class Writer(threading.Thread):
    """Writes new documents all the time, each on any node that responds."""

    def __init__(self, nodes: Cluster) -> None:
        super().__init__()
        self.nodes = nodes
        self.written: dict[str, str] = {}
        self.is_done = threading.Event()

    def run(self) -> None:
        number = 0
        while not self.is_done.wait(0.02):
            for node in self.nodes.alive:
                number += 1
                batch = [{"id": f"orders/{number}-{each}", "document": {"Number": each}} for each in range(10)]
                try:
                    answer = node.post("/databases/Shop/docs", batch, headers=HERE)
                except httpx.HTTPError, OSError:  # it was killed
                    continue
                if answer.is_success:
                    self.written.update({each["@id"]: each["@change-vector"] for each in answer.json()})


@contextmanager
def writing(nodes: Cluster) -> Iterator[Writer]:
    writer = Writer(nodes)
    writer.start()
    try:
        yield writer
    finally:
        writer.is_done.set()
        writer.join()


def task(node: ClusterNode, name: str) -> dict[str, Any]:
    """Return a task as a node shows it; nothing when it does not respond."""
    answer = node.get("/databases/Shop/tasks", timeout=20.0)
    return next((each for each in answer.json() if each["name"] == name), {}) if answer.is_success else {}


def shop(nodes: Cluster) -> ClusterNode:
    """Start three nodes with a database, and return the first one."""
    nodes.trio(*QUICK)
    create(nodes["node1"], "Shop", replicationFactor=3)
    until_members(nodes, nodes["node1"], "Shop", "node1", "node2", "node3")
    return nodes["node1"]


def restart(nodes: Cluster, *names: str) -> None:
    for name in names:
        nodes[name].start()
    for name in names:
        nodes[name].ready()


def test_external_replication_continues_when_its_node_or_its_destination_is_killed(tmp_path: Path) -> None:
    """Nothing is lost, and every version is stored once."""
    with cluster(tmp_path / "here") as nodes, cluster(tmp_path / "there") as there:
        first, far = shop(nodes), there.start("far", *QUICK).ready()
        there.start("second", "--peer", far.url, *QUICK).ready()
        create(far, "Copy", replicationFactor=2)  # with one copy, its changes would not be numbered one by one
        until_members(there, far, "Copy", "far", "second")
        definition = {"replicate": {"to": far.url, "database": "Copy"}}
        assert first.put("/databases/Shop/tasks/offsite", definition).is_success

        def count() -> int:
            return int(far.get("/actuator/documents").json()["databases"]["Copy"]["documents"])

        with writing(nodes) as writer:
            until(lambda: count() > 50, "documents arrive", nodes.describe)
            owner = task(first, "offsite")["node"]
            nodes[owner].kill_machine()
            left = nodes.alive[0]
            until(
                lambda: task(left, "offsite").get("node") not in (owner, None), "another node does it", nodes.describe
            )
            reached = count()
            until(lambda: count() > reached + 50, "more documents arrive", nodes.describe)
            restart(nodes, owner)
            far.kill_machine()
            until(lambda: "does not respond" in (task(left, "offsite").get("reason") or ""), "it waits", nodes.describe)
            far.start().ready()
            reached = count()
            until(lambda: count() > reached + 50, "it continues", nodes.describe)
        until(lambda: count() >= len(writer.written), "everything is there", nodes.describe)
        until(lambda: task(left, "offsite").get("state") == "idle", "nothing to do", nodes.describe)
        for id_, vector in list(writer.written.items())[::37]:
            found = far.get(f"/databases/Copy/docs/{id_}").json()
            assert found["@metadata"]["@change-vector"] == vector
        stored = far.get("/actuator/documents").json()["databases"]["Copy"]
        assert stored["position"] == stored["documents"], "a version was stored twice"

        pinned = next(name for name in nodes.nodes if name != "node1")
        assert first.put("/databases/Shop/tasks/offsite", {**definition, "node": pinned}).is_success
        until(lambda: task(first, "offsite").get("node") == pinned, "it moves", nodes.describe)
        nodes[pinned].kill_machine()
        until(lambda: "it may run on" in (task(first, "offsite").get("reason") or ""), "it waits", nodes.describe)
        first.put("/databases/Shop/docs/orders/last", {"Number": 0}).raise_for_status()
        until(lambda: task(first, "offsite").get("lag") == 1, "one document waits", nodes.describe)
        assert far.get("/databases/Copy/docs/orders/last").status_code == 404
        restart(nodes, pinned)
        until(lambda: far.get("/databases/Copy/docs/orders/last").is_success, "it continues", nodes.describe)


@pytest.mark.durability
def test_a_webhook_pauses_without_a_majority_and_gets_everything_later(tmp_path: Path) -> None:
    """A version comes twice only if its node was killed before it had recorded the response."""
    with cluster(tmp_path) as nodes, receiving() as receiver:
        first = shop(nodes)
        hook = {"collection": "Orders", "webhook": {"url": receiver.url, "size": BATCH}}
        assert first.put("/databases/Shop/tasks/billing", hook).is_success
        with writing(nodes) as writer:
            until(lambda: len(receiver.accepted) > 100, "documents arrive", nodes.describe)
            owner = task(first, "billing")["node"]
            nodes[owner].kill_machine()
            reached = len(receiver.accepted)
            until(lambda: len(receiver.accepted) > reached + 100, "another node continues", nodes.describe)
            restart(nodes, owner)
            until_members(nodes, first, "Shop", "node1", "node2", "node3")
            owner = task(first, "billing")["node"]
            others = [name for name in nodes.nodes if name != owner]
            for name in others:
                nodes[name].kill_machine()
            until(
                lambda: "until the cluster can decide" in (task(nodes[owner], "billing").get("reason") or ""),
                "it pauses",
                nodes.describe,
            )
            paused, known = len(receiver.accepted), len(writer.written)
            until(lambda: len(writer.written) > known + 100, "documents are written", nodes.describe)
            assert len(receiver.accepted) == paused
            restart(nodes, *others)
            until(lambda: len(receiver.accepted) > paused, "it continues", nodes.describe)
        until(lambda: versions(receiver).keys() >= set(writer.written.items()), "everything has come", nodes.describe)
        twice = [version for version, count in versions(receiver).items() if count > 1]
        assert len(twice) <= 2 * BATCH, "more than the last batch of a killed node came again"


def versions(receiver: Receiver) -> Counter[tuple[str, str]]:
    """Return how often each version has come."""
    return Counter(
        (each["@metadata"]["@id"], each["@metadata"]["@change-vector"])
        for _, documents in list(receiver.requests)
        for each in documents
    )
