"""Records of databases and tables that are created again while nodes still confirm a deletion."""

from __future__ import annotations

import asyncio

import pytest

from app_framework.cluster.errors import ConflictError
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.placement.record import DatabaseRecord, DatabaseReplica
from app_framework.storage.deletion import confirm_deletion, write_new
from app_framework.tables.record import TableRecord, TableSettings

FOUNDED = {
    "database": lambda id_: DatabaseRecord("Spade", id_, (DatabaseReplica("a", "A1"),), replication_factor=1),
    "table": lambda id_: TableRecord.founded("prices", id_, ("a", "f1"), TableSettings(), ["a"]),
}


@pytest.mark.parametrize("confirming", ["b", "bc"], ids=["one-node", "all-nodes"])
@pytest.mark.parametrize("kind", FOUNDED)
def test_a_confirmation_at_the_same_moment_does_not_refuse_a_new_record(kind: str, confirming: str) -> None:
    async def main() -> None:
        store, founded = LocalConsensusStore(None), FOUNDED[kind]
        deleted = known = await write_new(store, founded("1").deleted(["b", "c"]), None, [])
        for node in confirming:
            known = await confirm_deletion(store, known, node, ["b", "c"], [])
        written = await write_new(store, founded("2"), deleted, [])
        entry = await store.get(written.key)
        assert entry is not None
        assert (entry.revision, written.id) == (written.revision, "2")
        with pytest.raises(ConflictError):
            await write_new(store, founded("3"), deleted, [])

    asyncio.run(main())
