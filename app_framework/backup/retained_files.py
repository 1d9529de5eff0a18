"""Backups made from the retained file of a database or keyed table, so that `af restore` can send it."""

from __future__ import annotations

import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from app_framework.backup.repository import BackupRepository
from app_framework.backup.source import BackupContent
from app_framework.backup.storage import open_storage


@contextmanager
def open_as_repository(path: Path, name: str) -> Iterator[BackupRepository]:
    """Return a temporary repository whose only backup has the data of a file. The file does not know its settings.

    Raises:
        sqlite3.DatabaseError: the file is damaged, or belongs to neither a database nor a table.
    """
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=ro", uri=True)) as source,
    ):
        is_table = source.execute("SELECT 1 FROM sqlite_master WHERE name='partitions'").fetchall()
        kind, copy = ("tables", _copy_entries) if is_table else ("databases", _copy_documents)
        repository = BackupRepository(open_storage(folder))
        with repository.writing(kind, name, incremental=False, now=datetime.now(UTC)) as new:
            with closing(sqlite3.connect(new.file)) as target:
                facts = copy(source, target)
            repository.finish(new, BackupContent({}, {**facts, "settings": {}}))
        yield repository


def _copy_entries(source: sqlite3.Connection, target: sqlite3.Connection) -> dict[str, Any]:
    """Copy the entries, without the tombstones of removed ones and the rows that remember requests."""
    rows = source.execute("SELECT key, value FROM rows WHERE value IS NOT NULL AND substr(key, 1, 1) <> char(1)")
    with target:
        target.execute("CREATE TABLE entries(key TEXT PRIMARY KEY, entry TEXT) WITHOUT ROWID")
        return {"entries": target.executemany("INSERT INTO entries VALUES(?, ?)", rows).rowcount}


def _copy_documents(source: sqlite3.Connection, target: sqlite3.Connection) -> dict[str, Any]:
    counts = dict(source.execute("SELECT name, documents FROM collections WHERE documents > 0"))
    source.backup(target)
    target.execute("PRAGMA journal_mode=DELETE")
    return {"documents": sum(counts.values()), "collections": counts, "replicationFactor": None}  # the default
