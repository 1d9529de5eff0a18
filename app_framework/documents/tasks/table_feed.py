"""Feeds from document databases and keyed tables into tables of the analytic database, so that cubes can read them.

A feed copies everything once, then follows the changes. Each commit contains the position after it, so every change
counts once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

from typing_extensions import override

from app_framework._internal.background import wait_briefly
from app_framework._internal.json_text import parse, write
from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import RETRY_S, TableFeed
from app_framework.database.model.changes import Change, Condition, Delete, IncomingRow, Insert
from app_framework.database.model.keys import KeyCondition, with_keys
from app_framework.database.properties import DOCUMENT_ID
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import OutdatedReplicaError
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.resolution import Strategies, resolve
from app_framework.documents.storage.database_file import Item, Page, Revision
from app_framework.messaging.errors import MessengerError, RemoteError

PIECE = 20_000
"""The number of documents in one commit of the first copy."""
CHECK_S = 5.0
"""The time after which the feed looks for changes without being told of any."""
DOCUMENT = "document."
"""The beginning of a path that leads to a field of the document, in a table with one row for each element of a list."""


@dataclass(frozen=True, slots=True)
class DocumentSource:
    """The collection from which a table gets its rows."""

    database: str  # the name of the document database
    collection: str
    # The path of the field for a column, with dots between names. Other columns are called like their field.
    fields: Mapping[str, str] = field(default_factory=dict)
    rows: str = ""  # the field with a list, if the table has one row for each of its elements and not for each document
    where: str = ""  # the SQL condition on the columns that a row must satisfy; empty for all rows


class FieldTableFeed(TableFeed):
    """Keeps a table equal to documents or entries. Its columns are their fields.

    Args:
        table: the name of the table.
        followed: what the table follows, for messages.
        name: the name of the feed, under which the database keeps its position.
        id_column: the column that tells which row comes from which document or entry.
        database: the analytic database.
    """

    _quiet_start_s = 30.0  # the source may be on nodes that are still starting

    expected = (*TableFeed.expected, MessengerError, RemoteError)

    def __init__(self, table: str, followed: str, name: str, id_column: str, database: Database) -> None:
        super().__init__(table, followed, name, database)
        self._id_column = id_column
        self._columns = [column for column in database.tables[table]._of_source.columns if column != id_column]
        self._is_filtered = False  # whether all rows satisfy `where`, which may have been different before the start

    def _complete(self) -> None:
        self._report_conflicts(len(self.state.in_conflict))
        super()._complete()

    def _report_conflicts(self, count: int) -> None:
        """Let answers say how many documents the table lacks."""
        self._database.left_out.pop(self.table, None)
        if count:
            self._database.left_out[self.table] = {self.followed: count}

    async def _commit_rows(
        self,
        rows: Sequence[IncomingRow],
        old: Condition,
        where: str,
        position: object | None,
        *,
        new_version: bool = False,
    ) -> None:
        """Replace old rows in one commit, together with the position after it."""
        changes: list[Change] = [Delete(self.table, old), Insert(self.table, rows)]
        if where:
            unwanted = f"({where}) IS NOT TRUE"
            if self._is_filtered and isinstance(old, KeyCondition):
                changes.append(Delete(self.table, old.narrow(unwanted)))
            else:
                changes.append(Delete(self.table, Condition(unwanted)))
        receipt = None if position is None else self._receipt(position)
        commit = await self._database._submit_copy(
            changes, on_error="reject", receipt=receipt, new_version=new_version
        ).wait()
        self._is_filtered |= not commit.repeated
        self._count(commit)

    def _old_rows(self, ids: Sequence[str]) -> Condition:
        """Return the condition for the rows that some documents or entries have now."""
        return with_keys(self._database.tables[self.table], [(id_,) for id_ in ids], (self._id_column,))

    def _rows_of(
        self, id_: str, document: object, fields: Mapping[str, str], list_: str = ""
    ) -> Iterator[Mapping[str, object]]:
        """Yield the row of a document or, with the path of a list, a row for each of its elements."""
        elements: Iterable[object] = [document]
        if list_:
            found = _at(document, list_)
            elements = found if isinstance(found, Sequence) and not isinstance(found, str) else ()
        for element in elements:
            row: dict[str, object] = {self._id_column: id_}
            for column in self._columns:
                path = fields.get(column, column)
                if list_ and path.startswith(DOCUMENT):
                    row[column] = _plain(_at(document, path.removeprefix(DOCUMENT)))
                else:
                    row[column] = _plain(_at(element, path))
            yield row


class DocumentTableFeed(FieldTableFeed):
    """Keeps a table equal to a collection. The position is a change vector, so any replica can continue the feed.

    Args:
        table: the name of the table.
        source: the collection.
        databases: the document databases of the cluster.
        database: the analytic database.
        task: the id of the task that fills the table, which begins anew with another one; empty for a configured table.
    """

    def __init__(
        self, table: str, source: DocumentSource, databases: DocumentDatabases, database: Database, *, task: str = ""
    ) -> None:
        collection = f"{source.database}/{source.collection}"
        name = f"documents {collection} into {table}{task and f' by {task}'}"
        super().__init__(table, f"the documents of {collection}", name, DOCUMENT_ID, database)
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
        self._database_id, self._cursors = position["database"], position["cursors"]
        self._seen = ChangeVector.parse(position["seen"])
        self.state.in_conflict = set(position["conflicts"])
        record = self._databases.records.get(self.source.database)
        return record is None or record.is_deleted or record.id == self._database_id  # a restored one is copied again

    async def _run(self) -> None:
        failures = 0
        with self._databases.local.news(self.source.database) as news:
            self._tasks.start(self._refreshes.serve(lambda: self._await_replicas(news), self.expected), "refreshes")
            while True:
                news.clear()
                try:
                    while await self._take_page():
                        pass
                    if self._must_catch_up:
                        await self._compare_with_replicas()
                    self._report_trouble("")
                    failures = 0
                except Exception as error:
                    failures += 1
                    self._handle(error, failures)
                await wait_briefly(news, RETRY_S if failures else CHECK_S)

    async def _await_replicas(self, news: asyncio.Event) -> None:
        """Wait until the table has the changes that any replica has now, because each of them accepts writes."""
        id_ = self._databases.record(self.source.database).id
        known = await self._databases._read_known(self.source.database)
        news.set()
        await self._wait_until(
            lambda: self.state.is_complete and self._database_id == id_ and all(map(self._seen.covers, known))
        )

    async def _compare_with_replicas(self) -> None:
        """Report when the table has the changes of all replicas that answer. That of this node may have missed some."""
        record = self._databases.record(self.source.database)
        nodes = [member.node for member in record.members if member.exists]
        known = await asyncio.gather(*(self._databases._known_on(node, record) for node in nodes))
        self._awaited = {
            n: self._awaited.get(n, each) for n, each in zip(nodes, known, strict=True) if each is not None
        }
        if all(map(self._seen.covers, self._awaited.values())):
            self._report_caught_up()

    def _handle(self, error: Exception, failures: int) -> None:
        """Record a failure, and begin again if the position is too old."""
        if getattr(error, "code", "") == OutdatedReplicaError.code:
            self._begin_again()
        super()._handle(error, failures)

    def _begin_again(self) -> None:
        """Copy everything again. The table keeps its rows until the new ones begin to replace them."""
        self._cursors, self._seen, self._awaited = {}, EMPTY, {}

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
        conflicts = set() if is_first else set(self.state.in_conflict)
        items, size = iter(page.items), PIECE if is_first else None
        if is_first:
            self._refuse_reads()
        old = Condition("true")
        while True:
            rows, ids = await asyncio.to_thread(self._read, islice(items, size), strategies, conflicts)
            is_last = size is None or len(ids) < size
            if not is_first:
                old = self._old_rows(ids)
            position = self._position(page, conflicts) if is_last else None
            # Answers are cached for a version, and contain the number of conflicts. So another number needs a version,
            # and must be there before it.
            is_changed = is_last and len(conflicts) != len(self.state.in_conflict)
            if is_changed:
                self._report_conflicts(len(conflicts))
            await self._commit_rows(rows, old, self.source.where, position, new_version=is_changed)
            self.state.taken += len(ids)
            if is_last:
                break
            old = Condition("false")
        self._cursors, self._seen = page.advance(self._cursors), self._seen.merge(page.seen)
        self.state.in_conflict = conflicts
        self._complete()

    def _position(self, page: Page, conflicts: Iterable[str]) -> Mapping[str, Any]:
        """Return the position after a page."""
        return {
            "database": self._database_id,
            "cursors": page.advance(self._cursors),
            "seen": str(self._seen.merge(page.seen)),
            "conflicts": sorted(conflicts),
        }

    def _read(
        self, items: Iterable[Item], strategies: Strategies, conflicts: set[str]
    ) -> tuple[list[IncomingRow], list[str]]:
        """Return the new rows, and the ids of all documents that have changed."""
        rows: list[IncomingRow] = []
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


def _at(value: object, path: str) -> object:
    """Return the value at a path; None if there is none. A field whose name has dots is found, too."""
    if isinstance(value, Mapping) and path in value:
        return value[path]
    for name in path.split("."):
        value = value.get(name) if isinstance(value, Mapping) else None
    return value


def _plain(value: object) -> object:
    """Return a value for a column. Lists and objects become JSON text."""
    return write(value) if isinstance(value, Mapping | list) else value
