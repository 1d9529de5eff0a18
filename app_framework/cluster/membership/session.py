"""Session of one node in one cluster: it follows the registry, sends heartbeats, and leads if it is elected.

Everything runs on the event loop of the membership service. Every decision is a compare-and-set of the registry.
Received heartbeats are only kept in memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import logging
import secrets
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from app_framework._internal.clock import Clock
from app_framework._internal.concurrency.background import BackgroundTasks, begin_again, wait_briefly
from app_framework._internal.system.terminal import quote_argument
from app_framework.cluster.backends.interface import ClusterBackend, QuorumStore
from app_framework.cluster.errors import ClusterDataError, NoQuorumError, OlderNodeError, brief
from app_framework.cluster.identity import KnownPeer, StoreKind
from app_framework.cluster.membership.calls import Handler, NodeCalls
from app_framework.cluster.membership.command_log import CommandLog
from app_framework.cluster.membership.conflicts import DECISIONS, conflicts_folder, keep_entries
from app_framework.cluster.membership.heartbeat import Heartbeat, HeartbeatMonitor
from app_framework.cluster.membership.leader_election import LeaderElection
from app_framework.cluster.membership.lost_decisions import StoreComparison, mark_folders_ahead, note_start
from app_framework.cluster.membership.node_info import NodeInfo
from app_framework.cluster.membership.older_nodes import OlderNodeWatch
from app_framework.cluster.membership.registry_store import RegistryStore
from app_framework.cluster.membership.releases import MemberReleases, is_too_old, read_version
from app_framework.cluster.membership.status import ClusterStatus
from app_framework.cluster.membership.voter_comparison import record_start, retry, wait_for_fork
from app_framework.cluster.state.election_state import LeaderReported, NodeStopped, RegistryRead, Tick
from app_framework.cluster.state.registry import Registry, eligible
from app_framework.cluster.state.timings import ClusterRules
from app_framework.cluster.state.view import DIVERGED, STOPPED_VOTER
from app_framework.cluster.store.interface import Entry
from app_framework.cluster.store.remote import RemoteConsensusStore, serve_store
from app_framework.cluster.store.snapshot import Snapshot, find_snapshot, write_snapshot
from app_framework.errors import FrameworkError
from app_framework.messaging.bus import Message, Subscription
from app_framework.messaging.errors import MessengerError

_logger = logging.getLogger("app_framework.cluster.session")

SNAPSHOT_INTERVAL_S = 1.0
COPY_POLL_S = 0.05
CATCH_UP_S = 1.0
COMPARISON_S = 2.0
"""The time that a start waits for the comparison with the founder's store."""
RESTART_DELAY_S = 1.0
MEND_EVERY_S = 2.0
ERROR_CHARS_MAX = 1_500


class ClusterSession:
    """One node in one cluster, from entering it to leaving it.

    Args:
        me: identity and local store of the node.
        backend: the cluster backend.
        clock: the source of times.
        rules: the times and limits.
        releases: the releases of the other members.
        give_way: stops this node with an error, if members whose release is too old have the cluster.
        is_node_stopping: returns whether the node has begun to stop.
        changed: called when the view may have changed.
        execute_operation: executes operations if this node leads: ``register``, ``deregister``, ``stop``, ``join``.
        execute_command: executes commands of the leader on this node.
    """

    def __init__(
        self,
        me: NodeInfo,
        backend: ClusterBackend,
        clock: Clock,
        rules: ClusterRules,
        *,
        releases: MemberReleases,
        give_way: Callable[[OlderNodeError], None],
        is_node_stopping: Callable[[], bool],
        changed: Callable[[], None],
        execute_operation: Handler,
        execute_command: Handler,
    ) -> None:
        self.me = me
        self.backend = backend
        self.clock = clock
        self.rules = rules
        self.heartbeats = HeartbeatMonitor(backend.messenger, clock, rules)
        self.releases = releases
        self.changed = changed
        self.leader_event = asyncio.Event()
        """Set when the leader may have something to do."""
        self._snapshot_due = asyncio.Event()
        self.registry_store = RegistryStore(
            me, clock, rules, learned=self._learned, changed=self._snapshot_due.set, moved=self._moved
        )
        self.log = CommandLog(self.registry_store, self.run)
        self.election = LeaderElection(
            self.registry_store,
            self.log,
            self.heartbeats,
            reaches=backend.reaches,
            run=self.run,
            changed=self._election_changed,
        )
        self.status = ClusterStatus(self.election, self.heartbeats, releases, is_node_stopping, changed)
        self.calls = NodeCalls(
            self.status,
            backend.messenger,
            execute_operation=execute_operation,
            execute_command=execute_command,
        )
        self.older_nodes = OlderNodeWatch(
            me.identity.name, self.status, self.heartbeats, self.calls, clock=clock, rules=rules, give_way=give_way
        )
        self._tasks = BackgroundTasks("the cluster")
        self._subscriptions: list[Subscription] = []
        self._writing_snapshot = asyncio.Lock()
        self._snapshot_failed = False
        self._caught_up_s = 0.0
        self._logged_errors: dict[str, str] = {}
        self._stopping = False
        self._comparison = StoreComparison(
            me.identity.name, me.identity.founder, self._founders_store, self.known_metadata, self._keep_conflicts
        )
        self._voters_agree: asyncio.Event | None = None

    # -- life ----------------------------------------------------------------------------------------------------------

    async def start(self, diverged: Snapshot | None = None) -> None:
        """Follow the store, receive heartbeats and calls, and send heartbeats.

        Args:
            diverged: the metadata of this node, if the majority is known to have another history.
        """
        messenger = self.backend.messenger
        if self.me.identity.has_metadata:
            self.run(self._note_start(self.me.local.last_revision), "start")  # done before others reach the store
        self._subscriptions.append(await messenger.subscribe(f"{self.me.identity.subject}.pulse", self._receive))
        self._subscriptions += await self.calls.serve()
        if self.me.identity.founder_uid == self.me.identity.uid:
            # Also after the migration, so that callers learn that the metadata has moved.
            self._subscriptions.append(await serve_store(self.me.local, messenger, self.me.identity.uid))
        if diverged is not None:
            self.registry_store.store = self.backend.quorum_store(self.me.identity)
            await self._stop_deciding(diverged)
        else:
            self._follow(is_start=True)
        if isinstance(self.registry_store.store, RemoteConsensusStore):
            await wait_briefly(self._comparison.done, COMPARISON_S)
        await self.registry_store.read()
        if self.registry is None:
            await asyncio.to_thread(self.status.remember)
        for work in (self._send_heartbeats, self._tick_regularly, self._write_snapshots, self._mend_servers):
            self._keep_running(work, work.__name__.strip("_"))

    async def stop(self) -> None:
        """Give up the leadership, announce the stop, and end the session."""
        self._stopping = True
        if self.leads:
            await self.election.give_back()
        with contextlib.suppress(MessengerError):
            await self.send_heartbeat()
            await self.backend.messenger.flush(1.0)
        async with self._writing_snapshot:
            if self._snapshot_due.is_set() and self.registry_store.is_copied:
                await self._write_snapshot()
            await self.abandon()

    async def abandon(self) -> None:
        """End the session without an announcement."""
        self._stopping = True
        self.registry_store.follower.close()
        await self._tasks.stop()
        for subscription in self._subscriptions:
            with contextlib.suppress(MessengerError):
                await subscription.unsubscribe()
        self._subscriptions.clear()
        if self.registry_store.store is not self.me.local:
            await self.registry_store.store.close()

    def run(self, work: Coroutine[Any, Any, None], name: str) -> None:
        """Run a coroutine in the background until it ends or the session does."""
        # In its own context, without the deadline of the call that is being handled.
        self._tasks.start(work, name, contextvars.Context())

    def _keep_running(self, work: Callable[[], Coroutine[Any, Any, None]], name: str) -> None:
        """Run work in the background. A node that reports a fault repeatedly is better than one without heartbeats."""
        self.run(begin_again(work, f"the cluster's {name}", RESTART_DELAY_S), name)

    # -- state ---------------------------------------------------------------------------------------------------------

    @property
    def registry(self) -> Registry | None:
        """The newest known registry; None before the first one."""
        return self.registry_store.newest

    @property
    def leads(self) -> bool:
        """True if this node leads."""
        return self.registry_store.leads

    def _election_changed(self) -> None:
        if self.leads:
            self.leader_event.set()
            self.run(self.send_heartbeat(), "pulse")
        self.changed()

    def _learned(self, registry: Registry, before: Registry | None) -> None:
        """Process a newer registry."""
        me = self.me.identity
        order = [member.id for member in eligible(registry.members)]
        self.election.dispatch(
            RegistryRead(
                term=registry.term,
                holder=registry.lease.node,
                nonce=registry.lease.nonce,
                sequence=registry.lease.sequence,
                rank=order.index(me.name) if me.name in order and not self._stopping else None,
                successor=registry.lease.successor,
                member=self.registry_store.is_member,
            )
        )
        if before is None or replace(before, lease=registry.lease, applied=registry.applied) != registry:
            self._apply_members(registry, before)
        if not self.leads and not self._stopping:
            self.election.dispatch(Tick())

    def _apply_members(self, registry: Registry, before: Registry | None) -> None:
        peers = tuple(
            KnownPeer(member.id, member.url, member.route)
            for member in registry.members
            if member.route  # including this node: a process with a copy of its folder may run at its last URL
        )
        try:
            self.me.remember(replace(self.me.identity, peers=peers))
        except OSError as error:  # not fatal: peers only help to find the cluster, and the next change stores them
            _logger.error("the members could not be remembered: %s", brief(error))
        if before:
            for gone in {member.id for member in before.members} - {member.id for member in registry.members}:
                self.heartbeats.forget(gone)
                self.releases.forget(gone)
        for member in registry.members:  # one without a heartbeat is not silent yet
            self.heartbeats.heard_s.setdefault(member.id, self.clock.monotonic_s())
        self._snapshot_due.set()
        self.leader_event.set()
        self.changed()

    # -- consensus store -----------------------------------------------------------------------------------------------

    def use_place(self, place: StoreKind, founder: str = "", founder_uid: str = "") -> None:
        """Use the consensus store at another place from now on."""
        identity = self.me.identity
        self.me.remember(
            replace(
                identity,
                place=place,
                founder=founder or identity.founder,
                founder_uid=founder_uid or identity.founder_uid,
            )
        )
        former = self.registry_store.store
        self._follow()
        if former is not self.me.local and former is not self.registry_store.store:
            self.run(former.close(), "close-store")
        self.changed()

    async def wait_for_comparison(self) -> None:
        """Wait a moment until the voters' store is known to have all metadata that this node has.

        Raises:
            NoQuorumError: that is not known yet.
        """
        if self._voters_agree is not None and not self._voters_agree.is_set():
            await wait_briefly(self._voters_agree, CATCH_UP_S)
            if not self._voters_agree.is_set():
                raise NoQuorumError("this node has not yet compared its decisions with those of the voting nodes")

    def _follow(self, *, is_start: bool = False) -> None:
        identity = self.me.identity
        if identity.place != "sqlite":
            store = self.registry_store.store = self.backend.quorum_store(identity)
            if (agreed := self._voters_agree) is None:
                agreed = self._voters_agree = asyncio.Event()
                self._keep_running(partial(self._compare_with_voters, agreed), "comparison with the voters")
                if is_start:  # until the comparison, the copy on the disk must not be replaced
                    self.run(self._follow_after_comparison(store, agreed), "follow")
                    return
                agreed.set()  # the metadata has just moved there
        elif identity.has_metadata:
            self.registry_store.store = self.me.local
        else:
            self.registry_store.store = self._founders_store(self._comparison.check)
            if not self._comparison.has_begun:
                self._keep_running(self._comparison.run, "comparison")
        self.registry_store.follower.follow(self.registry_store.store)

    async def _compare_with_voters(self, agreed: asyncio.Event) -> None:
        identity = self.me.identity
        store = self.backend.quorum_store(self.me.identity)
        if not agreed.is_set():
            await retry(partial(record_start, store, secrets.token_hex(8)))
        if replaced := find_snapshot(self.me.folder.replaced_path, identity.cluster_uid):
            await retry(partial(mark_folders_ahead, store, replaced, identity.name))
            self.me.folder.replaced_path.unlink()
        await self._stop_deciding(await wait_for_fork(store, self.known_metadata, agreed))

    async def _stop_deciding(self, known: Snapshot) -> None:
        """Leave the choice between two histories to an operator. The other nodes treat this one as stopped."""
        option = f"--data-dir {quote_argument(self.me.folder.path.parent)}"
        self.status.divergence = (
            f"{DIVERGED}, as after a restore of old snapshots. Stop the node. Then run 'af cluster replace {option}' "
            f"to follow the majority, or 'af cluster recover {option}' to rebuild the cluster from this node"
        )
        _logger.error(
            "this node refuses changes of the cluster metadata, because %s", _add_line_breaks(self.status.divergence)
        )
        self._stopping = True
        self.registry_store.follower.stop()
        self.election.dispatch(RegistryRead(self.election.state.term, None, "", 0, None, member=False))
        await self.registry_store.store.close()
        await self.backend.stop_voting()
        with contextlib.suppress(ClusterDataError):  # the disk is full; the next start compares again
            if not self.me.folder.diverged_path.exists():
                await asyncio.to_thread(known.save, self.me.folder.diverged_path)
        self.changed()

    async def _follow_after_comparison(self, store: QuorumStore, agreed: asyncio.Event) -> None:
        await agreed.wait()
        if self.registry_store.store is store:
            self.registry_store.follower.follow(store)

    def _founders_store(self, gate: Callable[[], None] | None = None) -> RemoteConsensusStore:
        identity = self.me.identity
        return RemoteConsensusStore(self.backend.messenger, identity.founder_uid, name=identity.founder, gate=gate)

    async def _note_start(self, revision: int) -> None:
        """Record this start in the store of this node, so that others can tell whether it has lost metadata."""
        while True:
            try:
                return await note_start(self.me.local, revision)
            except FrameworkError as error:  # the disk is full
                _logger.debug("the start is recorded later: %s", error)
                await asyncio.sleep(MEND_EVERY_S)

    def known_metadata(self) -> Snapshot | None:
        """Return the metadata that this node knows: the copy on its disk until it has received everything."""
        if self.registry_store.is_copied:
            copy = self.registry_store.follower
            return Snapshot(copy.entries(), copy.revision, {**copy.deleted}, copy.followed)
        return find_snapshot(self.me.folder.snapshot_path, self.me.identity.cluster_uid)

    def _keep_conflicts(self, lost: Sequence[Entry]) -> Path:
        return keep_entries(conflicts_folder(self.me.folder.path.parent), DECISIONS, lost)

    def _moved(self) -> None:
        if self.me.identity.place == "sqlite" and not self.me.identity.has_metadata:
            self.use_place(self.backend.quorum_place)

    # -- heartbeats ----------------------------------------------------------------------------------------------------

    async def send_heartbeat(self) -> None:
        """Send a heartbeat with the state of this node. One that is not a member sends only its last."""
        identity = self.me.identity
        if self.election.state.state == "PASSIVE" and self.registry is not None and not self._stopping:
            return
        heartbeat = Heartbeat(
            id=identity.name,
            uid=identity.uid,
            nonce=self.me.nonce,
            state=self.status.state,
            term=self.election.state.term,
            url=self.me.url,
            route=self.backend.route,
            revision=self.registry_store.follower.revision,
            epoch=self.registry.epoch if self.registry else 0,
            place=identity.place,
            founder=identity.founder,
            founder_uid=identity.founder_uid,
            tolerates=self.election.tolerates if self.leads else 0,
            stopping=self._stopping,
            error=self.status.storage_error[:ERROR_CHARS_MAX],
            hears=self.heartbeats.heard(),
        )
        headers = heartbeat.headers() | self.releases.headers() | self.heartbeats.clock_headers()
        await self.heartbeats.send(f"{identity.subject}.pulse", heartbeat.as_bytes(), headers)

    async def _send_heartbeats(self) -> None:
        await self.heartbeats.run(self.send_heartbeat)

    def _catch_up(self, heartbeat: Heartbeat) -> None:
        """Read the registry if the leader has a newer revision. The follower may be late while servers change."""
        now_s = self.clock.monotonic_s()
        if heartbeat.revision > self.registry_store.follower.revision and now_s - self._caught_up_s >= CATCH_UP_S:
            self._caught_up_s = now_s
            self.run(self.registry_store.read(), "catch-up")

    async def _tick_regularly(self) -> None:
        while True:
            self.status.tick()
            self.election.dispatch(Tick())
            await asyncio.sleep(self.rules.tick_s)

    async def _receive(self, message: Message) -> None:
        heartbeat = Heartbeat.from_bytes(message.data, message.headers)
        identity = self.me.identity
        if heartbeat is None or heartbeat.uid == identity.uid:
            return
        member = self.registry.member(heartbeat.id) if self.registry else None
        if member is not None and member.uid != heartbeat.uid:
            return  # a refused or removed node
        if member is not None:
            self.releases.record(member.id, message.headers, self._is_other)
        if is_too_old(version := read_version(message.headers)):
            self.run(self.older_nodes.refuse(heartbeat, version), "refusal")
            return
        is_new = heartbeat.id not in self.heartbeats.last or heartbeat.stopping
        if member is not None and (storage_error := heartbeat.error) != self._logged_errors.get(member.id, ""):
            self._logged_errors[member.id] = storage_error
            if storage_error.startswith(STOPPED_VOTER):
                _logger.warning(
                    "%s cannot store cluster metadata, because %s", member.id, _add_line_breaks(storage_error)
                )
        self.heartbeats.record_clock(heartbeat.id, message.headers)
        self.heartbeats.record(heartbeat)
        if heartbeat.uid == identity.founder_uid:
            self._comparison.note_process(heartbeat.nonce)
        if heartbeat.stopping:
            self.election.dispatch(NodeStopped(heartbeat.id))
        elif heartbeat.state == "LEADER":
            if heartbeat.term > self.election.state.term:
                # It already leads. The follower may be connected to a server that has just stopped.
                self.run(self.registry_store.read(), "read")
            self.election.dispatch(LeaderReported(heartbeat.id, heartbeat.term))
            self._catch_up(heartbeat)
            if (
                heartbeat.place != identity.place
                and heartbeat.term >= self.election.state.term
                and not identity.has_metadata
            ):
                self.use_place(heartbeat.place, heartbeat.founder, heartbeat.founder_uid)
        if is_new and self.leads:
            self.leader_event.set()

    async def _mend_servers(self) -> None:
        """Let the voting servers of this node vote again after their disk was full, and report damaged ones."""
        while self.backend.manages_servers and not self.status.divergence:
            # A server that the cluster has removed must not come back.
            servers = self.status.registry.servers if self.status.registry else ()
            names = [server.name for server in servers if server.node == self.me.identity.name]
            storage_error = await self.backend.mend_servers(names)
            if storage_error.startswith(STOPPED_VOTER) and storage_error != self.status.disk_error:
                _logger.warning("this node cannot store cluster metadata, because %s", _add_line_breaks(storage_error))
            elif storage_error and not self.status.disk_error:
                _logger.error(
                    "this node cannot store cluster metadata: %s. Free up disk space; it recovers automatically",
                    storage_error,
                )
            self.status.disk_error = storage_error
            self._prune_routes()
            await asyncio.sleep(MEND_EVERY_S)

    def _prune_routes(self) -> None:
        # Without a leader the registry may be outdated, and any route may be the way back into the cluster.
        if (registry := self.registry) is not None and self.status.is_active:
            routes = {member.route for member in registry.members} | {server.route for server in registry.servers}
            self.backend.prune_routes(routes)

    def _is_other(self, node: str) -> bool:
        member = self.registry.member(node) if self.registry else None
        return member is not None and member.uid != self.me.identity.uid

    # -- snapshot ------------------------------------------------------------------------------------------------------

    async def _write_snapshots(self) -> None:
        """Keep a copy of the metadata on disk.

        Large copies are written less often, so that writing takes at most a tenth of the time.
        """
        while True:
            await self._snapshot_due.wait()
            self._snapshot_due.clear()
            while not self.registry_store.is_copied:  # noqa: ASYNC110 (the copy of the last run has more until then)
                await asyncio.sleep(COPY_POLL_S)
            began_s = self.clock.monotonic_s()
            async with self._writing_snapshot:
                await self._write_snapshot()
            await asyncio.sleep(max(SNAPSHOT_INTERVAL_S, 10 * (self.clock.monotonic_s() - began_s)))

    async def _write_snapshot(self) -> None:
        """Write the snapshot in a thread, so that heartbeats do not wait for the disk."""
        copy = self.registry_store.follower
        known = copy.entries(), copy.revision, {**copy.deleted}, copy.followed
        try:
            await asyncio.to_thread(write_snapshot, self.me.folder.snapshot_path, *known)
        except (ClusterDataError, OSError) as error:
            if not self._snapshot_failed:
                _logger.error(
                    "the copy of the cluster metadata cannot be written, keeping the previous one: %s", brief(error)
                )
            self._snapshot_failed = True
            self._snapshot_due.set()
        else:
            if self._snapshot_failed:
                _logger.info("the local copy of the cluster state can be saved again")
            self._snapshot_failed = False


def _add_line_breaks(advice: str) -> str:
    """Begin a line with each command, because the log would wrap a long line in the middle of one."""
    return advice.replace(" 'af ", "\n'af ")
