"""Records of databases and tables that are created again while nodes still confirm a deletion."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from app_framework._internal.files.data_files import Evidence, delete_data
from app_framework.cluster.errors import ConflictError
from app_framework.cluster.store import deletions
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


@pytest.mark.parametrize("evidence", [None, Evidence("deleted", "77aa"), Evidence("deleted", "")])
def test_a_file_stays_without_evidence_for_its_id(tmp_path: Path, evidence: Evidence | None) -> None:
    (file := tmp_path / "prices-3f2a.db").touch()
    assert (delete_data(file, evidence), file.exists()) == (False, True)
    assert (delete_data(file, Evidence("deleted", "3f2a")), file.exists()) == (True, False)


def test_only_the_newest_deletions_are_remembered(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deletions, "DELETIONS_RETAINED", 2)

    async def main() -> None:
        store = LocalConsensusStore(None)
        for id_ in "cbaa":
            await deletions.record_deletion(store, id_)
        assert [await deletions.is_gone(store, "documents.tables.prices", id_) for id_ in "abc"] == [True, True, False]
        await store.close()

    asyncio.run(main())
