"""Cluster backend in the memory of one process, for tests and for several nodes in one process.

It behaves like real servers. A node that cannot reach the majority of the voters cannot write. A copy is current as
soon as its node is there. Messages between nodes are subject to the faults of the network.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import override

from app_framework.cluster.backends.interface import ClusterBackend, QuorumStore
from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.identity import NodeIdentity, OwnServer, StoreKind
from app_framework.cluster.state.voters import Observation
from app_framework.cluster.store.interface import Change, ConsensusStore, Entry
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.messaging.memory import MemoryNetwork
from app_framework.messaging.messenger import Messenger

WATCH_RETRY_S = 0.05


@dataclass
class MemoryQuorum:
    """The group of voters of one cluster."""

    store: LocalConsensusStore = field(default_factory=lambda: LocalConsensusStore(None))  # the store of the group
    servers: dict[str, str] = field(default_factory=dict)  # the node of each server, by the server's name
    up: set[str] = field(default_factory=set)  # the running servers
    group: list[str] = field(default_factory=list)  # the servers that have a copy
    replicas: int = 0  # the wanted number of copies
    created: bool = False
    # The cluster metadata on the restored disks of nodes that have not caught up yet.
    restored: dict[str, Sequence[Change]] = field(default_factory=dict)

    def catch_up(self, majority: Collection[str]) -> None:
        """Let some nodes go on from the newest of their disks. If all are restored, later changes are forgotten."""
        disks = [self.restored.pop(node) for node in majority if node in self.restored]
        if len(disks) == len(majority):
            lost, self.store = self.store, LocalConsensusStore(None)
            self.store.import_entries(max(disks, key=lambda rows: max((row.revision for row in rows), default=0)))
            lost.close_now()

    def fill(self) -> None:
        """Give copies to running servers until there are enough."""
        for name in sorted(self.servers):
            if len(self.group) < self.replicas and name in self.up and name not in self.group:
                self.group.append(name)


class MemoryHub:
    """The network and the groups of voters that the nodes of one process share.

    Args:
        network: carries their messages.

    Attributes:
        full_disks: the nodes whose voting servers cannot write.
    """

    def __init__(self, network: MemoryNetwork) -> None:
        self.network = network
        self.quorums: defaultdict[str, MemoryQuorum] = defaultdict(MemoryQuorum)
        self.full_disks: set[str] = set()


class MemoryBackend(ClusterBackend):
    """The cluster backend of one node in a process.

    Args:
        hub: the shared network and groups.
        node: the name of this node in the network.
    """

    quorum_place: StoreKind = "memory"

    def __init__(self, hub: MemoryHub, node: str) -> None:
        self._hub = hub
        self._node = node
        self._cluster = ""
        self._own: set[str] = set()
        self._failed: set[str] = set()

    @property
    def route(self) -> str:
        """The name of this node in the network."""
        return self._node

    async def enter(self, identity: NodeIdentity, routes: Sequence[str]) -> NodeIdentity:
        """Connect to the network."""
        if self._messenger is None:
            self._messenger = Messenger(self._hub.network.bus(self._node))
        self._cluster = identity.cluster_uid
        return identity

    async def run_server(self, identity: NodeIdentity, server: OwnServer) -> tuple[NodeIdentity, str]:
        """Add a server to the group."""
        quorum = self._hub.quorums[self._cluster]
        quorum.servers[server.name] = self._node
        quorum.up.add(server.name)
        self._own.add(server.name)
        return identity, f"{self._node}/{server.name}"

    async def mend_servers(self, names: Collection[str]) -> str:
        """Let these servers fail while the simulated disk of this node is full, and vote again afterwards."""
        voting = self._hub.quorums[self._cluster].up
        if self._node in self._hub.full_disks:
            self._failed |= self._own & voting & set(names)
            voting -= self._failed
            return "its disk is full"
        voting |= self._failed
        self._failed.clear()
        return ""

    @override
    async def stop_voting(self) -> None:
        await self.drop_servers(())

    async def drop_servers(self, keep: Sequence[str]) -> None:
        """Stop the servers of this node except these."""
        for name in self._own - set(keep):
            self._hub.quorums[self._cluster].up.discard(name)
            self._own.discard(name)

    def quorum_store(self, identity: NodeIdentity) -> QuorumStore:
        """Return the voters' store as this node can reach it."""
        return _ReachableQuorumStore(self._hub.quorums[identity.cluster_uid], self._check)

    async def observe(self, servers: Collection[str]) -> Observation:
        """Return the state of the group as this node can reach it."""
        self._check()
        quorum = self._hub.quorums[self._cluster]
        quorum.fill()
        return Observation(
            {name: self._sees(name) for name in quorum.servers},
            {name: self._sees(name) for name in quorum.group},
            quorum.replicas,
        )

    async def scale(self, replicas: int) -> None:
        """Change the number of copies."""
        quorum = self._hub.quorums[self._cluster]
        quorum.replicas = replicas
        del quorum.group[replicas:]
        quorum.fill()

    async def move_leader(self, server: str) -> None:
        """Do nothing, because a group in memory needs no leader."""

    async def evacuate(self, server: str) -> None:
        """Move a copy to another running server."""
        quorum = self._hub.quorums[self._cluster]
        others = [name for name in sorted(quorum.up) if name not in quorum.group and name != server]
        if server in quorum.group and others:
            quorum.group[quorum.group.index(server)] = others[0]

    async def remove(self, server: str) -> None:
        """Remove a server from the group."""
        quorum = self._hub.quorums[self._cluster]
        quorum.servers.pop(server, None)
        quorum.up.discard(server)
        if server in quorum.group:
            quorum.group.remove(server)

    async def reaches(self, route: str) -> bool:
        """Return whether the link to a node works."""
        return self._hub.network.reaches(self._node, route)

    async def close(self) -> None:
        """Stop the servers and leave the network."""
        await self.drop_servers(())
        if self._messenger is not None:
            await self._messenger.close()
            self._messenger = None

    def kill(self) -> None:
        """End the servers at once, as the death of their process does."""
        for quorum in self._hub.quorums.values():
            quorum.up -= self._own

    def _sees(self, server: str) -> bool:
        quorum = self._hub.quorums[self._cluster]
        node = quorum.servers.get(server)
        if node is None or server not in quorum.up:
            return False
        return node == self._node or self._hub.network.reaches(self._node, node)

    def _check(self) -> None:
        """Refuse to decide if this node cannot reach the majority of the copies."""
        quorum = self._hub.quorums[self._cluster]
        seen = sum(self._sees(name) for name in quorum.group)
        if seen < max(len(quorum.group), quorum.replicas) // 2 + 1:
            raise NoQuorumError(f"{seen} of {len(quorum.group)} voting servers can be reached")
        if quorum.restored:
            quorum.catch_up({quorum.servers[name] for name in quorum.group if self._sees(name)})


class _ReachableQuorumStore(ConsensusStore):
    """The voters' store as one node can reach it. It decides nothing while the node does not reach their majority."""

    def __init__(self, quorum: MemoryQuorum, check: Callable[[], None]) -> None:
        self._quorum = quorum
        self._check = check
        self._closed = False

    async def create_stream(self, replicas: int, first_revision: int) -> None:
        """Create the store."""
        if not self._quorum.created:
            self._quorum.store = LocalConsensusStore(None, first_revision=first_revision)
            self._quorum.replicas = replicas
            self._quorum.created = True
            self._quorum.fill()
        self._check()

    @override
    async def get(self, key: str) -> Entry | None:
        return await self._store().get(key)

    @override
    async def _write(self, action: str, key: str, value: bytes | None, revision: int, op_id: str) -> int:
        return await self._store()._write(action, key, value, revision, op_id)  # noqa: SLF001

    @override
    async def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        return await self._store().entries(prefix)

    @override
    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncIterator[Change]:
        # Changes beyond a network split arrive when it has healed.
        store = self._quorum.store
        async with contextlib.aclosing(store.watch(prefix, after=after)) as changes:
            async for change in changes:
                while not self._closed and not self._sees_majority():  # noqa: ASYNC110 (a split tells nobody that it heals)
                    await asyncio.sleep(WATCH_RETRY_S)
                if store is not self._quorum.store:
                    return
                yield change

    @override
    async def barrier(self) -> int:
        return await self._store().barrier()

    @override
    async def read(self, keys: Sequence[str]) -> tuple[Entry | None, ...]:
        return await self._store().read(keys)

    async def close(self) -> None:
        """End this node's watches. The other nodes continue to use the store."""
        self._closed = True

    def _store(self) -> LocalConsensusStore:
        if self._closed:
            raise NoQuorumError("this store is closed")
        self._check()
        return self._quorum.store

    def _sees_majority(self) -> bool:
        try:
            self._check()
        except NoQuorumError:
            return False
        return True
