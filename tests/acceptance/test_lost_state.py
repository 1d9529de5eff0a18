"""Real nodes that lack the cluster metadata: new ones, earlier disks of a majority, damaged files."""

from __future__ import annotations

import os
import re
import shutil
import signal
import time
from collections.abc import Iterable
from pathlib import Path

import pytest

from app_framework.cluster.store.snapshot import read_snapshot
from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.damaged_state import damage
from tests.acceptance.documents import create, put
from tests.acceptance.processes import af

pytestmark = pytest.mark.acceptance

HEALTH = "--management.endpoint.health.show-details=always"
SOON = "--cluster.join-timeout=1s"
RULES = [f"/tables/rules/entries/e{number}" for number in range(12)]
NAME = "/databases/Shop/compare-exchange/names/ada"


def write_rules(node: ClusterNode, value: str) -> None:
    for path in RULES:
        until(lambda path=path: node.put(path, {"value": value}).is_success, "a write", node.log)  # type: ignore[misc]


def rules(node: ClusterNode) -> set[object]:
    answers = [node.get(path, timeout=30) for path in RULES]
    return {answer.json()["value"] if answer.is_success else answer.status_code for answer in answers}


def health(node: ClusterNode) -> str:
    return str(node.get("/actuator/health").json()["components"]["cluster"])


def start_trio(nodes: Cluster) -> list[ClusterNode]:
    nodes.trio(HEALTH, SOON)
    assert nodes["node1"].post("/tables", {"name": "rules", "policy": "consensus"}).is_success
    write_rules(nodes["node1"], "old")
    return list(nodes.nodes.values())


def until_copied(node: ClusterNode, text: str, count: int = 1) -> None:
    """Wait until the copy of the cluster metadata on the disk of a node has a text in some entries."""
    path = node.folder / "data/cluster/snapshot.json"
    until(lambda: sum(text.encode() in each.value for each in read_snapshot(path).entries) >= count, "it is copied")


def test_a_node_that_has_not_joined_refuses_every_list_until_it_has(tmp_path: Path) -> None:
    lists = {
        "/databases": "Shop",
        "/tables": "prices",
        "/tables/prices": "prices",
        "/tables/prices/partitions": "prices",
        "/tables/prices/entries?scope=cluster": "k1",
        "/tables/entries/entries?scope=cluster": "k1",
        "/tables/_system._clusternodes/entries": "first",
        "/backups": "Shop",
        "/backups?consistency=stale": "prices",
        "/backups/databases/Shop": "false",
        "/backups/tables/prices": "false",
        "/studio/tables?format=json": "prices",
        "/studio/databases?format=json": "Shop",
        "/studio/conflicts?format=json": "Shop",
    }
    with cluster(tmp_path) as nodes:
        first = nodes.start("first").ready()
        create(first, "Shop")
        assert put(first, "Shop/orders/1", {}).is_success
        assert first.post("/tables", {"name": "prices"}).is_success
        for table in ("prices", "entries"):
            assert first.put(f"/tables/{table}/entries/k1", {"value": 1}).is_success
        assert first.stop() == 0
        new = nodes.start("new", "--peer", first.url, SOON).ready()
        assert {path: new.get(path).status_code for path in lists} == dict.fromkeys(lists, 503)
        for path in ("/backups/tables/prices", "/backups/nodes/first", "/backups/cluster/cubes"):
            assert new.post(path, {}).status_code == 503, path
        for only in ((), ("--database", "Shop")):
            refused = af(tmp_path, "backup", "--to", "backups", "--url", new.url, *only)
            assert (refused.code != 0, "no member could be reached" in refused.err) == (True, True), refused
        assert not [path for path in (tmp_path / "backups").rglob("*") if path.is_file()]
        first.start()
        for path, content in lists.items():  # the first response is complete
            answers = []
            until(lambda: answers.append(new.get(path, timeout=30)) or answers[-1].status_code != 503, path)  # noqa: B023
            assert content in answers[-1].text or '"partial":true' in answers[-1].text, path


def test_without_a_majority_a_backup_fails_at_once_and_one_database_is_rescued(tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        a = nodes.start("a").ready()
        b = nodes.start("b", "--peer", a.url, SOON).ready()
        create(a, "Shop", members=["b"])
        assert a.post("/databases/Shop/subscriptions", {"name": "all"}).is_success
        assert a.post("/tables", {"name": "prices", "copies": 1}).is_success
        assert a.put(f"{NAME}?index=0", {"value": "users/1"}).is_success
        until_copied(b, "names/ada")
        a.kill_machine()
        b.kill_machine()
        b.start().ready()
        assert [each["name"] for each in b.get("/databases").json()] == ["Shop"]
        assert [each["name"] for each in b.get("/databases/Shop/tasks", timeout=20).json()] == ["all"]
        for only in ((), ("--database", "prices")):
            began_s = time.monotonic()
            refused = af(tmp_path, "backup", "--to", "backups", "--url", b.url, *only)
            assert (refused.code != 0, "cannot decide" in refused.err) == (True, True), refused
            assert time.monotonic() - began_s < 25, "the table's own limit is 30 s"
        assert af(tmp_path, "backup", "--to", "backups", "--url", b.url, "--database", "Shop").code == 0
        other = nodes.start("other").ready()
        assert af(tmp_path, "restore", "backups", "--url", other.url).code == 0
        assert other.get(NAME).json()["value"] == "users/1"


def take_names(node: ClusterNode, prefix: str) -> dict[str, int]:
    """Write compare-exchange values, and return their indexes by path."""
    paths = [f"{NAME}-{prefix}{number}" for number in range(10)]
    for path in paths:
        until(lambda: node.put(f"{path}?index=0", {"value": 1}, timeout=60).status_code in (200, 409), path, node.log)  # noqa: B023
    until(lambda: all(read_names(node, paths).values()), "they are read", node.log)
    return read_names(node, paths)


def read_names(node: ClusterNode, paths: Iterable[str]) -> dict[str, int]:
    return {path: node.get(path, timeout=60).json().get("index", 0) for path in paths}


def read_blocks(node: ClusterNode, folder: str = "nats") -> bytes:
    return b"".join(
        map(Path.read_bytes, sorted(node.folder.glob(f"data/cluster/{folder}/*/store/**/streams/**/*.blk")))
    )


def operate(node: ClusterNode, command: str) -> None:
    """Stop a node, run a command on its folder, and start it."""
    if not node.ended:
        assert node.stop() == 0
    blocks, confirmation = read_blocks(node), ["--yes-the-cluster-is=Cluster"] * (command == "recover")
    done = af(node.folder, "cluster", command, "--data-dir", "data", *confirmation)
    assert done.code == 0, done
    node.start().ready()
    assert read_blocks(node, "set-aside-1") == blocks


@pytest.mark.parametrize(
    ("third", "command"),
    [
        pytest.param("returns later", "recover", marks=pytest.mark.durability),
        ("keeps running", "replace"),
        ("returns later", "replace"),
        ("keeps running", "recover"),
        ("starts with them", "recover"),
    ],
)
def test_cluster_metadata_that_two_earlier_disks_lack_is_retained_by_the_third(
    third: str, command: str, tmp_path: Path
) -> None:
    with cluster(tmp_path) as nodes:
        a, b, c = start_trio(nodes)
        create(a, "Elsewhere", members=["node1", "node2"])  # the third node forwards its requests
        create(a, "Shop", members=["node1", "node2", "node3"])
        until_copied(c, "Shop")
        lagging = (copy := c.folder / "data/cluster/snapshot.json").read_bytes()
        for node in (a, b):
            node.pause()
        for node in (a, b):
            shutil.copytree(node.folder / "data", tmp_path / f"{node.name}-snapshot")
        for node in (a, b):
            node.resume()
        write_rules(a, "new")
        names = take_names(a, "n")
        until_copied(c, "ada-n9")
        until(lambda: b"ada-n9" in read_blocks(c), "the third voter has everything")
        if third == "keeps running":
            c.pause()  # so the other two choose a leader among themselves
        else:
            c.kill_machine()
            copy.write_bytes(lagging)
        for node in (a, b):
            node.kill_machine()
            shutil.rmtree(node.folder / "data")
            shutil.move(tmp_path / f"{node.name}-snapshot", node.folder / "data")
        for node in [each.start() for each in ((a, b, c) if third == "starts with them" else (a, b))]:
            node.ready()
        if third == "starts with them":  # the newest server may win the election, and then nothing is lost
            until(lambda: "another history" in health(c) or rules(c) == {"new"}, "an election", nodes.describe, 120)
        else:
            until(lambda: rules(a) == {"old"}, "two go on with their earlier state", nodes.describe, 120)
            later = take_names(a, "later")
            c.resume() if third == "keeps running" else c.start().ready()
            advice = re.compile("another history.*af cluster replace.*af cluster recover", re.DOTALL)
            for node in (c, a, b):
                until(
                    lambda: bool(advice.search(health(node)) and advice.search(node.log())),  # noqa: B023
                    "advice",
                    nodes.describe,
                    120,
                )
            assert "node3 cannot store" in health(a)
            for path in (NAME, NAME.replace("Shop", "Elsewhere")):
                for refused in (c.get(path), c.put(f"{path}?index=0", {"value": 1})):
                    assert (refused.status_code, bool(advice.search(refused.text))) == (503, True), refused.text
            nodes.until_tolerates(0)
            until(lambda: read_names(b, later) == later, "the majority goes on", nodes.describe)
        if command == "recover":
            for node in (a, b):
                node.kill_machine()
            operate(c, command)
            until(lambda: (rules(c), read_names(c, names)) == ({"new"}, names), "everything is back", nodes.describe)
            if third == "keeps running":  # once is enough
                new = [nodes.start(name, "--peer", c.url, HEALTH) for name in ("node4", "node5")]
                for node in new:
                    node.ready()
                nodes.until_tolerates(1)
                assert min(take_names(new[0], "new").values()) > max((names | later).values())
                assert not any("another history" in health(node) for node in (c, *new))
        else:
            operate(c, command)
            saved = (c.folder / "data/conflicts/earlier-disks.jsonl").read_text()
            assert [path for path in names if path.rpartition("/")[2] not in saved] == []
            nodes.until_tolerates(1)
            a.kill_machine()
            until(lambda: (rules(c), read_names(c, later)) == ({"old"}, later), "it follows them", nodes.describe, 120)


def test_the_steps_in_its_health_let_a_node_serve_its_entries_again_after_two_earlier_disks(tmp_path: Path) -> None:
    def put_entries(node: ClusterNode, prefix: str) -> list[str]:
        paths = [f"/tables/orders/entries/{prefix}{number}" for number in range(12)]
        for path in paths:
            until(lambda path=path: node.put(path, {"value": 1}).is_success, "a write", nodes.describe, 120)  # type: ignore[misc]
        return paths

    def is_retained(node: ClusterNode, path: str) -> bool:
        """As the manual says, a write that the third node does not know to be acknowledged is saved to a file."""
        status = node.get(path, timeout=30).status_code
        saved = "".join(file.read_text() for file in tmp_path.glob("node3/data/conflicts/table-orders.jsonl"))
        return status == 200 or (status == 404 and f'"key":"{path.rpartition("/")[2]}"' in saved)

    with cluster(tmp_path) as nodes:
        a, b, c = start_trio(nodes)
        assert a.post("/tables", {"name": "orders", "copies": 3, "partitions": 6}).is_success
        until(lambda: a.get("/tables/orders/partitions").json().get("state") == "stable", "three copies")
        paths = put_entries(a, "old")
        for node in (a, b):
            node.pause()
        for node in (a, b):
            shutil.copytree(node.folder / "data", tmp_path / f"{node.name}-snapshot")
        for node in (a, b):
            node.resume()
        paths += put_entries(c, "new")
        write_rules(a, "new")
        until_copied(c, "new")
        c.pause()
        for node in (a, b):
            node.kill_machine()
            shutil.rmtree(node.folder / "data")
            shutil.move(tmp_path / f"{node.name}-snapshot", node.folder / "data")
        for node in [a.start(), b.start()]:
            node.ready()
        paths += put_entries(a, "later")
        c.resume()
        until(lambda: "af cluster replace" in health(c), "the advice", nodes.describe, 120)
        operate(c, "replace")
        for node in (c, a, b):
            until(lambda node=node: all(is_retained(node, path) for path in paths), "entries", nodes.describe, 120)  # type: ignore[misc]


def test_a_voter_that_was_paused_and_killed_catches_up_and_its_store_is_enough_to_recover(tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        a, b, c = start_trio(nodes)
        create(a, "Shop", members=["node1", "node2", "node3"])
        (voter,) = c.folder.glob("data/cluster/nats/node3-*")
        os.kill(int((voter / "nats.pid").read_text()), signal.SIGSTOP)
        names = take_names(a, "n")
        until_copied(c, "ada-n9")
        for node in (c, b):
            node.kill_machine()
        c.start().ready()
        names |= take_names(a, "more")  # this needs its vote
        until(lambda: b"ada-more9" in read_blocks(c), "it has caught up")
        assert "cannot use its files" not in c.log()
        assert [each.name for each in voter.glob("store*")] == ["store"]

        for node in (c, a):
            node.kill_machine()
        damage(c.folder.glob("data/cluster/snapshot.json*"), "missing")
        operate(c, "recover")
        until(lambda: read_names(c, names) == names, "everything is back", nodes.describe)


@pytest.mark.parametrize(
    ("pattern", "kind"),
    [
        ("nats/**/streams/*/msgs/*.blk", "truncated"),
        ("nats/**/_meta_/snapshots/*", "garbage"),
        ("[ns]*.*[nb]", "empty"),
    ],
)
def test_a_voter_with_damaged_files_gets_everything_from_the_others(pattern: str, kind: str, tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        a, b, c = start_trio(nodes)
        assert b.stop() == 0
        damage((b.folder / "data/cluster").glob(pattern), kind)
        b.start().ready()
        if pattern.startswith("nats"):
            until(lambda: all("af cluster replace" in health(each) for each in (a, b)), "advice", nodes.describe)
            until(lambda: rules(b) == {"old"}, "it uses the other voters", nodes.describe)
            operate(b, "replace")
        for dead in (a, c):
            until(lambda: "cannot store" not in health(b), "it votes", nodes.describe)
            nodes.until_tolerates(1)
            dead.kill_machine()
            until(lambda: rules(b) == {"old"}, f"it has everything without {dead.name}", nodes.describe)
            dead.start().ready()


def test_a_damaged_voter_whose_peers_are_gone_is_recovered(tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        a, b, c = start_trio(nodes)
        until_copied(b, "old", len(RULES))  # the copy follows the store, which is about to be lost on all nodes
        assert b.stop() == 0
        for node in (a, c):
            node.kill_machine()
        damage((b.folder / "data/cluster").glob("nats/**/snapshots/*"), "truncated")
        damage((b.folder / "data/cluster").glob("nats/**/streams/*/msgs/*.blk"), "truncated")
        b.start().ready()
        until(lambda: f"af cluster recover --data-dir {b.folder / 'data'}" in health(b), "it names the way out", b.log)
        operate(b, "recover")
        until(lambda: rules(b) == {"old"}, "the copy fills the gaps of the store", b.log)
