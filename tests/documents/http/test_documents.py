"""Documents over HTTP: `/databases/{database}/docs`."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest

from app_framework.documents.http import changes as document_changes
from app_framework.documents.limits import DocumentLimits
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.storage.database_file import Page, new_log_id
from app_framework.web import ServerProperties
from tests.documents.http.document_nodes import LOCAL, DocumentCluster, document_nodes

pytestmark = pytest.mark.slow

DOCS = "/databases/Spade/docs"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Two nodes with `Spade`, and small limits."""
    with document_nodes(
        tmp_path_factory.mktemp("nodes"),
        "a",
        "b",
        properties={"server.max-body-size": "1MB", "server.streams.max-connections": 1},
        limits=DocumentLimits(document_bytes_max=2 << 20),
    ) as nodes:
        nodes.create("Spade", "a", "b")
        yield nodes


@pytest.fixture
def http(nodes: DocumentCluster) -> httpx.Client:
    """The client of the first node."""
    return nodes["a"].http


def code_of(answer: httpx.Response) -> tuple[int, str]:
    return answer.status_code, answer.json()["code"]


@pytest.mark.parametrize("id_", ["users/1", "a", "users/1/orders/7", "Ünïcode/ß €", "users/%2F", "a?b#c", "x/resolve"])
def test_a_document_is_written_read_and_deleted(http: httpx.Client, id_: str) -> None:
    """Ids may hold slashes, and everything else in its percent-encoded form."""
    path = f"{DOCS}/{quote(id_)}"
    written = http.put(path, content='{"Name": "Ada", "big": 12345678901234567890, "price": 1.10}')
    assert written.status_code == 201
    assert written.json()["@id"] == id_
    read = http.get(path)
    assert "12345678901234567890" in read.text
    assert "1.10" in read.text
    assert read.json()["@metadata"]["@id"] == id_
    assert read.headers["etag"] == written.headers["etag"] == f'"{read.json()["@metadata"]["@change-vector"]}"'
    assert http.head(path).headers["content-length"] == read.headers["content-length"]
    assert http.put(path, json={}).status_code == 200
    assert http.delete(path).status_code == 200
    assert code_of(http.get(path)) == (404, "NOT_FOUND")
    assert code_of(http.delete(path)) == (404, "NOT_FOUND")


def test_a_database_is_shown_under_its_own_address(http: httpx.Client) -> None:
    assert http.get("/databases/Spade").json() in http.get("/databases").json()
    assert http.get("/databases/Spades").status_code == 404


def test_a_client_that_has_the_newest_version_gets_304(http: httpx.Client) -> None:
    tag = http.put(f"{DOCS}/tags/1", json={"a": 1}).headers["etag"]
    same = http.get(f"{DOCS}/tags/1", headers={"If-None-Match": tag})
    assert (same.status_code, same.content, same.headers["etag"]) == (304, b"", tag)
    http.put(f"{DOCS}/tags/1", json={"a": 2})
    assert http.get(f"{DOCS}/tags/1", headers={"If-None-Match": tag}).status_code == 200


def test_the_tag_of_a_database_that_had_thousands_of_files_fits_into_a_header(tmp_path: Path) -> None:
    with document_nodes(tmp_path, "a") as nodes:
        nodes.create("Old", "a")
        file, http, path = nodes["a"].databases["Old"].file, nodes["a"].http, "/databases/Old/docs/users/1"
        files = [new_log_id("A") for _ in range(3_000)]
        with file.transaction():
            file.apply(Page(files[0], 1_000, ChangeVector(dict.fromkeys(files, 1_000)), ()))
        old = http.put(path, json={"a": 1}).headers["etag"]
        assert len(old) < 100
        assert http.get(path, headers={"If-None-Match": old}).status_code == 304
        new = http.put(path, json={"a": 2}, headers={"If-Match": old}).headers["etag"]
        assert code_of(http.put(path, json={"a": 3}, headers={"If-Match": old})) == (409, "CONCURRENCY")
        assert http.patch(path, json={"b": 1}, headers={"If-Match": f"{old}, {new}"}).status_code == 200
        assert code_of(http.delete(path, headers={"If-Match": new})) == (409, "CONCURRENCY")
        assert http.delete(path, headers={"If-Match": http.get(path).headers["etag"]}).status_code == 200


def test_a_version_that_was_not_read_is_not_replaced(http: httpx.Client) -> None:
    """Optimistic concurrency with `If-Match` and `If-None-Match`."""
    path = f"{DOCS}/guarded/1"
    assert code_of(http.put(path, json={}, headers={"If-Match": "*"})) == (409, "CONCURRENCY")
    old = http.put(path, json={"a": 1}, headers={"If-None-Match": "*"}).headers["etag"]
    assert code_of(http.put(path, json={}, headers={"If-None-Match": "*"})) == (409, "CONCURRENCY")
    new = http.put(path, json={"a": 2}, headers={"If-Match": old}).headers["etag"]
    for method in ("PUT", "PATCH", "DELETE"):
        refused = http.request(method, path, content=b"{}", headers={"If-Match": old})
        assert code_of(refused) == (409, "CONCURRENCY"), method
        assert new.strip('"') in refused.json()["detail"]
    assert http.get(path).json()["a"] == 2
    assert code_of(http.put(path, json={}, headers={"If-Match": f'{old}, "A:9-none"'})) == (409, "CONCURRENCY")
    for tags in ("{old},{new}", '{new} , W/"A:9-none"', "{old},, {new},"):
        new = http.put(path, json={"a": 2}, headers={"If-Match": tags.format(old=old, new=new)}).headers["etag"]
    for method, place in (("PUT", path), ("POST", "/databases/Spade/query")):
        packed = http.request(method, place, content=b"{}", headers={"Content-Encoding": "gzip"})
        assert code_of(packed) == (415, "UNSUPPORTED_MEDIA_TYPE")
    assert http.patch(path, json={"b": 3}, headers={"If-Match": new}).status_code == 200
    assert http.put(path, json={}, headers={"If-Match": "*"}).status_code == 200
    for wrong in ('"a", "b"', "x"):
        assert code_of(http.put(path, json={}, headers={"If-Match": wrong})) == (400, "INVALID_REQUEST")
    assert code_of(http.put(path, json={}, headers={"If-None-Match": new})) == (400, "INVALID_REQUEST")


def test_a_document_without_an_id_gets_one(nodes: DocumentCluster) -> None:
    """Nodes create different ids without asking each other."""
    ids = set()
    for node in nodes.values():
        tag = "A" if node.name == "a" else "B"
        for _ in range(3):
            made = node.http.post(f"{DOCS}/people/", json={"Name": "Ada"}, headers=LOCAL)
            assert made.status_code == 201
            assert made.json()["@id"].startswith("people/")
            assert made.json()["@id"].endswith(f"-{tag}")
            ids.add(made.json()["@id"])
        made = node.http.post(DOCS, json={"Name": "Ada", "@metadata": {"@collection": "People"}})
        ids.add(made.json()["@id"])
        assert node.http.get(f"{DOCS}/{made.json()['@id']}").json()["@metadata"]["@collection"] == "People"
    assert len(ids) == 8
    assert nodes["a"].http.post(DOCS, json={"a": 1}).json()["@id"].startswith("docs/")
    assert nodes["a"].http.post(DOCS, json={"@metadata": {"@id": "named/1"}}).json()["@id"] == "named/1"
    assert code_of(nodes["a"].http.post(f"{DOCS}/named/1", json={})) == (409, "ALREADY_EXISTS")
    assert code_of(nodes["a"].http.put(f"{DOCS}/people/", json={})) == (400, "INVALID_REQUEST")


def test_a_batch_is_written_completely_or_not_at_all(http: httpx.Client) -> None:
    http.put(f"{DOCS}/batch/1", json={"a": 1})
    entries = [
        {"id": "batch/1", "patch": {"b": 2}},
        {"id": "batch/2", "document": {"a": 2}, "changeVector": ""},
        {"a": 3, "@metadata": {"@id": "batch/3", "team": "x"}},
        {"id": "batch/", "document": {}},
    ]
    done = http.post(DOCS, json=entries)
    assert [each["@id"] for each in done.json()[:3]] == ["batch/1", "batch/2", "batch/3"]
    assert http.get(f"{DOCS}/{done.json()[3]['@id']}").status_code == 200
    assert http.get(f"{DOCS}/batch/3").json()["@metadata"]["team"] == "x"
    refused = http.post(
        DOCS, json=[{"id": "batch/1", "delete": True}, {"id": "batch/2", "document": {}, "changeVector": ""}]
    )
    assert code_of(refused) == (409, "CONCURRENCY")
    assert http.get(f"{DOCS}/batch/1").json()["b"] == 2
    lines = "\n".join(json.dumps({"id": f"batch/{number}", "delete": True}) for number in (1, 2, 3))
    assert len(http.post(DOCS, content=lines).json()) == 3
    assert http.get(f"{DOCS}/batch/1").status_code == 404
    one = http.post(DOCS, content='{"id": "one", "document": {}}\n', headers={"Content-Type": "application/x-ndjson"})
    assert one.json()[0]["@id"] == "one"


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("[1]", "[0]"),
        ('[{"id": "a"}]', "one of document, patch, delete"),
        ('[{"id": "a", "documnt": {}}]', "document"),
        ('[{"id": "a", "delete": false}]', "[0].delete"),
        ('[{"document": {}}]', "[0].id"),
        ('{"id": "a", "document": {}}\n{"id": ', "line 2"),
        ('{"id": "a", "document": {}}', "put it into a list"),
        ("[", "not JSON"),
        ('[{"id": "", "document": {}}]', "1 to 512 bytes"),
    ],
)
def test_a_wrong_batch_names_the_entry(http: httpx.Client, body: str, words: str) -> None:
    refused = http.post(DOCS, content=body)
    assert code_of(refused) == (400, "INVALID_REQUEST")
    assert words in refused.text


def test_limits_are_checked_before_the_work(http: httpx.Client) -> None:
    assert code_of(http.put(f"{DOCS}/{'x' * 513}", json={})) == (400, "INVALID_REQUEST")
    assert code_of(http.put(f"{DOCS}/large", json={"a": "x" * 2_100_000})) == (413, "TOO_LARGE")
    assert code_of(http.post(DOCS, content=b"[" + b" " * 2_200_000)) == (413, "TOO_LARGE")
    many = "\n".join(f'{{"id": "{number}", "delete": true}}' for number in range(10_001))
    assert code_of(http.post(DOCS, content=many)) == (413, "TOO_LARGE")
    assert code_of(http.get("/databases/Spade/conflicts?limit=1001")) == (400, "INVALID_REQUEST")
    for name, value in (("X-Wait-Replicas", "many"), ("X-Wait-Timeout", "2h"), ("X-Wait-Timeout", "61s")):
        refused = http.put(f"{DOCS}/waiting", json={}, headers={name: value})
        assert (code_of(refused), refused.json()["errors"][0]["field"]) == ((400, "INVALID_REQUEST"), name)


def test_a_document_may_be_larger_than_other_bodies(nodes: DocumentCluster) -> None:
    """Documents have a limit of their own, also when another node forwards them."""
    large = {"a": "x" * 2_000_000}
    nodes.create("Large", "b")
    for node in nodes.values():
        path = "/databases/Large/docs"
        assert node.http.put(f"{path}/large/1", json=large).is_success
        assert node.http.post(path, json=[{"id": "large/2", "document": large}]).is_success
        assert node.http.get(f"{path}/large/2").json()["a"] == large["a"]
        parts = (b"x" * 100_000 for _ in range(30))  # without a length
        assert code_of(node.http.put(f"{path}/large/3", content=parts)) == (413, "TOO_LARGE")


def test_a_write_waits_for_other_copies(nodes: DocumentCluster) -> None:
    """And stays when they do not confirm it."""
    http = nodes["a"].http
    for wanted in ("1", "majority"):
        assert http.put(f"{DOCS}/sure/1", json={}, headers={"X-Wait-Replicas": wanted}).is_success
        assert nodes["b"].databases["Spade"].read("sure/1") is not None
    refused = http.put(f"{DOCS}/sure/2", json={}, headers={"X-Wait-Replicas": "2", "X-Wait-Timeout": "100ms"})
    assert code_of(refused) == (504, "TIMEOUT")
    assert "2 further copies cannot confirm it: database 'Spade' is on 2 nodes only" in refused.json()["detail"]
    assert http.get(f"{DOCS}/sure/2").status_code == 200


@pytest.mark.parametrize(
    ("body", "field", "words"),
    [
        ({"name": "Sh op"}, "name", "'Sh op' is not a valid database name: use 1 to 63 letters"),
        ({"name": "X", "settings": "latest"}, "settings", 'settings is an object, and not "latest"'),
        ({"name": "X", "replicationFactor": "2"}, "replicationFactor", 'replicationFactor is an integer, and not "2"'),
    ],
)
def test_a_wrong_database_is_refused_with_the_field(
    http: httpx.Client, body: dict[str, object], field: str, words: str
) -> None:
    refused = http.post("/databases", json=body)
    assert code_of(refused) == (400, "INVALID_REQUEST")
    (error,) = refused.json()["errors"]
    assert (error["field"], error["detail"][: len(words)]) == (field, words)


def test_a_document_that_is_deleted_while_its_new_version_arrives_stays_deleted(http: httpx.Client) -> None:
    """With `If-Match: *`, which is for documents that exist."""
    path = f"{DOCS}/brief/1"
    http.put(path, json={}).raise_for_status()

    def body() -> Iterator[bytes]:
        yield b'{"a":'
        time.sleep(0.2)  # the request has begun
        http.delete(path).raise_for_status()
        yield b"1}"

    assert code_of(http.put(path, content=body(), headers={"If-Match": "*"})) == (409, "CONCURRENCY")
    assert http.get(path).status_code == 404


def test_what_is_no_document_is_refused(http: httpx.Client) -> None:
    for body in (b"", b"[1]", b"{", b'{"a": 1, "a": 2}', b'{"a": NaN}', b"\xff", b'{"@metadata": {"@nme": 1}}'):
        assert code_of(http.put(f"{DOCS}/wrong", content=body)) == (400, "INVALID_REQUEST"), body


def test_changes_are_followed_and_resumed_on_another_node(nodes: DocumentCluster) -> None:
    """An event has id, vector and collection; `Last-Event-ID` continues after it."""
    seen: list[dict[str, str]] = []
    last = ""

    def follow(node: str, stop: str, **headers: str) -> None:
        nonlocal last
        with nodes[node].http.stream("GET", "/databases/Spade/changes", headers=headers) as stream:
            assert stream.headers["content-type"].startswith("text/event-stream")
            for line in stream.iter_lines():
                if line.startswith("id: ") and not last:
                    nodes["b"].http.put(f"{DOCS}/followed/1", json={"n": 1}, headers={"X-Wait-Replicas": "1"})
                last = line[4:] if line.startswith("id: ") else last
                if line.startswith("data: "):
                    seen.append(json.loads(line[6:]))
                    if seen[-1]["id"] == stop:
                        return

    follow("a", "followed/1")
    assert seen[-1]["collection"] == "Followed"
    nodes["a"].http.delete(f"{DOCS}/followed/1", headers={"X-Wait-Replicas": "1"})
    nodes["a"].http.put(f"{DOCS}/followed/2", json={}, headers={"X-Wait-Replicas": "1"})
    follow("b", "followed/2", **{"Last-Event-ID": last})
    assert [(each["id"], each["deleted"]) for each in seen][-2:] == [("followed/1", True), ("followed/2", False)]
    assert len(seen) < 6


def test_streams_of_changes_that_begin_together_keep_to_their_limit(
    nodes: DocumentCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The last one is refused, although there was room when its request came."""
    limit = nodes["a"].context[ServerProperties].streams.max_connections
    together = threading.Barrier(2)

    def check(*_: object) -> None:
        together.wait(60)

    def follow(node: str) -> int:
        with nodes[node].http.stream("GET", "/databases/Spade/changes") as stream:
            if stream.status_code == 200:
                ended.wait(60)
            else:
                ended.set()
            return stream.status_code

    monkeypatch.setattr(document_changes, "check_position", check)
    assert limit == 1
    ended = threading.Event()
    with ThreadPoolExecutor() as threads:
        assert sorted(threads.map(follow, ("a", "a"))) == [200, 429]


def test_any_number_of_documents_is_loaded_with_progress(nodes: DocumentCluster) -> None:
    """Also through a node that does not have the database, and beyond the largest body."""
    nodes.create("Bulk", "a")
    lines = b"".join(
        json.dumps({"text": "x" * 1_000, "@metadata": {"@id": f"rows/{number}"}}).encode() + b"\n"
        for number in range(3_000)
    )
    for node in nodes.values():
        told = [json.loads(line) for line in node.http.post("/databases/Bulk/bulk", content=lines).text.splitlines()]
        assert told[0] == {"documents": 1_000}
        assert told[-1] == {"documents": 3_000, "done": True}
    answer = nodes["b"].http.post("/databases/Bulk/bulk?batch=2", content=b'{"id":"a","document":{}}\n' * 4 + b"[")
    last = json.loads(answer.text.splitlines()[-1])
    assert (last["documents"], last["error"]["code"]) == (4, "INVALID_REQUEST")
    assert "line 5" in last["error"]["detail"]
    assert code_of(nodes["a"].http.post("/databases/Bulk/bulk", content=b"[")) == (400, "INVALID_REQUEST")
