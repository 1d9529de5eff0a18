"""Replicas of one database without a cluster. They exchange their changes only when a test says so."""

from __future__ import annotations

from collections.abc import Coroutine, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

from app_framework._internal.text.json_text import parse
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.placement.record import DatabaseRecord, DatabaseReplica
from app_framework.documents.storage.database_file import DatabaseFile, Page, new_log_id
from app_framework.testing.virtual_time import LoopClock, SimulationLoop

T = TypeVar("T")


class Replicas:
    """The replicas of a database on an event loop of their own.

    Args:
        folder: the folder for their files.
        nodes: a letter for each node.
    """

    def __init__(self, folder: Path, nodes: str) -> None:
        self._folder = folder
        self._loop = SimulationLoop()
        self._clock = LoopClock(self._loop)
        members = tuple(DatabaseReplica(node, new_log_id(node), exists=True) for node in nodes)
        record = DatabaseRecord("Spade", "d1", members, replication_factor=len(members))

        async def opened() -> list[DocumentDatabase]:
            files = [DatabaseFile.create(folder / f"{each.log}.db", log=each.log, is_durable=False) for each in members]
            return [
                DocumentDatabase(record, each.node, file, clock=self._clock)
                for each, file in zip(members, files, strict=True)
            ]

        self.databases = self.wait(opened())

    def wait(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine, and return its result."""
        return self._loop.run_until_complete(work)

    def page(self, target: DocumentDatabase, source: DocumentDatabase) -> Page:
        """Return the changes that a replica would get from another one now."""

        async def answered() -> Page:
            async with source.answer(target.pull()) as page:
                return replace(page, items=list(page.items), receipts=list(page.receipts or ()))

        return self.wait(answered())

    def pull(self, target: DocumentDatabase, source: DocumentDatabase) -> int:
        """Let a replica take over the changes of another one. Return the number of changed documents."""
        return self.wait(target.apply(self.page(target, source)))

    def copy(self, former: DocumentDatabase, source: DocumentDatabase, log: str) -> DocumentDatabase:
        """Replace a replica by a copy of another one, with a new log id."""
        record = former.record.change(former.node, log=log)
        for database in self.databases:
            database.apply_record(record)
        self.wait(former.close())
        arriving = self._folder / f"{log}.copy"
        source.file.copy_to(arriving)

        async def opened() -> DocumentDatabase:
            file = DatabaseFile.adopt(arriving, self._folder / f"{log}.db", log=log, is_durable=False)
            return DocumentDatabase(record, former.node, file, clock=self._clock)

        copy = self.databases[self.databases.index(former)] = self.wait(opened())
        return copy

    def close(self) -> None:
        for database in self.databases:
            self.wait(database.close())
        self._loop.close()


def numbers_in(replica: DocumentDatabase, key: str) -> frozenset[int]:
    """Return the numbers in the list ``ids`` of a document, as readers see it."""
    found = replica.read(key)
    version = found.resolution.version if found is not None else None
    return frozenset(parse(version.body)["ids"]) if version is not None and version.body else frozenset()


def stored_documents(replica: DocumentDatabase) -> Sequence[object]:
    """Return all documents with their versions, and the revisions, without tombstones."""
    columns, exists = "key, vector, modified, collection, body, metadata, state", "body IS NOT NULL OR state = 1"
    statements = (
        f"SELECT {columns} FROM documents WHERE {exists} ORDER BY key",
        "SELECT * FROM versions ORDER BY key, vector",
        "SELECT key, vector, reason FROM revisions ORDER BY key, vector",
    )
    with replica.file.snapshot() as connection:
        return [connection.execute(statement).fetchall() for statement in statements]
