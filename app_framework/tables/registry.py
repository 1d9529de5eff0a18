"""The records of all keyed tables: in the consensus store, and as this node knows them.

Every node keeps the last records in a file, so it can start while the consensus store cannot be reached.
"""

from __future__ import annotations

import asyncio
import functools
import json
import logging
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.files.disk import replace_file
from app_framework._internal.log_names import is_log
from app_framework.cluster.errors import ConflictError, NoQuorumError
from app_framework.cluster.store.deletions import (
    clear_revocation,
    is_gone,
    record_deletion,
)
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.records import change_record
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError, near_matches
from app_framework.storage.deletion import confirm_deletion, write_new
from app_framework.storage.errors import DatabaseChangeError, DatabaseExistsError
from app_framework.storage.records import decode_record, encode_record
from app_framework.storage.unused_files import UnusedFiles
from app_framework.tables.consensus_table import PREFIX as CONSENSUS_ENTRIES
from app_framework.tables.engine import TableEngine
from app_framework.tables.errors import UnknownTableError
from app_framework.tables.nodes import TableNodes
from app_framework.tables.partition import PartitionRecord
from app_framework.tables.record import PREFIX, TableRecord, TableSettings

_logger = logging.getLogger(__name__)

DEFAULT = "entries"
"""The table that exists without being created."""
RECORDS_FILE = "tables.json"
PROPOSALS_WAIT_S = 0.02
"""The time in which proposals of several partitions are collected for one write."""
CONFIRMED_S = 2.0
"""The delay before a node confirms a deletion. A list that was being read may have made a deleted file again."""
FAILED_S = 5.0
"""The additional backoff after an unexpected failure, so that the log stays readable."""
REFRESH_EVERY_S = 1.0


class TableRegistry:
    """Follows the records, lets the engines open and close the tables, and changes records by compare-and-set.

    Args:
        nodes: the nodes with keyed tables.
        folder: the folder for the file with the records.
        store: returns the consensus store.
        cluster: returns the id of the cluster of the node; empty while it has none.
        engine_of: returns the engine of a table with some settings.
    """

    def __init__(
        self,
        nodes: TableNodes,
        folder: Path,
        store: Callable[[], ConsensusStore],
        cluster: Callable[[], str],
        engine_of: Callable[[TableSettings], TableEngine],
    ) -> None:
        self.records: dict[str, TableRecord] = {}
        """The record of each table of the cluster."""
        self.changing = asyncio.Lock()
        """Held while tables are opened and closed."""
        self.unused = UnusedFiles(
            folder, PREFIX, lambda: self.store, lambda: {record.id for record in self.records.values()}, ["rows"]
        )
        self._nodes = nodes
        self._folder = folder
        self._make_store = store
        self._cluster = cluster
        self._engine_of = engine_of
        self._known_cluster = ""
        """The id of the cluster to which the revisions of the records belong."""
        self._is_brought = not nodes.is_in_cluster
        """Whether the cluster has the tables that this node had before."""
        self._deletions: dict[str, int] = {}
        """The revision of the last known deletion of a table by its name."""
        self._proposals: dict[str, dict[int, PartitionRecord]] = {}
        self._refreshed_s: dict[str, float] = {}
        self._tasks = BackgroundTasks("keyed tables")

    @functools.cached_property
    def store(self) -> ConsensusStore:
        """The consensus store."""
        return self._make_store()

    async def open(self) -> None:
        """Open the tables that this node had before, and follow the records."""
        if not self._nodes.is_in_cluster:
            await self._open_stored()
        else:  # partitions are unavailable until the consensus store reports whether these are the newest files
            self.records.update((record.name, record) for record in self._stored_records())
        self._tasks.start(self._follow(), "records")
        self._tasks.start(self.unused.run(), "unused files")

    async def stop(self) -> None:
        """Follow no more records."""
        await self._tasks.stop()

    async def close(self) -> None:
        """Write no more records. The engines are closed already."""
        await self._tasks.stop()
        await self.store.close()

    def record(self, name: str) -> TableRecord:
        """Return the record of a table.

        Raises:
            UnknownTableError: there is no such table.
        """
        record = self.records.get(name)
        if record is None:
            others = [table for table in (DEFAULT, *self.records) if table != name and not is_log(table)]
            raise UnknownTableError(name, near_matches(name, others))
        return record

    # -- changes of the cluster ----------------------------------------------------------------------------------------

    async def create(self, name: str, settings: TableSettings) -> TableRecord:
        """Create a table; see `KeyedTables.create`."""
        entry = await self.store.get(f"{PREFIX}.{name}")
        former = TableRecord.from_bytes(entry.value, entry.revision) if entry else None
        if former is not None and not former.is_deleted:
            raise DatabaseExistsError(name)
        id_ = secrets.token_hex(8)
        engine = self._engine_of(settings)
        self.unused.pending.add(id_)
        try:
            founder = self._nodes.name, await engine.create(name, id_, settings)
            record = TableRecord.founded(name, id_, founder, settings, self._nodes.possible())
            try:
                record = await write_new(self.store, record, former, [CONSENSUS_ENTRIES])
            except (ConflictError, NoQuorumError) as error:  # after an unclear outcome, the table may exist
                await self.unused.discard_pending(id_)
                if isinstance(error, ConflictError):
                    raise DatabaseExistsError(name) from None
                raise
            await self.receive(record)
        finally:
            self.unused.pending.discard(id_)
        return self.records.get(name, record)

    async def delete(self, record: TableRecord) -> None:
        """Delete a table; see `KeyedTables.delete`."""

        def deleted(newest: TableRecord) -> TableRecord:
            return newest.deleted(self._nodes.members()) if newest.id == record.id else newest

        try:
            await clear_revocation(self.store, record.id)
            newest = await self.edit(record.name, deleted)
        except ConflictError:
            raise DatabaseChangeError(f"table {record.name!r} is being modified concurrently; try again") from None
        if newest is not None:
            await self.receive(newest)
        async with self.changing:
            if record.name in self.records and self.records[record.name].id == record.id:  # only this node had it
                await record_deletion(self.store, record.id)
                await self._remove(record)
        await self.unused.check()

    def propose(self, table: TableRecord, number: int, record: PartitionRecord) -> None:
        """Write a new record of a partition soon. Those of several partitions are written together."""
        waiting = self._proposals.setdefault(table.id, {})
        waiting[number] = record
        if len(waiting) == 1:
            self._tasks.start(self._write_proposals(table), "proposals of partitions")

    async def _write_proposals(self, proposed: TableRecord) -> None:
        await asyncio.sleep(PROPOSALS_WAIT_S)
        proposals = self._proposals.pop(proposed.id, {})

        def edit(table: TableRecord) -> TableRecord:
            if table.id == proposed.id:
                for number, record in proposals.items():
                    table = table.change(number, record)
            return table

        await self.change(proposed.name, edit)

    def refresh(self, name: str) -> None:
        """Read the record of a table again soon, because it may have changed. Do so once per second at most."""
        now_s = asyncio.get_running_loop().time()
        if now_s > self._refreshed_s.get(name, float("-inf")) + REFRESH_EVERY_S:
            self._refreshed_s[name] = now_s
            self.fetch_soon(name)

    def fetch_soon(self, name: str) -> None:
        """Read the record of a table again."""
        self._tasks.start(self.change(name, lambda table: table), "record of a table")

    async def fetch(self, name: str) -> None:
        """Read the record of a table, which another node may just have created.

        Raises:
            NoQuorumError: the cluster cannot decide now, so there may be such a table.
        """
        with suppress(ConflictError):  # others change it all the time, so this node is about to hear of it
            if (record := await self.edit(name, lambda table: table)) is not None:
                await self.receive(record)

    async def change(self, name: str, edit: Callable[[TableRecord], TableRecord]) -> None:
        """Change the record of a table, if that is possible now."""
        with suppress(ServiceUnavailableError, ConflictError):  # the replicas ask again
            if (record := await self.edit(name, edit)) is not None:
                await self.receive(record)

    async def edit(self, name: str, edit: Callable[[TableRecord], TableRecord]) -> TableRecord | None:
        """Change the record of a table, and return the newest one; None without any. A deleted one stays as it is.

        Raises:
            ConflictError: others change it all the time.
        """

        def edited(entry: Entry | None) -> bytes | None:
            if entry is None:
                return None
            record = TableRecord.from_bytes(entry.value, entry.revision)
            changed = record if record.is_deleted else edit(self._newest(record))
            return changed.to_bytes() if changed != record else entry.value

        # An entry that is older than the known one means that the store has returned to an earlier state.
        entry = await change_record(self.store, f"{PREFIX}.{name}", edited, is_linearizable=True)
        return TableRecord.from_bytes(entry.value, entry.revision) if entry is not None else None

    def _newest(self, record: TableRecord) -> TableRecord:
        """Return a record of the consensus store whose partitions have later epochs than this node knows.

        Otherwise, the store has returned to an earlier state. Its replicas go on, and take over what they lack.
        """
        known = self.records.get(record.name)
        if known is None or known.id != record.id or not self._is_brought:
            return record
        if known.revision > record.revision:
            self.records[record.name] = replace(known, revision=record.revision)  # later revisions count again
        pairs = zip(record.partitions, known.partitions, strict=True)
        newest = (
            partition if partition.order >= former.order else partition.leap_over(former) for partition, former in pairs
        )
        return replace(record, partitions=tuple(newest))

    # -- following the records -----------------------------------------------------------------------------------------

    async def _follow(self) -> None:
        while True:
            try:
                if not self._is_brought:
                    await self._open_stored()
                    await self._bring_tables()
                async for change in self.store.watch(PREFIX):
                    if change.value is not None:
                        await self.receive(TableRecord.from_bytes(change.value, change.revision))
                    elif (known := self.records.get(change.key.removeprefix(f"{PREFIX}."))) is not None:
                        await self._remove_if_deleted(known)
            except (ServiceUnavailableError, ConflictError) as error:  # another node has brought one of this name
                _logger.debug("the records of keyed tables cannot be followed now: %s", error)
            except Exception as error:
                is_known = isinstance(error, FrameworkError | UserError | OSError)  # the disk is full, for example
                _logger.warning(
                    "keyed tables cannot be opened, and it is tried again: %s", error, exc_info=not is_known
                )
                await asyncio.sleep(FAILED_S)
            await asyncio.sleep(1)

    async def receive(self, record: TableRecord) -> None:
        """Take over a record, unless a newer one is known, and open the table."""
        async with self.changing:
            await self._open(record)

    async def _open(self, record: TableRecord) -> None:
        if record.is_deleted:
            await self._receive_deletion(record)
            return
        if record.revision <= self._deletions.get(record.name, 0):
            return
        known = self.records.get(record.name)
        engine = self._engine_of(record.settings)
        if known is not None and known.id != record.id:  # created again; or not brought into this cluster
            if not self._is_brought or known.revision > record.revision:
                return
            await self._remove(known)
            known = None
        # After a restore of the consensus store, the same revision can stand for another record.
        if known is not None and (known.revision > record.revision or known == record):
            if engine.is_open(known):
                return
            record = known  # its file could not be opened before
        elif known is not None and self._newest(record) != record:
            record = replace(known, revision=record.revision)
            self.fetch_soon(record.name)  # the consensus store has forgotten the newest one
        self.remember(record)
        await engine.open(record)

    async def _receive_deletion(self, record: TableRecord) -> None:
        """Close a deleted table, and notify the other nodes."""
        self.unused.note_deletion(record.id)
        known = self.records.get(record.name)
        if not self._is_brought and known is not None and known.id != record.id:
            return  # it comes again when it is clear whether the known table is from this cluster
        if known is not None and (known.id == record.id or 0 < known.revision < record.revision):
            await self._remove(known)
        if record.revision > self._deletions.get(record.name, 0):
            self._deletions[record.name] = record.revision
            if self._nodes.name in record.unaware:
                self._tasks.start(self._confirm_deletion(record), f"deletion of table {record.name}")

    async def _remove(self, record: TableRecord) -> None:
        """Close a table that this cluster does not have any more. `UnusedFiles` decides about its file."""
        await self._engine_of(record.settings).close(record)
        self.records.pop(record.name, None)
        self._save()
        self.unused.check_soon()

    async def _remove_if_deleted(self, record: TableRecord) -> bool:
        """Close a table whose deletion this node has forgotten with an earlier disk, and return whether it was one."""
        if not await is_gone(self.store, record.key, record.id):
            return False
        async with self.changing:
            if record.name in self.records and self.records[record.name].id == record.id:
                await self._remove(record)
        return True

    async def _confirm_deletion(self, record: TableRecord) -> None:
        """Record that this node has seen a deletion. It is tried again until that is possible."""
        while True:
            await asyncio.sleep(CONFIRMED_S)
            try:
                self.unused.note_deletion(record.id)
                await self.unused.check()
                await confirm_deletion(self.store, record, self._nodes.name, self._nodes.members(), [CONSENSUS_ENTRIES])
            except ConflictError:
                return  # the record has changed, and comes again
            except (ServiceUnavailableError, OSError) as error:
                _logger.debug("the deletion of table %r is confirmed later: %s", record.name, error)
            else:
                return

    # -- tables from before the cluster --------------------------------------------------------------------------------

    async def _bring_tables(self) -> None:
        """Record the tables that this node had before it entered a cluster in the consensus store.

        If the cluster has another table of that name, the one of this node gets a name with its id. A table that the
        store has forgotten, because it is an earlier copy itself, gets its record again.
        """
        entries = [TableRecord.from_bytes(entry.value, entry.revision) for entry in await self.store.entries(PREFIX)]
        present = {record.name: record for record in entries}
        ids = {record.id for record in entries}
        is_back = bool(self._known_cluster) and self._known_cluster == self._cluster()
        for former in [record for record in self._stored_records() if record.id not in ids]:
            other = present.get(former.name)
            engine = self._engine_of(former.settings)
            if await self._remove_if_deleted(former):
                continue
            if is_back and former.revision and (other is not None or not engine.is_open(former)):
                async with self.changing:  # another table has got its name, or only an earlier disk remembers it
                    await self._remove(former)
                continue
            is_free = other is None or other.is_deleted
            name = former.name if is_free else f"{former.name[:54]}-{former.id[:8]}"
            record = await engine.bring(former, name, is_back=is_back)
            if record is not None:
                record = await write_new(self.store, record, other if is_free else None, [CONSENSUS_ENTRIES])
            async with self.changing:
                if not is_free:
                    _logger.warning(
                        "the cluster has another table %r; the one of this node %s",
                        former.name,
                        f"is called {name!r} now" if record else f"stays in its folder as {name!r}, and is not used",
                    )
                    await engine.rename(former, name)
                if record is not None or not is_free:
                    del self.records[former.name]  # its revision was that of another store
                else:
                    self.records[former.name] = replace(former, revision=0)
                if record is not None:
                    await self._open(record)
        self._known_cluster = self._cluster()
        self._is_brought = True
        self._save()
        self.unused.check_soon()
        for record in entries:
            if record.name in self.records and self.records[record.name].revision > record.revision:
                self.fetch_soon(record.name)  # the consensus store has forgotten the newest one

    # -- the records of this node --------------------------------------------------------------------------------------

    def remember(self, record: TableRecord) -> None:
        """Remember the newest record of a table, also for a start without the consensus store."""
        self.records[record.name] = record
        self.unused.pending.discard(record.id)
        self._save()

    async def _open_stored(self) -> None:
        """Open the tables that this node had before."""
        for record in self._stored_records():
            with suppress(UnknownTableError):  # an earlier disk has a table that is gone; the others must still open
                await self.receive(record)

    def _stored_records(self) -> list[TableRecord]:
        path = self._folder / RECORDS_FILE
        if not path.exists():
            return []
        try:
            stored = json.loads(path.read_bytes())
        except ValueError:  # a power failure can leave it empty
            _logger.warning("%s cannot be read; the tables are opened when the consensus store responds", path)
            return []
        if self._nodes.is_in_cluster:
            self._known_cluster = next((document.get("cluster", "") for document in stored), "")
        return [decode_record(TableRecord, document) for document in stored]

    def _save(self) -> None:
        stored = [{**encode_record(record), "cluster": self._known_cluster} for record in self.records.values()]
        with suppress(OSError):  # the disk is full; the next change tries it again
            replace_file(self._folder / RECORDS_FILE, json.dumps(stored).encode(), is_durable=False)
