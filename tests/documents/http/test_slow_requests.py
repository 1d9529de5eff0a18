"""Requests that take long, to the node that has the database and through another one."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from app_framework.cluster.http import forwarder as database_forwarder
from tests.documents.http.document_nodes import DocumentCluster, document_nodes

pytestmark = pytest.mark.slow

TIMEOUT_S = 2.5


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """`Spade` is on the first of two nodes."""
    with (
        pytest.MonkeyPatch.context() as patch,
        document_nodes(
            tmp_path_factory.mktemp("nodes"), "a", "b", properties={"server.request-timeout": f"{TIMEOUT_S}s"}
        ) as nodes,
    ):
        patch.setattr(database_forwarder, "SILENCE_S", TIMEOUT_S / 4)
        nodes.create("Spade", "a")
        yield nodes


def slowly(*parts: bytes) -> Iterator[bytes]:
    for part in parts:
        yield part
        time.sleep(TIMEOUT_S / 3)


@pytest.mark.parametrize("node", ["a", "b"])
def test_an_upload_has_time_as_long_as_it_goes_on(nodes: DocumentCluster, node: str) -> None:
    http = nodes[node].http
    http.put("/databases/Spade/docs/users/1", json={}).raise_for_status()
    path = "/databases/Spade/attachments/photo?id=users/1"
    assert http.put(path, content=slowly(b"x" * 1_100_000, b"y", b"y", b"y", b"y")).is_success
    assert len(http.get(path).content) == 1_100_004
    line = json.dumps({"id": "rows/1", "document": {"text": "x" * 1_100_000}}).encode() + b"\n"
    loaded = http.post("/databases/Spade/bulk", content=slowly(line, *[b'{"id":"rows/2","document":{}}\n'] * 4))
    assert json.loads(loaded.text.splitlines()[-1]) == {"documents": 5, "done": True}


def test_a_forwarded_response_may_begin_as_late_as_any_other(nodes: DocumentCluster) -> None:
    """The limit for pauses counts from its beginning."""
    http = nodes["b"].http
    http.post("/databases/Spade/subscriptions", json={"name": "late", "collection": "None"}).raise_for_status()
    answer = http.post("/databases/Spade/subscriptions/late/batch", json={"worker": "w", "wait": TIMEOUT_S / 2})
    assert (answer.status_code, answer.json()["documents"]) == (200, [])
