"""Space that deleted rows leave in a SQLite file. It goes back to the disk in small steps."""

from __future__ import annotations

import sqlite3

SHRINKABLE = "PRAGMA auto_vacuum=INCREMENTAL"
"""The setting of a new file, before its first table."""
SHORT_LOG = f"PRAGMA journal_size_limit={16 << 20}"
"""The setting of an open file, by which SQLite shortens its log after a large transaction."""
PAGES_MIN = 1_000
"""The number of unused pages that stay for new rows, 4 MB."""
PAGES_AT_ONCE = 500
"""The number of pages that one transaction releases, so that writes wait only for milliseconds."""


def release_space(connection: sqlite3.Connection) -> bool:
    """Shorten a file of which a quarter is unused. Call it inside a transaction.

    Returns:
        Whether there is more to release.
    """
    before = count_unused_pages(connection, share=4)
    if not before or connection.execute("PRAGMA auto_vacuum").fetchone() == (0,):
        return False
    for _ in range(PAGES_AT_ONCE):
        connection.execute("PRAGMA incremental_vacuum(1)")  # Python ends the statement after the first page
    return 0 < count_unused_pages(connection, share=4) < before


def count_unused_pages(connection: sqlite3.Connection, *, share: int) -> int:
    """Return the number of unused pages if they are at least a part of the file, otherwise 0."""
    (unused,) = connection.execute("PRAGMA freelist_count").fetchone()
    (pages,) = connection.execute("PRAGMA page_count").fetchone()
    return int(unused) if unused > max(PAGES_MIN, pages // share) else 0
