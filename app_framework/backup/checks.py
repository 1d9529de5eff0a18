"""Checks that restore a backup on a node of their own in a temporary folder, and read all of it."""

from __future__ import annotations

import asyncio
import shutil
import sqlite3
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from app_framework.backup.cubes import CubeRegistry, facts_of
from app_framework.backup.documents import check_documents
from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import Backup
from app_framework.backup.tables import merge_entries
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.database.versions.database_copy import read_copy
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.settings import ConflictResolver
from app_framework.errors import FrameworkError, UserError
from app_framework.tables.keyed_tables import KeyedTables


def check_files(backup: Backup, files: Sequence[Path], folder: Path) -> list[str]:
    """Restore a backup on a new node, and return what is wrong with it.

    Args:
        backup: the backup.
        files: its files, beginning with that of the full backup. They are not changed.
        folder: a temporary folder, in which the node has its data.
    """
    copy = folder / f"copy{files[0].suffix}"
    shutil.copyfile(files[0], copy)
    try:
        if backup.kind == "nodes":
            return _differences(backup.facts, {"rows": read_copy(copy).rows})
        return asyncio.run(_restore(backup, [copy, *files[1:]], folder))
    except (sqlite3.DatabaseError, FrameworkError, UserError) as error:
        return [str(error)]


async def _restore(backup: Backup, files: Sequence[Path], folder: Path) -> list[str]:
    """Restore a backup like any node does, and compare the result with what was backed up."""
    functions = _functions_of(backup.facts) if backup.kind == "databases" else []
    databases = DocumentDatabases(
        "check", folder / "documents", lambda: LocalConsensusStore(None), resolvers=functions, is_durable=False
    )
    tables = KeyedTables("check", folder / "tables", lambda: LocalConsensusStore(None), databases=databases)
    cubes = CubeRegistry(LocalConsensusStore(None), "check", has_cubes=False)
    try:
        await NodeBackups(folder, databases, tables, cubes=lambda: cubes).restore(
            backup.kind, backup.name, files, backup.facts
        )
        if backup.kind == "cluster":
            return _differences(backup.facts, facts_of(await cubes.read()))
        path = databases[backup.name].file.path if backup.kind == "databases" else files[0]
    finally:
        await tables.close()
        await databases.close()
        await cubes.store.close()
    if backup.kind == "databases":
        return check_documents(path, backup.facts, has_functions=bool(functions))
    count = merge_entries(files)
    with closing(sqlite3.connect(path)) as connection:
        found = [row[0] for row in connection.execute("PRAGMA integrity_check(10)") if row[0] != "ok"]
    return found + (_differences(backup.facts, {"entries": count}) if "entries" in backup.facts else [])


def _functions_of(facts: Mapping[str, Any]) -> list[ConflictResolver]:
    """Return functions with the names of those that resolve conflicts. They leave them open, as the real ones may."""
    strategies = facts.get("settings", {}).get("conflicts", {}).values()
    names = {strategy["function"] for strategy in strategies if isinstance(strategy, dict) and "function" in strategy}
    return [ConflictResolver(name, lambda documents: None) for name in names]


def _differences(facts: Mapping[str, Any], found: Mapping[str, int]) -> list[str]:
    """Return the counts that are not those of the backup, in words."""
    return [
        f"it has {count:,} {name}, and the backup had {facts[name]:,}"
        for name, count in found.items()
        if count != facts[name]
    ]
