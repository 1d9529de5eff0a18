"""What happens to databases when records, clusters and nodes change while somebody is away."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from app_framework.cluster.errors import UnknownOutcomeError
from app_framework.cluster.state.registry import KEY, Member, Registry
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.errors import DatabaseUnavailableError, UnclearRestoreError, UnknownDatabaseError
from app_framework.documents.placement.record import PREFIX, DatabaseRecord
from app_framework.documents.placement.supervisor import ReplicaProposal
from app_framework.documents.storage.database_file import DatabaseFile
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.subscriptions import Subscriptions
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions
from app_framework.documents.transactions.compare_exchange import CompareExchange
from app_framework.storage.errors import DatabaseChangeError, DatabaseExistsError
from app_framework.testing.virtual_time import run_virtually, until
from tests.documents.nodes import ADA, Nodes, body, virtually
from tests.running_folder import copy_running_folder


@virtually
async def test_a_change_vector_shows_the_tag_of_the_node_that_made_the_file(nodes: Nodes) -> None:
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Spade", nodes=["a", "b"])
        await until(lambda: "Spade" in b)
        await b["Spade"].write([ADA], replicas=1)
        assert str(a["Spade"].load("users/1").vector).startswith("B:1-")


@virtually
async def test_a_file_that_a_recovered_cluster_does_not_know_is_recorded_again(nodes: Nodes) -> None:
    """It was recovered from an older copy of its metadata."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        record = await a.create("Spade", nodes=["a", "b"])
        log = record.logs["b"]
        await until(lambda: "Spade" in b and a.record("Spade").is_made("b", log))
        forgotten = await a.registry.change("Spade", lambda newest: newest.change("b", exists=False))
        assert not forgotten.is_made("b", log)
        await until(lambda: a.record("Spade").is_made("b", log))


@virtually
async def test_a_database_from_before_the_cluster_is_in_the_cluster(nodes: Nodes) -> None:
    """Its record moves into the consensus store, and another node can get a copy."""
    async with nodes.alone("a") as a:
        await a.create("Spade")
        await a["Spade"].write([ADA])
        await ClusterTransactions(a).execute("Spade", [CompareExchange("k", 0, 1)])
        entries = await a.entries("Spade")
    async with nodes.alone("a", called="renamed") as a:
        await until(lambda: "Spade" in a)
        assert await a.entries("Spade") == entries
        assert body(a) == '{"Name":"Ada"}'
    async with nodes.node("b") as b, nodes.node("a", joins_after_s=5) as a:
        await until(lambda: "Spade" in b.records)
        await a["Spade"].write([change_of("users/2", "{}")])
        assert body(a) == '{"Name":"Ada"}'
        await a.add_node("Spade", "b")
        await until(lambda: "Spade" in b.local.all)


@virtually
async def test_a_name_that_the_cluster_has_already_is_refused_with_a_sentence(nodes: Nodes) -> None:
    """The documents stay, and are there again when the other database is gone."""
    async with nodes.alone("a") as a:
        await a.create("Spade")
        await a["Spade"].write([ADA])
    async with nodes.node("b") as b:
        await b.create("Spade", nodes=["b"])
        async with nodes.node("a") as a:
            await until(lambda: "Spade" in a.registry._known.conflicting)
            with pytest.raises(DatabaseUnavailableError, match="it is on b"):
                a["Spade"]
            await b.delete("Spade")
            await until(lambda: "Spade" in a)
            assert body(a) == '{"Name":"Ada"}'


@pytest.mark.slow
@virtually
async def test_a_database_that_was_deleted_and_created_again_does_not_return(nodes: Nodes) -> None:
    """A node that was down deletes the old files, and copies the new database."""
    async with nodes.node("a") as a:
        async with nodes.node("b") as b:
            await a.create("Spade", nodes=["a", "b"])
            await a["Spade"].write([ADA], replicas=1)
        await a.delete("Spade")
        await a.create("Spade", nodes=["a", "b"])
        async with nodes.node("b") as b:
            await until(lambda: "Spade" in b and b["Spade"].read("users/1") is None)
            folders = [each.name for each in (nodes.folder / "b").iterdir() if each.is_dir()]
            assert folders == [b.records["Spade"].folder]


@pytest.mark.slow
@virtually
async def test_the_record_of_a_deleted_database_goes_when_every_node_has_seen_it(nodes: Nodes) -> None:
    """With everything else that the consensus store has of it."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        async with nodes.node("c") as c:
            await a.create("Spade", nodes=["a", "b"])
            await until(lambda: "Spade" in b and "Spade" in c.records)
        await ClusterTransactions(a).execute("Spade", [CompareExchange("k", 0, 1)])
        await Subscriptions(a).create("Spade", "billing", {})
        await a.delete("Spade")
        await asyncio.sleep(60)
        assert await a.store.get("documents.databases.Spade"), "c has not seen it"
        async with nodes.node("c") as c:
            await until(lambda: not a.records and not b.records and not c.records)
            assert await a.store.entries("documents") == ()
            await a.create("Spade", nodes=["c"])
            await until(lambda: "Spade" in c)


@pytest.mark.slow
@virtually
async def test_many_changes_arrive_after_an_outage(nodes: Nodes) -> None:
    """They are more than one message holds, so they come as a stream."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Spade", nodes=["a", "b"])
        await until(lambda: "Spade" in b)
        nodes.network.split(["b"])
        await a["Spade"].write(
            [change_of(f"users/{n}", '{"Text": "%s"}' % ("x" * 200)) for n in range(5_000)], replicas=0
        )
        nodes.network.heal()
        await until(lambda: b["Spade"].file.counts() == {"Users": 5_000})


@virtually
async def test_the_last_living_copy_is_not_removed(nodes: Nodes) -> None:
    """The other node may have lost its disk."""
    async with nodes.node("a") as a, nodes.node("b"):
        await a.create("Spade", nodes=["a", "b"])
        await until(lambda: all(member.exists for member in a.record("Spade").members))
        a._nodes.inactive = lambda: {"b"}
        with pytest.raises(DatabaseChangeError, match="no other node with a complete copy of database 'Spade' answers"):
            await a.remove_node("Spade", "a")
        await a.remove_node("Spade", "b")
        assert [member.node for member in a.record("Spade").members] == ["a"]


@virtually
async def test_a_copy_is_only_removed_if_another_node_confirms_its_own(nodes: Nodes) -> None:
    """The cluster notices late that a node is gone."""
    async with nodes.node("a") as a:
        async with nodes.node("b"):
            await a.create("Spade", nodes=["a", "b"])
            await until(lambda: all(member.exists for member in a.record("Spade").members))
        with pytest.raises(DatabaseChangeError, match="answers now; wait for b"):
            await a.remove_node("Spade", "a")
        async with nodes.node("b") as b:
            await until(lambda: "Spade" in b)
            assert [*(await a.remove_node("Spade", "a")).logs] == ["b"]


@virtually
async def test_a_node_has_a_limited_number_of_databases(nodes: Nodes) -> None:
    """Each one needs memory and open files, so a further one is refused by name."""
    async with nodes.node("a") as a:
        a._nodes.databases_max = 2
        for name in ("One", "Two"):
            await a.create(name, nodes=["a"])
        with pytest.raises(DatabaseChangeError, match=r"'a' has 2 databases.*documents\.limits\.databases"):
            await a.create("Three", nodes=["a"])
        await a.create("Three", nodes=["b"])
        with pytest.raises(DatabaseChangeError, match="'a' has 2 databases"):
            await a.add_node("Three", "a")


@virtually
async def test_a_database_that_is_created_again_at_once_has_nothing_of_the_former_one(nodes: Nodes) -> None:
    async with nodes.node("a") as a:
        await a.create("Spade")
        await ClusterTransactions(a).execute("Spade", [CompareExchange("k", 0, 1)])
        await Subscriptions(a).create("Spade", "billing", {})
        await a.delete("Spade")
        await a.create("Spade")
        assert [each.key for each in await a.store.entries("documents")] == ["documents.databases.Spade"]


@virtually
async def test_a_deleted_database_leaves_no_file_on_a_node_that_was_down(nodes: Nodes) -> None:
    """Its record stays for that."""
    async with nodes.node("a") as a:
        async with nodes.node("b") as b:
            await a.create("Spade", nodes=["a", "b"])
            await until(lambda: "Spade" in b)
        await a.delete("Spade")
        async with nodes.node("b") as b:
            await until(lambda: not [each for each in (nodes.folder / "b").iterdir() if each.is_dir()])
            with pytest.raises(UnknownDatabaseError):
                b["Spade"]


@virtually
async def test_the_last_changes_of_a_removed_replica_reach_the_others(nodes: Nodes) -> None:
    """Also when its node was down while it was removed, and learns it only from the record."""
    async with nodes.node("a") as a:
        async with nodes.node("b") as b:
            await a.create("Spade", nodes=["a", "b"])
            await until(lambda: "Spade" in b)
            nodes.network.split(["b"])
            await b["Spade"].write([ADA], replicas=0)
        nodes.network.heal()
        await a.remove_node("Spade", "b")
        async with nodes.node("b") as b:
            await until(lambda: a["Spade"].read("users/1") is not None)
            await until(lambda: not (nodes.folder / "b" / a.records["Spade"].folder).exists())
            assert "Spade" not in b.local.all


@pytest.mark.slow
@pytest.mark.parametrize("is_whole", [False, True])
def test_an_older_copy_of_a_file_loses_and_hides_nothing(tmp_path: Path, is_whole: bool) -> None:
    """Its next changes would have numbers that the other node knows already.

    A copy of the file alone is noticed at the start, and one with the sentinel beside it by the other node.
    """

    async def restore(nodes: Nodes) -> None:
        async with nodes.node("b") as b:
            async with nodes.node("a") as a:
                await a.create("Spade", nodes=["a", "b"])
                await a["Spade"].write([change_of("users/1", "{}")])
                await until(lambda: "Spade" in b)
                path = a["Spade"].file.path
            former = {each.name: each.read_bytes() for each in path.parent.iterdir() if is_whole or each == path}
            async with nodes.node("a") as a:
                await until(lambda: "Spade" in a)
                for number in range(2, 6):
                    await a["Spade"].write([change_of(f"users/{number}", "{}")])
                await until(lambda: b["Spade"].read("users/5") is not None)
            for name, content in former.items():
                (path.parent / name).write_bytes(content)
            async with nodes.node("a") as a:
                await until(lambda: "Spade" in a)
                await a["Spade"].write([change_of("users/6", "{}")])
                for database in (a, b):
                    await until(
                        lambda found=database: (
                            "Spade" in found and all(found["Spade"].read(f"users/{number}") for number in range(1, 7))
                        )
                    )
                assert a["Spade"].file.log != path.stem
                assert [each.name for each in path.parent.glob("*.db")] == [a["Spade"].file.path.name]

    virtually(restore)(tmp_path)


@pytest.mark.slow
@virtually
async def test_a_replica_that_is_behind_does_not_speak_for_the_others(nodes: Nodes) -> None:
    """The disk of a node returns to a moment ago, and only one of the others knows the lost changes.

    The node has written new ones with the same numbers. It meets the replica first that knows neither.
    """
    folder, earlier, former = nodes.folder / "b", nodes.folder / "earlier", nodes.folder / "former"
    async with nodes.node("a") as a, nodes.node("c") as c:
        async with nodes.node("b") as b:
            await b.create("Spade", nodes=["b", "a", "c"])
            await until(lambda: "Spade" in a and "Spade" in b and "Spade" in c)
            await b["Spade"].write([ADA], replicas=2)
            copy_running_folder(folder, earlier)
            nodes.network.split(["c"])
            await b["Spade"].write([change_of(f"users/{number}", "{}") for number in (2, 3)], replicas=1)
        folder.rename(former)
        earlier.rename(folder)
        nodes.network.split(["b"])
        async with nodes.node("b") as b:
            await until(lambda: "Spade" in b)
            await b["Spade"].write([change_of(f"users/{number}", "{}") for number in (4, 5, 6)], replicas=0)
            nodes.network.split(["a"])
            await asyncio.sleep(0.5)
            nodes.network.heal()
            every = [f"users/{number}" for number in range(1, 7)]
            await until(lambda: all("Spade" in each and all(map(each["Spade"].read, every)) for each in (a, b, c)))


def test_a_file_that_was_copied_by_hand_serves_on_a_lone_node(tmp_path: Path) -> None:
    async def restore(nodes: Nodes) -> None:
        async with nodes.alone("a") as a:
            await a.create("Spade")
            await a["Spade"].write([change_of("users/1", "{}")])
            path = a["Spade"].file.path
        former = path.read_bytes()
        async with nodes.alone("a") as a:
            await until(lambda: "Spade" in a)
            await a["Spade"].write([change_of("users/2", "{}")])
        path.write_bytes(former)
        async with nodes.alone("a") as a:
            await until(lambda: "Spade" in a)
            await a["Spade"].write([change_of("users/3", "{}")])
            assert [a["Spade"].read(f"users/{number}") is not None for number in (1, 2, 3)] == [True, False, True]
            assert a["Spade"].file.log != path.stem

    virtually(restore)(tmp_path)


@virtually
async def test_a_former_leader_decides_nothing(nodes: Nodes) -> None:
    """Its decision names the term in which it led, and is recorded only while that is the present one."""
    async with nodes.node("a") as a:
        before = await a.create("Spade", nodes=["a"])
        registry = Registry.founded("Cluster", "c", Member("a", "u", "", "")).led_by("a", "p").led_by("b", "p")
        await nodes.store.create(KEY, registry.as_bytes())
        proposal = ReplicaProposal(
            before, replace(before, replication_factor=2), "a", "prefer", "moves", "it is a test"
        )
        assert not await a.registry.decide(proposal, term=1)
        assert await a.registry.decide(proposal, term=2)
        assert not await a.registry.decide(proposal, term=2), "the record has changed since"
        assert [(each.term, each.subject, each.reason) for each in a.registry.decisions()] == [
            (2, "Spade on a", "it is a test")
        ]


def test_an_older_copy_of_a_file_is_deleted_when_its_node_has_left(tmp_path: Path) -> None:
    """It hands over its changes first, under a new log id."""

    async def restore(nodes: Nodes) -> None:
        async with nodes.node("b") as b:
            async with nodes.node("a") as a:
                await a.create("Spade", nodes=["a", "b"])
                await a["Spade"].write([change_of("users/1", "{}")])
                await until(lambda: "Spade" in b)
                path = a["Spade"].file.path
            former = {each.name: each.read_bytes() for each in path.parent.iterdir()}
            async with nodes.node("a") as a:
                await until(lambda: "Spade" in a)
                await a["Spade"].write([change_of("users/2", "{}")])
                await until(lambda: b["Spade"].read("users/2") is not None)
            for name, content in former.items():
                (path.parent / name).write_bytes(content)
            await b.remove_node("Spade", "a")
            async with nodes.node("a"):
                await until(lambda: not path.parent.exists())

    virtually(restore)(tmp_path)


def restored(path: Path, log: str) -> dict[str, bytes]:
    """Make the file of a restored database."""
    file = DatabaseFile.create(path, log=log, is_durable=False)
    with file.transaction():
        file.write([ADA], now_ms=1)
    file.close()
    return {"documents.values/names": b"{}"}


@pytest.mark.slow
@pytest.mark.parametrize("is_written", [True, False])
def test_a_restore_without_a_clear_outcome_leaves_a_whole_database_or_none(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_written: bool
) -> None:
    """The response to its last metadata change is lost, and the change may have been made or not."""
    create = LocalConsensusStore.create

    async def lose_answer(store: LocalConsensusStore, key: str, *arguments: Any, **options: Any) -> int:
        if not key.startswith(PREFIX):
            return await create(store, key, *arguments, **options)
        if is_written:
            await create(store, key, *arguments, **options)
        raise UnknownOutcomeError(key)

    @virtually
    async def main(nodes: Nodes) -> None:
        async with nodes.node("a") as a:
            with monkeypatch.context() as patch:
                patch.setattr(LocalConsensusStore, "create", lose_answer)
                with pytest.raises(UnclearRestoreError, match="it is complete"):
                    await a.restore("Spade", restored)
            await asyncio.sleep(600)
            assert ("Spade" in a) == is_written
            folders = [each.name for each in (tmp_path / "a").iterdir() if each.is_dir()]
            assert len(folders) == len(await nodes.store.entries("documents.values")) == is_written
            if not is_written:
                await a.restore("Spade", restored)
            assert body(a) == '{"Name":"Ada"}'

    main(tmp_path)


def test_a_restore_does_not_replace_what_was_written_meanwhile(tmp_path: Path) -> None:
    async def main() -> None:
        nodes = Nodes(tmp_path)
        async with nodes.node("a") as a:
            await a.create("Spade")
            loop = asyncio.get_running_loop()

            def slow(path: Path, log: str) -> dict[str, bytes]:
                write = a["Spade"].write([change_of("users/2", '{"Name":"Grace"}')], replicas=0)
                asyncio.run_coroutine_threadsafe(write, loop).result()
                return restored(path, log)

            with pytest.raises(DatabaseExistsError):
                await a.restore("Spade", slow)
            assert body(a, "users/2") == '{"Name":"Grace"}'
            await until(lambda: len([each for each in (nodes.folder / "a").iterdir() if each.is_dir()]) == 1)

    run_virtually(main)  # the write waits for a thread


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_restore_is_refused_only_if_another_database_takes_the_name(tmp_path, monkeypatch, is_replaced):
    """The record of a new database changes whenever one of its replicas reports for the first time."""
    update = LocalConsensusStore.update
    ids = []

    async def change_record_first(store, key, value, revision, **options):
        if key.startswith(PREFIX) and not ids:
            record = DatabaseRecord.from_bytes((await store.get(key)).value, revision)
            ids.append("0" * 16 if is_replaced else record.id)
            await update(store, key, replace(record, id=ids[0]).to_bytes(), revision)
        return await update(store, key, value, revision, **options)

    @virtually
    async def main(nodes):
        async with nodes.node("a") as a:
            await a.create("Spade", replication_factor=1, nodes=["a"])
            await until(lambda: a.record("Spade").is_founded)
            monkeypatch.setattr(LocalConsensusStore, "update", change_record_first)
            if is_replaced:
                with pytest.raises(DatabaseExistsError):
                    await a.restore("Spade", restored)
            else:
                await a.restore("Spade", restored)
                assert body(a) == '{"Name":"Ada"}'
            stored = await nodes.store.get(f"{PREFIX}.Spade")
            assert (DatabaseRecord.from_bytes(stored.value, 0).id == ids[0]) == is_replaced

    main(tmp_path)


def test_a_restore_does_not_replace_a_database_that_its_node_has_not_heard_of(tmp_path, monkeypatch):
    @virtually
    async def main(nodes):
        async with nodes.node("a") as a, nodes.node("b") as b:
            with monkeypatch.context() as patch:
                missed = []
                patch.setattr(b.registry, "receive", missed.append)
                created = await a.create("Spade", replication_factor=1, nodes=["a"])
                await a["Spade"].write([change_of("users/2", '{"Name":"Grace"}')])
                await until(lambda: a.record("Spade").is_founded and a.record("Spade") in missed)
            with pytest.raises(DatabaseExistsError):
                await b.restore("Spade", restored)
            assert (a.record("Spade").id, body(a, "users/2")) == (created.id, '{"Name":"Grace"}')

    main(tmp_path)


@virtually
async def test_nothing_is_left_of_a_restore_whose_node_was_killed(nodes: Nodes) -> None:
    def killed(path: Path, log: str) -> dict[str, bytes]:
        entries = restored(path, log)
        copy_running_folder(nodes.folder / "a", nodes.folder / "b")  # the disk as the kill leaves it
        return entries

    async with nodes.node("a") as a:
        await a.restore("Spade", killed)
    nodes.store = LocalConsensusStore(None)
    async with nodes.node("b") as b:
        assert "Spade" not in b.records
        assert not [each for each in (nodes.folder / "b").iterdir() if each.is_dir()]
