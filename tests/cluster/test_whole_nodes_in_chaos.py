"""Whole nodes with keyed tables, documents, a job and cubes, under all kinds of faults.

Each key is written with 1, then perhaps with 2, and then perhaps deleted, which counts as step 3. So one number tells
how new its state is, in a response and on a disk.
"""

from __future__ import annotations

import json
import shutil
import sqlite3
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from app_framework import Application, Clock, component, scheduled
from app_framework.client import connect
from app_framework.testing import DistributionTestHelper
from app_framework.testing.clusters.chaos import KINDS
from app_framework.testing.clusters.node import ApplicationNode
from app_framework.testing.clusters.simulated_cluster import SimulatedCluster

DELETED = 3
LAG_S = 15.0
"""The age of writes that a total without a warning must include."""
PATHS = {"two": "/tables/two/entries", "three": "/tables/three/entries", "doc": "/databases/Shop/docs"}
SOURCES = {"two": {"table": "two"}, "doc": {"documents": "Shop/Steps"}}
PROPERTIES = {
    "tables": {"two": {"copies": 2, "partitions": 6}, "three": {"copies": 3, "partitions": 3}},
    "documents.databases": {"Shop": {"replication-factor": 3}},
    "management.endpoint.health.show-details": "always",
}
CUBES = {
    node: {
        "database.tables": {name: {"source": source, "columns": {"value": "bigint"}}},
        "schemas": {name: {"base": name, "cubes": {name: {"measures": {"total": {"sum": "value"}}}}}},
    }
    for node, (name, source) in zip("ab", SOURCES.items(), strict=True)
}


@component
class Runs(list[int]):
    """The periods in which the job has run."""


@component
class Job:
    def __init__(self, runs: Runs, clock: Clock) -> None:
        self.runs, self.clock = runs, clock

    @scheduled(cron="* * * * *", once_per_cluster=True)
    async def run(self) -> None:
        self.runs.append(self.clock.now().minute)


app = Application("shop", sources=[Runs, Job])


class Clients:
    """Writes keys, and knows the oldest step that each one may have."""

    def __init__(self, distribution: DistributionTestHelper, nodes: Sequence[ApplicationNode], scratch: Path) -> None:
        self.distribution, self.nodes, self.scratch = distribution, nodes, scratch
        self.sent, self.acknowledged = Counter[str](), Counter[str]()
        self.history: list[tuple[float, str, int]] = []

    def write(self, store: str) -> None:
        chance = self.distribution.random
        known = [
            key
            for key, step in self.acknowledged.items()
            if store_of(key) == store and step == self.sent[key] < DELETED
        ]
        key = chance.choice(known) if known and chance.random() < 0.6 else f"{store}-{len(self.sent)}"
        self.sent[key] = step = self.sent[key] + 1
        body = {"value": step} | ({"@metadata": {"@collection": "Steps"}} if store == "doc" else {})
        client = chance.choice(self.nodes).client
        answer = client.delete(path_of(key)) if step == DELETED else client.put(path_of(key), json=body)
        assert answer.is_success or answer.status_code in (404, 409, 503, 504), answer.text
        if answer.is_success:
            self.acknowledged[key] = step
            self.history.append((self.distribution.now, key, step))

    def check_total(self) -> None:
        """Check that the table's cube is right, refuses, or warns in its result. No disk may have been restored."""
        oldest = {key: step for time_s, key, step in self.history if time_s < self.distribution.now - LAG_S}
        answer = query(self.nodes[0], "two")
        if answer.status_code != 503 and not answer.raise_for_status().json()["partial"]:
            steps = [range(oldest.get(key, 0), last + 1) for key, last in self.sent.items() if store_of(key) == "two"]
            values = [[step % DELETED for step in each] for each in steps]
            assert sum(map(min, values)) <= total_in(answer.json()) <= sum(map(max, values))

    def restore(self, really: Any, cluster: SimulatedCluster, snapshot: Any) -> None:
        """Restore a disk, and give up the steps that no other disk has."""
        before = self.on_disks()
        really(cluster, snapshot)
        after = self.on_disks()
        for key in before - after:
            self.acknowledged[key] = min(self.acknowledged[key], after[key])

    def disks(self) -> dict[str, Path]:
        return {name: each.disk for name, each in self.distribution._cluster.processes.items()}

    def on_disks(self) -> Counter[str]:
        steps = self.in_conflicts()
        for disk in self.disks().values():
            shutil.rmtree(self.scratch, ignore_errors=True)
            for key, text in rows_in(shutil.copytree(disk, self.scratch, ignore=shutil.ignore_patterns("*-shm"))):
                if key in self.sent:
                    steps[key] = max(steps[key], json.loads(text)["value"] if text else DELETED)
        return steps

    def in_conflicts(self) -> Counter[str]:
        steps = Counter[str]()
        for path in (path for disk in self.disks().values() for path in disk.glob("conflicts/table-*.jsonl")):
            for line in map(json.loads, path.read_text().splitlines()):
                steps[line["key"]] = max(steps[line["key"]], line["entry"]["value"] if line["entry"] else DELETED)
        return steps

    def read(self, node: ApplicationNode, key: str) -> int | None:
        """Return the step of a key; None for a document in conflict, which has all of its versions."""
        own_copy = {"consistency": "stale"} if store_of(key) == "doc" else {}
        answer = node.client.get(path_of(key), params=own_copy)
        if answer.status_code == 404:
            return DELETED if self.sent[key] == DELETED else 0
        return None if answer.status_code == 409 else answer.raise_for_status().json()["value"]

    def check(self) -> None:
        found, *others = ({key: self.read(node, key) for key in self.sent} for node in self.nodes)
        assert others == [found] * len(others)
        saved, stored = self.in_conflicts(), self.on_disks()
        kept = Counter({key: stored[key] if step is None else max(step, saved[key]) for key, step in found.items()})
        assert {key: (self.acknowledged[key], kept[key]) for key in self.acknowledged - kept} == {}
        for node, cube in zip(self.nodes, SOURCES, strict=False):
            total = sum((step or 0) % DELETED for key, step in found.items() if store_of(key) == cube)
            assert total_in(query(node, cube).raise_for_status().json()) == total, cube
        for node in self.nodes:
            health = node.client.get("/actuator/health").raise_for_status().text
            assert all(path.name in health for path in self.disks()[node.name].glob("conflicts/*"))


def store_of(key: str) -> str:
    return key.partition("-")[0]


def path_of(key: str) -> str:
    return f"{PATHS[store_of(key)]}/{key}"


def query(node: ApplicationNode, cube: str) -> Any:
    return node.client.post(f"/cubes/{cube}/query", json={"measures": ["total"]})


def total_in(answer: Any) -> int:
    return sum(row[-1] or 0 for row in answer["rows"])


def rows_in(disk: Path) -> Iterator[tuple[str, str | None]]:
    for pattern, statement in (
        ("tables/t*.db", "SELECT key, value FROM rows"),
        ("*/Shop-*/*.db", "SELECT key, body FROM documents WHERE state=0 UNION ALL SELECT key, body FROM versions"),
    ):
        for path in disk.glob(pattern):
            with closing(sqlite3.connect(path)) as connection:
                yield from connection.execute(statement)


def check_a_lasting_cut(distribution: DistributionTestHelper, nodes: Sequence[ApplicationNode]) -> None:
    """Those of `chaos` end before the cluster has to have got over them."""
    one, other = distribution.random.sample(nodes, 2)
    distribution.cut(one, other, one_way=distribution.random.random() < 0.5)
    distribution.advance(30)
    ready = [node for node in nodes if node.client.get("/actuator/health/readiness").is_success]
    assert len(ready) >= len(nodes) - 1
    with connect(one.url) as client:
        for table, key in ((table, f"cut{number}") for table in ("two", "three") for number in range(12)):
            client.tables[table].put(key, 0)
            assert all(node.client.get(f"{PATHS[table]}/{key}").is_success for node in ready)


KNOWN_SEEDS = {9: pytest.mark.slow} | dict.fromkeys((2, 5, 80, 70831569), pytest.mark.acceptance)
"""Seeds that have found bugs. Each takes a minute."""


@pytest.mark.parametrize(
    "seed",
    [pytest.param(seed, marks=KNOWN_SEEDS.get(seed, pytest.mark.soak)) for seed in sorted({*range(200), *KNOWN_SEEDS})],
)
def test_nothing_that_a_disk_still_had_is_lost(seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with DistributionTestHelper(seed=seed) as distribution:
        nodes = distribution.cluster(app, {**CUBES, "c": {}}, overrides={Runs: (runs := Runs())}, properties=PROPERTIES)
        clients, really = Clients(distribution, nodes, tmp_path / "disk"), SimulatedCluster.restore
        monkeypatch.setattr(SimulatedCluster, "restore", lambda *given: clients.restore(really, *given))
        writers = [partial(clients.write, store) for store in PATHS]
        try:
            distribution.chaos(
                "40s", [*writers, clients.check_total], faults=[each for each in KINDS if each != "restore"]
            )
            assert not any("another history" in node.client.get("/actuator/health").text for node in nodes)
            # When all nodes were off, none can tell whether a write that only one of them has was acknowledged.
            were_off = any("stop all" in each for each in distribution._cluster.struck.values())
            for key, step in clients.in_conflicts().items():
                assert were_off, "an ordinary failover has raised an alarm"
                assert step > clients.acknowledged[key]
            distribution.chaos("80s", writers, faults=[*KINDS, *["restore"] * 9])
            distribution.advance(20)
            distribution.settle()
            clients.check()
            check_a_lasting_cut(distribution, nodes)
            distribution.until(lambda: runs, "1m")  # every earlier minute may have begun during an outage
            assert len(runs) == len({*runs})
        except BaseException as error:
            error.add_note(distribution.report())
            raise
