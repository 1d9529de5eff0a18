"""Metadata of a node without a cluster, such as its tasks and subscriptions, for the cluster that it enters later.

It is copied before the cluster has the database, so every node finds it there, too. The local file remembers what was
copied. If the node is alone again and then enters another cluster, only later changes are copied.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from app_framework.cluster.decision_store import DECISIONS
from app_framework.cluster.errors import EntryExistsError
from app_framework.cluster.store.interface import ConsensusStore
from app_framework.cluster.store.sqlite import LocalConsensusStore

COPIED = "documents.copied"
"""The prefix of the markers. The id of the database follows. Their revision is that of the last copied entry."""


async def copy_metadata(folder: Path, prefixes: Iterable[str], id_: str, store: ConsensusStore) -> int:
    """Copy the metadata of a database into the store of a cluster, and return the number of entries.

    Args:
        folder: the folder of the databases.
        prefixes: the prefixes of their keys.
        id_: the id of the database.
        store: the store of the cluster. Entries that it has already stay, because this may be a second attempt.
    """
    count = 0
    async with _opened(folder) as local:
        if local is not None:
            mark = await local.get(f"{COPIED}.{id_}")
            for entry in [local_entry for prefix in prefixes for local_entry in await local.entries(f"{prefix}.{id_}")]:
                if mark is None or entry.revision > mark.revision:
                    count += 1
                    with suppress(EntryExistsError):
                        await store.create(entry.key, entry.value)
    return count


async def mark_copied(folder: Path, id_: str) -> None:
    """Remember that the present metadata of a database was copied."""
    async with _opened(folder) as local:
        if local is not None:
            mark = await local.get(f"{COPIED}.{id_}")
            if mark is None:
                await local.create(f"{COPIED}.{id_}", b"")
            else:
                await local.update(mark.key, b"", mark.revision)


@asynccontextmanager
async def _opened(folder: Path) -> AsyncIterator[LocalConsensusStore | None]:
    """Open the file; None if the node never had one."""
    if not (folder / DECISIONS).exists():
        yield None
        return
    store = LocalConsensusStore(folder / DECISIONS)
    try:
        yield store
    finally:
        await store.close()
