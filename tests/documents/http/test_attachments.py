"""Attachments of documents over HTTP, on two nodes."""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.documents.storage.attachments import RETENTION_MS, remove_unused
from app_framework.documents.storage.database_file import DatabaseFile
from tests.documents.http.document_nodes import ALONE, LOCAL, DocumentCluster, document_nodes, until

LARGE = random.Random(1).randbytes(3 << 20)  # larger than other bodies may be
PHOTO = "/databases/Spade/attachments/photo.jpg"
USER = {"id": "users/1"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Two nodes with a database. Each responds from its own copy."""
    folder, properties = tmp_path_factory.mktemp("nodes"), {"server.max-body-size": "2MB"}
    with document_nodes(folder, "a", "b", properties=properties, client={"headers": LOCAL}) as nodes:
        nodes.create("Spade", "a", "b", settings={"revisions": {"Users": 10}})
        yield nodes


@pytest.mark.slow
def test_an_attachment_is_replicated_with_its_document(nodes: DocumentCluster) -> None:
    a, b = nodes["a"].http, nodes["b"].http
    a.put("/databases/Spade/docs/users/1", json={"Name": "Ada", "@metadata": {"team": "engines"}})
    written = a.put(PHOTO, params=USER, content=LARGE, headers={"Content-Type": "image/jpeg"})
    assert (written.status_code, written.json()["size"]) == (201, len(LARGE)), written.text

    until(lambda: b.get(PHOTO, params=USER).status_code == 200, "the attachment on b")
    answer = b.get(PHOTO, params=USER, headers={"X-No-Forward": "1"})
    assert answer.content == LARGE
    assert (answer.headers["Content-Type"], answer.headers["X-Content-Type-Options"]) == ("image/jpeg", "nosniff")
    assert answer.headers["Content-Disposition"].startswith("attachment;")

    document = b.get("/databases/Spade/docs/users/1").json()
    digest = hashlib.sha256(LARGE).hexdigest()
    (attachment,) = document["@metadata"]["@attachments"]
    assert attachment == {"name": "photo.jpg", "hash": digest, "contentType": "image/jpeg", "size": len(LARGE)}
    assert (document["Name"], document["@metadata"]["team"]) == ("Ada", "engines")


def test_a_write_of_the_document_keeps_its_attachments(nodes: DocumentCluster) -> None:
    http = nodes["a"].http
    http.put("/databases/Spade/docs/users/2", json={"Name": "Grace"})
    http.put("/databases/Spade/attachments/cv.txt?id=users/2", content=b"navy", headers={"Content-Type": "text/plain"})
    loaded = http.get("/databases/Spade/docs/users/2").json()
    assert http.put("/databases/Spade/docs/users/2", json=loaded | {"Name": "Grace H."}).status_code == 200
    assert http.patch("/databases/Spade/docs/users/2", json={"Age": 85}).status_code == 200
    assert http.get("/databases/Spade/attachments/cv.txt?id=users/2").text == "navy"
    assert http.delete("/databases/Spade/attachments/cv.txt?id=users/2").status_code == 200
    answer = http.get("/databases/Spade/attachments/cv.txt?id=users/2")
    assert (answer.status_code, answer.json()["code"]) == (404, "NOT_FOUND")


@pytest.fixture(scope="module")
def photo(nodes: DocumentCluster) -> str:
    """The address of a large attachment."""
    http, address = nodes["a"].http, "/databases/Spade/attachments/large.jpg?id=users/9"
    http.put("/databases/Spade/docs/users/9", json={})
    assert http.put(address, content=LARGE).status_code == 201
    return address


@pytest.mark.parametrize(
    ("header", "status", "first", "end"),
    [
        ("bytes=0-9", 206, 0, 10),
        ("bytes=262140-262150", 206, 262140, 262151),
        ("bytes=-5", 206, len(LARGE) - 5, len(LARGE)),
        (f"bytes={len(LARGE) - 1}-", 206, len(LARGE) - 1, len(LARGE)),
        (f"bytes={len(LARGE)}-", 416, 0, 0),
        ("bytes=1-2,4-5", 200, 0, len(LARGE)),
    ],
)
def test_a_part_can_be_read(nodes: DocumentCluster, photo: str, header: str, status: int, first: int, end: int) -> None:
    answer = nodes["a"].http.get(photo, headers={"Range": header})
    assert (answer.status_code, answer.content) == (status, LARGE[first:end])


@pytest.mark.slow
def test_both_attachments_of_a_conflict_stay(nodes: DocumentCluster) -> None:
    a = nodes["a"].http
    a.put("/databases/Spade/docs/users/3", json={"Name": "Edsger"})
    until(lambda: nodes["b"].http.get("/databases/Spade/docs/users/3").status_code == 200, "the document on b")
    nodes.network.hold("a", "b")
    for name, node in nodes.items():
        node.http.put(f"/databases/Spade/attachments/{name}.txt?id=users/3", content=name.encode(), headers=ALONE)
    nodes.network.release("a", "b")
    until(lambda: a.get("/databases/Spade/docs/users/3").status_code == 409, "the conflict on a")
    refused = a.put("/databases/Spade/attachments/c.txt?id=users/3", content=b"c")
    assert (refused.status_code, refused.json()["code"]) == (409, "CONFLICT")
    a.put("/databases/Spade/docs/users/3", json={"Name": "Edsger"})
    assert [a.get(f"/databases/Spade/attachments/{name}.txt?id=users/3").text for name in "ab"] == ["a", "b"]


@pytest.mark.slow
def test_content_goes_when_nothing_refers_to_it(tmp_path: Path, nodes: DocumentCluster) -> None:
    http = nodes["a"].http
    http.put("/databases/Spade/docs/notes/1", json={})
    http.put("/databases/Spade/attachments/a?id=notes/1", content=b"once")
    http.put("/databases/Spade/attachments/b?id=notes/1", content=b"once")
    http.delete("/databases/Spade/attachments/a?id=notes/1")
    copy = tmp_path / "copy.db"
    nodes["a"].databases["Spade"].file.copy_to(copy)
    assert removed(copy) == 0
    http.delete("/databases/Spade/docs/notes/1")
    copy.unlink()
    nodes["a"].databases["Spade"].file.copy_to(copy)
    assert removed(copy) == 1


def removed(path: Path) -> int:
    """Return how much content is removed from a copy of a database long after the last upload."""
    file = DatabaseFile(path)
    with file.transaction():
        count = remove_unused(file.writer, 2**50 + RETENTION_MS)
    file.close()
    return count


def test_a_name_or_a_document_that_is_wrong_is_refused(nodes: DocumentCluster) -> None:
    http = nodes["a"].http
    assert http.put("/databases/Spade/attachments/a?id=users/none", content=b"").status_code == 404
    assert http.put("/databases/Spade/attachments/a%5Cb?id=users/1", content=b"").status_code == 400
    assert http.put("/databases/Spade/attachments/a", content=b"").status_code == 400
