"""Nodes with document databases that share a store and a network, in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.settings import ConflictResolver
from app_framework.documents.storage.document import change_of
from app_framework.messaging import MemoryNetwork, Messenger
from app_framework.testing.virtual_time import LoopClock
from tests.tables.hive import simulate


class Nodes:
    """Nodes with document databases that share a network and a consensus store."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.network = MemoryNetwork()
        self.store = LocalConsensusStore(None)
        self.inactive: set[str] = set()  # the nodes that the cluster knows to be down

    @asynccontextmanager
    async def node(
        self, name: str, *, joins_after_s: float = 0.0, resolvers: Sequence[ConflictResolver] = ()
    ) -> AsyncIterator[DocumentDatabases]:
        """Run a node of the cluster."""
        joins_s = asyncio.get_running_loop().time() + joins_after_s
        messenger = Messenger(self.network.bus(name))
        databases = DocumentDatabases(
            name,
            self.folder / name,
            lambda: _Shared(self.store),
            messenger=messenger,
            nodes=lambda: ["a", "b", "c"],
            tag=str.upper,
            cluster=lambda: "cluster" if asyncio.get_running_loop().time() >= joins_s else "",
            inactive=lambda: self.inactive,
            clock=LoopClock(),
            resolvers=resolvers,
            is_durable=False,
        )
        await databases.open()
        try:
            yield databases
        finally:
            await databases.close()
            await messenger.close()

    @asynccontextmanager
    async def alone(self, name: str, *, called: str = "shop") -> AsyncIterator[DocumentDatabases]:
        """Run a node that has no cluster, in the folder of a node. Its own name is that of its application."""
        folder = self.folder / name
        folder.mkdir(exist_ok=True)
        databases = DocumentDatabases(
            called, folder, lambda: LocalConsensusStore(folder / "decisions.db"), is_durable=False
        )
        await databases.open()
        try:
            yield databases
        finally:
            await databases.close()


class _Shared(LocalConsensusStore):
    """The store of the cluster, which outlives each node."""

    def __init__(self, store: LocalConsensusStore) -> None:
        self.__dict__ = store.__dict__

    async def close(self) -> None:
        """Do nothing."""


def virtually(test: Callable[[Nodes], Awaitable[None]]) -> Callable[[Path], None]:
    """Run a test in virtual time, without threads."""

    def run(tmp_path: Path) -> None:
        async def main() -> None:
            await test(Nodes(tmp_path))

        simulate(main)

    run.__doc__, run.__name__ = test.__doc__, test.__name__
    return run


def body(databases: DocumentDatabases, id_: str = "users/1") -> str | None:
    """Return a document of `Spade`."""
    return databases["Spade"].load(id_).body


ADA = change_of("users/1", b'{"Name":"Ada"}')
