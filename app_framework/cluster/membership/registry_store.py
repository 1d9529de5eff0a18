"""The registry of the members, as one node reads it in the consensus store and changes it while it leads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress

from app_framework._internal.clock import Clock
from app_framework.cluster.errors import (
    ConflictError,
    NoQuorumError,
    NotLeaderError,
    StoreMovedError,
    UnknownOutcomeError,
)
from app_framework.cluster.membership.node_info import NodeInfo
from app_framework.cluster.state.registry import KEY, Registry
from app_framework.cluster.state.timings import ClusterRules
from app_framework.cluster.store.follower import StoreFollower
from app_framework.cluster.store.interface import Change, ConsensusStore
from app_framework.errors import FrameworkError

RETRY_DELAY_S = 0.1
READ_S = 2.0
"""The longest time of one attempt to read the registry."""


class RegistryStore:
    """The newest registry that a node knows, and the consensus store that has it.

    Args:
        me: identity and local store of the node.
        clock: the source of times.
        rules: the times and limits.
        learned: called with each newer registry, and the one before it.
        changed: called when another entry of the store has changed.
        moved: called when the cluster metadata has moved to another store.

    Attributes:
        newest: the newest known registry; None before the first one.
        revision: its revision.
        store: the store that has the metadata now.
        follower: the node's copy of this store.
        leads: whether the node leads.
        writing: held while the registry is written, because an attempt names the revision that it replaces.
    """

    def __init__(
        self,
        me: NodeInfo,
        clock: Clock,
        rules: ClusterRules,
        *,
        learned: Callable[[Registry, Registry | None], None],
        changed: Callable[[], None],
        moved: Callable[[], None],
    ) -> None:
        self.me = me
        self.clock = clock
        self.rules = rules
        self.newest: Registry | None = None
        self.revision = 0
        self._first_revision = 0
        self.store: ConsensusStore = me.local
        self.follower = StoreFollower(self._take, moved)
        self.leads = False
        self.writing = asyncio.Lock()
        self._learned = learned
        self._changed = changed

    @property
    def is_member(self) -> bool:
        """True if the registry lists this node."""
        identity = self.me.identity
        member = self.newest.member(identity.name) if self.newest is not None else None
        return member is not None and member.uid == identity.uid

    @property
    def is_copied(self) -> bool:
        """Whether the node's copy has everything that the store had when this node learned the first registry."""
        return 0 < self._first_revision <= self.follower.followed

    def learn(self, registry: Registry, revision: int) -> None:
        """Use a registry as the newest one, unless a newer one is known."""
        if revision > self.revision:
            before, self.newest, self.revision = self.newest, registry, revision
            self._first_revision = self._first_revision or revision
            self.follower.take(Change(KEY, registry.as_bytes(), revision))
            self._learned(registry, before)

    async def read(self) -> None:
        """Read the registry, if the consensus store responds."""
        with suppress(FrameworkError, TimeoutError):
            async with asyncio.timeout(READ_S):
                entry = await self.store.get(KEY)
                if entry is not None:
                    self.learn(Registry.from_bytes(entry.value), entry.revision)

    async def decide(self, change: Callable[[Registry], Registry]) -> Registry:
        """Change the registry as the leader of this term. Every attempt names the revision that it replaces.

        Raises:
            NotLeaderError: this node does not lead, or no longer does.
            NoQuorumError: the voters do not respond in time.
            UserError: the change refuses the present registry.
        """
        try:
            async with asyncio.timeout(self.rules.command_timeout_s), self.writing:
                while True:
                    registry = self.led()
                    changed = change(registry)
                    if changed == registry or await self.write(changed, self.revision):
                        return changed
        except TimeoutError:
            raise NoQuorumError(f"the voting nodes did not respond within {self.rules.command_timeout_s:g} s") from None

    def led(self) -> Registry:
        """Return the registry if this node leads.

        Raises:
            NotLeaderError: this node does not lead.
        """
        registry = self.newest
        if registry is None or not self.leads or registry.lease.nonce != self.me.nonce:
            holder = registry.member(registry.lease.node) if registry is not None and registry.lease.node else None
            raise NotLeaderError(holder.url if holder is not None and holder.id != self.me.identity.name else None)
        return registry

    async def write(self, changed: Registry, revision: int, *, is_renewal: bool = False) -> bool:
        """Write the registry over a revision.

        Returns False if the registry was read again and the change has to be retried.
        """
        update = self.store.renew if is_renewal else self.store.update
        try:
            new = await update(KEY, changed.as_bytes(), revision)
        except StoreMovedError, UnknownOutcomeError:
            await asyncio.sleep(RETRY_DELAY_S)
            await self.read()
            return False
        except ConflictError:
            await self.read()
            if self.revision == revision:  # the store is behind this node, as after old snapshots: do not spin
                await asyncio.sleep(RETRY_DELAY_S)
            return False
        self.learn(changed, new)
        return True

    def _take(self, change: Change) -> None:
        """Process a change that the node's copy has received."""
        if change.key != KEY:
            self._changed()
        elif change.value is not None and change.revision > self.revision:
            self.learn(Registry.from_bytes(change.value), change.revision)
