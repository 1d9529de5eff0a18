"""Real nodes that get an earlier copy of their data folder back, as from a snapshot of a virtual machine."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import ClusterNode, cluster, until
from tests.acceptance.documents import create, get, put

pytestmark = pytest.mark.acceptance

KEYS = [f"k{number}" for number in range(20)]


def entries(node: ClusterNode, table: str = "prices") -> list[object]:
    """Return the values of all entries as a node returns them; statuses in the place of values that it refuses."""
    answers = [node.get(f"/tables/{table}/entries/{key}", timeout=20) for key in KEYS]
    return [answer.json()["value"] if answer.is_success else answer.status_code for answer in answers]


def is_copied(node: ClusterNode, table: str) -> bool:
    """Return whether two nodes have all entries of a table."""
    return all(len(each["copies"]) == 2 for each in node.get(f"/tables/{table}/partitions").json()["partitions"])


def fill(node: ClusterNode, table: str, value: str) -> None:
    """Write all entries. With a key, the node retries a write whose response is lost while a partition moves."""
    for key in KEYS:
        headers = {"Idempotency-Key": f"{value}-{key}"}
        answer = node.put(f"/tables/{table}/entries/{key}", {"value": value}, headers=headers)
        assert answer.is_success, answer.text


def batch(node: ClusterNode, acknowledge: str = "") -> tuple[set[str], str]:
    """Return the ids of the next documents of the subscription, and the token of the batch."""
    request = {"worker": "w", "wait": "5s"} | ({"acknowledge": acknowledge} if acknowledge else {})
    answer = node.post("/databases/Shop/subscriptions/all/batch", request).raise_for_status().json()
    return {each["@metadata"]["@id"] for each in answer["documents"]}, answer["batch"]


def last_position(node: ClusterNode) -> str:
    """Return the position after all changes of the database."""
    with httpx.stream("GET", f"{node.url}/databases/Shop/changes", timeout=20) as answer:
        return next(line for line in answer.iter_lines() if line.startswith("id: ")).removeprefix("id: ")


@pytest.mark.durability
def test_a_node_with_an_earlier_disk_hides_and_replaces_nothing_new(tmp_path: Path) -> None:
    """Both nodes were off, and start at the same time. The database has its only copy on the earlier disk."""
    with cluster(tmp_path) as nodes:
        a = nodes.start("a").ready()
        b = nodes.start("b", "--peer", a.url).ready()
        assert a.post("/tables", {"name": "prices", "copies": 2}).is_success
        create(a, "Shop", members=["b"])
        assert a.post("/databases/Shop/subscriptions", {"name": "all"}).is_success
        fill(a, "prices", "old")
        assert put(b, "Shop/orders/old", {}).is_success
        until(lambda: is_copied(a, "prices"), "both have all entries", nodes.describe)
        b.kill()
        shutil.copytree(b.folder / "data", tmp_path / "snapshot", symlinks=True)
        b.start().ready()
        fill(a, "prices", "new")
        for number in range(5):
            assert put(b, f"Shop/orders/lost-{number}", {}).is_success
        found, token = batch(b)
        assert len(found) == 6
        position = last_position(b)
        for node in (b, a):
            node.kill_machine()
        shutil.rmtree(b.folder / "data")
        shutil.move(tmp_path / "snapshot", b.folder / "data")
        for node in (b, a):
            node.start()
        for node in (b, a):
            node.ready()
        until(lambda: entries(a) == entries(b) == ["new"] * len(KEYS), "all entries are new", nodes.describe)
        written = {f"orders/new-{number}" for number in range(12)}
        for id_ in written:
            assert put(b, f"Shop/{id_}", {}).is_success
        assert batch(b, token)[0] == written
        answer = b.get("/databases/Shop/changes", headers={"Last-Event-ID": position})
        assert (answer.status_code, answer.json()["code"]) == (410, "UNKNOWN_VERSION")


def test_readers_of_the_only_node_miss_nothing_after_an_earlier_disk(tmp_path: Path) -> None:
    """Nobody but its clients knows the changes that are lost. There are more new ones when they return."""
    with cluster(tmp_path) as nodes:
        a = nodes.start("a").ready()
        create(a, "Shop")
        assert a.post("/tables", {"name": "prices"}).is_success
        assert put(a, "Shop/orders/1", {"state": "old"}).is_success
        assert a.post("/databases/Shop/subscriptions", {"name": "all"}).is_success
        assert batch(a)[0] == {"orders/1"}  # it stays unacknowledged, so that the next batch has it, too
        assert a.stop() == 0
        shutil.copytree(a.folder / "data", tmp_path / "snapshot", symlinks=True)
        a.start().ready()
        tag = put(a, "Shop/orders/1", {"state": "lost"}).headers["ETag"]
        names = {a.post("/databases/Shop/docs/orders/", {}).json()["@id"] for _ in range(5)}
        found, token = batch(a)
        assert found == {"orders/1", *names}
        position = last_position(a)
        version = a.put("/tables/prices/entries/k", {"value": "lost"}).json()["version"]
        a.kill()
        shutil.rmtree(a.folder / "data")
        shutil.move(tmp_path / "snapshot", a.folder / "data")
        a.start().ready()
        written = {f"orders/new-{number}" for number in range(12)}
        for id_ in written:
            assert put(a, f"Shop/{id_}", {}).is_success
        assert put(a, "Shop/orders/1", {"state": "new"}).headers["ETag"] != tag
        assert put(a, "Shop/orders/1", {}, **{"If-Match": tag}).json()["code"] == "CONCURRENCY"
        assert a.get("/databases/Shop/docs/orders/1", headers={"If-None-Match": tag}).json()["state"] == "new"
        assert a.post("/databases/Shop/docs/orders/", {}).json()["@id"] not in names
        assert written <= batch(a, token)[0]
        answer = a.get("/databases/Shop/changes", headers={"Last-Event-ID": position})
        assert (answer.status_code, answer.json()["code"]) == (410, "UNKNOWN_VERSION")
        assert a.put("/tables/prices/entries/k", {"value": "new"}).json()["version"] > version


def test_a_founder_with_an_earlier_disk_loses_nothing_to_a_node_that_returns_late(tmp_path: Path) -> None:
    """The disk has the consensus store, too. The founder waits for the other node, and then goes on alone."""
    value = "/databases/Shop/compare-exchange/name"
    with cluster(tmp_path) as nodes:
        a = nodes.start("a", "--management.endpoint.health.show-details=always").ready()
        b = nodes.start("b", "--peer", a.url, "--management.endpoint.health.show-details=always").ready()
        assert a.post("/tables", {"name": "prices", "copies": 2}).is_success
        create(a, "Shop", members=["a", "b"])
        until(lambda: is_copied(a, "prices"), "both have the table", nodes.describe)
        fill(a, "prices", "old")
        assert a.put(f"{value}?index=0", {"value": "old"}).is_success
        for node in (b, a):
            node.kill_machine()
        shutil.copytree(a.folder / "data", tmp_path / "snapshot", symlinks=True)
        for node in (a, b):
            node.start()
        for node in (a, b):
            node.ready()
        fill(a, "prices", "new")
        assert a.put(f"{value}?index=1", {"value": "new"}).is_success
        assert put(a, "Shop/orders/new", {}).is_success
        assert a.post("/tables", {"name": "late", "copies": 2}).is_success
        until(lambda: is_copied(a, "late"), "both have the later table", nodes.describe)
        fill(a, "late", "new")
        for node in (b, a):
            node.kill_machine()
        shutil.rmtree(a.folder / "data")
        shutil.move(tmp_path / "snapshot", a.folder / "data")
        a.start().ready()
        until(lambda: "waits for b" in a.get("/actuator/health/documents").text, "the health names b", nodes.describe)
        until(
            lambda: a.put(f"/tables/prices/entries/{KEYS[0]}", {"value": "alone"}).is_success,
            "it goes on alone",
            nodes.describe,
        )
        b.start().ready()
        expected = ["alone", *["new"] * (len(KEYS) - 1)]
        until(lambda: entries(a) == entries(b) == expected, "both have the newest entries", nodes.describe)
        for node in (a, b):
            assert entries(node, "late") == ["new"] * len(KEYS)
            assert node.get(value).json()["value"] == "new"
            until(lambda node=node: get(node, "Shop/orders/new") == {}, "the document is there", nodes.describe)
        kept = b.folder / "data" / "conflicts" / "table-prices.jsonl"
        (lost,) = map(json.loads, kept.read_text().splitlines())
        assert (lost["key"], lost["entry"]["value"]) == (KEYS[0], "new")
        assert str(kept.relative_to(b.folder)) in b.get("/actuator/health/cluster").text
        assert "old snapshot" in b.log()
        kept.unlink()
        assert b.get("/actuator/health/cluster").json()["status"] == "UP"
