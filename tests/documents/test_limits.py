"""The limits of documents act on each way to write."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import httpx
import pytest

from app_framework.boot import ApplicationContext
from app_framework.client import DocumentStore
from app_framework.errors import UserError
from app_framework.testing import Client, ContextRunner
from app_framework.web import WebApp

pytestmark = pytest.mark.slow
LIMITED = """
server.enabled: false
documents: {databases: {Notes: {}}, limits: {batch: 2, document-size: 2KB, attachment-size: 3KB, databases: 1}}
"""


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


def test_an_attachment_has_a_largest_size(context: ApplicationContext) -> None:
    client, path = Client(context), "/databases/Notes/attachments/scan?id=notes/2"
    assert client.put("/databases/Notes/docs/notes/2", json={}).is_success
    assert client.put(path, content=bytes(3000)).is_success
    refused = client.put(path, content=bytes(3001))
    assert (refused.status_code, "documents.limits.attachment-size" in refused.text) == (413, True)


def test_a_node_has_only_so_many_databases(context: ApplicationContext) -> None:
    refused = Client(context).post("/databases", json={"name": "Second"})
    assert (refused.is_error, "documents.limits.databases" in refused.text) == (True, True), refused.text


def test_only_so_many_writes_wait_for_the_disk() -> None:
    async def write_all(context: ApplicationContext) -> list[httpx.Response]:
        async with httpx.AsyncClient(
            transport=httpx.ASGITransport(context[WebApp]), base_url="http://localhost"
        ) as client:
            (await client.put("/databases/Notes/docs/notes/0", json={})).raise_for_status()
            return await asyncio.gather(*(client.put(f"/databases/Notes/docs/notes/{n}", json={}) for n in range(50)))

    runner = ContextRunner().installed().yaml(LIMITED).properties({"documents.limits.waiting-writes": 1})
    with runner.run() as context:
        answers = context.call(write_all(context))
    assert {
        (each.status_code, "documents.limits.waiting-writes" in each.text) for each in answers if each.is_error
    } == {(429, True)}
