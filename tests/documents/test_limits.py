"""The limits of documents act on each way to write."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from app_framework.boot import ApplicationContext
from app_framework.client import DocumentStore
from app_framework.errors import UserError
from app_framework.testing import Client, ContextRunner

pytestmark = pytest.mark.slow
LIMITED = "server.enabled: false\ndocuments: {databases: {Notes: {}}, limits: {batch: 2, document-size: 2KB}}"


@pytest.fixture(scope="module")
def context() -> Iterator[ApplicationContext]:
    with ContextRunner().installed().yaml(LIMITED).run() as started:
        yield started


def test_a_session_of_a_component_has_the_limit_of_a_batch(context: ApplicationContext) -> None:
    def save(count: int) -> int:
        with context[DocumentStore].session() as session:
            for number in range(count):
                session.store({"n": number}, f"batch{count}/{number}")
            return session.save_changes()

    assert save(2) == 2
    with pytest.raises(UserError, match=r"at most 2 changes \(documents\.limits\.batch\)"):
        save(3)


def test_patches_cannot_grow_a_document_beyond_its_largest_size(context: ApplicationContext) -> None:
    client, path, text = Client(context), "/databases/Notes/docs/notes/1", "x" * 800
    assert client.put(path, json={"a": text}).is_success
    assert client.patch(path, json={"b": text}).is_success
    refused = client.patch(path, json={"c": text})
    assert (refused.status_code, "documents.limits.document-size" in refused.text) == (413, True)
    assert "c" not in client.get(path).json()
