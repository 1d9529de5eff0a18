"""Feeds from document databases and keyed tables into tables of the analytic database, so that cubes can read them.

A feed copies everything once, then follows the changes. Each commit contains the position after it, so every change
counts once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

from typing_extensions import override

from app_framework._internal.concurrency.background import wait_briefly
from app_framework._internal.result_warnings import DOCUMENTS
from app_framework._internal.tabular.row_problems import RejectedRow
from app_framework._internal.text.json_text import parse, write
from app_framework.database.database import Database
from app_framework.database.feeding.misfits import Misfits, drop_unwanted_misfits, round_to_scale
from app_framework.database.feeding.table_feed import RETRY_S, TableFeed
from app_framework.database.model.changes import Change, Condition, Delete, IncomingRow, Insert
from app_framework.database.model.keys import KeyCondition, with_keys
from app_framework.database.properties import DOCUMENT_ID
from app_framework.database.versions.receipt import Receipt
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import OutdatedReplicaError
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.resolution import Strategies, resolve
from app_framework.documents.storage.database_file import Item, Page, Revision
from app_framework.messaging.errors import MessengerError, RemoteError

PIECE = 20_000
"""The number of documents in one commit of the first copy."""
CHECK_S = 5.0
"""The time after which the feed looks for changes without being notified of any."""
COUNTED = "counted"
"""A field of positions since release 0.6. Earlier ones have not recorded what they left out, so all is copied again."""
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
        id_column: the column that identifies the document or entry from which a row comes.
        database: the analytic database.
    """

    _is_polled = False
    _failures_tolerated = 2
    _quiet_start_s = 30.0  # the source may be on nodes that are still starting

    expected = (*TableFeed.expected, MessengerError, RemoteError)

    def __init__(self, table: str, followed: str, name: str, id_column: str, database: Database) -> None:
        super().__init__(table, followed, name, database)
        self._id_column = id_column
        self._columns = [column for column in database.tables[table].of_source.columns if column != id_column]
        self._is_filtered = False  # whether all rows satisfy `where`, which may have been different before the start
        self._conflicts: Set[str] = set()
        self._misfits: Misfits | None = None  # None while it is not known what is stored
        schema = database.tables[table]
        types = {name: schema.columns[name].type for name in self._columns if name not in schema.key}
        self._rounded = {name: kind for name, kind in types.items() if kind.family == "decimal"}

    @override
    def report(self) -> dict[str, object]:
        found = self.state.find_left_out(self._database.version)
        return {**super().report(), "leftOut": found.count if found else 0, "inConflict": len(self._conflicts)}

    async def _restore(self) -> None:
        misfits = await self._load_misfits()
        await super()._restore()
        if not misfits.history:  # earlier releases have stored only the conflicts
            self.state.left_out = misfits.count_at(0, self.followed, len(self._conflicts), ()).history
        if self.state.left_out:
            self._database.sources.announce()

    async def _load_misfits(self) -> Misfits:
        self._misfits = await Misfits.load(self._database, self.table)
        self.state.left_out = self._misfits.history
        return self._misfits

    async def _commit_rows(
        self,
        rows: Sequence[Mapping[str, object]],
        replaced: Sequence[str] | None,
        conflicts: Set[str],
        where: str,
        position: Mapping[str, object] | None,
    ) -> None:
        """Replace rows in one commit, which also stores the position after it and all that the table then lacks.

        Args:
            rows: the new rows.
            replaced: the ids of the documents or entries whose rows are removed; None for all.
            conflicts: all ids that are in conflict afterwards.
            where: the condition that rows must satisfy; empty for none.
            position: the position after the commit; None if the feed cannot continue there.
        """
        database = self._database
        before = after = self._misfits or await self._load_misfits()
        if where:
            rows = await drop_unwanted_misfits(database, database.tables[self.table].of_source, rows, where)

        def record_rejects(rejected: Sequence[RejectedRow], version: int) -> list[Receipt]:
            nonlocal after
            ids = (str(rows[rejected_row.row - 1][self._id_column]) for rejected_row in rejected)
            readable = [*database.versions, *(branch.base for branch in database.branches.values())]
            after = before.update(replaced, ids).count_at(version, self.followed, len(conflicts), readable)
            self.state.left_out = after.history  # before anybody can read the version
            return after.list_receipts(before)

        changes = self._list_changes(rows, replaced, where)
        receipt = self._receipt({**position, "conflicts": sorted(conflicts), COUNTED: True}) if position else None
        self._misfits = None
        try:
            commit = await database.submit_copy(
                changes, on_error="reject", receipt=receipt, record_rejects=record_rejects
            ).wait()
        except Exception:
            await self._load_misfits()
            raise
        self._misfits, self._conflicts = after, set(conflicts)
        self._is_filtered |= not commit.repeated
        self._count(commit)
        if after.history != before.history:
            database.sources.announce()

    def _list_changes(self, rows: Sequence[IncomingRow], replaced: Sequence[str] | None, where: str) -> list[Change]:
        old = Condition("true" if replaced is None else "false")
        if replaced or (replaced is not None and not rows):
            old = with_keys(self._database.tables[self.table], [(id_,) for id_ in replaced], (self._id_column,))
        changes: list[Change] = [Delete(self.table, old), Insert(self.table, rows)]
        if where:
            unwanted = f"({where}) IS NOT TRUE"
            if self._is_filtered and isinstance(old, KeyCondition):
                changes.append(Delete(self.table, old.narrow(unwanted)))
            else:
                changes.append(Delete(self.table, Condition(unwanted)))
        return changes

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
            for column, kind in self._rounded.items():
                row[column] = round_to_scale(row[column], kind)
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
        self._database_id, self._cursors = position["database"], position["cursors"]
        self._seen = ChangeVector.parse(position["seen"])
        self._conflicts = set(position["conflicts"])
        if COUNTED not in position:
            self._begin_again()
        record = self._databases.records.get(self.source.database)
        # A restored database has another id, and is copied again.
        return record is None or record.is_deleted or (record.id == self._database_id and COUNTED in position)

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
