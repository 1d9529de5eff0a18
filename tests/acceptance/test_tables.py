"""Keyed tables on real processes that are killed, paused and added."""

from __future__ import annotations

import random
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from zlib import crc32

import httpx
import pytest

from app_framework.client import Client, UnavailableProblemError, connect
from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.processes import clean_environ
from tests.cluster.linearizability import NEVER, Operation, Read, Write, explained

pytestmark = pytest.mark.acceptance

ENTRIES = "/tables/entries/entries"
KEYS = [f"k{number}" for number in range(4)]
CLIENTS = 4
PACE_S = 0.03
FAULTS = 6


class TableClient:
    """Reads and writes a few entries through any node, and notes what it saw."""

    def __init__(self, name: str, nodes: list[ClusterNode]) -> None:
        self.name, self.nodes = name, nodes
        self.history: dict[str, list[Operation]] = {key: [] for key in KEYS}
        self.random = random.Random(name)
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def run(self) -> None:
        written = 0
        with httpx.Client(timeout=8.0) as http:
            while not self.stopped.wait(PACE_S):
                key, url = self.random.choice(KEYS), self.random.choice(self.nodes).url
                seen = self.read(http, url, key)
                if seen is not None and self.random.random() < 0.6:
                    written += 1
                    self.write(http, url, key, seen[0], f"{self.name}-{written}")

    def completed(self, kinds: tuple[type, ...] = (Read, Write)) -> int:
        """Return the number of operations that nodes have served."""
        history = (each for operations in self.history.values() for each in tuple(operations))
        return sum(isinstance(each.act, kinds) and each.returned < NEVER for each in history)

    def read(self, http: httpx.Client, url: str, key: str) -> tuple[str | None] | None:
        """Return the value in a tuple; None if the node did not respond."""
        called = time.monotonic()
        try:
            answer = http.get(f"{url}/tables/entries/entries/{key}")
        except httpx.HTTPError:
            return None
        if answer.status_code not in (200, 404):
            assert answer.status_code in (503, 504), answer.text
            return None
        value = answer.json()["value"] if answer.status_code == 200 else None
        self.history[key].append(Operation(called, time.monotonic(), Read(value)))
        return (value,)

    def write(self, http: httpx.Client, url: str, key: str, expected: str | None, value: str) -> None:
        """Write over the value that was read. What was refused is not part of the history."""
        act, called = Write(expected, value), time.monotonic()
        try:
            if expected is None:
                answer = http.post(f"{url}/tables/entries/entries/{key}", json={"value": value})
            else:
                answer = http.post(f"{url}/tables/entries/cas", json={"key": key, "expected": expected, "value": value})
        except httpx.HTTPError:
            self.history[key].append(Operation(called, NEVER, act))
            return
        if answer.is_success:
            self.history[key].append(Operation(called, time.monotonic(), act))
        elif answer.status_code == 504 or (answer.status_code >= 500 and answer.json()["code"] != "UNAVAILABLE"):
            self.history[key].append(Operation(called, NEVER, act))


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Cluster]:
    """Three nodes with a table whose partitions are in their places."""
    with cluster(tmp_path) as started:
        first = started.start("n1").ready()
        for name in ("n2", "n3"):
            started.start(name, "--peer", first.url).ready()
        started.until_agreed(3, members=3)
        started.until_tolerates(1)
        assert first.put("/tables/entries/entries/first", {"value": 1}).is_success
        until(lambda: is_stable(first), "the partitions are in their places", started.describe)
        yield started


def is_stable(node: ClusterNode) -> bool:
    """Whether no partition moves, as a node sees it."""
    return bool(node.get("/tables/entries/partitions").json().get("state") == "stable")


@pytest.mark.durability
def test_histories_are_linearizable_while_nodes_die_and_stand_still(nodes: Cluster) -> None:
    """Every read returns the last acknowledged write, whichever node is asked."""
    clients = [TableClient(f"c{number}", list(nodes.alive)) for number in range(CLIENTS)]
    for client in clients:
        client.thread.start()
    chance = random.Random(7)

    def until_more(operations: int) -> None:
        """Wait until the clients have completed some more operations."""
        goal = sum(client.completed() for client in clients) + operations
        until(lambda: sum(client.completed() for client in clients) >= goal, "the clients go on", nodes.describe)

    try:
        for number in range(FAULTS):
            until_more(chance.randint(20, 80))
            victim = chance.choice(nodes.alive)
            if number % 2:
                victim.pause()
                until_more(chance.randint(1, 8))  # a client waits up to eight seconds for a paused node
                victim.resume()
            else:
                victim.kill_machine()
                victim.start().ready()
        written = [client.completed((Write,)) for client in clients]
        until(
            lambda: all(client.completed((Write,)) > before for client, before in zip(clients, written, strict=True)),
            "every client writes after the last fault",
            nodes.describe,
        )
    finally:
        for client in clients:
            client.stopped.set()
        for client in clients:
            client.thread.join()
    for key in KEYS:
        history = [operation for client in clients for operation in client.history[key]]
        assert sum(isinstance(each.act, Write) for each in history) > 10, "the clients have hardly written"
        assert explained(history), key


def test_every_entry_is_readable_soon_after_the_death_of_a_node(nodes: Cluster) -> None:
    """And no existing key is reported as missing."""
    a, victim, c = nodes.alive
    for number in range(60):
        assert a.put(f"/tables/entries/entries/e{number}", {"value": number}).is_success
    victim.kill_machine()
    for number in range(60):
        answers = []
        until(
            lambda number=number, answers=answers: (
                answers.append(c.get(f"/tables/entries/entries/e{number}", timeout=20)) or answers[-1].is_success
            ),
            f"e{number} is readable",
            nodes.describe,
        )
        assert all(answer.status_code in (200, 503) for answer in answers)
        assert answers[-1].json()["value"] == number


def test_a_fourth_node_gets_its_share_while_clients_read(nodes: Cluster) -> None:
    """Clients need no change, and no existing key is ever missing."""
    chance = random.Random(3)
    written = {f"u{number}": number for number in range(200)}
    for key, value in written.items():
        assert chance.choice(nodes.alive).put(f"{ENTRIES}/{key}", {"value": value}).is_success
    first = nodes.alive[0]
    nodes.start("n4", "--peer", first.url)
    seen: set[int] = set()

    def has_moved() -> bool:
        for key in chance.sample(sorted(written), 20):
            answer = chance.choice(nodes.alive[:3]).get(f"{ENTRIES}/{key}", timeout=20)
            seen.add(answer.status_code)
            assert answer.status_code == 503 or answer.json()["value"] == written[key]
        found = first.get("/tables/entries/partitions").json()
        return found["state"] == "stable" and sorted(each["owned"] for each in found["nodes"].values()) == [16] * 4

    until(has_moved, "every node owns as many partitions", nodes.describe)
    assert 200 in seen
    fourth = nodes["n4"].ready()
    assert all(fourth.get(f"{ENTRIES}/{key}").json()["value"] == value for key, value in written.items())


def test_keys_without_a_copy_are_unavailable_until_their_node_is_back(nodes: Cluster) -> None:
    """And not missing. All other keys go on."""
    first, victim = nodes.alive[0], nodes.alive[2]
    assert first.post("/tables", {"name": "single", "copies": 1}).status_code == 201
    until(lambda: first.get("/tables/single/partitions").json()["state"] == "stable", "in place", nodes.describe)
    for number in range(60):
        assert first.put(f"/tables/single/entries/k{number}", {"value": number}).is_success
    partitions = first.get("/tables/single/partitions").json()["partitions"]
    lost = {n for n in range(60) if partitions[crc32(f"k{n}".encode()) % 64]["owner"] == victim.name}
    victim.kill_machine()
    for number in [*sorted(lost)[:2], *sorted(set(range(60)) - lost)]:
        answer = first.get(f"/tables/single/entries/k{number}", timeout=20)
        if number in lost:
            assert (answer.status_code, answer.json()["code"]) == (503, "UNAVAILABLE")
        else:
            assert answer.json()["value"] == number
    victim.start().ready()
    for number in lost:
        path = f"/tables/single/entries/k{number}"
        until(lambda path=path: first.get(path, timeout=20).is_success, path, nodes.describe)  # type: ignore[misc]
        assert first.get(path).json()["value"] == number


def test_counters_are_exact_although_a_node_is_killed(nodes: Cluster) -> None:
    """The client retries what was unclear, and it counts once."""
    counted: list[int] = []

    def count(client: Client) -> None:
        for _ in range(40):
            until(lambda: _adds(client), "an event is counted", nodes.describe)
            counted.append(1)

    def until_counted(number: int) -> None:
        until(lambda: len(counted) >= number, f"{number} events are counted", nodes.describe)

    with ExitStack() as stack:
        clients = [stack.enter_context(connect(nodes.alive[n % 3].url, timeout_s=60)) for n in range(4)]
        threads = stack.enter_context(ThreadPoolExecutor(4))
        counts = [threads.submit(count, client) for client in clients]
        until_counted(20)
        victim = nodes.alive[1]
        victim.kill_machine()
        until_counted(60)
        victim.start().ready()
        for each in counts:
            each.result()
    assert nodes.alive[0].get(f"{ENTRIES}/events").json()["value"] == 160


def _adds(client: Client) -> bool:
    """Count an event. False if it was certainly not counted."""
    try:
        client.tables["entries"].add("events", 1)
    except UnavailableProblemError as error:
        if error.code == "TIMEOUT":
            raise  # the client gave up, and the event may be counted
        return False
    return True


def test_two_nodes_serve_the_streams_of_a_table_and_one_survives(tmp_path: Path) -> None:
    """The unit test and the high-availability test of the StreamBase sample, with a witness."""
    with cluster(tmp_path) as nodes:
        a = nodes.start("a").ready()
        b = nodes.start("b", "--peer", a.url).ready()
        nodes.start("w", "--peer", a.url, command=("witness",)).ready()
        nodes.until_tolerates(1)

        def send(node: ClusterNode, stream: str, **fields: object) -> dict[str, object]:
            answer = node.post(f"/tables/entries/streams/{stream}", fields)
            assert answer.is_success, answer.text
            found: dict[str, object] = answer.json()
            return found

        for node in (a, b):
            for value in (1, 2):
                send(node, "UpdateStream", name="a", value=value)
                assert send(node, "ReadStream", name="a") == {"sourcenode": node.name, "name": "a", "value": value}
            send(node, "DeleteStream", name="a")
            assert send(node, "ReadStream", name="a") == {"sourcenode": node.name, "name": None, "value": None}
        names = [f"t{number}" for number in range(10)]
        for name in names:
            send(a, "UpdateStream", name=name, value=name)

        def owned() -> dict[str, int]:
            return {name: each["owned"] for name, each in a.get("/tables/entries/partitions").json()["nodes"].items()}

        until(lambda: owned() == {"a": 32, "b": 32}, "both own half of the partitions", nodes.describe)
        until(lambda: is_stable(a), "every entry has two copies", nodes.describe)
        local = [{each["key"] for each in node.get(ENTRIES).json()["entries"]} for node in (a, b)]
        assert (local[0] | local[1], local[0] & local[1]) == (set(names), set())
        assert len(a.get(f"{ENTRIES}?scope=cluster").json()["entries"]) == 10
        a.kill_machine()
        for name in names:
            until(lambda name=name: b.get(f"{ENTRIES}/{name}", timeout=20).is_success, name, nodes.describe)  # type: ignore[misc]
            assert send(b, "ReadStream", name=name)["value"] == name
        a.start().ready()
        until(lambda: owned() == {"a": 32, "b": 32}, "both own half of the partitions again", nodes.describe)


PROJECT = {
    "application.yml": "tables: {entries: {copies: 2}}\n",
    "main.py": """
from fastapi import APIRouter

from app_framework import Application
from app_framework.client import connect

router = APIRouter()


@router.post("/quotes/{name}")
def quote(name: str, price: int, url: str) -> int:
    with connect(url) as client:
        return client.tables["entries"].add(name, price)


app = Application(name="quotes", sources=[router])
""",
    "test_quotes.py": """
import time

from app_framework.testing import Client, ContextRunner
from app_framework.web import WebServer
from main import app

runner = ContextRunner.of(app).properties({"server.port": 0})


def node(name, *peers):
    return runner.properties({"cluster.node.name": name, "cluster.peers": peers})


def test_prices_add_up():
    with runner.run() as context, Client(context) as client:
        url = context[WebServer].url
        assert [client.post(f"/quotes/IBM?price=60&url={url}").json() for _ in range(2)] == [60, 120]


def has_two_copies(client):
    found = client.get("/tables/entries/partitions").json()
    return found["state"] == "stable" and len(found["nodes"]) == 2


def test_a_price_survives_the_end_of_a_node():
    with node("a").run() as a, Client(a) as here:
        with node("b", a[WebServer].url).run() as b, Client(b) as there:
            assert there.post(f"/quotes/IBM?price=120&url={b[WebServer].url}").json() == 120
            while not has_two_copies(here):
                time.sleep(0.05)
        assert here.post("/tables/entries/streams/ReadStream", json={"name": "IBM"}).json()["value"] == 120
""",
}


def test_a_project_tests_its_table_on_one_node_and_on_two(tmp_path: Path) -> None:
    """Pytest runs the business logic, and a cluster of test configurations."""
    for name, text in PROJECT.items():
        (tmp_path / name).write_text(text)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    environ = clean_environ(PYTHONPATH=str(tmp_path))
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=180, check=False)
    assert "2 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.durability
def test_both_sides_of_a_split_accept_changes_of_an_available_table(nodes: Cluster) -> None:
    """A consistent table refuses on the side without a majority."""
    mine, *theirs = nodes.alive
    assert mine.post("/tables", {"name": "carts", "copies": 3, "onSplit": "available"}).status_code == 201
    copies = {node.name for node in nodes.alive}

    def reached(node: ClusterNode) -> set[str]:
        return {*node.get("/tables/carts/partitions").json().get("nodes", ())}  # none before the node knows the table

    until(lambda: all(reached(node) == copies for node in nodes.alive), "three copies", nodes.describe)
    path = "/tables/carts/entries/c"
    mine.pause()
    until(lambda: reached(theirs[0]) == copies - {mine.name}, "their side knows of the split", nodes.describe)
    assert theirs[0].put(path, {"value": "theirs"}).is_success
    for node in theirs:
        node.pause()
    mine.resume()
    until(lambda: reached(mine) == {mine.name}, "my side knows of the split", nodes.describe)
    assert mine.put(path, {"value": "mine"}).is_success
    refused = mine.put(f"{ENTRIES}/c", {"value": 1})
    assert refused.status_code in (503, 504), refused.text
    for node in theirs:
        node.resume()
    for node in nodes.alive:
        until(lambda node=node: len(node.get("/tables/carts/conflicts").json()) == 1, "a conflict", nodes.describe)  # type: ignore[misc]
    report = theirs[1].post("/tables/carts/restore", {"from": mine.name}).json()
    assert (report["restored"], report["replaced"][0]["entry"]["value"]) == (1, "mine")
    for node in nodes.alive:
        until(lambda node=node: node.get(path).json().get("value") == "mine", "it is restored", nodes.describe)  # type: ignore[misc]
    until(lambda: mine.put(f"{ENTRIES}/c", {"value": 1}).is_success, "the other table recovers", nodes.describe)


def test_a_killed_node_does_not_bring_a_deleted_table_back(nodes: Cluster) -> None:
    """It deletes its copy when it is back, also if another table has got the name in the meantime."""
    first, away = nodes["n1"], nodes["n3"]
    for name in ("gone", "again"):
        assert first.post("/tables", {"name": name, "copies": 3}).status_code == 201
        assert first.put(f"/tables/{name}/entries/k", {"value": "former"}).is_success
        until(lambda name=name: list((away.folder / "data").glob(f"tables/{name}-*.db")), "a copy", nodes.describe)
    away.kill_machine()
    for name in ("gone", "again"):
        deleted = httpx.delete(f"{first.url}/tables/{name}?confirm={name}", timeout=20.0)
        assert deleted.json() == {"deleted": name}
    assert first.post("/tables", {"name": "again", "copies": 3}).status_code == 201
    assert first.put("/tables/again/entries/other", {"value": "new"}).is_success
    away.start().ready()
    until(lambda: away.get("/tables/again/entries/other").is_success, "it has the new table", nodes.describe)
    until(lambda: len(list((away.folder / "data").glob("tables/[ag]*.db"))) == 1, "former files go", nodes.describe)
    assert away.get("/tables/again/entries/k").status_code == 404
    for node in nodes.alive:
        assert [each["name"] for each in node.get("/tables").json()] == ["again", "entries"]
