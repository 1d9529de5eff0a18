"""External replication in batches, of which the next one is read while the last one is on its way."""

from __future__ import annotations

import io
import json
import random
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest import mock

import httpx
import pytest

from app_framework.documents.database import DocumentDatabase
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.model.versions import Version
from app_framework.documents.replication.wire import page_chunks
from app_framework.documents.storage.attachments import Attachment, attachments_of
from app_framework.documents.storage.database_file import Change, ChangedDocument, Page
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks import external_replication as replication_task, outgoing_http, replication_receiver
from app_framework.documents.tasks.definition import ReplicationTarget
from app_framework.documents.tasks.errors import DeliveryError, ReplicationPageError
from app_framework.documents.tasks.external_replication import ReplicationSender
from app_framework.documents.tasks.outgoing_http import OutgoingHttp
from app_framework.documents.tasks.record import TaskRecord
from app_framework.documents.tasks.replication_receiver import take_page
from tests.documents.nodes import Nodes, virtually
from tests.examples import sample
from tests.tables.hive import simulate

BATCH, DOCUMENTS = 10, 120
TARGET = ReplicationTarget(("http://there",), "Copy")


class Destination:
    """A database that loses requests and responses.

    Args:
        database: the database.
        chance: decides which.
    """

    def __init__(self, database: DocumentDatabase, chance: random.Random) -> None:
        self.pages: list[list[str]] = []
        self._database = database
        self._chance = chance

    async def answer(self, request: httpx.Request) -> httpx.Response:
        """Respond like the route of a node."""
        replica = self._database.file.log
        if request.method == "GET":
            return httpx.Response(200, json={"replica": replica, "known": str(self._database.file.known)})
        content = await request.aread()
        if self._chance.random() < 0.2:
            return httpx.Response(503)
        taken = await take_page(self._database, io.BytesIO(content))
        self.pages.append([json.loads(line)[1] for line in content.splitlines()[1:-1]])
        if self._chance.random() < 0.2:
            raise httpx.ReadError("the answer is lost")
        return httpx.Response(200, json={"replica": replica, "known": str(taken.known), "documents": taken.documents})


@pytest.mark.slow
@pytest.mark.parametrize("query", [{}, {"collection": "Orders", "where": {"Total": {"from": 30}}}], ids=["all", "some"])
@pytest.mark.parametrize("seed", sample(2, range(5)))
def test_every_version_arrives_whatever_is_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, query: dict[str, Any], seed: int
) -> None:
    """Documents change meanwhile, and the sender dies between any two batches: only the record of the task is left."""
    monkeypatch.setattr(replication_task, "DOCUMENTS_MAX", BATCH)
    monkeypatch.setattr(replication_task, "WHOLE_FACTOR", 1)
    simulate(lambda: replicate(Nodes(tmp_path), query, random.Random(seed)))


async def replicate(nodes: Nodes, query: dict[str, Any], chance: random.Random) -> None:
    """Replicate documents until there is nothing to do, and check the result."""
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        await a.create("Copy", nodes=["a"])
        shop, there = a["Shop"], Destination(a["Copy"], chance)
        for number in range(DOCUMENTS):
            await shop.write([change_of(f"orders/{number:03}", json.dumps({"Total": number}).encode())])
        http = OutgoingHttp(transport=httpx.MockTransport(there.answer))
        record = TaskRecord("offsite", {"replicate": {"to": "http://there", "database": "Copy"}})
        changes, is_last = 30, False
        sender = ReplicationSender(TARGET, DocumentQuery.parse(query), http)
        while changes or not is_last:
            if chance.random() < 0.3:
                sender = ReplicationSender(TARGET, DocumentQuery.parse(query), http)
            if changes:
                changes, is_last = changes - 1, False
                changed = f"orders/{chance.randrange(DOCUMENTS):03}"
                await shop.write([change_of(changed, json.dumps({"Total": chance.randrange(DOCUMENTS)}).encode())])
            try:
                before = record.documents
                record, is_last = await sender.send(shop, record, "")
                is_last = is_last and record.documents == before  # a write after the reading wakes the task
            except DeliveryError:
                continue
        await http.close()
        least = 30 if query else 0
        for number in range(DOCUMENTS):
            mine, copy = shop.load(f"orders/{number:03}"), a["Copy"].file.read(f"orders/{number:03}")
            if json.loads(mine.body or "")["Total"] >= least:
                assert copy is not None
                assert copy.versions == (mine,)
        assert all(len(page) == len(set(page)) <= BATCH for page in there.pages)
        sent = [id_ for page in there.pages for id_ in page]
        assert len(set(sent)) >= DOCUMENTS - 2 * least
        assert len(sent) < 3 * DOCUMENTS, "it began again"


@pytest.mark.parametrize(("bytes_max", "sizes"), [(10**6, [25]), (1_300, [10, 10, 5])], ids=["whole", "refused"])
def test_a_transaction_beyond_the_size_of_a_batch_arrives_whole(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bytes_max: int, sizes: list[int]
) -> None:
    """If a proxy refuses so large a request, it arrives in parts rather than never."""
    monkeypatch.setattr(replication_task, "DOCUMENTS_MAX", BATCH)

    async def run(nodes: Nodes) -> None:
        async with nodes.node("a") as a:
            await a.create("Shop", nodes=["a"])
            await a.create("Copy", nodes=["a"])
            there = Destination(a["Copy"], mock.Mock(random=lambda: 1))

            async def proxy(request: httpx.Request) -> httpx.Response:
                return httpx.Response(413) if len(await request.aread()) > bytes_max else await there.answer(request)

            http = OutgoingHttp(transport=httpx.MockTransport(proxy))
            sender = ReplicationSender(TARGET, DocumentQuery(), http)
            record = TaskRecord("offsite", {"replicate": {"to": "http://there", "database": "Copy"}})
            for count in (1, 25):
                await a["Shop"].write([change_of(f"orders/{number:03}", b"{}") for number in range(count)])
                for _ in range(5):
                    with suppress(DeliveryError):
                        record, _ = await sender.send(a["Shop"], record, "")
            await http.close()
            assert [len(page) for page in there.pages] == [1, *sizes]

    virtually(run)(tmp_path)


@virtually
async def test_any_number_of_attachments_arrives(nodes: Nodes) -> None:
    """One response has space for some of the missing ones only."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(outgoing_http, "RESPONSE_BYTES_MAX", 500)
        patch.setattr(replication_receiver, "MISSING_MAX", 3, raising=False)
        async with nodes.node("a") as a:
            shop, copy = [(await a.create(name, nodes=["a"]), a[name])[1] for name in ("Shop", "Copy")]
            await shop.write([change_of("users/1", b"{}")])

            async def content(text: bytes) -> AsyncIterator[bytes]:
                yield text

            async def pieces(text: bytes) -> AsyncIterator[bytes]:
                for start in range(0, len(text), 100):
                    yield text[start : start + 100]

            for number in range(10):
                digest, size = await shop.store_content(content(b"%d" % number))
                attached = Attachment(f"{number}", digest, "text/plain", size)
                await shop.write([Change("users/1", None, attachment=(attached.name, attached))])

            async def answer(request: httpx.Request) -> httpx.Response:
                body, found = await request.aread(), {"replica": copy.file.log, "known": str(copy.file.known)}
                if request.method == "PUT":
                    await copy.store_content(content(body), expected=request.url.path.rpartition("/")[2])
                if request.method == "POST":
                    taken = await take_page(copy, io.BytesIO(body))
                    found = {"missing": taken.missing} if taken.missing else {"known": str(taken.known)}
                return httpx.Response(200, content=pieces(json.dumps(found).encode()))

            http = OutgoingHttp(transport=httpx.MockTransport(answer))
            record = TaskRecord("offsite", {"replicate": {"to": "http://there", "database": "Copy"}})
            await ReplicationSender(TARGET, DocumentQuery(), http).send(shop, record, "")
            assert len(attachments_of(copy.load("users/1").metadata)) == 10


@virtually
async def test_a_wrong_list_of_attachments_is_refused(nodes: Nodes) -> None:
    """With it, the document could not be changed any more."""
    async with nodes.node("a") as a:
        await a.create("Copy", nodes=["a"])
        version = Version(ChangeVector.parse("B:1-2"), "{}", 1, "Users", '{"@attachments":[{"name":"photo"}]}')
        page = Page("B-2", 0, EMPTY, [ChangedDocument("users/1", (version,))])
        with pytest.raises(ReplicationPageError):
            await take_page(a["Copy"], io.BytesIO(b"".join(page_chunks(page))))
