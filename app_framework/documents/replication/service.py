"""Handlers for the requests of other replicas and of the supervisor."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import DatabaseUnavailableError
from app_framework.documents.placement.reports import report_bytes
from app_framework.documents.replication.link import LinkState, pull_page
from app_framework.documents.replication.wire import CHUNK_BYTES, page_chunks, read_pull
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call, Service
from app_framework.storage.subjects import subject_of

SENDING = ".sending"
"""The ending of a copy for another node. Such a file is outdated when the node starts."""


@dataclass(eq=False, repr=False)
class ReplicaService:
    """Sends the changes, copies and reports that other nodes request."""

    node: str  # the name of this node
    replicas: Mapping[str, DocumentDatabase]  # the replicas of this node by database, also those that are being removed
    messenger: Messenger  # communicates with the other nodes
    folder: Path  # the folder for files that are on their way
    # Waits for the first files of new databases, which records name before they are open.
    until_open: Callable[[], Awaitable[None]]

    def __post_init__(self) -> None:
        self._services: list[Service] = []

    async def open(self) -> None:
        """Serve requests from now on."""
        serve = self.messenger.serve
        node = self.node
        self._services = [
            await serve(subject_of(node, "news"), self._handle_news),
            await serve(subject_of(node, "pull"), self._handle_pull, direct=True),
            await serve(subject_of(node, "copy"), self._handle_copy, direct=True),
            await serve(subject_of(node, "attachment"), self._handle_attachment, direct=True),
            await serve(subject_of(node, "collect"), self._handle_collect),
            await serve(subject_of(node, "report"), self._handle_report),
        ]

    async def close(self) -> None:
        """Stop serving requests."""
        for service in self._services:
            await service.stop()
            await service.unsubscribe()
        self._services.clear()

    async def _handle_report(self, call: Call) -> bytes:
        return report_bytes({database.record.id: database.report() for database in self.replicas.values()})

    async def _handle_news(self, call: Call) -> bytes:
        """Return the changes that another replica lacks, or nothing if they are many and need a stream."""
        id_, _, request = call.data.partition(b"\n")
        async with self._database(id_.decode()).answer(read_pull(request)) as page:
            chunk = next(page_chunks(page))
            return chunk if len(chunk) < CHUNK_BYTES else b""

    async def _handle_pull(self, call: Call) -> AsyncIterator[bytes]:
        """Send the changes that another replica lacks."""
        id_, _, request = call.data.partition(b"\n")
        async with self._database(id_.decode()).answer(read_pull(request)) as page:
            chunks = page_chunks(page)
            chunk: bytes | None = next(chunks)  # most pages are one short chunk, read faster than a thread is started
            while chunk:
                yield chunk
                chunk = await asyncio.to_thread(next, chunks, None) if len(chunk) >= CHUNK_BYTES else None

    async def _handle_copy(self, call: Call) -> AsyncIterator[bytes]:
        """Send the whole file to a new replica."""
        await self.until_open()
        request = json.loads(call.data)
        database = self._database(request["id"])
        if database.record.logs.get(request["node"]) != request["log"]:
            # Tombstones must stay here from now on, until the new replica has them.
            raise DatabaseUnavailableError(database.name, f"this node does not know yet that {request['node']} has it")
        await database.confirm_with_others()
        copy = self.folder / f"{request['log']}{SENDING}"
        try:
            await asyncio.to_thread(database.file.copy_to, copy)
            with copy.open("rb") as file:
                while chunk := await asyncio.to_thread(file.read, CHUNK_BYTES):
                    yield chunk
        finally:
            copy.unlink(missing_ok=True)

    def _handle_attachment(self, call: Call) -> AsyncIterator[bytes]:
        """Send the content of an attachment; nothing if it is not here."""
        id_, _, digest = call.data.decode().partition("\n")
        return self._database(id_).stream_content(digest)

    async def _handle_collect(self, call: Call) -> bytes:
        """Take over the changes of a replica that was removed, and return everything that this one knows."""
        request = json.loads(call.data)
        database = self._database(request["id"])
        while await pull_page(database, LinkState(request["node"]), self.messenger, self.folder):
            pass
        return str(database.pull().seen).encode()

    def _database(self, id_: str) -> DocumentDatabase:
        for database in self.replicas.values():
            if database.record.id == id_:
                return database
        raise DatabaseUnavailableError(id_, "this node does not have it")
