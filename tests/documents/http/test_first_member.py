"""The first member that responds serves a database, for requests over HTTP and for components."""

from __future__ import annotations

import asyncio
import functools
import itertools
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

import httpx
import pytest

from app_framework.client import ConcurrencyError, DocumentStore
from app_framework.documents.errors import InvalidDocumentError, UnknownDocumentError
from app_framework.documents.storage.database_file import Page, Pull
from app_framework.storage.errors import DatabaseWriteError
from tests.client.documents.network import Network
from tests.documents.http.document_nodes import ALONE, LOCAL, DocumentCluster, document_nodes, until

T = TypeVar("T")
DOCS = "/databases/Spade/docs"
NUMBERS = itertools.count()
WHEN = pytest.mark.parametrize("is_replicated", [False, True], ids=["before it replicates", "after it replicates"])


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Spade names no copies, so it is on a, b and c."""
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b", "c") as found:
        found.create("Spade")
        until(lambda: all(node.databases.working_nodes("Spade")[0] == [*"abc"] for node in found.values()), "members")
        until(lambda: all("Spade" in node.databases for node in found.values()), "copies")
        yield found


@pytest.fixture
def id_(nodes: DocumentCluster) -> str:
    """The id of a document in a collection of its own, which all nodes have."""
    new = f"things{next(NUMBERS)}/1"
    nodes["a"].http.put(f"{DOCS}/{new}", json={"n": 0}, headers={"X-Wait-Replicas": "2"}).raise_for_status()
    return new


def until_equal(nodes: DocumentCluster) -> None:
    until(lambda: len({str(node.databases["Spade"].file.known) for node in nodes.values()}) == 1, "equal copies")


@contextmanager
def cut_off(nodes: DocumentCluster, *others: str) -> Iterator[None]:
    """Hold the messages between a and other nodes."""
    for other in others:
        nodes.network.hold("a", other)
    try:
        yield
    finally:
        for other in others:
            nodes.network.release("a", other)


@contextmanager
def freeze_during(nodes: DocumentCluster, request: Callable[[], T], *, is_replicated: bool) -> Iterator[T]:
    """Let a store a write and fall silent, and yield the result of the request. Afterwards, a is back."""
    first = nodes["a"].databases["Spade"]
    answer = first.answer
    active = nodes.members.members["a"]
    stored = threading.Event()
    thawed = threading.Event()

    async def freeze(*_: object) -> None:
        stored.set()
        await asyncio.to_thread(thawed.wait)

    @asynccontextmanager
    async def answer_late(pull: Pull) -> AsyncIterator[Page]:
        await asyncio.to_thread(thawed.wait)
        async with answer(pull) as page:
            yield page

    with pytest.MonkeyPatch.context() as patch, ThreadPoolExecutor(1) as client:
        patch.setattr(first, "_wait_for", freeze)
        if not is_replicated:
            patch.setattr(first, "answer", answer_late)
        try:
            sent = client.submit(request)
            until(lambda: stored.is_set() or sent.done(), "the write on a")
            assert stored.is_set(), sent.result()
            if is_replicated:
                until_equal(nodes)
            nodes.members.members["a"] = replace(active, status="INACTIVE")
            yield sent.result(timeout=15)  # sooner than any time limit of the request
        finally:
            thawed.set()
            nodes.members.members["a"] = active
    until_equal(nodes)
    until(lambda: all(nodes[name].databases.list_earlier_members("Spade")[:1] == ["a"] for name in "bc"), "a is first")


def list_documents(nodes: DocumentCluster, id_: str) -> dict[str, Any]:
    """Return the field `n` of the documents in the collection of an id, on which all replicas agree."""
    found = []
    for node in nodes.values():
        query = {"collection": id_.partition("/")[0].title()}
        result = node.http.post("/databases/Spade/query", json=query, headers=LOCAL).json()
        assert result["conflicted"] == 0
        found.append({document["@metadata"]["@id"]: document["n"] for document in result["results"]})
    assert found == found[:1] * 3
    return found[0]


@pytest.mark.promise
def test_of_two_creations_on_different_members_one_is_refused(nodes: DocumentCluster) -> None:
    """Although the second member has not received the first creation."""
    new = {"If-None-Match": "*"}
    with cut_off(nodes, "b", "c"):
        assert nodes["a"].http.put(f"{DOCS}/names/ada", json={"n": 1}, headers=new | ALONE).status_code == 201
        assert nodes["c"].http.put(f"{DOCS}/names/ada", json={"n": 2}, headers=new).status_code == 409
        assert nodes["c"].http.get(f"{DOCS}/names/ada").json()["n"] == 1
        assert nodes["c"].http.get(f"{DOCS}/names/ada", headers=LOCAL).status_code == 404
        assert nodes["c"].http.get(f"{DOCS}/names/ada?consistency=stale").status_code == 404


@pytest.mark.promise
def test_components_read_and_write_on_the_first_member(nodes: DocumentCluster, id_: str) -> None:
    """They get the same errors as there. Sessions refuse to undo each other's changes."""
    with nodes["b"].context[DocumentStore].session("Spade") as ours:
        document = ours.load(id_)
        assert document == {"n": 0}
        with nodes["c"].context[DocumentStore].session("Spade") as theirs:
            theirs.patch(id_, {"n": 1})
            theirs.save_changes()
        assert str(nodes["a"].databases["Spade"].load(id_).vector).startswith("A:")
        document["paid"] = True
        with pytest.raises(ConcurrencyError):
            ours.save_changes()
        for key, error in (("users/none", UnknownDocumentError), ("x" * 600, InvalidDocumentError)):
            ours.clear()
            ours.patch(key, {})
            with pytest.raises(error):
                ours.save_changes()


def test_a_component_does_not_read_its_own_copy(nodes: DocumentCluster, id_: str) -> None:
    with pytest.MonkeyPatch.context() as patch, nodes["c"].context[DocumentStore].session("Spade") as session:
        patch.setattr(nodes["c"].databases["Spade"], "load", None)
        patch.setattr(nodes["c"].databases["Spade"], "query", None)
        assert session.load(id_) == {"n": 0}
        assert session.query(id_.partition("/")[0].title()) == [{"n": 0}]


@pytest.mark.parametrize("fault", ["unreachable", "full disk"])
def test_a_member_writes_itself_if_no_earlier_one_can(
    nodes: DocumentCluster, id_: str, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    async def refuse(*_: object, **__: object) -> None:
        raise DatabaseWriteError("a.db", "database or disk is full")

    if fault == "unreachable":
        monkeypatch.setitem(nodes.members.members, "a", replace(nodes.members.members["a"], url=None))
    else:
        monkeypatch.setattr(nodes["a"].databases["Spade"], "write_once", refuse)
    written = nodes["b"].http.post(f"{DOCS}/orders/", json={})
    assert written.json()["@id"].endswith("-B")


@pytest.mark.promise
def test_a_member_with_a_full_disk_returns_no_outdated_document(nodes: DocumentCluster, id_: str) -> None:
    """The others accept the writes that it refuses, for seconds before the supervisor takes it out of service."""
    first = nodes["a"].databases["Spade"]

    def refuse() -> None:
        raise DatabaseWriteError("a.db", "database or disk is full")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(first.file, "transaction", refuse)
        nodes["b"].http.put(f"{DOCS}/{id_}", json={"n": 1}).raise_for_status()
        for node in nodes.values():
            assert node.http.get(f"{DOCS}/{id_}").json()["n"] == 1
            with node.context[DocumentStore].session("Spade") as session:
                assert session.load(id_) == {"n": 1}
        refusal = nodes["a"].http.get(f"{DOCS}/{id_}", headers=LOCAL)
        assert (refusal.status_code, "disk is full" in refusal.json()["detail"]) == (503, True)
        assert nodes["a"].http.get(f"{DOCS}/{id_}?consistency=stale").json()["n"] == 0
        nodes["a"].http.put(f"{DOCS}/{id_}", json={"n": 2}).raise_for_status()
    assert nodes["c"].http.get(f"{DOCS}/{id_}").json()["n"] == 2
    until_equal(nodes)
    until(lambda: nodes["a"].http.get(f"{DOCS}/{id_}", headers=LOCAL).status_code == 200, "a serves again")


@pytest.mark.slow
@WHEN
@pytest.mark.parametrize(
    ("method", "path", "status"),
    [("POST", "/docs/{collection}/", 201), ("PUT", "/docs/{id}", 200), ("DELETE", "/docs/{id}", 200)],
)
def test_a_write_for_a_frozen_member_counts_once(
    nodes: DocumentCluster, id_: str, method: str, path: str, status: int, is_replicated: bool
) -> None:
    http = nodes["b" if is_replicated else "c"].http  # one writes it itself, and the other forwards it again
    address = "/databases/Spade" + path.format(collection=id_.partition("/")[0], id=id_)
    headers = {"If-Match": http.get(f"{DOCS}/{id_}").headers["etag"]}

    def write() -> httpx.Response:
        return http.request(method, address, json={"n": 1, "text": "x" * 1_100_000}, headers=headers)

    with freeze_during(nodes, write, is_replicated=is_replicated) as written:
        assert written.status_code == status, written.text
        key = written.json()["@id"]
        next_headers = {"If-None-Match": "*"} if method == "DELETE" else {"If-Match": written.headers["etag"]}
        assert http.put(f"{DOCS}/{key}", json={"n": 2}, headers=next_headers).is_success
    assert list_documents(nodes, id_) == {id_: 0, key: 2}


@pytest.mark.slow
def test_attachments_loads_and_resolutions_go_on_without_a_frozen_member(nodes: DocumentCluster, id_: str) -> None:
    http = nodes["c"].http
    attachment = f"/databases/Spade/attachments/note?id={id_}"
    line = f'{{"id": "{id_}0", "document": {{"n": 1}}, "changeVector": ""}}'
    nodes.conflict("Spade", id_, {"n": 1}, {"n": 2}, {"n": 3})
    for request in (
        functools.partial(http.post, f"/databases/Spade/conflicts/{id_}/resolve", json={"n": 4}),
        functools.partial(http.put, attachment, content=b"text"),
        functools.partial(http.delete, attachment),
        functools.partial(http.post, "/databases/Spade/bulk", content=line),
    ):
        with freeze_during(nodes, request, is_replicated=True) as written:
            assert written.is_success, written.text
    assert list_documents(nodes, id_) == {id_: 4, f"{id_}0": 1}


@pytest.mark.slow
@WHEN
@pytest.mark.parametrize("name", ["b", "c"])
def test_the_write_of_a_component_for_a_frozen_member_counts_once(
    nodes: DocumentCluster, id_: str, name: str, is_replicated: bool
) -> None:
    with nodes[name].context[DocumentStore].session("Spade") as session:
        document = session.load(id_)
        assert document is not None
        document["n"] = 1
        with freeze_during(nodes, session.save_changes, is_replicated=is_replicated):
            document["n"] = 2
            session.save_changes()
        document["n"] = 3
        session.save_changes()
    until_equal(nodes)
    assert list_documents(nodes, id_) == {id_: 3}


def test_a_client_does_not_take_an_equal_change_of_somebody_else_for_its_own(
    nodes: DocumentCluster, id_: str, tmp_path: Path
) -> None:
    """Both add one to a number, and the response to the first attempt of the client is lost."""
    network = Network()
    store = DocumentStore(nodes["a"].url, "Spade", cache_folder=tmp_path, transport=network)
    with store, store.session() as session:
        document = session.load(id_)
        assert document is not None
        document["n"] += 1
        nodes["a"].http.put(f"{DOCS}/{id_}", json={"n": 1}, headers={"X-Wait-Replicas": "2"}).raise_for_status()
        network.deaf = {nodes["a"].url}
        with pytest.raises(ConcurrencyError):
            session.save_changes()


@pytest.mark.slow
def test_a_write_is_not_repeated_while_a_replica_stores_no_receipts(
    nodes: DocumentCluster, id_: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodes.members, "without_receipts", {"c"})
    write = functools.partial(nodes["b"].http.post, f"{DOCS}/{id_.removesuffix('1')}", json={"n": 1})
    with freeze_during(nodes, write, is_replicated=True) as refused:
        assert refused.status_code == 503
        assert "the change may be stored there" in refused.json()["detail"]
    assert len(list_documents(nodes, id_)) == 2


@pytest.mark.parametrize("headers", [{"X-Write-Id": "7", "X-Write-Attempt": "1"}, {"X-Write-Id": "0" * 32}])
def test_an_invalid_identity_of_a_write_is_refused(nodes: DocumentCluster, headers: dict[str, str]) -> None:
    for node in nodes.values():
        refused = node.http.put(f"{DOCS}/users/1", json={}, headers=headers)
        assert (refused.status_code, "X-Write-Id" in refused.json()["detail"]) == (400, True)
