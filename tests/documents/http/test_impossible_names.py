"""Names, ids and keys that cannot exist, on every route that has them in its path."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator

import pytest

from tests.documents.http.document_nodes import DocumentCluster, document_nodes
from tests.examples import sample

pytestmark = pytest.mark.slow

NAMES = {"database": "Spade", "table": "entries", "id": "users/1", "key": "k", "name": "file", "node": "a"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a") as nodes:
        nodes.create("Spade", "a")
        assert nodes["a"].http.put("/databases/Spade/docs/users/1", json={"Name": "Ada"}).is_success
        assert nodes["a"].http.put("/tables/entries/entries/k", json={"value": 1}).is_success
        yield nodes


@pytest.mark.parametrize("control", sample(2, ["%0A", "%C2%85", "%00", "%09"]))
def test_a_control_character_is_named_on_every_route(nodes: DocumentCluster, control: str) -> None:
    """Also at the end, where it must not lead to the document without it. Only keys of table entries may have some."""
    http = nodes["a"].http
    paths = http.get("/openapi.json").json()["paths"]
    wrong_answers, tried = [], 0
    for path, methods in paths.items():
        if not re.match(r"/(databases|tables)/(?!.*/replication/)", path):
            continue
        for wrong, end in itertools.product(re.findall(r"(?<!/entries/){(\w+)}", path), ("b", "")):
            names = {**NAMES, wrong: f"{NAMES.get(wrong, 'a')}{control}{end}"}
            given = re.sub(r"{(\w+)}", lambda found, names=names: names.get(found[1], "x"), path)  # type: ignore[misc]
            for method in methods:
                tried += 1
                answer = http.request(method, given, params={"id": "users/1"}, content=b'{"value": 1}')
                if answer.status_code != 400 or "nothing at" in answer.text:
                    wrong_answers.append((method, given, answer.status_code, answer.text))
    assert wrong_answers == []
    assert tried > 60


def test_a_slash_in_a_name_is_explained(nodes: DocumentCluster) -> None:
    http = nodes["a"].http
    for path, text in {
        "/databases/Spade/attachments/dir%2Ff.txt": "no slash",
        "/databases/Spade/attachments/dir/f.txt": "no slash",
        "/databases/a%2Fb/topology": "slash within a name",
        "/tables/a%2Fb/partitions": "slash within a name",
    }.items():
        for method in ("GET", "PUT"):
            answer = http.request(method, path, params={"id": "users/1"}, content=b"x")
            assert (answer.status_code, text in answer.json()["detail"]) == (400, True), (method, path, answer.text)
