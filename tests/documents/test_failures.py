"""Databases and tables go on by themselves after a failure that has passed."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import httpx
import pytest

from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.autoconfigure import DocumentService
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.replication import local_replicas
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks import outgoing_http
from app_framework.documents.tasks.runner import DatabaseTasks
from app_framework.tables import owned_tables
from app_framework.tables.file import TableFile
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.testing.virtual_time import run_virtually, until
from tests.documents.nodes import ADA, Nodes, body, virtually
from tests.tables.hive import do, hive, value

pytestmark = pytest.mark.slow


def test_the_first_requests_share_one_store(tmp_path: Path) -> None:
    """A node without a cluster creates its files with the first table or database."""

    async def main() -> None:
        stores: list[LocalConsensusStore] = []

        def make_store() -> LocalConsensusStore:
            stores.append(LocalConsensusStore(None))
            return stores[-1]

        tables = KeyedTables("a", tmp_path / "tables", make_store)
        await asyncio.gather(*(do(tables, "put", key, value=1) for key in "abc"))
        await tables.close()
        assert len(stores) == 1
        databases = DocumentDatabases("a", tmp_path / "documents", make_store)
        await asyncio.gather(*(databases.create(name) for name in "abc"))
        assert sorted(databases) == ["a", "b", "c"]
        await databases.close()

    asyncio.run(main())


def test_a_table_that_could_not_be_created_leaves_no_file(tmp_path: Path) -> None:
    """Each request for the default table tries to create it."""

    async def main() -> None:
        def refuse() -> None:
            raise NoQuorumError

        tables = KeyedTables("a", tmp_path, lambda: LocalConsensusStore(None, gate=refuse))
        for _ in range(3):
            with pytest.raises(NoQuorumError):
                await do(tables, "put", "a", value=1)
        await tables.close()

    asyncio.run(main())
    assert list(tmp_path.glob("entries*")) == []


def test_a_table_is_opened_when_the_disk_has_space_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", partitions=2) as nodes:
            a = nodes.nodes["a"]
            failures = []

            def open_file(path: Path, *, is_durable: bool) -> TableFile:
                if "/b/" in str(path) and len(failures) < 3:
                    failures.append(path)
                    raise OSError(28, "No space left on device")
                return TableFile(path, is_durable=is_durable)

            monkeypatch.setattr(owned_tables, "TableFile", open_file)
            await do(a, "put", "x", value=1)
            await nodes.until(nodes.is_stable, 60)
            assert len(failures) == 3
            await nodes.until(lambda: nodes.nodes["b"].ends("entries"))

    run_virtually(main)


@virtually
async def test_a_database_that_cannot_be_tidied_does_not_stop_the_others(nodes: Nodes) -> None:
    """For example because it is closed at that moment."""
    tidied: list[str] = []
    real = DocumentDatabase.tidy

    async def tidy(database: DocumentDatabase) -> None:
        tidied.append(database.name)
        if database.name == "Broken":
            raise RuntimeError
        await real(database)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DocumentDatabase, "tidy", tidy)
        async with nodes.node("a") as a:
            await a.create("Broken", nodes=["a"])
            await a.create("Spade", nodes=["a"])
            await asyncio.sleep(local_replicas.TIDY_EVERY_S * 2.5)
    assert tidied == ["Broken", "Spade"] * 2


@virtually
async def test_a_database_gives_space_back_after_large_deletions(nodes: Nodes) -> None:
    ids = [f"users/{number}" for number in range(1_000)]
    async with nodes.node("a") as a:
        await a.create("Spade", nodes=["a"])
        path = a["Spade"].file.path
        await a["Spade"].write([change_of(each, json.dumps({"Name": "x" * 20_000})) for each in ids])
        await a["Spade"].write([Change(each, None) for each in ids])
        await a["Spade"].write([ADA])
        await a["Spade"].tidy()
        assert body(a) == '{"Name":"Ada"}'
    assert path.stat().st_size < 10_000_000  # of 20


@virtually
async def test_a_database_of_a_newer_version_does_not_hide_the_others(nodes: Nodes) -> None:
    await nodes.store.create("documents.databases.New", json.dumps({"name": "New", "format": 99}).encode())
    async with nodes.node("b") as b:
        async with nodes.node("a") as a:
            await a.create("Spade", nodes=["a", "b"])
            await until(lambda: "Spade" in b)
            await a["Spade"].write([ADA], replicas=1)
        assert body(b) == '{"Name":"Ada"}'


def test_a_node_starts_although_a_power_failure_has_emptied_its_lists(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", partitions=2, storage="disk") as nodes:
            await do(nodes.nodes["a"], "put", "x", value=1)
            await nodes.databases["a"].create("Spade")
            await nodes.until(nodes.is_stable)
            await asyncio.sleep(1)
            await nodes.stop("b")
            for name in ("tables.json", "documents/databases.json"):
                assert (tmp_path / "b" / name).exists()
                (tmp_path / "b" / name).write_text("")
            b = await nodes.start("b")
            assert await value(b, "x") == 1
            await nodes.until(lambda: "Spade" in nodes.databases["b"].records)

    run_virtually(main)


@virtually
async def test_background_work_begins_again(nodes: Nodes) -> None:
    runs: list[float] = []

    async def work() -> None:
        runs.append(asyncio.get_running_loop().time())
        if len(runs) < 3:
            raise RuntimeError

    async with nodes.node("a") as a:
        service = DocumentService(a, {}, [work])
        await service.start()
        await asyncio.sleep(60)
        await service.stop()
    assert len(runs) == 3


@virtually
async def test_tasks_are_followed_after_an_unexpected_failure(nodes: Nodes) -> None:
    seen: list[str] = []

    def fail_once(key: str) -> None:
        seen.append(key)
        if len(seen) == 1:
            raise RuntimeError

    async with nodes.node("a") as a:
        await a.create("Spade")
        tasks = DatabaseTasks(a, outgoing_http.OutgoingHttp())
        following = asyncio.create_task(tasks._follow("documents.tasks", fail_once))
        await nodes.store.create("documents.tasks.x.first", b"1")
        await asyncio.sleep(10)
        await nodes.store.create("documents.tasks.x.second", b"2")
        await asyncio.sleep(10)
        following.cancel()
    assert seen == ["documents.tasks.x.first", "documents.tasks.x.second"]


@virtually
async def test_a_large_attachment_may_need_longer_than_a_request(nodes: Nodes) -> None:
    """As long as its parts are accepted."""

    async def parts() -> AsyncIterator[bytes]:
        for _ in range(5):
            await asyncio.sleep(outgoing_http.TIMEOUT_S / 2)
            yield b"part"

    async def answer(request: httpx.Request) -> httpx.Response:
        return httpx.Response(200, content=await request.aread())

    http = outgoing_http.OutgoingHttp(transport=httpx.MockTransport(answer))
    assert (await http.send("PUT", "http://there", content=parts())).content == b"part" * 5
    await http.close()
