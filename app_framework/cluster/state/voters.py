"""Planner of the voting servers: which servers should vote, and the one next step towards that. All functions are pure.

It is used once voting servers have the consensus store. When a node joins or leaves, other servers should vote than
before. The leader requests the next step, takes it and checks again. Every step can be retried safely and only one
runs at a time, so after a crash the leader simply continues.

An empty server is added only while all others are current, because two empty ones could found a group of their own. A
server leaves only when the group is complete without it.

>>> members = (Member("a", "1", "http://a", ""), Member("b", "2", "http://b", ""), Member("c", "3", "http://c", ""))
>>> servers = (VoteServer("a-1", "a"), VoteServer("a-w2", "a", "witness"))
>>> registry = Registry("Cluster", "c", members=members, servers=servers)
>>> next_step(registry, Observation({"a-1": True, "a-w2": True}, {"a-1": True, "a-w2": True}, replicas=2))
AddVoter(node='b', kind='voter', reason='3 nodes are eligible to vote')
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from app_framework.cluster import defaults
from app_framework.cluster.state.quorum import tolerated_failures
from app_framework.cluster.state.registry import Member, Registry, ServerKind, VoteServer


@dataclass(frozen=True, slots=True)
class Observation:
    """The state that the voting servers report."""

    meta: Mapping[str, bool]  # every server in the meta group, and whether it is up and current
    group: Mapping[str, bool]  # every server with a copy of the store, and whether that copy is current
    replicas: int  # the configured number of copies
    leader: str = ""  # the server that leads the group of the store


@dataclass(frozen=True, slots=True)
class AddVoter:
    """Give a node a voting server."""

    node: str
    kind: ServerKind
    reason: str


@dataclass(frozen=True, slots=True)
class StartVoter:
    """Command a node to run its server."""

    server: VoteServer


@dataclass(frozen=True, slots=True)
class ScaleStore:
    """Change the number of copies of the store."""

    replicas: int


@dataclass(frozen=True, slots=True)
class EvacuateVoter:
    """Move the store's copy away from a server."""

    server: str
    reason: str


@dataclass(frozen=True, slots=True)
class MoveStoreLeader:
    """Let a server of the cluster's leader lead the group of the store.

    The death of any other node then interrupts no decision. An election between voting servers takes 4 to 9 s.
    """

    server: str


@dataclass(frozen=True, slots=True)
class RemoveVoter:
    """Stop a server and remove it from the meta group for good."""

    server: str
    node: str


@dataclass(frozen=True, slots=True)
class ForgetVoter:
    """Remove a server from the registry."""

    server: str
    reason: str


@dataclass(frozen=True, slots=True)
class Wait:
    """Wait for another change before the next step."""

    reason: str


@dataclass(frozen=True, slots=True)
class VotersComplete:
    """The present servers are the wanted ones."""


Step = (
    AddVoter | StartVoter | ScaleStore | EvacuateVoter | RemoveVoter | ForgetVoter | MoveStoreLeader | Wait
    | VotersComplete
)  # fmt: skip


def wanted_voters(registry: Registry, voters_max: int = defaults.VOTERS_MAX) -> tuple[Member, ...]:
    """Return the members whose servers should vote: 1, 3 or 5 of those that may, or two with a witness beside one.

    A member that votes already keeps its vote even while it is down, because moving copies while a node is away loses
    data.
    """
    may = [member for member in registry.members if member.wants in ("voter", "witness")]
    holding = {server.node for server in registry.servers if server.kind == "voter"}
    up_or_in = [member for member in may if member.id in holding or (member.status == "ACTIVE" and not member.stopped)]
    # Present voters come first, then nodes with data before witnesses, then the order of joining.
    ranked = sorted(up_or_in, key=lambda member: (member.id not in holding, member.wants == "witness"))
    most = 5 if len(ranked) >= 5 and voters_max >= 5 else min(3, len(ranked))
    return tuple(ranked[:most])


def next_step(registry: Registry, seen: Observation, voters_max: int = defaults.VOTERS_MAX) -> Step:
    """Return the next step from the present servers to the wanted ones."""
    wanted = wanted_voters(registry, voters_max)
    voters = {server.node: server for server in registry.servers if server.kind == "voter"}
    witness = _find_witness(registry) if len(wanted) < 3 else None
    target = [voters[voter.id] for voter in wanted if voter.id in voters] + ([witness] if witness else [])
    absent = next((server for server in target if server.name not in seen.meta), None)
    if absent is not None:
        member = registry.member(absent.node)
        if member is None or member.status == "INACTIVE":
            return ForgetVoter(absent.name, f"{absent.node} went away before it ran it")
        return StartVoter(absent)  # one at a time
    behind = [server.name for server in target if not seen.meta[server.name]]
    if behind:
        return Wait(f"{' and '.join(behind)} {'is' if len(behind) == 1 else 'are'} not current")
    newcomer = next((voter for voter in wanted if voter.id not in voters), None)
    if newcomer is not None:
        return AddVoter(newcomer.id, "voter", f"{len(wanted)} nodes are eligible to vote")
    if len(wanted) < 3 and witness is None:
        beside = registry.lease.node or wanted[0].id
        return AddVoter(beside, "witness", f"{len(wanted)} voting machines need a witness to keep a majority")
    return _copies(registry, seen, [server.name for server in target])


def _copies(registry: Registry, seen: Observation, target: list[str]) -> Step:
    """Return the next step when every wanted server is there: move the copies to them, then remove the others."""
    replicas = len(target)
    known = {server.name: server.node for server in registry.servers}
    extra = [name for name in seen.group if name not in target]
    dead = next((name for name in extra if not seen.group[name]), None)
    if dead is not None:
        # It is removed before the number of copies falls, because then the servers choose which copy ends.
        return RemoveVoter(dead, known.get(dead, ""))
    current = [name for name in target if seen.group.get(name)]
    if seen.replicas < replicas:
        return ScaleStore(replicas)
    if len(current) + len(extra) < replicas:
        return Wait("a replica of the cluster state is catching up")
    if seen.replicas > replicas:
        return ScaleStore(replicas)
    # Servers without a copy leave first, so that no copy moves to a server that leaves next.
    stray = next((name for name in seen.meta if name not in target and name not in seen.group), None)
    if stray is not None:
        return RemoveVoter(stray, known.get(stray, ""))
    if extra:
        return EvacuateVoter(extra[0], "other servers take its place")
    gone = next((name for name in known if name not in target), None)
    if gone is not None:
        return ForgetVoter(gone, "other servers took its place")
    leading = next((server for server in registry.servers if server.node == registry.lease.node), None)
    if leading is not None and known.get(seen.leader, leading.node) != leading.node:
        return MoveStoreLeader(leading.name)
    return VotersComplete()


def _find_witness(registry: Registry) -> VoteServer | None:
    return next((server for server in registry.servers if server.kind == "witness"), None)


def tolerates(registry: Registry, seen: Observation) -> int:
    """Return how many more machines with a vote may fail, in the worst order, before the cluster can no longer decide.

    Both groups need their majority: that of the store, and the meta group, in which a stopped server counts until it is
    removed.

    Args:
        registry: the registry, which has the node of each server.
        seen: the state of the servers. Those that are not up and current count as failed.

    >>> servers = (VoteServer("a-1", "a"), VoteServer("a-w", "a", "witness"), VoteServer("b-1", "b"))
    >>> up = {"a-1": True, "a-w": True, "b-1": True}
    >>> tolerates(Registry("C", "c", servers=servers), Observation(up, up, replicas=3))
    0
    """
    node_of = {server.name: server.node for server in registry.servers}
    store = _count_tolerated_failures(seen.group, max(seen.replicas, len(seen.group)), node_of)
    return min(store, _count_tolerated_failures(seen.meta, len(seen.meta), node_of))


def _count_tolerated_failures(servers: Mapping[str, bool], size: int, node_of: Mapping[str, str]) -> int:
    """Return how many machines one group can lose."""
    machines = Counter(node_of.get(name, name) for name, is_current in servers.items() if is_current)
    return tolerated_failures(machines.values(), size)
