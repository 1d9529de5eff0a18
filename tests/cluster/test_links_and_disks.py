"""Broken links and restored disks of whole nodes, one story each."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.client import connect
from app_framework.testing import DistributionTestHelper
from app_framework.testing.clusters.node import ApplicationNode
from tests.examples import sample

app = Application("shop")
KEYS = [f"/tables/prices/entries/k{number}" for number in range(12)]
SIMULATED = pytest.param("simulated", marks=pytest.mark.slow)
REAL = pytest.param("real", marks=[pytest.mark.distribution("nats"), pytest.mark.acceptance])


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


def start(distribution: DistributionTestHelper, copies: int, **more: object) -> list[ApplicationNode]:
    """Return three nodes, the leader first."""
    properties = {
        "tables.prices": {"copies": copies, "partitions": 6},
        "management.endpoint.health.show-details": "always",
    }
    nodes, leader = distribution.cluster(app, properties=properties | more), distribution.leader
    return sorted(nodes, key=lambda node: node is not leader)


def write(node: ApplicationNode, paths: list[str], value: str | None) -> None:
    for path in paths:
        (node.client.put(path, json={"value": value}) if value else node.client.delete(path)).raise_for_status()


def read(node: ApplicationNode, paths: list[str]) -> list[str | int]:
    answers = [node.client.get(f"{path}?consistency=stale" if "/docs/" in path else path) for path in paths]  # own copy
    return [each.json()["value"] if each.is_success else each.status_code for each in answers]


def probes(node: ApplicationNode) -> list[int]:
    return [node.client.get(f"/actuator/health{each}").status_code for each in ("", "/readiness", "/liveness")]


def owners(node: ApplicationNode) -> list[str]:
    return [each["owner"] for each in node.client.get("/tables/prices/partitions").json()["partitions"]]


@pytest.mark.parametrize("kind", [SIMULATED, REAL])
def test_one_earlier_disk_brings_back_no_old_values(distribution: DistributionTestHelper, kind: str) -> None:
    a, b, c = start(distribution, copies=3)
    write(a, KEYS, "old")
    distribution.stop()
    earlier = distribution.snapshot(b)
    distribution.start()
    for value, first in (("new", ()), ("newer", (a,))):
        write(a, KEYS, value)
        write(a, KEYS[:3], None)
        distribution.stop(*first)
        distribution.stop()
        distribution.restore(b, earlier)
        distribution.start()
        assert read(c, KEYS) == [404] * 3 + [value] * 9
        assert not any("conflicts" in each.client.get("/actuator/health").text for each in (a, b, c))


@pytest.mark.slow
def test_the_last_active_copy_gets_back_what_its_earlier_disk_lacks(distribution: DistributionTestHelper) -> None:
    a, b, c = start(distribution, copies=2)
    write(a, KEYS, "old")
    earlier = distribution.snapshot(b)
    write(a, KEYS, "new")
    distribution.stop(a)
    distribution.advance(12)
    distribution.restore(b, earlier)
    distribution.start(b)
    assert "old" not in read(c, KEYS[:3])
    distribution.start(a)
    assert read(c, KEYS) == ["new"] * len(KEYS)


@pytest.mark.slow
def test_a_running_node_keeps_what_two_restored_ones_lack(distribution: DistributionTestHelper) -> None:
    a, b, c = start(distribution, copies=3, documents={"databases": {"Shop": {"replication-factor": 3}}})
    documents = [f"/databases/Shop/docs/d{number}" for number in range(12)]
    write(a, KEYS + documents, "old")
    distribution.advance(1)
    earlier = {node: distribution.snapshot(node) for node in (a, b)}
    for paths in (KEYS, documents):
        write(a, paths[:4], "lost")
        write(a, paths[4:6], None)
    distribution.advance(1)
    distribution.split([c], silent=True)
    for node, snapshot in earlier.items():
        distribution.restore(node, snapshot)
    distribution.start()
    distribution.advance(25)
    for paths in (KEYS, documents):
        write(a, [paths[0], *paths[6:]], "later")
    distribution.advance(5)
    distribution.heal()
    distribution.advance(20)
    assert read(a, KEYS[6:]) == ["later"] * 6, "the majority does not wait for the operator"
    write(b, KEYS[6:], "later")
    assert {*read(c, KEYS[6:])} <= {"later", 503}
    distribution.replace(c)
    distribution.advance(20)

    merged = ["lost"] * 3 + [404] * 2 + ["later"] * 6
    for node in (a, b, c):
        assert read(node, KEYS) == ["later", *merged]
        assert read(node, documents) == [409, *merged]
    (path,) = re.findall(r"/\S+/table-prices.jsonl", c.client.get("/actuator/health/cluster").text)
    assert json.loads(Path(path).read_text()) == {"table": "prices", "key": "k0", "entry": {"value": "lost"}}


@pytest.mark.slow
@pytest.mark.parametrize("keeps_running", sample(1, [True, False]))
def test_a_node_with_another_history_stops_until_it_is_replaced(
    distribution: DistributionTestHelper, keeps_running: bool
) -> None:
    a, b, c = start(distribution, copies=3, documents={"databases": {"Shop": {"replication-factor": 3}}})
    names = [f"/databases/Shop/compare-exchange/names/n{number}" for number in range(20)]
    earlier = {node: distribution.snapshot(node) for node in (a, b)}
    write(a, [f"{name}?index=0" for name in names[-1:]], "first claim")
    distribution.advance(1)
    distribution.split([c]) if keeps_running else distribution.stop(c)
    for node, snapshot in earlier.items():
        distribution.restore(node, snapshot)
    distribution.start(a, b)
    distribution.advance(25)
    write(a, [f"{name}?index=0" for name in names], "second claim")
    distribution.heal()
    for _ in range(2):
        distribution.start(c)
        distribution.advance(10)
        for refused in (c.client.get(names[-1]), c.client.put(f"{names[0]}x?index=0", json={"value": 1})):
            assert (refused.status_code, "af cluster replace" in refused.text) == (503, True), refused.text
        for node in (a, b, c):
            for path in ("/actuator/health/cluster", "/api/cluster"):
                assert re.search(
                    f"{c} cannot store.*af cluster replace.*af cluster recover", node.client.get(path).text
                )
            assert node.client.get("/actuator/health/cluster").json()["status"] == ("DOWN" if node is c else "UNKNOWN")
        assert a.client.get("/api/cluster").json()["tolerates"] == 0
        assert "af cluster replace" in a.client.post("/api/cluster/register", json={"url": c.url}).text
        write(a, KEYS, "served")
        distribution.kill(c)

    distribution.replace(c)
    assert a.client.get("/actuator/health/cluster").json()["status"] == "UP"
    assert read(c, names[-1:]) == ["second claim"]
    (path,) = re.findall(r"/\S+/earlier-disks.jsonl", c.client.get("/actuator/health/cluster").text)
    assert Path(path).read_text().count("first claim") == 1


@pytest.mark.slow
def test_nodes_that_start_beside_one_with_another_history_name_it_once(
    distribution: DistributionTestHelper, caplog: pytest.LogCaptureFixture
) -> None:
    """They hear it before they can read who the members are."""
    a, b, c = start(distribution, copies=3)
    earlier = {node: distribution.snapshot(node) for node in (a, b)}
    distribution.advance(10)
    distribution.stop(c)
    for node, snapshot in earlier.items():
        distribution.restore(node, snapshot)
    distribution.start(a, b)
    distribution.advance(25)
    distribution.start(c)
    distribution.advance(10)
    for node in (a, b):
        distribution.kill(node)
    caplog.clear()
    distribution.start(a)
    distribution.advance(10)
    assert f"Start {b} ({b.url}). {c} cannot store" in caplog.text, "a recovery from the third would lose decisions"
    distribution.start(b)
    distribution.advance(10)
    assert sum(each.startswith(f"{c} cannot store cluster metadata") for each in caplog.messages) == 2


@pytest.mark.slow
def test_an_earlier_restart_turns_no_failover_into_an_alarm(distribution: DistributionTestHelper) -> None:
    nodes = start(distribution, copies=3)
    distribution.stop()
    distribution.start()
    assert read(nodes[0], KEYS) == [404] * len(KEYS)
    for node in nodes:
        distribution.split([node], silent=True)
        assert not node.client.put(KEYS[0], json={"value": "never acknowledged"}).is_success
        distribution.advance(8)
        distribution.heal()
        distribution.advance(5)
        assert "conflicts" not in node.client.get("/actuator/health").text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ends", "one_way", "copies"),
    sample(2, [((1, 2), False, 2), ((1, 2), True, 1), ((0, 1), True, 3), ((1, 0), False, 2)]),
)
def test_a_broken_link_is_named_and_every_key_is_served(
    distribution: DistributionTestHelper, ends: tuple[int, int], one_way: bool, copies: int
) -> None:
    nodes = start(distribution, copies)
    one, other, before = nodes[ends[0]], nodes[ends[1]], owners(nodes[0])
    write(one, KEYS, "old")
    distribution.cut(one, other, one_way=one_way)
    distribution.advance(15)
    for node in nodes:
        assert node.client.get("/api/cluster").json()["health"] == "degraded"
        for path in ("/api/cluster", "/actuator/health", "/studio/cluster"):
            assert re.search(rf"link \w+ [{one}{other}] \w+ [{one}{other}] is broken", node.client.get(path).text)

    distribution.advance(15)
    began_s = distribution.now
    with connect(other.url) as client:
        for number in range(len(KEYS)):
            client.tables["prices"].put(f"k{number}", "new")
    (refusing,) = [node for node in nodes if read(node, KEYS) != ["new"] * len(KEYS)]
    assert distribution.now - began_s < 2
    for answer in (each for each in map(refusing.client.get, KEYS) if each.is_error):
        assert answer.status_code == 503
        assert any(node.url in answer.text for node in nodes if node is not refusing)
    assert [probes(node) for node in nodes] == [[503, 503, 200] if node is refusing else [200] * 3 for node in nodes]

    distribution.heal()
    distribution.settle()
    assert (probes(refusing), read(refusing, KEYS), owners(refusing)) == ([200] * 3, ["new"] * len(KEYS), before)


@pytest.mark.slow
@pytest.mark.parametrize(("end", "period_s"), sample(1, [(0, 4), (1, 12)]))
def test_a_flapping_link_does_not_keep_partitions_moving(
    distribution: DistributionTestHelper, end: int, period_s: int
) -> None:
    nodes, seen = start(distribution, copies=2), []
    for _ in range(5):
        for change in (lambda: distribution.cut(nodes[end], nodes[2]), distribution.heal):
            change()
            distribution.advance(period_s)
            seen.append(owners(nodes[0]))
    assert seen[4:] == [seen[-1]] * 6


@pytest.mark.slow
def test_the_client_leaves_a_node_that_is_cut_off(distribution: DistributionTestHelper) -> None:
    _, given, _ = start(distribution, copies=2, **{"tables.locks": {"policy": "consensus"}})
    with connect(given.url) as client:
        client.tables["prices"].put("first", 0)
        distribution.split([given], silent=True)
        for number in range(9):
            client.tables["prices"].put(f"k{number}", 1)
    with connect(given.url) as client:
        client.tables["locks"].put("door", 1)
    with connect(given.url) as client:
        client.post_json("/databases", {"name": "Shop", "replicationFactor": 1})
    distribution.advance(15)
    assert probes(given) == [503, 503, 200]
