"""Backups that a node writes of its own data, and data that it takes over from backups."""

from __future__ import annotations

import asyncio
import logging
import secrets
import shutil
import sqlite3
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework.backup.documents import add_entries, read_documents, write_documents
from app_framework.backup.errors import (
    BackupAddressError,
    DamagedBackupError,
    NoSpaceError,
    NothingToBackUpError,
    RestoreTargetError,
)
from app_framework.backup.repository import BackupContent, Kind
from app_framework.backup.storage import UNFINISHED
from app_framework.backup.tables import is_free, read_entries, write_entries
from app_framework.cluster.errors import NoQuorumError
from app_framework.database.database import Database
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import DatabaseExistsError, DatabaseSettingsError
from app_framework.errors import FrameworkError, ServiceUnavailableError
from app_framework.tables.available_table import database_of
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.record import TableSettings

if TYPE_CHECKING:
    from app_framework.backup.cubes import CubeRegistry

_logger = logging.getLogger(__name__)

CUBES = "cubes"
"""The name of the decisions on distributed cubes, which are the only item of the kind ``cluster``."""

DECISIONS_S = 5.0
"""The time in which the consensus store has to answer. Without it, a database has the entries last known."""
STALL_S = 3.0
"""The time that the backup of a table waits for its next entries while the cluster has no majority."""
FREE_BYTES = 64 << 20
"""The space that a backup on its way leaves on the disk of the node."""


class NodeBackups:
    """Writes backups of what this node has, and restores them.

    Args:
        folder: the folder for backups on their way. Remains of an earlier process are removed.
        databases: the document databases.
        tables: the keyed tables; None without any.
        database: the analytic database, which can write copies into `folder`; None without one.
        cubes: returns what the cluster has decided about distributed cubes; None on a node that cannot have any.
        address: the folder or bucket of the scheduled backups; empty without any.
    """

    def __init__(
        self,
        folder: Path,
        databases: DocumentDatabases,
        tables: KeyedTables | None = None,
        database: Database | None = None,
        cubes: Callable[[], CubeRegistry | None] = lambda: None,
        address: str = "",
    ) -> None:
        self.node = databases.node
        self.address = address
        self._folder = folder
        self._databases = databases
        self._tables = tables
        self._database = database
        self._find_cubes = cubes
        for interrupted in folder.glob(f"*{UNFINISHED}"):
            shutil.rmtree(interrupted, ignore_errors=True)

    async def contents(self) -> list[tuple[Kind, str]]:
        """Return the kind and the name of everything that the nodes of the cluster share, as this node knows it.

        Raises:
            ServiceUnavailableError: this node does not know its cluster yet.
        """
        databases = [record.name for record in await self._databases.registry.list_records()]
        records = await self._tables.list_records() if self._tables is not None else []
        # The other tables are document databases.
        tables = [record.name for record in records if record.settings.on_split == "consistent"]
        found: list[tuple[Kind, str]] = [("databases", name) for name in databases]
        found += [("tables", name) for name in tables]
        cubes = self._find_cubes()
        if cubes is not None and not await cubes.is_empty():
            found.append(("cluster", CUBES))
        return found

    async def check_joined(self) -> None:
        """Check that this node knows the databases and tables of its cluster.

        Raises:
            ServiceUnavailableError: it does not know them yet.
        """
        await self._databases.registry.list_records()
        if self._tables is not None:
            await self._tables.list_records()

    async def check_majority(self) -> None:
        """Check that the cluster can decide, without which nobody knows whether a backup has everything.

        Raises:
            NoQuorumError: it cannot.
        """
        if not self._databases.registry.is_in_cluster:
            return
        try:
            async with asyncio.timeout(DECISIONS_S):
                await self._databases.store.barrier()
        except TimeoutError:
            raise NoQuorumError(f"the voting nodes did not answer within {DECISIONS_S:g} s") from None

    def has(self, kind: Kind, name: str) -> bool:
        """Return whether this node can write a backup of something without other nodes, or as well as any of them."""
        if kind == "nodes":
            return self._database is not None and name == self.node
        return kind in ("tables", "cluster") or name in self._databases

    def is_deleted(self, kind: Kind, name: str) -> bool:
        """Return whether something was a database or table that the cluster does not have any more."""
        if kind == "tables":
            return self._tables is None or name not in self._tables.records
        record = self._databases.records.get(name)
        return kind == "databases" and (record is None or record.is_deleted)

    def size(self, kind: Kind, name: str) -> int:
        """Return about how many bytes a full backup has; 0 if that is not known."""
        if kind == "cluster":
            return 0
        if kind == "tables" and self._tables is not None:
            return sum(sizes[name][1] for sizes in self._tables.sizes.values() if name in sizes)
        path = self._databases[name].file.path if kind == "databases" else Path(self._database_of(name).path)
        size = 0
        for each in path.parent.glob(f"{path.name}*"):
            with suppress(FileNotFoundError):  # a write-ahead log disappears when the database has taken it over
                size += each.stat().st_size
        return size

    @contextmanager
    def spool(self, size: int) -> Iterator[Path]:
        """Return a temporary folder on the disk of this node.

        Raises:
            NoSpaceError: the disk does not have `size` bytes.
        """
        folder = self._folder / f"{secrets.token_hex(8)}{UNFINISHED}"
        folder.mkdir(parents=True)
        try:
            free = shutil.disk_usage(folder).free
            if size + FREE_BYTES > free:
                raise NoSpaceError(str(self._folder), size, free)
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    # -- writing -------------------------------------------------------------------------------------------------------

    async def write(self, kind: Kind, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        """Write a backup into a file, and return its description.

        Args:
            kind: the kind of the item.
            name: its name.
            position: the position of the backup before, to write only what has changed since; None for everything.
            path: the new file, in the folder of `spool`.
        """
        try:
            if kind == "databases":
                return await self._write_documents(name, position, path)
            if kind == "tables":
                return await self._write_table(name, position, path)
        except sqlite3.OperationalError as error:  # the disk is full, for example
            raise BackupAddressError(str(path.parent), str(error)) from None
        if kind == "cluster":
            return await self._registry(name).write(position, path)
        database = self._database_of(name)
        branches = {name: branch.version for name, branch in sorted(database.branches.items())}
        state = {"version": database.version, "branches": branches}
        if position == state:
            return BackupContent(state, is_incremental=True, is_empty=True)
        copy = await database.copy_to(path).wait()
        facts = {"rows": copy.rows, "tables": copy.tables}
        return BackupContent({"version": copy.version, "branches": copy.branches}, facts)

    def _database_of(self, node: str) -> Database:
        if self._database is None or node != self.node:
            raise NothingToBackUpError(f"node {node!r} has no analytic database")
        return self._database

    def _registry(self, name: str) -> CubeRegistry:
        cubes = self._find_cubes()
        if cubes is None or name != CUBES:
            raise NothingToBackUpError(f"the cluster has no {name!r}; its distributed cubes are called {CUBES!r}")
        return cubes

    async def _write_table(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        assert self._tables is not None
        await self._tables.find(name)
        try:
            await self.check_majority()
        except NoQuorumError as refusal:  # no node takes over the partitions of another one now, so waiting is in vain
            try:
                return await write_entries(self._tables, name, position, path, stall_s=STALL_S)
            except TimeoutError:
                raise refusal from None
        return await write_entries(self._tables, name, position, path)

    async def _write_documents(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        database = self._databases[name]
        record = database.record
        await database.confirm_with_others()
        content = await asyncio.to_thread(write_documents, database.file, record.id, position, path)
        try:
            async with asyncio.timeout(DECISIONS_S):
                entries = await self._databases.entries(name)
        except (ServiceUnavailableError, TimeoutError) as error:
            entries = await self._databases.entries(name, is_stale=True)
            _logger.warning("the backup of %r has the compare-exchange values that this node knew: %s", name, error)
        content = await asyncio.to_thread(add_entries, path, entries, content, position)
        facts = {
            **content.facts,
            "settings": record.settings,
            "replicationFactor": record.replication_factor,
            "isDynamic": record.is_dynamic,
        }
        if (table := self._table_of(name)) is not None:
            facts["table"] = table
        return BackupContent(content.position, facts, is_incremental=content.is_incremental, is_empty=content.is_empty)

    def _table_of(self, database: str) -> dict[str, Any] | None:
        """Return name and settings of the keyed table whose entries are in a document database; None without one."""
        for record in self._tables.records.values() if self._tables is not None else ():
            if record.settings.on_split == "available" and database_of(record.name) == database:
                return {"name": record.name, "settings": asdict(record.settings)}
        return None

    # -- restoring -----------------------------------------------------------------------------------------------------

    async def is_free(self, kind: Kind, name: str) -> bool:
        """Return whether something can be restored under a name, because nothing would be overwritten."""
        await self.check_joined()  # otherwise every name would look free
        if kind == "databases":
            return await self._databases.is_free(name)
        if kind == "cluster":
            self._registry(name)
            return True  # a restore keeps what was decided here
        return self._tables is not None and await is_free(self._tables, name)

    async def restore(self, kind: Kind, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> list[str]:
        """Restore a database, a table or the decisions on cubes, and return notes on what differs from the backup.

        Args:
            kind: its kind.
            name: its new name.
            files: the file of a full backup, and those of the incremental ones after it. They are changed.
            facts: the facts of the newest one.

        Raises:
            DatabaseExistsError: it exists and has content.
            DamagedBackupError: a file is not a backup.
        """
        try:
            if kind == "cluster":
                return await self._registry(name).restore(files[0])
            if kind == "databases":
                await self._restore_documents(name, files, facts)
            else:
                assert self._tables is not None
                await read_entries(self._tables, name, files, facts["settings"])
            return []
        except (sqlite3.DatabaseError, FrameworkError, ValueError) as error:
            if isinstance(error, ServiceUnavailableError):
                raise
            raise DamagedBackupError(f"{kind}/{name}", str(error)) from None
        except (KeyError, TypeError) as error:
            raise DamagedBackupError(f"{kind}/{name}", f"its description is not complete: {error}") from None

    async def _restore_documents(self, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> None:
        settings = self._databases.versions.settings_of(facts["settings"], is_stored=True)
        table = facts.get("table")
        if table is not None and self._tables is not None and name.startswith(database_of("")):
            # It comes first. After an interruption, the table is there without entries, and is restored again.
            restored, of_table = name.removeprefix(database_of("")), TableSettings(**table["settings"])
            with suppress(DatabaseExistsError):
                try:
                    await self._tables.create(restored, of_table)
                except DatabaseSettingsError:  # earlier versions took strategies that never work; the database keeps it
                    await self._tables.create(restored, replace(of_table, conflicts="manual"))
            if self._tables.record(restored).settings.on_split != "available":
                raise RestoreTargetError(restored, "its entries need a table with on-split: available")
        await self._databases.restore(
            name,
            lambda path, log: read_documents(files, path, log, settings),
            replication_factor=facts["replicationFactor"],
            settings=facts["settings"],
            is_dynamic=facts.get("isDynamic", table is not None),
        )
