"""`/databases/{database}/compare-exchange` and `/databases/{database}/transactions`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import httpx
import pytest

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.documents.database import DocumentDatabase
from app_framework.storage.errors import DatabaseWriteError
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.documents.http.document_nodes import until

VALUES = "/databases/Spade/compare-exchange"
TRANSACTIONS = "/databases/Spade/transactions"


@pytest.fixture
def client(tmp_path: Path) -> Iterator[httpx.Client]:
    """A client of a node with the database `Spade`."""
    properties = {"server.enabled": False, "app.data-dir": str(tmp_path)}
    with ContextRunner(auto=[DocumentsAutoConfiguration, WebAutoConfiguration]).properties(properties).run() as context:
        client = Client(context)
        assert client.post("/databases", json={"name": "Spade"}).status_code == 201
        yield client


@pytest.mark.slow
def test_a_value_is_written_with_the_index_that_was_read(client: httpx.Client) -> None:
    """R-compare-exchange: the second of two writers is refused, and gets the present value."""
    assert client.get(f"{VALUES}/names/ada").status_code == 404
    first = client.put(f"{VALUES}/names/ada", content=b'{"value": 1.10}')
    assert first.json() == {"key": "names/ada", "index": 1}
    assert client.get(f"{VALUES}/names/ada").text == '{"key":"names/ada","index":1,"value":1.10}'
    second = client.put(f"{VALUES}/names/ada?index=0", json={"value": 2})
    assert (second.status_code, second.json()["code"]) == (409, "CONCURRENCY")
    assert second.json()["document"] == {"key": "names/ada", "index": 1, "value": 1.1}
    assert client.put(f"{VALUES}/names/ada?index=1", json={"value": 2}).json()["index"] == 2
    assert client.delete(f"{VALUES}/names/ada?index=2").is_success
    assert client.get(f"{VALUES}/names/ada").status_code == 404


@pytest.mark.slow
def test_a_document_that_the_disk_refuses_comes_later(client: httpx.Client) -> None:
    """The transaction counts already. That holds on a node without a cluster, too."""
    full = DatabaseWriteError("Spade.db", "the disk is full")
    transaction = {
        "compareExchange": [{"key": "names/ada", "index": 0, "value": "users/1"}],
        "documents": [{"id": "users/1", "document": {"Name": "ada"}}],
    }
    with mock.patch.object(DocumentDatabase, "apply", side_effect=full):
        assert client.post(TRANSACTIONS, json=transaction).status_code == 200
        assert client.get("/databases/Spade/docs/users/1").status_code == 404
    until(lambda: client.get("/databases/Spade/docs/users/1").is_success, "the document is written")


def test_a_transaction_writes_everything_or_nothing(client: httpx.Client) -> None:
    transaction = {
        "compareExchange": [{"key": "names/ada", "index": 0, "value": "users/1"}],
        "documents": [{"id": "users/1", "document": {"Name": "ada"}}],
        "operation": "first",
    }
    done = client.post(TRANSACTIONS, json=transaction)
    assert done.status_code == 200, done.text
    found = client.get("/databases/Spade/docs/users/1").json()
    assert found["Name"] == "ada"
    assert done.json()["documents"] == [{"@id": "users/1", "@change-vector": found["@metadata"]["@change-vector"]}]
    assert client.post(TRANSACTIONS, json=transaction).json() == done.json()
    transaction |= {"documents": [{"id": "users/2", "document": {"Name": "ada"}}], "operation": "second"}
    assert client.post(TRANSACTIONS, json=transaction).json()["code"] == "CONCURRENCY"
    assert client.get("/databases/Spade/docs/users/2").status_code == 404


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "detail"),
    [
        ({}, "the transaction is empty"),
        ({"documents": 1}, "documents is a list"),
        ({"document": []}, "there is no field 'document'"),
        (
            {"compareExchange": [{"key": "a"}]},
            "'compareExchange[0].index' is missing; it is an integer from 0: the index",
        ),
        ({"compareExchange": [{"index": 0}]}, "'compareExchange[0].key' is missing; it is a text"),
        ({"compareExchange": [{"key": "a", "index": 0, "valeu": 1}]}, "there is no field 'compareExchange[0].valeu'"),
        ({"documents": [{"id": "users/1", "patch": {}}]}, "writes whole documents"),
        ([], "the body is an object with compareExchange, documents, operation"),
    ],
)
def test_a_wrong_transaction_is_refused_with_its_place(client: httpx.Client, body: object, detail: str) -> None:
    """Nothing is accepted and then ignored."""
    refused = client.post(TRANSACTIONS, json=body)
    assert refused.status_code == 400
    assert detail in refused.json()["detail"]
