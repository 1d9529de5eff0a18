"""Leader election of one node: it executes the actions of the state machine in `election_state`.

These are probes of the leader, and compare-and-sets of the registry.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable

from app_framework.cluster.errors import StoreWriteError, brief
from app_framework.cluster.membership.command_log import CommandLog, Run
from app_framework.cluster.membership.heartbeat import HeartbeatMonitor
from app_framework.cluster.membership.registry_store import RegistryStore
from app_framework.cluster.state.election_state import (
    Effect,
    ElectionState,
    Event,
    LeaseConfirmed,
    LeaseFailed,
    ProbeFinished,
    ProbeLeader,
    RenewLease,
    StartLeading,
    StopLeading,
    TakeLease,
    step,
)
from app_framework.cluster.state.registry import Registry, eligible
from app_framework.errors import FrameworkError, UserError

_logger = logging.getLogger("app_framework.cluster.leader_election")

_Lease = tuple[int, str | None, str, int]


class LeaderElection:
    """Takes, renews and gives up the leadership of one node.

    Args:
        registry: the registry, which has the lease of the leader.
        log: the log of commands and decisions.
        heartbeats: the heartbeats of the other members.
        reaches: returns whether the messenger server at an address can be reached.
        run: runs a coroutine in the background.
        changed: called when the state has changed.

    Attributes:
        state: the state of the election.
        since_s: the time at which this node last became the leader.
        tolerates: the number of voters that may fail, as this node has observed while it leads.
        error: the reason why the leadership cannot be taken or renewed; empty if none is known.
    """

    def __init__(
        self,
        registry: RegistryStore,
        log: CommandLog,
        heartbeats: HeartbeatMonitor,
        *,
        reaches: Callable[[str], Awaitable[bool]],
        run: Run,
        changed: Callable[[], None],
    ) -> None:
        self.registry = registry
        self._log = log
        self._heartbeats = heartbeats
        self._reaches = reaches
        self._run = run
        self._changed = changed
        self.state = ElectionState(registry.me.identity.name, registry.me.nonce, registry.rules.leader)
        self.since_s = 0.0
        self.tolerates = 0
        self.error = ""
        self._taken_because = ""

    def dispatch(self, event: Event) -> None:
        """Pass an event to the state machine and execute the actions that follow."""
        before = self.state.state
        self.state, effects = step(self.state, event, self.registry.clock.monotonic_s())
        self.registry.leads = self.state.leads
        for effect in effects:
            self._perform(effect)
        if self.state.state != before:
            self._changed()

    def _perform(self, effect: Effect) -> None:
        me = self.registry.me
        match effect:
            case ProbeLeader(node=node):
                self._run(self._probe(node), "probe")
            case TakeLease(reason=reason):
                _logger.debug("becoming the leader of cluster %r: %s", me.identity.cluster_id, reason)
                taken = self._write_lease(lambda registry: registry.led_by(me.identity.name, me.nonce), reason)
                self._run(taken, "take")
            case RenewLease():
                self._run(self._write_lease(Registry.renewed, ""), "renew")
            case StartLeading(term=term):
                _logger.info(
                    "this node is now the leader of cluster %r in term %d: %s",
                    me.identity.cluster_id,
                    term,
                    self._taken_because,
                )
                self.since_s = self.registry.clock.monotonic_s()
            case StopLeading(reason=reason):
                level = logging.WARNING if self.state.holder is not None else logging.INFO
                _logger.log(level, "this node is no longer the leader: %s", reason)
                self.tolerates = 0

    async def _write_lease(self, change: Callable[[Registry], Registry], reason: str) -> None:
        """Take or renew the leadership by one compare-and-set."""
        sent_s = self.registry.clock.monotonic_s()
        taking = bool(reason)
        seen = _get_lease(self.state)
        try:
            async with asyncio.timeout(self.registry.rules.leader.ttl_s / 3), self.registry.writing:
                if taking:
                    await self.registry.read()
                registry = self.registry.newest
                revision = self.registry.revision
                if registry is None or (taking and not self._may_take(registry, seen)):
                    self.dispatch(LeaseFailed(conflict=True))
                    return
                if not taking and registry.lease.nonce != self.registry.me.nonce:
                    self.dispatch(LeaseFailed(conflict=True))
                    return
                changed = change(registry)
                written = await self.registry.write(changed, revision, is_renewal=not taking)
        except (FrameworkError, UserError, TimeoutError) as error:
            store_error = str(error) if isinstance(error, StoreWriteError) else ""
            # A full disk needs somebody; a busy store does not.
            level = logging.WARNING if store_error and store_error != self.error else logging.DEBUG
            _logger.log(level, "the leadership could not be taken or renewed: %s", brief(error))
            self.error = store_error
            self.dispatch(LeaseFailed())
            return
        if not written:
            self.dispatch(LeaseFailed(conflict=True))
            return
        self.error = ""
        self._taken_because = reason or self._taken_because
        self.dispatch(LeaseConfirmed(changed.term, changed.lease.sequence, sent_s))
        if taking:
            await self._log.note("lead", self.registry.me.identity.name, reason)

    def _may_take(self, registry: Registry, seen: _Lease) -> bool:
        """Return whether the lease has not changed since the decision to take it.

        So the second of two candidates follows the first, and a node that was cut off the leader that it finds.
        """
        lease = registry.lease
        return (registry.term, lease.node, lease.nonce, lease.sequence) == seen and self.registry.is_member

    async def give_back(self) -> None:
        """Give the leadership to the next voter. Without one, or without a majority, the lease just ends."""
        registry = self.registry.newest
        assert registry is not None, "a node that leads has a registry"
        me = self.registry.me.identity.name
        now_s = self.registry.clock.monotonic_s()
        silence_s = {node: now_s - self._heartbeats.heard_s[node] for node in self._heartbeats.last}
        others = [member.id for member in eligible(registry.members) if member.id != me and member.id in silence_s]
        alive = [node for node in others if silence_s[node] < self.registry.rules.leader.suspect_s]
        if not alive:
            return
        with contextlib.suppress(FrameworkError, UserError):
            await self.registry.decide(lambda registry: registry.released(alive[0]))

    async def _probe(self, node: str) -> None:
        member = self.registry.newest.member(node) if self.registry.newest else None
        reachable = member is not None and await self._reaches(member.route)
        self.dispatch(ProbeFinished(node, reachable))


def _get_lease(state: ElectionState) -> _Lease:
    return state.term, state.holder, state.holder_nonce, state.sequence
