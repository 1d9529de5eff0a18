"""Formats that earlier releases have stored for documents and keyed tables, converted when they are opened."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from app_framework.storage.free_space import SHRINKABLE, count_unused_pages

COUNTED = "counted"
"""The field of a feed's position since 0.6. Earlier feeds have not recorded what they left out, so they copy again."""


def upgrade_document_position(position: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the position of a feed of documents. An outdated one belongs to no database, so all is copied again."""
    if COUNTED in position:
        return position
    return {"database": "", "cursors": {}, "seen": "", "conflicts": position["conflicts"]}


def upgrade_entry_position(position: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the position of a feed of entries. An outdated one belongs to no keyed table, so all is copied again."""
    if COUNTED in position:
        return position
    return {"table": "", "positions": [], "conflicts": [], "copying": position["copying"]}


def make_shrinkable(connection: sqlite3.Connection) -> None:
    """Write a file again if most of it is unused, and an earlier release made it so that it cannot shrink in steps."""
    if connection.execute("PRAGMA auto_vacuum").fetchone() == (0,) and count_unused_pages(connection, share=2):
        with suppress(sqlite3.Error):  # the disk is too full; the next start tries again
            connection.executescript(f"{SHRINKABLE}; VACUUM")


def add_expiring(connection: sqlite3.Connection, schema: str) -> None:
    """Add the list of entries that expire to the file of a keyed table that was made before there was one."""
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name='expiring'").fetchone():
        return
    connection.executescript(f"BEGIN;{schema}")
    connection.execute(
        "INSERT INTO expiring SELECT partition, key, sequence, json_extract(value, '$.expires') FROM rows "
        "WHERE value LIKE '%\"expires\":%' AND json_extract(value, '$.expires') IS NOT NULL"
    )
    connection.execute("COMMIT")
