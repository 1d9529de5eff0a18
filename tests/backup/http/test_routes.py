"""`/backups`: bodies that are no backup."""

from __future__ import annotations

import json
from collections.abc import Iterator

import httpx
import pytest

from app_framework.backup.http import routes as backups
from app_framework.documents.model.restarts import IN_CURSORS
from tests.documents.http.document_nodes import DocumentCluster, document_nodes


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a") as nodes:
        nodes.create("Spade", "a")
        yield nodes


def test_the_position_of_a_backup_has_a_limit(nodes: DocumentCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """`server.max-body-size` is not for `/backups`, because a restore may be larger."""
    monkeypatch.setattr(backups.BackupRequest, "bytes_max", 1_000)
    refused = nodes["a"].http.post("/backups/databases/Spade", content=b" " * 1_001)
    assert (refused.status_code, refused.json()["code"]) == (413, "TOO_LARGE")
    assert nodes["a"].http.post("/backups/databases/Spade", content=b" " * 1_000).status_code == 200


@pytest.mark.parametrize(
    "files",
    [[], [{"size": -1, "sha256": ""}], [{"size": 1}], [{"size": "one", "sha256": ""}], [7]],
    ids=["none", "a negative size", "no hash", "a size in words", "a number"],
)
def test_a_restore_without_proper_files_is_refused(nodes: DocumentCluster, files: list[object]) -> None:
    head = json.dumps({"facts": {}, "files": files}).encode()
    refused = nodes["a"].http.put("/backups/databases/New", content=head + b"\nx")
    assert (refused.status_code, refused.json()["code"]) == (400, "INVALID_REQUEST")


@pytest.mark.slow
@pytest.mark.parametrize("item", ["databases/Spade", "tables/prices"])
def test_a_malformed_position_is_a_bad_request(nodes: DocumentCluster, item: str) -> None:
    http = nodes["a"].http
    http.post("/tables", json={"name": "prices", "partitions": 2})

    def send(position: object) -> httpx.Response:
        return http.post(f"/backups/{item}", content=json.dumps({"position": position}))

    position = json.loads(send(None).content.lstrip().partition(b"\n")[0])["position"]
    assert send(position).status_code == 200
    values = [7, "\ud800", [1], [[1]], [[99, 0, 0, 0, ""]], [[0, 1, 1 << 70, 0, ""]], {"a": "b"}, {"a": 1 << 70}]
    fields = position.keys() - {"entries"}
    malformed = [{}, *({key: position[key] for key in fields - {field}} for field in fields)]
    malformed += [position | {field: value} for field in fields for value in values]
    if "seen" in position:
        malformed += [position | {"seen": "?"}, position | {"cursors": {f"{IN_CURSORS}x": 0}}]
    assert [each for each in malformed if send(each).status_code != 400] == []
