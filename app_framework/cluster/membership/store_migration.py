"""Migration of the metadata from the founder's SQLite to a group of voting servers, once in the life of a cluster.

Until the switch everything happens in one process and under one lock, and SQLite keeps the metadata. A crash at any
step leaves servers whose stores are dropped at the next start, and the next attempt uses new names. The switch is one
durable write of the node's identity. After it the voters have the metadata, and the planner in `voters` distributes
the servers over the members. SQLite stays frozen and refuses calls with `StoreMovedError`. Revisions continue.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from dataclasses import replace

from app_framework._internal.clock import Clock
from app_framework.cluster.backends.interface import QuorumStore
from app_framework.cluster.errors import EntryExistsError, NoQuorumError, UnstableError
from app_framework.cluster.identity import OwnServer
from app_framework.cluster.membership.session import ClusterSession
from app_framework.cluster.state.registry import KEY, Command, Registry
from app_framework.errors import FrameworkError, UserError

_logger = logging.getLogger("app_framework.cluster.store_migration")

COPIES_IN_FLIGHT = 32
FORM_TIMEOUT_S = 30.0
FORM_POLL_S = 0.05
MIDCOPY = "midcopy"


class StoreMigration:
    """Migration of the metadata of one session.

    Args:
        session: the session of the founder, which leads.
        clock: the source of times.
    """

    def __init__(self, session: ClusterSession, clock: Clock) -> None:
        self._session = session
        self._clock = clock

    async def run(self) -> None:
        """Migrate the metadata to the voters.

        Raises:
            NoQuorumError: the voters did not form a group. SQLite still has the metadata.
        """
        session = self._session
        backend = self._session.backend
        await backend.drop_servers(())
        servers = await self._decide_servers()
        self._reached("begin")
        for server in servers:
            # Each server knows the route of the other one and of the messenger server.
            # The number of routes is their first quorum.
            identity, _ = await backend.run_server(session.me.identity, server)
            session.me.remember(identity)
        store = backend.quorum_store(session.me.identity)
        await self._formed(store)
        self._reached("leader")
        local = session.me.local
        local.freeze()
        flipped = False
        try:
            rows = {entry.key: entry.value for entry in await local.entries()}
            await self._copied(store, rows)
            self._reached("copied")
            back = {entry.key: entry.value for entry in await store.entries()}
            if back != rows:
                raise NoQuorumError(f"the copy of the decisions differs ({len(back)} of {len(rows)} entries)")
            self._reached("compared")
            session.me.remember(replace(session.me.identity, place=backend.quorum_place, servers=servers))
            flipped = True
            local.retire()
            self._reached("flipped")
        finally:
            if not flipped:
                local.thaw()
                await store.close()
        session.use_place(backend.quorum_place)
        me = session.me.identity
        _logger.info("cluster %r has three nodes for a quorum; moved its state from SQLite to NATS", me.cluster_id)
        await session.log.note("move_store", me.name, "three machines may vote now")

    async def _decide_servers(self) -> tuple[OwnServer, OwnServer]:
        """Register two servers with new names. Those of a failed attempt are removed from the registry."""
        session = self._session
        me = session.me.identity.name

        def renamed(registry: Registry) -> Registry:
            number = registry.servers_named
            registry = replace(registry, servers=())
            for name, kind in ((f"{me}-{number + 1}", "voter"), (f"{me}-witness-{number + 2}", "witness")):
                registry = registry.after(Command(name, "server_add", {"name": name, "node": me, "kind": kind}))
            return registry

        registry = await session.registry_store.decide(renamed)
        voter, witness = registry.servers
        return OwnServer(voter.name, "voter"), OwnServer(witness.name, "witness")

    async def _formed(self, store: QuorumStore) -> None:
        """Wait until the two servers have a leader and the store exists."""
        first_revision = self._session.me.local.last_revision + 1000
        deadline_s = self._clock.monotonic_s() + FORM_TIMEOUT_S
        while True:
            try:
                await store.create_stream(2, first_revision)
            except NoQuorumError, UnstableError:
                if self._clock.monotonic_s() > deadline_s:
                    raise
                await asyncio.sleep(FORM_POLL_S)
            else:
                return

    async def _copied(self, store: QuorumStore, rows: Mapping[str, bytes]) -> None:
        """Create every entry in the new store. The registry is last, so that it has the newest revision."""
        gate = asyncio.Semaphore(COPIES_IN_FLIGHT)
        copied = 0

        async def copy(key: str) -> None:
            nonlocal copied
            async with gate:
                try:
                    await store.create(key, rows[key], op_id=f"move-{key}")
                except EntryExistsError:
                    raise NoQuorumError("the new store is not empty") from None
                copied += 1
                if copied == max(1, len(rows) // 2):
                    self._reached(MIDCOPY)

        try:
            async with asyncio.TaskGroup() as group:
                for key in rows:
                    if key != KEY:
                        group.create_task(copy(key))
        except* (FrameworkError, UserError) as failures:
            raise NoQuorumError(f"the decisions could not be copied: {failures.exceptions[0]}") from failures
        if KEY in rows:
            await copy(KEY)

    def _reached(self, step: str) -> None:
        _logger.debug("migration of the cluster metadata reached step: %s", step)
