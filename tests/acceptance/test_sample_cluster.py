"""Three nodes of the sample with the profile `three-nodes`: what its README and that of the repository promise."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.acceptance.cluster import ClusterNode, cluster, until
from tests.acceptance.processes import af
from tests.acceptance.sample_nodes import start

pytestmark = pytest.mark.acceptance
FLIGHTS = {"ewr": 120_835, "jfk": 111_279, "lga": 104_662}
ALL = [336_776, 4_043]


def ask(node: ClusterNode, cube: str, *measures: str, **more: object) -> dict[str, object]:
    """Return the response of a node."""
    answer = node.post(f"/cubes/{cube}/query", {"measures": [*measures], **more}).json()
    assert isinstance(answer, dict)
    return answer


def test_three_nodes_of_the_sample_answer_as_one_and_say_what_is_missing(tmp_path: Path) -> None:
    """Every node answers for all airports; one that was killed is missed by name until it is back."""
    with cluster(tmp_path) as nodes:
        first = start(nodes, "ewr")
        for name in ("jfk", "lga"):
            start(nodes, name, "--peer", first.url)
        nodes.until_agreed(3, members=3)
        nodes.until_tolerates(1)
        assert {node.view()["clusterId"] for node in nodes.alive} == {"nyc-ops"}
        for node in nodes.alive:
            assert ask(node, "flights", "flights")["rows"] == [[FLIGHTS[node.name]]]
            until(lambda node=node: whole(node), f"{node.name} answers for all", nodes.describe)
        victim = nodes.alive[1]
        victim.kill_machine()
        others = nodes.alive
        for node in others:
            until(lambda node=node: ask(node, "nyc", "flights").get("code"), "it misses one", nodes.describe)
            problem = ask(node, "nyc", "flights")
            assert (problem["status"], problem["code"], problem["node"]) == (503, "SERVICE_UNAVAILABLE", victim.name)
            rest = ask(node, "nyc", "flights", levels=["origin"], unavailable="partial")
            assert rest["partial"] is True
            assert rest["rows"] == [[n.name.upper(), FLIGHTS[n.name]] for n in sorted(others, key=lambda n: n.name)]
            assert rest["missing"] == [{"node": victim.name, "members": {"origin": [victim.name.upper()]}}]
        asked = ("query", "nyc", "--measure", "flights", "--url", others[0].url)
        refused, part = af(tmp_path, *asked), af(tmp_path, *asked, "--partial")
        assert (refused.code, part.code) == (1, 0)
        assert "--partial to query without its data" in refused.err
        assert f"Partial result: node {victim.name} does not respond for origin {victim.name.upper()}" in part.err
        victim.start().ready()
        for node in nodes.alive:
            until(lambda node=node: whole(node), f"{node.name} answers for all again", nodes.describe)
        until(lambda: leader_of(victim) == nodes.leader().name, "health names the leader", nodes.describe)


def test_notes_of_the_sample_are_on_every_node_and_counted_once(tmp_path: Path) -> None:
    """A document that is written on one node changes a total over three, and outlives the death of its node."""
    with cluster(tmp_path) as nodes:
        first = start(nodes, "ewr")
        for name in ("jfk", "lga"):
            start(nodes, name, "--peer", first.url)
        nodes.until_agreed(3, members=3)
        nodes.until_tolerates(1)
        victim, other = nodes.alive[1], nodes.alive[2]
        note = {"origin": "JFK", "tailnum": "N14228", "minutes": 25}
        until(lambda: written(victim, "notes/1", note), "the database is there", nodes.describe)
        for node in nodes.alive:
            until(lambda node=node: total(node) == [[1, 25]], f"{node.name} counts the note", nodes.describe)
        victim.kill_machine()
        assert other.get("/databases/ops/docs/notes/1").json()["minutes"] == 25
        assert written(other, "notes/2", note | {"minutes": 5})
        until(lambda: ask(other, "nyc-notes", "notes").get("node") == victim.name, "it misses one", nodes.describe)
        victim.start().ready()
        for node in nodes.alive:
            until(lambda node=node: total(node) == [[2, 30]], f"{node.name} counts both notes", nodes.describe)


def test_gate_events_of_the_sample_are_counted_in_a_live_cube_of_every_node(tmp_path: Path) -> None:
    """Events that all nodes count at once are neither lost nor doubled, also when one node dies and returns."""
    with cluster(tmp_path) as nodes:
        first = start(nodes, "ewr")
        for name in ("jfk", "lga"):
            start(nodes, name, "--peer", first.url)
        nodes.until_tolerates(1)

        def count(node: ClusterNode) -> bool:
            operations = [{"do": "add", "key": "JFK-B22", "value": 1}]
            return node.post("/tables/gates/operations", {"operations": operations}).status_code == 200

        until(lambda: count(first), "the table is there", nodes.describe)
        until(lambda: first.get("/tables/gates/partitions").json()["state"] == "stable", "it is stable", nodes.describe)
        assert all(count(node) for node in nodes.alive for _ in range(5))
        for node in nodes.alive:
            until(lambda node=node: gates(node) == [["JFK-B22", 16]], f"{node.name} counts all events", nodes.describe)
        victim, other = nodes.alive[1:]
        victim.kill_machine()
        until(lambda: count(other), "another node owns the entry", nodes.describe)
        victim.start().ready()
        for node in nodes.alive:
            until(lambda node=node: gates(node) == [["JFK-B22", 17]], f"{node.name} counts on", nodes.describe)


def gates(node: ClusterNode) -> object:
    """Return the events of each gate, as a node counts them."""
    return ask(node, "gates", "events", levels=["key"]).get("rows")


def written(node: ClusterNode, id_: str, note: dict[str, object]) -> bool:
    """Write a note, and return whether the node has taken it."""
    return node.put(f"/databases/ops/docs/{id_}", note).status_code in (200, 201)


def total(node: ClusterNode) -> object:
    """Return the number of notes and the minutes in all of them, as a node counts them."""
    return ask(node, "nyc-notes", "notes", "minutes").get("rows")


def whole(node: ClusterNode) -> bool:
    """Return whether a node counts all flights, and the planes that flew from any airport once."""
    return ask(node, "nyc", "flights", "planes").get("rows") == [ALL]


def leader_of(node: ClusterNode) -> str:
    """Return whom a node's health names as the leader."""
    components = node.get("/actuator/health").json()["components"]
    return str(components["cluster"]["details"]["leader"])
