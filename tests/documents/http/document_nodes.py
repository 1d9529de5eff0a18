"""Nodes with document databases in one process: real HTTP between them, a shared store, and a network without ports.

with document_nodes(tmp_path, "a", "b") as nodes:
    nodes["a"].http.post("/databases", json={"name": "Spade"})
    nodes["b"].http.get("/databases/Spade/docs/users/1")       # forwarded to a
"""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import combinations
from pathlib import Path
from typing import Any

import httpx

from app_framework.boot import ApplicationContext, auto_configuration, bean
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.autoconfigure import DocumentService, DocumentStoreService, TaskService
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.limits import DocumentLimits
from app_framework.documents.node_access import DocumentAccessService
from app_framework.documents.node_store import NodeDocumentStore
from app_framework.documents.tasks.ongoing_task import OngoingTasks, TaskSource
from app_framework.documents.tasks.outgoing_http import OutgoingHttp
from app_framework.documents.tasks.runner import DatabaseTasks
from app_framework.documents.tasks.subscriptions import Subscriptions
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions
from app_framework.messaging.memory import MemoryNetwork
from app_framework.messaging.messenger import Messenger
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.tables.autoconfigure import KeyedTableService
from app_framework.tables.available_table import AvailableTables
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.cluster.fake_cluster import FakeCluster, FakeClusterNode, serving

DEADLINE_S = 120.0
LOCAL = {"X-No-Forward": "1"}
ALONE = {**LOCAL, "X-Wait-Replicas": "0"}
"""The headers of a write that one member executes and acknowledges by itself."""
POLL_S = 0.03
"""Most conditions are requests, which need the processor that the nodes wait for."""


class SharedStore(LocalConsensusStore):
    """A store that stays open when one of its nodes stops."""

    async def close(self) -> None:
        """Do nothing."""

    async def end(self) -> None:
        """Close it."""
        await super().close()


class DocumentNode:
    """One node.

    Attributes:
        http: a client of it alone.
    """

    def __init__(self, name: str, context: ApplicationContext, http: httpx.Client) -> None:
        self.name = name
        self.context = context
        self.http = http
        self.url = str(http.base_url).rstrip("/")

    @property
    def databases(self) -> DocumentDatabases:
        """Its databases."""
        found: DocumentDatabases = self.context[DocumentDatabases]
        return found


class DocumentCluster(dict[str, DocumentNode]):
    """The nodes by name.

    Args:
        members: the register, which a test can change.
        network: the network between the databases, which a test can split. HTTP goes on.
    """

    def __init__(self, members: FakeCluster, network: MemoryNetwork) -> None:
        super().__init__()
        self.members = members
        self.network = network

    def create(self, name: str, *nodes: str, **options: Any) -> None:
        """Create a database, and wait until all of its nodes have it."""
        first = next(iter(self.values()))
        created = first.http.post("/databases", json={"name": name, "members": nodes, **options})
        assert created.status_code == 201, created.text
        until(lambda: all(name in node.databases.records for node in self.values()), "its record on all nodes")
        until(lambda: all(name in self[node].databases for node in nodes), "its copies")
        record = first.databases.record(name)
        until(lambda: all(member.state == "member" for member in record.members), "members")

    def conflict(self, database: str, id_: str, *contents: Mapping[str, Any] | None) -> None:
        """Write a document on several nodes while they do not hear each other. None deletes it."""
        nodes = [self[member.node] for member in next(iter(self.values())).databases.record(database).members]
        pairs = list(combinations([node.name for node in nodes], 2))
        for pair in pairs:
            self.network.hold(*pair)
        for node, content in zip(nodes, contents, strict=True):
            path = f"/databases/{database}/docs/{id_}"
            done = node.http.request("DELETE" if content is None else "PUT", path, json=content, headers=ALONE)
            assert done.is_success, done.text
            time.sleep(0.002)  # the clocks have milliseconds
        for pair in pairs:
            self.network.release(*pair)
        until(lambda: len({str(node.databases[database].pull().seen) for node in nodes}) == 1, "equal copies")


@contextmanager
def document_nodes(
    folder: Path,
    *names: str,
    properties: Mapping[str, Any] | None = None,
    client: Mapping[str, Any] | None = None,
    limits: DocumentLimits | None = None,
) -> Iterator[DocumentCluster]:
    """Run nodes of one cluster; the first one leads."""
    cluster, network, store = FakeCluster(), MemoryNetwork(), SharedStore(None)
    settings = {"server.port": 0, "server.access-log": False, **(properties or {})}
    with ExitStack() as stack:
        stack.callback(lambda: ThreadPoolExecutor(1).submit(lambda: asyncio.run(store.end())).result())
        nodes = DocumentCluster(cluster, network)
        for name in names:
            service = cluster.node(name, f"http://{name}")
            if name not in cluster.members:
                cluster.change(cluster.document(service, "FOLLOWER"), "cluster_register", "…")
            configuration = _databases(name, folder, network, cluster, store, limits)
            auto = [serving(service), configuration, SecurityAutoConfiguration, WebAutoConfiguration]
            runner = ContextRunner(auto).properties(settings)
            context = stack.enter_context(runner.run())
            service.url = context.addresses["http"]
            cluster.members[name] = replace(cluster.members[name], url=service.url)
            http = stack.enter_context(httpx.Client(base_url=service.url, timeout=DEADLINE_S, **(client or {})))
            nodes[name] = DocumentNode(name, context, http)
        yield nodes


def _databases(
    name: str,
    folder: Path,
    network: MemoryNetwork,
    cluster: FakeCluster,
    store: SharedStore,
    limits: DocumentLimits | None,
) -> type:
    messenger = Messenger(network.bus(name))

    @auto_configuration(before=["web"])
    class DocumentsOfTestAutoConfiguration:
        """The databases of one node; all nodes reach the same store."""

        @bean
        def document_databases(self, node: FakeClusterNode) -> DocumentDatabases:
            """The databases."""
            return DocumentDatabases(
                name,
                folder / name,
                lambda: store,
                messenger=messenger,
                tag=lambda each: cluster.members[each].tag,
                nodes=lambda: list(cluster.members),
                inactive=lambda: {node.id for node in cluster.members.values() if node.status != "ACTIVE"},
                without_receipts=lambda: cluster.without_receipts,
                limits=limits,
            )

        @bean
        def document_service(self, databases: DocumentDatabases) -> DocumentService:
            """Opens and closes them."""
            return DocumentService(databases, {})

        @bean
        def subscriptions(self, databases: DocumentDatabases) -> Subscriptions:
            """Its subscriptions."""
            return Subscriptions(databases)

        @bean
        def database_tasks(self, databases: DocumentDatabases) -> DatabaseTasks:
            """The tasks that send its documents to other systems."""
            return DatabaseTasks(databases, OutgoingHttp())

        @bean
        def task_service(self, tasks: DatabaseTasks) -> TaskService:
            """Does them."""
            return TaskService(tasks)

        @bean
        def ongoing_tasks(self, sources: list[TaskSource]) -> OngoingTasks:
            """The ongoing tasks of its databases."""
            return OngoingTasks(sources)

        @bean
        def cluster_transactions(self, databases: DocumentDatabases) -> ClusterTransactions:
            """Its cluster transactions, which reach other nodes by replication."""
            return ClusterTransactions(databases)

        @bean
        def keyed_tables(self, databases: DocumentDatabases) -> KeyedTables:
            """The keyed tables."""
            return KeyedTables(
                name,
                folder / f"{name}-tables",
                lambda: store,
                messenger=messenger,
                nodes=lambda: list(cluster.members),
                leads=lambda: name == next(iter(cluster.members)),
                available=functools.partial(AvailableTables, databases=databases),
            )

        @bean
        def keyed_table_service(self, tables: KeyedTables) -> KeyedTableService:
            """Opens and closes them."""
            return KeyedTableService(tables, {})

        @bean
        def document_store(self, databases: DocumentDatabases) -> NodeDocumentStore:
            """The sessions of this node."""
            return NodeDocumentStore(databases, messenger)

        @bean
        def document_store_service(
            self, store: NodeDocumentStore, databases: DocumentDatabases
        ) -> DocumentStoreService:
            """Serves the sessions of other nodes."""
            return DocumentStoreService(store, DocumentAccessService(databases, messenger))

    return DocumentsOfTestAutoConfiguration


def until(condition: Callable[[], bool], what: str) -> None:
    """Wait for a condition."""
    end = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < end, f"{what} did not happen"
        time.sleep(POLL_S)
