"""The analytic database as a source of backups."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, override

from app_framework._internal.files.disk import measure_with_logs
from app_framework._internal.files.inventory import create_file_id
from app_framework.backup.source import BackupContent, BackupSource, compare_counts
from app_framework.database.database import Database
from app_framework.database.versions.database_copy import read_copy
from app_framework.errors import UserError

VERIFY_BYTES_MIN = 512 << 20
"""The least memory with which a new copy is read back. It may use a quarter of what the database has."""


class DatabaseBackups(BackupSource):
    """Backs up the analytic database of this node as a DuckDB file, with which a node can start."""

    kind = "nodes"
    is_per_node = True

    def __init__(self, database: Database) -> None:
        self._database = database
        self._memory_id = create_file_id() if database.path == ":memory:" else ""  # it is new after each start

    @override
    async def write(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        database = self._database
        branches = {name: branch.version for name, branch in sorted(database.branches.items())}
        file: dict[str, object] = {
            "id": self._database.file_id or self._memory_id,
            "isDerived": self._database.is_derived,
        }
        state = {**file, "version": database.version, "branches": branches}
        if position == state:
            return BackupContent(state, is_incremental=True, is_empty=True)
        copy = await database.copy_to(path).wait()
        await asyncio.to_thread(
            read_copy, path, memory_limit=max(VERIFY_BYTES_MIN, self._database.engine.memory_limit // 4)
        )
        file["isDerived"] = self._database.is_derived  # a commit may have come before the copy
        facts = {"rows": copy.rows, "tables": copy.tables}
        return BackupContent({**file, "version": copy.version, "branches": copy.branches}, facts)

    @override
    async def can_restore(self, name: str) -> bool:
        return False

    @override
    async def restore(self, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> None:
        raise UserError(f"a running node keeps its analytic database. Write: af restore --node {name} --into FILE")

    @classmethod
    @override
    async def check(cls, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        return compare_counts(facts, {"rows": read_copy(files[0]).rows})

    @override
    def estimate_size(self, name: str) -> int:
        return measure_with_logs(Path(self._database.path))
