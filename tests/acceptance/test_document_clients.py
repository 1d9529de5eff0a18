"""Clients of document databases while real nodes are killed and paused."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework.client import AllNodesDownError, DocumentConflictError, DocumentStore, ReplicationTimeoutError
from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.documents import HERE, until_there

pytestmark = pytest.mark.acceptance

NOBODY = "http://127.0.0.1:9"
FAILOVER_S = 1.0


SUPERVISOR = ("--documents.supervisor.preferred-after=2s", "--documents.supervisor.rehab-after=6s")


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Cluster]:
    with cluster(tmp_path) as found:
        found.trio(*SUPERVISOR)
        yield found


def create(nodes: Cluster, name: str, *members: str, **settings: Any) -> None:
    """Create a database, and wait until all of its nodes serve it."""
    first = nodes[members[0]]
    body = {"name": name, "members": members, "settings": settings}
    until(lambda: first.post("/databases", body).status_code in (201, 409), f"{name} is created", nodes.describe)
    until(lambda: all(serves(nodes[member], name) for member in members), f"{name} is complete", nodes.describe)


def serves(node: ClusterNode, name: str) -> bool:
    """Whether a node responds for a database itself, and not through another one."""
    answer = node.get(f"/databases/{name}/docs/none/1", headers={"X-No-Forward": "1"})
    return answer.status_code == 404 and "x-database-revision" in answer.headers


def ordered(node: ClusterNode, name: str) -> list[str]:
    """Return the names of the nodes of a database, in the order of preference that one node knows."""
    return [str(each["node"]) for each in node.get(f"/databases/{name}/topology").json()["nodes"]]


def write(store: DocumentStore, id_: str, **fields: Any) -> float:
    """Write a document and return how long it took."""
    began_s = time.monotonic()
    with store.session() as session:
        session.store(fields, id_)
        session.save_changes()
    return time.monotonic() - began_s


def read(store: DocumentStore, id_: str) -> dict[str, Any] | None:
    with store.session() as session:
        return session.load(id_)


CHILD = """
import sys
from app_framework.client import DocumentStore
with DocumentStore(sys.argv[1], "Spade", cache_folder=sys.argv[2]) as store, store.session() as session:
    print(session.load("users/1")["Name"])
"""


def run_client(url: str, cache: Path) -> subprocess.CompletedProcess[str]:
    """Run a client in a process of its own, which remembers nothing but its cache."""
    command = [sys.executable, "-c", CHILD, url, str(cache)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, env=os.environ.copy())


def test_any_node_is_enough_and_a_later_run_knows_the_others(nodes: Cluster, tmp_path: Path) -> None:
    """A dead URL in the list, a dead node after a restart of the client, and no node at all."""
    create(nodes, "Spade", "node1", "node2")
    cache = tmp_path / "cache"
    with DocumentStore([NOBODY, nodes["node3"].url], "Spade", cache_folder=tmp_path / "other") as store:
        write(store, "users/1", Name="Ada")
    until(
        lambda: nodes["node2"].get("/databases/Spade/docs/users/1", headers=HERE).status_code == 200,
        "the other copy has it",
    )
    url = nodes["node1"].url
    assert run_client(url, cache).stdout == "Ada\n"
    nodes["node1"].kill_machine()
    done = run_client(url, cache)
    assert done.stdout == "Ada\n", done.stderr
    nodes["node2"].kill_machine()
    nodes["node3"].kill_machine()
    with DocumentStore(url, "Spade", cache_folder=cache) as store, pytest.raises(AllNodesDownError) as caught:
        read(store, "users/1")
    assert {node for node, _ in caught.value.tried} == {nodes["node1"].url, nodes["node2"].url}
    assert all(reason for _, reason in caught.value.tried)
    assert json.loads(next(cache.glob("*.json")).read_text())["name"] == "Spade"


@pytest.mark.parametrize("how", ["kill", "pause"])
def test_a_client_leaves_a_failed_node_within_a_second(nodes: Cluster, tmp_path: Path, how: str) -> None:
    """Reads and writes go on at the next node, and later at the preferred one again."""
    create(nodes, "Spade", "node1", "node2", "node3")
    with DocumentStore([node.url for node in nodes.alive], "Spade", cache_folder=tmp_path / "cache") as store:
        write(store, "users/1", Name="Ada")
        preferred = nodes[ordered(nodes["node1"], "Spade")[0]]
        until(
            lambda: all(node.get("/databases/Spade/docs/users/1", headers=HERE).is_success for node in nodes.alive),
            "all have it",
        )
        preferred.kill_machine() if how == "kill" else preferred.pause()
        assert write(store, "users/2", Name="Bo") < FAILOVER_S
        assert read(store, "users/1") == {"Name": "Ada"}
        others = [node for node in nodes.nodes.values() if node is not preferred]
        until(lambda: ordered(others[0], "Spade")[0] != preferred.name, "another one is preferred", nodes.describe)
        if how == "kill":
            preferred.start().ready()
        else:
            preferred.resume()
        # A node that was paused responds with what it has, until it hears of the changes that it missed.
        until(lambda: serves(preferred, "Spade"), "it answers itself", nodes.describe)
        until_there(nodes, preferred, "Spade/users/2", {"Name": "Bo"})
        assert ordered(others[0], "Spade")[-1] == preferred.name, "it comes back as the last one"

        def is_known() -> bool:
            assert read(store, "users/2") == {"Name": "Bo"}
            (known,) = [json.loads(path.read_text()) for path in (tmp_path / "cache").glob("*.json")]
            return bool(known["members"][0] == nodes[ordered(others[0], "Spade")[0]].url)

        until(is_known, "the client knows the new order", nodes.describe)


def test_writes_through_another_member_count_once_while_the_first_one_is_frozen(nodes: Cluster) -> None:
    """Wherever it is in the middle of a write. Each client creates documents, and counts in one of its own."""
    create(nodes, "Spade", "node1", "node2", "node3")
    created: list[str] = []
    is_over = threading.Event()

    def count(node: ClusterNode, path: str) -> None:
        tag = node.put(path, {}).raise_for_status().headers["etag"]
        while not is_over.is_set():
            created.append(node.post("/databases/Spade/docs/orders/", {}).raise_for_status().json()["@id"])
            tag = node.put(path, {"n": len(created)}, headers={"If-Match": tag}).raise_for_status().headers["etag"]

    with ThreadPoolExecutor(8) as clients:
        counting = [
            clients.submit(count, nodes[f"node{2 + number % 2}"], f"/databases/Spade/docs/counters/{number}")
            for number in range(8)
        ]
        try:
            for step in (nodes["node1"].pause, nodes["node1"].resume, is_over.set):
                goal = len(created) + 50
                until(lambda goal=goal: len(created) > goal or any(map(Future.done, counting)), "further writes")
                step()
        finally:
            is_over.set()
        for client in counting:
            client.result()

    def has_each_once(node: ClusterNode) -> bool:
        query = {"collection": "Orders", "limit": 10_000}
        found = node.post("/databases/Spade/query?consistency=stale", query).json()["results"]
        conflicts = node.get("/databases/Spade/conflicts?consistency=stale").json()
        return sorted(each["@metadata"]["@id"] for each in found) == sorted(created) and not conflicts

    until(lambda: all(map(has_each_once, nodes.alive)), "every write is there once", nodes.describe)


def test_a_client_goes_on_at_its_side_of_a_split(nodes: Cluster, tmp_path: Path) -> None:
    """Both sides accept writes; afterwards nothing is lost, and conflicts are those of the same document."""
    create(nodes, "Spade", "node1", "node2", "node3")
    create(nodes, "Fork", "node1", "node2", "node3", conflicts={"default": "latest"})
    names = ("Spade", "Fork")
    mine, theirs = nodes["node2"], [nodes["node1"], nodes["node3"]]
    with (
        DocumentStore([node.url for node in theirs], cache_folder=tmp_path / "theirs") as others,
        DocumentStore([node.url for node in nodes.alive], cache_folder=tmp_path / "mine") as store,
    ):

        def save(target: DocumentStore, side: str) -> None:
            for name in names:
                with target.session(name, optimistic_concurrency=False) as session:
                    session.store({"side": side}, "users/1")
                    session.store({"side": side}, f"users/{side}")
                    session.save_changes()

        save(store, "before")
        mine.pause()
        save(others, "theirs")
        for node in theirs:
            node.pause()
        mine.resume()
        save(store, "mine")
        for node in theirs:
            node.resume()
        for node in nodes.alive:
            for name in names:
                for id_ in ("users/before", "users/theirs", "users/mine"):
                    path = f"/databases/{name}/docs/{id_}"
                    until(lambda node=node, path=path: node.get(path, headers=HERE).is_success, path, nodes.describe)  # type: ignore[misc]
        with store.session("Spade") as session:
            with pytest.raises(DocumentConflictError) as caught:
                session.load("users/1")
            assert {dict(each.document or {}).get("side") for each in caught.value.versions} >= {"mine", "theirs"}
            session.store({"side": "both"}, "users/1")
            session.save_changes()
            assert session.load("users/1") == {"side": "both"}
        with store.session("Fork") as session:
            assert session.load("users/1") == {"side": "mine"}


def test_a_write_waits_for_as_many_copies_as_wanted(nodes: Cluster, tmp_path: Path) -> None:
    """Too few copies are an error, and the document is stored all the same."""
    create(nodes, "Spade", "node1", "node2")
    create(nodes, "Single", "node1")
    create(nodes, "Trident", "node1", "node2", "node3")
    with DocumentStore(nodes["node1"].url, "Spade", wait_for_replicas=1, cache_folder=tmp_path / "cache") as store:
        write(store, "users/1", Name="Ada")
        assert nodes["node2"].get("/databases/Spade/docs/users/1", headers={"X-No-Forward": "1"}).is_success
        nodes["node2"].kill_machine()
        with store.session() as session:
            user = {"Name": "Bo"}
            session.store(user, "users/2")
            with pytest.raises(ReplicationTimeoutError) as caught:
                session.save_changes(wait_s=0.5)
            assert (caught.value.wanted, caught.value.confirmed) == (1, 0)
            assert nodes["node1"].get("/databases/Spade/docs/users/2").json()["Name"] == "Bo"
            user["Name"] = "Cy"
            assert session.save_changes(wait_for_replicas=0) == 1, "the session knows what was stored"
        for name in ("Single", "Trident"):
            with store.session(name, wait_for_replicas="majority") as session:
                session.store({"Name": "Di"}, "users/1")
                assert session.save_changes(wait_s=10) == 1
        nodes["node2"].start().ready()
        path = "/databases/Spade/docs/users/2"
        until(
            lambda: nodes["node2"].get(path, headers=HERE).json().get("Name") == "Cy",
            "it has everything",
            nodes.describe,
        )


def test_a_paused_node_does_not_execute_what_its_clients_have_given_up(tmp_path: Path) -> None:
    """They have written it elsewhere, and maybe something newer since."""
    with cluster(tmp_path) as nodes:
        node = nodes.start("node1").ready()
        create(nodes, "Spade", "node1")
        with httpx.Client(base_url=node.url) as client:
            for number in range(5):
                client.get("/databases/Spade/topology", timeout=20).raise_for_status()
                node.pause(servers=False)
                with pytest.raises(httpx.TimeoutException):
                    client.post("/databases/Spade/docs", json=[{"id": f"late/{number}", "document": {}}], timeout=0.1)
                node.resume(servers=False)
        put = node.post("/databases/Spade/docs", [{"id": "last/1", "document": {}}])
        assert put.status_code == 200
        assert node.get("/databases/Spade/query").json()["results"] == [node.get("/databases/Spade/docs/last/1").json()]


APPLICATION = """
from fastapi import APIRouter

from app_framework import Application
from app_framework.client import DocumentStore
from app_framework.web import Autowired

router = APIRouter()


@router.post("/notes/{id}")
async def add(id: str, text: str, store: Autowired[DocumentStore]) -> str:
    async with store.session("Spade") as session:
        session.store({"Text": text * 300_000}, f"notes/{id}")
        await session.save_changes()
    return "added"


@router.get("/notes")
def count(store: Autowired[DocumentStore]) -> int:
    with store.session("Spade") as session:
        return sum(len(note["Text"]) for note in session.query("Notes"))


app = Application(name="notes", sources=[router])
"""


def test_components_reach_databases_of_their_own_node_and_of_others(tmp_path: Path) -> None:
    """In coroutines and in threads, through the cluster's NATS servers, and while one of two copies is gone."""
    with cluster(tmp_path) as nodes:
        for name in ("node1", "node2", "node3"):
            (tmp_path / name).mkdir()
            (tmp_path / name / "main.py").write_text(APPLICATION)
        nodes.start("node1", "main:app").ready()
        for name in ("node2", "node3"):
            nodes.start(name, "main:app", "--peer", nodes["node1"].url).ready()
        nodes.until_tolerates(1)
        create(nodes, "Spade", "node1", "node2")
        for name in ("node1", "node3"):
            assert nodes[name].post(f"/notes/{name}?text=abcd").json() == "added"
            assert nodes[name].get("/notes", timeout=20).json() >= 1_200_000
        until(lambda: nodes["node2"].get("/notes", timeout=20).json() == 2_400_000, "the other copy has both")
        nodes["node1"].kill_machine()
        until(lambda: nodes["node3"].get("/notes", timeout=40).json() == 2_400_000, "the other copy answers")
