"""Tasks that send the documents of a database to other systems: to another database, or to a webhook.

One node of the database does each task. The consensus store has its progress, so that another node continues when this
one is gone, and the task pauses while the cluster metadata cannot be changed.

async def copy(tasks: DatabaseTasks) -> None:
    target = {"to": "https://node1.other.example", "database": "Shop", "token": "…"}
    await tasks.put("Shop", "offsite", {"replicate": target})
"""

from __future__ import annotations

import asyncio
import functools
import logging
import secrets
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, override

from app_framework._internal.backoff import backoff
from app_framework._internal.clock import Clock, SystemClock
from app_framework._internal.concurrency.background import BackgroundTasks, wait_briefly
from app_framework.cluster.errors import ConflictError, UnknownOutcomeError
from app_framework.cluster.store.records import follow_records, write_record
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.search.results import in_query_thread
from app_framework.documents.tasks.dead_letters import PREFIX as UNDELIVERED, RefusedDocument, Undelivered
from app_framework.documents.tasks.definition import (
    ReplicationTarget,
    TableTarget,
    TaskDefinition,
    WebhookTarget,
    restore_secrets,
)
from app_framework.documents.tasks.errors import DeliveryError, TaskChangeError, UnknownTaskError
from app_framework.documents.tasks.external_replication import NEEDS_NEW_DESTINATION, ReplicationSender
from app_framework.documents.tasks.ongoing_task import OngoingTask, TaskSource, pause_reason
from app_framework.documents.tasks.outgoing_http import OutgoingHttp
from app_framework.documents.tasks.record import PAUSED, PREFIX, TaskRecord, choose_node
from app_framework.documents.tasks.records import DatabaseRecords
from app_framework.documents.tasks.subscription import ReadDocuments
from app_framework.documents.tasks.subscription_reader import Wanted, count_new
from app_framework.documents.tasks.subscriptions import COUNTING_S
from app_framework.documents.tasks.webhook import WebhookSender
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError, near_matches
from app_framework.storage.names import NAME, explain_name
from app_framework.storage.waiting import WaitingStorage

_logger = logging.getLogger("app_framework.documents.database_tasks")

TASKS_MAX = 100
"""The number of tasks of a database."""
ASSIGN_EVERY_S = 1.0
"""The time after which a node checks again which tasks it has to do."""
CHECK_S = 30.0
"""The time after which an idle task checks that its destination responds."""
SAVE_S = 2.0
"""The time after which progress is saved that has come without any document to send."""
RETRY_S = (0.5, 60.0)
"""The shortest and the longest backoff after a failure."""


Sender = ReplicationSender | WebhookSender


@dataclass(frozen=True, slots=True)
class TaskNumbers:
    """The numbers of a task for metrics."""

    lag: int  # the number of changes of the database that it has not looked at
    documents: int  # the number of documents that it has sent
    refused: int  # the number of documents that are quarantined


@dataclass(eq=False, slots=True)
class TaskRun:
    """A task that this node does."""

    database: str
    name: str
    replica: DocumentDatabase  # the copy of this node; another one replaces it after the restoration of an older file
    changed: asyncio.Event = field(default_factory=asyncio.Event)  # set when there may be documents to send
    requested: asyncio.Event = field(default_factory=asyncio.Event)  # set when a user has changed something
    sender: Sender | None = None
    document: Mapping[str, Any] = field(default_factory=dict)  # the definition of the sender
    failure: str = ""  # why it does not get further; empty if it does
    is_stuck: bool = False  # whether it has failed so often that the delays between attempts no longer grow
    saved_s: float = 0.0  # the time when its progress was last written
    progress: ReadDocuments = field(default_factory=ReadDocuments.begin)
    is_saved: bool = True  # whether the newest progress is written
    work: asyncio.Task[None] | None = None


class DatabaseTasks(TaskSource, WaitingStorage):
    """The tasks of all databases of the cluster. `run` does those that belong to this node.

    Args:
        databases: the databases of this node.
        http: sends requests to other systems.
        clock: the time of runs.
    """

    def __init__(self, databases: DocumentDatabases, http: OutgoingHttp, clock: Clock | None = None) -> None:
        self._databases = databases
        self._http = http
        self._clock = clock or SystemClock()
        self._records = DatabaseRecords(databases, PREFIX, TaskRecord.from_bytes)
        self._lists = DatabaseRecords(databases, UNDELIVERED, Undelivered.from_bytes)
        self._runs: dict[str, TaskRun] = {}
        self._tasks = BackgroundTasks("the tasks of databases")
        self._assignment_due = asyncio.Event()
        self.began: Callable[[str, str], object] = lambda database, name: None
        """Called with the database and the name of a task that this node begins to do."""
        self.check_table: Callable[[str, str, TableTarget], Awaitable[object]] | None = None
        """Refuses a task that fills a table, given the database, its name and the table, if the table is unsuitable."""
        self._changed = asyncio.Event()

    # -- definitions ---------------------------------------------------------------------------------------------------

    async def put(self, database: str, name: str, document: Mapping[str, Any]) -> TaskRecord:
        """Create a task, or change its definition.

        Args:
            database: the name of the database.
            name: letters, digits, ``-`` and ``_``.
            document: the definition, see `TaskDefinition`.

        Raises:
            TaskChangeError: the definition is invalid, or there are too many tasks.
            DocumentQueryError: the query is invalid.
            NoQuorumError: the cluster cannot decide now.
        """
        if not NAME.match(name):
            raise TaskChangeError("name", explain_name(name, "task"))
        id_ = secrets.token_hex(8)

        def put(record: TaskRecord | None) -> TaskRecord:
            whole = restore_secrets(document, record.document if record is not None else {})
            return record.changed(whole, id_) if record is not None else TaskRecord(name, whole, id=id_)

        before = await self._records.get(database, name)
        await self._check(database, name, put(before).definition)
        if before is None:
            if len(await self._databases.store.entries(self._records.key(database))) >= TASKS_MAX:
                raise TaskChangeError("name", f"a database has at most {TASKS_MAX} tasks")
            # A deletion whose response was lost may have left the refused documents of a former task of this name.
            await self._edit_list(database, name, lambda _: Undelivered())
        return await self._records.change(database, name, put)

    async def _check(self, database: str, name: str, definition: TaskDefinition) -> None:
        """Refuse a task that could never run.

        Raises:
            TaskChangeError: its node does not have the database, or its table is unsuitable.
        """
        if isinstance(definition.target, TableTarget):
            if self.check_table is None:
                raise TaskChangeError("table", "this node has no analytic database")
            await self.check_table(database, name, definition.target)
            return
        nodes = [member.node for member in self._databases.record(database).members]
        if definition.node and definition.node not in nodes:
            raise TaskChangeError(
                "node",
                f"node {definition.node!r} has no copy of database {database!r}; it is on {', '.join(nodes)}",
                near_matches(definition.node, nodes),
            )

    async def get(self, database: str, name: str) -> TaskRecord:
        """Return a task as it is now for the whole cluster.

        Raises:
            UnknownTaskError: the database has none of this name.
            NoQuorumError: the cluster cannot decide now.
        """
        record = await self._records.get(database, name) if NAME.match(name) else None
        if record is None:
            raise UnknownTaskError(name, near_matches(name, self.names(database)))
        return record

    async def delete(self, database: str, name: str) -> None:
        """Delete a task with its progress, and with the list of refused documents."""
        await self.get(database, name)
        await self._records.change(database, name, lambda record: None)
        await self._edit_list(database, name, lambda _: Undelivered())

    async def tasks_of(self, database: str) -> list[OngoingTask]:
        """Return the tasks as people see them, without those that fill tables."""
        records = [record for record in await self.list_records(database) if not record.fills_table]
        paused = await pause_reason(self._databases.store) if records else ""
        return [await self._as_task(self._databases[database], record, paused) for record in records]

    async def _as_task(self, database: DocumentDatabase, record: TaskRecord, paused: str) -> OngoingTask:
        definition = record.definition
        key = self._records.key(database.name, record.name)
        node, reason = self._node_of(database.name, record)
        wanted: Wanted = "conflicts" if definition.sends_everything else "deletions"
        lag = await in_query_thread(
            count_new, database.file, definition.query, record.progress, time_s=COUNTING_S, wanted=wanted
        )
        run = self._runs.get(key)
        reason = paused or reason or record.trouble or (run.failure if run else "")
        return OngoingTask(
            record.name,
            definition.kind,
            "waiting" if reason else "idle" if lag == 0 else "running",
            reason=reason,
            node=node or None,
            pinned_node=definition.node or None,
            last_run=datetime.fromisoformat(record.last_run) if record.last_run else None,
            lag=lag,
        )

    def numbers(self, database: str, name: str) -> TaskNumbers | None:
        """Return the numbers of a task that this node does; None if another one does it."""
        if database not in self._databases:
            return None
        key = self._records.key(database, name)
        file = self._databases[database].file
        run = self._runs.get(key)
        record = self._records.find(key)
        if run is None or record is None:
            return None
        lag = file.changes_after(run.progress.known[file.log])
        return TaskNumbers(lag, record.documents, self.refused(database, name))

    @property
    @override
    def waiting_reason(self) -> str:
        stopped = [
            f"replication {record.name!r} of database {database!r} has stopped: {record.trouble}"
            for database in self._databases
            for record in self.records(database)
            if record.trouble == NEEDS_NEW_DESTINATION
        ]
        failing = [  # their error may name an address, which not every reader of health may see
            f"replication {run.name!r} of database {run.database!r} keeps failing, see /databases/{run.database}/tasks"
            for run in self._runs.values()
            if run.is_stuck
            and isinstance(run.sender, ReplicationSender)
            and run.failure not in ("", NEEDS_NEW_DESTINATION)
        ]
        paused = [
            f"task {record.name!r} of database {database!r}: {PAUSED}"
            for database in self._databases
            for record in self.records(database)
            if record.trouble == PAUSED
        ]
        return "; ".join(stopped + failing + paused)

    async def wait_for_change(self, timeout_s: float) -> None:
        """Wait until a task that fills a table may have changed, or until the time is over."""
        await wait_briefly(self._changed, timeout_s)
        self._changed.clear()

    def records(self, database: str) -> list[TaskRecord]:
        """Return the tasks of a database, as far as this node knows them."""
        return self._records.known(database)

    async def list_records(self, database: str) -> list[TaskRecord]:
        """Return the tasks of a database for people; see `DatabaseRecords.list_known`."""
        return await self._records.list_known(database)

    def names(self, database: str) -> set[str]:
        """Return the names of the tasks of a database, as far as this node knows."""
        return {record.name for record in self.records(database)}

    def refused(self, database: str, name: str) -> int:
        """Return the number of documents of a task that are quarantined, as far as this node knows."""
        found = self._lists.find(self._lists.key(database, name))
        return len(found.documents) if found is not None else 0

    # -- refused documents ---------------------------------------------------------------------------------------------

    async def undelivered(self, database: str, name: str) -> Undelivered:
        """Return the documents that the receiver has refused."""
        await self.get(database, name)
        return await self._read_list(database, name)

    async def send_again(self, database: str, name: str, ids: Collection[str] = ()) -> Undelivered:
        """Send refused documents again: some, or all without any id."""
        await self.get(database, name)
        return await self._edit_list(database, name, lambda found: found.send_again(ids))

    async def forget(self, database: str, name: str, ids: Collection[str] = ()) -> Undelivered:
        """Remove refused documents from the list: some, or all without any id."""
        await self.get(database, name)
        return await self._edit_list(
            database, name, lambda found: found.remove(ids) if ids else replace(found, documents={})
        )

    async def _read_list(self, database: str, name: str) -> Undelivered:
        return await self._lists.get(database, name) or Undelivered()

    async def _edit_list(self, database: str, name: str, edit: Callable[[Undelivered], Undelivered]) -> Undelivered:
        """Change the list of refused documents. An empty one has no entry."""

        def edited(found: Undelivered | None) -> Undelivered | None:
            changed = edit(found or Undelivered())
            return changed if changed.documents else None

        return await self._lists.change(database, name, edited) or Undelivered()

    # -- work ----------------------------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Do the tasks that belong to this node, until cancelled."""
        sources = ((PREFIX, self._see_definition), (UNDELIVERED, self._see_list))
        try:
            while True:
                if not self._tasks and self._databases.records:  # without a database, a lone node has no store
                    for prefix, changed in sources:
                        self._tasks.start(self._follow(prefix, changed), f"following {prefix}")
                try:
                    self._assign()
                except Exception:  # not even a bug in this program ends the tasks that run already
                    _logger.exception("the tasks of databases cannot be assigned, and it is tried again")
                await wait_briefly(self._assignment_due, ASSIGN_EVERY_S)
                self._assignment_due.clear()
        finally:
            await self._tasks.stop()
            self._runs.clear()
            await self._http.close()

    async def _follow(self, prefix: str, changed: Callable[[str], object]) -> None:
        """Call a function with the key of each changed record below a prefix."""
        async for change in follow_records(self._databases.store, prefix):
            try:
                changed(change.key)
            except Exception:  # one bad record does not hide the later changes of others
                _logger.exception("the change of %s cannot be used now; the tasks are checked regularly", change.key)

    def _assign(self) -> None:
        """Begin the tasks that belong to this node now, and end the others."""
        ours: dict[str, TaskRun] = {}
        for name, database in self._databases.items():
            database.readers = functools.partial(self._read_by_tasks, name)
            for record in self.records(name):
                if not record.fills_table and self._node_of(name, record)[0] == self._databases.node:
                    ours[self._records.key(name, record.name)] = TaskRun(name, record.name, database)
        for key, run in tuple(self._runs.items()):
            is_current = key in ours and ours[key].replica is run.replica
            if not is_current or run.work is None or run.work.done():
                del self._runs[key]
                if run.work is not None:
                    run.work.cancel()
        for key in ours.keys() - self._runs.keys():
            run = self._runs[key] = ours[key]
            run.work = self._tasks.start(self._work(run), f"{run.name} of {run.database}")
            self.began(run.database, run.name)

    def _node_of(self, database: str, record: TaskRecord) -> tuple[str, str]:
        members, silent = self._databases.working_nodes(database)
        return choose_node(self._records.key(database, record.name), record, members, silent)

    def _read_by_tasks(self, database: str) -> list[ChangeVector]:
        """Return the changes that each task has sent, because it still needs the tombstones of later deletions."""
        found = []
        for record in self.records(database):
            begun = [span.known for span in record.progress.spans if len(span.known)]
            found += [functools.reduce(ChangeVector.common, begun)] if begun else []
        return found

    async def _work(self, run: TaskRun) -> None:
        """Do one task until it belongs to another node."""
        stop_listening = run.replica.listen(run.changed.set)
        delays = backoff(*RETRY_S)
        try:
            while True:
                run.changed.clear()
                run.requested.clear()
                try:
                    while not await self._step(run):
                        pass
                    failure = ""
                    wait_s = CHECK_S if run.is_saved else SAVE_S
                    delays = backoff(*RETRY_S)
                except (UserError, FrameworkError) as error:
                    failure = str(error)
                    wait_s = next(delays)
                except Exception as error:  # people see that the task has failed, and not that it stands still
                    _logger.exception("task %r of database %r failed, retrying", run.name, run.database)
                    failure, wait_s = type(error).__name__, RETRY_S[1]
                run.is_stuck = bool(failure) and wait_s >= RETRY_S[1]
                await self._report(run, failure)
                await wait_briefly(run.requested if failure else run.changed, wait_s)
        finally:
            stop_listening()

    async def _step(self, run: TaskRun) -> bool:
        """Send the next documents, and record that. Returns whether there are no further ones.

        Raises:
            DeliveryError: the destination does not take them now.
            NoQuorumError: the cluster cannot decide, so another node may do the task.
        """
        key = self._records.key(run.database, run.name)
        database = run.replica
        record = await self.get(run.database, run.name)
        if record.fills_table or self._node_of(run.database, record)[0] != self._databases.node:
            return True  # `_assign` ends this run
        if record.owner != self._databases.node:
            _logger.info("this node is now running task %r of database %r", run.name, run.database)
            await self._write(key, replace(record, owner=self._databases.node))
            return False
        if run.sender is None or run.document != record.document:
            run.document, run.sender = record.document, self._sender(record.definition)
        now = self._clock.now().isoformat(timespec="seconds")
        if isinstance(run.sender, ReplicationSender):
            after, is_last = await run.sender.send(database, record, now)
        else:
            await self._send_refused(run.sender, database, record, now)
            step = await run.sender.send(database, record, now)
            after = step.record
            is_last = step.is_last
            if step.refused is not None:
                await self._add_dead_letter(run, *step.refused)
        run.progress = after.progress
        run.failure = ""
        is_idle = is_last and after.documents == record.documents and not record.trouble
        now_s = self._clock.monotonic_s()
        run.is_saved = after == record or not is_idle or now_s - run.saved_s >= SAVE_S
        if after == record or not run.is_saved:
            return is_last
        run.saved_s = now_s
        return await self._write(key, after) is not None and is_last

    def _sender(self, definition: TaskDefinition) -> Sender:
        target = definition.target
        if isinstance(target, ReplicationTarget):
            return ReplicationSender(target, definition.query, self._http)
        assert isinstance(target, WebhookTarget), "nodes do not share tasks that fill tables"
        return WebhookSender(target, definition.query, self._http)

    async def _add_dead_letter(self, run: TaskRun, id_: str, refusal: RefusedDocument) -> None:
        """Put a refused document into the list, before the progress says that it is processed.

        Raises:
            DeliveryError: the list is full.
        """
        found = await self._read_list(run.database, run.name)
        if found.is_full and id_ not in found.documents:
            raise DeliveryError(
                f"the receiver has refused {len(found.documents):,} documents, and the list has no place for more: "
                f"{refusal.reason}"
            )
        await self._edit_list(run.database, run.name, lambda found: found.add(id_, refusal))

    async def _send_refused(
        self, sender: WebhookSender, database: DocumentDatabase, record: TaskRecord, now: str
    ) -> None:
        """Send documents again whose user has asked for it."""
        found = self._lists.find(self._lists.key(database.name, record.name))
        if found is not None:
            for id_ in found.again:
                refusal = await sender.send_again(database, record, id_, now)
                edit = functools.partial(_record_attempt, id_, refusal)
                await self._edit_list(database.name, record.name, edit)

    async def _report(self, run: TaskRun, failure: str) -> None:
        """Report to all nodes why a task makes no progress. Without a majority, only this node knows it."""
        if run.failure != failure:
            run.failure = failure
            _logger.info(
                "task %r of database %r %s", run.name, run.database, f"waits: {failure}" if failure else "continues"
            )
        with suppress(ServiceUnavailableError, UserError):
            key = self._records.key(run.database, run.name)
            known = self._records.find(key)
            if known is None or known.trouble == failure:
                return
            record = await self.get(run.database, run.name)
            if record.owner == self._databases.node:
                await self._write(key, replace(record, trouble=failure))

    async def _write(self, key: str, record: TaskRecord) -> TaskRecord | None:
        """Write a changed record. Returns None if it has changed meanwhile, or the result is not known."""
        try:
            revision = await write_record(self._databases.store, key, record.to_bytes(), record.revision)
        except ConflictError, UnknownOutcomeError:
            return None
        return replace(record, revision=revision)

    def _see_definition(self, key: str) -> None:
        """Notice a new, a changed or a deleted task."""
        run = self._runs.get(key)
        record = self._records.find(key)
        if record is None or record.fills_table:
            self._changed.set()
        if run is None or record is None:
            self._assignment_due.set()
        elif run.sender is not None and record.document != run.document:
            self._request(run)

    def _see_list(self, key: str) -> None:
        """Notice that refused documents are to be sent again."""
        run = self._runs.get(key.replace(UNDELIVERED, PREFIX, 1))
        if run is not None and (found := self._lists.find(key)) is not None and found.again:
            self._request(run)

    def _request(self, run: TaskRun) -> None:
        run.requested.set()
        run.changed.set()


def _record_attempt(id_: str, refusal: RefusedDocument | None, found: Undelivered) -> Undelivered:
    """Return the list after a document was sent again."""
    return found.remove([id_]) if refusal is None else found.add(id_, refusal)
