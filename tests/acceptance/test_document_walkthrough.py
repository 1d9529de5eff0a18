"""The chapter's walk-through of document databases on real nodes, by HTTP and in the browser."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import expect, sync_playwright

from tests.acceptance.cluster import Cluster, ClusterNode, cluster, until
from tests.acceptance.documents import ALONE, HERE
from tests.chromium import FLAGS, PATH, needs_chromium

pytestmark = pytest.mark.acceptance

USER = "/databases/Spade/docs/users/1"


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster without nodes."""
    with cluster(tmp_path) as nodes:
        yield nodes


def put(node: ClusterNode, path: str, document: object, **headers: str) -> dict[str, Any]:
    """Write a document."""
    answer = httpx.put(node.url + path, json=document, headers=headers, timeout=30)
    assert answer.is_success, answer.text
    written: dict[str, Any] = answer.json()
    return written


def tags(node: ClusterNode) -> dict[str, str]:
    """Return the tag of each node."""
    return {each["_id"]: each["tag"] for each in node.view()["nodes"]}


def status(node: ClusterNode, name: str) -> str | None:
    """Return whether a node has a database itself."""
    return {each["name"]: each["status"] for each in node.get("/databases").json()}.get(name)


def both(nodes: Cluster, *, revisions: bool = True, conflicts: object = "manual") -> tuple[ClusterNode, ClusterNode]:
    """Start two nodes with `Spade` on both."""
    a = nodes.start("node-a").ready()
    b = nodes.start("node-b", "--peer", a.url).ready()
    settings = {"conflicts": {"default": conflicts}, "revisions": {"default": 10} if revisions else {}}
    created = a.post("/databases", {"name": "Spade", "replicationFactor": 2, "settings": settings})
    assert created.status_code == 201, created.text
    until(lambda: status(b, "Spade") == "Online", "Spade on both nodes", nodes.describe)
    put(a, USER, {"Name": "Oren"}, **{"X-Wait-Replicas": "1"})
    return a, b


def conflict(nodes: Cluster, on_a: object, on_b: object) -> None:
    """Change a document on each node while the other one is down, as the chapter does it. None deletes it."""
    a, b = nodes["node-a"], nodes["node-b"]
    b.kill_machine()
    change(a, on_a)
    a.kill_machine()
    b.start()
    until(lambda: is_serving(b), "node-b serves alone", nodes.describe)
    time.sleep(0.01)  # the later change has the later time
    change(b, on_b)
    a.start().ready()


def change(node: ClusterNode, document: object) -> None:
    """Write or delete the document."""
    if document is None:
        assert httpx.delete(node.url + USER, headers=ALONE, timeout=30).is_success
    else:
        put(node, USER, document, **ALONE)


def names(node: ClusterNode) -> list[object]:
    """Return the names of the two users in the node's own copy."""
    urls = [f"/databases/Spade/docs/users/{number}?consistency=stale" for number in (1, 2)]
    return [node.get(url, headers={"X-No-Forward": "1"}).json().get("Name") for url in urls]


def is_serving(node: ClusterNode) -> bool:
    """Return whether a node responds for the database, which it does without a majority."""
    return bool(node.view()) and node.get(USER).is_success


def in_step(nodes: Cluster) -> bool:
    """Return whether both copies have the same versions."""
    answers = [node.get(USER, headers=HERE) for node in nodes.alive]
    return len({answer.headers.get("etag", answer.status_code) for answer in answers}) == 1 and all(
        not link["lag"] and not link["trouble"]
        for node in nodes.alive
        for database in node.get("/studio/replication?format=json").json()["databases"]
        for link in database["links"]
    )


def test_a_database_grows_to_a_second_node(nodes: Cluster) -> None:
    a = nodes.start("node-a").ready()
    assert tags(a) == {"node-a": "?"}
    assert a.post("/databases", {"name": "Spade"}).status_code == 201
    until(lambda: tags(a) == {"node-a": "A"}, "the tag A", nodes.describe)
    for number, name in enumerate(("Oren", "Eini"), start=1):
        put(a, f"/databases/Spade/docs/users/{number}", {"Name": name})

    b = nodes.start("node-b").ready()
    assert tags(b) == {"node-b": "?"}
    assert b.get("/databases").json() == []
    assert a.post("/api/cluster/register", {"url": b.url}).status_code == 200
    until(lambda: tags(b) == {"node-a": "A", "node-b": "B"}, "the tag B", nodes.describe)
    assert a.post("/databases/Spade/nodes", {"node": "B"}).status_code == 200, "also if the cluster was quicker"
    until(lambda: status(b, "Spade") == "Online", "Spade is online on node-b", nodes.describe)
    took_s = until(lambda: names(b) == ["Oren", "Eini"], "the documents on node-b", nodes.describe)
    assert took_s < 2
    put(b, USER, {"Name": "Ayende"})
    until(lambda: a.get(USER).json()["Name"] == "Ayende", "the edit of node-b on node-a", nodes.describe)


@needs_chromium
def test_in_the_browser(nodes: Cluster) -> None:
    """The same with the Studio's pages only."""
    a, b = (nodes.start(name) for name in ("node-a", "node-b"))
    a.ready()
    b.ready()
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=PATH, args=FLAGS) as browser:
        page = browser.new_page()
        page.goto(f"{a.url}/studio/databases")
        page.get_by_label("Name").fill("Spade")
        page.get_by_label("Copies").fill("1")
        page.get_by_role("button", name="Create").click()
        page.get_by_role("link", name="Spade").click()
        page.get_by_role("link", name="New document").click()
        page.get_by_label("Id").fill("users/1")
        page.get_by_label("JSON").fill('{"Name": "Oren"}')
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_test_id("id")).to_have_text("users/1")

        page.goto(f"{a.url}/studio/cluster")
        page.get_by_label("URL of the running node").fill(b.url)
        page.get_by_role("button", name="Add node").click()
        expect(page.get_by_test_id("peer")).to_have_count(2)

        page.goto(f"{b.url}/studio/databases")
        spade = page.get_by_test_id("database")
        expect(spade.get_by_test_id("status")).to_have_text("Offline")
        spade.get_by_text("Manage group").click()
        spade.get_by_role("button", name="Add node to group").click()
        expect(spade.get_by_test_id("status")).to_have_text("Online")
        page.get_by_role("link", name="Spade").click()
        page.get_by_role("link", name="users/1").click()
        page.get_by_label("JSON").fill('{"Name": "Ayende"}')
        page.get_by_role("button", name="Save").click()
        until(lambda: a.get(USER).json()["Name"] == "Ayende", "the edit of node-b on node-a", nodes.describe)


def test_a_conflict_shows_all_versions_until_somebody_decides(nodes: Cluster) -> None:
    a, b = both(nodes)
    conflict(nodes, {"Name": "John"}, {"Name": "Doe"})
    until(
        lambda: a.get(USER, headers=HERE).status_code == b.get(USER, headers=HERE).status_code == 409,
        "the conflict",
        nodes.describe,
    )
    for node in (a, b):
        entry = node.get(USER, headers=HERE).json()
        assert [each["document"]["Name"] for each in entry["versions"]] == ["John", "Doe", "Oren"]
        assert [each["node"] for each in entry["versions"][:2]] == ["node-a", "node-b"]
        assert all(each["changeVector"] for each in entry["versions"])
        assert entry["merged"] == {"Name": "Doe"}
        assert node.get("/databases/Spade/query?collection=Users").json()["results"] == []
        assert [each["id"] for each in node.get("/databases/Spade/conflicts").json()] == ["users/1"]
    written = put(b, USER, {"Name": "John Doe"})
    until(lambda: in_step(nodes) and a.get(USER).is_success, "the resolved document", nodes.describe)
    for node in (a, b):
        assert node.get("/databases/Spade/conflicts").json() == []
        assert node.get(USER).json()["Name"] == "John Doe"
        assert len(node.get("/databases/Spade/query?collection=Users").json()["results"]) == 1
    newer = numbers(written["@change-vector"])
    for version in entry["versions"]:
        assert all(newer[log] >= number for log, number in numbers(version["changeVector"]).items())


def test_the_latest_change_wins_if_the_settings_say_so(nodes: Cluster) -> None:
    """The other one stays as a revision."""
    a, b = both(nodes, conflicts="latest", revisions=False)
    conflict(nodes, {"Name": "John"}, {"Name": "Doe"})
    until(lambda: a.get(USER).json().get("Name") == "Doe", "the later version on node-a", nodes.describe)
    until(lambda: in_step(nodes), "equal copies", nodes.describe)
    for node in (a, b):
        revisions = node.get("/databases/Spade/revisions?id=users/1", headers=HERE).json()
        assert ({"Name": "John"}, ["Conflicted"]) in [(each["document"], each["flags"]) for each in revisions]


def test_equal_changes_and_two_deletions_are_no_conflict(nodes: Cluster) -> None:
    """Nothing is written for them."""
    a, b = both(nodes)
    conflict(nodes, {"Name": "Doe"}, {"Name": "Doe"})
    until(lambda: in_step(nodes), "equal copies", nodes.describe)
    assert [node.get(USER).json()["Name"] for node in (a, b)] == ["Doe", "Doe"]
    assert len(numbers(a.get(USER).json()["@metadata"]["@change-vector"])) == 2
    conflict(nodes, None, None)
    until(lambda: in_step(nodes), "equal copies", nodes.describe)
    assert [node.get(USER).status_code for node in (a, b)] == [404, 404]
    assert a.get("/databases/Spade/conflicts").json() == []


def numbers(vector: str) -> dict[str, int]:
    """Return the number of each log in a change vector."""
    found = {}
    for entry in vector.split(","):
        tag, _, rest = entry.partition(":")
        number, _, log = rest.partition("-")
        found[f"{tag}-{log}"] = int(number)
    return found
