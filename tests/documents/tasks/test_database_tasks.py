"""Tasks that send documents to other systems: one node does each of them, and another one continues."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework.cluster.errors import NoQuorumError, UnknownOutcomeError
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.storage.database_file import Change, DatabaseFile
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.outgoing_http import OutgoingHttp
from app_framework.documents.tasks.record import TaskRecord, choose_node
from app_framework.documents.tasks.runner import DatabaseTasks
from app_framework.testing.virtual_time import LoopClock, until
from tests.documents.nodes import Nodes, virtually

HOOK = {"webhook": {"url": "http://billing/orders"}}


class Receiver(httpx.AsyncBaseTransport):
    """A webhook that records what each node has sent."""

    def __init__(self) -> None:
        self.received: list[tuple[str, str, str]] = []
        self.status = 200

    def of(self, node: str) -> httpx.AsyncBaseTransport:
        """Return the network of a node."""

        async def answer(request: httpx.Request) -> httpx.Response:
            for each in json.loads(await request.aread())["documents"]:
                metadata = each["@metadata"]
                self.received.append((node, metadata["@id"], metadata["@change-vector"]))
            return httpx.Response(self.status)

        return httpx.MockTransport(answer)

    def nodes(self, id_: str) -> list[str]:
        """Return the nodes that have sent a document."""
        return [node for node, each, _ in self.received if each == id_]


@asynccontextmanager
async def working(databases: DocumentDatabases, receiver: Receiver) -> AsyncIterator[DatabaseTasks]:
    """Do the tasks of a node."""
    tasks = DatabaseTasks(databases, OutgoingHttp(transport=receiver.of(databases.node)), LoopClock())
    work = asyncio.create_task(tasks.run())
    try:
        yield tasks
    finally:
        work.cancel()
        await asyncio.gather(work, return_exceptions=True)


def test_every_node_chooses_the_same_one_for_a_task() -> None:
    """A task stays where it is, and moves when its node is gone."""
    tasks = [TaskRecord(f"task-{number}", HOOK) for number in range(300)]
    chosen = [choose_node(task.name, task, ["a", "b", "c"], ())[0] for task in tasks]
    assert all(70 < chosen.count(node) < 130 for node in "abc")
    moved = [choose_node(task.name, task, ["c", "b", "a"], ["c"])[0] for task in tasks]
    assert {before for before, after in zip(chosen, moved, strict=True) if before != after} == {"c"}
    owned = TaskRecord("x", HOOK, owner="b")
    assert choose_node("x", owned, ["a", "b"], ()) == ("b", "")
    pinned = TaskRecord("x", {**HOOK, "node": "c"}, owner="b")
    assert choose_node("x", pinned, ["a", "b", "c"], ["c"]) == ("", "it may run on c only, which does not respond")


def test_a_task_begins_anew_when_it_sends_other_documents() -> None:
    """A filter for true selects others than one for 1, which Python takes for equal."""
    task = TaskRecord("x", {**HOOK, "where": {"Paid": 1}}, id="former")
    assert task.changed({**HOOK, "where": {"Paid": True}}, "new").id == "new"
    assert task.changed({**HOOK, "where": {"Paid": {"not": 1}}}, "new").id == "new"
    assert task.changed({**HOOK, "where": {"Paid": [1]}, "node": "a"}, "new").id == "former"


@pytest.mark.slow
@virtually
async def test_another_node_continues_a_task_after_the_last_accepted_documents(nodes: Nodes) -> None:
    receiver = Receiver()
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Shop", nodes=["a", "b"])
        await until(lambda: "Shop" in b)
        async with working(a, receiver) as tasks, working(b, receiver):
            await a["Shop"].write([change_of("orders/1", b"{}")], replicas=1)
            await tasks.put("Shop", "billing", HOOK)
            await until(lambda: len(receiver.received) == 1)
            (first,) = receiver.nodes("orders/1")
            other = {"a": "b", "b": "a"}[first]
            for databases in (a, b):
                databases._nodes.inactive = lambda: {first}
            await asyncio.sleep(5)
            await a["Shop"].write([change_of("orders/2", b"{}")], replicas=1)
            await until(lambda: receiver.nodes("orders/2") == [other])
            await tasks.put("Shop", "billing", {**HOOK, "node": first})
            await a["Shop"].write([change_of("orders/3", b"{}")], replicas=1)
            await asyncio.sleep(100)
            (waiting,) = await tasks.tasks_of("Shop")
            assert (waiting.state, waiting.lag, waiting.pinned_node) == ("waiting", 1, first)
            assert waiting.reason == f"it may run on {first} only, which does not respond"
            for databases in (a, b):
                databases._nodes.inactive = tuple
            await until(lambda: receiver.nodes("orders/3") == [first])
            assert len(receiver.received) == 3


@pytest.mark.slow
@virtually
async def test_a_task_pauses_while_the_cluster_cannot_decide(nodes: Nodes) -> None:
    """It sends nothing, says why, and continues where it was."""
    receiver = Receiver()
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        async with working(a, receiver) as tasks:
            await tasks.put("Shop", "billing", HOOK)
            await a["Shop"].write([change_of("orders/1", b"{}")])
            await until(lambda: len(receiver.received) == 1)
            await asyncio.sleep(60)
            with pytest.MonkeyPatch.context() as patch:

                async def refuse(*arguments: object, **options: object) -> None:
                    raise NoQuorumError

                for name in ("read", "update", "barrier"):
                    patch.setattr(type(nodes.store), name, refuse)
                await a["Shop"].write([change_of("orders/2", b"{}")])
                await asyncio.sleep(100)
                (paused,) = await tasks.tasks_of("Shop")
                assert (paused.state, paused.lag) == ("waiting", 1)
                assert paused.reason.startswith("it pauses until the cluster can decide")
                assert len(receiver.received) == 1
            await until(lambda: len(receiver.received) == 2)


@virtually
async def test_a_deleted_task_does_not_come_back_with_a_late_response(nodes: Nodes) -> None:
    """Another node deletes it after a change was written, and before the response to that has arrived."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Shop", nodes=["a", "b"])
        await until(lambda: "Shop" in b)
        async with working(a, Receiver()) as tasks, working(b, Receiver()) as others:
            pinned = {**HOOK, "node": "b"}
            await tasks.put("Shop", "billing", pinned)
            await until(lambda: [each.owner for each in tasks.records("Shop")] == ["b"])
            write = LocalConsensusStore.update
            with pytest.MonkeyPatch.context() as patch:

                async def answer_late(store: LocalConsensusStore, *arguments: Any, **options: Any) -> int:
                    revision = await write(store, *arguments, **options)
                    patch.undo()
                    await others.delete("Shop", "billing")
                    await until(lambda: not tasks.records("Shop"))
                    return revision

                patch.setattr(LocalConsensusStore, "update", answer_late)
                await tasks.put("Shop", "billing", {**pinned, "webhook": {"url": "http://billing/bills"}})
            assert tasks.records("Shop") == others.records("Shop") == []


@virtually
async def test_a_new_task_has_no_refused_documents_of_a_deleted_one(nodes: Nodes) -> None:
    """Not even if the response to the deletion was lost."""
    receiver = Receiver()
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        async with working(a, receiver) as tasks:
            receiver.status = 422
            await tasks.put("Shop", "billing", HOOK)
            await a["Shop"].write([change_of("orders/1", b"{}")])
            await until(lambda: tasks.refused("Shop", "billing") == 1)
            delete = LocalConsensusStore.delete
            with pytest.MonkeyPatch.context() as patch:

                async def lose_answer(store: LocalConsensusStore, key: str, *arguments: Any, **options: Any) -> int:
                    await delete(store, key, *arguments, **options)
                    raise UnknownOutcomeError(key)

                patch.setattr(LocalConsensusStore, "delete", lose_answer)
                with pytest.raises(UnknownOutcomeError):
                    await tasks.delete("Shop", "billing")
            receiver.status = 503
            await tasks.put("Shop", "billing", HOOK)
            assert (await tasks.undelivered("Shop", "billing")).documents == {}


@pytest.mark.slow
@virtually
async def test_deletions_stay_until_every_task_has_sent_them(nodes: Nodes) -> None:
    """Also when the receiver is away longer than tombstones stay otherwise."""
    receiver = Receiver()
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        async with working(a, receiver) as tasks:
            await tasks.put("Shop", "billing", HOOK)
            await a["Shop"].write([change_of("orders/1", b"{}")])
            await until(lambda: len(receiver.received) == 1)
            receiver.status = 503
            await a["Shop"].write([Change("orders/1", None)])
            await asyncio.sleep(1_500)
            assert a["Shop"].file.has_deletions
            receiver.status = 200
            before = len(receiver.received)
            await until(lambda: len(receiver.received) == before + 1)
            await until(lambda: not a["Shop"].file.has_deletions)


@virtually
async def test_a_task_goes_on_with_the_file_that_replaces_a_restored_one(nodes: Nodes) -> None:
    receiver = Receiver()
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        async with working(a, receiver) as tasks:
            await tasks.put("Shop", "billing", HOOK)
            await a["Shop"].write([change_of("orders/1", b"{}")])
            await until(lambda: len(receiver.received) == 1)
            before = a["Shop"]
            before.file.mark_as_older()
            before.restored()
            await until(lambda: "Shop" in a and a["Shop"] is not before)
            await a["Shop"].write([change_of("orders/2", b"{}")])
            await until(lambda: receiver.nodes("orders/2") == ["a"])


def test_a_new_follower_needs_no_forgotten_deletions(tmp_path: Path) -> None:
    """Such as a table that begins to follow a collection."""
    file = DatabaseFile.create(tmp_path / "a.db", log="A-x")
    with file.transaction():
        file.write([change_of("users/1", b"{}"), change_of("users/2", b"{}")], now_ms=1)
        file.write([Change("users/1", None)], now_ms=2)
    with file.transaction():
        assert file.purge([ChangeVector.parse("A:2-x")], before_ms=10) == 0
        assert file.purge([], before_ms=10) == 1
    with file.changes({}, EMPTY) as page:
        assert [item.key for item in page.items] == ["users/2"]
    file.close()
