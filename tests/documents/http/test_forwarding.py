"""Every node serves every document database: it forwards requests for those that it does not have."""

from __future__ import annotations

import asyncio
import re
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.http import forwarder as database_forwarder
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.http import databases as document_databases
from app_framework.documents.placement.registry import READY_TIMEOUT_S
from app_framework.documents.replication import local_replicas
from app_framework.storage.subjects import subject_of
from app_framework.testing import ContextRunner
from app_framework.web import WebApp
from tests.certificates import Certificates
from tests.documents.http.document_nodes import DEADLINE_S, DocumentCluster, document_nodes, until

pytestmark = pytest.mark.slow

Nodes = DocumentCluster
STRANGE_ID = "users/%25 é/7 a+b?"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """Three nodes; `Spade` is on the first one."""
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b", "c") as nodes:
        created = nodes["a"].http.post("/databases", json={"name": "Spade", "members": ["a"]})
        assert created.status_code == 201, created.text
        until(lambda: all("Spade" in node.databases.records for node in nodes.values()), "records on all nodes")
        yield nodes


@pytest.mark.parametrize("asked", ["a", "c"])
def test_a_database_is_created_when_all_of_its_nodes_have_a_copy(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, asked: str
) -> None:
    """So it outlives its first node. The others ask for their copies while that one still writes to its disk."""
    registry, name = nodes["a"].databases.registry, f"New-{asked}"
    save, began_s = registry.save_now, nodes.network.transcript[-1].time_s

    def asking_for_copies() -> set[str]:
        messages = (each for each in nodes.network.transcript if each.time_s > began_s)
        return {each.sender for each in messages if each.subject == subject_of("a", "copy")}

    async def save_slowly() -> None:
        await asyncio.to_thread(until, lambda: asking_for_copies() == {"b", "c"}, "requests for copies")
        await save()

    monkeypatch.setattr(registry, "save_now", save_slowly)
    monkeypatch.setattr(local_replicas, "RETRY_S", DEADLINE_S)  # a refused request is not retried in time
    monkeypatch.setattr(document_databases, "COPIES_S", READY_TIMEOUT_S)
    assert nodes[asked].http.post("/databases", json={"name": name, "members": ["a", "b", "c"]}).status_code == 201
    assert [each.exists for each in nodes[asked].databases.record(name).members] == [True, True, True]


def test_the_api_description_names_forwarding_wherever_it_happens(nodes: Nodes) -> None:
    http, forwarded = nodes["b"].http, 0
    for path, methods in http.get("/openapi.json").json()["paths"].items():
        for method in {"get", "post"} & methods.keys() if path.startswith("/databases/{database}/") else ():
            address = re.sub("{.*?}", "x", path.replace("{database}", "Spade"))
            is_forwarded = http.request(method, address, headers={"X-No-Forward": "1"}).status_code == 421
            names = [each["name"] for each in methods[method]["parameters"]]
            described = (names.count("X-No-Forward"), names.count("consistency"), "421" in methods[method]["responses"])
            assert described == (is_forwarded,) * 3, (method, path)
            forwarded += is_forwarded
    assert forwarded > 15


def test_a_node_without_the_database_reads_and_writes_it(nodes: Nodes) -> None:
    """Method, path, query, body, credentials and response pass through."""
    path = f"/databases/Spade/docs/{STRANGE_ID.replace('%', '%25').replace('?', '%3F').replace('+', '%2B')}"
    written = nodes["b"].http.put(path, content='{"price": 1.10}')
    assert written.status_code == 201
    for node in nodes.values():
        read = node.http.get(path)
        assert read.json()["@metadata"]["@id"] == STRANGE_ID
        assert '"price": 1.10' in read.text
        assert read.headers["etag"] == written.headers["etag"]
        assert read.headers["x-database-revision"] == str(node.databases.record("Spade").revision)
        assert len(read.headers.get_list("x-request-id")) == 1
    assert nodes["c"].http.head(path).headers["etag"] == written.headers["etag"]


def test_a_refusal_passes_through(nodes: Nodes) -> None:
    """With its status and its words."""
    missing = nodes["b"].http.get("/databases/Spade/docs/nobody/1")
    assert (missing.status_code, missing.json()["code"]) == (404, "NOT_FOUND")
    assert "x-database-revision" in missing.headers


def test_a_batch_that_is_refused_after_some_changes_waits_for_no_copy(nodes: Nodes) -> None:
    """On a node with a copy and on one without, and nothing of it is written."""
    nodes.create("Pair", "a", "b")
    nodes["a"].http.put("/databases/Pair/docs/users/1", json={"n": 1}, headers={"X-Wait-Replicas": "1"})
    new = {"id": "users/2", "document": {}}
    for last, status, code in (
        ({"id": "users/1", "document": {}, "changeVector": ""}, 409, "CONCURRENCY"),
        ({"id": "users/3", "patch": {"n": 1}}, 404, "NOT_FOUND"),
    ):
        for node in nodes.values():
            refused = node.http.post("/databases/Pair/docs", json=[new, last], headers={"X-Wait-Replicas": "1"})
            assert (refused.status_code, refused.json()["code"]) == (status, code)
            assert node.http.get("/databases/Pair/docs/users/2").status_code == 404


def test_a_large_body_is_sent_while_it_arrives(nodes: Nodes) -> None:
    text = "x" * 3_000_000
    assert nodes["b"].http.put("/databases/Spade/docs/large/1", json={"text": text}).status_code == 201
    assert nodes["c"].http.get("/databases/Spade/docs/large/1").json()["text"] == text


def test_forwarding_can_be_refused(nodes: Nodes) -> None:
    """Then the response names the URLs."""
    refused = nodes["b"].http.get("/databases/Spade/docs/users/1", headers={"X-No-Forward": "1"})
    assert (refused.status_code, refused.json()["code"]) == (421, "WRONG_NODE")
    assert refused.json()["members"] == {"a": {"url": nodes["a"].url}}


def test_a_forwarded_request_is_not_forwarded_again(nodes: Nodes) -> None:
    """Two nodes with old records cannot send it in a circle."""
    refused = nodes["b"].http.get("/databases/Spade/docs/users/1", headers={"X-Forwarded-By": "c"})
    assert refused.status_code == 421


def test_an_unknown_database_has_a_suggestion(nodes: Nodes) -> None:
    answer = nodes["b"].http.get("/databases/spad/docs/users/1")
    assert (answer.status_code, answer.json()["errors"][0]["near"]) == (404, ["Spade"])


def test_a_database_that_was_just_created_is_found(nodes: DocumentCluster) -> None:
    """Also before its record has arrived at the node, by all clients that ask for it at once."""
    nodes.create("Young", "a")
    del nodes["c"].databases.records["Young"]
    assert nodes["c"].http.put("/databases/Young/docs/users/1", json={}).status_code == 201
    del nodes["c"].databases.records["Young"]
    with ThreadPoolExecutor(8) as clients:
        found = list(clients.map(lambda _: nodes["c"].http.get("/databases/Young/topology").json(), range(16)))
    assert {each["nodes"][0]["node"] for each in found} == {"a"}


@pytest.mark.parametrize("address", ["/databases/New/docs/users/1", "/databases/New/topology", "/tables/new/entries/1"])
def test_a_name_that_may_exist_is_not_missing_while_the_cluster_cannot_look_it_up(
    nodes: DocumentCluster, address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client that gets "not found" would give up, or write its data elsewhere."""

    async def read(_store: object, _keys: object) -> None:
        raise NoQuorumError("two of three nodes are away")

    assert nodes["b"].http.get(address).status_code == 404
    monkeypatch.setattr(LocalConsensusStore, "read", read)
    answer = nodes["b"].http.get(address)
    assert (answer.status_code, answer.json()["retryable"]) == (503, True), answer.text
    assert "two of three nodes are away" in answer.json()["detail"]
    assert nodes["b"].http.get("/databases/Spade/topology").status_code == 200, "what the node knows"


def test_the_reason_of_every_node_is_named(tmp_path: Path) -> None:
    """When none of them responds (503)."""
    with document_nodes(tmp_path, "a", "b") as nodes:
        nodes["a"].http.post("/databases", json={"name": "Spade", "members": ["a"]})
        until(lambda: "Spade" in nodes["b"].databases.records, "the record on b")
        gone = nodes["a"].url.replace(nodes["a"].url.rpartition(":")[2], "1")
        members = nodes.members.members
        members["a"] = replace(members["a"], url=gone)
        for method in ("GET", "PUT"):
            refused = nodes["b"].http.request(method, "/databases/Spade/docs/users/1", content=b"{}")
            assert (refused.status_code, refused.json()["code"]) == (503, "UNAVAILABLE")
            assert refused.json()["members"] == {"a": {"url": gone, "reason": "nothing responds there"}}


def test_a_certificate_that_is_refused_is_named(tmp_path: Path, listening: ContextRunner) -> None:
    """Its node lives, so nobody should look for a dead one."""
    settings = Certificates.made(tmp_path).settings
    with document_nodes(tmp_path, "a", "b") as nodes, listening.properties(settings).run() as secured:
        nodes["a"].http.post("/databases", json={"name": "Spade", "members": ["a"]})
        until(lambda: "Spade" in nodes["b"].databases.records, "the record on b")
        members = nodes.members.members
        members["a"] = replace(members["a"], url=secured.addresses["http"])
        refused = nodes["b"].http.get("/databases/Spade/docs/users/1")
        assert "this node refuses its certificate: " in refused.json()["members"]["a"]["reason"]


def test_a_document_is_not_missing_because_its_node_lost_its_starter(tmp_path: Path) -> None:
    """Such a node knows no databases, and would return 404."""
    with document_nodes(tmp_path, "a", "b") as nodes:
        nodes["a"].http.post("/databases", json={"name": "Spade", "members": ["a"]})
        until(lambda: "Spade" in nodes["b"].databases.records, "the record on b")
        nodes.members.outdated = {"a"}
        refused = nodes["b"].http.get("/databases/Spade/docs/users/1")
        assert (refused.status_code, refused.json()["code"]) == (503, "UNAVAILABLE")
        assert "it cannot have databases: install the starter" in refused.json()["members"]["a"]["reason"]


def test_a_copy_that_catches_up_lets_members_respond(nodes: DocumentCluster) -> None:
    """Unless the client accepts stale data. It may lack acknowledged writes, so it is no substitute for them."""
    nodes.create("Group", "a", "b")
    b, path = nodes["b"], "/studio/databases/Group?format=json"
    assert b.http.get(path, headers={"X-No-Forward": "1"}).json()["node"] == "b"

    async def demote() -> None:
        await b.databases.registry.change("Group", lambda record: record.change("b", state="rehab", reason="test"))

    asyncio.run_coroutine_threadsafe(demote(), b.context[WebApp].loop).result()
    assert b.http.get(path).json()["node"] == "a"
    assert b.http.get(f"{path}&consistency=stale").json()["node"] == "b"
    assert b.http.get("/databases/Group/docs/x", headers={"X-No-Forward": "1"}).status_code == 421
    assert b.http.get("/databases/Group/docs/x?consistency=fresh").status_code == 400
    members = nodes.members.members
    before = members["a"]
    members["a"] = replace(before, url="http://127.0.0.1:1")
    try:
        refusal = b.http.get("/databases/Group/docs/x")
        assert (refusal.status_code, "add `consistency=stale`" in refusal.json()["detail"]) == (503, True)
        assert b.http.get(f"{path}&consistency=stale").json()["node"] == "b"
    finally:
        members["a"] = before


def test_a_silent_node_is_left_out(nodes: DocumentCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also if it still sends heartbeats. Reads, queries and writes go to the next node."""
    monkeypatch.setattr(database_forwarder, "FAILOVER_TIMEOUT_S", 0.3)
    monkeypatch.setattr(database_forwarder, "WRITE_S", 0.3)
    nodes.create("Quiet", "a", "b")
    members, before = nodes.members.members, nodes.members.members["a"]
    with socket.create_server(("127.0.0.1", 0)) as silent:
        members["a"] = replace(before, url=f"http://127.0.0.1:{silent.getsockname()[1]}")
        try:
            http = nodes["c"].http
            assert http.get("/databases/Quiet/conflicts").json() == []
            assert http.post("/databases/Quiet/query", json={}).json()["results"] == []
            writes = {id_: http.put(f"/databases/Quiet/docs/{id_}", json={}) for id_ in ("x", "reports/query")}
        finally:
            members["a"] = before
    for id_, written in writes.items():
        assert written.status_code == 201
        assert nodes["b"].databases["Quiet"].read(id_) is not None


@pytest.mark.parametrize("is_kept", [True, False])
def test_a_read_goes_to_a_second_node_only_with_its_whole_body(nodes: DocumentCluster, is_kept: bool) -> None:
    """The first node ends while it receives a query. The second one would wait for the rest of a large one."""
    name = f"Large{is_kept}"
    nodes.create(name, "a", "b")
    members, before = nodes.members.members, nodes.members.members["a"]
    body = b"{%s}" % (b" " * (1_000 if is_kept else 3 * database_forwarder.BUFFERED_BYTES_MAX))
    with socket.create_server(("127.0.0.1", 0)) as ending, ThreadPoolExecutor(1) as client:
        members["a"] = replace(before, url=f"http://127.0.0.1:{ending.getsockname()[1]}")
        try:
            asked = client.submit(nodes["c"].http.post, f"/databases/{name}/query", content=body)
            ending.settimeout(DEADLINE_S)
            with ending.accept()[0] as connection:
                connection.recv(len(body) // 2, socket.MSG_WAITALL)
            answer = asked.result()
        finally:
            members["a"] = before
    if is_kept:
        assert answer.json()["results"] == []
    else:
        assert (answer.status_code, answer.json()["retryable"], [*answer.json()["members"]]) == (503, True, ["a"])


@pytest.mark.parametrize("asked", ["a", "b"])
def test_a_database_that_another_node_has_just_created_takes_a_document(
    tmp_path: Path, asked: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cluster learns of the first file before its node has saved the record, which takes long on a busy disk."""
    with document_nodes(tmp_path, "a", "b") as nodes:
        registry, requested = nodes["b"].databases.registry, threading.Event()
        save_now, look_up = registry.save_now, registry.look_up

        async def save_after_a_request() -> None:
            await asyncio.to_thread(requested.wait, DEADLINE_S)
            await save_now()

        async def note_request(name: str) -> None:
            await look_up(name)
            asyncio.get_running_loop().call_soon(requested.set)

        monkeypatch.setattr(registry, "save_now", save_after_a_request)
        monkeypatch.setattr(registry, "look_up", note_request)
        assert nodes["a"].http.post("/databases", json={"name": "Spade", "members": ["b"]}).status_code == 201
        assert nodes[asked].http.put("/databases/Spade/docs/users/1", json={"Name": "Ada"}).status_code == 201
