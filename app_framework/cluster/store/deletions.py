"""Ids of the databases and keyed tables that users have deleted, as evidence for nodes that still have their files.

The record of a name cannot be that evidence, because the next database of this name replaces it.
"""

from __future__ import annotations

import json
from contextlib import suppress

from app_framework.cluster.errors import ConflictError
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.records import change_record, write_record

PREFIX = "deletions"
DELETIONS_RETAINED = 1_000
"""The number of remembered deletions. A node that has missed more keeps the files of the earlier ones."""
DELETED = b"deleted"
REVOKED = b"revoked"
"""The value for something that came back with earlier disks after its deletion, so that it may have later writes."""
_RECORDS = ("documents.databases.", "documents.tables.")


def deletion_key(id_: str) -> str:
    """Return the key of the deletion of a database or table."""
    return f"{PREFIX}.{id_}"


async def record_deletion(store: ConsensusStore, id_: str) -> None:
    """Record a deletion, unless it is recorded or revoked already, and forget the oldest ones."""
    with suppress(ConflictError):  # another node does the same
        await write_record(store, deletion_key(id_), DELETED)
        for entry in sorted(await store.entries(PREFIX), key=lambda entry: entry.revision)[:-DELETIONS_RETAINED]:
            await write_record(store, entry.key, None, entry.revision)


async def is_gone(store: ConsensusStore, key: str, id_: str) -> bool:
    """Return whether a user has deleted the database or table with this key and id, and it has not come back."""
    record, deletion = await store.read([key, deletion_key(id_)])
    return deletion is not None and find_live_id(record) != id_


async def revoke_deletion(store: ConsensusStore, id_: str) -> None:
    """Record that a deletion is no longer a reason to delete files."""
    await change_record(store, deletion_key(id_), lambda _: REVOKED)


async def clear_revocation(store: ConsensusStore, id_: str) -> None:
    """Let the next deletion count, which a user is about to make."""
    await change_record(store, deletion_key(id_), lambda entry: DELETED if entry and entry.value != REVOKED else None)


def find_live_id(entry: Entry | None) -> str:
    """Return the id in the record of a database or table; empty for a deleted one, and for any other entry."""
    if entry is None or not entry.key.startswith(_RECORDS):
        return ""
    record = json.loads(entry.value)
    return "" if record.get("is_deleted") else str(record.get("id", ""))
