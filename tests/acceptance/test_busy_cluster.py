"""Three real nodes without any fault: every way to read is right while others write."""

from __future__ import annotations

import shutil
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import httpx
import pytest

from tests.acceptance.busy_stores import NODES, PATIENT_S, SETTINGS, Documents, Entries, Payments, Requests, Rows, Step
from tests.acceptance.cluster import Cluster, cluster, until
from tests.docs.conftest import announce
from tests.documents.http.receiver import receiving


@pytest.fixture(autouse=True)
def sql_starter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", announce(tmp_path / "starters", "sql", monkeypatch))


@pytest.mark.acceptance
def test_readers_and_backups_are_right_beside_writers(tmp_path: Path) -> None:
    read_beside_writers(tmp_path, seed=0, backups=2, seconds=0, rest=2.0)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(3))
def test_readers_and_backups_stay_right_beside_writers_for_minutes(tmp_path: Path, seed: int) -> None:
    read_beside_writers(tmp_path, seed=seed, backups=8, seconds=240, rest=1.0)


def read_beside_writers(folder: Path, *, seed: int, backups: int, seconds: float, rest: float) -> None:
    """Make a full backup and incremental ones while all writers and readers run, and then restore each of them."""
    with cluster(folder) as nodes, receiving() as receiver, httpx.Client(timeout=PATIENT_S, trust_env=False) as http:
        start_nodes(nodes)
        requests = Requests(nodes, http, seed)
        documents = Documents(requests, receiver)
        payments = Payments(requests)
        stores = (documents, Entries(requests), Rows(requests), payments)
        checks = []
        with repeating([step for store in stores for step in (*store.writers, *store.readers)], rest) as wait_until:
            for number in range(backups):
                due_s = time.monotonic() + seconds / backups
                wait_until(lambda due_s=due_s: time.monotonic() >= due_s, "the next backup")
                expected = [store.expect_backup() for store in stores]
                requests.run("backup", "--to", str(folder / "backups"), "--incremental")
                checks.append((shutil.copytree(folder / "backups", folder / f"backups-{number}"), expected))
            wait_until(documents.has_delivered, "the delivery of the stable items")
        documents.check_end()
        payments.check_end()
        for number, (copy, expected) in enumerate(checks):
            for kind, check in enumerate(expected):
                check(copy, f"restored-{number}-{kind}")


def start_nodes(nodes: Cluster) -> None:
    for name in NODES:
        folder = nodes.folder / name
        folder.mkdir()
        (folder / "application.yml").write_text(SETTINGS)
        shutil.copy(Path(__file__).with_name("busy_shop.py"), folder / "main.py")
        with closing(sqlite3.connect(folder / "shop.db")) as connection:
            connection.executescript(Payments.SCHEMA)
    peer: list[str] = []
    for names in (NODES[:1], NODES[1:]):
        for node in [nodes.start(name, *peer, command=("node", "start", "main:app")) for name in names]:
            until(lambda node=node: node.ready_file.exists() or node.ended, "the start", nodes.describe, PATIENT_S)
            node.ready()
        peer = ["--peer", nodes[NODES[0]].url]
    until(lambda: all(node.view().get("tolerates") == 1 for node in nodes.alive), "3 votes", nodes.describe, PATIENT_S)
    for name in ("Bank", "Offsite"):
        until(lambda name=name: has_members(nodes, name), f"database {name}", nodes.describe, PATIENT_S)


def has_members(nodes: Cluster, database: str) -> bool:
    responses = [node.get(f"/databases/{database}/topology", timeout=PATIENT_S) for node in nodes.alive]
    if not all(response.is_success for response in responses):
        return False
    return all(replica["state"] == "member" for replica in responses[0].json()["nodes"])


@contextmanager
def repeating(steps: Sequence[Step], rest: float) -> Iterator[Callable[[Callable[[], bool], str], None]]:
    """Repeat each step in a thread of its own. Yield a function that waits, and fails as soon as a step does.

    That function also waits for the first round of each step. After each round, a step rests for `rest` times its
    duration, so that a slow machine gets less load.
    """
    stop = threading.Event()
    rounds = [0] * len(steps)

    def repeat(number: int) -> None:
        while not stop.is_set():
            began_s = time.monotonic()
            steps[number]()
            rounds[number] += 1
            stop.wait(rest * (time.monotonic() - began_s + 0.1))

    def wait_until(condition: Callable[[], bool], what: str) -> None:
        def holds() -> bool:
            for thread in threads:
                if thread.done():
                    thread.result()
            return all(rounds) and condition()

        until(holds, what, lambda: f"rounds: {rounds}", PATIENT_S)

    with ThreadPoolExecutor(len(steps)) as pool:
        threads = [pool.submit(repeat, number) for number in range(len(steps))]
        try:
            yield wait_until
        finally:
            stop.set()
    for thread in threads:
        thread.result()
