"""The log of written tables in a backup, which is read without restoring it."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, override

from app_framework.database.feeding.log_store import LogReader
from app_framework.tables.log_store import name_stored_log
from app_framework.tables.operations import EntryRow


@dataclass(frozen=True)
class StoredLog(LogReader):
    """One log in the file of a full backup."""

    name: str
    path: Path

    @override
    async def has_log(self, table: str, *, is_certain: bool = True) -> bool:
        return name_stored_log(table) == self.name

    @override
    async def read(self, table: str, keys: Sequence[str]) -> list[Any]:
        return await asyncio.to_thread(self._read_values, keys)

    @override
    async def list_keys(self, table: str, prefix: str, limit: int) -> list[str]:
        return await asyncio.to_thread(self._list_keys, prefix, limit)

    def _list_keys(self, prefix: str, limit: int) -> list[str]:
        query = "SELECT key FROM entries WHERE substr(key, 1, ?) = ? AND entry IS NOT NULL ORDER BY key LIMIT ?"
        with closing(sqlite3.connect(self.path)) as connection:
            return [key for (key,) in connection.execute(query, (len(prefix), prefix, limit))]

    def _read_values(self, keys: Sequence[str]) -> list[Any]:
        query = "SELECT entry FROM entries WHERE key = ? AND entry IS NOT NULL"
        with closing(sqlite3.connect(self.path)) as connection:
            rows = [connection.execute(query, (key,)).fetchone() for key in keys]
        return [row and EntryRow(row[0]).value for row in rows]
