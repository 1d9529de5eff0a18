"""Files of keyed tables become smaller after large deletions."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from app_framework.tables.file import TableFile
from app_framework.tables.partition import Row

pytestmark = pytest.mark.slow

ROWS = 4_000
TEXT = "x" * 5_000


def fill(path: Path) -> int:
    """Write many rows, and return the size of the file."""
    with closing(TableFile(path, is_durable=False)) as file, file.transaction():
        file.rows(0).put([Row(f"k{number}", number, TEXT) for number in range(1, ROWS)])
    return path.stat().st_size


def remove(path: Path) -> int:
    """Remove most rows, write others, and return the size of the file."""
    with closing(TableFile(path, is_durable=False)) as file:
        with file.transaction():
            file.rows(0).put([Row(f"k{number}", number + ROWS, None) for number in range(1, ROWS) if number % 50])
        for number in range(10):
            with file.transaction():
                file.rows(0).put([Row("k0", 3 * ROWS + number, "{}")])
                file.tidy()
        assert file.read(0, "k50") == Row("k50", 50, TEXT)
    return path.stat().st_size


def test_a_keyed_table_gives_space_back_after_large_deletions(tmp_path: Path) -> None:
    path = tmp_path / "entries.db"
    full = fill(path)
    assert remove(path) < full / 2


def test_a_file_of_an_earlier_version_gives_space_back_at_the_next_start(tmp_path: Path) -> None:
    path = tmp_path / "entries.db"
    full = fill(path)
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.executescript("PRAGMA journal_mode=DELETE; PRAGMA auto_vacuum=NONE; VACUUM; PRAGMA journal_mode=WAL")
    assert remove(path) > full * 0.9
    TableFile(path, is_durable=False).close()
    assert path.stat().st_size < full / 2
