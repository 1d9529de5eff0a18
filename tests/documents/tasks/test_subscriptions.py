"""Subscriptions deliver each new version once, to one worker at a time, from any node."""

from __future__ import annotations

import asyncio
import json
import random
from pathlib import Path

import pytest

from app_framework.cluster.errors import NoQuorumError
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import (
    DocumentQueryError,
    SubscriptionBatchError,
    SubscriptionChangeError,
    SubscriptionExistsError,
    SubscriptionWorkerError,
    UnknownSubscriptionError,
)
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.subscription import SPANS_MAX, ReadDocuments
from app_framework.documents.tasks.subscription_reader import read_batch
from app_framework.documents.tasks.subscriptions import DeliveredBatch, Subscriptions
from app_framework.testing.virtual_time import until
from tests.documents.nodes import Nodes, virtually
from tests.documents.replicas import Replicas
from tests.examples import sample

pytestmark = pytest.mark.slow

ORDERS = DocumentQuery.parse({"collection": "Orders"})


def ids_in(batch: DeliveredBatch) -> list[str]:
    return [json.loads(text)["@metadata"]["@id"] for text in batch.documents]


def order(number: int, total: int = 0) -> Change:
    return change_of(f"orders/{number}", json.dumps({"Total": total}))


@pytest.mark.parametrize("seed", sample(12, range(40)))
def test_no_version_is_lost_or_acknowledged_twice_while_the_worker_moves(seed: int, tmp_path: Path) -> None:
    """Three replicas with different changes, of which any serves the next request."""
    choose = random.Random(seed)
    nodes = Replicas(tmp_path, "ABC")
    replicas = nodes.databases
    progress, processed = ReadDocuments.begin(), dict[str, list[str]]()

    def deliver(replica: DocumentDatabase, *, is_acknowledged: bool) -> bool:
        nonlocal progress
        size = choose.choice([1, 2, 5, 50])
        batch = read_batch(replica.file, ORDERS, progress, size=size, chars_max=10**6, time_s=10)
        if is_acknowledged:
            progress = ReadDocuments.of(json.loads(json.dumps(batch.progress.as_json())))
            for text in batch.documents:
                metadata = json.loads(text)["@metadata"]
                processed.setdefault(metadata["@id"], []).append(metadata["@change-vector"])
        return batch.is_last

    for number in range(choose.choice([30, 300])):
        replica, other = choose.sample(replicas, 2)
        kind = choose.choice(["write"] * 4 + ["pull"] * 2 + ["deliver"] * 2)
        if kind == "write":
            # Each node has its own documents, because a conflict would hide them.
            key = f"{choose.choice(['orders', 'orders', 'users'])}/{choose.randrange(40)}-{replica.node}"
            body = None if choose.random() < 0.1 else json.dumps({"Number": number})
            with replica.file.transaction():
                replica.file.write([change_of(key, body) if body else Change(key, None)], now_ms=number)
        elif kind == "pull":
            nodes.pull(replica, other)
        else:
            deliver(replica, is_acknowledged=choose.random() < 0.8)
    for _ in range(2):
        for replica in replicas:
            for other in replicas:
                if other is not replica:
                    nodes.pull(replica, other)
    while not deliver(replicas[0], is_acknowledged=True):
        pass
    assert deliver(replicas[1], is_acknowledged=False)
    for id_, vectors in processed.items():
        assert len(set(vectors)) == len(vectors), id_
    for key, vector in replicas[2].file.writer.execute(
        "SELECT key, vector FROM documents WHERE collection='Orders' AND body IS NOT NULL"
    ):
        assert processed[key][-1] == vector, key
    assert len(progress.spans) == 1
    nodes.close()


def test_a_progress_has_a_bounded_size() -> None:
    """Joined ranges know less than before, so that nothing is lost."""
    progress = ReadDocuments.begin()
    for number in range(1_000, 0, -1):
        progress = progress.after(f"{number:04}", ChangeVector({f"A-{number % 7}": number}))
    assert len(progress.spans) <= SPANS_MAX
    assert not progress.covers("9999", ChangeVector({"A-1": 1}))


@virtually
async def test_a_worker_gets_each_document_once_and_again_when_it_changes(nodes: Nodes) -> None:
    """Only documents of the query, and the newest version of each."""
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        subscriptions = Subscriptions(a)
        await a["Shop"].write([order(1, 5), order(2, 50), order(3, 70), change_of("users/1", b'{"Total": 99}')])
        await subscriptions.create("Shop", "large", {"collection": "Orders", "where": {"Total": {"from": 10}}})
        first = await subscriptions.next_batch("Shop", "large", "w", size=1)
        assert ids_in(first) == ["orders/2"]
        assert ids_in(await subscriptions.next_batch("Shop", "large", "w", size=1)) == ["orders/2"]
        second = await subscriptions.next_batch("Shop", "large", "w", acknowledge=first.token)
        assert ids_in(second) == ["orders/3"]
        nothing = await subscriptions.next_batch("Shop", "large", "w", acknowledge=second.token)
        assert not nothing.documents
        await a["Shop"].write([order(1, 10)])
        third = await subscriptions.next_batch("Shop", "large", "w")
        assert ids_in(third) == ["orders/1"]
        record = await subscriptions.keep("Shop", "large", "w", acknowledge=third.token)
        assert (record.batches, record.documents) == (3, 3)
        assert await subscriptions.keep("Shop", "large", "w", acknowledge=third.token) == record


@virtually
async def test_a_subscription_for_new_documents_gets_one_that_is_being_written(nodes: Nodes) -> None:
    """It is new for a reader who could not see it yet."""
    async with nodes.node("a") as a:
        await a.create("Shop")
        subscriptions = Subscriptions(a)
        with a["Shop"].file.transaction():
            a["Shop"].file.write([order(1)], now_ms=0)
            await subscriptions.create("Shop", "billing", {}, is_for_new=True)
        assert ids_in(await subscriptions.next_batch("Shop", "billing", "w1")) == ["orders/1"]


@virtually
async def test_a_request_waits_for_the_next_document(nodes: Nodes) -> None:
    """Also for one that another node writes."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Shop", nodes=["a", "b"])
        await until(lambda: "Shop" in b)
        subscriptions = Subscriptions(b)
        await a["Shop"].write([order(1)], replicas=1)
        await subscriptions.create("Shop", "new", {"collection": "Orders"}, is_for_new=True)
        waiting = asyncio.create_task(subscriptions.next_batch("Shop", "new", "w", wait_s=60))
        await asyncio.sleep(20)
        assert not waiting.done()
        await a["Shop"].write([order(2)])
        assert ids_in(await waiting) == ["orders/2"]


@virtually
async def test_a_waiting_worker_takes_over_when_the_other_one_is_silent(nodes: Nodes) -> None:
    """On another node, with the documents that were not acknowledged."""
    async with nodes.node("a") as a, nodes.node("b") as b:
        await a.create("Shop", nodes=["a", "b"])
        await until(lambda: "Shop" in b)
        await a["Shop"].write([order(1), order(2)], replicas=1)
        here, there = Subscriptions(a), Subscriptions(b)
        await here.create("Shop", "billing", {"collection": "Orders"}, silence_s=15)
        first = await here.next_batch("Shop", "billing", "one", size=1)
        second = await here.next_batch("Shop", "billing", "one", size=1, acknowledge=first.token)
        assert (await there.next_batch("Shop", "billing", "two")).state == "waiting"
        waiting = asyncio.create_task(there.next_batch("Shop", "billing", "two", wait_s=60))
        for _ in range(5):
            await asyncio.sleep(10)
            await here.keep("Shop", "billing", "one")
        assert not waiting.done()
        began_s = asyncio.get_running_loop().time()
        assert (await waiting).state == "waiting"
        assert ids_in(await there.next_batch("Shop", "billing", "two", wait_s=60)) == ["orders/2"]
        assert asyncio.get_running_loop().time() - began_s < 30
        with pytest.raises(SubscriptionWorkerError):
            await here.next_batch("Shop", "billing", "one", acknowledge=second.token)


@virtually
async def test_a_worker_that_leaves_is_replaced_at_once(nodes: Nodes) -> None:
    """Its last batch counts."""
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        await a["Shop"].write([order(1), order(2)])
        subscriptions = Subscriptions(a)
        await subscriptions.create("Shop", "billing", {"collection": "Orders"})
        first = await subscriptions.next_batch("Shop", "billing", "one", size=1)
        await subscriptions.keep("Shop", "billing", "one", acknowledge=first.token, leaves=True)
        assert ids_in(await subscriptions.next_batch("Shop", "billing", "two")) == ["orders/2"]


@virtually
async def test_a_subscription_pauses_while_the_cluster_cannot_decide(
    nodes: Nodes,
) -> None:
    """It continues where it was."""
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        subscriptions = Subscriptions(a)
        await subscriptions.create("Shop", "billing", {"collection": "Orders"})
        await a["Shop"].write([order(1)])
        first = await subscriptions.next_batch("Shop", "billing", "w")

        async def refuse(keys: object) -> None:
            raise NoQuorumError("only 1 of 3 voters answers")

        read, a.store.read = a.store.read, refuse  # type: ignore[method-assign, assignment]
        with pytest.raises(NoQuorumError):
            await subscriptions.next_batch("Shop", "billing", "w", acknowledge=first.token)
        await a["Shop"].write([order(2)])
        a.store.read = read  # type: ignore[method-assign]
        second = await subscriptions.next_batch("Shop", "billing", "w", acknowledge=first.token)
        assert ids_in(second) == ["orders/2"]


@virtually
async def test_rare_documents_are_found_without_reading_everything_again(nodes: Nodes) -> None:
    """The progress is saved although there was nothing to deliver."""
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        subscriptions = Subscriptions(a)
        await subscriptions.create("Shop", "rare", {"collection": "Orders"})
        await a["Shop"].write([change_of(f"users/{number}", b"{}") for number in range(6_000)])
        assert not (await subscriptions.next_batch("Shop", "rare", "w")).documents
        record = await subscriptions.get("Shop", "rare")
        assert record.progress.spans[0].known[a["Shop"].file.log] == 6_000


@virtually
async def test_errors_are_refused_by_name(nodes: Nodes) -> None:
    """Before anything is stored."""
    async with nodes.node("a") as a:
        await a.create("Shop", nodes=["a"])
        subscriptions = Subscriptions(a)
        await subscriptions.create("Shop", "billing", {"collection": "Orders"})
        with pytest.raises(SubscriptionExistsError):
            await subscriptions.create("Shop", "billing", {})
        with pytest.raises(SubscriptionChangeError, match="collection, where, any"):
            await subscriptions.create("Shop", "sorted", {"order": "Total"})
        with pytest.raises(DocumentQueryError):
            await subscriptions.create("Shop", "wrong", {"colection": "Orders"})
        with pytest.raises(SubscriptionChangeError, match="name"):
            await subscriptions.create("Shop", "a.b", {})
        with pytest.raises(UnknownSubscriptionError, match="billing"):
            await subscriptions.next_batch("Shop", "biling", "w")
        await subscriptions.next_batch("Shop", "billing", "w")
        with pytest.raises(SubscriptionBatchError):
            await subscriptions.next_batch("Shop", "billing", "w", acknowledge="W10")
        await subscriptions.delete("Shop", "billing")
        assert await subscriptions.all("Shop") == []
