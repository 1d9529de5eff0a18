"""Feed from a collection of documents into a table of the analytic database."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, override

from app_framework._internal.concurrency.background import wait_briefly
from app_framework._internal.result_warnings import DOCUMENTS
from app_framework._internal.text.json_text import parse
from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import RETRY_S
from app_framework.database.properties import DOCUMENT_ID
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import OutdatedReplicaError
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.resolution import Strategies, resolve
from app_framework.documents.storage.database_file import Item, Page, Revision
from app_framework.storage.field_feed import FieldTableFeed
from app_framework.storage.upgrades import upgrade_document_position

PIECE = 20_000
"""The number of documents in one commit of the first copy."""
CHECK_S = 5.0
"""The time after which the feed looks for changes without being notified of any."""


@dataclass(frozen=True, slots=True)
class DocumentSource:
    """The collection from which a table gets its rows."""

    database: str  # the name of the document database
    collection: str
    # The path of the field for a column, with dots between names. Other columns are called like their field.
    fields: Mapping[str, str] = field(default_factory=dict)
    rows: str = ""  # the field with a list, if the table has one row for each of its elements and not for each document
    where: str = ""  # the SQL condition on the columns that a row must satisfy; empty for all rows


class DocumentTableFeed(FieldTableFeed):
    """Keeps a table equal to a collection. The position is a change vector, so any replica can continue the feed.

    Args:
        table: the name of the table.
        source: the collection.
        databases: the document databases of the cluster.
        database: the analytic database.
        task: the id of the task that fills the table, which begins anew with another one; empty for a configured table.
    """

    _every_s = CHECK_S
    _news: asyncio.Event

    def __init__(
        self, table: str, source: DocumentSource, databases: DocumentDatabases, database: Database, *, task: str = ""
    ) -> None:
        collection = f"{source.database}/{source.collection}"
        name = f"documents {collection} into {table}{task and f' by {task}'}"
        super().__init__(table, DOCUMENTS + collection, name, DOCUMENT_ID, database)
        self.source = source
        self._databases = databases
        self._cursors: Mapping[str, int] = {}
        self._seen = EMPTY
        self._database_id = ""
        self._awaited: dict[str, ChangeVector] = {}  # the changes that each replica had when it was first asked

    @property
    @override
    def is_possible(self) -> bool:
        return self.source.database in self._databases.records

    @property
    def lag(self) -> int | None:
        """The number of changes of the database that are not in the table yet; None if this node does not have it."""
        if self.source.database not in self._databases:
            return None
        file = self._databases[self.source.database].file
        return file.changes_after(self._cursors.get(file.log, 0))

    @property
    @override
    def source_name(self) -> Mapping[str, str]:
        return {"documents": f"{self.source.database}/{self.source.collection}"}

    def _continue(self, position: Mapping[str, Any]) -> bool:
        position = upgrade_document_position(position)
        self._database_id, self._cursors = position["database"], position["cursors"]
        self._seen = ChangeVector.parse(position["seen"])
        self._conflicts = set(position["conflicts"])
        record = self._databases.records.get(self.source.database)
        # A restored database has another id, and is copied again.
        return record is None or record.is_deleted or record.id == self._database_id

    async def _run(self) -> None:
        with self._databases.local.news(self.source.database) as self._news:
            self._tasks.start(self._refreshes.serve(self._await_replicas, self.expected), "refreshes")
            await super()._run()

    async def _read_source(self) -> None:
        self._news.clear()
        with self._reading():
            has_taken = await self._take_page()
        if has_taken:
            self._news.set()  # there may be more
        elif self._must_catch_up:
            await self._compare_with_replicas()
        self._report("")

    async def _pause(self) -> None:
        await wait_briefly(self._news, RETRY_S if self._failures else CHECK_S)

    async def _await_replicas(self) -> None:
        """Wait until the table has the changes that any replica has now, because each of them accepts writes."""
        id_ = self._databases.record(self.source.database).id
        known = await self._databases.read_known(self.source.database)
        self._news.set()
        await self._wait_until(
            lambda: self.state.is_complete and self._database_id == id_ and all(map(self._seen.covers, known))
        )

    async def _compare_with_replicas(self) -> None:
        """Report when the table has the changes of all replicas that respond. The local one may have missed some."""
        record = self._databases.record(self.source.database)
        nodes = [member.node for member in record.members if member.exists]
        known = await asyncio.gather(*(self._databases.known_on(node, record) for node in nodes))
        self._awaited = {
            n: self._awaited.get(n, vector) for n, vector in zip(nodes, known, strict=True) if vector is not None
        }
        if all(map(self._seen.covers, self._awaited.values())):
            self.state.is_caught_up = True

    def _handle(self, error: Exception) -> None:
        """Record a failure, and begin again if the position is too old."""
        if getattr(error, "code", "") == OutdatedReplicaError.code:
            self._begin_again()
        super()._handle(error)

    def _begin_again(self) -> None:
        """Copy everything again. The table keeps its rows until the new ones begin to replace them."""
        self._cursors = {}
        self._seen = EMPTY
        self._awaited = {}

    async def _take_page(self) -> bool:
        """Commit all changes since the position. Returns whether there were any."""
        record = self._databases.record(self.source.database)
        if record.id != self._database_id:  # another database of the same name
            self._database_id = record.id
            self._begin_again()
        async with self._databases.changes(record.name, self._cursors, self._seen) as page:
            if self._cursors.get(page.log) == page.end and self._seen.covers(page.seen):
                return False
            await self._commit(page, self._databases.settings(record.name).strategy)
            return True

    async def _commit(self, page: Page, strategies: Strategies) -> None:
        """Commit a page. The first copy may be large, so it is committed in pieces, and the last one completes it."""
        is_first = not len(self._seen)
        conflicts = set() if is_first else set(self._conflicts)
        items = iter(page.items)
        size = PIECE if is_first else None
        if is_first:
            self._refuse_reads()
        replaced: Sequence[str] | None = None
        while True:
            rows, ids = await asyncio.to_thread(self._read, islice(items, size), strategies, conflicts)
            is_last = size is None or len(ids) < size
            position = self._position(page) if is_last else None
            await self._commit_rows(rows, replaced if is_first else ids, conflicts, self.source.where, position)
            self.state.taken += len(ids)
            if is_last:
                break
            replaced = ()
        self._cursors, self._seen = page.advance(self._cursors), self._seen.merge(page.seen)
        self._complete()

    def _position(self, page: Page) -> Mapping[str, Any]:
        """Return the position after a page."""
        return {
            "database": self._database_id,
            "cursors": page.advance(self._cursors),
            "seen": str(self._seen.merge(page.seen)),
        }

    def _read(
        self, items: Iterable[Item], strategies: Strategies, conflicts: set[str]
    ) -> tuple[list[Mapping[str, object]], list[str]]:
        """Return the new rows, and the ids of all documents that have changed."""
        rows: list[Mapping[str, object]] = []
        ids: list[str] = []
        for item in items:
            if isinstance(item, Revision):
                continue
            ids.append(item.key)
            conflicts.discard(item.key)
            found = resolve(item.versions, strategies).version if item.versions else None
            if len(item.versions) > 1 and found is None:
                if any(version.collection == self.source.collection for version in item.versions):
                    conflicts.add(item.key)
            elif found is not None and found.body is not None and found.collection == self.source.collection:
                rows += self._rows_of(item.key, parse(found.body), self.source.fields, self.source.rows)
        return rows, ids
