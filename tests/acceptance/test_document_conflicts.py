"""Strategies for conflicts on two real nodes that changed the same documents, each while the other one was down."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from playwright.sync_api import expect, sync_playwright

from app_framework.documents.model.change_vector import ChangeVector
from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.documents import ALONE, HERE, create, get, put, until_members, until_there
from tests.chromium import FLAGS, PATH, needs_chromium

pytestmark = pytest.mark.acceptance

APPLICATION = """
from app_framework import Application, bean
from app_framework.documents import ConflictResolver


@bean
def most_points() -> ConflictResolver:
    return ConflictResolver("most-points", lambda scores: max(scores, key=lambda score: score["Points"]))


@bean
def broken() -> ConflictResolver:
    return ConflictResolver("broken", lambda documents: documents[9])


app = Application(name="game", sources=[most_points, broken])
"""
STRATEGIES = {"Scores": {"function": "most-points"}, "Notes": {"function": "broken"}, "Users": {"node": "A"}}
SETTINGS = {"conflicts": STRATEGIES, "revisions": {"default": 5}}
OF_A = {
    "scores/1": {"Points": 7},
    "notes/1": {"By": "a"},
    "users/1": {"By": "a"},
    "poems/1": {"By": "a"},
    "poems/2": None,
}
OF_B = {"scores/1": {"Points": 3}} | {id_: {"By": "b"} for id_ in ("notes/1", "users/1", "poems/1", "poems/2")}


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Two nodes with different versions of the same documents. The clock of b is an hour slow."""
    with cluster(tmp_path_factory.mktemp("pair")) as nodes:
        for name in ("a", "b"):
            (nodes.folder / name).mkdir()
            (nodes.folder / name / "main.py").write_text(APPLICATION)
        a = nodes.start("a", "main:app").ready()
        b = nodes.nodes["b"] = ClusterNode(nodes.folder, "b", "main:app", "--peer", a.url)
        b._command[0:1] = [sys.executable, "-m", "tests.acceptance.shifted_node", "-3600"]
        b.start().ready()
        nodes.until_agreed(2, members=2)
        create(a, "Game", replicationFactor=2, settings=SETTINGS)
        until_members(nodes, a, "Game", "a", "b")
        for id_ in OF_A:
            assert put(a, f"Game/{id_}", {"Points": 0}, **{"X-Wait-Replicas": "1"}).is_success
        b.kill_machine()
        change(a, OF_A)
        a.kill_machine()
        b.start()
        until(lambda: bool(b.view()) and get(b, "Game/users/1", here=False) is not None, "b serves", nodes.describe)
        change(b, OF_B)
        a.start().ready()
        nodes.until_agreed(2)
        for node in (a, b):
            until(lambda node=node: len(conflicts(node)) == 3, f"{node.name} has both versions", nodes.describe)  # type: ignore[misc]
        yield nodes


def change(node: ClusterNode, documents: dict[str, dict[str, Any] | None]) -> None:
    """Write documents, and delete those that are None."""
    changes = [{"id": id_, **({"document": new} if new else {"delete": True})} for id_, new in documents.items()]
    answer = node.post("/databases/Game/docs", changes, headers=ALONE)
    assert answer.is_success, answer.text


def conflicts(node: ClusterNode) -> dict[str, dict[str, Any]]:
    """Return the open conflicts as a node lists them, by id."""
    return {each["id"]: each for each in node.get("/databases/Game/conflicts", headers=HERE).json()}


def test_each_collection_has_its_own_strategy(pair: Cluster) -> None:
    """A function, the version of one node, or people, who also decide between a change and a deletion."""
    for node in pair.alive:
        assert get(node, "Game/scores/1") == {"Points": 7}
        assert get(node, "Game/users/1") == {"By": "a"}
        versions = conflicts(node)["poems/2"]["versions"]
        assert [(each["node"], each["document"]) for each in versions[:2]] == [("b", {"By": "b"}), ("a", None)]
        one, other = (ChangeVector.parse(each["changeVector"]) for each in versions[:2])
        assert not one.covers(other)
        assert not other.covers(one)


def test_a_failed_function_says_why_and_another_strategy_is_tried_and_set(pair: Cluster) -> None:
    """Trying changes nothing; new settings also resolve the conflicts that exist."""
    a, b = pair.nodes.values()
    assert "IndexError" in conflicts(a)["notes/1"]["reason"]
    tried = b.post("/databases/Game/conflicts/notes/1/try", {"strategy": {"node": "B"}}).json()
    assert (tried["resolved"], tried["document"]) == (True, {"By": "b"})
    assert "notes/1" in conflicts(a)
    assert "notes/1" in conflicts(b)
    changed = a.put("/databases/Game/settings", SETTINGS | {"conflicts": STRATEGIES | {"Notes": {"node": "B"}}})
    assert changed.is_success, changed.text
    for node in (a, b):
        until_there(pair, node, "Game/notes/1", {"By": "b"})


def test_change_vectors_and_not_clocks_tell_which_version_is_newer(pair: Cluster) -> None:
    """A change on the node with the slow clock replaces the version that it was made from."""
    a, b = pair.nodes.values()
    assert put(a, "Game/songs/1", {"Verse": 1}, **{"X-Wait-Replicas": "1"}).is_success
    first = b.get("/databases/Game/docs/songs/1").json()["@metadata"]
    assert put(b, "Game/songs/1", {"Verse": 2}, **HERE).is_success
    until_there(pair, a, "Game/songs/1", {"Verse": 2})
    second = a.get("/databases/Game/docs/songs/1").json()["@metadata"]
    assert second["@last-modified"] < first["@last-modified"]
    assert ChangeVector.parse(second["@change-vector"]).covers(ChangeVector.parse(first["@change-vector"]))


@needs_chromium
def test_a_conflict_is_resolved_in_the_browser(pair: Cluster) -> None:
    """The versions stand side by side, and the saved draft is in its collection again on both nodes."""
    a, b = pair.nodes.values()
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=PATH, args=FLAGS) as browser:
        page = browser.new_page()
        page.goto(f"{b.url}/studio/databases/Game/conflicts")
        page.get_by_test_id("conflict").filter(has_text="poems/1").click()
        expect(page.get_by_test_id("version")).to_have_count(3)
        page.get_by_label("JSON").fill('{"By": "both"}')
        page.get_by_role("button", name="Save and resolve").click()
        expect(page.get_by_test_id("vector")).to_be_visible()
    for node in (a, b):
        until_there(pair, node, "Game/poems/1", {"By": "both"})
        found = httpx.get(f"{node.url}/databases/Game/query?collection=Poems", timeout=20.0).json()["results"]
        assert [each["By"] for each in found] == ["both"]
