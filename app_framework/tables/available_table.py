"""Keyed tables with ``on-split: available``: both sides of a split network accept changes.

The entries of such a table are documents of a replicated database, so every copy accepts changes, and entries that were
changed on both sides are conflicts with all their values. While the nodes reach each other, all changes of a partition
go to the same copy, so conflicts arise in a split only.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import sqlite3
from collections.abc import AsyncGenerator, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from app_framework._internal.concurrency.background import wait_briefly
from app_framework.cluster.errors import StorageInUseError
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import (
    DatabaseSettingsError,
    DatabaseUnavailableError,
    OutdatedReplicaError,
    ReplicationTimeoutError,
    UnknownDatabaseError,
)
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.resolution import own_logs, resolve
from app_framework.documents.model.versions import Version
from app_framework.documents.storage.database_file import (
    CONFLICTED,
    PARTITION,
    Change,
    ChangedDocument,
    DatabaseFile,
    Item,
)
from app_framework.messaging.errors import MessengerError
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call, Service
from app_framework.storage.errors import DatabaseExistsError
from app_framework.storage.subjects import subject_of
from app_framework.tables.changes import RESPONSE_BYTES_MAX, Changes, ConflictedRow
from app_framework.tables.engine import EndCheck, Keys
from app_framework.tables.errors import PartitionUnavailableError, UnfinishedPurgeError, UnstableTableError
from app_framework.tables.forwarding import READS, TIMEOUT_S, ForwardingEngine
from app_framework.tables.nodes import TableNodes
from app_framework.tables.operations import (
    LAST_REQUEST,
    PURGED_AT_ONCE,
    REQUEST_PREFIX,
    read_result,
    work_of,
)
from app_framework.tables.partition import SILENCE_S, FeedPosition, PartitionChanges, Row
from app_framework.tables.record import TableRecord, TableSettings
from app_framework.tables.registry import TableRegistry
from app_framework.tables.replicas import Outcome
from app_framework.tables.requests import TableRequest, pack, unpack

COLLECTION = "Entries"
CHANGES_AT_ONCE = 20_000
"""The number of changes that a feed gets together. The first copy has as many as there are entries."""
PURGE_TIMEOUT_S = 600.0
"""The time for a copy of a whole table."""
CONFLICTS_MAX = 1_000
"""The largest number of conflicts in one list or in one report."""


def database_of(table: str) -> str:
    """Return the name of the database with the entries of a table."""
    return f"table-{table}"


class AvailableTables(ForwardingEngine):
    """The tables with ``on-split: available``.

    Args:
        nodes: the nodes with keyed tables.
        registry: the records of the tables.
        databases: the document databases of this node.
    """

    retryable = (*READS, "put")

    def __init__(self, nodes: TableNodes, registry: TableRegistry, databases: DocumentDatabases | None = None) -> None:
        super().__init__(nodes, registry)
        self._given = databases

    @property
    def _databases(self) -> DocumentDatabases:
        assert self._given is not None, "every node has document databases"
        return self._given

    async def open_databases(self) -> None:
        """Open the databases that another process has stored in the folder, unless it still holds them."""
        if self._given is not None:
            with suppress(StorageInUseError):
                await self._given.registry.require_files()

    async def serve(self, messenger: Messenger) -> Service:
        """Serve nodes without a copy of a table."""
        return await messenger.serve(subject_of(self.nodes.name, "conflicts"), self._handle_call)

    async def create(self, name: str, id_: str, settings: TableSettings) -> str:
        """Create the database of a table.

        Raises:
            DatabaseSettingsError: the strategy for its conflicts is invalid.
        """
        _check_strategy("conflicts", settings.conflicts)
        with suppress(DatabaseExistsError):
            await self._databases.create(
                database_of(name),
                replication_factor=min(settings.copies, len(self.nodes.possible())),
                settings={"conflicts": {"default": settings.conflicts}},
                is_dynamic=True,
            )
        return ""

    async def bring(self, former: TableRecord, name: str, *, is_back: bool) -> TableRecord | None:
        """Return the record; None with another name, because the database has that of the table."""
        return await super().bring(former, name, is_back=is_back) if name == former.name else None

    async def delete(self, record: TableRecord) -> None:
        """Delete the database of a table."""
        with suppress(UnknownDatabaseError):
            await self._databases.delete(database_of(record.name))

    async def place(self, record: TableRecord) -> None:
        """Add a node if the table has fewer copies than it should."""
        name = database_of(record.name)
        with suppress(UnknownDatabaseError):
            present = [member.node for member in self._databases.record(name).members]
            silent = self.nodes.silent()
            missing = [node for node in self.nodes.members() if node not in present and node not in silent]
            if len(present) < record.settings.copies and missing:
                await self._databases.add_node(name, missing[0])

    def order_of(self, record: TableRecord, number: int) -> list[str]:
        """Return the nodes with a complete copy that respond, beginning with another one for each partition."""
        copies: list[str] = []
        with suppress(UnknownDatabaseError):
            members = self._databases.record(database_of(record.name)).members
            copies = sorted(member.node for member in members if member.state == "member")
        silent = self.nodes.silent()
        turned = [copies[(number + place) % len(copies)] for place in range(len(copies))]
        return [node for node in turned if node not in silent] or turned

    async def execute(self, record: TableRecord, request: TableRequest) -> Outcome:
        """Run operations in one transaction on the copy of this node."""
        try:
            database = self._databases[database_of(record.name)]
        except UnknownDatabaseError, DatabaseUnavailableError:
            return "refused", None
        operations = request.operations
        now_ms = self.nodes.clock.now_ms()
        if len(operations) == 1 and operations[0]["do"] == "get":
            with suppress(_OpenConflictError, LookupError):
                return "ok", read_result(_Rows(database.file, (), is_writing=False).get(operations[0]["key"]), now_ms)

        def work() -> tuple[Any, int]:
            rows = _Rows(database.file, {operation["key"] for operation in operations if operation["do"] == "put"})
            try:
                run = work_of(operations, now_ms, request.id, request.owner)
                changed, result, _ = run(rows, database.file.end)  # type: ignore[arg-type]  # it only calls `get`
            except _OpenConflictError as conflict:
                at = next(place for place, operation in enumerate(operations) if operation["key"] == conflict.key)
                return {"code": "CONFLICT", "detail": str(conflict), "entry": None, "at": at}, 0
            if changed:
                database.file.write([_change(row.key, row.value) for row in changed], now_ms=now_ms)
            return result, database.file.end if changed else 0

        result, end = await database.in_transaction(work)
        if end and not await self._is_copied(record, database, end):
            return "unknown", None
        return "ok", result

    async def _is_copied(self, record: TableRecord, database: DocumentDatabase, end: int) -> bool:
        """Wait until the copies that `ack` requests have a change. Silent nodes are not waited for."""
        others = {member.node for member in database.record.members if member.state == "member"} - {database.node}
        for _ in range(3):
            wanted = len(others - self.nodes.silent())
            if record.settings.ack != "all":
                wanted = min(wanted, int(record.settings.ack) - 1)
            try:
                await database.wait_for_copies(end, wanted, timeout_s=SILENCE_S)
            except ReplicationTimeoutError:
                continue
            return True
        return False

    async def purge(self, record: TableRecord) -> int:
        """Remove all entries, also those in conflict, and return their number."""
        return await self._of_copy(record, "purge", {}, timeout_s=PURGE_TIMEOUT_S)  # type: ignore[no-any-return]

    async def _purge_here(self, record: TableRecord) -> int:
        database = self._databases[database_of(record.name)]
        members = {member.node for member in database.record.members}
        if members & self.nodes.silent():
            raise UnstableTableError(record.name)
        removed = 0
        after = LAST_REQUEST
        while keys := await asyncio.to_thread(_list_keys_after, database.file, after):
            await database.write([_change(key, None) for key in keys], replicas=0)
            removed = removed + len(keys)
            after = keys[-1]
        if not await self._is_copied(record, database, database.file.end):
            raise UnfinishedPurgeError(record.name)
        return removed

    # -- conflicts -----------------------------------------------------------------------------------------------------

    async def conflicts(self, record: TableRecord) -> list[dict[str, Any]]:
        """Return the open conflicts from a node with a copy."""
        return await self._of_copy(record, "conflicts", {})  # type: ignore[no-any-return]

    async def restore(self, record: TableRecord, node: str, strategy: object) -> dict[str, Any]:
        """Resolve the open conflicts on a node with a copy."""
        return await self._of_copy(record, "restore", {"node": node, "strategy": strategy})  # type: ignore[no-any-return]

    async def _of_copy(
        self, record: TableRecord, what: str, arguments: Mapping[str, Any], *, timeout_s: float = TIMEOUT_S
    ) -> Any:
        """Let a node with a copy of the table respond."""
        copies = self.order_of(record, 0)
        messenger = self.nodes.messenger
        if self.nodes.name in copies or messenger is None:
            return await self._handle_here(record, what, arguments)
        request = json.dumps({"table": record.name, "what": what, "arguments": arguments}).encode()
        for node in copies:
            with suppress(MessengerError):
                reply = await messenger.request(subject_of(node, "conflicts"), request, timeout_s=timeout_s)
                return json.loads(await unpack(messenger, reply.data))
        raise PartitionUnavailableError(record.name, 0, ", ".join(copies))

    async def _handle_call(self, call: Call) -> bytes:
        assert self.nodes.messenger is not None
        request = json.loads(call.data)
        record = self.registry.record(request["table"])
        result = await self._handle_here(record, request["what"], request["arguments"])
        return await pack(self.nodes.messenger, json.dumps(result).encode())

    async def _handle_here(self, record: TableRecord, what: str, arguments: Mapping[str, Any]) -> Any:
        if what == "restore":
            return await self._restore_here(record, **arguments)
        if what == "purge":
            return await self._purge_here(record)
        database = self._databases[database_of(record.name)]
        return await asyncio.to_thread(self._conflicts_here, database, self._list_conflicted(database))

    def _conflicts_here(self, database: DocumentDatabase, keys: Sequence[str]) -> list[dict[str, Any]]:
        with database.file.snapshot() as connection:
            conflicts = [*self._open_conflicts(database, keys, connection)]
        return [
            {
                "key": key,
                "versions": [
                    {"node": node, "lastModified": version.modified_ms, "entry": version.body}
                    for node, version in versions
                ],
            }
            for key, versions in conflicts
        ]

    async def _restore_here(self, record: TableRecord, node: str, strategy: object) -> dict[str, Any]:
        """Resolve conflicts, and return what was replaced when the other copies have it, too."""
        database = self._databases[database_of(record.name)]
        _check_strategy("merge", strategy)
        conflicts = {"default": strategy or "manual"}
        merge = self._databases.versions.settings_of({"conflicts": conflicts}).strategy("")
        report: dict[str, Any] = {"restored": 0, "open": 0, "replaced": []}
        keys = self._list_conflicted(database)

        def work() -> int:
            # It reads in its own transaction, so that it replaces no value that a client has put meanwhile.
            changes = []
            for key, versions in self._open_conflicts(database, keys, database.file.writer):
                ordered = sorted((version for _, version in versions), key=lambda version: version.modified_ms)
                written = [version for by, version in versions if by == node]
                chosen: Version | None
                if merge:
                    chosen = merge(tuple(ordered))
                elif written:
                    chosen = written[-1]
                else:
                    chosen = None
                if chosen is None:
                    report["open"] += 1
                    continue
                changes.append(_change(key, chosen.body))
                lost = [[by, version.body] for by, version in versions if version.body != chosen.body]
                report["replaced"].append({"key": key, "entry": chosen.body, "lost": lost})
            if changes:
                database.file.write(changes, now_ms=now_ms)
            return len(changes)

        now_ms = self.nodes.clock.now_ms()
        report["restored"] = await database.in_transaction(work)
        if report["restored"]:
            await self._is_copied(record, database, database.file.end)  # other nodes serve some of the keys
        return report

    def _list_conflicted(self, database: DocumentDatabase) -> list[str]:
        """Return the keys of open conflicts. It uses the connection of the event loop, so call it there."""
        return database.file.conflicted(limit=CONFLICTS_MAX, is_open=True)

    def _open_conflicts(
        self, database: DocumentDatabase, keys: Sequence[str], connection: sqlite3.Connection
    ) -> Iterator[tuple[str, list[tuple[str | None, Version]]]]:
        """Yield the keys of open conflicts, with their versions and the nodes that wrote them."""
        nodes = {member.log: member.node for member in database.record.members}
        for key in keys:
            found = database.file.read(key, connection)
            if found is not None and found.resolution.version is None and not key.startswith(REQUEST_PREFIX):
                logs = [own_logs(version, found.versions) for version in found.versions]
                by = [next((nodes[log] for log in version_logs if log in nodes), None) for version_logs in logs]
                yield key, list(zip(by, found.versions, strict=True))

    # -- changes -------------------------------------------------------------------------------------------------------

    async def find_end(
        self, record: TableRecord, positions: Mapping[int, FeedPosition], *, needs_all: bool
    ) -> EndCheck:
        """Return the check for all changes that the copies have now."""
        name = database_of(record.name)
        id_ = self._databases.record(name).id
        known = await self._databases.read_known(name, needs_all=needs_all)
        return lambda now: all(map(_read_cursors(now.get(0, FeedPosition()).mark, id_)[1].covers, known))

    async def follow(self, record: TableRecord, positions: Mapping[int, FeedPosition]) -> AsyncGenerator[Changes]:
        """Yield the changes of a table as they happen; see `TableChanges.follow`.

        All partitions have one position, because they share the log of a copy. An entry in conflict has no value.
        """
        name = database_of(record.name)
        id_ = self._databases.record(name).id
        after = positions.get(0, FeedPosition())
        cursors, seen = _read_cursors(after.mark, id_)
        if after != FeedPosition() and not cursors:
            yield {0: PartitionChanges(True, FeedPosition(), False, ())}
        with self._databases.local.news(name) as news:
            numbers = itertools.count(after.sequence + 1)  # each commit needs another position
            while True:
                news.clear()
                try:
                    async with self._databases.changes(name, cursors, seen) as page:
                        is_new = cursors.get(page.log) != page.end or not seen.covers(page.seen)
                        items = iter(page.items)
                        is_whole = not is_new
                        while not is_whole:
                            number = next(numbers)
                            rows, is_whole = await asyncio.to_thread(self._changed_rows, name, items, number)
                            if is_whole:
                                cursors, seen = page.advance(cursors), seen.merge(page.seen)
                            position = FeedPosition(0, number, mark=json.dumps([id_, cursors, str(seen)]))
                            yield {0: PartitionChanges(False, position, is_whole, rows)}
                except OutdatedReplicaError:  # this feed was away for long
                    cursors = {}
                    seen = EMPTY
                    yield {0: PartitionChanges(True, FeedPosition(), False, ())}
                    continue
                if not is_new:
                    await wait_briefly(news, SILENCE_S)

    def _changed_rows(self, name: str, items: Iterator[Item], number: int) -> tuple[list[Row], bool]:
        """Return the next changed entries, and whether these were the last ones."""
        strategies = self._databases.settings(name).strategy
        rows = list[Row]()
        size = 0
        for count, item in enumerate(items, 1):
            if isinstance(item, ChangedDocument) and not item.key.startswith(REQUEST_PREFIX):
                version = resolve(item.versions, strategies).version if item.versions else None
                kind = ConflictedRow if version is None and len(item.versions) > 1 else Row
                rows.append(kind(item.key, number, version.body if version is not None else None))
                size += len(rows[-1].value or "")
            if count >= CHANGES_AT_ONCE or size >= RESPONSE_BYTES_MAX:
                return rows, False
        return rows, True

    # -- reading -------------------------------------------------------------------------------------------------------

    async def keys(self, record: TableRecord, wanted: Mapping[str, Any], *, everywhere: bool) -> tuple[Keys, list[str]]:
        """Return the keys from any node that has a copy of the whole table."""
        copies = self.order_of(record, 0)
        for node in sorted(copies, key=lambda node: node != self.nodes.name):
            with suppress(DatabaseUnavailableError):  # the copy of this node is not complete yet
                result = await self.scan_on(node, record, wanted)
                if result is not None:
                    return result, []
        return [], copies

    async def scan(self, record: TableRecord, *, prefix: str, tag: str, limit: int) -> Keys:
        """Return the keys in the copy of this node."""
        return await asyncio.to_thread(self._scan, record, prefix, tag, limit)

    def _scan(self, record: TableRecord, prefix: str, tag: str, limit: int) -> Keys:
        wanted = {"prefix": prefix, "tag": tag, "now": self.nodes.clock.now_ms(), "limit": limit}
        with self._databases[database_of(record.name)].file.snapshot() as connection:
            rows = connection.execute(
                "SELECT key, sequence FROM documents WHERE (body IS NOT NULL OR state=:conflicted) "
                "AND partition=:partition AND key>=:prefix AND key<(:prefix || x'ff') "
                "AND coalesce(json_extract(body, '$.expires'), :now)>=:now "
                "AND (:tag='' OR EXISTS (SELECT 1 FROM json_each(body, '$.tags') t WHERE t.value=:tag)) "
                "AND substr(key, 1, 1)<>:mark ORDER BY key LIMIT :limit",
                {**wanted, "partition": PARTITION, "conflicted": CONFLICTED, "mark": REQUEST_PREFIX},
            )
            return [(key, sequence) for key, sequence in rows]

    async def expired(self, record: TableRecord, limit: int) -> Sequence[tuple[int, str]]:
        """Return expired entries, on one of the nodes with a copy."""
        if self.order_of(record, 0)[:1] != [self.nodes.name]:
            return ()
        return await asyncio.to_thread(self._expired, record, limit)

    def _expired(self, record: TableRecord, limit: int) -> list[tuple[int, str]]:
        with self._databases[database_of(record.name)].file.snapshot() as connection:
            rows = connection.execute(
                "SELECT key FROM documents WHERE body LIKE '%\"expires\":%' "
                "AND json_extract(body, '$.expires')<=? LIMIT ?",
                (self.nodes.clock.now_ms(), limit),
            )
            return [(0, key) for (key,) in rows]


def _check_strategy(key: str, strategy: object) -> None:
    """Refuse to merge lists in a field that no entry has."""
    if isinstance(strategy, Mapping) and str(strategy.get("union", "value")).partition(".")[0] not in ("value", "tags"):
        advice = "the list of an entry is its value: write {union: value}, or {union: value.Items} for one inside of it"
        raise DatabaseSettingsError(key, advice, strategy)


def _change(key: str, value: str | None) -> Change:
    """Return the change of an entry. None removes it."""
    return Change(key, value, COLLECTION, is_literal=True)


def _read_cursors(mark: str, database_id: str) -> tuple[dict[str, int], ChangeVector]:
    """Return where a feed is in the logs of the copies; the beginning if it has read another database."""
    if mark:
        id_, cursors, seen = json.loads(mark)
        if id_ == database_id:
            return cursors, ChangeVector.parse(seen)
    return {}, EMPTY


def _list_keys_after(file: DatabaseFile, after: str) -> list[str]:
    """Return the next keys of entries, also of those in conflict."""
    with file.snapshot() as connection:
        rows = connection.execute(
            "SELECT key FROM documents WHERE (body IS NOT NULL OR state=?) AND key>? ORDER BY key LIMIT ?",
            (CONFLICTED, after, PURGED_AT_ONCE),
        )
        return [key for (key,) in rows]


class _OpenConflictError(Exception):
    """Raised when an operation depends on an entry with several values."""

    def __init__(self, key: str, versions: int) -> None:
        self.key = key
        super().__init__(
            f"entry {key!r} has {versions} values, because it was changed on both sides of a split network; "
            "put one, or restore the table from a node"
        )


class _Rows:
    """Documents as the rows of a keyed table, for `work_of`.

    Args:
        file: the file of the database, inside a transaction.
        replaced: the keys whose value is replaced in any case, so that a conflict does not matter.
        is_writing: whether this is inside of a transaction.
    """

    def __init__(self, file: DatabaseFile, replaced: Collection[str], *, is_writing: bool = True) -> None:
        self._file = file
        self._connection = file.writer if is_writing else None
        self._replaced = replaced

    def get(self, key: str) -> Row | None:
        """Return the row of a document; None if there is none."""
        found = self._file.read(key, self._connection)
        if found is None:
            return None
        version = found.resolution.version
        if version is None:
            if key in self._replaced:
                return None
            raise _OpenConflictError(key, len(found.versions))
        return Row(key, found.sequence, version.body)
