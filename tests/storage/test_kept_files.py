"""No file of a database or keyed table is deleted without a recorded deletion, whichever disks come back."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework import Application
from app_framework.boot import Environment
from app_framework.testing import DistributionTestHelper
from app_framework.testing.clusters.node import ApplicationNode
from tests.storage.shop import STEMS, Shop, shop as shop

pytestmark = pytest.mark.slow


def files_of(node: ApplicationNode) -> set[str]:
    disk = Path(str(node[Environment].get("app.data-dir")))
    return {path.name for pattern in ("tables/prices-*.db", "documents/Shop-*") for path in disk.glob(pattern)}


def warning_of(node: ApplicationNode) -> str:
    return str(node.client.get("/actuator/health/documents").json()["details"].get("reason", ""))


@pytest.mark.parametrize("deletes_the_new_ones", [False, True])
def test_files_that_are_younger_than_the_snapshots_are_retained_and_named(
    shop: Shop, deletes_the_new_ones: bool
) -> None:
    (a, b, c), distribution = shop.nodes, shop.distribution
    disks = {node: distribution.snapshot(node) for node in (a, b)}
    shop.create("paid")
    files = files_of(c)
    distribution.kill(c)
    for node, disk in disks.items():
        distribution.restore(node, disk)
    shop.start(a, b)
    shop.create("new")
    if deletes_the_new_ones:
        shop.delete()
    shop.start(c)
    for step in (shop.replace, distribution.restart):
        step(c)
        distribution.advance(25)
        assert files <= files_of(c)
        for stem, file in zip(STEMS, sorted(files, key=str.lower), strict=True):
            assert a.client.get(f"{stem}/paid").is_success or file in warning_of(c)
            assert c.client.get(f"{stem}/new").is_success != deletes_the_new_ones
    for path in Path(str(c[Environment].get("app.data-dir"))).glob("**/*.db"):
        if str(path) in warning_of(c):
            path.unlink()
    assert not warning_of(c)


@pytest.mark.parametrize("is_created_again", [False, True])
def test_an_earlier_disk_loses_what_was_deleted_since(shop: Shop, is_created_again: bool) -> None:
    c, distribution = shop.nodes[2], shop.distribution
    shop.create("old")
    disk, files = distribution.snapshot(c), files_of(c)
    shop.delete()
    distribution.advance(40)
    if is_created_again:
        shop.create("new")
    distribution.restore(c, disk)
    shop.start(c)
    assert files.isdisjoint(files_of(c))
    assert not warning_of(c)
    assert [c.client.get(f"{stem}/old").status_code for stem in STEMS] == [404, 404]
    assert c.client.put("/tables/entries/entries/k", json={"value": 1}).is_success


@pytest.mark.parametrize("deleted_s", [1, 40])
def test_a_deletion_does_not_cover_writes_after_earlier_disks_have_undone_it(shop: Shop, deleted_s: int) -> None:
    (a, b, c), distribution = shop.nodes, shop.distribution
    shop.create("old")
    disks = {node: distribution.snapshot(node) for node in (a, b)}
    shop.delete()
    distribution.advance(deleted_s)
    distribution.kill(c)
    for node, disk in disks.items():
        distribution.restore(node, disk)
    shop.start(a, b)
    shop.write("paid")
    files = files_of(a)
    shop.start(c)
    shop.replace(c)
    assert files == files_of(a)
    for stem, file in zip(STEMS, sorted(files, key=str.lower), strict=True):
        if c.client.get(f"{stem}/paid").is_success:
            shop.delete([stem])
            distribution.advance(5)
            assert file not in files_of(a), "a new deletion counts"
        else:
            assert file in warning_of(a)


@pytest.mark.parametrize("order", ["zc", pytest.param("cz", marks=pytest.mark.acceptance)])
def test_a_replication_that_has_stopped_shows_in_health(order: str) -> None:
    with DistributionTestHelper(seed=1) as distribution:
        nodes = {"a": {}, "b": {}, "c": {}, "z": {"cluster.node.type": "watcher"}}
        details = {"management.endpoint.health.show-details": "always"}
        a, b, c, z = distribution.cluster(Application("shop"), nodes, properties=details)
        a.client.post("/databases", json={"name": "Shop", "members": ["a", "b", "c"]}).raise_for_status()
        task = {"replicate": {"to": z.url, "database": "Copy"}}
        a.client.put("/databases/Shop/tasks/copy", json=task).raise_for_status()

        def warnings() -> str:
            return "".join(map(warning_of, (a, b, c)))

        def write(label: str) -> None:
            for number in range(3):
                a.client.put(f"/databases/Shop/docs/{label}{number}", json={}).raise_for_status()
            distribution.advance(3)

        write("first")
        assert not warnings(), "a short outage is no reason"
        distribution.advance(70)
        assert "replication 'copy' of database 'Shop' keeps failing" in warnings()
        a.client.post("/databases", json={"name": "Copy", "members": ["z"]}).raise_for_status()
        distribution.advance(62)
        assert not warnings()
        disks = {node: distribution.snapshot(node) for node in (a, b)}
        distribution.advance(12)
        write("lost")
        distribution.stop(z)
        distribution.kill(c)
        for node, disk in disks.items():
            distribution.restore(node, disk)
        distribution.start(a, b)
        distribution.advance(15)
        write("new")
        distribution.start()
        distribution.advance(5)
        for name in order:
            distribution.replace(name)
            distribution.advance(70)
        assert all("replicate into a new database" in warning_of(node) for node in (a, b, c))
        a.client.delete("/databases/Shop/tasks/copy").raise_for_status()
        distribution.advance(2)
        assert not warnings()


IN_CI = (0, 1)
"""Seeds in which a name is created again while the node with its only file is away."""
LEADER_IS_AHEAD = 34_980_636
"""A seed in which the leader knows a later registry than the restored store has."""


@pytest.mark.parametrize(
    "seed", [*(pytest.param(n, marks=() if n in IN_CI else pytest.mark.soak) for n in range(60)), LEADER_IS_AHEAD]
)
def test_chaos_loses_nothing_of_what_it_creates_between_snapshots(seed: int) -> None:
    with DistributionTestHelper(seed=seed) as distribution:
        shop = Shop(distribution)
        distribution.chaos("120s", faults=["restore"])
        for node in shop.nodes:
            assert (
                "af-chaos"
                not in warning_of(node) + node.client.get("/tables").text + node.client.get("/databases").text
            )
