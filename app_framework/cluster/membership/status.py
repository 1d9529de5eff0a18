"""State of the cluster as one node sees it, from the registry and from heartbeats.

Without a majority the registry cannot be changed and still shows the earlier state. Heartbeats show the present one.
"""

from __future__ import annotations

import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from app_framework.cluster.errors import ClusterDataError, NoQuorumError, NotLeaderError
from app_framework.cluster.membership.heartbeat import HeartbeatMonitor
from app_framework.cluster.membership.leader_election import LeaderElection
from app_framework.cluster.membership.releases import MemberReleases
from app_framework.cluster.state import registry as document
from app_framework.cluster.state.clocks import ClockComparison, compare_clocks
from app_framework.cluster.state.links import NO_FAULTS, Links, LinkWatch, describe_links
from app_framework.cluster.state.quorum import UNKNOWN, Quorum
from app_framework.cluster.state.registry import Registry, eligible
from app_framework.cluster.state.view import DIVERGED, ClusterView, NodeDocument, NodeState
from app_framework.cluster.store.snapshot import read_snapshot

_logger = logging.getLogger("app_framework.cluster.status")

ELECTION_MAX_TTLS = 3
"""The longest duration of an election, in leases.

An election takes the rest of the old leader's lease and some seconds. After that no leader is expected any more."""
CLOCKS_LOGGED_S = 2.0
"""The time between two looks at the clocks for the log, which reports what two of them in a row have found."""


class ClusterStatus:
    """Combines the registry, the lease of the leader and the heartbeats.

    Args:
        election: the leader election of this node.
        heartbeats: the heartbeats of the other members.
        releases: the releases of the other members.
        is_node_stopping: returns whether the node has begun to stop.
        changed: called when the view may have changed.

    Attributes:
        emptied: the silent nodes that run with a new data folder.
        running: the silent nodes that run all the same.
        disk_error: the reason why the voting servers of this node cannot store metadata; empty if they can.
        divergence: the advice for a node that has stopped because of its history; empty for any other.
        links: the faults of the network. Any thread may read them.
    """

    def __init__(
        self,
        election: LeaderElection,
        heartbeats: HeartbeatMonitor,
        releases: MemberReleases,
        is_node_stopping: Callable[[], bool],
        changed: Callable[[], None],
    ) -> None:
        self._store = election.registry
        self.election = election
        self._heartbeats = heartbeats
        self._releases = releases
        self._is_node_stopping = is_node_stopping
        self._changed = changed
        self.emptied = self.running = frozenset[str]()
        self.disk_error = self.divergence = ""
        self.links = NO_FAULTS
        self._link_watch = LinkWatch()
        self._had_leader = False
        self._clocks_watched_s = float("-inf")
        self._differing = self._differing_logged = frozenset[str]()
        self._remembered: Registry | None = None
        self._last = UNKNOWN
        self._whole: tuple[Registry | None, bool, Quorum] = None, False, UNKNOWN
        """The last quorum without silent nodes, after its registry and whether the founder had the metadata."""

    @property
    def registry(self) -> Registry | None:
        """The registry as this node read it last, in this run or in the one before."""
        return self._store.newest or self._remembered

    def remember(self) -> None:
        """Read the registry of the last run from disk, to show it until the present one can be read."""
        with contextlib.suppress(ClusterDataError):
            entry = read_snapshot(self._store.me.folder.snapshot_path).entry(document.KEY)
            self._remembered = Registry.from_bytes(entry.value) if entry is not None else None

    @property
    def storage_error(self) -> str:
        """The reason why this node cannot store metadata, with its disk; empty if none is known."""
        return self.divergence or self.election.error or self.disk_error

    @property
    def state(self) -> NodeState:
        """The state of this node. A voter without a leader is a candidate."""
        election = self.election.state
        now_s = self._store.clock.monotonic_s()
        is_candidate = election.state == "FOLLOWER" and election.rank is not None and election.leader(now_s) is None
        return "CANDIDATE" if is_candidate else election.state

    @property
    def is_active(self) -> bool:
        """True if the node is ACTIVE in a cluster that has a leader."""
        member = self._store.newest.member(self._store.me.identity.name) if self._store.newest else None
        is_active = self._store.is_member and member is not None and member.status == "ACTIVE"
        return is_active and self.leader_id() is not None

    def not_leader(self) -> NotLeaderError:
        """Return the error with the URL of the leader."""
        return NotLeaderError(self.view().leader_url)

    def quorum(self) -> Quorum:
        """Return the silent nodes and the missing votes, from heartbeats.

        The leader also records which members are INACTIVE. That takes a majority and some seconds, and this neither.
        """
        registry = self.registry
        identity = self._store.me.identity
        if registry is None:
            return UNKNOWN
        others = (member.id for member in registry.members if member.id != identity.name)
        silent = frozenset(filter(self._heartbeats.is_silent, others))
        on_founder = identity.place == "sqlite"
        if not silent and self._whole[0] is registry and self._whole[1] == on_founder:
            return self._whole[2]
        votes = {registry.founder: 1} if on_founder else Counter(server.node for server in registry.servers)
        quorum = Quorum(votes, silent, silent & self.emptied, silent & self.running)
        if not silent:
            self._whole = registry, on_founder, quorum
        elif not quorum.holds and self._vote_silently(silent & quorum.votes.keys()):
            return Quorum({}, silent)
        return quorum

    def _vote_silently(self, nodes: frozenset[str]) -> bool:
        """Return whether the lease was renewed after these nodes fell silent. Then their servers run without them."""
        rules = self._store.rules
        decided_s = self.election.state.changed_s
        is_recent = self._store.clock.monotonic_s() - decided_s < 1.5 * rules.leader.renew_s
        return is_recent and decided_s > max(map(self._heartbeats.last_s, nodes)) + 1.5 * rules.pulse_s

    def leader_id(self, quorum: Quorum | None = None) -> str | None:
        """Return the leader, while heartbeats of it and of a majority arrive."""
        leader_id = self.election.state.leader(self._store.clock.monotonic_s())
        quorum = quorum or self.quorum()
        return leader_id if quorum.holds and leader_id not in quorum.silent and not self.divergence else None

    def view(self) -> ClusterView:
        """Return the present view of the cluster."""
        election = self.election.state
        registry = self.registry
        quorum = self.quorum()
        leader_id = self.leader_id(quorum)
        identity = self._store.me.identity
        member = registry.member(identity.name) if registry else None
        leader = registry.member(leader_id) if registry and leader_id else None
        heartbeat = self._heartbeats.last.get(leader_id or "")
        state = self.state
        if leader_id is None and registry is not None and member is not None and member.uid == identity.uid:
            state = "CANDIDATE" if member in eligible(registry.members) else "FOLLOWER"
        if election.leads:
            tolerates = self.election.tolerates
        elif heartbeat:
            tolerates = heartbeat.tolerates
        else:
            tolerates = 0
        storage_errors = self.list_storage_errors()
        revision = self._store.follower.revision
        if quorum.votes:
            working = replace(quorum, silent=quorum.silent | storage_errors.keys())
            tolerates = min(tolerates, working.tolerates)
        view = ClusterView(
            enabled=True,
            cluster_id=identity.cluster_id,
            node_id=identity.name,
            state=state,
            leader_id=leader_id,
            leader_url=leader.url if leader else None,
            term=election.term or (registry.term if registry else 0),
            epoch=registry.epoch if registry else 0,
            tolerates=tolerates if leader_id is not None else 0,
            nodes=tuple(
                replace(node, version=self._version_of(node.id))
                for node in _present_documents(registry.documents(), leader_id, quorum.silent, identity.name)
            )
            if registry
            else (),
            place=identity.place,
            revision=revision,
            leader_revision=revision if election.leads else heartbeat.revision if heartbeat else 0,
            elections=election.leaders_seen,
            reason=self.divergence or self.election.error,
            quorum=quorum,
            is_electing=leader_id is None and self.is_electing(quorum),
            storage_errors=storage_errors,
            broken_links=self.links.broken,
            clocks=self.compare_clocks(),
        )
        return (
            replace(view, advice=_advice(view, registry))
            if registry and (self.divergence or not quorum.holds)
            else view
        )

    def compare_clocks(self) -> ClockComparison:
        """Return how the clocks of the members differ now. Any thread may call this."""
        me = self._store.me.identity.name
        registry = self.registry
        others = [member.id for member in registry.members if member.id != me] if registry else []
        ahead_s = {node: self._heartbeats.clock_ahead_s(node) for node in others}
        return compare_clocks(me, ahead_s, [*filter(self._heartbeats.is_silent, others)])

    def no_majority(self) -> NoQuorumError | None:
        """Return the refusal of a change with what helps, None while a majority can be reached."""
        view = self.view()
        if not view.advice:
            return None
        if DIVERGED in view.advice:
            return NoQuorumError("its nodes have different histories", view.advice.rstrip("."))
        outlook = (
            view.advice.rstrip(".") if view.quorum.is_lost else f"{view.advice} It recovers automatically after that"
        )
        return NoQuorumError(outlook=outlook)

    def list_storage_errors(self) -> Mapping[str, str]:
        """Return why members cannot store metadata, as they last reported it, by node."""
        found = {}
        if self.registry:
            for member in self.registry.members:
                heartbeat = self._heartbeats.last.get(member.id)
                is_here = member.id == self._store.me.identity.name
                if storage_error := self.storage_error if is_here else heartbeat.error if heartbeat else "":
                    found[member.id] = storage_error
        return found

    def _version_of(self, node: str) -> str | None:
        return self._releases.own if node == self._store.me.identity.name else self._releases.version(node)

    def is_electing(self, quorum: Quorum) -> bool:
        """Return whether a majority is there and will soon have a leader."""
        return bool(quorum.votes) and self.expects_decisions(quorum)

    def expects_decisions(self, quorum: Quorum) -> bool:
        """Return whether no majority is known to be missing, and the lease was renewed not long ago.

        After a long time without a leader the majority counts as lost.
        """
        since_s = max(self.election.state.changed_s, self._heartbeats.listening_since_s)
        without_s = self._store.clock.monotonic_s() - since_s
        return quorum.holds and not self.divergence and without_s < ELECTION_MAX_TTLS * self._store.rules.leader.ttl_s

    def tick(self) -> None:
        """Check for changes. Call it a few times a second."""
        before, self._last = self._last, self.quorum()
        self._watch_links(self._last)
        self._watch_clocks()
        if before is self._last or before == self._last:
            return
        if not self._last.holds and (before.holds or before.is_lost != self._last.is_lost):
            # When all nodes stop together, the slowest one outlasts the majority.
            level = logging.DEBUG if self._is_node_stopping() else logging.WARNING
            _logger.log(level, "no majority of the voting nodes can be reached. %s", self.view().advice)
        elif not before.holds and self._last.holds:
            _logger.info("a majority of the voting nodes can be reached again")
        self._changed()

    def _watch_clocks(self) -> None:
        now_s = self._store.clock.monotonic_s()
        if now_s < self._clocks_watched_s + CLOCKS_LOGGED_S:
            return
        clocks = self.compare_clocks()
        before = self._differing
        self._clocks_watched_s = now_s
        self._differing = frozenset(clocks.differing)
        if before == self._differing != self._differing_logged:
            self._differing_logged = before
            _logger.log(logging.WARNING if before else logging.INFO, clocks.describe() or "no clock differs now")
            self._changed()

    def _watch_links(self, quorum: Quorum) -> None:
        """Compare whom the members hear."""
        urls = {member.id: member.url for member in self.registry.members} if self.registry else {}
        if self.divergence:
            self.links = Links(majority=frozenset(urls) - {self._store.me.identity.name}, urls=urls, has_diverged=True)
            return
        senders = self._heartbeats.heard()
        before = self.links.broken
        reports = {node: self._heartbeats.last[node].hears for node in senders} | {
            self._store.me.identity.name: senders
        }
        broken, unreliable = self._link_watch.update(urls, reports, self._store.clock.monotonic_s())
        self._had_leader = self._had_leader or self.leader_id(quorum) is not None
        # A node that starts without a majority serves what it can alone.
        majority = quorum.silent if self._had_leader and not quorum.holds else frozenset()
        leader = self.election.state.holder or ""
        self.links = Links(broken, unreliable, majority, leader, urls) if unreliable or majority else NO_FAULTS
        if broken != before:
            _logger.log(logging.WARNING if broken else logging.INFO, describe_links(broken) or "no link is broken now")
            self._changed()


def raft_status(view: ClusterView, registry: Registry | None) -> Mapping[str, Any]:
    """Return the body of `GET /raft/rpc/status`: term, leader, state and position in the log."""
    servers = registry.servers if registry is not None else ()
    return {
        "nodeId": view.node_id,
        "state": view.state,
        "term": view.term,
        "leaderId": view.leader_id,
        "leaderUrl": view.leader_url,
        "epoch": view.epoch,
        "place": view.place,
        "tolerates": view.tolerates,
        "log": {"revision": view.revision, "leaderRevision": view.leader_revision, "lag": view.lag},
        "servers": [
            {"name": server.name, "node": server.node, "kind": server.kind, "here": server.node == view.node_id}
            for server in servers
        ],
        "nodes": [node.as_json() for node in view.nodes],
    }


def _advice(view: ClusterView, registry: Registry) -> str:
    """Return what restores the majority, in sentences."""
    me = view.node_id
    quorum = view.quorum
    urls = {node.id: f"{node.id} ({node.url})" for node in view.nodes}
    _, names_to_start = quorum.to_start()
    if diverged := {node for node, why in view.storage_errors.items() if why.startswith(DIVERGED)}:
        stopped = " and ".join(urls[node] for node in names_to_start if diverged.isdisjoint((node, me)))
        return f"Start {stopped}. {view.storage_error}." if stopped else f"{view.storage_error}."
    if quorum.is_lost:
        gone = sorted(quorum.emptied & quorum.votes.keys())
        names = " and ".join(urls[node] for node in gone)
        are = "runs with a new data folder, so it is not the member that it was"
        if len(gone) > 1:
            are = "run with new data folders, so they are not the members that they were"
        return (
            f"{names} {are}, and its decisions are lost. {me} has a copy of them. If the old folder cannot be brought "
            f"back, stop {me}, run 'af cluster recover' on its data folder, and start it again."
        )
    if blocked := [node for node in names_to_start if node in quorum.running]:
        member = registry.member(blocked[0])
        route = member.route if member is not None else ""
        return (
            f"{urls[blocked[0]]} runs, but its messenger at {route} cannot be reached: open this port for {me}, and "
            f"that of {me} for {blocked[0]}."
        )
    them = "it" if len(names_to_start) == 1 else "them"
    return f"Start {view.nodes_to_start()}, or repair the network between {them} and {me}."


def _present_documents(
    documents: tuple[NodeDocument, ...], leader_id: str | None, silent: frozenset[str], me: str
) -> tuple[NodeDocument, ...]:
    """Return the members with silent ones as INACTIVE, and without a leader while none is known.

    Without a leader, nobody can record that this node is ACTIVE.
    """
    shown = tuple(replace(node, status="INACTIVE") if node.id in silent else node for node in documents)
    if leader_id is not None:
        return shown
    shown = tuple(replace(node, status="ACTIVE") if node.id == me else node for node in shown)
    return tuple(
        replace(node, role="CANDIDATE" if node.type == "voter" and node.status == "ACTIVE" else "FOLLOWER")
        for node in shown
    )
