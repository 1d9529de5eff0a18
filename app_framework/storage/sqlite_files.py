"""Creating and opening the SQLite files of replicas, for documents and for keyed tables."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from app_framework._internal.system.durability import set_synchronous
from app_framework.storage.free_space import SHRINKABLE


def connect(path: Path, *, is_durable: bool) -> sqlite3.Connection:
    """Open a connection for any thread. If it `is_durable`, its transactions wait for the disk."""
    connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False, cached_statements=64)
    try:
        set_synchronous(connection, "FULL" if is_durable else "OFF")
    except sqlite3.Error:  # the file is damaged
        connection.close()
        raise
    return connection


def create_file(path: Path, schema: str, meta: Mapping[str, str], *, is_durable: bool) -> None:
    """Create a file with some tables, and the rows of its table `meta`. It gets its name when it is complete."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(f"{path.name}.new")
    new.unlink(missing_ok=True)
    with closing(connect(new, is_durable=is_durable)) as connection:
        connection.execute(SHRINKABLE)
        connection.execute("PRAGMA journal_mode=WAL")
        connection.executescript(f"BEGIN;{schema}")
        connection.executemany("INSERT INTO meta VALUES(?, ?)", meta.items())
        connection.execute("COMMIT")
    new.replace(path)
