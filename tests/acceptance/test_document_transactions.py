"""Cluster transactions while nodes are killed."""

from __future__ import annotations

import random
import secrets
import threading
import time
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import Cluster, cluster, until
from tests.acceptance.documents import HERE, QUICK, create, until_members

pytestmark = pytest.mark.acceptance

CLIENTS = 6
ROUNDS = 60


@pytest.mark.durability
def test_every_number_has_one_winner_while_nodes_die(tmp_path: Path) -> None:
    """Six clients compete for each next number of a counter, and for the document of that number."""
    chance, won, lock = random.Random(11), list[tuple[int, int]](), threading.Lock()
    with cluster(tmp_path) as nodes:
        nodes.trio(*QUICK)
        create(nodes["node1"], "Spade", replicationFactor=3)
        until_members(nodes, nodes["node1"], "Spade", "node1", "node2", "node3")
        over, killed, failures = threading.Event(), threading.Event(), list[BaseException]()

        def compete(client: int) -> None:
            last = 0
            try:
                while not over.is_set():
                    index, number = counter(nodes)
                    assert number >= last, "a read has gone back"
                    if (last := number) >= ROUNDS and killed.is_set():
                        return
                    if attempt(nodes, client, index, number + 1):
                        with lock:
                            won.append((number + 1, client))
            except BaseException as error:
                failures.append(error)
                raise

        clients = [threading.Thread(target=compete, args=(client,)) for client in range(CLIENTS)]
        for thread in clients:
            thread.start()
        for _ in range(3):
            reached = len(won)
            until(
                lambda reached=reached: len(won) > reached + 5 or bool(failures),
                "numbers are won",
                nodes.describe,
            )  # type: ignore[misc]
            node = chance.choice(nodes.alive)
            node.kill_machine()
            time.sleep(chance.random())
            node.start()
            until(node.ready_file.exists, f"{node.name} is ready", nodes.describe, deadline_s=120)
        killed.set()
        until(lambda: not any(each.is_alive() for each in clients), "all is won", nodes.describe, deadline_s=240)
        over.set()
        assert not failures
        assert sorted(number for number, _ in won) == list(range(1, max(len(won), ROUNDS) + 1))
        for node in nodes.alive:
            for number, client in won:
                path = f"/databases/Spade/docs/numbers/{number}"
                until(
                    lambda path=path, node=node, client=client: (
                        node.get(path, headers=HERE).json().get("Client") == client
                    ),  # type: ignore[misc]
                    f"{path} is on {node.name}",
                    nodes.describe,
                )


def counter(nodes: Cluster) -> tuple[int, int]:
    """Return the index and the value of the counter, from any node that can report it."""
    while True:
        try:
            answer = random.choice(nodes.alive).get("/databases/Spade/compare-exchange/counter")
        except httpx.HTTPError, IndexError:
            continue
        if answer.status_code in (200, 404):
            return answer.json()["index"], answer.json()["value"] or 0
        time.sleep(0.05)


def attempt(nodes: Cluster, client: int, index: int, number: int) -> bool:
    """Try to write the next number. The same operation is retried until its result is known."""
    transaction = {
        "operation": secrets.token_hex(8),
        "compareExchange": [{"key": "counter", "index": index, "value": number}],
        "documents": [{"id": f"numbers/{number}", "document": {"Client": client}}],
    }
    while True:
        try:
            answer = random.choice(nodes.alive).post("/databases/Spade/transactions", transaction)
        except httpx.HTTPError, IndexError:
            continue
        if answer.is_success:
            return True
        if answer.status_code == 409:
            return False
        time.sleep(0.05)
