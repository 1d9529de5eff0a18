"""A rolling upgrade: the nodes of a release are replaced one after the other, while clients go on."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.former_releases import former_af as former_af

pytestmark = pytest.mark.acceptance

ANSWERED_S = 60.0
START_S = 180.0
MODEL = """
cluster: {id: shop}
database: {tables: {orders: {source: {csv: orders.csv}}}}
schemas:
  Shop: {base: orders, cubes: {orders: {dimensions: {Region: [region]}, measures: {amount: {sum: amount}}}}}
distribution:
  data-cubes: {orders: {application: shop}}
  query-cubes:
    world: {applications: {shop: {distributing-levels: [region], required-nodes: [node1, node2, node3]}}}
documents: {databases: {Spade: {replication-factor: 3}}}
tables: {stock: {copies: 2}}
"""
TOTAL = 1 + 10 + 100


class Clients:
    """Clients that repeat what is refused for now at the next node, and check every total.

    Attributes:
        written: the addresses of everything that was acknowledged.
        wrong: what nobody answered in time, and totals that are not right.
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
    copies = node.get("/databases/Spade/topology").json().get("nodes", [])
    table = node.get("/tables/stock/partitions").json()
    return [each["state"] for each in copies] == ["member"] * 3 and table.get("state") == "stable"


def until_ready(node: ClusterNode) -> None:
    until(
        lambda: node.ready_file.exists() or node.ended,
        f"{node.name} is ready",
        node.log,
        START_S,
    )
    node.ready()


def test_the_work_goes_on_while_the_nodes_are_upgraded(tmp_path: Path, former_af: Path) -> None:
    """With nothing lost, and no wrong total while both versions run."""
    with cluster(tmp_path) as nodes:
        former = {"PYTHONPATH": ""}  # otherwise the nodes of the release would import the present code
        for number in range(3):
            name = f"node{number + 1}"
            (tmp_path / name).mkdir()
            (tmp_path / name / "application.yml").write_text(MODEL)
            (tmp_path / name / "orders.csv").write_text(f"region,amount\nr{number},{10**number}\n")
            peers = ("--peer", nodes["node1"].url) if number else ()
            nodes.start(name, *peers, program=former_af, environ=former)
            until_ready(nodes[name])
        nodes.until_tolerates(1)
        until(
            lambda: all(total_of(node) == TOTAL for node in nodes.alive),
            "all totals are right",
            nodes.describe,
        )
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
            until_ready(node.start())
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
        assert len(versions) == 1, "every node has the new version"
