"""Upgrades: node by node from the previous release while clients go on, and in one step from any older one."""

from __future__ import annotations

import itertools
import json
import socket
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework import __version__
from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.former_releases import OLDER, former_af as former_af

pytestmark = pytest.mark.acceptance

ANSWERED_S = 60.0
START_S = 180.0
CUBES = """
cluster: {id: shop}
database: {tables: {orders: {source: {csv: orders.csv}}}}
schemas:
  Shop: {base: orders, cubes: {orders: {dimensions: {Region: [region]}, measures: {amount: {sum: amount}}}}}
distribution:
  data-cubes: {orders: {application: shop}}
  query-cubes:
    world: {applications: {shop: {distributing-levels: [region], required-nodes: [node1, node2, node3]}}}
"""
STORES = """
documents: {databases: {Spade: {replication-factor: 3}}}
tables: {stock: {copies: 2}}
"""
WITH_SECRET = CUBES.replace("{id: shop}", "{id: shop, secret: the secret of these nodes}")
PLAIN = "--cluster.ssl.enabled=false"
OF_FIRST_RELEASE = CUBES.replace(", required-nodes: [node1, node2, node3]", "")
TOTAL = 1 + 10 + 100
FORMER = {"PYTHONPATH": ""}
"""Otherwise, the nodes of a release would import the present code."""
STEPS = "Upgrade the cluster node by node, one release at a time, or stop all nodes"


class Clients:
    """Clients that retry what is refused for now at the next node, and check every total.

    Attributes:
        written: the addresses of everything that was acknowledged.
        wrong: requests without a response in time, and totals that are not right.
        totals: the number of right totals.
    """

    def __init__(self, nodes: Cluster) -> None:
        self.nodes = [*nodes.nodes.values()]
        self.written: list[str] = []
        self.wrong: list[str] = []
        self.totals = 0
        self._is_over = False
        self._threads = ThreadPoolExecutor(2)
        self._running = [self._threads.submit(each) for each in (self._write, self._query)]

    def _write(self) -> None:
        following = itertools.cycle(self.nodes)
        for number in itertools.count():
            for address in (
                f"/databases/Spade/docs/orders/{number}",
                f"/tables/stock/entries/{number}",
            ):
                end_s = time.monotonic() + ANSWERED_S
                while not self._is_written(address, next(following)):
                    if time.monotonic() > end_s:
                        self.wrong.append(address)
                        return
                self.written.append(address)
            if self._is_over:
                return

    def _is_written(self, address: str, node: ClusterNode) -> bool:
        try:
            return node.put(address, {"value": 1}).is_success
        except httpx.HTTPError:
            return False

    def _query(self) -> None:
        for node in itertools.cycle(self.nodes):
            if self._is_over:
                return
            if (total := total_of(node)) is not None:
                self.totals += total == TOTAL
                self.wrong += [f"a total of {total}"] * (total != TOTAL)
            time.sleep(0.1)

    def end(self) -> None:
        """Stop them."""
        self._is_over = True
        for each in self._running:
            each.result()
        self._threads.shutdown()


def total_of(node: ClusterNode) -> Any:
    """Return the total over all nodes; None if the node refuses it for now."""
    try:
        answer = node.post("/cubes/world/query", {"measures": ["amount"]})
    except httpx.HTTPError:
        return None
    return answer.json()["rows"][0][0] if answer.is_success else None


def has_all_copies(node: ClusterNode) -> bool:
    """Whether the next node may be stopped, as the page about upgrades says."""
    try:
        copies = node.get("/databases/Spade/topology").json().get("nodes", [])
        table = node.get("/tables/stock/partitions").json()
    except httpx.TimeoutException:  # its first request loads these routes
        return False
    return [each["state"] for each in copies] == ["member"] * 3 and table.get("state") == "stable"


def until_ready(node: ClusterNode) -> None:
    until(
        lambda: node.ready_file.exists() or node.ended,
        f"{node.name} is ready",
        node.log,
        START_S,
    )
    node.ready()


def start_trio(nodes: Cluster, program: Path, model: str) -> None:
    """Start three nodes of a release, and wait until they vote and respond."""
    for number in range(3):
        name = f"node{number + 1}"
        (nodes.folder / name).mkdir()
        (nodes.folder / name / "application.yml").write_text(model)
        (nodes.folder / name / "orders.csv").write_text(f"region,amount\nr{number},{10**number}\n")
        peers = ("--peer", nodes["node1"].url) if number else ()
        until_ready(nodes.start(name, *peers, program=program, environ=FORMER))
    nodes.until_tolerates(1)
    until_totals_are_right(nodes)


def until_totals_are_right(nodes: Cluster) -> None:
    until(lambda: all(total_of(node) == TOTAL for node in nodes.alive), "all totals are right", nodes.describe)


def until_refused(node: ClusterNode) -> str:
    """Wait until the start of a node fails, and return its log without line breaks."""
    until(lambda: node.ended, f"{node.name} is refused", node.log, START_S)
    assert node.wait() != 0
    return " ".join(node.log().split())


def speaks_tls(node: ClusterNode) -> bool:
    """Whether its NATS servers begin with TLS on the ports for other nodes. Without it, they greet in plain."""
    files = [*node.folder.glob("data/cluster/nats/*/nats.conf")]
    assert files
    for file in files:
        host, _, port = json.loads(file.read_text())["cluster"]["listen"].rpartition(":")
        with socket.create_connection((host, int(port)), 30) as connection, pytest.raises(ssl.SSLError) as refusal:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(connection, server_hostname=host)
        if not isinstance(refusal.value, ssl.SSLCertVerificationError):  # this client trusts no authority
            return False
    return True


@pytest.mark.parametrize("has_secret", [False, True])
def test_the_work_goes_on_while_the_nodes_are_upgraded(tmp_path: Path, former_af: Path, has_secret: bool) -> None:
    """With nothing lost, and no wrong total while both versions run.

    A plain cluster with a secret refuses a node that encrypts, and takes it back when that is switched off.
    """
    with cluster(tmp_path) as nodes:
        start_trio(nodes, former_af, (WITH_SECRET if has_secret else CUBES) + STORES)
        until(
            lambda: has_all_copies(nodes["node1"]),
            "all copies are complete",
            nodes.describe,
            START_S,
        )
        clients = Clients(nodes)
        leader = nodes.leader()
        for node in sorted(nodes.alive, key=lambda node: node is leader):
            before = clients.totals
            node.stop()
            node.upgrade()
            if has_secret:
                assert "cluster.ssl.enabled: false, as in a rolling upgrade" in until_refused(node.start())
                assert node.wait() == 1
            until_ready(node.start(PLAIN) if has_secret else node.start())
            nodes.until_tolerates(1)
            until(
                lambda: has_all_copies(nodes["node1"]),
                "all copies are complete",
                nodes.describe,
                START_S,
            )
            until(
                lambda before=before: clients.totals > before + 3,
                "totals are answered",
                nodes.describe,
            )  # type: ignore[misc]
        clients.end()
        assert clients.wrong == []
        assert len(clients.written) > 20
        for address in clients.written:
            found: Callable[[ClusterNode], bool] = lambda node, address=address: node.get(address).is_success  # type: ignore[misc]  # noqa: E731
            until(
                lambda found=found: all(map(found, nodes.alive)),
                f"{address} is on every node",
                nodes.describe,
            )  # type: ignore[misc]
        versions = {each["version"] for each in nodes.leader().view()["nodes"]}
        assert versions == {__version__}
        assert not any(map(speaks_tls, nodes.alive))


def test_a_plain_cluster_with_a_secret_encrypts_after_a_stop_of_all_nodes(tmp_path: Path, former_af: Path) -> None:
    """No setting changes. A node that was forgotten is refused until it is upgraded, too."""
    addresses = ["/databases/Spade/docs/orders/1", "/tables/stock/entries/1"]
    with cluster(tmp_path) as nodes:
        start_trio(nodes, former_af, WITH_SECRET + STORES)
        first, second, third = nodes.alive
        until(lambda: has_all_copies(first), "all copies are complete", nodes.describe, START_S)
        for address in addresses:
            first.put(address, {"value": 1}).raise_for_status()
        assert not any(map(speaks_tls, nodes.alive))
        for node in nodes.alive:
            node.stop()
        for node in (first, second):
            node.upgrade()
            node.start()
        for node in (first, second):
            until_ready(node)
        nodes.until_agreed(2, members=3)
        assert "the nodes of this cluster encrypt what they send each other" in until_refused(third.start())
        third.upgrade()
        until_ready(third.start())
        nodes.until_tolerates(1)
        until_totals_are_right(nodes)
        assert all(map(speaks_tls, nodes.alive))
        until(
            lambda: all(node.get(address).is_success for node in nodes.alive for address in addresses),
            "everything is on every node",
            nodes.describe,
        )


@pytest.mark.parametrize("former_af", OLDER, indirect=True)
def test_a_stopped_cluster_of_an_older_release_is_upgraded_in_one_step(tmp_path: Path, former_af: Path) -> None:
    """Two nodes go on while the third one is not back yet. The first release has neither documents nor keyed tables."""
    has_stores = any(former_af.parents[2].glob("source/app_framework/documents"))
    addresses = ["/databases/Spade/docs/orders/1", "/tables/stock/entries/1"] if has_stores else []
    with cluster(tmp_path) as nodes:
        start_trio(nodes, former_af, CUBES + STORES if has_stores else OF_FIRST_RELEASE)
        first, second, third = nodes.alive
        if has_stores:
            until(lambda: has_all_copies(first), "all copies are complete", nodes.describe, START_S)
        for address in addresses:
            first.put(address, {"value": 1}).raise_for_status()
        for node in nodes.alive:
            node.stop()
            node.upgrade()
        for node in (first.start(), second.start()):
            until_ready(node)
        nodes.until_agreed(2, members=3)
        until_ready(third.start())
        nodes.until_agreed(3)
        until_totals_are_right(nodes)
        assert {each["version"] for each in first.view()["nodes"]} == {__version__}
        until(
            lambda: all(node.get(address).is_success for node in nodes.alive for address in addresses),
            "everything is on every node",
            nodes.describe,
        )


@pytest.mark.parametrize("former_af", OLDER[:1], indirect=True)
def test_a_member_that_skips_a_release_is_refused_by_its_running_cluster(tmp_path: Path, former_af: Path) -> None:
    """The cluster goes on, and the node can return with its former release."""
    with cluster(tmp_path) as nodes:
        start_trio(nodes, former_af, CUBES)
        port = nodes["node3"].port
        nodes["node3"].stop()
        assert STEPS in until_refused(nodes.start("node3", port=port))
        nodes.until_agreed(2, members=3)
        until_ready(nodes.start("node3", port=port, program=former_af, environ=FORMER))
        nodes.until_tolerates(1)
        until_totals_are_right(nodes)


@pytest.mark.parametrize("former_af", OLDER[:1], indirect=True)
def test_nodes_that_are_two_releases_apart_do_not_join_each_other(tmp_path: Path, former_af: Path) -> None:
    with cluster(tmp_path) as nodes:
        new, old = nodes.start("new"), nodes.start("old", program=former_af, environ=FORMER)
        until_ready(new)
        until_ready(old)
        epoch = old.view()["epoch"]
        newer = nodes.start("newer", "--peer", old.url)
        older = nodes.start("older", "--peer", new.url, program=former_af, environ=FORMER)
        assert STEPS in until_refused(newer)
        until(lambda: older.ended, "the older node is stopped", nodes.describe, START_S)
        assert STEPS in " ".join(new.log().split())
        assert [[each["_id"] for each in node.view()["nodes"]] for node in (new, old)] == [["new"], ["old"]]
        assert old.view()["epoch"] == epoch
