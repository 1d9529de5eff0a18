"""Operations on keyed tables on three real processes, whose clocks are two seconds apart."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from itertools import pairwise
from typing import Any
from zlib import crc32

import pytest
from playwright.sync_api import expect, sync_playwright

from app_framework.client import connect
from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.processes import af
from tests.chromium import FLAGS, PATH, needs_chromium

pytestmark = [pytest.mark.acceptance, pytest.mark.xdist_group("table_operations")]

ENTRIES = "/tables/entries/entries"
CONFIGURATION = "tables: {entries: {purge: true}}\n"
CLOCKS = {"n1": 0, "n2": 2, "n3": -2}
"""The seconds by which the clock of each node is wrong."""


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes with the table `entries`, whose partitions are in their places."""
    with cluster(tmp_path_factory.mktemp("nodes")) as started:
        for name, seconds in CLOCKS.items():
            peer = ["--peer", started["n1"].url] if started.nodes else []
            node = started.nodes[name] = ClusterNode(started.folder, name, *peer)
            (node.folder / "application.yml").write_text(CONFIGURATION)
            node._command[0:1] = [sys.executable, "-m", "tests.acceptance.shifted_node", str(seconds)]
            node.start().ready()
        started.until_agreed(3, members=3)
        started.until_tolerates(1)
        assert started["n1"].put(f"{ENTRIES}/first", {"value": 1}).is_success
        until_stable(started)
        yield started


def until_stable(nodes: Cluster) -> None:
    """Wait until every node says that all copies are in their places."""

    def is_stable(node: ClusterNode) -> bool:
        found = node.get("/tables/entries/partitions").json()
        return found.get("state") == "stable" and sorted(found["nodes"]) == sorted(CLOCKS)

    until(lambda: all(is_stable(node) for node in nodes.alive), "the table is stable", nodes.describe)


def keys_of(nodes: Cluster, owner: str, count: int, prefix: str = "k") -> list[str]:
    """Return keys that a node owns."""
    partitions = nodes.alive[0].get("/tables/entries/partitions").json()["partitions"]
    found = (f"{prefix}{number}" for number in range(10_000))
    return [key for key in found if partitions[crc32(key.encode()) % 64]["owner"] == owner][:count]


def test_the_shell_session_of_the_tutorial_works_through_two_nodes(nodes: Cluster) -> None:
    sessions = (("n2", ("put entry thisismyentry", "get entry", "exit")), ("n3", ("get entry",)))
    for node, lines in sessions:
        arguments = (word for line in lines for word in ("-c", line))
        said = af(nodes.folder, "shell", f"--daemon={nodes[node].url.removeprefix('http://')}", *arguments)
        assert (said.code, said.out) == (0, "thisismyentry\n"), said.err
    again = af(nodes.folder, "shell", "--url", nodes["n1"].url, "-c", "put entry another")
    assert (again.code, "exists already" in again.err) == (1, True)


def test_a_table_in_memory_has_transactions_and_survives_the_death_of_an_owner(nodes: Cluster) -> None:
    """Without settings, its keys are spread over all nodes, whatever their number."""
    first, victim, last = nodes.alive
    assert first.post("/tables", {"name": "quotes", "storage": "memory"}).status_code == 201

    def owned() -> list[int]:
        found = first.get("/tables/quotes/partitions").json()
        return sorted(each["owned"] for each in found["nodes"].values()) if found["state"] == "stable" else []

    until(lambda: owned() == [21, 21, 22], "every node owns a third", nodes.describe)
    partitions = first.get("/tables/quotes/partitions").json()["partitions"]
    keys = [f"q{n}" for n in range(10_000) if partitions[crc32(f"q{n}".encode()) % 64]["owner"] == victim.name]
    pair = [key for key in keys if crc32(key.encode()) % 64 == crc32(keys[0].encode()) % 64][:2]
    puts = [{"do": "put", "key": key, "value": 120} for key in pair]
    assert last.post("/tables/quotes/operations", {"operations": puts}).is_success
    half = [{"do": "put", "key": pair[0], "value": 130}, {"do": "insert", "key": pair[1], "value": 130}]
    refused = last.post("/tables/quotes/operations", {"operations": half})
    assert (refused.status_code, refused.json()["code"]) == (409, "ALREADY_EXISTS")
    victim.kill_machine()
    for key in pair:
        path = f"/tables/quotes/entries/{key}"
        until(lambda path=path: first.get(path, timeout=20).is_success, f"{key} is readable", nodes.describe)  # type: ignore[misc]
        assert first.get(path).json()["value"] == 120
    victim.start().ready()
    until(lambda: owned() == [21, 21, 22], "it has its share again", nodes.describe)
    until_stable(nodes)


@needs_chromium
def test_tuples_are_sent_in_the_browser(nodes: Cluster) -> None:
    """The Studio of one node writes what another one reads, with all digits."""
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=PATH, args=FLAGS) as browser:
        page = browser.new_page()
        page.goto(f"{nodes['n1'].url}/studio/tables")
        page.get_by_label("Name").fill("IBM")
        page.get_by_label("Value").fill("120.50")
        page.get_by_role("button", name="Send").click()
        expect(page.get_by_text('{"sourcenode":"n1","name":"IBM","value":120.50}')).to_be_visible()
        page.goto(f"{nodes['n2'].url}/studio/tables")
        for stream, outcome in (("DeleteStream", '"value":120.50}'), ("ReadStream", "has no entry “IBM”")):
            page.get_by_label("Stream").select_option(stream)
            expect(page.get_by_label("Value")).to_be_hidden()
            page.get_by_label("Name").fill("IBM")
            page.get_by_role("button", name="Send").click()
            expect(page.get_by_text(outcome)).to_be_visible()


def test_a_transaction_changes_entries_of_one_partition_and_refuses_others(nodes: Cluster) -> None:
    """Readers see both changes or none."""
    partition = crc32(b"pair") % 64
    other = next(f"pair{n}" for n in range(10_000) if crc32(f"pair{n}".encode()) % 64 == partition)

    def run(node: ClusterNode, *operations: dict[str, Any]) -> Any:
        answer = node.post("/tables/entries/operations", {"operations": list(operations)})
        assert answer.is_success, answer.text
        return answer.json()

    def write() -> None:
        for number in range(60):
            puts = ({"do": "put", "key": key, "value": number} for key in ("pair", other))
            run(nodes.alive[number % 3], *puts)

    with ThreadPoolExecutor(1) as threads:
        writing, seen = threads.submit(write), set()
        while not writing.done():
            pair = run(nodes.alive[len(seen) % 3], {"do": "get", "key": "pair"}, {"do": "get", "key": other})
            first, second = (each["entry"] and each["entry"]["value"] for each in pair)
            assert first == second
            seen.add(first)
        writing.result()
    assert len(seen) > 3, "it was hardly read while it was written"
    puts = [{"do": "put", "key": key, "value": "x"} for key in ("pair", "elsewhere")]
    refused = nodes["n1"].post("/tables/entries/operations", {"operations": puts})
    assert (refused.status_code, refused.json()["code"]) == (400, "INVALID_REQUEST")
    assert "'pair', 'elsewhere' of table 'entries' belong to several partitions" in refused.json()["detail"]
    assert nodes["n1"].get(f"{ENTRIES}/pair").json()["value"] == 59
    assert nodes["n1"].get(f"{ENTRIES}/elsewhere").status_code == 404


def test_every_partition_has_one_owner_and_every_node_says_the_same(nodes: Cluster) -> None:
    for node in nodes.alive:
        status = node.view()
        assert (status["nodeId"], status["state"] in ("LEADER", "FOLLOWER")) == (node.name, True)
        assert [each["status"] for each in status["nodes"]] == ["ACTIVE"] * 3
    first, *others = (node.get("/tables/entries/partitions").json() for node in nodes.alive)
    assert all(other["partitions"] == first["partitions"] for other in others)
    assert [each["partition"] for each in first["partitions"]] == [*range(64)]
    assert all(each["owner"] == each["copies"][0] for each in first["partitions"])
    assert all(len({*each["copies"]}) == 2 for each in first["partitions"])
    owned = Counter(each["owner"] for each in first["partitions"])
    assert (sum(owned.values()), sorted(owned.values())) == (64, [21, 21, 22])
    assert {name: each["owned"] for name, each in first["nodes"].items()} == owned


def test_an_entry_expires_on_all_nodes_and_does_not_return_with_another_clock(nodes: Cluster) -> None:
    kept, *expiring = keys_of(nodes, "n2", 4, "e")
    with connect(nodes["n1"].url) as client:
        entries = client.tables["entries"]
        for key in (kept, *expiring):
            entries.put(key, "short", expires_in=timedelta(milliseconds=500))
        entries.put(kept, "for ever")
        for key in expiring:
            until(lambda key=key: entries.get(key) is None, f"{key} expires", nodes.describe)  # type: ignore[misc]
            assert [node.get(f"{ENTRIES}/{key}").status_code for node in nodes.alive] == [404] * 3
    nodes["n2"].kill_machine()  # the next owner has a slower clock
    for key in expiring:
        answers = [503]
        while answers[-1] == 503:
            answers.append(nodes["n1"].get(f"{ENTRIES}/{key}", timeout=20).status_code)
        assert answers[-1] == 404
    assert nodes["n3"].get(f"{ENTRIES}/{kept}", timeout=20).json()["value"] == "for ever"
    nodes["n2"].start().ready()
    until_stable(nodes)


def test_a_client_goes_on_when_the_owner_that_it_knows_stands_still(nodes: Cluster) -> None:
    """It waits for this node once, and the former owner responds with new values only."""
    keys = keys_of(nodes, "n3", 10, "s")
    with connect(nodes["n1"].url) as client:
        entries = client.tables["entries"]
        for key in keys:
            entries.put(key, "old")
        nodes["n3"].pause()
        try:
            waits = []
            for key in keys:
                began = time.monotonic()
                entries.put(key, "new")
                waits.append(time.monotonic() - began)
        finally:
            nodes["n3"].resume()
        assert sum(wait > 3 for wait in waits) <= 2, waits
    with connect(nodes["n3"].url) as client:
        assert [client.tables["entries"].get(key) for key in keys] == ["new"] * 10
    until_stable(nodes)


def test_tagged_entries_of_all_nodes_are_listed_or_the_list_says_that_it_is_partial(nodes: Cluster) -> None:
    with connect(nodes["n1"].url) as client:
        of_partition: dict[int, list[str]] = {}
        for number in range(1_000):
            key = f"tagged{number}"
            of_partition.setdefault(crc32(key.encode()) % 64, []).append(key)
        for keys in of_partition.values():
            puts = [{"do": "put", "key": key, "value": 1, "tags": ["red"]} for key in keys]
            client.tables["entries"].execute(puts)
    expected = sorted(key for keys in of_partition.values() for key in keys)

    def listed(node: ClusterNode) -> tuple[list[str], bool]:
        answer = node.get(f"{ENTRIES}?tag=red&scope=cluster&limit=10000", timeout=20).json()
        return [entry["key"] for entry in answer["entries"]], answer["partial"]

    for node in nodes.alive:
        assert listed(node) == (expected, False)
    nodes["n2"].kill_machine()
    partial = []
    while not partial or partial[-1]:
        keys, is_partial = listed(nodes.alive[len(partial) % 2])
        partial.append(is_partial)
        assert all(one < other for one, other in pairwise(keys))
        assert is_partial or keys == expected
    assert partial[0], "the dead node was not noticed"


def test_a_purge_fails_without_all_nodes_and_empties_the_table_with_them(nodes: Cluster) -> None:
    if not nodes["n2"].ended:
        nodes["n2"].kill_machine()
    nodes["n1"].put(f"{ENTRIES}/purged", {"value": 1}, timeout=20)
    refused = nodes["n1"].post("/tables/entries/purge")
    assert (refused.status_code, refused.json()["code"]) == (503, "UNSTABLE")
    assert nodes["n3"].get(f"{ENTRIES}/purged", timeout=20).json()["value"] == 1
    nodes["n2"].start().ready()
    until_stable(nodes)
    said = af(nodes.folder, "shell", "--url", nodes["n2"].url, "-c", "purge", "-c", "prefix ''")
    assert (said.code, said.out.startswith("removed "), said.out.count("\n")) == (0, True, 1), said.err
    for node in nodes.alive:
        assert node.get(f"{ENTRIES}?scope=cluster").json()["entries"] == []
        assert node.get(f"{ENTRIES}/purged").status_code == 404
    assert nodes["n1"].post("/tables", {"name": "kept"}).status_code == 201
    kept = nodes["n1"].post("/tables/kept/purge")
    assert (kept.status_code, "purge: true" in kept.json()["detail"]) == (409, True)
