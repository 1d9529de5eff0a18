"""Deletion of databases and keyed tables in the consensus store, so that nodes which were away learn of it.

The record stays, marked as deleted, until every node has seen it. A new record of the same name replaces it. Before
the record goes, its id is added to the recorded deletions, which `UnusedFiles` needs to delete a file.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from app_framework.cluster.errors import ConflictError
from app_framework.cluster.store.deletions import DELETED, PREFIX, record_deletion
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.records import write_record
from app_framework.storage.records import StoredRecord


async def write_new[Record: StoredRecord](
    store: ConsensusStore, record: Record, former: Record | None, prefixes: Sequence[str]
) -> Record:
    """Write the record of something new, and return it with its revision.

    Args:
        store: the consensus store.
        record: the record.
        former: the record that it replaces, such as that of a deleted one with its name; None if there is none.
        prefixes: the prefixes of further entries in the store. Those of a deleted `former` with another id are removed.

    Raises:
        ConflictError: another node was quicker.
    """
    while True:
        if former is not None and former.is_deleted and former.id != record.id:
            await record_deletion(store, former.id)
            await delete_entries(store, former.id, prefixes)  # nobody would find them when its record is gone
        try:
            revision = await write_record(store, record.key, record.to_bytes(), former.revision if former else 0)
            return replace(record, revision=revision)
        except ConflictError:
            (entry,) = await store.read([record.key])
            former = type(record).from_bytes(entry.value, entry.revision) if entry is not None else None
            if former is not None and not former.is_deleted:
                raise
            # Otherwise, a node has only confirmed the deletion.


async def confirm_deletion[Record: StoredRecord](
    store: ConsensusStore, record: Record, node: str, nodes: Iterable[str], prefixes: Sequence[str]
) -> Record:
    """Record that a node has seen a deletion. The last node removes the record, and everything that belongs to it.

    Args:
        store: the consensus store.
        record: the record, which is marked as deleted.
        node: the node.
        nodes: the nodes of the cluster.
        prefixes: the prefixes of further entries in the store. The id of the record follows.

    Returns:
        The changed record. It is removed if no node is `unaware`.

    Raises:
        ConflictError: another node has changed the record.
    """
    await record_deletion(store, record.id)
    await delete_entries(store, record.id, prefixes)
    changed = replace(
        record, unaware=tuple(unaware_node for unaware_node in record.unaware or nodes if unaware_node != node)
    )
    content = changed.to_bytes() if changed.unaware else None
    return replace(changed, revision=await write_record(store, record.key, content, record.revision))


async def list_deleted_ids(read: Callable[[str], Awaitable[Sequence[Entry]]]) -> set[str]:
    """Return the ids of the deleted databases and tables, given a function that lists the entries below a prefix."""
    records = [json.loads(entry.value) for kind in ("databases", "tables") for entry in await read(f"documents.{kind}")]
    recorded = {entry.key.removeprefix(f"{PREFIX}.") for entry in await read(PREFIX) if entry.value == DELETED}
    return recorded | {record["id"] for record in records if record.get("is_deleted")}


async def delete_entries(store: ConsensusStore, id_: str, prefixes: Sequence[str]) -> None:
    """Delete what the consensus store has of a database or table beside its record.

    Args:
        store: the consensus store.
        id_: the id of the record.
        prefixes: the prefixes of the keys. The id follows.
    """
    for prefix in prefixes:
        for entry in await store.entries(f"{prefix}.{id_}"):
            with suppress(ConflictError):  # another node does the same
                await write_record(store, entry.key, None, entry.revision)
