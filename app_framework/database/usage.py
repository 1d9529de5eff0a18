"""The size of a database: its rows, its memory and its files."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote

if TYPE_CHECKING:
    from collections.abc import Iterable

    from app_framework.database.database import Database


class DatabaseUsage:
    """Measures a database outside of the queue of queries, which is full when the numbers matter most.

    Attributes:
        rows: the rows of each table in the newest version of master.
        sizes: the bytes of ``memory.used``, ``memory.max``, ``file.size`` and ``log.size``.
    """

    def __init__(self, database: Database, tables: Iterable[str]) -> None:
        self.rows: dict[str, int] = {}
        self.sizes: dict[str, int] = {}
        self._database = database
        self._counted_at = dict.fromkeys(tables, -1)

    def measure(self) -> None:
        """Renew the numbers. This blocks the calling thread, but counts only the tables that have changed."""
        database = self._database
        if database.path != ":memory:":
            self.sizes |= {"file.size": _read_size(database.path), "log.size": _read_size(f"{database.path}.wal")}
        self.sizes["memory.max"] = database.engine.memory_limit
        self.sizes["memory.used"] = self._count("SELECT sum(memory_usage_bytes) FROM duckdb_memory()")
        for table, counted_at in self._counted_at.items():
            if database.changes(table).last > counted_at:
                version = database.version
                self.rows[table] = self._count(f"SELECT count(*) FROM {quote(table)}")  # noqa: S608 - quoted
                self._counted_at[table] = version

    def _count(self, sql: str) -> int:
        return self._database.look_up(lambda cursor: cursor.count(sql))


def _read_size(path: str) -> int:
    with suppress(FileNotFoundError):
        return Path(path).stat().st_size
    return 0
