"""Tables that follow collections of documents, as ongoing tasks. Each node fills its own tables.

A table follows a collection because the configuration says so, or because a user has created a task for it. A table is
not read before its task has begun on this node, because a table in memory is empty after each start.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from app_framework._internal.files.disk import replace_file
from app_framework._internal.tabular.quoting import quote
from app_framework.cluster.store.interface import Entry
from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import FIRST_COPY_S, TableFeed
from app_framework.database.properties import DOCUMENT_ID
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.tasks.definition import TableTarget
from app_framework.documents.tasks.errors import TaskChangeError
from app_framework.documents.tasks.ongoing_task import OngoingTask, TaskSource
from app_framework.documents.tasks.record import PAUSED, PREFIX, TaskRecord
from app_framework.documents.tasks.runner import ASSIGN_EVERY_S, CHECK_S, DatabaseTasks
from app_framework.documents.tasks.table_feed import DocumentSource, DocumentTableFeed
from app_framework.errors import ServiceUnavailableError, near_matches
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call
from app_framework.storage.subjects import Operation, subject_of

_logger = logging.getLogger("app_framework.documents.table_tasks")

TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class FollowedTable:
    """A table of this node that follows documents."""

    name: str  # the name of the task; that of the table if the configuration declares it
    feed: DocumentTableFeed
    task: str = ""  # the id of the task; empty if the configuration declares it


class TableTasks(TaskSource):
    """The tables of all nodes that follow collections.

    Args:
        feeds: those that the configuration of this node declares.
        databases: the databases, with the nodes of the cluster.
        messenger: requests the tasks of other nodes; None on a node that is alone.
        tasks: the tasks that users have created.
        database: the analytic database of this node; None without one.
        file: remembers the tables that tasks fill, until the tasks can be read after a start.
    """

    def __init__(
        self,
        feeds: Sequence[TableFeed],
        databases: DocumentDatabases,
        messenger: Messenger | None,
        tasks: DatabaseTasks,
        database: Database | None = None,
        file: Path | None = None,
    ) -> None:
        self._configured = [FollowedTable(feed.table, feed) for feed in feeds if isinstance(feed, DocumentTableFeed)]
        self._others = {feed.table: feed.followed for feed in feeds}
        self._followed: dict[str, FollowedTable] = {}
        self._databases = databases
        self._messenger = messenger
        self._tasks = tasks
        self._database = database
        self._file = file
        self._refused: set[str] = set()  # the tables whose reads wait for their task
        tasks.check_table = self.check

    @property
    def feeds(self) -> Sequence[TableFeed]:
        """The feeds of the tables that tasks fill on this node."""
        return [followed.feed for followed in self._followed.values()]

    async def open(self) -> None:
        """Refuse reads of the tables that tasks fill, and begin to fill them if the tasks can be read already."""
        if self._database is None or self._file is None:
            return
        tables = {*await asyncio.to_thread(self._read_tables)}
        if self._databases.records:  # as after a restore
            for entry in self._databases.store.known(PREFIX):
                record = TaskRecord.from_bytes(entry.value, entry.revision)
                if record.fills_table and record.trouble != PAUSED:
                    tables.add(record.document["table"]["name"])
        if not tables:
            return
        self._refused = tables & self._database.tables.keys()
        for table in self._refused:
            self._database.refuse_reads(table, "the task that fills it has not begun on this node")
        with suppress(TimeoutError, ServiceUnavailableError):
            async with asyncio.timeout(FIRST_COPY_S):
                await self._follow(await self._databases.store.entries(PREFIX))
                await asyncio.gather(*(followed.feed.wait(FIRST_COPY_S) for followed in self._followed.values()))

    async def run(self) -> None:
        """Fill the tables of this node, and serve the requests of other nodes, until cancelled."""
        services = []
        node = self._databases.node
        is_current = False
        listed: tuple[Entry, ...] | None = None
        if self._messenger is not None:
            services.append(await self._messenger.serve(subject_of(node, "tables"), self._handle_tasks))
            services.append(await self._messenger.serve(subject_of(node, "table-check"), self._handle_check))
        try:
            while True:
                if self._database is not None and self._databases.records:
                    is_current = False
                    try:
                        if listed is None or listed != tuple(self._databases.store.known(PREFIX)):
                            listed = await self._databases.store.entries(PREFIX)  # this writes on every voter
                        is_current = await self._follow(listed)
                    except ServiceUnavailableError as error:
                        _logger.debug("the tasks that fill tables cannot be read now: %s", error)
                    except Exception:
                        _logger.exception("the tables of this node cannot follow their tasks, and it is tried again")
                await self._tasks.wait_for_change(CHECK_S if is_current else ASSIGN_EVERY_S)
        finally:
            for service in services:
                await service.stop()
                await service.unsubscribe()
            await asyncio.gather(*(followed.feed.stop() for followed in self._followed.values()))

    async def _follow(self, entries: Sequence[Entry]) -> bool:
        """Begin to fill the tables that have a task, and end it for the others.

        Returns:
            False if this node does not know the databases of all tasks yet.
        """
        assert self._database is not None
        databases = {record.id: name for name, record in self._databases.records.items() if not record.is_deleted}
        wanted: dict[str, tuple[str, TaskRecord]] = {}
        for entry in entries:
            database = databases.get(entry.key.removeprefix(f"{PREFIX}.").partition(".")[0])
            record = TaskRecord.from_bytes(entry.value, entry.revision)
            if (
                database is not None
                and record.fills_table
                and record.trouble != PAUSED
                and record.document["table"]["name"] in self._database.tables
            ):
                wanted[entry.key] = database, record
        for key, followed in tuple(self._followed.items()):
            if key not in wanted or wanted[key][1].id != followed.task:
                del self._followed[key]
                await followed.feed.stop()
                self._database.sources.remove(followed.feed.table)
        for key in wanted.keys() - self._followed.keys():
            database, record = wanted[key]
            target = record.definition.target
            assert isinstance(target, TableTarget)
            if target.table not in self._tables():
                collection = record.definition.query.collection or ""
                source = DocumentSource(database, collection, target.fields, target.rows)
                feed = DocumentTableFeed(target.table, source, self._databases, self._database, task=record.id)
                self._followed[key] = FollowedTable(record.name, feed, record.id)
                await feed.start()
        await self._remember()
        return all(entry.key.removeprefix(f"{PREFIX}.").partition(".")[0] in databases for entry in entries)

    async def _remember(self) -> None:
        """Write down the tables that tasks fill. The others can be read."""
        if self._file is None or self._database is None:
            return
        tables = sorted(followed.feed.table for followed in self._followed.values())
        for table in self._refused - set(tables):
            self._database.allow_reads(table)
        self._refused = set()
        if tables != (await asyncio.to_thread(self._read_tables) if self._file.exists() else []):
            await asyncio.to_thread(replace_file, self._file, json.dumps(tables).encode())

    def _read_tables(self) -> list[str]:
        """Return the tables that were written down. If the file is lost, the tasks themselves name them."""
        with suppress(FileNotFoundError, ValueError):
            return list(json.loads(self._file.read_bytes())) if self._file else []
        return []

    def _tables(self) -> dict[str, str]:
        """Return what each table of this node follows."""
        return {**self._others, **{followed.feed.table: followed.feed.followed for followed in self._followed.values()}}

    # -- definitions ---------------------------------------------------------------------------------------------------

    async def check(self, database: str, name: str, target: TableTarget) -> None:
        """Refuse a task whose table cannot follow documents.

        Args:
            database: the name of the database.
            name: the name of the task.
            target: the table.

        Raises:
            TaskChangeError: no node has the table, or one of them has an unsuitable one.
        """
        request = json.dumps([self._key(database, name), asdict(target)]).encode()
        nodes = self._databases.other_nodes()
        replies = await asyncio.gather(*(self._request(node, "table-check", request) for node in nodes))
        found = {node: json.loads(reply) for node, reply in zip(nodes, replies, strict=True) if reply is not None}
        found[self._databases.node] = await self._problem(self._key(database, name), target)
        if wrong := [f"on node {node}, {problem}" for node, problem in sorted(found.items()) if problem]:
            raise TaskChangeError("table", "; ".join(wrong))
        if all(problem is None for problem in found.values()):
            known = self._database.tables if self._database is not None else ()
            raise TaskChangeError(
                "table.name",
                f"no node has a table {target.table!r}; declare it with its columns in database.tables",
                near_matches(target.table, known),
            )

    async def _problem(self, key: str, target: TableTarget) -> str | None:
        """Return why the table of this node cannot follow documents; empty if it can, and None if there is none."""
        if self._database is None or target.table not in self._database.tables:
            return None
        schema = self._database.tables[target.table]
        name = f"table {target.table!r}"
        present = self._followed.get(key)
        is_ours = present is not None and present.feed.table == target.table
        if not is_ours and (followed := self._tables().get(target.table)):
            return f"{name} follows {followed} already"
        if schema.is_logged:
            return f"{name} has `copies: all`, so only its log changes it; declare its source instead"
        if target.table in self._database.published:
            return (
                f"{name} belongs to a data cube; declare its source in application.yml, so that other nodes check who "
                "may read the documents"
            )
        id_column = schema.columns.get(DOCUMENT_ID)
        if id_column is None or id_column.type.sql != "VARCHAR":
            return f"{name} has no column `{DOCUMENT_ID}: varchar` for the ids of the documents"
        if unknown := [column for column in target.fields if column not in schema.columns]:
            return f"{name} has no column {unknown[0]!r}"
        if schema.key and (target.rows or tuple(schema.key) != (DOCUMENT_ID,)):
            rows = ", and none if a document has several rows" if target.rows else ""
            return f"{name} has the key {', '.join(schema.key)}; it can only be `{DOCUMENT_ID}`{rows}"
        if not is_ours and await self._database.submit(f"SELECT 1 FROM {quote(target.table)} LIMIT 1").wait():  # noqa: S608
            return f"{name} has rows, which the documents would replace; delete them first"
        return ""

    # -- reports -------------------------------------------------------------------------------------------------------

    async def tasks_of(self, database: str) -> list[OngoingTask]:
        """Return a task for each table and node. Nodes that do not respond are left out."""
        nodes = self._databases.other_nodes()
        replies = await asyncio.gather(*(self._request(node, "tables", database.encode()) for node in nodes))
        found = self._own(database)
        found += [OngoingTask.of(task) for reply in replies if reply is not None for task in json.loads(reply)]
        names = {task.name for task in found}
        for record in await self._tasks.list_records(database):
            if record.fills_table and record.name not in names:
                reason = f"no node that answers fills table {record.document['table']['name']!r}"
                found.append(OngoingTask(record.name, "etl", "waiting", reason=record.trouble or reason))
        return found

    def _own(self, database: str) -> list[OngoingTask]:
        every = [*self._configured, *self._followed.values()]
        return [self._as_task(followed) for followed in every if followed.feed.source.database == database]

    def _as_task(self, followed: FollowedTable) -> OngoingTask:
        state = followed.feed.state
        lag = followed.feed.lag
        reason = state.error
        if not reason and state.rejected:
            rows = "1 row" if state.rejected == 1 else f"{state.rejected:,} rows"
            reason = f"{rows} did not fit the columns since the start; see {state.rejects}"
        is_working = bool(lag) or not state.is_complete
        return OngoingTask(
            followed.name,
            "etl",
            "waiting" if state.error else "running" if is_working else "idle",
            reason=reason,
            node=self._databases.node,
            pinned_node=self._databases.node,
            last_run=state.last_commit,
            lag=lag,
        )

    async def _request(self, node: str, service: Operation, data: bytes) -> bytes | None:
        """Return the response of another node; None if it has no such tables, or does not respond."""
        if self._messenger is None:
            return None
        try:
            return (await self._messenger.request(subject_of(node, service), data, timeout_s=TIMEOUT_S)).data
        except MessengerError, RemoteError:
            return None

    async def _handle_tasks(self, call: Call) -> bytes:
        return json.dumps([task.as_answer() for task in self._own(call.data.decode())]).encode()

    async def _handle_check(self, call: Call) -> bytes:
        key, target = json.loads(call.data)
        return json.dumps(await self._problem(key, TableTarget(**target))).encode()

    def _key(self, database: str, name: str) -> str:
        return f"{PREFIX}.{self._databases.record(database).id}.{name}"
