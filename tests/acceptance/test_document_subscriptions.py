"""Subscriptions while their workers and nodes are killed."""

from __future__ import annotations

import json
import random
import subprocess
import sys
from itertools import count
from pathlib import Path

import pytest

from tests.acceptance.cluster import cluster, until
from tests.acceptance.documents import QUICK, create, until_members
from tests.acceptance.processes import clean_environ

pytestmark = pytest.mark.acceptance

DOCUMENTS = 400


@pytest.mark.durability
def test_nothing_is_skipped_or_acknowledged_twice_while_workers_and_nodes_die(tmp_path: Path) -> None:
    """Two workers, of which one works, and three nodes. In between, two nodes are gone and the subscription pauses."""
    chance, numbers, processes = random.Random(3), count(), list[subprocess.Popen[bytes]]()
    with cluster(tmp_path) as nodes:
        nodes.trio(*QUICK)
        first = nodes["node1"]
        create(first, "Shop", replicationFactor=3)
        until_members(nodes, first, "Shop", "node1", "node2", "node3")
        created = first.post(
            "/databases/Shop/subscriptions", {"name": "billing", "collection": "Orders", "silence": "2s"}
        )
        assert created.status_code == 201, created.text
        urls = [node.url for node in nodes.alive]
        written: dict[str, str] = {}

        def write(amount: int) -> None:
            node = chance.choice(nodes.alive)
            ids = {f"orders/{chance.randrange(DOCUMENTS)}-{node.name}" for _ in range(amount)}  # without conflicts
            batch = [{"id": id_, "document": {"Number": next(numbers)}} for id_ in ids]
            answer = node.post("/databases/Shop/docs", batch)
            assert answer.is_success, answer.text
            written.update({each["@id"]: each["@change-vector"] for each in answer.json()})

        def work() -> subprocess.Popen[bytes]:
            arguments = [chance.choice(urls), "Shop", str(tmp_path / f"worker-{next(numbers)}.log")]
            command = [sys.executable, "-m", "tests.acceptance.subscription_worker", *arguments]
            processes.append(subprocess.Popen(command, env=clean_environ()))
            return processes[-1]

        def batches() -> list[list[list[list[str]]]]:
            """Return the batches of each worker. The last line of a killed one may be cut."""
            logs = [path.read_text().split("\n")[:-1] for path in sorted(tmp_path.glob("worker-*.log"))]
            return [[json.loads(line) for line in log] for log in logs]

        try:
            working, waiting = work(), work()
            for _ in range(3):
                seen = len(newest(batches()))
                write(200)
                until(lambda seen=seen: len(newest(batches())) > seen, "documents arrive", nodes.describe)  # type: ignore[misc]
                working.kill()
                working, waiting = waiting, work()
                node = chance.choice(nodes.alive)
                node.kill_machine()
                write(100)
                node.start().ready()
            for name in ("node2", "node3"):
                nodes[name].kill_machine()
            listing = "/databases/Shop/subscriptions/billing"
            until(lambda: first.get(listing).status_code == 503, "no decision is possible", nodes.describe)
            # The first response may be TIMEOUT: the change was sent, and nobody knows what became of it.
            until(
                lambda: (
                    first.put("/databases/Shop/settings", {"revisions": {"Orders": 5}}).json().get("code")
                    == "NO_QUORUM"
                ),
                "changes are refused",
                nodes.describe,
            )
            write(30)
            paused = sum(map(len, batches()))
            for name in ("node2", "node3"):
                nodes[name].start().ready()
            until(lambda: newest(batches()) >= set(written.items()), "every last version has arrived", nodes.describe)
            assert sum(map(len, batches())) > paused
            assert [each.poll() for each in processes[-2:]] == [None, None]
        finally:
            for process in processes:
                process.kill()
                process.wait()
        acknowledged = [(id_, vector) for log in batches() for batch in log[:-1] for id_, vector in batch]
        assert len(acknowledged) == len(set(acknowledged)), "a document came again after its acknowledgement"


def newest(batches: list[list[list[list[str]]]]) -> set[tuple[str, str]]:
    """Return every version that a worker has received."""
    return {(id_, vector) for log in batches for batch in log for id_, vector in batch}
