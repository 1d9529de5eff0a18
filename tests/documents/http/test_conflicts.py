"""Conflicts over HTTP: versions, suggestions, strategies and revisions."""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Iterator
from itertools import product
from typing import Any

import pytest

from app_framework.documents.http import conflicts as document_conflicts
from app_framework.web import WebApp
from tests.documents.http.document_nodes import LOCAL, DocumentCluster, document_nodes, until


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Two nodes with a database for each way to resolve conflicts."""
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b", client={"headers": LOCAL}) as nodes:
        nodes.create("Manual", "a", "b", settings={"revisions": {"Users": 10}})
        nodes.create("Latest", "a", "b", settings={"conflicts": {"default": "latest"}})
        yield nodes


def versions_of(answer: Any) -> list[tuple[str | None, Any, bool]]:
    return [(each["node"], each["document"], "ancestor" in each) for each in answer["versions"]]


@pytest.mark.slow
def test_a_conflict_is_shown_with_all_versions_and_resolved_by_a_write(nodes: DocumentCluster) -> None:
    """The common ancestor is the third version."""
    http = nodes["a"].http
    path = "/databases/Manual/docs/users/1"
    http.put(path, json={"Name": "Oren", "Age": 36}, headers={"X-Wait-Replicas": "1"})
    nodes.conflict("Manual", "users/1", {"Name": "John", "Age": 36}, {"Name": "Doe", "Age": 36, "City": "Rome"})
    for node in nodes.values():
        refused = node.http.get(path)
        assert (refused.status_code, refused.json()["code"]) == (409, "CONFLICT")
        assert versions_of(refused.json()) == [
            ("a", {"Name": "John", "Age": 36}, False),
            ("b", {"Name": "Doe", "Age": 36, "City": "Rome"}, False),
            (None, {"Name": "Oren", "Age": 36}, True),
        ]
        assert refused.json()["merged"] == {"Name": "Doe", "Age": 36, "City": "Rome"}
        (listed,) = node.http.get("/databases/Manual/conflicts").json()
        assert {key: refused.json()[key] for key in listed} == listed
    merged = http.put(
        path, json={"Name": "John Doe"}, headers={"If-Match": refused.headers["etag"], "X-Wait-Replicas": "1"}
    )
    assert merged.status_code == 200
    for node in nodes.values():
        read = node.http.get(path)
        assert read.json()["Name"] == "John Doe"
        assert node.http.get("/databases/Manual/conflicts").json() == []
    revisions = http.get("/databases/Manual/revisions", params={"id": "users/1"}).json()
    assert [(each["document"]["Name"], each["flags"]) for each in revisions] == [
        ("John Doe", []),
        ("Doe", ["Conflicted"]),
        ("John", ["Conflicted"]),
        ("Oren", []),
    ]


def test_a_read_of_a_conflict_lets_other_requests_go_on(
    nodes: DocumentCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its versions are compared in a thread, which takes long for large documents."""
    nodes.conflict("Manual", "users/slow", {"Name": "John"}, {"Name": "Doe"})
    compare, compared_in = document_conflicts.conflict_of, []

    def recorded(*arguments: Any) -> document_conflicts.ShownConflict:
        compared_in.append(threading.get_ident())
        return compare(*arguments)

    monkeypatch.setattr(document_conflicts, "conflict_of", recorded)
    path = "/databases/Manual/docs/users/slow"
    assert [nodes["a"].http.request(method, path, json={}).status_code for method in ("GET", "PATCH")] == [409, 409]
    served_in = asyncio.run_coroutine_threadsafe(ident(), nodes["a"].context[WebApp].loop).result()
    assert len(compared_in) == 2
    assert served_in not in compared_in
    nodes["a"].http.delete(path, headers={"X-Wait-Replicas": "1"}).raise_for_status()


@pytest.mark.slow
def test_a_cache_gets_the_content_of_another_strategy(nodes: DocumentCluster) -> None:
    """The change vector, which is the ETag, stays the same."""
    http, path = nodes["a"].http, "/databases/Latest/docs/notes/1"
    nodes.conflict("Latest", "notes/1", {"Tags": ["a"]}, {"Tags": ["b"]})
    first = http.get(path)
    assert first.json()["Tags"] == ["b"]
    settings = {"conflicts": {"default": {"union": "Tags"}}}
    http.put("/databases/Latest/settings", json=settings).raise_for_status()
    until(lambda: http.get(path).json()["Tags"] == ["a", "b"], "the new strategy")
    again = http.get(path, headers={"If-None-Match": first.headers["etag"]})
    assert (again.status_code, again.json()["Tags"]) == (200, ["a", "b"])
    http.put("/databases/Latest/settings", json={"conflicts": {"default": "latest"}}).raise_for_status()
    http.put(path, json={}, headers={"X-Wait-Replicas": "1"}).raise_for_status()
    assert http.get(path, headers={"If-None-Match": http.get(path).headers["etag"]}).status_code == 304


async def ident() -> int:
    return threading.get_ident()


def test_a_strategy_is_tried_without_changing_anything(nodes: DocumentCluster) -> None:
    """As in RavenDB's debugger."""
    http = nodes["b"].http
    milk, less_milk, eggs = ({"Id": id_, "N": number} for id_, number in ((1, 2), (1, 1), (2, 3)))
    nodes.conflict("Manual", "carts/1", {"Items": [milk]}, {"Items": [less_milk, eggs]})
    url = "/databases/Manual/conflicts/carts/1"
    tried = http.post(f"{url}/try", json={"strategy": {"union": "Items"}}).json()
    assert (tried["resolved"], tried["document"]) == (True, {"Items": [milk, eggs]})
    left_open = http.post(f"{url}/try", json={"strategy": "manual"}).json()
    assert (left_open["resolved"], left_open["document"]) == (False, None)
    assert http.post(f"{url}/try", json={"strategy": "newest"}).status_code == 400
    assert http.get("/databases/Manual/docs/carts/1").status_code == 409
    done = http.post(f"{url}/resolve", json=tried["document"], headers={"X-Wait-Replicas": "1"})
    assert done.status_code == 200
    again = http.post(f"{url}/resolve", json={})
    assert (again.status_code, again.json()["code"]) == (404, "NOT_FOUND")
    assert nodes["a"].http.get("/databases/Manual/docs/carts/1").json()["Items"][0]["N"] == 2


@pytest.mark.slow
def test_a_new_strategy_resolves_stored_conflicts(nodes: DocumentCluster) -> None:
    """Settings change on every node through the leader."""
    nodes.conflict("Manual", "notes/1", {"text": "first"}, {"text": "second"})
    before = nodes["a"].http.get("/databases/Manual/settings").json()
    changed = nodes["b"].http.put("/databases/Manual/settings", json={**before, "conflicts": {"Notes": "latest"}})
    assert changed.status_code == 200
    for node in nodes.values():
        until(lambda node=node: node.http.get("/databases/Manual/docs/notes/1").is_success, "the new strategy")
        assert node.http.get("/databases/Manual/docs/notes/1").json()["text"] == "second"
        assert node.http.get("/databases/Manual/conflicts").json() == []
    refused = nodes["a"].http.put("/databases/Manual/settings", json={"conflicts": {"Notes": "newest"}})
    assert refused.status_code == 400
    assert "conflicts.default" not in refused.text


def test_other_settings_change_beside_a_strategy_of_an_earlier_version(
    nodes: DocumentCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Programs read the settings, change something, and write them back."""
    http, address = nodes["a"].http, "/databases/Manual/settings"
    before = http.get(address).json()
    stored = {**before, "conflicts": {"Lists": {"union": "Items[]"}}}
    with monkeypatch.context() as earlier:
        earlier.setattr("app_framework.documents.settings._check_union", lambda *_: None)
        assert http.put(address, json=stored).status_code == 200
    assert http.put(address, json={**stored, "revisions": {"Users": 20}}).json()["revisions"] == {"Users": 20}
    refused = http.put(address, json={**stored, "conflicts": {"Other": {"union": "Items[]"}}})
    assert (refused.status_code, "conflicts.Other" in refused.text) == (400, True)
    assert http.put(address, json=before).status_code == 200


def test_the_latest_version_wins_and_the_other_one_stays_as_a_revision(nodes: DocumentCluster) -> None:
    nodes.conflict("Latest", "users/1", {"Name": "John"}, {"Name": "Doe"})
    for node in nodes.values():
        assert node.http.get("/databases/Latest/docs/users/1").json()["Name"] == "Doe"
        (lost,) = node.http.get("/databases/Latest/revisions", params={"id": "users/1"}).json()
        assert (lost["document"], lost["flags"]) == ({"Name": "John"}, ["Conflicted"])


@pytest.mark.slow
def test_pages_of_revisions_are_parts_of_the_whole_list(nodes: DocumentCluster) -> None:
    """The version that has lost is listed once, although it is also a revision of the node that wrote it."""
    nodes.create("Paged", "a", "b", settings={"conflicts": {"default": "latest"}, "revisions": {"default": 10}})
    for name in ("first", "second"):
        nodes["a"].http.put("/databases/Paged/docs/users/1", json={"Name": name}, headers={"X-Wait-Replicas": "1"})
    nodes.conflict("Paged", "users/1", {"Name": "John"}, {"Name": "Doe"})
    for node, limit, offset in product(nodes.values(), (1, 2, 5), range(5)):
        page = node.http.get("/databases/Paged/revisions", params={"id": "users/1", "limit": limit, "offset": offset})
        assert [each["document"]["Name"] for each in page.json()] == ["John", "Doe", "second", "first"][offset:][:limit]


@pytest.mark.slow
def test_the_studio_says_when_it_shows_only_the_newest_revisions(nodes: DocumentCluster) -> None:
    nodes.create("Revised", "a", settings={"revisions": {"default": 50}})
    http, counts = nodes["a"].http, []
    for number in range(23):
        http.put("/databases/Revised/docs/users/1", json={"number": number})
        page = http.get("/studio/databases/Revised/docs/users/1").text
        counts += re.findall('Revisions <span class="count">(.*?)</span>', page)
    assert counts[:21] == [*map(str, range(1, 21)), "newest 20"]


@pytest.mark.slow
@pytest.mark.parametrize("database", ["Manual", "Latest"])
def test_equal_changes_are_no_conflict(nodes: DocumentCluster, database: str) -> None:
    """Their vectors are merged, and nothing is written for it."""
    nodes.conflict(database, "same/1", {"a": 1, "b": 2}, {"b": 2, "a": 1})
    ends = [node.databases[database].file.end for node in nodes.values()]
    reads = [node.http.get(f"/databases/{database}/docs/same/1") for node in nodes.values()]
    assert {read.status_code for read in reads} == {200}
    assert len({read.headers["etag"] for read in reads}) == 1
    assert reads[0].headers["etag"].count(":") == 2
    assert ends == [node.databases[database].file.end for node in nodes.values()]


@pytest.mark.slow
def test_deletions_on_both_nodes_are_no_conflict(nodes: DocumentCluster) -> None:
    nodes["a"].http.put("/databases/Manual/docs/gone/1", json={}, headers={"X-Wait-Replicas": "1"})
    nodes.conflict("Manual", "gone/1", None, None)
    assert [node.http.get("/databases/Manual/docs/gone/1").status_code for node in nodes.values()] == [404, 404]
    assert nodes["a"].http.get("/databases/Manual/conflicts").json() == []


@pytest.mark.slow
def test_a_deletion_and_a_change_follow_the_strategy(nodes: DocumentCluster) -> None:
    for database in ("Manual", "Latest"):
        nodes["a"].http.put(f"/databases/{database}/docs/half/1", json={"n": 1}, headers={"X-Wait-Replicas": "1"})
        nodes.conflict(database, "half/1", {"n": 2}, None)
    assert nodes["a"].http.get("/databases/Latest/docs/half/1").status_code == 404
    entry = nodes["b"].http.get("/databases/Manual/docs/half/1")
    assert entry.status_code == 409
    assert versions_of(entry.json()) == [("a", {"n": 2}, False), ("b", None, False)]
    assert entry.json()["merged"] == {"n": 2}


@pytest.mark.slow
def test_large_versions_are_not_compared_on_a_page(nodes: DocumentCluster) -> None:
    """The page names their sizes, and the address where they are."""
    nodes.conflict("Manual", "large/1", {"text": "x" * 700_000}, {"text": "y" * 700_000})
    page = nodes["a"].http.get("/studio/databases/Manual/conflicts/large/1")
    assert page.status_code == 200
    assert len(page.text) < 20_000
    assert "700,011 characters" in page.text
    assert "Too large for this page" in page.text
