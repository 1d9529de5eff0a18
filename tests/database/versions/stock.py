"""A database with a stock and a log, for tests of branches."""

from __future__ import annotations

from pathlib import Path

from app_framework.database import (
    Database,
    DatabaseLimits,
    Table,
)
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.versions.history import DataView

STOCK = Table("stock", columns={"item": "text", "n": "int"}, key="item")
LOG = Table("log", columns={"n": "int"})
Rows = list[tuple[object, ...]]


def opened(path: str | Path = ":memory:", *, keep: int = 10, branches: int = 16) -> Database:
    limits = DatabaseLimits(versions_kept=keep, branches_max=branches)
    return Database.open(path, tables=[STOCK, LOG], limits=limits)


def rows(database: Database, branch: str = "master", table: str = "stock", version: int | None = None) -> Rows:
    def job(cursor: Cursor) -> Rows:
        def read(view: DataView) -> Rows:
            return cursor.rows(f"SELECT * FROM {view.sources.get(table, table)} AS t ORDER BY ALL")

        return database.read(cursor, read, version, branch)

    return database.submit_job(job).result()
