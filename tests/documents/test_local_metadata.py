"""Tasks, subscriptions and values of a node without a cluster are in the cluster that it enters later."""

from __future__ import annotations

import httpx

from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.outgoing_http import OutgoingHttp
from app_framework.documents.tasks.runner import DatabaseTasks
from app_framework.documents.tasks.subscriptions import Subscriptions
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions
from app_framework.documents.transactions.compare_exchange import CompareExchange
from app_framework.testing.virtual_time import until
from tests.documents.nodes import Nodes, virtually

HOOK = {"webhook": {"url": "http://billing/orders"}}


def tasks_of(databases: DocumentDatabases) -> DatabaseTasks:
    return DatabaseTasks(databases, OutgoingHttp(transport=httpx.MockTransport(lambda request: httpx.Response(200))))


async def names(databases: DocumentDatabases) -> list[str]:
    """Return the names of the tasks and subscriptions in the present store."""
    id_ = databases.record("Shop").id
    return [
        entry.key.rpartition(".")[2]
        for prefix in ("documents.tasks", "documents.subscriptions")
        for entry in await databases.store.entries(f"{prefix}.{id_}")
    ]


@virtually
async def test_they_are_there_with_their_progress_when_the_cluster_has_the_database(nodes: Nodes) -> None:
    async with nodes.alone("a") as a:
        await a.create("Shop")
        await a["Shop"].write([change_of("orders/1", b"{}")])
        await tasks_of(a).put("Shop", "billing", HOOK)
        subscriptions = Subscriptions(a)
        await subscriptions.create("Shop", "mail", {"collection": "Orders"})
        batch = await subscriptions.next_batch("Shop", "mail", "worker")
        await subscriptions.keep("Shop", "mail", "worker", acknowledge=batch.token)
        await ClusterTransactions(a).execute("Shop", [CompareExchange("licence", 0, 7)])
    async with nodes.node("b") as b, nodes.node("a") as a:
        await until(lambda: "Shop" in b.records)
        assert await names(b) == ["billing", "mail"]
        assert (await Subscriptions(a).get("Shop", "mail")).documents == 1
        found = await ClusterTransactions(a).value("Shop", "licence")
        assert found is not None
        assert found.value == 7
        await ClusterTransactions(a).execute("Shop", [CompareExchange("licence", found.index, 8)])


@virtually
async def test_what_was_deleted_in_the_cluster_does_not_return(nodes: Nodes) -> None:
    """Not after a restart, and not in another cluster, which only gets what the node has decided alone since."""
    async with nodes.alone("a") as a:
        await a.create("Shop")
        await tasks_of(a).put("Shop", "billing", HOOK)
    async with nodes.node("a") as a:
        await until(lambda: a.record("Shop").revision > 0)
        await tasks_of(a).delete("Shop", "billing")
    async with nodes.node("a") as a:
        await until(lambda: "Shop" in a)
        assert await names(a) == []
    async with nodes.alone("a") as a:
        await until(lambda: "Shop" in a)
        await tasks_of(a).put("Shop", "mail", HOOK)
    other = Nodes(nodes.folder)
    async with other.node("a") as a:
        await until(lambda: "Shop" in a and a.record("Shop").revision > 0)
        assert await names(a) == ["mail"]
