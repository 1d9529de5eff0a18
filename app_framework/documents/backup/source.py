"""Document databases as a source of backups."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, override

from app_framework._internal.files.disk import measure_with_logs
from app_framework.backup.source import BackupContent, BackupSource
from app_framework.cluster.store.majority import check_majority
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents import defaults
from app_framework.documents.backup.content import add_entries, check_documents, read_documents, write_documents
from app_framework.documents.backup.moment import Moment, find_moment
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.settings import ConflictResolver
from app_framework.documents.tasks.record import PAUSED, PREFIX as TASKS, TaskRecord
from app_framework.documents.transactions.cluster_transactions import skip_lost_indexes
from app_framework.storage.deletion import list_deleted_ids

_logger = logging.getLogger("app_framework.backup.node")  # the name that `logging.level` knows


class DocumentBackups(BackupSource):
    """Backs up the databases of which this node has a replica."""

    kind = "databases"

    def __init__(self, databases: DocumentDatabases) -> None:
        self._databases = databases

    @override
    async def list_names(self) -> Sequence[str]:
        return [record.name for record in await self._databases.registry.list_records()]

    @override
    async def write(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        database = self._databases[name]
        record = database.record
        await database.confirm_with_others()
        moment, unreached = await find_moment(self._databases, database)

        def copy() -> BackupContent:
            with moment.closing:  # in this thread, which goes on when the request is cancelled
                written = write_documents(database.file, moment.snapshot, record.id, position, path)
            return add_entries(path, moment.entries, written, position)

        content = await asyncio.to_thread(copy)
        facts = {
            **content.facts,
            "settings": record.settings,
            "replicationFactor": record.replication_factor,
            "isDynamic": record.is_dynamic,
            "withTasks": True,
        }
        if warnings := _list_warnings(moment, unreached):
            facts["warnings"] = warnings
        for warning in warnings:
            _logger.warning("the backup of database %r %s", name, warning)
        return BackupContent(content.position, facts, is_incremental=content.is_incremental, is_empty=content.is_empty)

    @override
    async def can_restore(self, name: str) -> bool:
        await self.list_names()  # until the node has joined its cluster, every name would look free
        return await self._databases.is_free(name)

    @override
    async def restore(self, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        settings = self._databases.versions.settings_of(facts["settings"], is_stored=True)
        notes = [f"the backup of database {name!r} {warning}" for warning in facts.get("warnings", ())]
        if not facts.get("withTasks") and "table" not in facts:
            notes.append(f"this backup of {name!r} does not include tasks; if it had any, create them again")

        def make_file(path: Path, log: str) -> Mapping[str, bytes]:
            stored, tear = read_documents(files, path, log, settings, is_check=bool(facts.get("isCheck")))
            if tear:
                notes.append(
                    f"the backup of database {name!r} is not of one moment: {tear}. Check the data that cluster "
                    "transactions wrote at the time of the backup"
                )
            entries = dict(skip_lost_indexes(stored))
            for key in [entry_key for entry_key in entries if entry_key.startswith(f"{TASKS}/")]:
                task = TaskRecord.from_bytes(entries[key], 0)
                # In a running node, the table may have other rows, or follow the database beside this one.
                if not (task.fills_table and facts.get("isRecovery")):
                    entries[key] = replace(task, owner="", trouble=PAUSED).to_bytes()
                    notes.append(f"task {task.name!r} of database {name!r}: {PAUSED}")
            return entries

        await self._prepare_restore(name, facts)
        await self._databases.restore(
            name,
            make_file,
            replication_factor=_count_copies(facts),
            settings=facts["settings"],
            is_dynamic=facts.get("isDynamic", "table" in facts),
        )
        return notes

    @override
    async def expect_nodes(self, name: str, facts: Mapping[str, Any], notes: list[str]) -> list[str]:
        # The supervisor places the missing copies on the nodes that join.
        copies = _count_copies(facts)
        await self._databases.registry.change(name, lambda record: replace(record, replication_factor=copies))
        return notes

    async def _prepare_restore(self, name: str, facts: Mapping[str, Any]) -> None:
        """Create whatever has to exist before the database."""

    @classmethod
    @override
    async def check(cls, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        functions = _make_placeholder_resolvers(facts)
        databases = open_scratch_databases(files[0].parent, functions)
        try:
            await cls._try_restore(databases, name, files, {**facts, "isCheck": True})
            path = databases[name].file.path
        finally:
            await databases.close()
        return check_documents(path, facts, has_functions=bool(functions))

    @classmethod
    async def _try_restore(
        cls, databases: DocumentDatabases, name: str, files: Sequence[Path], facts: Mapping[str, Any]
    ) -> None:
        await cls(databases).restore(name, files, facts)

    @override
    def is_available(self, name: str) -> bool:
        return name in self._databases or name in self._databases.local.lost  # so that its backup is overdue

    @override
    def estimate_size(self, name: str) -> int:
        return measure_with_logs(self._databases[name].file.path)

    @override
    async def check_majority(self) -> None:
        if self._databases.registry.is_in_cluster:
            await check_majority(self._databases.store)

    @override
    async def list_deleted_ids(self) -> set[str]:
        if not self._databases.is_open:  # a node that never had a database has no store
            return set()
        return await list_deleted_ids(self._databases.registry.known_entries)

    @override
    def is_deleted(self, name: str) -> bool:
        record = self._databases.records.get(name)
        return record is None or record.is_deleted


def _count_copies(facts: Mapping[str, Any]) -> int:
    """Return the replication factor of a backup. One that was made from the file of a replica names none."""
    return int(facts["replicationFactor"] or defaults.REPLICATION_FACTOR)


def _list_warnings(moment: Moment, unreached: Sequence[str]) -> list[str]:
    """Return what a backup may lack, as sentences without their subject."""
    warnings = [f"may lack the last writes of node {node}, for which it could not wait" for node in unreached]
    if moment.is_stale:
        warnings.append("has the compare-exchange values that its node last knew, because no majority responded")
    if moment.is_behind:
        warnings.append("was made while the last cluster transactions were not visible on its node")
    return warnings


def open_scratch_databases(folder: Path, resolvers: Sequence[ConflictResolver] = ()) -> DocumentDatabases:
    """Return the databases of a node that exists only to check a backup."""
    return DocumentDatabases(
        "check", folder / "documents", lambda: LocalConsensusStore(None), resolvers=resolvers, is_durable=False
    )


def _make_placeholder_resolvers(facts: Mapping[str, Any]) -> list[ConflictResolver]:
    """Return functions with the names of those that resolve conflicts. They leave them open, as the real ones may."""
    strategies = facts.get("settings", {}).get("conflicts", {}).values()
    names = {strategy["function"] for strategy in strategies if isinstance(strategy, dict) and "function" in strategy}
    return [ConflictResolver(name, lambda documents: None) for name in names]
