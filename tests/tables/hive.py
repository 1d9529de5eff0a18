"""Nodes with keyed tables on one simulated network, for tests."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Mapping
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any
from unittest import mock

from app_framework.cluster.state.links import NO_FAULTS
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents import DocumentDatabases
from app_framework.messaging import MemoryNetwork, Messenger
from app_framework.tables.available_table import AvailableTables
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.record import TableSettings
from app_framework.testing.virtual_time import EPOCH, LoopClock, SimulationLoop
from tests.documents.service_simulation import CutStore


class MachineClock(LoopClock):
    """The clock of a machine, which an operator can set."""

    def set(self, epoch: datetime) -> None:
        """Set the time that it had when the test began."""
        self._epoch = epoch


class Hive:
    """Nodes on one network with one consensus store, which needs a majority. The first node leads."""

    def __init__(self, folder: Path, settings: TableSettings, purgeable: Collection[str] = ()) -> None:
        self.folder, self.settings, self.purgeable = folder, settings, purgeable
        self.network, self.store = MemoryNetwork(), LocalConsensusStore(None)
        self.members: list[str] = []
        self.outdated: set[str] = set()
        self.starting: set[str] = set()
        self.links = NO_FAULTS
        self.is_electing = False
        """Whether the voters of the store choose a leader. Meanwhile, no node can use the store."""
        self.nodes: dict[str, KeyedTables] = {}
        self.messengers: dict[str, Messenger] = {}
        self.databases: dict[str, DocumentDatabases] = {}
        self.ahead_s: dict[str, float] = {}
        """The seconds by which the clocks of some machines are ahead when their nodes start."""
        self.clocks: dict[str, MachineClock] = {}

    async def start(self, node: str) -> KeyedTables:
        if node not in self.members:
            self.members.append(node)
        messenger = self.messengers[node] = Messenger(self.network.bus(node))
        clock = self.clocks[node] = MachineClock(epoch=EPOCH + timedelta(seconds=self.ahead_s.get(node, 0)))
        databases = self.databases[node] = DocumentDatabases(
            node,
            self.folder / node / "documents",
            lambda: self.store_for(node),
            messenger=messenger,
            nodes=lambda: self.members,
            lacking=lambda: self.outdated,
            tag=str.upper,
            cluster=lambda: "simulated",
            clock=clock,
            is_durable=False,
        )
        await databases.open()
        self.nodes[node] = tables = KeyedTables(
            node,
            self.folder / node,
            lambda: self.store_for(node),
            messenger=messenger,
            nodes=lambda: self.members,
            lacking=lambda: self.outdated,
            leads=lambda: node == next(iter(self.nodes)),
            is_starting=lambda: node in self.starting,
            clock=clock,
            default=self.settings,
            available=functools.partial(AvailableTables, databases=databases),
            purgeable=self.purgeable,
            cluster=lambda: "simulated",
            known=self.store.entries,
            links=lambda: self.links,
        )
        await tables.open()
        return tables

    def store_for(self, node: str) -> CutStore:
        """Return the consensus store as a node reaches it."""
        return CutStore(self.store, lambda: not self.is_electing and self.has_majority(node))

    def has_majority(self, node: str) -> bool:
        """Whether a node reaches more than half of all members. Of two nodes, the first one has the store."""
        if len(self.members) <= 2:
            return node == self.members[0] or self.network.reaches(node, self.members[0])
        return sum(node == other or self.network.reaches(node, other) for other in self.members) * 2 > len(self.members)

    async def stop(self, node: str) -> None:
        await self.nodes.pop(node).close()
        await self.databases.pop(node).close()
        await self.messengers.pop(node).close()

    def partitions(self) -> list[Any]:
        return list(next(iter(self.nodes.values())).records["entries"].partitions)

    def is_stable(self) -> bool:
        """Whether every partition has its copies, and the owner that it should have."""
        return all(
            {n for n, _ in each.active} == set(each.nodes) and each.owner[0] == each.nodes[0]
            for each in self.partitions()
        )

    async def until(self, condition: Callable[[], object], seconds: float = 30) -> float:
        loop = asyncio.get_running_loop()
        began = loop.time()
        while not condition():
            assert loop.time() - began < seconds, "it did not happen in time"
            await asyncio.sleep(0.05)
        return loop.time() - began


@asynccontextmanager
async def hive(
    folder: Path,
    nodes: str = "abc",
    *,
    purgeable: Collection[str] = (),
    ahead_s: Mapping[str, float] | None = None,
    **settings: Any,
) -> AsyncIterator[Hive]:
    made = Hive(folder, TableSettings(**{"storage": "memory", "partitions": 12, **settings}), purgeable)
    made.ahead_s.update(ahead_s or {})
    with mock.patch("os.fsync"):  # no machine loses what it has written
        try:
            for node in nodes:
                await made.start(node)
            yield made
        finally:
            for node in tuple(made.nodes):
                await made.stop(node)


def simulate(main: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run a test in virtual time. The work of threads is done at once, which takes less time than to wait for them."""
    with asyncio.Runner(loop_factory=SimulationLoop) as runner:
        runner.run(main())


async def do(tables: KeyedTables, what: str, key: str, **more: Any) -> Mapping[str, Any]:
    """Run one operation; a refusal is returned like a result."""
    found = await tables.execute("entries", [{"do": what, "key": key, **more}])
    return found if isinstance(found, dict) else found[0]


async def value(tables: KeyedTables, key: str) -> object:
    entry = (await do(tables, "get", key))["entry"]
    return entry and entry["value"]
