"""A table with a key, and its rows at a version."""

from __future__ import annotations

from app_framework.database import (
    Database,
    Table,
)
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.versions.history import DataView

KEYED = Table("keyed", columns={"id": "bigint", "x": "text"}, key=["id"])


def rows_at(database: Database, version: int | None, table: str, branch: str = "master") -> list[tuple[object, ...]]:
    """Return the rows of a table, sorted."""

    def job(cursor: Cursor) -> list[tuple[object, ...]]:
        def read(view: DataView) -> list[tuple[object, ...]]:
            return cursor.rows(f"SELECT * FROM {view.sources.get(table, table)} AS t ORDER BY ALL")

        return database.read(cursor, read, version, branch)

    return database.submit_job(job).result()
