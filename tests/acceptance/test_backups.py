"""Backups of real nodes that are killed while they work."""

from __future__ import annotations

import hashlib
import json
import subprocess
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.documents import QUICK, create, get, put, until_members
from tests.acceptance.processes import AF, af, clean_environ

pytestmark = pytest.mark.acceptance

NODES = ("node1", "node2", "node3")
DOCUMENTS = 100
PHOTO = b"photo" * 4_000_000


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Cluster]:
    with cluster(tmp_path) as found:
        yield found


def backups(folder: Path, database: str) -> list[dict[str, Any]]:
    """Return the manifests of all complete backups of a database, the oldest first."""
    found = sorted((folder / "databases" / database).glob("*Z-*/manifest.json"))
    return [json.loads(path.read_text()) | {"id": path.parent.name} for path in found]


def run(node: ClusterNode, *arguments: str) -> str:
    """Run a command of `af` for a node, which succeeds."""
    done = af(node.folder, *arguments, environ={"AF_URL": node.url})
    assert done.code == 0, done.err
    return done.out


def test_another_node_goes_on_with_the_backups_of_a_killed_one(nodes: Cluster, tmp_path: Path) -> None:
    """None is missed, and none is made twice."""
    folder = tmp_path / "backups"
    nodes.trio(*QUICK, f"--backup.to={folder}", "--backup.full=0 0 1 1 *", "--backup.incremental=* * * * *")
    create(nodes["node1"], "Spade", replicationFactor=3)
    until_members(nodes, nodes["node1"], "Spade", *NODES)
    put(nodes["node1"], "Spade/users/1", {"Name": "Ada"})
    until(lambda: len(backups(folder, "Spade")) >= 1, "the first backup", nodes.describe, 90)
    owner = backups(folder, "Spade")[-1]["by"]
    nodes[owner].kill_machine()
    alive = next(node for node in nodes.alive)
    until(lambda: put(alive, "Spade/users/2", {"Name": "Grace"}).is_success, "a write", nodes.describe)
    until(lambda: len(backups(folder, "Spade")) >= 4, "three more backups", nodes.describe, 240)
    made = backups(folder, "Spade")
    minutes = [int(each["id"][11:13]) * 60 + int(each["id"][14:16]) for each in made]
    assert [minute - minutes[0] for minute in minutes] in ([0, 1, 2, 3], [0, 1, 2, 3 - 1440]), minutes
    assert owner not in {each["by"] for each in made[1:]}
    assert all(after["base"] == before["id"] for before, after in pairwise(made))
    (task,) = [each for each in alive.get("/databases/Spade/tasks").json() if each["kind"] == "backup"]
    assert (task["state"], task["node"]) == ("idle", made[-1]["by"])
    run(alive, "restore", str(folder), "--database", "Spade", "--as", "Restored")
    assert get(alive, "Restored/users/2", here=False) == {"Name": "Grace"}


@pytest.mark.durability
def test_an_unfinished_backup_is_ignored_and_a_whole_one_survives_every_deletion(
    nodes: Cluster, tmp_path: Path
) -> None:
    """Documents, revisions and attachments of a restored database are those that were backed up."""
    folder = tmp_path / "backups"
    nodes.trio(*QUICK)
    first, other = nodes["node1"], nodes["node2"]
    create(first, "Spade", replicationFactor=3, settings={"revisions": {"Users": 5}})
    until_members(nodes, first, "Spade", *NODES)
    with httpx.Client(base_url=first.url, timeout=20) as http:
        for number in range(DOCUMENTS):
            document = {"Number": number, "@metadata": {"@collection": "Users"}}
            assert http.put(f"/databases/Spade/docs/users/{number}", json=document).is_success
    put(first, "Spade/users/1", {"Number": -1, "@metadata": {"@collection": "Users"}})
    photo = "/databases/{}/attachments/photo?id=users/1"
    assert httpx.put(first.url + photo.format("Spade"), content=PHOTO, timeout=60).is_success

    command = [str(AF), "backup", "--to", str(folder), "--database", "Spade"]
    interrupted = subprocess.Popen(command, env=clean_environ(AF_URL=first.url), stderr=subprocess.DEVNULL)
    until(lambda: any(folder.glob("databases/Spade/*.unfinished")), "the beginning of a backup")
    interrupted.kill()
    interrupted.wait()
    assert backups(folder, "Spade") == []
    refused = af(first.folder, "restore", str(folder), environ={"AF_URL": first.url})
    assert (refused.code, "complete backup" in refused.err) == (1, True), refused.err

    def state(database: str) -> tuple[Any, ...]:
        found = other.get(f"/databases/{database}/docs/users/1").json()
        revisions = other.get(f"/databases/{database}/revisions?id=users/1").json()
        content = other.get(photo.format(database), timeout=30).content
        query = other.post(f"/databases/{database}/query", {"limit": 1000, "order": ["@id"]}).json()["results"]
        return found, revisions, hashlib.sha256(content).hexdigest(), query

    run(first, *command[1:])
    before = state("Spade")
    assert (len(before[3]), before[2]) == (DOCUMENTS, hashlib.sha256(PHOTO).hexdigest())
    with httpx.Client(base_url=first.url, timeout=20) as http:
        for number in range(DOCUMENTS):
            assert http.delete(f"/databases/Spade/docs/users/{number}").is_success
    until(lambda: get(other, f"Spade/users/{DOCUMENTS - 1}") is None, "the deletion on another replica", nodes.describe)
    run(other, "backup", "check", str(folder))
    run(other, "restore", str(folder), "--database", "Spade", "--as", "Restored")
    assert state("Restored") == before
    until_members(nodes, first, "Restored", *NODES)
