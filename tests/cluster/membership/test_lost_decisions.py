"""A consensus store that returns to an earlier state, as after a snapshot of its disk, gets lost metadata back."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

from app_framework.cluster.membership import lost_decisions
from app_framework.cluster.membership.lost_decisions import STARTS, bring_back, merged_registry, note_start
from app_framework.cluster.state.registry import KEY, UNTAGGED, Member, Registry
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.cluster.store.sqlite import LocalConsensusStore

REGISTRY = Registry.founded("Cluster", "1", Member("a", "1", "http://a", "", "voter")).led_by("a", "p1")


@asynccontextmanager
async def started(path: Path) -> AsyncIterator[LocalConsensusStore]:
    store = LocalConsensusStore(path)
    await note_start(store, store.last_revision)
    yield store
    await store.close()


def bring_file_back(path: Path, snapshot: Path) -> None:
    for each in path.parent.glob(f"{path.name}*"):
        each.unlink()
    snapshot.rename(path)


async def put(store: LocalConsensusStore, values: Mapping[str, str | None]) -> None:
    for key, value in values.items():
        entry = await store.get(key)
        if entry is None:
            await store.create(key, (value or "").encode())
        elif value is None:
            await store.delete(key, entry.revision)
        else:
            await store.update(key, value.encode(), entry.revision)


async def copy_of(store: LocalConsensusStore) -> Snapshot:
    deleted = {row.key: row.revision for row in store.rows() if row.value is None}
    return Snapshot(await store.entries(), store.last_revision, deleted)


async def texts(store: LocalConsensusStore) -> dict[str, str]:
    return {each.key: each.value.decode() for each in await store.entries() if each.key not in (KEY, STARTS)}


async def restored(
    folder: Path, before: Mapping[str, str], lost: Mapping[str, str | None], after: Mapping[str, str | None]
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the entries after some were lost and others were written, and the lost ones that others replace."""
    path, snapshot = folder / "store.db", folder / "snapshot.db"
    async with started(path) as store:
        await store.create(KEY, REGISTRY.as_bytes())
        await put(store, before)
    shutil.copy(path, snapshot)
    async with started(path) as store:
        await put(store, lost)
        known = await copy_of(store)
    bring_file_back(path, snapshot)
    async with started(path) as store:
        await put(store, after)
        returned = await bring_back(store, known)
        assert all(entry.revision > known.revision for entry in await store.entries() if entry.key in {*lost, *after})
        assert (await bring_back(store, await copy_of(store))).count == 0
        return await texts(store), {each.key: each.value.decode() for each in returned.others}


def test_lost_metadata_is_restored_and_new_entries_stay(tmp_path: Path) -> None:
    before = {"kept": "1", "changed": "1", "deleted": "1", "both": "1", "anew": "1"}
    lost = {"changed": "2", "deleted": None, "created": "2", "both": "2"}
    found, others = asyncio.run(restored(tmp_path, before, lost, {"both": "3", "anew": "3"}))
    assert found == {"kept": "1", "changed": "2", "created": "2", "both": "3", "anew": "3"}
    assert others == {"both": "2"}


def test_the_compare_exchange_values_of_a_database_are_of_one_side(tmp_path: Path) -> None:
    """Their numbers count the transactions of the database, so a mixture would leave some out."""
    log, values = "documents.transactions.{}", "documents.values.{}.07"
    before = {each.format(database): "1" for database in ("d1", "d2") for each in (log, values)}
    lost = dict.fromkeys(before, "2")
    found, others = asyncio.run(restored(tmp_path, before, lost, {log.format("d1"): "3"}))
    assert found == {log.format("d1"): "3", values.format("d1"): "1", log.format("d2"): "2", values.format("d2"): "2"}
    assert others == {log.format("d1"): "2", values.format("d1"): "2"}


def test_a_subscription_delivers_again_what_has_the_numbers_of_lost_documents(tmp_path: Path) -> None:
    key = "documents.subscriptions.d1.all"
    before, after = '{"query":{},"progress":"A:10"}', '{"query":{},"progress":"A:15"}'
    found, others = asyncio.run(restored(tmp_path, {key: before}, {}, {key: after}))
    assert (found, others) == ({key: before}, {})


def test_nothing_changes_after_a_usual_start(tmp_path: Path) -> None:
    async def main() -> None:
        async with started(tmp_path / "store.db") as store:
            await put(store, {"x": "1"})
            known = await copy_of(store)
        async with started(tmp_path / "store.db") as store:
            await put(store, {"x": None, "y": "1"})
            before = store.last_revision
            assert await bring_back(store, known) == await bring_back(store, Snapshot((), 99))
            assert (await texts(store), store.last_revision) == ({"y": "1"}, before)

    asyncio.run(main())


def test_members_that_came_later_belong_to_the_cluster_again(tmp_path: Path) -> None:
    async def main() -> None:
        path, snapshot = tmp_path / "store.db", tmp_path / "snapshot.db"
        async with started(path) as store:
            await store.create(KEY, REGISTRY.as_bytes())
        shutil.copy(path, snapshot)
        async with started(path) as store:
            later = replace(REGISTRY, term=7, members=(*REGISTRY.members, Member("b", "2", "http://b", "", "voter")))
            await put(store, {KEY: later.as_bytes().decode()})
            known = await copy_of(store)
        bring_file_back(path, snapshot)
        async with started(path) as store:
            await put(store, {KEY: REGISTRY.renewed().as_bytes().decode()})
            await bring_back(store, known)
            entry = await store.get(KEY)
            assert entry is not None
            registry = Registry.from_bytes(entry.value)
            assert [each.id for each in registry.members] == ["a", "b"]
            assert (registry.term, registry.lease.node) == (7, None), "a follower of term 7 would not follow term 1"

    asyncio.run(main())


def test_a_returning_member_keeps_its_tag_unless_another_has_taken_it() -> None:
    def add_members(**tags: str) -> Registry:
        members = (Member(name, name, f"http://{name}", "", "voter") for name in tags)
        return replace(REGISTRY, members=(*REGISTRY.members, *(replace(one, tag=tags[one.id]) for one in members)))

    merged = merged_registry(add_members(d="B"), add_members(b="B", c="C"))
    assert {member.id: member.tag for member in merged.members[1:]} == {"d": "B", "b": UNTAGGED, "c": "C"}


def test_a_lost_record_is_reported_only_if_people_had_decided_something_else(tmp_path: Path) -> None:
    lost = {"same": '{"settings":1,"owner":"a"}', "other": '{"settings":1,"owner":"a"}'}
    after = {"same": '{"settings":1,"owner":"b"}', "other": '{"settings":2,"owner":"a"}'}
    assert asyncio.run(restored(tmp_path, {}, lost, after)) == (after, {"other": lost["other"]})


def test_a_write_during_the_restore_stays(tmp_path: Path, monkeypatch) -> None:
    write_record = lost_decisions.write_record

    async def write_after_a_client(store, key, value, revision):
        if value == b"lost" and await store.get(key) is None:
            await put(store, {key: "acknowledged"})
        return await write_record(store, key, value, revision)

    monkeypatch.setattr(lost_decisions, "write_record", write_after_a_client)
    found, others = asyncio.run(restored(tmp_path, {}, {"name": "lost"}, {}))
    assert found == {"name": "acknowledged"}
    assert others == {"name": "lost"}
