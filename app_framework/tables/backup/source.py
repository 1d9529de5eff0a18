"""Keyed tables as a source of backups."""

from __future__ import annotations

import asyncio
import functools
import sqlite3
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, override

from app_framework._internal.files.damage import check_pages, find_damage
from app_framework._internal.log_names import SHARED_LOG, LogName, is_log
from app_framework.backup.errors import (
    DamagedSourceError,
    RestoreTargetError,
)
from app_framework.backup.source import BackupContent, BackupSource, compare_counts
from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.store.majority import check_majority
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.backup.source import DocumentBackups, open_scratch_databases
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import DatabaseSettingsError
from app_framework.errors import ServiceUnavailableError
from app_framework.storage.deletion import list_deleted_ids
from app_framework.storage.errors import DatabaseExistsError
from app_framework.tables.available_table import AvailableTables, database_of
from app_framework.tables.backup.content import is_free, merge_entries, read_entries, write_entries
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.record import TableSettings

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogStore

STALL_S = 3.0
"""The time that the backup of a table waits for its next entries while the cluster has no majority."""


class TableBackups(BackupSource):
    """Backs up the tables with ``on-split: consistent``. The entries of the others are in document databases."""

    kind = "tables"

    def __init__(self, databases: DocumentDatabases, tables: KeyedTables, log_store: LogStore | None = None) -> None:
        self._databases = databases
        self._log_store = log_store
        self._tables = tables

    @override
    async def list_names(self) -> Sequence[str]:
        return [
            record.name for record in await self._tables.list_with_logs() if record.settings.on_split == "consistent"
        ]

    @override
    async def write(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        await self.list_names()  # until the node has joined its cluster, every name would look unknown
        await self._tables.find(name := _permit(name))
        if loss := self._tables.owned.describe_loss(name):
            raise ServiceUnavailableError(loss)
        content = await self._write_entries(name, position, path)
        if damage := await asyncio.to_thread(find_damage, path, check_pages):
            raise DamagedSourceError(f"table {name!r}", damage)
        return replace(content, facts={**content.facts, "isLog": True}) if is_log(name) else content

    async def _write_entries(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        try:
            if self._databases.registry.is_in_cluster:
                await check_majority(self._databases.store)
        except NoQuorumError as refusal:  # no node takes over the partitions of another one now, so waiting is in vain
            try:
                return await write_entries(self._tables, name, position, path, stall_s=STALL_S)
            except TimeoutError:
                raise refusal from None
        return await write_entries(self._tables, name, position, path)

    @override
    async def can_restore(self, name: str) -> bool:
        await self.list_names()  # until the node has joined its cluster, every name would look free
        return await is_free(self._tables, _permit(name))

    @override
    async def restore(self, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str] | None:
        if is_log(name) != facts.get("isLog", False):  # under another name, its rows would escape the cube rules
            raise RestoreTargetError(name, "the log of a written table keeps its name, and no other table can get it")
        await read_entries(self._tables, _permit(name), files, facts["settings"])
        if is_log(name) and name != SHARED_LOG and not await is_free(self._tables, SHARED_LOG):
            return [f"{name} is from release 0.7, and counts only if {SHARED_LOG} lacks its table. See --replace."]
        return None

    @override
    async def replace_rows(self, name: str, files: Sequence[Path], table: str) -> Sequence[str]:
        if not is_log(name):
            return await super().replace_rows(name, files, table)
        if self._log_store is None or self._log_store.restore_rows is None:
            raise RestoreTargetError(name, "this application has no table with `copies: all` and no source")
        from app_framework.database.feeding.log_store import ALL_TABLES
        from app_framework.tables.backup.stored_log import StoredLog

        await asyncio.to_thread(merge_entries, files)
        return await self._log_store.restore_rows(StoredLog(name, files[0]), ALL_TABLES if table == "*" else table)

    @classmethod
    @override
    async def check(cls, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        databases = open_scratch_databases(files[0].parent)
        tables = _open_scratch_tables(files[0].parent, databases)
        try:
            await cls(databases, tables).restore(name, files, facts)
        finally:
            await tables.close()
            await databases.close()
        count = merge_entries(files)
        with closing(sqlite3.connect(files[0])) as connection:
            found = [row[0] for row in connection.execute("PRAGMA integrity_check(10)") if row[0] != "ok"]
        return found + (compare_counts(facts, {"entries": count}) if "entries" in facts else [])

    @override
    def estimate_size(self, name: str) -> int:
        return sum(sizes[name][1] for sizes in self._tables.sizes.values() if name in sizes)

    @override
    async def list_deleted_ids(self) -> set[str]:
        if not self._tables.is_open:
            return set()
        shared = self._databases.registry  # without a cluster, tables have a store of their own
        return await list_deleted_ids(
            shared.known_entries if shared.is_in_cluster else self._tables.registry.store.entries
        )

    @override
    def is_deleted(self, name: str) -> bool:
        return name not in self._tables.records


class DocumentBackupsWithTables(DocumentBackups):
    """Backs up document databases, and with those of tables with ``on-split: available`` also the table's settings."""

    def __init__(self, databases: DocumentDatabases, tables: KeyedTables) -> None:
        super().__init__(databases)
        self._tables = tables

    @override
    async def write(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        content = await super().write(name, position, path)
        for record in self._tables.records.values():
            if record.settings.on_split == "available" and database_of(record.name) == name:
                table = {"name": record.name, "settings": asdict(record.settings)}
                return replace(content, facts={**content.facts, "table": table})
        return content

    @override
    async def _prepare_restore(self, name: str, facts: Mapping[str, Any]) -> None:
        table = facts.get("table")
        if table is not None and name.startswith(database_of("")):
            # It comes first. After an interruption, the table is there without entries, and is restored again.
            restored = name.removeprefix(database_of(""))
            of_table = TableSettings(**table["settings"])
            with suppress(DatabaseExistsError):
                try:
                    await self._tables.create(restored, of_table)
                except DatabaseSettingsError:  # earlier versions took strategies that never work; the database keeps it
                    await self._tables.create(restored, replace(of_table, conflicts="manual"))
            if self._tables.record(restored).settings.on_split != "available":
                raise RestoreTargetError(restored, "its entries need a table with on-split: available")

    @classmethod
    @override
    async def _try_restore(
        cls, databases: DocumentDatabases, name: str, files: Sequence[Path], facts: Mapping[str, Any]
    ) -> None:
        tables = _open_scratch_tables(files[0].parent, databases)
        try:
            await cls(databases, tables).restore(name, files, facts)
        finally:
            await tables.close()


def _permit(name: str) -> str:
    return LogName(name) if is_log(name) else name


def _open_scratch_tables(folder: Path, databases: DocumentDatabases) -> KeyedTables:
    return KeyedTables(
        "check",
        folder / "tables",
        lambda: LocalConsensusStore(None),
        available=functools.partial(AvailableTables, databases=databases),
    )
