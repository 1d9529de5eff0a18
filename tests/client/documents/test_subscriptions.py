"""Loops over subscriptions: over HTTP, in coroutines, and in components of a node."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework.client import DocumentStore, ProblemError
from app_framework.client.documents.errors import SessionError
from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.node_store import NodeDocumentStore
from tests.documents.http.document_nodes import DocumentCluster, document_nodes


@dataclass
class Order:
    total: Decimal
    id: str | None = None


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Node b has the databases, and node a forwards to it."""
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b") as nodes:
        yield nodes


@pytest.fixture
def store(nodes: DocumentCluster, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[DocumentStore]:
    """A store with three orders."""
    name = request.node.name.partition("[")[0][-60:].strip("_")
    nodes.create(name, "b")
    with DocumentStore(nodes["a"].url, name, cache_folder=tmp_path) as found:
        with found.session() as session:
            for number in range(3):
                session.store(Order(Decimal(f"{number}.50"), f"orders/{number}"))
            session.save_changes()
        yield found


def test_a_loop_processes_each_document_once(store: DocumentStore, nodes: DocumentCluster) -> None:
    """Also when it ends, and begins again later."""
    batches = list(store.subscription("billing", Order, size=2, idle_s=0))
    assert [[order.id for order in batch] for batch in batches] == [["orders/0", "orders/1"], ["orders/2"]]
    assert batches[1][0].total == Decimal("2.50")
    with store.session(optimistic_concurrency=False) as session:
        session.store(Order(Decimal(9), "orders/1"))
        session.save_changes()
    assert [each["total"] for (each,) in store.subscription("billing", idle_s=0)] == [9]
    (listed,) = nodes["a"].http.get(f"/databases/{store.database}/subscriptions").json()
    assert listed | {"lastAcknowledged": None} == {
        "name": "billing",
        "collection": "Orders",
        "silence": 15,
        "worker": None,
        "batches": 3,
        "documents": 4,
        "lastAcknowledged": None,
    }


@pytest.mark.slow
def test_a_batch_that_failed_comes_again(store: DocumentStore) -> None:
    """Nothing is acknowledged before the loop asks for the next batch."""

    def fail_at_the_second() -> None:
        for orders in store.subscription("billing", Order, where={"total": {"from": 1}}, size=1):
            if orders[0].id == "orders/2":
                raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        fail_at_the_second()
    (again,) = store.subscription("billing", Order, where={"total": {"from": 1}}, idle_s=0)
    assert [order.id for order in again] == ["orders/2"]


@pytest.mark.slow
def test_coroutines_wait_for_new_documents(store: DocumentStore) -> None:
    """With `only_new`, the present ones are left out."""

    async def follow() -> str | None:
        has_arrived = asyncio.Event()

        async def write() -> None:
            total = 0
            while not has_arrived.is_set():  # the subscription begins at a time that nobody knows
                total += 1
                async with store.session(optimistic_concurrency=False) as session:
                    session.store(Order(Decimal(total), "orders/new"))
                    await session.save_changes()
                await asyncio.sleep(0.1)

        writing = asyncio.create_task(write())
        try:
            async for orders in store.subscription("news", Order, only_new=True):
                return orders[0].id
        finally:
            has_arrived.set()
            await writing
            await store.aclose()
        return None

    assert asyncio.run(follow()) == "orders/new"


def test_a_component_of_a_node_subscribes(store: DocumentStore, nodes: DocumentCluster) -> None:
    """Over the messenger if another node has the database."""
    for name, node in nodes.items():
        inside: NodeDocumentStore = node.context[NodeDocumentStore]
        found = list(inside.subscription(f"at-{name}", Order, database=store.database, idle_s=0))
        assert [order.id for batch in found for order in batch] == ["orders/0", "orders/1", "orders/2"]
        assert list(inside.subscription(f"at-{name}", database=store.database, idle_s=0)) == []


def test_errors_are_refused(store: DocumentStore, nodes: DocumentCluster) -> None:
    """In the client and by the node."""
    next(iter(store.subscription("billing", Order)))
    with pytest.raises(SessionError, match="another query"):
        next(iter(store.subscription("billing", Order, where={"total": 1})))
    with pytest.raises(ProblemError, match="billing"):
        next(iter(store.subscription("biling")))
    with pytest.raises(SessionError, match="idle_s"):
        store.subscription("billing", idle=3)  # type: ignore[call-overload]
    path = f"{nodes['a'].url}/databases/{store.database}/subscriptions"

    def refusal(place: str, **body: object) -> tuple[int, str]:
        answer = httpx.post(f"{path}{place}", json=body)
        return answer.status_code, answer.json()["errors"][0]["field"]

    assert refusal("", name="x", begin="later") == (400, "begin")
    assert refusal("", name="x", silence="1 week") == (400, "silence")
    assert refusal("", name="x", limit=1) == (400, "limit")
    assert refusal("/billing/batch") == (400, "worker")
    assert refusal("/billing/batch", worker="w", size=100_000) == (400, "size")
    assert refusal("/billing/batch", worker="w", wait="1h") == (400, "wait")
    assert refusal("/biling/batch", worker="w") == (404, "name")
    assert httpx.delete(f"{path}/billing").json() == {"deleted": "billing"}
    assert httpx.get(path).json() == []


@pytest.mark.slow
def test_a_loop_begins_when_the_cluster_can_decide_again(
    store: DocumentStore,
    nodes: DocumentCluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """A worker may start while a node is replaced. It waits as one that has begun earlier does."""
    read, waits = LocalConsensusStore.read, "'billing' continues soon: the cluster cannot decide: two nodes are away"

    async def refuse_at_first(self: LocalConsensusStore, *arguments: Any, **more: Any) -> Any:
        if waits not in caplog.text:
            raise NoQuorumError("two nodes are away")
        return await read(self, *arguments, **more)

    monkeypatch.setattr(LocalConsensusStore, "read", refuse_at_first)
    with (
        caplog.at_level("INFO", "app_framework.client"),
        DocumentStore(nodes["a"].url, store.database, timeout_s=1, cache_folder=tmp_path) as hasty,
    ):
        assert len([order for batch in hasty.subscription("billing", Order, idle_s=0) for order in batch]) == 3
    assert waits in caplog.text
