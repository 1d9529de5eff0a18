"""Disks that are full: nothing is acknowledged that was not written, the node says so, and goes on with room again."""

from __future__ import annotations

import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from app_framework.cluster.store.snapshot import read_snapshot
from app_framework.testing import ContextRunner
from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.processes import af
from tests.acceptance.trouble import _ALONE, SmallDisk, _may_mount, lasting_disk

pytestmark = pytest.mark.acceptance

HEALTH = "--management.endpoint.health.show-details=always"


def member_ids(node: ClusterNode) -> list[str]:
    """Return the members as a node shows them."""
    return [each["_id"] for each in node.view().get("nodes", [])]


def unwrapped_log(node: ClusterNode) -> str:
    """Return the log as one line, because the length of a path decides where its lines break."""
    return " ".join(node.log().split())


def health_of(node: ClusterNode) -> dict[str, Any]:
    """Return what the node's health says of its cluster."""
    found: dict[str, Any] = node.get("/actuator/health").json()["components"]["cluster"]
    return found


def started_on_small_disk(nodes: Cluster, name: str, *arguments: str) -> SmallDisk:
    """Start a node whose data is on a disk of its own."""
    node = nodes.nodes[name] = ClusterNode(nodes.folder, name, *arguments)
    disk = SmallDisk(node, "160m")
    node.start().ready()
    return disk


def test_a_lone_node_with_a_full_disk_refuses_says_why_and_goes_on_with_room(tmp_path: Path) -> None:
    """The change is not acknowledged and not there; within the lease the node has no lead; then all comes back."""
    with cluster(tmp_path) as nodes:
        disk = started_on_small_disk(nodes, "a", HEALTH)
        node = nodes["a"]
        waiting = nodes.start("w", "--cluster.bootstrap=false").ready()
        disk.fill()
        answer = node.post("/api/cluster/register", {"url": waiting.url})
        problem = answer.json()
        assert (answer.status_code, problem["retryable"]) == (503, True), problem
        assert "cannot be written" in problem["detail"]
        assert "nothing was acknowledged" in problem["detail"]
        assert (member_ids(node), waiting.view()["state"]) == (["a"], "PASSIVE")
        until(lambda: node.view()["leaderId"] is None, "it does not lead on what it cannot write", node.log)
        assert health_of(node)["status"] == "UNKNOWN"
        assert "cannot be written" in health_of(node)["details"]["reason"]
        later = node.post("/api/cluster/register", {"url": waiting.url}).json()
        assert (later["code"], "cannot be written" in later["detail"]) == ("NO_QUORUM", True), later
        status = af(tmp_path, "cluster", "status", "--url", node.url)
        assert (status.code, "Free up disk space" in status.out) == (2, True), status.out
        assert "cannot be written" in node.log()
        disk.clear()
        until(lambda: node.view()["state"] == "LEADER", "it leads again", node.log)
        assert node.post("/api/cluster/register", {"url": waiting.url}).status_code == 200
        assert "Traceback" not in node.log()


@pytest.mark.parametrize(
    "full", [pytest.param("node1", marks=pytest.mark.durability), "node3"], ids=["leader", "follower"]
)
def test_one_of_three_with_a_full_disk_does_not_stop_the_others_and_comes_back(full: str, tmp_path: Path) -> None:
    """Two decide, the third says what it lacks; with room again it knows everything and votes."""
    with cluster(tmp_path) as nodes:
        disk = None
        for name in ("node1", "node2", "node3"):
            peers = [] if name == "node1" else ["--peer", nodes["node1"].url]
            if name == full:
                disk = started_on_small_disk(nodes, name, *peers)
            else:
                nodes.start(name, *peers).ready()
        assert disk is not None
        nodes.until_tolerates(1)
        disk.fill()
        watcher = nodes.start("w", "--peer", nodes["node2"].url, "--cluster.node.type=watcher").ready()
        nodes.until_agreed(4, members=4)
        until(lambda: "No space left on device" in unwrapped_log(nodes[full]), "it says so", nodes[full].log)
        until(lambda: nodes["node2"].view()["tolerates"] == 0, "it does not count as a voter", nodes.describe)
        assert nodes["node2"].post("/api/cluster/deregister", {"node": "w"}).status_code == 200
        del nodes.nodes["w"]
        disk.clear()
        try:
            nodes.until_agreed(3, members=3)
            nodes.until_tolerates(1)
            assert "Traceback" not in nodes[full].log()
            assert unwrapped_log(nodes[full]).count("No space left on device") < 10, "it is said, not repeated"
        finally:
            nodes.nodes["w"] = watcher


def test_a_cluster_whose_majority_had_full_disks_decides_again_by_itself(tmp_path: Path) -> None:
    """No node has to be restarted, the disks are named meanwhile, and every decision is still there."""
    with cluster(tmp_path) as nodes:
        disks = [started_on_small_disk(nodes, "node1", HEALTH)]
        peer = ["--peer", nodes["node1"].url]
        disks.append(started_on_small_disk(nodes, "node2", *peer))
        third = nodes.start("node3", *peer, HEALTH).ready()
        nodes.until_tolerates(1)
        members = member_ids(third)
        for disk in disks:
            disk.fill()
        for node in ("node1", "node2"):
            said = f"{node} cannot store decisions, because the disk of {nodes[node].folder}"
            until(lambda said=said: said in third.view()["summary"], "the disk is named", nodes.describe)
            assert said in health_of(third)["details"]["trouble"]
            assert said in af(tmp_path, "cluster", "status", "--url", third.url).out
        until(lambda: third.view()["leaderId"] is None, "nobody can decide", nodes.describe)
        for disk in disks:
            disk.clear()
        nodes.until_agreed(3, members=3)
        nodes.until_tolerates(1)
        assert member_ids(third) == members
        assert third.post("/api/cluster/deregister", {"node": "node2"}).status_code == 200


def test_a_node_starts_on_a_full_disk_again_and_again(tmp_path: Path) -> None:
    """After kill -9, too. It serves reads, says which disk refuses writes, and goes on when there is room."""
    with cluster(tmp_path) as nodes:
        node = nodes.nodes["a"] = ClusterNode(tmp_path, "a", HEALTH)
        with lasting_disk(node, "40m") as disk:
            node.start().ready()
            assert node.post("/databases", {"name": "Spade"}).status_code == 201
            places = ("/databases/Spade/docs/1", "/tables/entries/entries/1")
            for place in places:
                assert node.put(place, {"value": 1}).is_success
            until((disk.path / "reserve").exists, "there is a reserve", node.log)
            disk.fill()
            for end in (node.kill, node.stop, node.kill):
                end()
                disk.fill()
                node.start().ready()
                until(lambda: free_bytes(disk) == 0, "the space is reserved again", node.log)
                assert all(node.get(place).json()["value"] == 1 for place in places)
                for place in places:
                    refused = node.put(place, {"value": "x" * 50_000})
                    assert refused.status_code == 503, refused.text
                    assert f"{node.folder}/data/" in refused.json()["detail"]
                    assert "0.0 MB are free. Free up disk space" in refused.json()["detail"]
                assert all(node.get(place).json().get("value") == 1 for place in places), "reads go on after a refusal"
                full = node.get("/actuator/health").json()["components"]["diskSpace"]
                assert "is full; free up some space" in full["details"]["reason"]
            assert node.log().count("Until then, the node serves reads and may reject writes") == 3
            disk.clear()
            until(lambda: all(node.put(place, {"value": 2}).is_success for place in places), "it goes on", node.log)
            node.kill()


@pytest.mark.parametrize("folder", ["data", "data/documents", "volume"])
def test_a_read_only_folder_is_named_and_not_taken_for_damage(tmp_path: Path, folder: str) -> None:
    if not _may_mount():
        pytest.skip("this user may not mount a disk, not even in a namespace of its own")
    settings = "{app.data-dir: data, server.port: 0, database.path: volume/a.duckdb, documents.databases: {Shop: {}}}"
    (tmp_path / "application.yml").write_text(settings)
    with ContextRunner().installed().directory(tmp_path).yaml(settings).run():
        pass
    script = f"mount --bind -o ro {folder} {folder} && exec '{sys.executable}' -m app_framework run"
    ended = subprocess.run(
        [*_ALONE, "sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False
    )
    assert "is read-only for this user: mount its disk for writing" in " ".join(ended.stderr.split()), ended.stderr
    assert "damaged" not in ended.stderr


def free_bytes(disk: SmallDisk) -> int:
    """Return the free space, as a file system counts it: in whole blocks."""
    return shutil.disk_usage(disk.path).free


def test_the_copy_of_the_cluster_metadata_is_written_again_when_there_is_room(tmp_path: Path) -> None:
    """A lost cluster is rebuilt from it, so it must not stay behind for good."""
    with cluster(tmp_path) as nodes:
        founder = nodes.start("a").ready()
        disk = started_on_small_disk(nodes, "b", "--peer", founder.url)
        nodes.until_agreed(2)
        snapshot = disk.path / "cluster/snapshot.json"
        # A write first deletes the previous copy. Further links keep that from making room for the new one.
        for number, file in enumerate([*snapshot.parent.glob("snapshot*")]):
            with suppress(FileNotFoundError):
                (disk.path / f"link-{number}").hardlink_to(file)
        disk.fill()
        waiting = nodes.start("w", "--peer", founder.url, "--cluster.node.type=watcher").ready()
        until(lambda: "No space left on device" in nodes["b"].log(), "it says so", nodes["b"].log)
        disk.clear()
        until(lambda: waiting.name in names_in(snapshot), "the copy is whole again", nodes.describe)


def names_in(snapshot: Path) -> str:
    """Return the registry of a snapshot as text."""
    entry = read_snapshot(snapshot).entry("registry")
    return entry.value.decode() if entry is not None else ""
