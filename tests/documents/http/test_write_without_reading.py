"""A rule for `GET` hides a document, an entry or a value from those who may write it, in all other responses too."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.documents.http.document_nodes import DocumentCluster, document_nodes

pytestmark = pytest.mark.slow

SECRET = "Zwetschge"
DOCS, VALUES, TRANSACTIONS = (f"/databases/Spade/{name}" for name in ("docs", "compare-exchange", "transactions"))
ENTRIES = "/tables/entries/entries"
WIM, ADM = ("wim", "wim-pass-1234"), ("adm", "adm-pass-1234")
PROPERTIES = {
    "security.users.wim": {"password": WIM[1], "roles": "writer"},
    "security.users.adm": {"password": ADM[1], "roles": "admin"},
    "security.access-rules": [
        *(
            {"path": f"{path}/pay/**", "methods": "GET", "role": "admin"}  # admins read what begins with `pay/`
            for path in (DOCS, VALUES, ENTRIES)
        ),
        {"path": f"{VALUES}/limits/**", "role": "admin"},
    ],
}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Three nodes, of which two have the database."""
    folder = tmp_path_factory.mktemp("nodes")
    with document_nodes(folder, "a", "b", "c", properties=PROPERTIES, client={"auth": ADM}) as nodes:
        nodes.create("Spade", "a", "b")
        yield nodes


@pytest.fixture(params=["a", "c"])
def wim(nodes: DocumentCluster, request: pytest.FixtureRequest) -> Iterator[httpx.Client]:
    """A client of a writer: of a node with the database, and of one that forwards requests to it."""
    with httpx.Client(base_url=nodes[request.param].url, auth=WIM, timeout=20) as client:
        yield client


def test_an_entry_is_written_and_not_shown(tmp_path: Path) -> None:
    auto = [DocumentsAutoConfiguration, SecurityAutoConfiguration, WebAutoConfiguration]
    settings = {**PROPERTIES, "server.enabled": False, "app.data-dir": str(tmp_path)}
    path = f"{ENTRIES}/pay/ana"
    with (
        ContextRunner(auto).properties(settings).run() as context,
        Client(context, auth=ADM) as adm,
        Client(context, auth=WIM) as wim,
    ):
        adm.put(path, json={"value": SECRET, "tags": [SECRET]}).raise_for_status()
        refused = wim.post(path, json={"value": 1})
        assert (refused.status_code, refused.json()["code"]) == (409, "ALREADY_EXISTS")
        written = wim.put(path, json={"value": 7, "expiresIn": "1h"}).json()
        assert written.keys() == {"key", "value", "expires", "version", "sourcenode"}
        assert adm.put(path, json={"value": SECRET}).json()["tags"] == [SECRET]
        removed = wim.delete(path)
        assert removed.json().keys() == {"key", "version", "sourcenode"}
        assert SECRET not in refused.text
        assert adm.get(path).status_code == 404
        assert wim.put(path, json={"value": 1, "tags": ["x"]}).json()["tags"] == ["x"]
        wim.put(f"{ENTRIES}/free", json={"value": 1})
        assert wim.delete(f"{ENTRIES}/free").json()["value"] == 1


def test_a_compare_exchange_value_is_written_and_not_shown(nodes: DocumentCluster, wim: httpx.Client) -> None:
    adm, path = nodes["a"].http, f"{VALUES}/pay/ana"
    index = adm.put(path, json={"value": SECRET}).json()["index"]
    exchange = {"key": "pay/ana", "index": 0, "value": 1}
    refusals = [
        wim.put(path, json={"value": 1}),
        wim.delete(f"{path}?index={index + 1}"),
        wim.post(TRANSACTIONS, json={"compareExchange": [exchange]}),
    ]
    for refused in refusals:
        assert (refused.status_code, refused.json()["code"]) == (409, "CONCURRENCY")
        assert refused.json()["document"] == {"key": "pay/ana", "index": index}
    assert adm.put(path, json={"value": 1}).json()["document"]["value"] == SECRET
    assert wim.delete(f"{path}?index={index}").is_success


def test_a_transaction_needs_the_roles_of_its_values(wim: httpx.Client) -> None:
    """The rule for a value also holds where the value is in a body."""
    exchange = {"key": "limits/ana", "index": 0, "value": 1}
    assert wim.put(f"{VALUES}/limits/ana", json={"value": 1}).status_code == 403
    assert wim.post(TRANSACTIONS, json={"compareExchange": [exchange]}).status_code == 403


def test_a_document_in_conflict_is_not_shown(nodes: DocumentCluster, wim: httpx.Client) -> None:
    """A change of some fields is refused with all versions only if the sender may read them."""
    nodes.conflict("Spade", "pay/ana", {"Name": SECRET}, {"Name": "Doe"})
    path = f"{DOCS}/pay/ana"
    refused = wim.patch(path, json={"Age": 1})
    assert (refused.status_code, refused.json()["code"]) == (409, "CONFLICT")
    assert SECRET not in refused.text
    assert SECRET in nodes["a"].http.patch(path, json={"Age": 1}).text
    assert wim.put(path, json={"Name": "Ana"}, headers={"X-Wait-Replicas": "1"}).is_success
    assert SECRET not in wim.delete(path, headers={"X-Wait-Replicas": "1"}).text
